//! A node's Kafka listeners: their sockets, acceptors and connection limits.
pub(crate) mod client_listeners;
pub(crate) mod connection_limits;
pub(crate) mod socket_server;
pub(crate) mod sockets;
