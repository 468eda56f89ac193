//! The clients that are connected to a broker, and those that have written or read a topic there.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Query;
use crate::traffic::Throughput;

/// The client id of the connections that the console opens for its users.
pub const CONSOLE_CLIENT_ID: &str = "ottla-console";
/// The most topics that are named for one client.
pub const TOPICS_MAX: usize = 10;

/// Lists the connected clients. With a topic, it lists the clients that have used it within a day, with their use of it.
#[derive(Deserialize, Serialize)]
pub struct ListClients {
    pub topic: Option<String>,
}

impl Query for ListClients {
    const NAME: &'static str = "ListClients";
    type Result = BrokerClients;
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct BrokerClients {
    pub clients: Vec<(ClientIdentity, ClientUsage)>,
    /// Whether the bound on memory has dropped some of who has used which topic.
    pub truncated: bool,
}

/// Connections count as one client if all of these are equal. Only the principal and the address are verified.
#[derive(Clone, Debug, Deserialize, Eq, JsonSchema, Ord, PartialEq, PartialOrd, Serialize)]
pub struct ClientIdentity {
    /// The client id of a connection's first request. It and the library are cut after 256 bytes.
    pub client_id: String,
    pub principal: String,
    /// The IP address.
    pub address: String,
    /// The name of the client's library. Older libraries do not send it.
    pub library: Option<String>,
    pub version: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ClientUsage {
    pub connections: u32,
    pub rates: Throughput,
    /// The requests of all kinds per second.
    pub requests: f64,
    /// The latest throttle time, if the client has been throttled within the last 10 seconds.
    pub throttle_ms: u64,
    /// How long ago the client sent its last request.
    pub seen_age_ms: u64,
    pub write_age_ms: Option<u64>,
    pub read_age_ms: Option<u64>,
    /// The first [`TOPICS_MAX`] names of the topics that the client has used and the caller may describe.
    pub topics: Vec<String>,
    pub has_more_topics: bool,
}

/// Whether connections are an application's, the console's own, or another node's.
#[derive(Clone, Copy, Debug, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientKind {
    Broker,
    Client,
    Console,
}

impl ClientIdentity {
    /// Judges by the client id. Nodes use ids such as `broker-1-fetcher-0`, but only a client has topics of its own.
    pub fn kind(&self, has_topics: bool) -> ClientKind {
        let node_id = ["broker-", "node-"].iter().find_map(|prefix| self.client_id.strip_prefix(prefix));
        let is_node = node_id.and_then(|rest| rest.split('-').next()).is_some_and(|id| id.parse::<u32>().is_ok());
        match self.client_id.as_str() {
            CONSOLE_CLIENT_ID => ClientKind::Console,
            _ if is_node && !has_topics => ClientKind::Broker,
            _ => ClientKind::Client,
        }
    }
}
