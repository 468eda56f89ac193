//! Who sends a request: the client at the other end of a connection, or the sender of a request to the controller.
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use security::Principal;

use crate::client_telemetry::TelemetrySlot;

/// The other end of a connection, and the listener that it came through.
pub struct Peer {
    pub principal: Arc<Principal>,
    /// Whether the client has logged in with a delegation token.
    pub is_by_token: bool,
    pub address: SocketAddr,
    pub listener: Arc<str>,
    /// The name and version of the client's software, once ApiVersions has told them.
    pub software: OnceLock<Box<(String, String)>>,
    pub telemetry_slot: TelemetrySlot,
    /// Whether this peer fetches as a follower.
    pub is_follower: AtomicBool,
}

impl Peer {
    pub fn new(principal: Arc<Principal>, address: SocketAddr, listener: Arc<str>) -> Self {
        Self {
            principal,
            is_by_token: false,
            address,
            listener,
            software: OnceLock::new(),
            telemetry_slot: TelemetrySlot::default(),
            is_follower: AtomicBool::new(false),
        }
    }

    /// Who asks, for a request that is passed on.
    pub fn requester(&self) -> Requester {
        Requester {
            principal: self.principal.clone(),
            is_by_token: self.is_by_token,
            address: self.address.ip(),
            listener: self.listener.clone(),
            was_forwarded: false,
        }
    }

    /// The client's software, or Kafka's words if it is unknown.
    pub fn software(&self) -> (&str, &str) {
        self.software.get().map_or(("unknown", "unknown"), |software| (&software.0, &software.1))
    }
}

/// Who sends a request.
#[derive(Clone, Debug)]
pub struct Requester {
    /// The client's own name, also if a broker has passed its request on.
    pub principal: Arc<Principal>,
    /// Whether the client has logged in with a delegation token.
    pub is_by_token: bool,
    /// The client's own address, also if a broker has passed its request on.
    pub address: IpAddr,
    /// The name of our listener that the request came through; empty within this process.
    pub listener: Arc<str>,
    /// Whether a broker has looked at the request already.
    pub was_forwarded: bool,
}

impl Requester {
    /// This process, with a request of its own.
    pub fn local() -> Self {
        Self {
            principal: Arc::new(Principal::anonymous()),
            is_by_token: false,
            address: IpAddr::from([127, 0, 0, 1]),
            listener: "".into(),
            was_forwarded: false,
        }
    }

    pub fn is_local(&self) -> bool {
        self.listener.is_empty()
    }

    /// A client gets no token if it came with a token, or has not said who it is (`KafkaApis.allowTokenRequests`).
    pub fn may_have_tokens(&self) -> bool {
        !self.is_by_token && !self.principal.is_anonymous()
    }
}
