//! Notes the retention from before a change of configs, so that a partition without any upload can still undo that change
//! after its brokers have restarted.

use std::collections::BTreeSet;

use metadata::Resource;
use metadata::earlier_retention::EarlierRetention;

use crate::controller_result::{ImageDraft, RECORDS_MAX};
use crate::controller_state::ControllerState;
use crate::release_gate;

/// Changes within this time count as one, since the first upload may not have come between them.
const JOINED_MS: i64 = 3_600_000;

/// Whether a topic config or a broker config with this name may let retention delete more.
pub(super) fn is_of_retention(name: &str) -> bool {
    let name = name.strip_prefix("log.").unwrap_or(name);
    name == "cleanup.policy" || name.starts_with("retention.")
}

/// Adds an entry for each uploaded topic whose retention `draft` changes. `changed` are the resources with such configs.
pub(super) fn add_entries(state: &ControllerState, draft: &mut ImageDraft, changed: &BTreeSet<Resource>) {
    let (before, after) = (&state.image, draft.image());
    if changed.is_empty() || !before.operations.has_bucket() || release_gate::check_topic_restores(state).is_err() {
        return;
    }

    let (defaults_before, defaults_after) = (before.effective_defaults(), after.effective_defaults());
    let mut entries = Vec::new();
    for topic in super::topics_affected_by(before, changed) {
        let config = after.effective_config(&topic.name, &defaults_after);
        let earlier = EarlierRetention::of(&before.effective_config(&topic.name, &defaults_before), state.wall_ms);
        let is_changed = config.cleanup.delete && earlier != EarlierRetention::of(&config, state.wall_ms);
        let Some(earlier) = earlier.filter(|_| is_changed) else { continue };

        let previous = before.operations.earlier_retention(topic.id);
        let previous = previous.filter(|it| state.wall_ms < it.changed_ms.saturating_add(JOINED_MS));
        entries.push(previous.map_or(earlier, |previous| earlier.or_longer(previous)).record(topic.id));
    }
    entries.into_iter().take(RECORDS_MAX).for_each(|entry| draft.push(entry));
}
