//! Serves the page and the API behind the crate `gateway`. `site` has the order of the steps.
mod concurrency_limit;
mod controller_notice;
mod files;
mod session_pool;
pub(crate) mod session_routes;
pub(crate) mod sign_on_routes;
mod site;
mod stream_body;
mod text_download;

pub use controller_notice::serve_controller_notice;
pub use site::Console;
