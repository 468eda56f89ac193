//! What a handler knows about the one who has sent the request.
use client::Session;
use env::Env;

#[derive(Clone)]
pub struct Caller {
    /// Reaches every broker under the caller's principal and address.
    pub session: Session,
    /// For the clock and for tasks.
    pub env: Env,
    /// Whether a write only says what it would do. The route table sets it from the query string.
    pub is_dry_run: bool,
}
