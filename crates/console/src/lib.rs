//! The HTTP API and the web console. Its handlers are Kafka clients under the caller's principal, so authentication,
//! ACLs, quotas and the audit log are the broker's own.
pub mod api;
mod caller;
mod iceberg_catalog;
mod json_lines;
#[cfg(test)]
mod openapi;
mod outcome;
mod page;
mod routes;
mod server;
mod work_memory;

pub use caller::Caller;
pub(crate) use gateway::ApiError;
pub(crate) use json_lines::{JsonLines, LineSender};
pub(crate) use outcome::{Change, Command, Outcome};
pub(crate) use page::{Order, Page, Paging};
pub(crate) use private_api::Int64;
pub(crate) use routes::NoArguments;
pub use routes::{Route, Routes};
pub use server::{Console, serve_controller_notice};
pub use work_memory::WorkMemory;
