//! The request handlers of broker and controller listeners, except those of `data-plane`. They decode, authorize and
//! respond; partitions, coordinators and the controller make the decisions.
mod audit;
pub mod broker_apis;
pub mod controller_apis;
mod sasl_errors;
pub mod wall_clock_exchange;
