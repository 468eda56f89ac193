//! Opens mirrors and held groups to clients: by a promotion, by a failover, or for a drill.
use std::collections::{BTreeMap, BTreeSet};

use metadata::Topic;
use metadata::schema_registry::{FLOOR_MAX, RECOVERY_ID_GAP, released_record};
use planted_bugs::planted;
use private_api::links::{
    GroupState, Link, LinkedTopic, PROMOTION_EPOCH_GAP, Phase, Promotion, REVERSAL_EPOCH_GAP, TopicState, TopicVersion,
    Truncation, TruncationPurpose,
};
use record::LeaderEpoch;

use super::change_draft::{ChangeDraft, LOST_EPOCHS_MS, highest_epoch, next_epoch};
use super::lifecycle::some_topics;
use super::{past_truncations, verification};

#[derive(Clone, Copy, Eq, PartialEq)]
enum Opening {
    Promotion,
    Failover,
    /// It does not wait for the topic's truncations.
    FailoverToLatest,
}

pub(super) fn promote(
    draft: &mut ChangeDraft<'_>,
    topics: &[TopicVersion],
    groups: &[String],
    is_whole: bool,
) -> Result<(), String> {
    if draft.link()?.phase == Phase::Promoted {
        return Ok(());
    }
    let link = draft.link_in(Phase::Mirroring, "be promoted")?;
    let is_preview_of_all = topics.is_empty() && groups.is_empty();
    warn_of_other_ids(draft, |name| is_preview_of_all || topics.iter().any(|it| it.name == name));

    for wanted in topics {
        let current = draft.image().linked_topic_by_name(&wanted.name);
        if current.is_none_or(|(_, linked)| linked.state != TopicState::Promoted) {
            let (topic, linked) = draft.topic(wanted)?;
            open_topic(draft, &link, &topic, linked, TopicState::Promoted, Opening::Promotion)?;
        }
    }
    let groups: BTreeSet<&String> = groups.iter().collect();
    for (id, _) in draft.groups().iter().filter(|(id, state)| state.is_held() && groups.contains(id)) {
        draft.set_group(id, Some(GroupState::Promoted));
    }

    if is_whole {
        let topic = draft.topics().into_iter().find(|(_, linked)| linked.state != TopicState::Promoted);
        let group = draft.groups().into_iter().find(|(_, state)| state.is_held());
        if let Some(name) = topic.map(|(topic, _)| topic.name.to_string()).or(group.map(|(id, _)| id)) {
            return Err(format!("The link has just begun to mirror {name}. Run the command again."));
        }
    }
    let phase = if is_whole { Phase::Promoted } else { Phase::Mirroring };

    // A standby promotes single topics that its source has deleted, and still needs the source's ACLs for a failover.
    let has_promoted = link.has_promoted || is_whole || !link.is_atomic();
    if link.settings.copies_acls && has_promoted && !link.has_promoted && !is_whole {
        draft.warnings.push("From now on the link copies no ACLs. Make each change in both clusters.".to_owned());
    }
    draft.set_link(Link { phase, has_promoted, ..link });
    Ok(())
}

/// franz-go takes a topic with another id for one that was created again, and then fails it without asking a broker.
fn warn_of_other_ids(draft: &mut ChangeDraft<'_>, is_opened: impl Fn(&str) -> bool) {
    let mut topics = draft.topics();
    topics.retain(|(topic, linked)| {
        let has_other_id = linked.source_id.as_ref().is_some_and(|id| *id != topic.id.to_string());
        has_other_id && linked.state != TopicState::Promoted && is_opened(&topic.name)
    });

    if !topics.is_empty() {
        draft.warnings.push(format!(
            "These topics have other ids than at the source: {}. Restart their clients of franz-go when those come here, since \
             they would fail with UNKNOWN_TOPIC_ID.",
            some_topics(&topics)
        ));
    }
}

fn open_topic(
    draft: &mut ChangeDraft<'_>,
    link: &Link,
    topic: &Topic,
    mut linked: LinkedTopic,
    state: TopicState,
    opening: Opening,
) -> Result<(), String> {
    let (is_failover, given_up_truncation) = match (opening, &linked.state) {
        (Opening::FailoverToLatest, TopicState::Truncating(purpose)) => (true, Some(*purpose)),
        (opening, _) => (opening != Opening::Promotion, None),
    };

    let local_epoch = highest_epoch(topic);
    let epoch = local_epoch
        .max(linked.source_epoch)
        .checked_add(PROMOTION_EPOCH_GAP)
        .filter(|epoch| *epoch < i32::MAX - PROMOTION_EPOCH_GAP);
    let epoch = epoch.ok_or_else(|| format!("The topic {} has no leader epochs left for a promotion.", topic.name))?;
    planted!(PromoteInNextEpoch => let epoch = local_epoch + 1);

    // The demotion of this cluster may be so recent that it still sends clients away.
    draft.end_rebootstrap();

    if is_failover && state == TopicState::Promoted {
        // The promotion tells the same, but only until this cluster is a mirror again.
        linked.lose_epochs(0..epoch - REVERSAL_EPOCH_GAP, draft.state.wall_ms, LOST_EPOCHS_MS);

        if let Some(cause) = draft.image().verification_cause(link, topic, &linked) {
            verification::mark(&mut linked, cause, draft.state.wall_ms);
        }
    }

    // The coordinator claims the registry's topic, unless an operator releases it from now on.
    let is_released = draft.image().operations.registry_released() == Some(topic.id);
    if is_released && state == TopicState::Promoted && link.is_atomic() {
        draft.records.push(released_record(None));
    }

    let had_stopped =
        matches!(linked.state, TopicState::Stopped(_) | TopicState::Truncating(TruncationPurpose::Repair));
    let promotion = Promotion {
        epoch,
        local_producer_ids_end: link.local_producer_ids_end,
        is_failover,
        had_stopped,
        given_up_truncation,
    };
    let since_ms = if state == TopicState::Promoted { draft.state.wall_ms } else { linked.since_ms };
    draft.set_topic(topic.id, LinkedTopic { state, since_ms, promotion: Some(promotion), ..linked });
    for (index, partition) in topic.partitions.iter() {
        draft.set_leader_epoch(topic.id, index, (**partition).clone(), LeaderEpoch(epoch));
    }
    Ok(())
}

/// Stores the intent. The link's coordinator fences the recovery point, and then fails each topic over.
pub(super) fn begin_failover(draft: &mut ChangeDraft<'_>, keeps_latest: bool) -> Result<(), String> {
    let link = draft.link()?;
    let phase = match (link.phase, keeps_latest) {
        (Phase::Mirroring, false) => Phase::FailingOver,
        (Phase::Mirroring | Phase::FailingOver, true) => Phase::FailingOverToLatest,
        (Phase::FailingOver | Phase::FailingOverToLatest | Phase::Promoted, _) => return Ok(()),
        _ => return Err(draft.wrong_phase(&link, "fail over")),
    };

    if link.phase == Phase::Mirroring {
        skip_schema_ids(draft);
        warn_of_other_ids(draft, |_| true);
    }

    // This needs no coordinator, and waits for no partition that cannot apply its truncation.
    if keeps_latest {
        for (topic, linked) in draft.topics() {
            if matches!(linked.state, TopicState::Truncating(TruncationPurpose::Repair)) {
                draft.warnings.push(format!("The repair of {} has not ended, and is given up.", topic.name));
            }
            if linked.state.has_records_of_drill() {
                draft.warnings.push(format!("The topic {} opens once it has removed the drill's records.", topic.name));
            } else if linked.state != TopicState::Promoted {
                open_topic(draft, &link, &topic, linked, TopicState::Promoted, Opening::FailoverToLatest)?;
            }
        }
    }
    draft.set_link(Link { phase, is_paused: false, has_promoted: true, ..link });
    Ok(())
}

/// The source may have given out ids that were not mirrored, even its first ones. Running producers still use them.
fn skip_schema_ids(draft: &mut ChangeDraft<'_>) {
    let operations = &draft.image().operations;
    let highest = operations.schema_id_marks().map(|(_, id)| id).fold(operations.schema_id_floor(), i32::max);
    draft.raise_schema_id_floor(highest.saturating_add(RECOVERY_ID_GAP).min(FLOOR_MAX));
}

pub(super) fn start_drill(draft: &mut ChangeDraft<'_>) -> Result<(), String> {
    if matches!(draft.link()?.phase, Phase::StartingDrill | Phase::Drill) {
        return Ok(());
    }
    let link = draft.link_in(Phase::Mirroring, "start a drill")?;

    let is_ready = |linked: &LinkedTopic| matches!(linked.state, TopicState::Mirror | TopicState::Promoted);
    if let Some((topic, linked)) = draft.topics().into_iter().find(|(_, linked)| !is_ready(linked)) {
        let (name, state) = (&topic.name, linked.state.name());
        return Err(format!("The topic {name} is {state}, and a drill needs mirrors. `ottla link status` says more."));
    }
    let drill_id = draft.version();
    draft.set_link(Link { phase: Phase::StartingDrill, drill_id, ..link });
    Ok(())
}

pub(super) fn stop_drill(draft: &mut ChangeDraft<'_>) -> Result<(), String> {
    let link = draft.link()?;
    match link.phase {
        Phase::Mirroring | Phase::StoppingDrill => return Ok(()),
        Phase::StartingDrill | Phase::Drill => {}
        _ => return Err(draft.wrong_phase(&link, "stop a drill")),
    }

    for (topic, mut linked) in draft.topics().into_iter().filter(|(_, linked)| linked.state == TopicState::Drill) {
        if let Some(promotion) = linked.promotion {
            linked.lose_epochs(promotion.epoch..next_epoch(&topic), draft.state.wall_ms, LOST_EPOCHS_MS);
        }
        draft.truncate(&topic, linked, TruncationPurpose::DrillStop, &BTreeMap::new())?;
    }
    for (id, _) in draft.groups().iter().filter(|(_, state)| *state == GroupState::Drill) {
        draft.set_group(id, Some(GroupState::Held));
    }

    // Groups open last. Before that their offsets are unchanged, and may not have been saved.
    let drill_id = if link.phase == Phase::Drill { link.drill_id } else { 0 };
    draft.set_link(Link { phase: Phase::StoppingDrill, drill_id, ..link });
    Ok(())
}

pub(super) fn fail_over_topic(
    draft: &mut ChangeDraft<'_>,
    link: &Link,
    wanted: &TopicVersion,
    truncations: &BTreeMap<i32, Truncation>,
    point_ms: Option<i64>,
) -> Result<(), String> {
    let (topic, mut linked) = draft.topic(wanted)?;
    linked.since_ms = linked.since_ms.max(point_ms.unwrap_or(0));
    let (purpose, state) = match (link.phase, &linked.state) {
        (Phase::FailingOver, TopicState::Copying | TopicState::Mirror | TopicState::Stopped(_)) => {
            (TruncationPurpose::Failover, TopicState::Promoted)
        }
        (Phase::StartingDrill, TopicState::Mirror) => (TruncationPurpose::DrillStart, TopicState::Drill),
        _ => return Err(format!("The topic {} does not wait for a failover.", topic.name)),
    };

    match truncations.is_empty() {
        true => open_topic(draft, link, &topic, linked, state, Opening::Failover),
        false => draft.truncate(&topic, linked, purpose, truncations),
    }
}

pub(super) fn end_truncation(
    draft: &mut ChangeDraft<'_>,
    link: &Link,
    wanted: &TopicVersion,
    ends: &BTreeMap<i32, i64>,
) -> Result<(), String> {
    let (topic, mut linked) = draft.topic(wanted)?;
    let TopicState::Truncating(purpose) = linked.state else {
        return Err(format!("The topic {} is not being truncated.", topic.name));
    };
    past_truncations::remember(draft, &topic, purpose, ends);
    if purpose == TruncationPurpose::DrillStop {
        past_truncations::remember_drill(&topic, &mut linked);
    }

    match (purpose, link.phase) {
        (TruncationPurpose::Failover, _)
        | (TruncationPurpose::DrillStop, Phase::FailingOverToLatest | Phase::Promoted) => {
            open_topic(draft, link, &topic, linked, TopicState::Promoted, Opening::Failover)
        }
        (TruncationPurpose::DrillStart, Phase::StartingDrill) => {
            open_topic(draft, link, &topic, linked, TopicState::Drill, Opening::Failover)
        }
        _ => {
            // In the next epoch, share partitions load their lowered state, and leaders add late aborts to the object that
            // a truncation has written.
            let epoch = LeaderEpoch(next_epoch(&topic));
            for (index, partition) in topic.partitions.iter() {
                draft.set_leader_epoch(topic.id, index, (**partition).clone(), epoch);
            }

            // A repaired topic may have much to copy, for which the recovery point must not wait.
            let state = if purpose == TruncationPurpose::Repair { TopicState::Copying } else { TopicState::Mirror };
            draft.set_topic(topic.id, LinkedTopic { state, promotion: None, ..linked });
            Ok(())
        }
    }
}

/// The groups open after the topics, so that no consumer commits an offset in records that are about to be removed.
pub(super) fn end_phase(draft: &mut ChangeDraft<'_>, link: &Link) -> Result<(), String> {
    let (phase, topic_state, group_state) = match link.phase {
        Phase::FailingOver | Phase::FailingOverToLatest => {
            (Phase::Promoted, TopicState::Promoted, Some(GroupState::Promoted))
        }
        Phase::StartingDrill => (Phase::Drill, TopicState::Drill, Some(GroupState::Drill)),
        Phase::StoppingDrill => (Phase::Mirroring, TopicState::Mirror, None),
        _ => return Err(draft.wrong_phase(link, "end its operation")),
    };

    // A partition that is offline cannot remove a drill's records, which must not keep all other topics closed.
    let may_stay_behind = matches!(link.phase, Phase::StoppingDrill | Phase::FailingOverToLatest);
    let is_done = |linked: &LinkedTopic| match &linked.state {
        TopicState::Truncating(TruncationPurpose::DrillStop) => may_stay_behind,
        state => *state == topic_state || *state == TopicState::Promoted,
    };
    if let Some((topic, _)) = draft.topics().into_iter().find(|(_, linked)| !is_done(linked)) {
        return Err(format!("The topic {} is not ready.", topic.name));
    }

    for (id, _) in draft.groups().iter().filter(|(_, state)| state.is_held() && group_state.is_some()) {
        draft.set_group(id, group_state);
    }
    draft.set_link(Link { phase, ..link.clone() });
    Ok(())
}
