//! Tests the effect of the configs of SASL, of delegation tokens and of the authorizer.
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::ListenOptions;
use env::sync::Mutex;
use protocol::ErrorCode;
use protocol::create_delegation_token_request::CreateDelegationTokenRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::describe_delegation_token_request::DescribeDelegationTokenRequest;
use protocol::metadata_request::MetadataRequest;
use security::sasl::ScramHash;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::broker_host::{self, BrokerHost};
use crate::sasl_authentication::{PLAIN, USERS, authenticate, config, connect_unauthenticated, handshake};
use crate::test_client::TestConnection;

const SECOND: Duration = Duration::from_secs(1);
const OAUTH: [&str; 3] = [
    "sasl.enabled.mechanisms=OAUTHBEARER",
    "sasl.oauthbearer.expected.audience=kafka",
    "sasl.oauthbearer.expected.issuer=issuer",
];
const KEYS: &str = r#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#;

/// Authenticates as the user alice, and returns the connection and the lifetime of its SASL session.
async fn as_alice(home: &BrokerHost) -> (TestConnection, i64) {
    let mut wire = connect_unauthenticated(home, &home.machine).await;
    handshake(&mut wire, "PLAIN").await;
    let response = authenticate(&mut wire, "\0alice\0a-secret").await;
    assert_eq!(response.error_code, 0);
    (wire, response.session_lifetime_ms)
}

#[test]
fn each_mechanism_has_its_own_limit_for_sessions() {
    for (more, lifetime_ms) in [
        (&["connections.max.reauth.ms=5000"][..], 5000),
        (&["listener.name.clients.scram-sha-256.connections.max.reauth.ms=5000"], 0),
        (&["connections.max.reauth.ms=60000", "listener.name.clients.plain.connections.max.reauth.ms=5000"], 5000),
    ] {
        broker_host::scenario(move |home| async move {
            let config = config(&[&["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", USERS], more].concat());
            let node = home.start_with(&config).await.expect("the node starts");
            let (mut wire, told_ms) = as_alice(&home).await;
            home.sleep(6 * SECOND).await;
            let is_served = wire.ask(&MetadataRequest::default(), 12).await.is_some();
            assert_eq!((told_ms, is_served), (lifetime_ms, lifetime_ms == 0), "{more:?}");
            node.stop().await;
        });
    }
}

#[test]
fn a_listener_has_its_own_limit_for_messages_and_a_failure_is_delayed() {
    for limit in ["sasl.server.max.receive.size=200", "listener.name.clients.sasl.server.max.receive.size=200"] {
        broker_host::scenario(move |home| async move {
            let config = config(&[PLAIN, USERS, limit, "connection.failed.authentication.delay.ms=3000"]);
            let node = home.start_with(&config).await.expect("the node starts");
            let began = home.world.now();
            let mut wire = connect_unauthenticated(&home, &home.machine).await;
            wire.send(&201_i32.to_be_bytes()).await;
            assert!(wire.receive().await.is_none() && home.world.now() - began < SECOND, "{limit}");
            let mut wire = connect_unauthenticated(&home, &home.machine).await;
            handshake(&mut wire, "PLAIN").await;
            assert_ne!(authenticate(&mut wire, "\0alice\0wrong").await.error_code, 0);
            assert_eq!((home.world.now() - began).as_secs(), 3);
            node.stop().await;
        });
    }
}

#[test]
fn without_acls_only_super_users_may_create_a_topic_unless_everyone_is_allowed() {
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    for (setting, errors) in [
        ("super.users=User:alice", [0, refused]),
        ("super.users=User:bob", [refused, refused]),
        ("allow.everyone.if.no.acl.found=true", [0, 0]),
    ] {
        broker_host::scenario(move |home| async move {
            let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            let node = home.start_with(&config(&[PLAIN, USERS, authorizer, setting])).await.expect("the node starts");
            let wires = [("of-alice", as_alice(&home).await.0), ("of-anybody", home.connect().await)];
            for ((name, mut wire), error) in wires.into_iter().zip(errors) {
                let topic = CreatableTopic {
                    name: name.into(),
                    num_partitions: 1,
                    replication_factor: 1,
                    ..Default::default()
                };
                let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 9000, ..Default::default() };
                assert_eq!(wire.ask(&request, 7).await.expect("a response").topics[0].error_code, error, "{setting}");
            }
            node.stop().await;
        });
    }
}

#[test]
fn a_delegation_token_lives_as_long_as_configured() {
    broker_host::scenario(|home| async move {
        let config = config(&[
            PLAIN,
            USERS,
            "delegation.token.secret.key=k-secret",
            "delegation.token.expiry.time.ms=20000",
            "delegation.token.max.lifetime.ms=50000",
            "delegation.token.expiry.check.interval.ms=1000",
        ]);
        let node = home.start_with(&config).await.expect("the node starts");
        let (mut wire, _) = as_alice(&home).await;
        let create = CreateDelegationTokenRequest { max_lifetime_ms: -1, ..Default::default() };
        let token = wire.ask(&create, 2).await.expect("a response");
        assert_eq!(token.hmac, ScramHash::Sha512.hmac(b"k-secret", token.token_id.as_bytes()));
        let issued_ms = token.issue_timestamp_ms;
        assert_eq!((token.expiry_timestamp_ms - issued_ms, token.max_timestamp_ms - issued_ms), (20_000, 50_000));
        for (seconds, count) in [(15, 1), (10, 0)] {
            home.sleep(seconds * SECOND).await;
            let describe = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
            assert_eq!(wire.ask(&describe, 2).await.expect("a response").tokens.len(), count);
            assert_eq!(node.broker().image().delegation_tokens.iter().count(), count);
        }
        node.stop().await;
    });
}

/// Serves `KEYS` at `http://issuer/`, or the status 503 for the requests with these numbers. Returns the milliseconds
/// between each request and the one before it, rounded to hundreds.
fn serve_keys(home: &BrokerHost, failing: &'static [usize]) -> impl Fn() -> Vec<u128> + use<> {
    let (env, times) = (home.world.host("issuer").env(), Arc::new(Mutex::new(Vec::new())));
    let address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 80);
    let mut listener = env.net.listen(address, ListenOptions::with_backlog(9)).expect("a free port");
    let (clock, noted) = (env.clock.clone(), times.clone());
    let serve = async move {
        while let Ok(mut connection) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(connection.receiver.read_u8().await.expect("a request"));
            }
            let status = if failing.contains(&noted.lock().len()) { 503 } else { 200 };
            noted.lock().push(clock.now());
            let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{KEYS}", KEYS.len());
            connection.sender.write_all(response.as_bytes()).await.expect("it is read");
        }
    };
    env.spawn.task("issuer", Box::pin(serve));
    move || times.lock().windows(2).map(|pair| ((pair[1] - pair[0]).as_millis() + 50) / 100 * 100).collect()
}

#[test]
fn the_key_set_is_retried_with_backoff_and_refreshed() {
    broker_host::scenario(|home| async move {
        let intervals = serve_keys(&home, &[0, 1, 3, 4, 5, 6]);
        let own = [
            "sasl.oauthbearer.jwks.endpoint.url=http://issuer/keys",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms=1000",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=5000",
            "sasl.oauthbearer.jwks.endpoint.refresh.ms=30000",
        ];
        let node = home.start_with(&config(&[&OAUTH[..], &own].concat())).await.expect("the third attempt succeeds");
        home.sleep(80 * SECOND).await;
        assert_eq!(intervals(), [1000, 2000, 30_000, 1000, 2000, 4000, 5000, 30_000]);
        node.stop().await;
    });
}

#[test]
fn a_provider_that_stays_down_stops_the_start_and_a_file_needs_only_one_slash() {
    broker_host::scenario(|home| async move {
        let intervals = serve_keys(&home, &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
        let with_url = |url| config(&[&OAUTH[..], &[&format!("sasl.oauthbearer.jwks.endpoint.url={url}")]].concat());
        let error = home.start_with(&with_url("http://issuer/keys")).await.err().expect("there are no keys");
        assert!(error.to_string().contains("status 503"), "{error}");
        assert_eq!(intervals().len(), 7, "the backoff doubles from 100 ms until 10 s have passed");
        env::disk::replace_file(&*home.machine.env().disk, Path::new("/keys"), KEYS.as_bytes()).unwrap();
        home.start_with(&with_url("file:/keys")).await.expect("the file has a key").stop().await;
    });
}
