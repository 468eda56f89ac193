//! Tests how a SASL listener treats unauthenticated clients: timeouts, size limits, error responses, and that none of
//! their requests is executed. Also tests where OAuth keys are fetched from, and authentication to the controller.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use env::ListenOptions;
use env::sim::Host;
use node_config::{Config, Profile};
use protocol::alter_user_scram_credentials_request::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::sasl_authenticate_request::SaslAuthenticateRequest;
use protocol::sasl_authenticate_response::SaslAuthenticateResponse;
use protocol::sasl_handshake_request::SaslHandshakeRequest;
use protocol::{ApiKey, ErrorCode, Message};
use security::sasl::ScramHash;
use sim_cluster::Launch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::broker_host::{self, BrokerHost};
use crate::test_client::TestConnection;

const GUARDED_PORT: u16 = 9093;
pub const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
pub const USERS: &str = "listener.name.clients.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"a-secret\";";
/// The value of `sasl.server.max.receive.size`.
const MESSAGE_BYTES_MAX: i32 = 524_288;
/// The value of `connection.failed.authentication.delay.ms`.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);

/// A configuration with a SASL listener, and a listener without authentication on port 9092.
pub fn config(own: &[&str]) -> Config {
    let listeners = format!("listeners=PLAINTEXT://0.0.0.0:9092,CLIENTS://0.0.0.0:{GUARDED_PORT}");
    let common = [
        listeners.as_str(),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
        "ottla.audit.log=/audit.json",
    ];
    load(&[&common, own].concat())
}

fn load(lines: &[&str]) -> Config {
    let lines = lines.iter().chain(&["log.dirs=/data", "ottla.http.listener="]);
    let overrides: Vec<String> = lines.map(|line| (*line).to_owned()).collect();
    sim_cluster::load_config(Profile::Dev, &overrides)
}

pub async fn connect_unauthenticated(home: &BrokerHost, at: &Host) -> TestConnection {
    // Every password that a client of these tests sends has this ending.
    sim_cluster::add_secret("-secret");
    TestConnection::open(&home.client, SocketAddr::new(at.ip(), GUARDED_PORT)).await
}

async fn begin_authentication(home: &BrokerHost, at: &Host) -> TestConnection {
    let mut wire = connect_unauthenticated(home, at).await;
    handshake(&mut wire, "PLAIN").await;
    wire
}

pub async fn handshake(wire: &mut TestConnection, mechanism: &str) {
    let handshake = SaslHandshakeRequest { mechanism: mechanism.to_owned(), ..Default::default() };
    assert_eq!(wire.ask(&handshake, 1).await.expect("a response").error_code, 0);
}

pub async fn authenticate(wire: &mut TestConnection, message: &str) -> SaslAuthenticateResponse {
    let request = SaslAuthenticateRequest { auth_bytes: message.as_bytes().to_vec().into(), ..Default::default() };
    wire.ask(&request, 2).await.expect("a response")
}

/// Builds the SaslAuthenticate request frame for the user alice with this password.
fn password(password: &str) -> Vec<u8> {
    let auth_bytes = format!("\0alice\0{password}").into_bytes().into();
    let request = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
    protocol::encode_request(&request, 2, 7, None).expect("a request that can be sent")
}

/// Reads the response to a SaslAuthenticate request, and returns its error code.
async fn judged(wire: &mut TestConnection) -> i16 {
    let frame = wire.receive().await.expect("a response");
    let (_, body) = protocol::decode_response_header(ApiKey::SaslAuthenticate, 2, &frame).expect("a header");
    SaslAuthenticateResponse::decode(2, body).expect("a SaslAuthenticate response").error_code
}

#[test]
fn an_unauthenticated_client_gets_half_a_minute_and_only_small_requests() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[PLAIN, USERS])).await.expect("the node starts");
        let longest = MESSAGE_BYTES_MAX.to_be_bytes();
        for (said, seconds) in [
            (&[][..], 30),
            (&[0, 0][..], 30),
            (&longest[..], 30),
            (&(MESSAGE_BYTES_MAX + 1).to_be_bytes()[..], 0),
            (b"GET / HTTP/1.1\r\n\r\n", 0),
        ] {
            let began = home.world.now();
            let mut wire = connect_unauthenticated(&home, &home.machine).await;
            wire.send(said).await;
            assert!(wire.receive().await.is_none(), "{said:?} got a response");
            assert_eq!((home.world.now() - began).as_secs(), seconds, "{said:?}");
        }
        node.stop().await;
    });
}

#[test]
fn security_settings_that_would_stay_as_they_are_cannot_be_altered() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[PLAIN, USERS])).await.expect("the node starts");
        let mut wire =
            TestConnection::new(home.client.env().net.connect(SocketAddr::new(home.machine.ip(), 9092)).await.unwrap());
        let users = USERS.split_once('=').unwrap().1.replace("a-secret", "b-secret");
        for (name, value, error) in [
            ("listener.name.clients.plain.sasl.jaas.config", users.as_str(), ErrorCode::InvalidRequest),
            ("listener.name.clients.ssl.client.auth", "required", ErrorCode::InvalidRequest),
            ("listener.name.clients.sasl.enabled.mechanisms", "SCRAM-SHA-256", ErrorCode::InvalidRequest),
            ("listener.name.clients.plain.connections.max.reauth.ms", "1000", ErrorCode::InvalidRequest),
            ("ssl.client.auth", "required", ErrorCode::InvalidRequest),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256", ErrorCode::InvalidRequest),
            ("listener.name.clients.max.connections", "5", ErrorCode::None),
        ] {
            let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
            let resource_name = node.broker().node_id.to_string();
            let resource = AlterConfigsResource { resource_type: 4, resource_name, configs, ..Default::default() };
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
            let response = wire.ask(&request, 1).await.expect("a response").responses.remove(0);
            assert_eq!(response.error_code, error.code(), "{name}");
            assert!(error == ErrorCode::None || response.error_message.unwrap().contains("restart"), "{name}");
        }
        node.stop().await;
    });
}

#[test]
fn a_hundred_wrong_passwords_hold_up_nobody_else() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[PLAIN, USERS])).await.expect("the node starts");
        let mut guessing = Vec::new();
        for _ in 0..100 {
            guessing.push(begin_authentication(&home, &home.machine).await);
        }
        let mut alice = begin_authentication(&home, &home.machine).await;
        let began = home.world.now();
        for wire in &mut guessing {
            wire.send(&password("b-secret")).await;
        }
        alice.send(&password("a-secret")).await;
        assert_eq!(judged(&mut alice).await, 0);
        assert!(home.world.now() - began < FAILURE_DELAY, "the right password waits for the wrong ones");
        for wire in &mut guessing {
            assert_eq!(judged(wire).await, ErrorCode::SaslAuthenticationFailed.code());
            assert!(home.world.now() - began >= FAILURE_DELAY, "password guessing is not throttled");
            assert!(wire.receive().await.is_none(), "the connection survives a wrong password");
        }
        node.stop().await;

        let written = env::disk::read_file(&*home.machine.env().disk, Path::new("/audit.json"), 1 << 20).unwrap();
        let written = String::from_utf8(written).unwrap();
        let count =
            |words: &[&str]| written.lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
        let host = format!(r#""host":"{}""#, home.client.ip());
        assert_eq!(count(&[r#""event":"login""#, r#""principal":"User:alice""#, &host]), 1, "{written}");
        assert_eq!(count(&[r#""event":"login failed""#, "Invalid username or password", &host]), 100, "{written}");
        assert!(!written.contains("-secret"), "{written}");
    });
}

#[test]
fn requests_behind_an_unfinished_authentication_are_not_executed() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[PLAIN, USERS])).await.expect("the node starts");
        let topic =
            CreatableTopic { name: "early".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 9000, ..Default::default() };
        let create = protocol::encode_request(&create, 7, 8, None).unwrap();
        for (secret, error) in [("a-secret", 0), ("b-secret", ErrorCode::SaslAuthenticationFailed.code())] {
            let mut wire = begin_authentication(&home, &home.machine).await;
            wire.send(&[password(secret), create.clone()].concat()).await;
            assert_eq!(judged(&mut wire).await, error);
            assert!(
                wire.receive().await.is_none(),
                "{secret}: the request pipelined after the authentication got a response"
            );
        }
        home.sleep(SECOND).await;
        let topics = Some(vec![MetadataRequestTopic { name: Some("early".to_owned()), ..Default::default() }]);
        let metadata = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let response = home.connect().await.ask(&metadata, 12).await.expect("a response");
        assert_eq!(response.topics[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
        node.stop().await;
    });
}

/// The broker must not follow an HTTP redirect, which could lead to any server that it can reach.
#[test]
fn keys_of_tokens_come_from_the_address_that_is_configured_and_from_no_other() {
    broker_host::scenario(|home| async move {
        let issuer = home.world.host("issuer");
        let listen = |port| {
            let address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port);
            issuer.env().net.listen(address, ListenOptions::with_backlog(9)).expect("a free port")
        };
        let (mut asked, mut other) = (listen(80), listen(81));
        let url = format!("sasl.oauthbearer.jwks.endpoint.url=http://{}/keys", issuer.ip());
        let config = config(&[
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "sasl.oauthbearer.expected.audience=kafka",
            "sasl.oauthbearer.expected.issuer=https://issuer.example",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=0",
            &url,
        ]);
        let redirection = format!("HTTP/1.0 302 Found\r\nLocation: http://{}:81/keys\r\n\r\n", issuer.ip());
        for (answer, reason) in [
            (redirection.as_str(), "status 302"),
            ("HTTP/1.0 200 OK\r\n\r\n{\"keys\":[]}", "no RSA, EC or Ed25519 key"),
            ("{\"keys\":[]}", "is not HTTP"),
            ("", "the request timed out"),
        ] {
            let answering = async {
                let mut connection = asked.accept().await.expect("the broker requests the keys");
                let mut request = vec![0; 1000];
                let len = connection.receiver.read(&mut request).await.expect("a request");
                assert!(request[..len].starts_with(b"GET /keys HTTP/1.1\r\n"));
                let headers = String::from_utf8_lossy(&request[..len]);
                assert!(
                    headers.contains("application/jwk-set+json") && headers.contains("user-agent: ottla/"),
                    "{headers}"
                );
                if !answer.is_empty() {
                    connection.sender.write_all(answer.as_bytes()).await.expect("it is read");
                    connection.sender.shutdown().await.expect("it is read");
                }
                connection
            };
            let (started, _connection) = tokio::join!(home.start_with(&config), answering);
            let error = started.err().expect("without keys nobody could authenticate").to_string();
            assert!(error.contains(reason), "{answer}: {error}");
        }
        tokio::select! {
            biased;
            _ = other.accept() => panic!("the broker has followed the redirection"),
            () = home.sleep(SECOND) => {}
        }
    });
}

/// Only a broker can use SCRAM here: a controller would need the credentials before it has read any metadata.
#[test]
fn a_broker_only_node_authenticates_to_its_controller_by_scram() {
    broker_host::scenario(|home| async move {
        let machine = home.world.host("controller");
        let voters = format!("controller.quorum.voters=1@{}:{GUARDED_PORT}", machine.ip());
        let listeners = format!("listeners=CONTROLLER://{}:{GUARDED_PORT}", machine.ip());
        let common = [voters.as_str(), "controller.listener.names=CONTROLLER"];
        let of_controller = load(
            &[
                &common[..],
                &[
                    "process.roles=controller",
                    "node.id=1",
                    &listeners,
                    "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT",
                    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
                    &USERS.replace(".clients.", ".controller."),
                ],
            ]
            .concat(),
        );
        let controller = Launch::new(&machine, &of_controller).start().await.expect("the node starts");
        let mut alice = begin_authentication(&home, &machine).await;
        alice.send(&password("a-secret")).await;
        assert_eq!(judged(&mut alice).await, 0);
        let salt = b"some salt";
        let upsertion = ScramCredentialUpsertion {
            name: "broker".to_owned(),
            mechanism: 2,
            iterations: 4096,
            salt: salt.to_vec().into(),
            salted_password: ScramHash::Sha512.salted(b"b-secret", salt, 4096).into(),
            ..Default::default()
        };
        let alter = AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
        let response = alice.ask(&alter, 0).await.expect("a response");
        assert_eq!(response.results[0].error_code, 0, "{response:?}");

        let scram = "listener.name.controller.scram-sha-512.sasl.jaas.config=\
            org.apache.kafka.common.security.scram.ScramLoginModule required username=\"broker\" password=\"b-secret\";";
        let of_broker = load(
            &[
                &common[..],
                &[
                    "process.roles=broker",
                    "node.id=2",
                    "listeners=PLAINTEXT://0.0.0.0:9092",
                    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                    "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
                    scram,
                ],
            ]
            .concat(),
        );
        let node = home.start_with(&of_broker).await.expect("the controller authenticates the broker");
        node.stop().await;
        controller.stop().await;
    });
}
