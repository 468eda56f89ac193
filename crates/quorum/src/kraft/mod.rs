//! The metadata quorum as Apache Kafka speaks it (KRaft): a log that all nodes agree on, and that Kafka's nodes can follow,
//! vote on and lead. [`Quorum`] is one node's part in it.
mod log_view;
mod message;
mod quorum;
mod records;
mod replica;
mod state_machine;
mod store;
mod voters;
mod wire;

pub use message::{QuorumAnswer, QuorumRequest};
pub use quorum::{
    Answered, Event, Events, Members, Network, Proposal, ProposeError, Quorum, Role, Settings, SnapshotPieces, Sockets,
    Unknown,
};
pub use replica::{Endpoints, ReplicaKey};
pub use state_machine::{Alone, Founder, RECOVERY_EPOCH_GAP, Reason, Timing, Unanswered, Waiting};
pub use store::{Beginning, Inspected, InspectedBatch, OpenError, Pieces, Prepared, Said, inspect, is_quorum};
pub use voters::{Voter, VoterSet};
pub use wire::inbound::Through;
