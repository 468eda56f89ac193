//! Creates, alters, pauses, repairs and deletes a link.
use std::sync::Arc;

use env::collections::Collect;
use metadata::links::{
    Selection, last_source_record, link_record, retention_start_record, retired_producer_ids_record,
    shared_producer_ids_record, topic_record,
};
use metadata::{Topic, is_pattern};
use planted_bugs::planted;
use private_api::links::{
    COPIED_CONFIGS, GroupState, LINKS_MAX, Link, LinkSettings, LinkedTopic, Phase, RepairedEnd, SourceCluster,
    TopicRepair, TopicState, TruncationPurpose,
};
use protocol::Uuid;
use protocol::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use record::ProducerId;

use super::change_draft::{ChangeDraft, next_epoch};
use super::guards::forget_topic;
use crate::mutation_quota::MutationQuota;
use crate::{producer_ids, release_gate, topics};

/// The most JSON that the settings may take, which leaves room for the rest of the link's entry.
const SETTINGS_BYTES_MAX: usize = 24 << 10;
/// How many topics a refusal names.
const NAMED_MAX: usize = 10;
/// How long a repair sends the mirror's consumers back. It is short, since those of the source have the same leader epochs.
const REPAIRED_EPOCHS_MS: i64 = 600_000;
const SHARED_PRODUCER_IDS: &str = "This cluster has had producers, or another source, whose producer ids the new source may use \
    too. Two producers with one id fail each other's sends to a partition. Link into a new cluster, or add \
    --accept-shared-producer-ids, and restart each producer that has its id from this cluster or from another source. \
    Do that after the link is created, and before the new source's producers move. Those must restart too if they write \
    to a topic outside the link.";

pub(super) fn create(
    draft: &mut ChangeDraft<'_>,
    settings: &LinkSettings,
    source: &SourceCluster,
    accepts_shared_producer_ids: bool,
) -> Result<(), String> {
    if let Ok(link) = draft.link() {
        let is_repetition = link.settings == *settings && link.source.is_some_and(|known| known.id == source.id);
        return match is_repetition && link.phase == Phase::Mirroring {
            true => Ok(()),
            false => Err(format!("The link {} exists. `ottla link alter` changes it.", draft.name)),
        };
    }

    check_new(draft, settings)?;
    if draft.state.image.may_share_producer_ids(draft.name, source) && !accepts_shared_producer_ids {
        return Err(SHARED_PRODUCER_IDS.to_owned());
    }

    // What a deleted link of this name has promoted are local topics to this one, which it mirrors once they are deleted.
    for (topic, linked) in draft.topics() {
        draft.records.push(topic_record(topic.id, Some(&LinkedTopic { link: String::new(), ..linked })));
    }

    let retired_end = draft.state.image.common_producer_ids_end(draft.name, source);
    if retired_end > draft.image().operations.retired_producer_ids_end() {
        draft.records.push(retired_producer_ids_record(retired_end));
    }

    // The source's producers may also have the ids of those that have come from earlier sources.
    let next_id = draft.state.image.next_producer_id.value();
    let local_producer_ids_end = if source.common_producer_ids_end(next_id) == 0 { 0 } else { next_id };
    raise_shared_producer_ids_end(draft, ProducerId(local_producer_ids_end));
    begin_mirroring(draft, Link { settings: settings.clone(), local_producer_ids_end, ..Link::default() }, source)
}

pub(super) fn check_new(draft: &ChangeDraft<'_>, settings: &LinkSettings) -> Result<(), String> {
    release_gate::check_links(draft.state)?;
    if draft.image().operations.links().count() >= LINKS_MAX {
        return Err(format!("A cluster can have {LINKS_MAX} links. Delete one first."));
    }
    check_settings(draft, settings)
}

/// Stores the link with its source. New local producers get ids that the source will not give out, since a batch of
/// another producer with the same id would be acknowledged as a duplicate, and lost.
pub(super) fn begin_mirroring(draft: &mut ChangeDraft<'_>, link: Link, source: &SourceCluster) -> Result<(), String> {
    if source.id == draft.state.quorum.cluster_id {
        return Err(format!("The file {}.properties names this cluster itself. Name the other one.", draft.name));
    }
    let start = producer_ids::start_beyond(draft.state, source.producer_id_ceiling)
        .ok_or("The cluster has no producer ids left for another link.")?;

    planted!(ShareProducerIdsWithSource => let start = 0);
    draft.adopt(&producer_ids::skip_to(draft.state, start).draft);
    raise_shared_producer_ids_end(draft, ProducerId(source.shared_producer_ids_end.min(start)));
    draft.records.push(last_source_record(draft.name, &source.id));
    draft.forget_deleted_promoted(|_| true);
    draft.raise_schema_id_floor(source.schema_id_floor);
    draft.set_link(Link {
        source: Some(source.clone()),
        phase: Phase::Mirroring,
        is_paused: false,
        has_listed_topics: false,
        has_promoted: false,
        ..link
    });
    Ok(())
}

/// Takes over the source's end of the shared producer ids. New local producers must get ids beyond that.
pub(super) fn follow_producer_ids(draft: &mut ChangeDraft<'_>, end: i64, ceiling: i64) -> Result<(), String> {
    if end > draft.state.image.next_producer_id.value() {
        let start = producer_ids::start_beyond(draft.state, ceiling.max(end));
        let start = start.ok_or("The cluster has no producer ids left.")?;
        draft.adopt(&producer_ids::skip_to(draft.state, start).draft);
    }
    raise_shared_producer_ids_end(draft, ProducerId(end));
    Ok(())
}

fn raise_shared_producer_ids_end(draft: &mut ChangeDraft<'_>, end: ProducerId) {
    if end > draft.image().operations.shared_producer_ids_end() {
        draft.records.push(shared_producer_ids_record(end));
    }
}

pub(super) fn check_settings(draft: &ChangeDraft<'_>, settings: &LinkSettings) -> Result<(), String> {
    let (topics, groups) = (&settings.topics, &settings.groups);
    let mut patterns = [&topics.included, &topics.excluded, &groups.included, &groups.excluded].into_iter().flatten();
    if let Some(pattern) = patterns.find(|pattern| !is_pattern(pattern)) {
        return Err(format!("`{pattern:.200}` is not a regular expression. `.*` matches all names."));
    }
    if link_record("", Some(&Link { settings: settings.clone(), ..Link::default() })).value.unwrap_or_default().len()
        > SETTINGS_BYTES_MAX
    {
        return Err(format!("The patterns and configs take more than {SETTINGS_BYTES_MAX} bytes. Use fewer patterns."));
    }

    for (key, value) in &settings.topic_configs {
        if COPIED_CONFIGS.contains(&key.as_str()) {
            return Err(format!("A mirror takes {key} from its source. Set it there, or after the promotion."));
        }
        let known = config_keys::topic_key(key).ok_or_else(|| format!("There is no topic config {key:.200}."))?;
        known.parse(value).map_err(|_| format!("`{value:.200}` is not a value of {key}."))?;
    }
    if settings.replication_factor.is_some_and(|factor| factor < 1) || settings.bytes_per_second_max == Some(0) {
        return Err("The replication factor and the rate must be at least 1.".to_owned());
    }

    let copies_acls = |link: &Link| link.settings.copies_acls && !link.has_promoted;
    let mut others = draft.image().operations.links().filter(|(name, _)| *name != draft.name);
    match others.find(|(_, link)| settings.copies_acls && copies_acls(link)) {
        Some((other, _)) => Err(format!(
            "The link {other} copies ACLs already, and each would delete the other's. Run `ottla link alter {other} --no-acls`, \
             leave --acls out, and add this source's ACLs with `ottla acl add`."
        )),
        None => Ok(()),
    }
}

pub(super) fn alter(draft: &mut ChangeDraft<'_>, settings: &LinkSettings, deletes_mirrors: bool) -> Result<(), String> {
    let link = draft.link_in(Phase::Mirroring, "be altered")?;
    check_settings(draft, settings)?;
    if link.has_promoted && settings.copies_acls && !link.settings.copies_acls {
        return Err(
            "A link copies no ACLs after its first promotion. Create them here with `ottla acl add`.".to_owned()
        );
    }

    let (topics, groups) = (Selection::of(&settings.topics), Selection::of(&settings.groups));
    delete_mirrors(draft, deletes_mirrors, |topic| !topics.has_topic(&topic.name))?;
    for (id, _) in draft.groups().iter().filter(|(id, _)| !groups.has_group(id)) {
        draft.set_group(id, None);
    }

    let has_listed_topics = link.has_listed_topics && link.settings.topics == settings.topics;
    draft.forget_deleted_promoted(|name| !topics.has_topic(name));
    draft.set_link(Link { settings: settings.clone(), has_listed_topics, ..link });
    Ok(())
}

pub(super) fn set_paused(draft: &mut ChangeDraft<'_>, is_paused: bool) -> Result<(), String> {
    let link = draft.link_in(Phase::Mirroring, if is_paused { "be paused" } else { "be resumed" })?;
    if link.is_paused != is_paused {
        draft.set_link(Link { is_paused, ..link });
    }
    Ok(())
}

pub(super) fn delete(draft: &mut ChangeDraft<'_>, deletes_mirrors: bool) -> Result<(), String> {
    let link = draft.link()?;
    // The topics of a demoted cluster are no mirrors, and may have the only copy of their last records.
    if link.phase == Phase::Demoted {
        return Err(draft.wrong_phase(&link, "be deleted"));
    }

    delete_mirrors(draft, deletes_mirrors, |_| true)?;

    // A copied offset has the time of its last change, and would expire at once without its group's entry.
    let operations = &draft.image().operations;
    let promoted = operations.groups_of_link(draft.name).filter(|(_, group)| group.state == GroupState::Promoted);
    let start_ms = promoted.map(|(_, group)| group.since_ms).max();
    if let Some(start_ms) = start_ms.filter(|ms| Some(*ms) > operations.link_retention_start_ms()) {
        draft.records.push(retention_start_record(start_ms));
    }
    draft.groups().iter().for_each(|(id, _)| draft.set_group(id, None));
    draft.forget_deleted_promoted(|_| true);
    draft.records.push(link_record(draft.name, None));
    if !draft.image().operations.has_links() {
        draft.end_rebootstrap();
    }
    Ok(())
}

/// Deletes the topics that are not promoted and that `is_dropped` selects, if the operator `consents`.
fn delete_mirrors(
    draft: &mut ChangeDraft<'_>,
    consents: bool,
    is_dropped: impl Fn(&Topic) -> bool,
) -> Result<(), String> {
    let mut dropped = draft.topics();
    dropped.retain(|(topic, linked)| linked.state != TopicState::Promoted && is_dropped(topic));
    if dropped.is_empty() {
        return Ok(());
    }

    let names = some_topics(&dropped);
    if !consents {
        return Err(format!(
            "These mirrors are not promoted: {names}. Keep them with `ottla link promote` or `ottla link failover`, or \
             delete them with --delete-mirrors."
        ));
    }
    draft.warnings.push(format!("These mirrors are deleted with their records: {names}."));

    dropped.iter().for_each(|(topic, _)| forget_topic(&mut draft.records, topic.id));
    let wanted = dropped.iter().map(|(topic, _)| DeleteTopicState { topic_id: Uuid(topic.id.0), ..Default::default() });
    let request = DeleteTopicsRequest { topics: wanted.collect(), ..Default::default() };
    let decision = topics::delete(&draft.state_for_request(None), &request, &MutationQuota::default());
    if let Some(failed) = decision.response.responses.iter().find(|result| result.error_code != 0) {
        let reason = super::updates::describe(failed.error_code, failed.error_message.as_deref());
        return Err(format!("The mirrors cannot be deleted: {reason}"));
    }
    draft.adopt(&decision.draft);
    Ok(())
}

pub(super) fn some_topics(topics: &[(Arc<Topic>, LinkedTopic)]) -> String {
    let mut names: Vec<String> = topics.iter().take(NAMED_MAX).map(|(topic, _)| topic.name.to_string()).collect();
    names.extend((topics.len() > NAMED_MAX).then(|| format!("and {} more", topics.len() - NAMED_MAX)));
    names.join(", ")
}

pub(super) fn repair(draft: &mut ChangeDraft<'_>, repairs: &[TopicRepair]) -> Result<(), String> {
    draft.link_in(Phase::Mirroring, "repair a topic")?;
    for repair in repairs {
        let (topic, mut linked) = draft.topic(&repair.topic)?;

        // A running mirror may lack a tombstone, which only a new copy brings.
        if !(matches!(linked.state, TopicState::Stopped(_)) || repair.copies_again && linked.state.is_fetched()) {
            return Err(format!("The topic {} has not stopped, so there is nothing to repair.", topic.name));
        }

        // The leader epochs of another topic say nothing about the records that this one has lost.
        if repair.source_id != linked.source_id {
            linked.lost_epochs.clear();
            draft
                .image()
                .operations
                .forget_link_divergences(topic.id)
                .into_iter()
                .for_each(|it| draft.records.push(it));
        }
        mirror_again(draft, &topic, linked, repair)?;
    }
    Ok(())
}

pub(super) fn mirror_again(
    draft: &mut ChangeDraft<'_>,
    topic: &Topic,
    linked: LinkedTopic,
    repair: &TopicRepair,
) -> Result<(), String> {
    let linked = LinkedTopic {
        copy_id: draft.version(),
        since_ms: if repair.copies_again { draft.state.wall_ms } else { repair.since_ms },
        source_id: repair.source_id.clone(),
        source_epoch: repair.source_epoch.max(linked.source_epoch),
        is_limited: repair.is_limited,
        has_skipped_start: repair.skips_start || linked.has_skipped_start && !repair.copies_again,
        is_verified: false,
        unverified: linked.unverified.filter(|_| !repair.copies_again),
        rewinds_uncopied_groups: repair.promotion.as_ref().is_some_and(|promotion| promotion.has_lost_records),
        promotion: None,
        ..linked
    };
    if repair.copies_again {
        draft.image().operations.forget_given_up_offsets(topic.id).into_iter().for_each(|it| draft.records.push(it));
    }

    let until_ms = if repair.promotion.is_none() { draft.state.wall_ms + REPAIRED_EPOCHS_MS } else { 0 };
    let end_of = |(&index, &equal_end): (&i32, &i64)| {
        let earlier_lossy_epoch = topic.partitions.find(index).map_or(0, |partition| partition.lossy_epoch.0);
        (index, RepairedEnd { equal_end, epoch: next_epoch(topic), earlier_lossy_epoch, until_ms })
    };
    let ends = repair.equal_ends.iter().map(end_of).collect_map();
    draft.image().operations.set_link_repaired_ends(topic.id, &ends).into_iter().for_each(|it| draft.records.push(it));

    // The command has compared what the partitions keep, and the source's epochs may be others from now on.
    draft.image().operations.forget_link_source_epochs(topic.id).into_iter().for_each(|it| draft.records.push(it));
    draft.truncate(topic, linked, TruncationPurpose::Repair, &repair.truncations)
}
