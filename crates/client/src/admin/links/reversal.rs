//! Plans how the former source of a link becomes a mirror of the promoted cluster: each partition is truncated to the
//! offset at which the other side's own records begin.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use env::collections::Collect;
use private_api::links::{
    DescribePromotedSide, Extent, LinkChange, LinkStatus, PromotedSide, Side, SourcePromotion, TopicRepair, TopicState,
    TopicVersion, Truncation,
};
use protocol::ErrorCode;
use record::TopicPartition;

use super::mirror_reader::MirrorReader;
use super::query_routing::ask_any;
use super::truncation_plan::{SetAside, TruncationPlan};
use crate::admin::log_end_offsets;
use crate::offset_lookup::{self, LATEST};
use crate::{Error, ErrorKind, Session, Topic, Topics, epoch_lookup, partition_name};

/// How far the demotion has come, which decides whether the local logs can still grow.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Demotion {
    /// The plan is for a dry run, and treats the topics as if they were demoted.
    NotMade,
    /// A broker has not confirmed it.
    Unconfirmed,
    Confirmed,
}

/// Has a broker read the other cluster, and fails unless that is promoted.
pub async fn describe_promoted_side(session: &Session, name: &str) -> Result<PromotedSide, Error> {
    let side = ask_any(session, &DescribePromotedSide { name: name.to_owned() }).await?;
    super::check_topics_visible(session, side.topics.iter().map(|topic| topic.name.clone()).collect()).await?;
    Ok(side)
}

/// `local` is this cluster's link. The transactions that a demotion aborts are awaited, since their markers take offsets.
pub async fn plan(
    session: &Session,
    local: Option<&LinkStatus>,
    side: &PromotedSide,
    demotion: Demotion,
) -> Result<TruncationPlan, Error> {
    let demoted = local.iter().flat_map(|status| &status.topics).filter(|it| it.linked.state == TopicState::Demoted);
    let mut versions: BTreeMap<&str, i64> = demoted.map(|it| (it.name.as_str(), it.linked.version)).collect_map();
    let promoted: BTreeMap<&str, _> = side.topics.iter().map(|topic| (topic.name.as_str(), topic)).collect_map();

    let cluster = session.metadata(Topics::All).await?;
    let shared = cluster.topics.iter().filter(|topic| promoted.contains_key(topic.name.as_str())).cloned();
    let (topics, left_out): (Vec<Topic>, Vec<Topic>) =
        shared.partition(|topic| demotion == Demotion::NotMade || versions.contains_key(topic.name.as_str()));

    let partitions: Vec<TopicPartition> = topics.iter().flat_map(partitions_of).collect();
    if demotion != Demotion::NotMade {
        await_transactions(session, &partitions).await?;
    }
    let bounds = offset_lookup::bounds(session, &partitions).await?;
    let log_ends = log_end_offsets::fetch(session, &topics).await;
    let mirrored_epoch = |id: &TopicPartition| promoted[&*id.topic].mirrored_epochs.get(&id.partition).copied();
    let mirrored_epochs = partitions.iter().filter_map(|id| Some((id.clone(), mirrored_epoch(id)?))).collect_map();
    let epoch_ends = epoch_lookup::ends(session, &mirrored_epochs).await?;

    let (mut repairs, mut set_aside, mut trimmed) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &topics {
        let other = promoted[topic.name.as_str()];
        let (mut truncations, mut skips_start) = (BTreeMap::new(), false);
        let mut promotion = SourcePromotion {
            epoch: other.promotion_epoch,
            is_unverified: other.is_unverified,
            has_lost_records: false,
            offsets: BTreeMap::new(),
        };
        for (partition, id) in topic.partitions.iter().zip(partitions_of(topic)) {
            let log = bounds[&id].start..bounds[&id].end;
            let has_same_end = |replica: &i32| log_ends.get(&(id.clone(), *replica)) == Some(&log.end);
            let can_grow = demotion != Demotion::Confirmed || !partition.replicas.iter().all(has_same_end);

            // The other side has no record of a partition that it lacks.
            let offsets = usize::try_from(partition.index).ok().and_then(|index| other.partitions.get(index));
            let (other_log_start, promotion_offset) =
                offsets.copied().filter(|_| !other.needs_new_copy).unwrap_or((0, 0));

            // This cluster had lost mirrored records and taken others before the failover, which compaction may hide.
            let has_other_records = epoch_ends.get(&id).is_some_and(|end| *end < promotion_offset.min(log.end));
            let promotion_offset = if has_other_records { 0 } else { promotion_offset };

            // A restored cluster may have taken other batches below that offset, and a truncation removes whole ones.
            let is_cut = demotion != Demotion::NotMade && (log.start + 1..log.end).contains(&promotion_offset);
            let promotion_offset =
                if is_cut { batch_start(session, &id, promotion_offset).await? } else { promotion_offset };

            // DeleteRecords has run here, and the other side had not followed it yet. After a failover its applications
            // may need those records again.
            let is_purged = !other.has_retention && other_log_start < log.start;
            skips_start |= is_purged && !other.is_failover && !other.needs_new_copy;
            if log.start < other_log_start && other_log_start < promotion_offset {
                trimmed.push(format!("{} below offset {other_log_start}", partition_name(&id)));
            }

            let truncation = match is_purged && other.is_failover {
                true => Some(Truncation::To(0)),
                false => choose_truncation(&log, can_grow, other_log_start, promotion_offset),
            };
            if let Some(truncation) = truncation {
                truncations.insert(partition.index, truncation);
                promotion.offsets.insert(partition.index, promotion_offset);
                set_aside.extend(SetAside::of(&topic.name, partition.index, &log, truncation));
            }
        }

        let version = versions.remove(topic.name.as_str()).unwrap_or(0);
        repairs.push(TopicRepair {
            topic: TopicVersion { name: topic.name.clone(), version },
            truncations,
            copies_again: other.needs_new_copy,
            equal_ends: promotion.offsets.clone(),
            source_id: other.id.clone(),
            source_epoch: other.leader_epoch,
            since_ms: other.promoted_ms,
            is_limited: other.is_limited,
            skips_start,
            promotion: Some(promotion),
        });
    }

    let has_lost_records = set_aside.iter().any(|it| promoted[it.topic.as_str()].is_failover);
    repairs.iter_mut().flat_map(|repair| &mut repair.promotion).for_each(|it| it.has_lost_records = has_lost_records);
    let uncopied_groups = has_lost_records.then(|| {
        "The link's groups that the other cluster lacks go back to the start of these topics, since their output may be set aside."
            .to_owned()
    });

    let not_demoted = left_out.iter().map(|Topic { name, .. }| {
        format!("The topic {name} is not demoted here, so it stays writable in both clusters and is not mirrored.")
    });
    let not_promoted = versions.keys().map(|name| {
        format!("The other cluster has not promoted the topic {name}. It keeps its records here, as a stopped mirror.")
    });
    let what = if side.settings.copies_acls { "The topic configs and the ACLs" } else { "The topic configs" };
    let overwritten =
        format!("{what} here become those of the other cluster. Repeat there any change that it has missed.");
    let trimmed = trimmed.first().map(|first| {
        format!("The other cluster has deleted the first records of {} of the partitions, such as {first}. The link deletes them here too.", trimmed.len())
    });
    let of_topics = not_demoted.chain(not_promoted).chain(uncopied_groups);
    let warnings = of_topics.chain(trimmed).chain((!set_aside.is_empty()).then_some(overwritten)).collect();
    let change = LinkChange::Reverse { source: side.source.clone(), topics: repairs, groups: side.groups.clone() };
    Ok(TruncationPlan { change, set_aside, warnings })
}

fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| TopicPartition::new(topic.name.as_str(), partition.index))
}

/// Where the local batch begins that has this offset. That is the offset itself if it lies in a gap.
async fn batch_start(session: &Session, id: &TopicPartition, offset: i64) -> Result<i64, Error> {
    let mut reader = MirrorReader::new(session, &id.topic, id.partition);
    let mut read = async |from| {
        let batch = reader.read(Side::Mirror, from, Extent::OneBatch).await?.batches.into_iter().next();
        batch.ok_or_else(|| Error::new("its bucket has not responded in time"))
    };

    // The batch before a damaged one shows where that begins.
    let batch = match read(offset).await {
        Err(error) if error.code == Some(ErrorCode::BrokerNotAvailable) => read(offset - 1).await,
        batch => batch,
    };
    let batch = batch.map_err(|error| {
        let message = format!("the batch at the promotion offset of {} cannot be read: {}", partition_name(id), error.message);
        let topic = &id.topic;
        Error { message, ..error }.hint(format!(
            "this cluster stays demoted; correct the cause, and run the command again. If the batch is lost, `--copy-again {topic}` \
             copies the whole topic, which its local groups then read again"
        ))
    })?;

    let spans_offset = batch.record_count > 0 && (batch.base_offset..batch.next_offset).contains(&offset);
    Ok(if spans_offset { batch.base_offset } else { offset })
}

async fn await_transactions(session: &Session, partitions: &[TopicPartition]) -> Result<(), Error> {
    let deadline = session.deadline();
    loop {
        let ends = offset_lookup::at(session, partitions, LATEST).await?;
        let stable = offset_lookup::last_stable(session, partitions).await?;
        let open: BTreeSet<_> = partitions.iter().filter(|it| stable[*it] < ends[*it]).collect_set();
        let Some(first) = open.first() else { return Ok(()) };

        if !session.backoff(deadline).await {
            let error = Error::new(format!("{} still has an open transaction", partition_name(first)));
            return Err(Error { kind: ErrorKind::Unreachable, ..error }.hint("`ottla transaction list` shows it"));
        }
    }
}

fn choose_truncation(
    log: &Range<i64>,
    can_grow: bool,
    other_log_start: i64,
    promotion_offset: i64,
) -> Option<Truncation> {
    let has_excess = can_grow || log.end > promotion_offset;
    if promotion_offset > other_log_start {
        return has_excess.then_some(Truncation::To(promotion_offset));
    }

    // The other side has deleted all that it had mirrored, so the logs may have diverged at any lower offset.
    (has_excess || !log.is_empty()).then_some(Truncation::To(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_kept_only_as_far_as_the_other_side_is_known_to_have_mirrored_it() {
        let cases = [
            (0..100, false, (0, 100), None),
            (0..100, true, (0, 100), Some(100)),
            (0..120, false, (50, 100), Some(100)),
            (0..100, false, (100, 100), Some(0)),
            (100..100, false, (100, 100), None),
            (100..100, true, (100, 100), Some(0)),
            (120..120, false, (100, 100), Some(0)),
            (0..0, false, (0, 0), None),
        ];
        for (log, can_grow, (other_log_start, promotion_offset), end) in cases {
            let truncation = choose_truncation(&log, can_grow, other_log_start, promotion_offset);
            assert_eq!(truncation, end.map(Truncation::To), "{log:?} {can_grow} {other_log_start}");
        }
    }
}
