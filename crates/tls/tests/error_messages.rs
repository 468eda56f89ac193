//! Tests that both sides of a failed handshake report its real cause.

use env::tls::{ClientAuth, TlsSettings};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};
use tokio::io::AsyncReadExt;

use crate::support::{VERSIONS, client, handshake, plain, provider, run, server, store};
use crate::test_certificates::TestCertificate;

#[test]
fn a_certificate_for_another_host_is_not_blamed_on_the_truststore() {
    run(async |env| {
        let (accepted, connected) = handshake(&env, &server("other-host.pem"), &client(None), "localhost").await;
        let (of_server, of_client) = (accepted.err().unwrap().to_string(), connected.err().unwrap().to_string());
        assert!(of_client.contains("is for other.example, not for localhost"), "{of_client}");
        assert!(of_server.contains("certificate lacks, which is for other.example"), "{of_server}");
        assert!(!of_server.contains("truststore") && !of_client.contains("truststore"));
    });
}

#[test]
fn the_side_that_refuses_a_certificate_and_its_owner_name_the_same_cause() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let changed = |change: fn(&mut CertificateParams)| {
        let mut parameters = TestCertificate::parameters("localhost");
        change(&mut parameters);
        root.signs(parameters).keystore()
    };
    let cases = [
        (store("foreign.pem"), "import the CA's certificate"),
        (
            TestCertificate::self_signed(TestCertificate::ca_parameters("root"))
                .signs(TestCertificate::parameters("localhost"))
                .keystore(),
            "the same name",
        ),
        (changed(|it| it.not_after = date_time_ymd(2001, 1, 1)), "has expired"),
        (changed(|it| it.not_before = date_time_ymd(3000, 1, 1)), "is not valid yet"),
        (changed(|it| it.extended_key_usages.push(ExtendedKeyUsagePurpose::CodeSigning)), "serverAuth and clientAuth"),
    ];
    let good = changed(|_| {});
    run(async |env| {
        for (version, (wrong, cause)) in VERSIONS.iter().flat_map(|version| cases.iter().map(move |it| (version, it))) {
            let settings = |keystore: &env::tls::Store| TlsSettings {
                keystore: Some(keystore.clone()),
                truststore: Some(root.truststore()),
                protocols: vec![(*version).to_owned()],
                client_auth: ClientAuth::Required,
                ..client(None)
            };
            for (of_server, of_client) in [(wrong, &good), (&good, wrong)] {
                let server = provider().server(&settings(of_server)).unwrap();
                let client = provider().client(&settings(of_client)).unwrap();
                let (accepted, connected) = plain(&env).await;
                let (accepted, read) = tokio::join!(server.accept(accepted), async {
                    client.connect(connected, "localhost").await?.receiver.read_u8().await
                });
                for error in [accepted.err().unwrap().to_string(), read.unwrap_err().to_string()] {
                    assert!(error.contains(cause), "{version}: {error} should say {cause}");
                }
            }
            // An inter-broker listener reports the same problem at startup.
            let error = provider().server(&TlsSettings { is_between_nodes: true, ..settings(wrong) }).err().unwrap();
            assert!(error.contains("would not trust each other") && error.contains(cause), "{error}");
        }
    });
}

#[test]
fn both_sides_name_the_key_in_which_they_differ() {
    let protocol = |name: &str, other| TlsSettings { protocols: vec![name.to_owned()], ..other };
    let suite = |name: &str, other| TlsSettings { cipher_suites: vec![name.to_owned()], ..other };
    let cases = [
        (protocol("TLSv1.3", server("server.pem")), protocol("TLSv1.2", client(None)), "ssl.enabled.protocols"),
        (protocol("TLSv1.2", server("server.pem")), protocol("TLSv1.3", client(None)), "ssl.enabled.protocols"),
        (
            suite("TLS_AES_128_GCM_SHA256", server("server.pem")),
            suite("TLS_AES_256_GCM_SHA384", client(None)),
            "ssl.cipher.suites",
        ),
    ];
    run(async |env| {
        for (server, client, key) in cases {
            let (accepted, connected) = handshake(&env, &server, &client, "localhost").await;
            for error in [accepted.err().unwrap().to_string(), connected.err().unwrap().to_string()] {
                assert!(error.contains(key), "{error} should name {key}");
            }
        }
    });
}

#[test]
fn a_listener_without_tls_is_not_blamed_on_a_certificate() {
    run(async |env| {
        let (mut accepted, connected) = plain(&env).await;
        let client = provider().client(&client(None)).unwrap();
        // A plaintext listener misreads the first four bytes as a huge request size, and disconnects.
        let (connected, ()) = tokio::join!(client.connect(connected, "localhost"), async move {
            accepted.receiver.read_u32().await.unwrap();
            drop(accepted);
        });
        let error = connected.err().unwrap().to_string();
        assert!(error.contains("security.protocol") && !error.contains("certificate"), "{error}");
    });
}
