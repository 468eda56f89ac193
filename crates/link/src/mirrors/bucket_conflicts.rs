//! Ends the conflict between a mirror and its bucket. A reversal or a repair may truncate records that were uploaded, and
//! the source has others at their offsets. Without this, the partition would upload nothing until `ottla tier resolve`.
use std::time::Duration;

use private_api::links::{Standing, TopicState};
use private_api::tier::Keep;

use super::Mirrors;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Only a log that has caught up with its source, and is known to continue it, is preferred to the bucket. The records
/// that only the bucket had stay there for the delete delay.
pub(super) async fn run(mirrors: &Mirrors) {
    let context = mirrors.context();
    let Some(tiering) = &context.broker.tiering else { return };
    loop {
        context.sleep(CHECK_INTERVAL).await;
        let topics = mirrors.topics();
        let caught_up = topics.values().filter(|topic| topic.rules.linked.state == TopicState::Mirror);

        for mirror in caught_up.flat_map(|topic| topic.led.values()).filter(|it| it.standing() == Standing::Ok) {
            // A partition without a conflict is refused at once. After a failure, the next round tries again.
            if tiering.resolve(&mirror.rules.name, mirror.index(), Keep::Log).await.is_ok() {
                tracing::info!(partition = %mirror.replica.name(), "a link has ended the conflict of its mirror with the bucket");
            }
        }
    }
}
