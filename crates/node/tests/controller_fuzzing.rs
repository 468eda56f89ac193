//! Sends a controller random requests of every API and version, with empty lists and negative or huge numbers, from a
//! client that is allowed everything. The controller must respond or close the connection, and keep running.

use std::net::SocketAddr;
use std::time::Duration;

use broker_services::required_acl_permissions::{OF_CONTROLLERS, UNFORWARDED};
use node_config::{Config, Profile};
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::{ApiKey, MessageKind};

use crate::broker_host::{self, BrokerHost};
use crate::test_client::TestConnection;

const CONTROLLER_PORT: u16 = 9093;
const CASES_PER_VERSION: usize = 12;
/// The number of attempts to generate a request, since most random bytes do not decode as one.
const TRIES_MAX: usize = 400;
const BODY_BYTES_MAX: usize = 240;
/// How long the test waits for a response. Some requests make the controller wait, for up to weeks.
const ANSWER_WITHIN: Duration = Duration::from_millis(200);
/// The fragments of request bodies. A zero encodes an empty list or string, `false` and null.
const PIECES: [&[u8]; 16] = [
    &[0],
    &[0],
    &[0],
    &[0],
    &[1],
    &[1],
    &[2],
    &[2],
    &[0, 0, 0, 1],
    &[0, 0, 0, 0, 0, 0, 0, 1],
    &[0xff, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0],
    b"\x13__cluster_metadata",
    b"\x00\x12__cluster_metadata",
    &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1],
];

fn config(home: &BrokerHost) -> Config {
    let overrides = [
        "process.roles=broker,controller".to_owned(),
        "node.id=1".to_owned(),
        format!("listeners=PLAINTEXT://{0}:9092,CONTROLLER://{0}:{CONTROLLER_PORT}", home.machine.ip()),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters=1@{}:{CONTROLLER_PORT}", home.machine.ip()),
        "log.dirs=/data".to_owned(),
        "ottla.http.listener=".to_owned(),
    ];
    sim_cluster::load_config(Profile::Server, &overrides)
}

async fn connect(home: &BrokerHost) -> TestConnection {
    let address = SocketAddr::new(home.machine.ip(), CONTROLLER_PORT);
    TestConnection::new(home.client.env().net.connect(address).await.expect("the controller listens"))
}

/// Generates a random request body that decodes at this version.
fn body(home: &BrokerHost, kind: MessageKind, version: i16) -> Option<Vec<u8>> {
    (0..TRIES_MAX).find_map(|_| {
        let mut chance = [0; BODY_BYTES_MAX];
        home.world.env().rng.fill(&mut chance);
        let mut bytes: Vec<u8> =
            chance.iter().flat_map(|one| PIECES[usize::from(*one) % PIECES.len()]).copied().collect();
        let rest = kind.check(version, &bytes).ok()?.len();
        bytes.truncate(bytes.len() - rest);
        Some(bytes)
    })
}

fn frame(api: ApiKey, version: i16, body: &[u8]) -> Vec<u8> {
    let mut frame =
        [&api.code().to_be_bytes()[..], &version.to_be_bytes(), &7_i32.to_be_bytes(), &[0xff, 0xff]].concat();
    if api.request_header_version(version) >= 2 {
        frame.push(0); // The header has no tagged fields.
    }
    frame.extend_from_slice(body);
    [&(frame.len() as u32).to_be_bytes()[..], &frame].concat()
}

#[test]
fn a_controller_survives_any_request() {
    broker_host::scenario(|home| async move {
        sim_cluster::expect_errors(&["another process has this node's id"]);
        let node = home.start_with(&config(&home)).await.expect("the node starts");
        let mut apis: Vec<ApiKey> = OF_CONTROLLERS.iter().chain(UNFORWARDED).map(|right| right.api).collect();
        apis.dedup();
        let (mut answered, mut closed, mut late) = (0, 0, 0);
        for api in apis {
            let name = format!("{}Request", api.spec().name);
            let kind = MessageKind::ALL.iter().copied().find(|kind| kind.name() == name).expect("a request");
            for version in api.stable_versions() {
                for _ in 0..CASES_PER_VERSION {
                    let Some(body) = body(&home, kind, version) else { continue };
                    let mut wire = connect(&home).await;
                    wire.send(&frame(api, version, &body)).await;
                    let counter = tokio::select! {
                        biased;
                        answer = wire.receive() => if answer.is_some() { &mut answered } else { &mut closed },
                        () = home.sleep(ANSWER_WITHIN) => &mut late,
                    };
                    *counter += 1;
                }
            }
        }
        println!("{answered} answered, {closed} closed, {late} late");
        assert!(answered > 500, "{answered} answered, {closed} closed, {late} late");
        let versions = ApiVersionsRequest {
            client_software_name: "test".to_owned(),
            client_software_version: "1".to_owned(),
            ..Default::default()
        };
        let response = connect(&home).await.ask(&versions, 3).await.expect("the controller goes on");
        assert_eq!(response.error_code, 0);
        drop(node);
    });
}
