//! Reads the records of a faulty range from one source: another replica, the bucket, the strays of a broker, or the
//! end of a file that was put back.
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Instant};
use private_api::repair::{ReadReplica, ReplicaRead};
use record::{Batches, BrokerId, LeaderEpoch, Offset, ProducerId};
use storage::{Log, LogChunk, UncommittedTransaction};
use tier::format::{PartitionKey, Purpose};
use tier::{Tier, TierError};

use crate::damage_reports::id_of;
use crate::peer_connections::PeerConnections;
use crate::{Partition, Replicas, bucket_purpose};

pub(super) struct Sources {
    env: Env,
    connections: PeerConnections,
    /// Until when a source that has failed is not asked, and why. It would hold up each segment again.
    backoffs: BTreeMap<Source, (Instant, String)>,
    needs_common_record: bool,
    skips_bad_blocks: bool,
    /// The end of the backup that was last read. Its records may have superseded any that its chunks lack.
    pub backup_end: Offset,
}

/// What a repair looks for.
pub(super) struct Wanted<'a> {
    pub replicas: &'a Replicas,
    pub partition: &'a Partition,
    pub log: &'a Arc<Log>,
    pub offsets: Range<Offset>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Source {
    Broker(BrokerId),
    Bucket,
    /// This broker or one that is no replica. It may still have an earlier log of the partition.
    Strays(BrokerId),
    /// The log's own files, beyond the ends that it has recorded for them.
    UnrecordedTail,
}

/// It changes when a source is compacted, or responds from another log or backup.
pub(super) type SourceVersion = [i64; 2];

pub(super) enum Response {
    Found(LogChunk, SourceVersion),
    Lacking { end: Offset },
    Unavailable(String),
    Unsupported,
}

const TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const LACKS_ALL: Response = Response::Lacking { end: Offset(i64::MAX) };

impl Sources {
    fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            connections: PeerConnections::new("repair"),
            backoffs: BTreeMap::new(),
            needs_common_record: false,
            skips_bad_blocks: false,
            backup_end: Offset::ZERO,
        }
    }

    /// A faulty range may be given up despite a stray's bad blocks, as it may despite a replica's. Other sources wait for them,
    /// since one lacking batch can make a switch-off of tiering disregard the whole stray.
    pub fn of_faulty_ranges(env: &Env) -> Self {
        Self { skips_bad_blocks: true, ..Self::new(env) }
    }

    /// A log does not know the leader epochs of the records that a restore has brought back below its local start. So it is
    /// these sources that check for divergence there.
    pub fn of_older_records(env: &Env) -> Self {
        Self { needs_common_record: true, ..Self::new(env) }
    }

    pub fn disconnect(&mut self) {
        self.connections.clear();
        self.backoffs.clear();
    }

    pub async fn ask(&mut self, source: Source, wanted: &Wanted<'_>) -> Response {
        let clock = self.env.clock.clone();
        let began = clock.now();
        if let Some((_, cause)) = self.backoffs.get(&source).filter(|(until, _)| began < *until) {
            return Response::Unavailable(cause.clone());
        }

        let asking = Box::pin(async {
            match (source, wanted.replicas.tier()) {
                (Source::Strays(id), _) if id == wanted.replicas.node_and_epoch().0 => {
                    Ok(decode(wanted.replicas.read_strays(&self.query(wanted), i64::MAX).await, wanted.offsets.start))
                }
                (Source::Broker(id) | Source::Strays(id), _) => self.ask_broker(id, wanted).await,
                (Source::Bucket, Some(tier)) => {
                    let mut read =
                        read_bucket(tier, wanted.partition.tier_key(), &wanted.offsets, &mut self.backup_end).await;
                    let has_owned = wanted.replicas.image().operations.has_owned_bucket();
                    if has_owned && matches!(read, Ok(Response::Lacking { .. })) {
                        read = tier.require_owner_object().await.and(read);
                    }
                    read.map_err(|error| format!("cannot be read: {error}"))
                }
                (Source::UnrecordedTail, _) => read_unrecorded_tail(wanted).await,
                (Source::Bucket, None) => Err("cannot be read without `ottla.tier.url`".to_owned()),
            }
        });
        let response = tokio::select! { biased;
            response = asking => response,
            () = clock.sleep_until(began + TIMEOUT) => Err("does not respond".to_owned()),
        };
        response.unwrap_or_else(|cause| {
            let now = clock.now();
            self.backoffs.insert(source, (now + BACKOFF_MIN.max(now - began), cause.clone()));
            Response::Unavailable(cause)
        })
    }

    /// Returns the leader if it is another broker, which has the wanted offsets and no faulty range.
    pub async fn intact_leader(&mut self, wanted: &Wanted<'_>) -> Option<Source> {
        let leader = wanted.replicas.image().topics.partition(id_of(wanted.log))?.leader?;
        if leader == wanted.replicas.node_and_epoch().0 {
            return None;
        }

        let query = self.query(wanted);
        let read = self.connections.ask(wanted.replicas, leader, &query).await;
        matches!(read, Ok(Some(ReplicaRead::Found(chunk))) if chunk.is_replica_intact).then_some(Source::Broker(leader))
    }

    async fn ask_broker(&mut self, id: BrokerId, wanted: &Wanted<'_>) -> Result<Response, String> {
        let query = self.query(wanted);
        let read = self.connections.ask(wanted.replicas, id, &query).await?;
        Ok(read.map_or(Response::Unsupported, |read| decode(read, wanted.offsets.start)))
    }

    fn query(&self, Wanted { log, offsets, .. }: &Wanted<'_>) -> ReadReplica {
        let earliest = log.epochs().earliest().map_or((LeaderEpoch::NONE.0, i64::MAX), |it| (it.epoch.0, it.start.0));
        let earliest_epoch = Some(earliest).filter(|(_, start)| self.needs_common_record && offsets.start.0 < *start);
        ReadReplica {
            topic_id: log.topic_id().0,
            partition: log.name().partition,
            offset: offsets.start.0,
            earliest_epoch,
            skips_bad_blocks: self.skips_bad_blocks,
        }
    }
}

/// Fails unless each other replica and each stray says that it lacks these offsets. The error is a sentence.
pub(crate) async fn require_no_copy(
    env: &Env,
    replicas: &Replicas,
    partition: &Partition,
    offsets: Range<Offset>,
) -> Result<(), String> {
    let (mut sources, log) = (Sources::new(env), partition.log());
    let mut wanted = Wanted { replicas, partition, log: &log, offsets: offsets.clone() };
    let all = sources_of(&wanted).ok_or("The partition is being deleted.")?;

    for source in all.into_iter().filter(|source| *source != Source::Bucket) {
        wanted.offsets = offsets.clone();
        while !wanted.offsets.is_empty() {
            let next = match sources.ask(source, &wanted).await {
                Response::Found(chunk, _) if has_records(&chunk, &wanted.offsets) => {
                    let remedy = match source {
                        Source::Strays(_) => {
                            "They are in a stray log. Save them with `ottla log dump`, create the file `drop-strays` in its log \
                             directory, and restart that broker."
                        }
                        _ => {
                            "It uploads them once it leads: make it the first replica with `ottla partition move`, and run \
                              `ottla partition elect`."
                        }
                    };
                    return Err(format!("Nothing is given up, since {source} has records there. {remedy}"));
                }
                Response::Found(chunk, _) => chunk.offsets.end,
                Response::Lacking { end } => end,
                Response::Unsupported if matches!(source, Source::Strays(_)) => break,
                Response::Unsupported => {
                    return Err(format!("Nothing is given up while {source} runs an older release."));
                }
                Response::Unavailable(cause) => return Err(format!("Nothing is given up, since {source} {cause}.")),
            };
            wanted.offsets.start = next.max(wanted.offsets.start.next());
        }
    }
    Ok(())
}

fn has_records(chunk: &LogChunk, offsets: &Range<Offset>) -> bool {
    let mut batches = Batches::new(&chunk.batches).map_while(Result::ok);
    batches.any(|it| it.record_count() > 0 && it.base_offset() < offsets.end && offsets.start < it.next_offset())
}

/// The sources in the order in which they are asked, or `None` if the partition is being deleted.
pub(super) fn sources_of(Wanted { replicas, log, offsets, .. }: &Wanted<'_>) -> Option<Vec<Source>> {
    let image = replicas.image();
    let node = replicas.node_and_epoch().0;
    let assignment = image.topics.partition(id_of(log))?;
    let others = assignment.replicas.iter().filter(|id| **id != node).map(|id| Source::Broker(*id));

    let topic = &log.name().topic;
    let config = image.topic_config(topic, node, replicas.broker_configs());
    let is_uploaded = log.is_tiered() || replicas.tier().is_some() && bucket_purpose(topic, &config).is_some();
    let active = image.brokers.iter().filter(|broker| broker.is_active()).map(|broker| broker.id);
    let strays = [node].into_iter().chain(active.filter(|id| !assignment.replicas.contains(id))).map(Source::Strays);
    let tail = log.may_hide_markers_from(offsets.start).then_some(Source::UnrecordedTail);
    Some(others.chain(is_uploaded.then_some(Source::Bucket)).chain(strays).chain(tail).collect())
}

async fn read_unrecorded_tail(Wanted { log, offsets, .. }: &Wanted<'_>) -> Result<Response, String> {
    let read = log.read_unrecorded_tail(offsets.start).await.map_err(|_| "is being closed")?;
    match read.map_err(|error| format!("cannot be read: {error}"))? {
        Some(chunk) if chunk.offsets.start <= offsets.start => Ok(Response::Found(chunk, [0; 2])),
        Some(chunk) => Ok(Response::Lacking { end: chunk.offsets.start }),
        None => Ok(LACKS_ALL),
    }
}

async fn read_bucket(
    tier: &Tier,
    key: PartitionKey,
    offsets: &Range<Offset>,
    backup_end: &mut Offset,
) -> Result<Response, TierError> {
    let Some(head) = tier.heads.load(key).await? else { return Ok(LACKS_ALL) };
    *backup_end = if head.purpose == Purpose::Backup { head.tiered_end } else { Offset::ZERO };

    let Some(entry) = tier.entries_within(key, &head, offsets.clone(), 1).await?.pop() else { return Ok(LACKS_ALL) };
    if entry.start() > offsets.start {
        return Ok(Response::Lacking { end: entry.start() });
    }

    let chunk = match tier.download_chunk(key, &head, offsets.start).await {
        Ok(Some(chunk)) if chunk.offsets.start <= offsets.start => chunk,
        Ok(Some(chunk)) => return Ok(Response::Lacking { end: chunk.offsets.start }),
        Ok(None) => return Ok(LACKS_ALL),
        Err(error) if error.is_lost_object() => {
            // The object's other chunks may be intact.
            let chunk_end = match tier.footer(key, &entry).await {
                Ok(footer) => footer.chunk_at(offsets.start).map(|chunk| chunk.end),
                Err(error) if error.is_lost_object() => None,
                Err(error) => return Err(error),
            };
            return Ok(Response::Lacking { end: chunk_end.unwrap_or(entry.end) });
        }
        Err(error) => return Err(error),
    };
    let chunk = LogChunk {
        offsets: chunk.offsets,
        batches: chunk.bytes,
        uncommitted: chunk.aborted.iter().map(UncommittedTransaction::from).collect(),
        // A backup does not say how far it is compacted.
        compacted_end: Offset::ZERO,
        compacted_epoch: None,
        removal_horizon: if head.purpose == Purpose::Backup { Offset(i64::MAX) } else { Offset::ZERO },
    };
    Ok(Response::Found(chunk, [head.replaced_ms, 0]))
}

fn decode(read: ReplicaRead, from: Offset) -> Response {
    let transaction = |[id, first, marker]: [i64; 3]| UncommittedTransaction {
        producer_id: ProducerId(id),
        first_offset: Offset(first),
        marker: Offset(marker),
    };
    match read {
        ReplicaRead::Found(chunk) => Response::Found(
            LogChunk {
                offsets: from..Offset(chunk.end),
                batches: chunk.batches.into(),
                uncommitted: chunk.uncommitted.into_iter().map(transaction).collect(),
                compacted_end: Offset(chunk.compacted_end),
                compacted_epoch: chunk.compacted_epoch.map(LeaderEpoch),
                removal_horizon: Offset(chunk.removal_horizon),
            },
            [chunk.compacted_end, chunk.removal_horizon],
        ),
        ReplicaRead::Lacking { end } => Response::Lacking { end: Offset(end) },
        ReplicaRead::Unavailable(cause) => Response::Unavailable(cause),
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(id) | Self::Strays(id) => write!(f, "broker {id}"),
            Self::Bucket => f.write_str("the bucket"),
            Self::UnrecordedTail => f.write_str("the file that was put back"),
        }
    }
}
