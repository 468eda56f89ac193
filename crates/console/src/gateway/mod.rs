//! Everything between a socket and a handler of the API. `site` has the order of the steps.
mod backend;
mod concurrency_limit;
mod controller_notice;
mod files;
mod guards;
mod login_table;
mod logins;
mod request_body;
mod session_pool;
pub(crate) mod session_routes;
mod site;
mod stream_body;
mod text_download;

pub use backend::{Backend, Credentials, Login, Settings};
pub use controller_notice::serve_controller_notice;
pub use site::Console;
