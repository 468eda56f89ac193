//! Counts the rare states that only the nodes' logs show. A seed that must reach one fails if it is not counted, so a
//! message cannot change unnoticed.
use std::fmt;

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::operator::EventLog;

pub(super) const ELECTION_RESETS: &str = "reached: a replica continues after the bucket's records in an election";
pub(super) const FOLLOWER_STARTS: &str = "reached: a follower starts from the tail";
/// A part of each message, and what it counts as.
const MESSAGES: [(&str, &str); 3] = [
    ("lacked records that the bucket has", ELECTION_RESETS),
    ("skips the records that its leader has moved to tiered storage", FOLLOWER_STARTS),
    ("marker was lost", "reached: a lost transaction marker is written again"),
];

/// A tracing layer, which needs the level `INFO`.
pub struct MessageCounts(pub EventLog);

impl<S: Subscriber> Layer<S> for MessageCounts {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if !event.metadata().target().starts_with("replication") {
            return;
        }
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "message" {
                let message = format!("{value:?}");
                MESSAGES.iter().filter(|(part, _)| message.contains(part)).for_each(|(_, what)| self.0.count(*what, 1));
            }
        });
    }
}
