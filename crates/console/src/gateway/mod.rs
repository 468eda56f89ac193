//! Everything between a socket and a handler of the API. `site` has the order of the steps.
mod backend;
mod concurrency_limit;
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
pub use controller_notice::serve_controller_notice;
pub use site::Console;
