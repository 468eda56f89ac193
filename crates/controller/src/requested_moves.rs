//! Handles `ottla partition move`, which starts all of its reassignments or none, and takes pins away.

use std::collections::BTreeSet;

use balancer::admin_messages::{Assignment, Preview, Response};

use crate::admin_requests::refused;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::{pinned_partitions, release_gate};

pub fn start(_: &ControllerState, _: &[Assignment], _: bool, _: bool) -> Decision<Response> {
    let _ = BTreeSet::<i32>::new();
    Decision::nothing(refused("This controller does not move partitions on request.".to_owned()))
}

/// Lets the balancer move these partitions of a topic again, or all of them if none is named.
pub fn unpin(state: &ControllerState, name: &str, indexes: &[i32]) -> Decision<Response> {
    match unpinned(state, name, indexes) {
        Ok(draft) => Decision { draft, response: Response::Accepted(Preview::default()), note: None },
        Err(reason) => Decision::nothing(refused(reason)),
    }
}

fn unpinned(state: &ControllerState, name: &str, indexes: &[i32]) -> Result<ImageDraft, String> {
    release_gate::check(state, &[])?;
    let topic = state.image.topics.by_name(name).ok_or_else(|| no_such_topic(name))?;
    if let Some(index) = indexes.iter().find(|index| topic.partitions.find(**index).is_none()) {
        return Err(no_such_partition(topic, *index));
    }
    let mut draft = ImageDraft::of(&state.image);
    let old = state.image.operations.pinned(topic.id);
    let pinned = old.without(indexes).ok_or_else(|| {
        format!("The pins of topic {name} would be too scattered to be stored. Unpin whole ranges of partitions.")
    })?;
    if indexes.is_empty() || pinned.is_empty() {
        pinned_partitions::unpin_topic(&mut draft, topic.id);
    } else if pinned != old {
        draft.push(pinned.record(topic.id));
    }
    Ok(draft)
}

fn no_such_topic(name: &str) -> String {
    format!("There is no topic {name:.249}. `ottla topic list` shows the topics.")
}

fn no_such_partition(topic: &metadata::Topic, index: i32) -> String {
    format!(
        "Topic {} has no partition {index}: its partitions are 0 to {}.",
        topic.name,
        topic.partitions.len().saturating_sub(1)
    )
}
