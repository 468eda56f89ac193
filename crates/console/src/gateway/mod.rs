//! Everything between a socket and a handler of the API. `site` has the order of the steps.
mod backend;
mod client_gateway;
mod concurrency_limit;
mod connections;
mod controller_notice;
mod cookies;
mod files;
mod forwarded_for;
mod guards;
mod login_table;
mod logins;
mod request_body;
mod session_pool;
pub(crate) mod session_routes;
pub(crate) mod sign_on_routes;
mod site;
mod stream_body;
mod text_download;

pub use backend::{AuthorizationCode, AuthorizationRequest, Backend, Credentials, Login, Settings, SignOnError};
pub use client_gateway::{ClientApi, ClientGateway, Sender};
pub use controller_notice::serve_controller_notice;
pub use guards::{header_text, media_type};
pub use logins::LoginAttempts;
pub use request_body::{out_of_memory, read_body};
pub use site::Console;
