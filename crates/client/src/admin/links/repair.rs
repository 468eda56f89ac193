//! Plans the repair of a stopped mirror: for each partition, the least truncation after which its log continues the
//! source's again.
use std::collections::BTreeMap;
use std::ops::Range;

use private_api::links::{
    Extent, LinkChange, LinkStatus, MirrorBatches, Side, TopicRepair, TopicState, TopicVersion, Truncation,
};

use super::batch_comparison::compare_from;
use super::mirror_reader::MirrorReader;
use super::truncation_plan::{SetAside, TruncationPlan};
use crate::{Error, Session};

/// `copies_again` sets all records aside, also those that are equal.
pub async fn plan(
    session: &Session,
    status: &LinkStatus,
    name: &str,
    copies_again: bool,
) -> Result<TruncationPlan, Error> {
    let link = &status.name;
    let topic = status.topics.iter().find(|topic| topic.name == name);
    let topic = topic.ok_or_else(|| Error::not_found(format!("the link {link} has no topic {name}")))?;
    let needs_new_copy = match &topic.linked.state {
        TopicState::Stopped(reason) => reason.needs_new_copy,
        state if copies_again && state.is_fetched() => true,
        state => {
            let text =
                format!("the topic {name} has not stopped, so there is nothing to repair: it is `{}`", state.name());
            return Err(Error::new(text));
        }
    };

    super::check_topics_visible(session, vec![name.to_owned()]).await?;
    session.topics(&[name.to_owned()]).await?;
    let first = MirrorReader::new(session, name, 0).read_offsets(Side::Source).await?;
    let has_other_id =
        topic.linked.source_id.as_ref().zip(first.topic_id.as_ref()).is_some_and(|(old, new)| old != new);
    let copies_again = copies_again || needs_new_copy || has_other_id;

    let (mut truncations, mut set_aside, mut warnings) = (BTreeMap::new(), Vec::new(), Vec::new());
    let mut equal_ends = BTreeMap::new();
    let (mut keeps_records, mut skips_start) = (false, false);
    for index in 0..topic.partitions as i32 {
        let mut reader = MirrorReader::new(session, name, index);
        let mirror = reader.read_offsets(Side::Mirror).await?;
        let log = mirror.log_start..mirror.high_watermark;
        let equal_end = match copies_again {
            true if has_other_id => 0,
            // A mirror may be copied again because it cannot be read.
            true => find_equal_end(&mut reader, &log).await.unwrap_or(0),
            false => find_equal_end(&mut reader, &log).await?,
        };
        let truncation = match copies_again {
            true => (log.end > 0).then_some(Truncation::To(0)),
            false if equal_end < log.end => Some(Truncation::To(equal_end)),
            false => skip_obstacle(&mut reader, &log).await?,
        };
        if truncation.is_some() {
            // A consumer that goes back below the log start offset may be reset to the end.
            let start = reader.read_offsets(Side::Source).await?.log_start;
            equal_ends.insert(index, if equal_end < log.end { equal_end.max(start) } else { i64::MAX });
        }

        let removed = truncation.and_then(|truncation| SetAside::of(name, index, &log, truncation));
        keeps_records |= removed.as_ref().map_or(log.end, |removed| removed.from) > log.start;
        if let Some(Truncation::RestartAt(offset)) = truncation {
            skips_start |= reader.read_offsets(Side::Source).await?.log_start < offset;
            let end = log.end;
            warnings.push(format!("{name}/{index} skips the offsets {end} to {offset}, which cannot be mirrored."));
        }
        set_aside.extend(removed);
        truncations.extend(truncation.map(|truncation| (index, truncation)));
    }

    let repair = TopicRepair {
        topic: TopicVersion { name: name.to_owned(), version: topic.linked.version },
        truncations,
        copies_again,
        equal_ends,
        source_id: first.topic_id,
        source_epoch: topic.linked.source_epoch,
        skips_start,
        promotion: None,
        since_ms: if keeps_records { topic.linked.since_ms } else { session.env.clock.wall_ms() },
        is_limited: first.is_limited,
    };
    Ok(TruncationPlan { change: LinkChange::Repair(vec![repair]), set_aside, warnings })
}

/// The offset up to which the mirror's log is known to continue the source's.
async fn find_equal_end(reader: &mut MirrorReader<'_>, log: &Range<i64>) -> Result<i64, Error> {
    let source = reader.read_offsets(Side::Source).await?;
    let shared = log.start.max(source.log_start)..log.end.min(source.high_watermark);
    let equal_end = last_equal_end(reader, shared.clone()).await?;

    Ok(match equal_end {
        Some(end) => end,
        None if shared.is_empty() && source.high_watermark >= log.end => log.end,
        None => 0,
    })
}

/// The logs agree, so an obstacle lies beyond the mirror's end.
async fn skip_obstacle(reader: &mut MirrorReader<'_>, log: &Range<i64>) -> Result<Option<Truncation>, Error> {
    let from = log.end.max(reader.read_offsets(Side::Source).await?.log_start);
    let next = reader.read(Side::Source, from, Extent::Batches).await?;
    let restart_offset = match next.has_old_format {
        true => end_of_old_formats(reader, from, &next).await?,
        false if from > log.end => next.batches.first().map_or(from, |batch| batch.base_offset),
        false => return Ok(None),
    };
    Ok(match restart_offset {
        offset if offset > log.end => Some(Truncation::RestartAt(offset)),
        offset if offset == log.end => None,
        _ => Some(Truncation::To(0)),
    })
}

/// Bisects for the offset that follows the last equal batch. Logs that have diverged do not become equal again.
async fn last_equal_end(reader: &mut MirrorReader<'_>, mut offsets: Range<i64>) -> Result<Option<i64>, Error> {
    let mut equal_end = None;
    let (start, mut probe) = (offsets.start, offsets.end - 1);
    while !offsets.is_empty() {
        let compared = compare_from(reader, probe..offsets.end, Extent::OneBatch).await?;
        equal_end = equal_end.max(compared.equal_end);

        // Compaction has mostly changed the oldest batches, so the comparable ones follow them.
        match compared.different_at.is_some() || compared.unread.is_some() {
            true => offsets.end = probe,
            false => offsets.start = compared.next_offset,
        }
        probe = offsets.start + (offsets.end - offsets.start) / 2;
    }

    // It may also have changed just those that were probed.
    let (mut from, mut distance) = (offsets.end, 1_i64);
    while equal_end.is_none() && start < from {
        from = offsets.end.saturating_sub(distance).max(start);
        equal_end = compare_from(reader, from..offsets.end, Extent::Batches).await?.equal_end;
        distance = distance.saturating_mul(2);
    }
    Ok(equal_end)
}

/// Bisects for the first offset that only batches of the format v2 follow. `read` has met an older one, from `from` on.
async fn end_of_old_formats(reader: &mut MirrorReader<'_>, from: i64, read: &MirrorBatches) -> Result<i64, Error> {
    let after_old =
        |from: i64, read: &MirrorBatches| read.batches.last().map_or(from, |it| it.next_offset.max(from)) + 1;

    let mut offsets = after_old(from, read)..read.high_watermark;
    while !offsets.is_empty() {
        let probe = offsets.start + (offsets.end - offsets.start) / 2;
        let read = reader.read(Side::Source, probe, Extent::Batches).await?;
        match read.has_old_format {
            true => offsets.start = after_old(probe, &read),
            false => offsets.end = probe,
        }
    }
    Ok(offsets.start)
}
