//! Stops a mirror that lacks first records which its source has and keeps, as after a restore there or a raised retention.
//! A change of sides would delete them in both clusters. Only local retention may run ahead of the source's.
use std::collections::BTreeMap;

use client::{CallError, Connection};
use private_api::links::StopReason;
use record::Offset;

use super::cursor::FetchError;
use super::mirror::Mirror;
use super::session::{Key, Partitions};
use crate::source::offsets::{self, Bound};

/// Checks the partitions that need it, and returns the ones that fail.
pub(super) async fn check(
    connection: &Connection,
    partitions: &Partitions,
    now_ms: i64,
) -> Result<Vec<(Key, FetchError)>, CallError> {
    let mut by_bound: BTreeMap<Bound, Vec<(Key, LateStart)>> = BTreeMap::new();
    for (key, entry) in partitions.entries.iter().filter(|(_, entry)| entry.cursor.is_some()) {
        let mirror = &entry.target.mirror;
        let Some(late) = mirror.unexplained_start() else { continue };

        if is_at_size_limit(mirror).await {
            mirror.progress.lock().explained_start = Some(late);
        } else {
            let first_unexpired = |retention_ms: i64| Bound::FirstSince(now_ms.saturating_sub(retention_ms));
            let bound = mirror.rules.retention_ms.map_or(Bound::LogStart, first_unexpired);
            by_bound.entry(bound).or_default().push((key.clone(), late));
        }
    }

    let mut failed = Vec::new();
    for (bound, due) in by_bound {
        let positions: Vec<_> = due.iter().map(|(key, _)| partitions.position_of(key)).collect();
        let found = offsets::list(connection, &positions, bound).await?;

        for ((key, late), first_kept) in due.into_iter().zip(found) {
            match first_kept {
                Ok(first_kept) if Offset(first_kept) < late.own => {
                    let (index, own) = (key.1, late.own);
                    let text = format!(
                        "Partition {index} starts at offset {own}, but its source has records from {first_kept} on that \
                         have not expired."
                    );
                    failed.push((key, FetchError::Stop(StopReason::new(text, true))));
                }
                Ok(_) => partitions.entries[&key].target.mirror.progress.lock().explained_start = Some(late),
                Err(code) => failed.push((key, FetchError::of_code(code))),
            }
        }
    }
    Ok(failed)
}

/// The log start offsets of a mirror and of its source, which is the lower one.
#[derive(Clone, Copy)]
pub(super) struct LateStart {
    pub own: Offset,
    pub source: Offset,
}

/// Whether `retention.bytes` can have deleted the records. Compaction may have made the log smaller since.
async fn is_at_size_limit(mirror: &Mirror) -> bool {
    let (replica, log) = (&mirror.replica, mirror.replica.log());
    let Some(limit) = mirror.rules.retention_bytes else { return false };

    let mut size_bytes = log.size_bytes();
    if let Some(tier) = replica.tier().filter(|_| log.is_tiered()) {
        // A mirror must not stop because its store is down.
        let Ok(head) = tier.heads.load(replica.tier_key()).await else { return true };
        size_bytes += head.map_or(0, |head| head.size_bytes());
    }
    size_bytes >= if mirror.rules.is_compacted { limit / 2 } else { limit }
}
