//! The names of users, and the ways to prove them. Every login is a state machine that answers messages. Knows no socket, no
//! clock and no request.
pub mod jaas;
pub mod jwt;
mod principal;
mod principal_mapping;
pub mod sasl;
pub mod tls;

pub use principal::Principal;
pub use principal_mapping::MappingRules;
