//! The HTTP API and the web console. Its handlers are Kafka clients under the caller's principal, so authentication,
//! ACLs, quotas and the audit log are the broker's own.
pub mod api;
mod api_error;
mod caller;
mod gateway;
mod json_lines;
#[cfg(test)]
mod openapi;
mod outcome;
mod page;
mod routes;
mod work_memory;

pub use api_error::ApiError;
pub use caller::Caller;
pub use gateway::{
    AuthorizationCode, AuthorizationRequest, Backend, Console, Credentials, Login, Settings, SignOnError,
    serve_controller_notice,
};
pub(crate) use inspection::Int64;
pub(crate) use json_lines::{JsonLines, LineSender};
pub(crate) use outcome::{Change, Command, Outcome};
pub(crate) use page::{Order, Page, Paging};
pub(crate) use routes::NoArguments;
pub use routes::{Route, Routes};
pub use work_memory::WorkMemory;
