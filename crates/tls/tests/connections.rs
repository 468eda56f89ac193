//! Tests a TLS client and server against each other: acceptance, rejection and data transfer.

use std::cell::Cell;
use std::io::IoSlice;
use std::time::Duration;

use env::tls::{AllowedChanges, ClientAuth, TlsSettings};
use env::{Connection, OpenOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{self, client, handshake, plain, provider, renew, run, server, store, with_client_auth};

/// Sends "hello" and waits for the peer's "hello". Fails if the connection fails.
async fn talk(connection: &mut Connection) -> std::io::Result<()> {
    connection.sender.write_all(b"hello").await?;
    connection.sender.flush().await?;
    let mut heard = [0; 5];
    connection.receiver.read_exact(&mut heard).await?;
    assert_eq!(&heard, b"hello");
    Ok(())
}

#[test]
fn clients_have_the_name_that_their_certificate_gives_them() {
    let cases = [
        (ClientAuth::None, Some("client.pem"), None),
        (ClientAuth::Requested, None, None),
        (ClientAuth::Requested, Some("client.pem"), Some("CN=alice,OU=Clients,O=Ottla,C=DE")),
        (ClientAuth::Required, Some("client.pem"), Some("CN=alice,OU=Clients,O=Ottla,C=DE")),
    ];
    run(async |env| {
        for version in ["TLSv1.2", "TLSv1.3"] {
            for (client_auth, shown, subject) in cases {
                let settings = TlsSettings { protocols: vec![version.to_owned()], ..with_client_auth(client_auth) };
                let (accepted, connected) = handshake(&env, &settings, &client(shown), "localhost").await;
                let mut accepted = accepted.unwrap();
                assert_eq!(accepted.subject.as_deref(), subject);
                let (one, other) = tokio::join!(talk(&mut accepted.connection), async {
                    let mut connected = connected.unwrap();
                    talk(&mut connected).await
                });
                one.and(other).unwrap();
            }
        }
    });
}

#[test]
fn an_untrusted_client_is_refused_and_learns_why() {
    run(async |env| {
        for version in ["TLSv1.2", "TLSv1.3"] {
            for (shown, server_says, client_hears) in [
                (None, "ssl.client.auth=required", "it wants a certificate"),
                (Some("foreign.pem"), "import the CA's certificate", "does not trust the presented certificate"),
            ] {
                let settings =
                    TlsSettings { protocols: vec![version.to_owned()], ..with_client_auth(ClientAuth::Required) };
                let (accepted, connected) = plain(&env).await;
                let server = provider().server(&settings).unwrap();
                let client = provider().client(&client(shown)).unwrap();
                let (accepted, connected) = tokio::join!(server.accept(accepted), async {
                    // A TLS 1.3 client finishes its handshake before its certificate is verified.
                    let mut connected = client.connect(connected, "localhost").await?;
                    talk(&mut connected).await
                });
                let error = accepted.err().expect("this client is refused").to_string();
                assert!(error.contains(server_says), "{version}: {error}");
                let error = connected.unwrap_err().to_string();
                let old_alert = version == "TLSv1.2" && shown.is_none();
                assert!(error.contains(client_hears) || old_alert, "{version}: {error}");
            }
        }
    });
}

#[test]
fn a_server_must_be_the_one_that_was_meant() {
    run(async |env| {
        let outcome = async |keystore: &str, host: &str, checks_host: bool, truststore: &str| {
            let settings = TlsSettings { checks_host, truststore: Some(store(truststore)), ..client(None) };
            let (accepted, connected) = handshake(&env, &server(keystore), &settings, host).await;
            assert_eq!(accepted.is_ok(), connected.is_ok(), "both sides learn of it");
            connected.map(|_| ()).map_err(|error| error.to_string())
        };
        let trusted = "authority.pem";
        assert_eq!(outcome("server.pem", "localhost", true, trusted).await, Ok(()));
        assert_eq!(outcome("server.pem", "127.0.0.1", true, trusted).await, Ok(()));
        assert_eq!(outcome("other-host.pem", "localhost", false, trusted).await, Ok(()));
        assert_eq!(outcome("other-host.pem", "not a name", false, trusted).await, Ok(()));
        // As in Java, the common name is matched if the certificate has no DNS name in subjectAltName.
        assert_eq!(outcome("only-name.pem", "localhost", true, trusted).await, Ok(()));
        // As in Java, a server may present a certificate from the truststore. Unlike in Java, it can expire.
        assert_eq!(outcome("alone.pem", "localhost", true, "alone.pem").await, Ok(()));
        let error = outcome("expired.p12", "localhost", true, "expired.p12").await.unwrap_err();
        assert!(error.contains("has expired"), "{error}");
        let error = outcome("other-host.pem", "localhost", true, trusted).await.unwrap_err();
        assert!(error.contains("other.example") && error.contains("not for localhost"), "{error}");
        let error = outcome("server.pem", "example.org", true, trusted).await.unwrap_err();
        assert!(error.contains("not for example.org"), "{error}");
        let error = outcome("foreign.pem", "localhost", true, trusted).await.unwrap_err();
        assert!(error.contains("not signed by a trusted CA"), "{error}");
    });
}

#[test]
fn every_cipher_carries_every_byte_in_both_directions_at_once() {
    const BYTES: usize = 700_001;
    let suites = [
        ("TLSv1.3", "TLS_AES_128_GCM_SHA256"),
        ("TLSv1.3", "TLS_AES_256_GCM_SHA384"),
        ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256"),
        ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
        ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
        ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
    ];
    let letters: Vec<u8> = (0..BYTES).map(|at| (at % 251) as u8).collect();
    run(async |env| {
        for (version, suite) in suites {
            let settings = TlsSettings {
                protocols: vec![version.to_owned()],
                cipher_suites: vec![suite.to_owned()],
                ..server("server.pem")
            };
            let (accepted, connected) = handshake(&env, &settings, &client(None), "localhost").await;
            let (accepted, connected) = (accepted.unwrap().connection, connected.unwrap());
            let write = async |mut sender: Box<dyn env::net::Send>| {
                let mut rest = &letters[..];
                while !rest.is_empty() {
                    // Each vectored write has a small, an empty and a large slice.
                    let (one, two) = rest.split_at(rest.len().min(9_000));
                    let parts = [IoSlice::new(one), IoSlice::new(&[]), IoSlice::new(&two[..two.len().min(50_000)])];
                    let written = sender.write_vectored(&parts).await.unwrap();
                    rest = &rest[written..];
                }
                sender.shutdown().await.unwrap();
            };
            let read = async |mut receiver: Box<dyn env::net::Receive>| {
                let mut read = Vec::new();
                receiver.read_to_end(&mut read).await.unwrap();
                assert!(read == letters, "{suite}");
            };
            tokio::join!(
                write(accepted.sender),
                write(connected.sender),
                read(accepted.receiver),
                read(connected.receiver)
            );
        }
    });
}

#[test]
fn a_range_of_a_file_is_sent_and_its_end_is_reported() {
    run(async |env| {
        let path = support::path("keytool.p12");
        let bytes = std::fs::read(&path).unwrap();
        let file = env.disk.open(&path, OpenOptions::READ).unwrap();
        let (accepted, connected) = handshake(&env, &server("server.pem"), &client(None), "localhost").await;
        let (mut accepted, mut connected) = (accepted.unwrap().connection, connected.unwrap());
        assert_eq!(accepted.sender.send_file(&*file, 100, 500).await.unwrap(), 500);
        assert_eq!(accepted.sender.send_file(&*file, 600, 1 << 20).await.unwrap(), bytes.len() - 600);
        assert_eq!(accepted.sender.send_file(&*file, bytes.len() as u64, 10).await.unwrap(), 0);
        drop(accepted);
        let mut read = Vec::new();
        connected.receiver.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, bytes[100..]);
    });
}

#[test]
fn a_failed_read_of_a_file_sends_nothing() {
    run(async |env| {
        // Reading this file at offset 0 always fails with EIO.
        let unreadable = env.disk.open("/proc/self/mem".as_ref(), OpenOptions::READ).unwrap();
        let (accepted, connected) = handshake(&env, &server("server.pem"), &client(None), "localhost").await;
        let (mut accepted, mut connected) = (accepted.unwrap().connection, connected.unwrap());
        accepted.sender.send_file(&*unreadable, 0, 100).await.unwrap_err();
        accepted.sender.shutdown().await.unwrap();
        assert_eq!(connected.receiver.read(&mut [0]).await.unwrap(), 0);
    });
}

#[test]
fn a_client_without_tls_gets_no_alert_that_it_would_take_for_a_length() {
    run(async |env| {
        let (accepted, mut connected) = plain(&env).await;
        let server = provider().server(&server("server.pem")).unwrap();
        connected.sender.write_all(&[0, 0, 0, 20, 0, 18, 0, 0]).await.unwrap();
        let error = server.accept(accepted).await.err().unwrap().to_string();
        assert!(error.contains("does not speak TLS"), "{error}");
        let mut read = Vec::new();
        let _ = connected.receiver.read_to_end(&mut read).await;
        assert_eq!(read, []);
    });
}

#[test]
fn a_server_without_tls_is_recognised() {
    run(async |env| {
        let (mut accepted, connected) = plain(&env).await;
        let client = provider().client(&client(None)).unwrap();
        let (error, ()) = tokio::join!(client.connect(connected, "localhost"), async {
            accepted.sender.write_all(&[0, 0, 0, 6, 1, 2, 3, 4, 5, 6]).await.unwrap();
        });
        let error = error.err().unwrap().to_string();
        assert!(error.contains("does not speak TLS"), "{error}");
    });
}

#[test]
fn half_a_handshake_and_a_broken_one_end_in_an_error() {
    run(async |env| {
        let server = provider().server(&server("server.pem")).unwrap();
        for (sent, reason) in [
            (&[][..], "disconnected during the handshake"),
            (&[22, 3, 1, 0, 200, 1, 0, 0][..], "disconnected during the handshake"),
            (&[22, 3, 1, 0, 4, 9, 9, 9, 9], "the handshake has failed"),
            (&[22, 3, 1, 255, 255, 1, 0, 0], "malformed TLS record"),
        ] {
            let (accepted, mut connected) = plain(&env).await;
            connected.sender.write_all(sent).await.unwrap();
            connected.sender.shutdown().await.unwrap();
            let error = server.accept(accepted).await.err().unwrap().to_string();
            assert!(error.contains(reason), "{sent:?}: {error}");
        }
    });
}

#[test]
fn a_changed_byte_ends_the_connection() {
    run(async |env| {
        let (accepted, mut middle) = plain(&env).await;
        let (mut far, connected) = plain(&env).await;
        let server = provider().server(&server("server.pem")).unwrap();
        let client = provider().client(&client(None)).unwrap();
        // A proxy between client and server forwards everything, but flips one bit of the client's last record.
        let pass = async {
            let to_server = async {
                let mut bytes = vec![0; 65536];
                loop {
                    let read = far.receiver.read(&mut bytes).await.unwrap();
                    if bytes[..read].starts_with(&[23, 3, 3]) && read == 5 + 6 + 1 + 16 {
                        bytes[7] ^= 1;
                    }
                    middle.sender.write_all(&bytes[..read]).await.unwrap();
                    if read == 5 + 6 + 1 + 16 {
                        return;
                    }
                }
            };
            let to_client = async { tokio::io::copy(&mut middle.receiver, &mut far.sender).await };
            tokio::select! { biased; () = to_server => {}, _ = to_client => panic!("the server has gone") }
        };
        let (accepted, connected, ()) = tokio::join!(
            async {
                let mut accepted = server.accept(accepted).await.unwrap().connection;
                accepted.sender.write_all(b"now").await.unwrap();
                accepted.receiver.read_u8().await
            },
            async {
                let mut connected = client.connect(connected, "localhost").await.unwrap();
                // Waiting for the server makes the next write reach the proxy as a separate record.
                connected.receiver.read_exact(&mut [0; 3]).await.unwrap();
                connected.sender.write_all(b"letter").await.unwrap();
                connected
            },
            pass
        );
        drop(connected);
        assert!(accepted.unwrap_err().to_string().contains("failed its integrity check"));
    });
}

#[test]
fn a_new_certificate_is_for_new_connections() {
    run(async |env| {
        let serving = provider().server(&server("server.pem")).unwrap();
        let client = provider().client(&client(None)).unwrap();
        let (accepted, connected) = plain(&env).await;
        let (accepted, connected) = tokio::join!(serving.accept(accepted), client.connect(connected, "localhost"));
        let (mut old, mut old_client) = (accepted.unwrap().connection, connected.unwrap());
        renew(&*serving, "renewed.pem", Default::default()).unwrap();
        let (accepted, connected) = plain(&env).await;
        // Only the renewed certificate has the host name `more.example`.
        let (accepted, connected) = tokio::join!(serving.accept(accepted), client.connect(connected, "more.example"));
        accepted.unwrap();
        connected.unwrap();
        let (one, other) = tokio::join!(talk(&mut old), talk(&mut old_client));
        one.and(other).unwrap();
    });
}

#[test]
fn a_thousand_renewals_disturb_nobody() {
    const RENEWALS: usize = 1_000;
    run(async |env| {
        let serving = provider().server(&server("server.pem")).unwrap();
        let client = provider().client(&client(None)).unwrap();
        let connect = async || {
            let (accepted, connected) = plain(&env).await;
            let (accepted, connected) = tokio::join!(serving.accept(accepted), client.connect(connected, "localhost"));
            (accepted.unwrap().connection, connected.unwrap())
        };
        let is_over = Cell::new(false);
        let renewals = async {
            let may_differ = AllowedChanges { alternative_names: true, ..Default::default() };
            for name in ["renewed.pem", "server.pem"].into_iter().cycle().take(RENEWALS) {
                renew(&*serving, name, may_differ).unwrap();
                assert!(renew(&*serving, "client.pem", may_differ).is_err(), "it is for somebody else");
                tokio::task::yield_now().await;
            }
            is_over.set(true);
        };
        let go_on = async {
            let (mut old, mut old_client) = connect().await;
            while !is_over.get() {
                let (mut new, mut new_client) = connect().await;
                for (one, other) in [(&mut old, &mut old_client), (&mut new, &mut new_client)] {
                    let (one, other) = tokio::join!(talk(one), talk(other));
                    one.and(other).unwrap();
                }
            }
        };
        tokio::join!(renewals, go_on);
    });
}

/// This is more than the socket buffers can hold.
const UNREAD_BYTES_MAX: usize = 64 << 20;

#[test]
fn writes_block_when_the_peer_does_not_read() {
    run(async |env| {
        let (accepted, connected) = handshake(&env, &server("server.pem"), &client(None), "localhost").await;
        let (mut accepted, _connected) = (accepted.unwrap().connection, connected.unwrap());
        let mut taken = 0;
        let write = async {
            while taken < UNREAD_BYTES_MAX {
                taken += accepted.sender.write(&[0; 65536]).await.unwrap();
            }
        };
        let enough = env.clock.sleep_until(env.clock.now() + Duration::from_millis(500));
        tokio::select! { biased; () = write => {}, () = enough => {} }
        assert!(taken < UNREAD_BYTES_MAX, "the sender keeps what the socket does not take");
    });
}
