//! A minimal controller listener for tests, which serves only the APIs that other KRaft replicas need.
use env::{Env, ListenOptions, Listener};
use protocol::api_versions_response::{ApiVersion, ApiVersionsResponse, SupportedFeatureKey};
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_response::BrokerRegistrationResponse;
use protocol::controller_registration_response::ControllerRegistrationResponse;
use protocol::describe_cluster_response::DescribeClusterResponse;
use protocol::{ApiKey, ErrorCode, Message, RequestFrame, encode_response};
use quorum::kraft::{Quorum, RequestContext};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub const LISTENER: &str = "CONTROLLER";

const NOT_CONTROLLER: i16 = ErrorCode::NotController.code();

const SERVED: [ApiKey; 15] = [
    ApiKey::Fetch,
    ApiKey::ApiVersions,
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::DescribeQuorum,
    ApiKey::FetchSnapshot,
    ApiKey::DescribeCluster,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UpdateRaftVoter,
    ApiKey::Metadata,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::ControllerRegistration,
];

/// Binds the listener before the quorum opens, as a real node does. Connections wait in the backlog until then.
pub fn listen(env: &Env, address: std::net::SocketAddr) -> Box<dyn Listener> {
    env.net.listen(address, ListenOptions::with_backlog(64)).expect("the port is free")
}

/// Accepts connections and serves their requests in the background, until the node stops.
pub fn serve(env: &Env, quorum: &Quorum, mut listener: Box<dyn Listener>) {
    let (env_of_tasks, quorum) = (env.clone(), quorum.clone());
    let accept = async move {
        while let Ok(connection) = <dyn Listener>::accept(&mut *listener).await {
            let quorum = quorum.clone();
            env_of_tasks.spawn.task("serve", Box::pin(async move { talk(connection, quorum).await }));
        }
    };
    env.spawn.task("accept", Box::pin(accept));
}

async fn talk(mut connection: env::net::Connection, quorum: Quorum) {
    loop {
        let mut length = [0; 4];
        if connection.receiver.read_exact(&mut length).await.is_err() {
            return;
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        if connection.receiver.read_exact(&mut frame).await.is_err() {
            return;
        }
        // A request for an unsupported API closes the connection, as in Kafka.
        let Some(response) = response(&quorum, &RequestFrame::parse(&frame).expect("a request")).await else { return };
        if connection.sender.write_all(&response).await.is_err() || connection.sender.flush().await.is_err() {
            return;
        }
    }
}

async fn response(quorum: &Quorum, frame: &RequestFrame<'_>) -> Option<Vec<u8>> {
    let version = frame.api_version;
    let context = RequestContext { listener: LISTENER, version };
    fn read<M: Message>(frame: &RequestFrame<'_>) -> M {
        M::decode(frame.api_version, frame.body).expect("a request that can be read")
    }
    macro_rules! ask {
        ($method:ident) => {{
            let request = read(frame);
            write(frame, version, &quorum.$method(&request, context).await)
        }};
    }
    Some(match frame.api_key {
        ApiKey::ApiVersions => {
            let is_known = ApiKey::ApiVersions.versions().contains(&version);
            let response = versions(if is_known { ErrorCode::None } else { ErrorCode::UnsupportedVersion });
            write(frame, if is_known { version } else { 0 }, &response)
        }
        ApiKey::Vote => ask!(vote),
        ApiKey::BeginQuorumEpoch => ask!(begin_quorum_epoch),
        ApiKey::EndQuorumEpoch => ask!(end_quorum_epoch),
        ApiKey::Fetch => ask!(fetch),
        ApiKey::FetchSnapshot => ask!(fetch_snapshot),
        ApiKey::UpdateRaftVoter => ask!(update_raft_voter),
        ApiKey::AddRaftVoter => write(frame, version, &quorum.add_raft_voter(&read(frame)).await),
        ApiKey::RemoveRaftVoter => write(frame, version, &quorum.remove_raft_voter(&read(frame)).await),
        ApiKey::DescribeQuorum => write(frame, version, &quorum.describe_quorum(&read(frame), context)),
        ApiKey::DescribeCluster => {
            let cluster_id = quorum.cluster_id().unwrap_or_default();
            let leader = quorum.role().leader_id.map_or(-1, |id| id.0);
            let endpoint_type = if version > 0 { 2 } else { 1 };
            let response =
                DescribeClusterResponse { cluster_id, controller_id: leader, endpoint_type, ..Default::default() };
            write(frame, version, &response)
        }
        // This listener has no controller behind it, so NOT_CONTROLLER makes Kafka's nodes look for another one.
        ApiKey::BrokerRegistration => {
            write(frame, version, &BrokerRegistrationResponse { error_code: NOT_CONTROLLER, ..Default::default() })
        }
        ApiKey::BrokerHeartbeat => {
            write(frame, version, &BrokerHeartbeatResponse { error_code: NOT_CONTROLLER, ..Default::default() })
        }
        ApiKey::ControllerRegistration => {
            write(frame, version, &ControllerRegistrationResponse { error_code: NOT_CONTROLLER, ..Default::default() })
        }
        _ => return None,
    })
}

fn write<M: Message>(frame: &RequestFrame<'_>, version: i16, response: &M) -> Vec<u8> {
    encode_response(response, frame.api_key, version, frame.correlation_id)
        .unwrap_or_else(|error| panic!("{} v{version} has no valid response: {error:?}", frame.api_key))
}

fn versions(error: ErrorCode) -> ApiVersionsResponse {
    let api = |key: ApiKey| {
        let versions = key.versions();
        ApiVersion {
            api_key: key.code(),
            min_version: *versions.start(),
            max_version: *versions.end(),
            ..Default::default()
        }
    };
    let kraft_version =
        SupportedFeatureKey { name: "kraft.version".to_owned(), min_version: 0, max_version: 1, ..Default::default() };
    ApiVersionsResponse {
        error_code: error.code(),
        api_keys: SERVED.map(api).to_vec(),
        supported_features: vec![kraft_version],
        ..Default::default()
    }
}
