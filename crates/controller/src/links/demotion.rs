//! Closes the topics and groups of a cluster that was the source of a link, and makes them mirrors of the other side.
use std::sync::Arc;

use env::collections::Collect;
use metadata::Topic;
use metadata::links::{Selection, divergence_records, link_record, rebootstrap_record, topic_record};
use metadata::schema_registry::{owner_record, released_record};
use private_api::links::{
    Divergence, GROUP_ID_BYTES_MAX, GROUPS_MAX, GroupState, Link, LinkSettings, LinkedTopic, Phase, REVERSAL_EPOCH_GAP,
    SourceCluster, SourcePromotion, StopReason, TopicRepair, TopicState, VerificationCause,
};
use record::LeaderEpoch;

use super::change_draft::{ChangeDraft, LOST_EPOCHS_MS, next_epoch};
use super::lifecycle::{begin_mirroring, check_new, check_settings, mirror_again};
use super::verification;

const REBOOTSTRAP_MS: i64 = 300_000;

pub(super) fn demote(
    draft: &mut ChangeDraft<'_>,
    settings: Option<&LinkSettings>,
    rebootstraps: bool,
) -> Result<(), String> {
    let link = match (draft.link().ok(), settings) {
        (Some(link), _) if !matches!(link.phase, Phase::Promoted | Phase::Demoted) => {
            return Err(draft.wrong_phase(&link, "be demoted"));
        }
        (Some(link), None) => link,
        (Some(link), Some(settings)) => {
            check_settings(draft, settings)?;
            Link { settings: settings.clone(), ..link }
        }
        (None, Some(settings)) => {
            check_new(draft, settings)?;
            Link { settings: settings.clone(), ..Link::default() }
        }
        (None, None) => return Err(format!("This cluster has no link {}, so name its topics and groups.", draft.name)),
    };

    let mut has_released_registry = link.phase == Phase::Demoted && link.has_released_registry;
    let selection = Selection::of(&link.settings.topics);
    let topics: Vec<_> = draft.image().topics.iter().filter(|it| selection.has_topic(&it.name)).cloned().collect();
    for topic in topics {
        let earlier = draft.image().operations.linked_topic(topic.id);
        if earlier.as_ref().is_some_and(|linked| linked.state != TopicState::Promoted) {
            continue;
        }
        let linked = LinkedTopic {
            link: draft.name.to_owned(),
            state: TopicState::Demoted,
            version: draft.version(),
            copy_id: draft.version(),
            since_ms: earlier.as_ref().map_or(draft.state.wall_ms, |linked| linked.since_ms),
            source_id: None,
            source_epoch: 0,
            is_limited: false,
            has_skipped_start: false,
            earlier_delete_retention: None,
            is_verified: false,
            unverified: earlier.as_ref().and_then(|linked| linked.unverified),
            past_drills: earlier.as_ref().map(|linked| linked.past_drills.clone()).unwrap_or_default(),
            lost_epochs: earlier.as_ref().map(|linked| linked.lost_epochs.clone()).unwrap_or_default(),
            rewinds_uncopied_groups: false,
            promotion: earlier.and_then(|linked| linked.promotion),
        };
        draft.set_topic(topic.id, linked);

        // A consumer asks for metadata, and so learns of the rebootstrap, only after a fetch has failed.
        for (index, partition) in topic.partitions.iter().filter(|_| rebootstraps) {
            draft.set_leader_epoch(
                topic.id,
                index,
                (**partition).clone(),
                LeaderEpoch(partition.leader_epoch.0.saturating_add(1)),
            );
        }

        if draft.image().operations.registry_owner() == Some(topic.id) {
            draft.records.push(owner_record(None));
            draft.records.push(released_record(Some(topic.id)));
            has_released_registry = true;
        }
    }

    if rebootstraps {
        draft.records.push(rebootstrap_record(Some(draft.state.wall_ms + REBOOTSTRAP_MS)));
    }
    draft.set_link(Link { phase: Phase::Demoted, has_released_registry, ..link });
    Ok(())
}

pub(super) fn undo(draft: &mut ChangeDraft<'_>) -> Result<(), String> {
    let link = draft.link_in(Phase::Demoted, "undo a demotion")?;

    for (topic, linked) in draft.topics().into_iter().filter(|(_, linked)| linked.state == TopicState::Demoted) {
        match linked.promotion {
            Some(_) => draft.set_topic(topic.id, LinkedTopic { state: TopicState::Promoted, ..linked }),
            None => draft.records.push(topic_record(topic.id, None)),
        }

        // Nobody has written to the topic meanwhile, so the registry need not check it as for a claim.
        if link.has_released_registry && draft.image().operations.registry_released() == Some(topic.id) {
            draft.records.push(owner_record(Some(topic.id)));
            draft.records.push(released_record(None));
        }
    }

    draft.end_rebootstrap();
    match link.source {
        Some(_) => draft.set_link(Link { phase: Phase::Promoted, ..link }),
        None => draft.records.push(link_record(draft.name, None)),
    }
    Ok(())
}

pub(super) fn reverse(
    draft: &mut ChangeDraft<'_>,
    source: &SourceCluster,
    topics: &[TopicRepair],
    groups: &[String],
) -> Result<(), String> {
    let link = draft.link()?;
    if link.phase == Phase::Mirroring && link.source.as_ref().is_some_and(|known| known.id == source.id) {
        return Ok(());
    }
    let link = draft.link_in(Phase::Demoted, "be reversed")?;
    if groups.len() > GROUPS_MAX {
        return Err(format!("A link can have {GROUPS_MAX} groups. Exclude some with `ottla link demote`."));
    }

    for repair in topics {
        let (topic, mut linked) = draft.topic(&repair.topic)?;
        if linked.state != TopicState::Demoted {
            return Err(format!("The topic {} is not demoted. Run the command again.", topic.name));
        }
        let promotion = repair.promotion.as_ref().ok_or("The reversal lacks the other cluster's promotion offsets.")?;
        if promotion.is_unverified {
            verification::mark(&mut linked, VerificationCause::UnverifiedSource, draft.state.wall_ms);
        }
        let topic = begin_reversal_epoch(draft, &topic, &mut linked, promotion);
        mirror_again(draft, &topic, linked, repair)?;
    }
    for (topic, linked) in draft.topics().into_iter().filter(|(_, linked)| linked.state == TopicState::Demoted) {
        let text = "The other cluster has not promoted a mirror of it.".to_owned();
        let state = TopicState::Stopped(StopReason::new(text, true));

        // A topic that the other cluster creates under this name is another one.
        let source_id = Some(topic.id.to_string());
        draft.set_topic(topic.id, LinkedTopic { state, source_id, promotion: None, ..linked });
    }

    draft.groups().iter().for_each(|(id, _)| draft.set_group(id, None));
    for id in groups.iter().filter(|id| id.len() <= GROUP_ID_BYTES_MAX) {
        if draft.image().operations.linked_group(id).is_none_or(|other| other.state == GroupState::Promoted) {
            draft.set_group(id, Some(GroupState::Held));
        }
    }

    let local_producer_ids_end = draft.state.image.next_producer_id.value();
    begin_mirroring(draft, Link { local_producer_ids_end, ..link }, source)
}

/// Raises the topic's leader epochs to the one that tells the clients of its new mirror from those of its lost tail, and
/// stores where that tail begins. Returns the changed topic.
fn begin_reversal_epoch(
    draft: &mut ChangeDraft<'_>,
    topic: &Topic,
    linked: &mut LinkedTopic,
    promotion: &SourcePromotion,
) -> Arc<Topic> {
    let epoch = next_epoch(topic).max(promotion.epoch.saturating_sub(REVERSAL_EPOCH_GAP));
    for (index, partition) in topic.partitions.iter() {
        draft.set_leader_epoch(topic.id, index, (**partition).clone(), LeaderEpoch(epoch));
    }

    if let Some(earlier) = draft.image().operations.any_link_divergence(topic.id) {
        let end = earlier.epoch.min(earlier.promotion_epoch.unwrap_or(i32::MAX));
        linked.lose_epochs(0..end, draft.state.wall_ms, LOST_EPOCHS_MS);
    }
    let divergence_at = |offset| Divergence { epoch, offset, promotion_epoch: Some(promotion.epoch) };
    let divergences = promotion.offsets.iter().map(|(index, offset)| (*index, divergence_at(*offset)));
    let mut records = draft.image().operations.forget_link_divergences(topic.id);
    records.extend(divergence_records(topic.id, &divergences.collect_map()));
    records.into_iter().for_each(|record| draft.records.push(record));

    draft.image().topics.by_id(topic.id).expect("the topic was just changed").clone()
}
