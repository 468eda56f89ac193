//! Compares this broker's logs with other replicas after a suspected rollback. Metadata that has gone back may use a leader
//! epoch a second time. Fetch requests and confirmations compare only epochs and offsets, so they would take the records of
//! one history for those of the other. Both may be acknowledged, so a difference is reported and neither side is deleted.
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use metadata::PartitionId;
use private_api::repair::{ReadReplica, ReplicaRead};
use private_api::verification::{Difference, Span};
use record::{Batches, BrokerId, Offset};
use storage::{Log, ReadError, VerifiedBatch};

use super::deleted_prefixes::DeletedPrefixes;
use crate::damage_reports::id_of;
use crate::partition::Location;
use crate::peer_connections::PeerConnections;
use crate::{Partition, Replicas};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Comparison {
    /// The replica has another batch at these offsets.
    Differs(Range<i64>),
    Equal,
    /// No batch can be compared, since one of the logs lacks these offsets or cannot read them.
    Unknown,
}

/// Two histories differ from the start of a leader epoch on, and a log's last few epochs include that one.
const EPOCHS_COMPARED_MAX: usize = 8;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Compares each replica once it is in sync. If one differs, the next start compares all of them again.
pub(crate) async fn run(env: Env, replicas: Weak<Replicas>) {
    let clock = &env.clock;
    let mut connections = PeerConnections::new("log-comparison");
    let mut compared: BTreeSet<(PartitionId, BrokerId)> = BTreeSet::new();
    let mut has_difference = false;
    let mut prefixes = DeletedPrefixes::default();

    while let Some(replicas) = replicas.upgrade() {
        let has_all_logs = replicas.not_found.lock().is_empty();
        let mut is_complete = has_all_logs && replicas.strays.is_empty();
        is_complete &= prefixes.save_all(&replicas).await;

        for partition in replicas.all() {
            let id = id_of(&partition.log());
            for peer in peers_of(&replicas, id) {
                if compared.contains(&(id, peer)) {
                    continue;
                }

                let began = clock.now();
                match compare_epochs(&mut connections, &replicas, &partition, peer).await {
                    Some(Comparison::Differs(Range { start, end })) => {
                        replicas.add_difference(&partition, Difference { broker: peer.0, start, end });
                        has_difference = true;
                    }
                    Some(Comparison::Equal | Comparison::Unknown) => {}
                    None => {
                        is_complete = false;
                        continue;
                    }
                }
                compared.insert((id, peer));
                clock.sleep_until(clock.now() + clock.now().since(began)).await;
            }
        }

        if is_complete {
            return replicas.rollback.set_needs_comparison(has_difference);
        }
        drop(replicas);
        clock.sleep_until(clock.now() + RETRY_INTERVAL).await;
    }
}

/// A follower is compared with its leader, and any other replica with all the others.
fn peers_of(replicas: &Replicas, id: PartitionId) -> Vec<BrokerId> {
    let image = replicas.image();
    let node = replicas.node_and_epoch().0;
    let Some(assignment) = image.topics.partition(id) else { return Vec::new() };
    match assignment.leader {
        Some(leader) if leader != node => vec![leader],
        _ => assignment.replicas.iter().copied().filter(|replica| *replica != node).collect(),
    }
}

/// Returns `None` unless both replicas are in sync and readable throughout. Health reports either cause by itself.
async fn compare_epochs(
    connections: &mut PeerConnections,
    replicas: &Replicas,
    partition: &Partition,
    peer: BrokerId,
) -> Option<Comparison> {
    let location = partition.location();
    let both = [replicas.node_and_epoch().0, peer];
    let epoch_if_in_sync = || {
        let image = replicas.image();
        let assignment = image.topics.partition(id_of(&location.log)).filter(|it| it.leader.is_some())?;
        both.iter().all(|broker| assignment.isr.contains(broker)).then_some(assignment.leader_epoch)
    };
    let leader_epoch = epoch_if_in_sync()?;

    // A truncation may yet replace what lies above the high watermark.
    let high_watermark = location.log.high_watermark_learned();
    let starts = epoch_starts(&location.log);
    if starts.last().is_some_and(|last| *last >= high_watermark) {
        return None;
    }

    let mut found = Comparison::Unknown;
    for start in starts {
        found = compare(connections, replicas, &location, start..high_watermark, peer).await.ok()?;
        if matches!(found, Comparison::Differs(_)) {
            break;
        }
    }
    (epoch_if_in_sync() == Some(leader_epoch)).then_some(found)
}

/// The first local offset of each of the last leader epochs with records, in order.
fn epoch_starts(log: &Arc<Log>) -> Vec<Offset> {
    let ends = log.ends();
    let mut starts: Vec<Offset> = log.epochs().iter().map(|epoch| epoch.start.max(ends.log_start)).collect();
    starts.retain(|start| *start < ends.log_end);
    starts.dedup();
    starts.split_off(starts.len().saturating_sub(EPOCHS_COMPARED_MAX))
}

/// Compares up to a MiB from the start of `offsets` with another broker's replica. The error is a clause that names a broker.
pub(crate) async fn compare(
    connections: &mut PeerConnections,
    replicas: &Replicas,
    Location { directory, log }: &Location,
    offsets: Range<Offset>,
    peer: BrokerId,
) -> Result<Comparison, String> {
    let query = ReadReplica {
        topic_id: log.topic_id().0,
        partition: log.name().partition,
        offset: offsets.start.0,
        earliest_epoch: None,
        skips_bad_blocks: false,
    };
    let theirs = match connections.ask(replicas, peer, &query).await {
        Ok(Some(ReplicaRead::Found(chunk))) => spans_of(&chunk.batches),
        Ok(Some(ReplicaRead::Lacking { .. }) | None) => return Ok(Comparison::Unknown),
        Ok(Some(ReplicaRead::Unavailable(cause))) if cause == crate::repair::HAS_DELETED => {
            return Ok(Comparison::Unknown);
        }
        Ok(Some(ReplicaRead::Unavailable(cause))) | Err(cause) => return Err(format!("broker {peer} {cause}")),
    };

    let read = async { log.read_chunk(offsets).await.unwrap_or(Err(ReadError::Offline)) };
    let ours = match replicas.read_timeout().run(directory, read).await {
        Some(Ok(chunk)) => spans_of(&chunk.batches),
        Some(Err(ReadError::Faulty { .. })) => return Ok(Comparison::Unknown),
        Some(Err(_)) | None => return Err(format!("broker {} cannot read that log", replicas.node_and_epoch().0)),
    };

    // The other replica may have compacted by a restored policy what this one keeps.
    let must_be_equal = replicas.rollback.0.lock().applied.holds_compaction(log.topic_id());
    let mut found = Comparison::Unknown;
    for own in ours {
        let next = theirs.get(theirs.partition_point(|other| other.end() <= own.start()));
        if must_be_equal && !own.3 && next.is_some_and(|other| other.start() >= own.start() && other.2 != own.2) {
            return Ok(Comparison::Differs(own.start()..own.end()));
        }
        match next.filter(|other| other.start() < own.end()) {
            Some(other) if other.matches(&own) => found = Comparison::Equal,
            Some(_) => return Ok(Comparison::Differs(own.start()..own.end())),
            None => {}
        }
    }
    Ok(found)
}

fn spans_of(batches: &[u8]) -> Vec<Span> {
    let with_records = Batches::new(batches).map_while(Result::ok).filter_map(|it| VerifiedBatch::unless_empty(&it));
    with_records.map(|batch| crate::span_of(&batch)).collect()
}
