//! The request handlers of broker and controller listeners. They decode, authorize and respond; partitions,
//! coordinators and the controller make the decisions.
mod admission;
mod audit;
pub mod broker_apis;
pub mod controller_apis;
mod list_response;
mod sasl_errors;
pub mod wall_clock_exchange;
