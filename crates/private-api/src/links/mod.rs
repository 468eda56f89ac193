//! The cluster link: what the controller stores about it, the changes of that state, and the queries of commands, of
//! brokers and of the other cluster. A topic id is in Kafka's text form.
mod batch_mark;
mod changes;
mod operator_queries;
mod peer_queries;
mod state;

pub use batch_mark::{BatchMark, Likeness};
pub use changes::*;
pub use operator_queries::*;
pub use peer_queries::*;
pub use state::*;
