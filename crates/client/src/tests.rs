//! Tests connections against fake brokers, both correct and faulty ones.
use std::time::Duration;

use env::{Env, ListenOptions, Listener};
use protocol::api_versions_response::{ApiVersion, ApiVersionsResponse};
use protocol::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::list_groups_response::{ListGroupsResponse, ListedGroup};
use protocol::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse};
use protocol::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{ApiKey, ErrorCode, RequestFrame, encode_response};
use record::{BatchBuilder, Compression, Record, Timestamp, TopicPartition};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::*;

/// This only ends a test that hangs, so it is long enough for any machine.
const HANG_TIMEOUT: Duration = Duration::from_secs(90);

/// How the fake broker reacts to a request.
enum Reaction {
    Respond(Vec<u8>),
    /// The fake broker writes exactly these bytes.
    Raw(Vec<u8>),
    NoResponse,
    Hang,
}

struct FakeBroker {
    address: Address,
}

impl FakeBroker {
    /// Starts a fake broker, which calls `script` for each request to decide how to react.
    fn start(env: &Env, script: fn(RequestFrame<'_>, u16) -> Reaction) -> FakeBroker {
        let mut listener = env.net.listen("127.0.0.1:0".parse().unwrap(), ListenOptions::with_backlog(16)).unwrap();
        let port = listener.local_address().port();
        let env_of_tasks = env.clone();
        let accept = async move {
            while let Ok(connection) = <dyn Listener>::accept(&mut *listener).await {
                env_of_tasks.spawn.task("fake", Box::pin(serve(connection, script, port)));
            }
        };
        env.spawn.task("fake-accept", Box::pin(accept));
        FakeBroker { address: Address::new("127.0.0.1", port) }
    }
}

async fn serve(mut connection: env::net::Connection, script: fn(RequestFrame<'_>, u16) -> Reaction, port: u16) {
    loop {
        let mut length = [0; 4];
        if connection.receiver.read_exact(&mut length).await.is_err() {
            return;
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        connection.receiver.read_exact(&mut frame).await.unwrap();
        match script(RequestFrame::parse(&frame).unwrap(), port) {
            Reaction::Respond(bytes) | Reaction::Raw(bytes) => connection.sender.write_all(&bytes).await.unwrap(),
            Reaction::NoResponse => {}
            Reaction::Hang => return,
        }
    }
}

fn versions(request: &RequestFrame<'_>) -> Reaction {
    let served =
        [(ApiKey::ApiVersions, 0, 4), (ApiKey::Metadata, 0, 9), (ApiKey::ListGroups, 0, 3), (ApiKey::Fetch, 90, 99)];
    let api = |(key, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
        api_key: key.code(),
        min_version,
        max_version,
        ..Default::default()
    };
    let response = ApiVersionsResponse { api_keys: served.map(api).to_vec(), ..Default::default() };
    answer(request, request.api_version, &response)
}

fn answer<M: protocol::Message>(request: &RequestFrame<'_>, version: i16, response: &M) -> Reaction {
    Reaction::Respond(encode_response(response, request.api_key, version, request.correlation_id).unwrap())
}

/// A fake broker's script: it responds to ApiVersions and Metadata, and echoes the client id and correlation id as a
/// group name in ListGroups.
fn well_behaved(request: RequestFrame<'_>, port: u16) -> Reaction {
    match request.api_key {
        ApiKey::ApiVersions => versions(&request),
        ApiKey::Metadata => {
            let broker = MetadataResponseBroker {
                node_id: 7,
                host: "127.0.0.1".into(),
                port: port.into(),
                ..Default::default()
            };
            let response = MetadataResponse { brokers: vec![broker], controller_id: 7, ..Default::default() };
            answer(&request, request.api_version, &response)
        }
        _ => {
            let group_id = format!("{}-{}", request.client_id.unwrap(), request.correlation_id);
            let groups = vec![ListedGroup { group_id, ..Default::default() }];
            answer(&request, request.api_version, &ListGroupsResponse { groups, ..Default::default() })
        }
    }
}

fn options() -> ConnectionOptions {
    ConnectionOptions { request_timeout: HANG_TIMEOUT, ..Default::default() }
}

async fn open(
    script: fn(RequestFrame<'_>, u16) -> Reaction,
    options: &ConnectionOptions,
) -> Result<Connection, CallError> {
    let env = env::real::env();
    let broker = FakeBroker::start(&env, script);
    Connection::open(&env, &broker.address, options).await
}

#[tokio::test]
async fn versions_are_negotiated_and_the_highest_common_one_is_used() {
    let connection = open(well_behaved, &options()).await.unwrap();
    assert_eq!(connection.version_of(ApiKey::ListGroups, 0..=5), Ok(3));
    assert_eq!(connection.version_of(ApiKey::ListGroups, 0..=2), Ok(2));
    let unserved = connection.version_of(ApiKey::Heartbeat, 0..=4).unwrap_err();
    assert_eq!(unserved.to_string(), "the broker does not serve Heartbeat");
    let newer = connection.version_of(ApiKey::Fetch, 4..=18).unwrap_err();
    assert_eq!(newer.to_string(), "the broker serves Fetch 90-99, and 4-18 is needed");
    let response = connection.call(&ListGroupsRequest::default()).await.unwrap();
    assert_eq!(response.groups[0].group_id, "ottla-1");
}

#[tokio::test]
async fn a_request_for_the_controller_goes_to_another_broker_if_the_named_one_is_dead() {
    fn names_a_dead_broker(request: RequestFrame<'_>, port: u16) -> Reaction {
        if request.api_key != ApiKey::Metadata {
            return well_behaved(request, port);
        }
        // Nothing can listen on port 0.
        let brokers = [(1, 0), (7, port.into())].map(|(node_id, port)| MetadataResponseBroker {
            node_id,
            host: "127.0.0.1".into(),
            port,
            ..Default::default()
        });
        let response = MetadataResponse { brokers: brokers.to_vec(), controller_id: 1, ..Default::default() };
        answer(&request, request.api_version, &response)
    }
    let env = env::real::env();
    let broker = FakeBroker::start(&env, names_a_dead_broker);
    let client = Client::new(env, vec![broker.address], options());
    client.controller().await.unwrap().call(&ListGroupsRequest::default()).await.unwrap();
    assert!(matches!(client.broker(1, Purpose::General).await, Err(CallError::Connect { .. })));
}

#[tokio::test]
async fn api_versions_is_retried_in_an_older_version() {
    fn old(request: RequestFrame<'_>, _: u16) -> Reaction {
        if request.api_version > 1 {
            let own = ApiVersion { api_key: 18, min_version: 0, max_version: 1, ..Default::default() };
            let error_code = ErrorCode::UnsupportedVersion.code();
            return answer(&request, 0, &ApiVersionsResponse { error_code, api_keys: vec![own], ..Default::default() });
        }
        versions(&request)
    }
    let connection = open(old, &options()).await.unwrap();
    assert_eq!(connection.version_of(ApiKey::Metadata, 0..=12), Ok(9));

    fn stubborn(request: RequestFrame<'_>, _: u16) -> Reaction {
        let error_code = ErrorCode::UnsupportedVersion.code();
        answer(&request, 0, &ApiVersionsResponse { error_code, ..Default::default() })
    }
    let error = open(stubborn, &options()).await.err().unwrap();
    assert!(error.to_string().ends_with("ApiVersions was refused: UNSUPPORTED_VERSION"), "{error}");
}

#[tokio::test]
async fn each_request_in_flight_gets_its_own_response() {
    let connection = open(well_behaved, &ConnectionOptions { in_flight_max: 100, ..options() }).await.unwrap();
    let mut pending = Vec::new();
    for _ in 0..100 {
        let request = ListGroupsRequest::default();
        pending.push(connection.send(&request, 3, HANG_TIMEOUT).await.unwrap());
    }
    drop(pending.remove(50)); // Dropping one pending request must not affect the responses of the others.
    for (index, pending) in (0..).zip(pending) {
        let response = pending.response().await.unwrap();
        let id = if index < 50 { index + 1 } else { index + 2 }; // The ApiVersions request has used correlation id 0.
        let view = response.view().unwrap();
        assert_eq!(view.groups.first().unwrap().group_id, format!("ottla-{id}"));
    }
}

#[tokio::test]
async fn a_missing_response_times_out_all_requests_in_flight() {
    fn silent(request: RequestFrame<'_>, _: u16) -> Reaction {
        if request.api_key == ApiKey::ApiVersions { versions(&request) } else { Reaction::NoResponse }
    }
    let connection = open(silent, &ConnectionOptions { in_flight_max: 2, ..options() }).await.unwrap();
    let short = Duration::from_millis(50);
    let first = connection.send(&ListGroupsRequest::default(), 3, short).await.unwrap();
    let second = connection.send(&ListGroupsRequest::default(), 3, Duration::from_secs(60)).await.unwrap();
    let request = ListGroupsRequest::default();
    let third = connection.call_within(&request, 0..=3, Duration::from_secs(60));
    let (first, second, third) = tokio::join!(first.response(), second.response(), third);
    assert!(matches!(first.err(), Some(CallError::Timeout { api_key: ApiKey::ListGroups, .. })));
    assert!(matches!(second.err(), Some(CallError::Closed { .. })));
    assert!(matches!(third.err(), Some(CallError::Closed { .. })));
    assert!(connection.is_closed());
}

#[tokio::test]
async fn bad_responses_close_the_connection_with_a_reason() {
    async fn reason(script: fn(RequestFrame<'_>, u16) -> Reaction) -> String {
        let connection = open(script, &ConnectionOptions { response_bytes_max: 1000, ..options() }).await.unwrap();
        connection.call(&ListGroupsRequest::default()).await.unwrap_err().to_string()
    }
    macro_rules! script {
        ($reaction:expr) => {
            |request, _| if request.api_key == ApiKey::ApiVersions { versions(&request) } else { $reaction }
        };
    }
    let large = reason(script!(Reaction::Raw(0x7fff_ffff_u32.to_be_bytes().to_vec()))).await;
    assert!(large.ends_with("a response of 2147483647 bytes, above the limit of 1000"), "{large}");
    let negative = reason(script!(Reaction::Raw((-1i32).to_be_bytes().to_vec()))).await;
    assert!(negative.ends_with("a response of -1 bytes"), "{negative}");
    let http = reason(script!(Reaction::Raw(b"HTTP/1.1 400 Bad Request".to_vec()))).await;
    assert!(http.ends_with("the server speaks HTTP, not Kafka's protocol"), "{http}");
    let short = reason(script!(Reaction::Raw(vec![0, 0, 0, 2, 1, 1]))).await;
    assert!(short.ends_with("a response of less than four bytes"), "{short}");
    let other = reason(script!(Reaction::Raw(vec![0, 0, 0, 4, 0, 0, 0, 9]))).await;
    assert!(other.ends_with("a response with correlation id 9 instead of 1"), "{other}");
    let empty = reason(script!(Reaction::Raw(vec![0, 0, 0, 4, 0, 0, 0, 1]))).await;
    assert!(empty.starts_with("the response to ListGroups v3 cannot be decoded"), "{empty}");
    let gone = reason(script!(Reaction::Hang)).await;
    assert!(gone.ends_with("closed by the broker"), "{gone}");
}

#[tokio::test]
async fn a_client_finds_brokers_and_shares_connections() {
    let env = env::real::env();
    let broker = FakeBroker::start(&env, well_behaved);
    let dead = {
        let listener = env.net.listen("127.0.0.1:0".parse().unwrap(), ListenOptions::with_backlog(1)).unwrap();
        Address::new("127.0.0.1", listener.local_address().port())
    };
    let client = Client::new(env.clone(), vec![dead.clone(), broker.address.clone()], options());
    let cluster = client.metadata(Topics::All).await.unwrap();
    assert_eq!(cluster.brokers[&7].address, broker.address);
    let (one, other) = tokio::join!(client.broker(7, Purpose::Fetch), client.broker(7, Purpose::Fetch));
    let ids = [one.unwrap(), other.unwrap()].map(|connection| async move {
        connection.call(&ListGroupsRequest::default()).await.unwrap().groups.remove(0).group_id
    });
    let [first, second] = ids;
    assert_eq!((first.await, second.await), ("ottla-1".to_owned(), "ottla-2".to_owned()), "it is one connection");
    assert_eq!(client.broker(8, Purpose::General).await.err(), Some(CallError::NoSuchBroker { id: 8 }));

    let lonely = Client::new(env, vec![dead.clone()], options());
    let error = lonely.any().await.err().unwrap();
    assert!(error.to_string().starts_with(&format!("cannot connect to {dead}: ")), "{error}");
}

#[test]
fn a_frozen_first_broker_does_not_hold_up_the_others() {
    env::sim::simulate(env::sim::Settings::seed(7), |world| async move {
        let env = world.host("all").env();
        let bootstrap = [FakeBroker::start(&env, |_, _| Reaction::NoResponse), FakeBroker::start(&env, well_behaved)];
        let client = Client::new(env, bootstrap.map(|broker| broker.address).to_vec(), ConnectionOptions::default());
        let began = world.now();
        client.metadata(Topics::None).await.unwrap();
        assert!(world.now() - began < Duration::from_secs(2));
    });
}

#[tokio::test]
async fn a_broker_that_is_not_where_the_cluster_says_is_explained() {
    fn misadvertised(request: RequestFrame<'_>, _: u16) -> Reaction {
        well_behaved(request, 1)
    }
    let env = env::real::env();
    let broker = FakeBroker::start(&env, misadvertised);
    let client = Client::new(env, vec![broker.address], options());
    let error = client.broker(7, Purpose::General).await.err().unwrap().to_string();
    assert!(error.starts_with("cannot connect to 127.0.0.1:1: ") && error.ends_with("advertised.listeners"), "{error}");
}

/// A network whose connections must be replaced after a second, and which refuses all connections after the third.
struct ShortLivedNet {
    connections: std::sync::Arc<std::sync::atomic::AtomicUsize>,
    net: std::sync::Arc<dyn env::Net>,
    clock: std::sync::Arc<dyn env::Clock>,
}

impl env::Net for ShortLivedNet {
    fn listen(&self, address: std::net::SocketAddr, wanted: ListenOptions) -> std::io::Result<Box<dyn Listener>> {
        self.net.listen(address, wanted)
    }

    fn connect(&self, address: std::net::SocketAddr) -> env::BoxFuture<std::io::Result<env::Connection>> {
        if self.connections.fetch_add(1, std::sync::atomic::Ordering::Relaxed) >= 3 {
            return Box::pin(async { Err(std::io::ErrorKind::PermissionDenied.into()) });
        }
        let (connecting, at) = (self.net.connect(address), self.clock.now() + Duration::from_secs(1));
        Box::pin(async move { connecting.await.map(|connection| env::Connection { renew_at: Some(at), ..connection }) })
    }

    fn resolve(&self, host: &str, port: u16) -> env::BoxFuture<std::io::Result<Vec<std::net::SocketAddr>>> {
        self.net.resolve(host, port)
    }
}

/// Requests keep flowing in order while their socket is replaced.
#[test]
fn a_socket_whose_sasl_session_expires_is_replaced_between_two_requests() {
    env::sim::simulate(env::sim::Settings::seed(7), |world| async move {
        let own = world.host("both").env();
        let asked = std::sync::Arc::<std::sync::atomic::AtomicUsize>::default();
        let net = ShortLivedNet { connections: asked.clone(), net: own.net.clone(), clock: own.clock.clone() };
        let broker = FakeBroker::start(&own, well_behaved);
        let env = Env { net: std::sync::Arc::new(net), ..own };
        let connection = Connection::open(&env, &broker.address, &options()).await.unwrap();
        let mut numbers = Vec::new();
        for _ in 0..10 {
            let mut asked = Vec::new();
            for _ in 0..9 {
                asked.push(connection.send(&ListGroupsRequest::default(), 3, Duration::from_secs(5)).await.unwrap());
            }
            for pending in asked {
                numbers.push(pending.response().await.unwrap().into_owned().unwrap().groups[0].group_id.clone());
            }
            world.sleep(Duration::from_millis(300)).await;
        }
        // Correlation ids restart at 0 on each socket, and ApiVersions uses the first.
        let begun = numbers.iter().filter(|number| *number == "ottla-1").count();
        assert_eq!(begun, 3, "{numbers:?}");
        assert!(!connection.is_closed());
        world.sleep(Duration::from_secs(1)).await;
        // If no new connection can be opened, the old socket stays in use as long as the broker keeps it open.
        for _ in 0..4 {
            connection.call(&ListGroupsRequest::default()).await.unwrap();
            world.sleep(Duration::from_secs(4)).await;
        }
        assert_eq!(
            asked.load(std::sync::atomic::Ordering::Relaxed),
            5,
            "a new connection is attempted every ten seconds"
        );
    });
}

/// A fake broker's script: it leads partition t-0, whose Fetch response has a valid batch and then a corrupt one.
fn corrupt_second_batch(request: RequestFrame<'_>, port: u16) -> Reaction {
    let (version, name) = (request.api_version, "t".to_owned());
    match request.api_key {
        ApiKey::ApiVersions => {
            let api = |key: ApiKey| ApiVersion { api_key: key.code(), max_version: 4, ..Default::default() };
            let api_keys = [ApiKey::Metadata, ApiKey::ListOffsets, ApiKey::Fetch].map(api).to_vec();
            answer(&request, version, &ApiVersionsResponse { api_keys, ..Default::default() })
        }
        ApiKey::Metadata => {
            let brokers =
                vec![MetadataResponseBroker { host: "127.0.0.1".into(), port: port.into(), ..Default::default() }];
            let partitions = vec![MetadataResponsePartition::default()];
            let topics = vec![MetadataResponseTopic { name: Some(name), partitions, ..Default::default() }];
            answer(&request, version, &MetadataResponse { brokers, topics, ..Default::default() })
        }
        ApiKey::ListOffsets => {
            let partitions = vec![ListOffsetsPartitionResponse { offset: 0, ..Default::default() }];
            let topics = vec![ListOffsetsTopicResponse { name, partitions, ..Default::default() }];
            answer(&request, version, &ListOffsetsResponse { topics, ..Default::default() })
        }
        _ => {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.append_with_headers(Timestamp(0), None, Some(b"v"), &[]);
            let (valid, mut corrupt) = (batch.build(), batch.build());
            corrupt[7] = 1; // Byte 7 is the last byte of the base offset.
            *corrupt.last_mut().unwrap() ^= 1;
            let records = Some(bytes::Bytes::from([valid, corrupt].concat()).into());
            let partitions = vec![PartitionData { records, ..Default::default() }];
            let responses = vec![FetchableTopicResponse { topic: name, partitions, ..Default::default() }];
            answer(&request, version, &FetchResponse { responses, ..Default::default() })
        }
    }
}

#[tokio::test]
async fn records_before_a_corrupt_batch_are_flushed() {
    struct CallLog<'a>(&'a mut Vec<&'static str>);
    impl consumer::RecordSink for CallLog<'_> {
        fn write(&mut self, _: &TopicPartition, _: &Record<'_>) -> std::io::Result<consumer::fetcher::Flow> {
            self.0.push("write");
            Ok(consumer::fetcher::Flow::Continue)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            self.0.push("flush");
            Ok(())
        }

        fn warn(&mut self, _: &str) {}
    }
    let (env, mut calls) = (env::real::env(), Vec::new());
    let session = Session::new(env.clone(), vec![FakeBroker::start(&env, corrupt_second_batch).address], options());
    let partitions = admin::topics::select_partitions(&session, &["t".to_owned()], &[]).await.unwrap();
    let range = offset_lookup::OffsetRange { start: offset_lookup::OffsetSpec::Start, end: None };
    let consumer = consumer::Consumer::new(session, range, CallLog(&mut calls), Box::pin(std::future::pending()));
    let error = consumer.consume_partitions(partitions).await.unwrap_err();
    assert_eq!(error.message, "t/0 is damaged at offset 1: the checksum is wrong");
    assert_eq!(calls, ["write", "flush"]);
}
