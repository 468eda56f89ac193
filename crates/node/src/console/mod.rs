//! Connects the crate `console` to a node: its listener, its logins, and its way to the brokers.
mod backend;
mod broker_probes;
mod caller_network;
mod credentials;
pub(crate) mod listener;
mod memory_connection;
mod remote_logins;
mod single_sign_on;
