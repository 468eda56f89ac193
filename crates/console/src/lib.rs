//! The HTTP API and the web console. Its handlers are Kafka clients under the caller's principal, so authentication,
//! ACLs, quotas and the audit log are the broker's own.
pub mod api;
mod api_error;
mod caller;
mod gateway;
mod iceberg_catalog;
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
    AuthorizationCode, AuthorizationRequest, Backend, ClientApi, ClientGateway, Console, Credentials, Login,
    LoginAttempts, Sender, Settings, SignOnError, header_text, media_type, out_of_memory, read_body,
    serve_controller_notice,
};
pub(crate) use json_lines::{JsonLines, LineSender};
pub(crate) use outcome::{Change, Command, Outcome};
pub(crate) use page::{Order, Page, Paging};
pub(crate) use private_api::Int64;
pub(crate) use routes::NoArguments;
pub use routes::{Route, Routes};
pub use work_memory::WorkMemory;
