//! A consumer, which passes the records of an offset range to a [`RecordSink`]. It reads either a fixed set of partitions
//! and commits nothing, or the partitions that it is assigned as a member of a classic consumer group.
mod fetch_session;
pub mod fetcher;
pub mod group_member;
mod range_assignor;

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use env::{BoxFuture, Instant};
use record::{BatchClass, BatchView, Record, TopicPartition};

use crate::offset_lookup::{self, OffsetRange, OffsetSpec, Offsets};
use crate::{Error, ErrorKind, Session};
use fetcher::{Fetcher, Flow, Position};
use group_member::ClassicMember;

/// The interval at which a group member commits its offsets, as by the default `auto.commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The destination of consumed records.
pub trait RecordSink {
    fn write(&mut self, partition: &TopicPartition, record: &Record<'_>) -> io::Result<Flow>;

    /// The consumer calls this before a batch's records, and also for a transaction marker.
    fn begin_batch(&mut self, _batch: &BatchView<'_>, _class: BatchClass) {}

    /// The consumer calls this after `write` has returned `Stop`. A sink that has stopped only to wait for something
    /// finishes that record here, and returns `Continue`.
    fn resume(&mut self) -> Pin<Box<dyn Future<Output = io::Result<Flow>> + Send + '_>> {
        Box::pin(std::future::ready(Ok(Flow::Stop)))
    }

    /// The consumer calls this after each Fetch response, so that it never commits offsets of records that are still
    /// buffered.
    fn flush(&mut self) -> io::Result<()>;

    /// Reports an error after which the consumer retries.
    fn warn(&mut self, message: &str);
}

pub struct Consumer<S> {
    session: Session,
    range: OffsetRange,
    sink: S,
    fetcher: Fetcher,
    interrupted: BoxFuture<()>,
}

/// An event that the consumer's loop waits for.
enum ConsumerEvent {
    Interrupted,
    /// The group's generation has ended, usually because of a rebalance.
    GenerationEnded(Result<(), Error>),
    Fetched(fetcher::CompletedFetch),
    Timer,
}

impl<S: RecordSink> Consumer<S> {
    /// Creates a consumer that stops at the end of `range`, when `sink` has enough, or when `interrupted` completes.
    pub fn new(session: Session, range: OffsetRange, sink: S, interrupted: BoxFuture<()>) -> Consumer<S> {
        Consumer { session, range, sink, fetcher: Fetcher::new(BTreeMap::new()), interrupted }
    }

    /// Lets leaders send the consumer to a follower in this rack.
    pub fn in_rack(mut self, rack: Option<String>) -> Consumer<S> {
        self.fetcher.rack = rack.unwrap_or_default();
        self
    }

    /// Leaves out the records of aborted transactions, and waits for open ones, as `isolation.level=read_committed` does.
    pub fn read_committed(mut self, is_read_committed: bool) -> Consumer<S> {
        self.fetcher.is_read_committed = is_read_committed;
        self
    }

    /// Consumes `topics` as a member of `group`, and leaves the group at the end.
    pub async fn consume_in_group(mut self, group: String, topics: Vec<String>) -> Result<(), Error> {
        let mut member = ClassicMember::new(group, topics);
        let result = self.as_member(&mut member).await;
        member.leave(&self.session).await;
        result
    }

    /// Consumes `partitions` without a group.
    pub async fn consume_partitions(mut self, partitions: Vec<TopicPartition>) -> Result<(), Error> {
        let positions =
            positions(&self.session, self.range, &partitions, &BTreeMap::new(), self.fetcher.is_read_committed).await?;
        self.fetcher.assign(positions);
        while !self.fetcher.is_at_end() {
            match self.next_event(None, None).await {
                ConsumerEvent::Interrupted => break,
                ConsumerEvent::Fetched(done) => {
                    if self.deliver(done).await? == Flow::Stop {
                        break;
                    }
                }
                ConsumerEvent::GenerationEnded(_) | ConsumerEvent::Timer => {}
            }
        }
        Ok(())
    }

    async fn as_member(&mut self, member: &mut ClassicMember) -> Result<(), Error> {
        let mut deadline = self.session.deadline();
        loop {
            let committed = tokio::select! {
                biased;
                () = &mut self.interrupted => return Ok(()),
                joined = join(&self.session, member) => joined,
            };
            let failure = match committed {
                Ok((assigned, committed)) => {
                    let end = self.consume_assignment(member, &assigned, committed).await;
                    deadline = self.session.deadline();
                    match end {
                        Ok(Flow::Continue) => continue, // The group is rebalancing, so join it again.
                        Ok(Flow::Stop) => return Ok(()),
                        Err(failure) => failure,
                    }
                }
                Err(failure) => failure,
            };
            // Retry if the coordinator is unreachable: it may come back soon, or another broker may take over.
            if failure.kind != ErrorKind::Unreachable || !self.session.backoff(deadline).await {
                return Err(failure);
            }
        }
    }

    /// Consumes the assigned partitions until a rebalance (returns `Continue`) or until the consumer is done (returns
    /// `Stop`).
    async fn consume_assignment(
        &mut self,
        member: &mut ClassicMember,
        assigned: &[TopicPartition],
        mut committed: Offsets,
    ) -> Result<Flow, Error> {
        let positions =
            positions(&self.session, self.range, assigned, &committed, self.fetcher.is_read_committed).await?;
        self.fetcher.assign(positions);
        let end = self.consume_generation(member, &mut committed).await;
        // Commit the offsets of the delivered records even if consuming has failed.
        let commit = self.commit(member, &mut committed).await;
        let go = end?;
        commit.map(|()| go)
    }

    async fn consume_generation(&mut self, member: &mut ClassicMember, committed: &mut Offsets) -> Result<Flow, Error> {
        let mut commit_at = self.session.env.clock.now() + COMMIT_INTERVAL;
        loop {
            if self.range.end.is_some() && self.fetcher.is_at_end() {
                return Ok(Flow::Stop);
            }
            match self.next_event(Some(member), Some(commit_at)).await {
                ConsumerEvent::Interrupted => return Ok(Flow::Stop),
                ConsumerEvent::GenerationEnded(over) => return over.map(|()| Flow::Continue),
                ConsumerEvent::Fetched(done) => {
                    if self.deliver(done).await? == Flow::Stop {
                        return Ok(Flow::Stop);
                    }
                }
                ConsumerEvent::Timer => {}
            }
            if self.session.env.clock.now() >= commit_at {
                self.commit(member, committed).await?;
                commit_at = self.session.env.clock.now() + COMMIT_INTERVAL;
            }
        }
    }

    /// Sends the Fetch requests that are due, and waits for the next event.
    async fn next_event(&mut self, member: Option<&mut ClassicMember>, at: Option<Instant>) -> ConsumerEvent {
        let retry = self.fetcher.dispatch(&self.session, self.session.env.clock.now());
        let wake = retry.into_iter().chain(at).min();
        let over = async {
            match member {
                Some(member) => member.generation_ended().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = &mut self.interrupted => ConsumerEvent::Interrupted,
            over = over => ConsumerEvent::GenerationEnded(over),
            done = self.fetcher.completion() => ConsumerEvent::Fetched(done),
            () = self.session.env.clock.sleep_until(wake.unwrap_or(Instant::NEVER)), if wake.is_some() => ConsumerEvent::Timer,
        }
    }

    /// Passes the records of a Fetch response to the sink, and flushes it.
    async fn deliver(&mut self, done: fetcher::CompletedFetch) -> Result<Flow, Error> {
        let flow = self.fetcher.complete(&self.session, done, &mut self.sink).await;
        // Flush even after an error, because the offsets of the records before it will be committed.
        let flushed = self.sink.flush();
        flow.and_then(|flow| Ok(flushed.map(|()| flow)?))
    }

    async fn commit(&mut self, member: &ClassicMember, committed: &mut Offsets) -> Result<(), Error> {
        let mut offsets: Offsets = BTreeMap::new();
        for (partition, position) in self.fetcher.positions() {
            if committed.get(partition) != Some(&position.next) {
                offsets.insert(partition.clone(), position.next);
            }
        }
        if member.commit(&self.session, &offsets).await? {
            committed.extend(offsets);
        }
        Ok(())
    }
}

/// Resolves the start and the end offset of each partition. A committed offset overrides the start of `range`.
pub async fn positions(
    session: &Session,
    range: OffsetRange,
    partitions: &[TopicPartition],
    committed: &Offsets,
    is_read_committed: bool,
) -> Result<BTreeMap<TopicPartition, Position>, Error> {
    // This needs no end offset, which a new leader withholds for as long as its followers' disks are full.
    if range == (OffsetRange { start: OffsetSpec::Start, end: None }) {
        let starts = offset_lookup::at(session, partitions, offset_lookup::EARLIEST).await?;
        let position = |it: &TopicPartition| Position { next: *committed.get(it).unwrap_or(&starts[it]), end: None };
        return Ok(partitions.iter().map(|it| (it.clone(), position(it))).collect());
    }

    let whole = offset_lookup::bounds(session, partitions).await?;
    let mut bounds = whole.clone();
    if is_read_committed {
        let stable = offset_lookup::last_stable(session, partitions).await?;
        bounds.iter_mut().for_each(|(partition, it)| it.end = stable[partition].clamp(it.start, it.end));
    }
    let fresh: Vec<TopicPartition> =
        partitions.iter().filter(|partition| !committed.contains_key(*partition)).cloned().collect();
    // An offset behind an open transaction exists, although it cannot be read yet.
    let start_bounds = if matches!(range.start, OffsetSpec::Offset(_)) { &whole } else { &bounds };
    let starts = offset_lookup::resolve(session, &fresh, range.start, start_bounds).await?;
    let ends = match range.end {
        // An absolute end offset is not validated, since the log may not have reached it yet.
        Some(OffsetSpec::Offset(_)) | None => BTreeMap::new(),
        Some(end) => offset_lookup::resolve(session, partitions, end, &bounds).await?,
    };
    let position = |partition: &TopicPartition| {
        let end = match range.end {
            Some(OffsetSpec::Offset(end)) => Some(end),
            _ => ends.get(partition).map(|end| bounds[partition].end.min(*end)),
        };
        let next = committed.get(partition).or_else(|| starts.get(partition)).copied();
        (partition.clone(), Position { next: next.unwrap_or(bounds[partition].start), end })
    };
    Ok(partitions.iter().map(position).collect())
}

/// Joins the group. Returns the assigned partitions, and the offsets that the group has committed for them.
async fn join(session: &Session, member: &mut ClassicMember) -> Result<(Vec<TopicPartition>, Offsets), Error> {
    let assigned = member.join(session).await?;
    session.topics_of(&assigned).await?;
    let committed = member.committed(session, &assigned).await?;
    Ok((assigned, committed))
}
