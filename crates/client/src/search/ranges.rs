//! Resolves where a search begins and ends in each partition.
use std::collections::BTreeMap;
use std::ops::Range;

use super::{Leaders, SearchRequest};
use crate::Error;
use crate::offset_lookup::{EARLIEST, LATEST, OffsetSpec};

type Ranges = BTreeMap<i32, Range<i64>>;

/// The result lacks the partitions that have failed. An offset outside of a log stands for its nearer end.
pub(super) async fn resolve(leaders: &mut Leaders, request: &SearchRequest, now_ms: i64) -> Result<Ranges, Error> {
    let starts = leaders.list_offsets(EARLIEST, false, &|_| true).await?;
    let ends = leaders.list_offsets(LATEST, !request.uncommitted, &|_| true).await?;
    let log = |(index, end): (i32, super::leaders::Listed)| {
        let start = starts.get(&index)?.offset;
        Some((index, start..end.offset.max(start)))
    };
    let logs: Ranges = ends.into_iter().filter_map(log).collect();
    // No record before the first one with this timestamp can match. After any record, an older one may still follow.
    let since = request.filter.since_ms.map_or(OffsetSpec::Start, OffsetSpec::Time);
    let since = offsets_of(leaders, &logs, since, now_ms).await?;
    let starts = offsets_of(leaders, &logs, request.start, now_ms).await?;
    let ends = offsets_of(leaders, &logs, request.end, now_ms).await?;
    let mut ranges = Ranges::new();
    for (position, index) in leaders.by_partition.keys().enumerate() {
        let (Some(&since), Some(&start), Some(&end)) = (since.get(index), starts.get(index), ends.get(index)) else {
            continue;
        };
        // A partition beyond the cursor's end was added later, so all of its records are new.
        let resumed = request.cursor.as_ref().and_then(|cursor| match cursor.0.get(position) {
            Some(offset) => *offset,
            None => (!request.newest_first).then_some(0),
        });
        let range = match resumed {
            Some(offset) if request.newest_first => start.max(since)..end.min(offset),
            Some(offset) => offset.max(since)..end,
            None => start.max(since)..end,
        };
        ranges.insert(*index, range);
    }
    Ok(ranges)
}

async fn offsets_of(
    leaders: &mut Leaders,
    logs: &Ranges,
    point: OffsetSpec,
    now_ms: i64,
) -> Result<BTreeMap<i32, i64>, Error> {
    let has_records = |index| logs.get(&index).is_some_and(|log| !log.is_empty());
    let of_time = match point {
        OffsetSpec::Ago(ms) => leaders.list_offsets(now_ms.saturating_sub(ms).max(0), false, &has_records).await?,
        OffsetSpec::Time(ms) => leaders.list_offsets(ms.max(0), false, &has_records).await?,
        _ => BTreeMap::new(),
    };
    let offset = |(index, log): (&i32, &Range<i64>)| {
        let offset = match point {
            OffsetSpec::Start => log.start,
            OffsetSpec::End => log.end,
            OffsetSpec::FromStart(count) => log.start.saturating_add(count),
            OffsetSpec::FromEnd(count) => log.end.saturating_sub(count),
            OffsetSpec::Offset(offset) => offset,
            OffsetSpec::Time(_) | OffsetSpec::Ago(_) => {
                of_time.get(index).map(|listed| listed.offset).filter(|offset| *offset >= 0).unwrap_or(log.end)
            }
        };
        (*index, offset.clamp(log.start, log.end))
    };
    Ok(logs.iter().filter(|(index, _)| !leaders.failed.contains_key(index)).map(offset).collect())
}
