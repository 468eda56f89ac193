//! The handlers of Produce and Fetch, and the context of a request, which all handlers of a broker share. They are a crate
//! of their own so that a release build optimizes them for speed, and the many other handlers for size.
pub mod admission;
mod authorization;
pub mod coordinator_requests;
pub mod fetch;
mod leader_hints;
pub mod list_response;
pub mod min_bytes;
pub mod pending_audit_event;
pub mod produce;
pub mod request_context;
pub mod resource_descriptions;
