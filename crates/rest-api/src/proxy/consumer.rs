//! The Kafka consumer behind an instance: its subscription, its membership of the group, and the records that it has
//! fetched. A record stays in the buffer until a client has got it, and no position or commit passes a buffered record.
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use client::admin::committed_offsets;
use client::consumer::fetcher::{CompletedFetch, FetchLimits, Fetcher, Flow, Position};
use client::consumer::group_member::ClassicMember;
use client::consumer::{RecordSink, positions};
use client::offset_lookup::{OffsetRange, OffsetSpec, Offsets};
use client::{Cluster, Error, Session, Topics};
use env::{Env, Instant};
use metadata::Pattern;
use record::{Record, TopicPartition};
use tokio::sync::oneshot;

use super::ProxyCaller;
use super::embedded_format::{HEADERS_MAX, Headers};
use super::metadata_routes;
use super::resources::{Charge, Turn};
use super::response::{Outcome, Refusal, code};

/// No further record is buffered beyond this size.
pub(super) const BUFFER_BYTES: usize = 1 << 20;
const FETCH_LIMITS: FetchLimits = FetchLimits { response_bytes_max: 512 << 10, decompressed_batch_bytes_max: 16 << 20 };
/// The default `auto.commit.interval.ms` of Kafka's consumers. An automatic commit is retried for as long.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// How often a consumer looks for new topics and partitions. It does so less often where that takes long.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
const REJOIN_BACKOFF: Duration = Duration::from_secs(1);
/// Matching one name against a large pattern can take as long as converting this many bytes.
const MATCH_BYTES: usize = 8 << 10;
/// How long a request waits for a rebalance.
const ASSIGNMENT_WAIT_MAX: Duration = Duration::from_secs(15);

pub(super) struct Consumer {
    env: Env,
    caller: ProxyCaller,
    group: String,
    config: ConsumerConfig,
    pub session: Session,
    subscription: Option<Subscription>,
    /// The subscribed topics with their partition counts, as the member has joined. A new subscription clears it.
    topics: BTreeMap<String, usize>,
    membership: Membership,
    check_at: Instant,
    fetcher: Fetcher,
    pub buffer: Buffer,
    buffer_charge: Charge,
    /// The positions before the last response. Until the client polls again, it may not have processed those records.
    unconfirmed: Offsets,
    /// The group's offsets, as this consumer has last read or written them.
    committed: Offsets,
    commit_at: Instant,
    /// What has failed since the last poll.
    pub failure: Option<Refusal>,
}

#[derive(Clone, Copy)]
pub(super) struct ConsumerConfig {
    pub reset: OffsetSpec,
    pub is_auto_commit: bool,
    pub is_read_committed: bool,
}

#[derive(Eq, PartialEq)]
pub(super) enum Subscription {
    Topics(Vec<String>),
    Pattern(String),
}

type Joined = (Box<Member>, Result<Vec<TopicPartition>, Error>);

enum Membership {
    Outside,
    /// A join is never abandoned, since the group would wait for that member until its session times out.
    Joining(oneshot::Receiver<Joined>),
    Inside(Box<Member>),
}

/// A member has its own connections, since a JoinGroup holds up the requests behind it.
pub(super) struct Member {
    classic: ClassicMember,
    session: Session,
}

pub(super) enum Event {
    BackoffEnded,
    CheckDue,
    Fetched(Box<CompletedFetch>),
    GenerationEnded(Result<(), Error>),
    /// It is `None` if the task of the join was dropped.
    Joined(Option<Joined>),
}

#[derive(Default)]
pub(super) struct Buffer {
    pub records: VecDeque<BufferedRecord>,
    pub bytes: usize,
}

pub(super) struct BufferedRecord {
    pub partition: TopicPartition,
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// It is `None` if there are more than `HEADERS_MAX`.
    pub headers: Option<Headers>,
    bytes: usize,
}

impl Consumer {
    pub fn new(
        env: Env,
        caller: ProxyCaller,
        group: String,
        config: ConsumerConfig,
        buffer_charge: Charge,
    ) -> Consumer {
        Consumer {
            session: (caller.new_session)(),
            commit_at: env.clock.now(),
            env,
            caller,
            group,
            config,
            subscription: None,
            topics: BTreeMap::new(),
            membership: Membership::Outside,
            check_at: Instant::NEVER,
            fetcher: Fetcher::within(FETCH_LIMITS, config.is_read_committed, config.reset == OffsetSpec::Start),
            buffer: Buffer::default(),
            buffer_charge,
            unconfirmed: Offsets::new(),
            committed: Offsets::new(),
            failure: None,
        }
    }

    /// Whether it has a subscription or partitions.
    pub fn is_in_use(&self) -> bool {
        self.subscription.is_some() || !self.fetcher.positions().is_empty()
    }

    /// Whether its partitions are its own, which they are not during a rebalance.
    pub fn is_assigned(&self) -> bool {
        self.subscription.is_none() || matches!(self.membership, Membership::Inside(_))
    }

    pub fn subscribed_topics(&self) -> Vec<String> {
        match &self.subscription {
            Some(Subscription::Topics(names)) => names.clone(),
            _ => self.topics.keys().cloned().collect(),
        }
    }

    /// The offset of each partition's first record that no client has got.
    pub fn consumed(&self) -> Offsets {
        let mut next: Offsets = self.fetcher.positions().iter().map(|(it, at)| (it.clone(), at.next)).collect();
        for record in &self.buffer.records {
            next.entry(record.partition.clone()).and_modify(|next| *next = record.offset.min(*next));
        }
        next
    }

    /// Removes the records that a response has returned.
    pub fn remove_returned(&mut self, count: usize) {
        self.unconfirmed = self.consumed();
        self.buffer.remove_first(count);
    }

    /// Without memory for the buffered records it drops them, and a later poll fetches them again.
    pub fn charge_buffer(&mut self) -> Outcome<()> {
        let outcome = self.buffer_charge.resize_for_poll(self.buffer.bytes);
        if outcome.is_err() {
            self.move_to(self.consumed());
        }
        outcome
    }

    /// Between polls, records stay buffered only while the proxy has memory to spare.
    pub fn shed_buffer(&mut self) {
        if self.charge_buffer().is_ok() && self.buffer.bytes > 0 && self.buffer_charge.is_memory_scarce() {
            self.move_to(self.consumed());
        }
    }

    pub async fn subscribe(&mut self, subscription: Subscription) -> Outcome<()> {
        match &self.subscription {
            Some(old) if *old == subscription => return Ok(()),
            Some(old) if std::mem::discriminant(old) != std::mem::discriminant(&subscription) => {
                return Err(exclusive());
            }
            None if self.is_in_use() => return Err(exclusive()),
            _ => {}
        }
        self.unsubscribe(true).await;
        self.subscription = Some(subscription);
        self.handle(Event::CheckDue).await;
        Ok(())
    }

    /// Gives up the subscription or the assigned partitions.
    pub async fn unsubscribe(&mut self, may_commit: bool) {
        self.unconfirmed.clear();
        if may_commit {
            self.auto_commit().await;
        }
        self.leave().await;
        (self.subscription, self.check_at) = (None, Instant::NEVER);
        self.topics.clear();
        self.move_to(Offsets::new());
    }

    /// Waits for a join that is under way, which `handle` then undoes.
    pub async fn finish_join(&mut self) {
        if matches!(self.membership, Membership::Joining(_)) {
            let event = self.membership.event().await;
            self.handle(event).await;
        }
    }

    pub async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Outcome<()> {
        if self.subscription.is_some() {
            return Err(exclusive());
        }
        let cluster = self.metadata_of(partitions.iter().map(|it| it.topic.to_string()).collect()).await?;
        for one in &partitions {
            metadata_routes::partition(metadata_routes::found(&cluster, &one.topic)?, one.partition)?;
        }
        self.unconfirmed.clear();
        self.auto_commit().await;
        Box::pin(self.adopt(partitions)).await
    }

    /// Moves each partition to an offset, the start or the end.
    pub async fn seek(&mut self, targets: Vec<(TopicPartition, OffsetSpec)>) -> Outcome<()> {
        self.require_assignment().await?;
        let mut next = self.consumed();
        if let Some((other, _)) = targets.iter().find(|(partition, _)| !next.contains_key(partition)) {
            return Err(Refusal::new(
                code::ILLEGAL_STATE,
                format!("The partition {other} is not assigned to this instance."),
            ));
        }
        for edge in [OffsetSpec::Start, OffsetSpec::End] {
            let partitions: Vec<_> = targets.iter().filter(|(_, to)| *to == edge).map(|(it, _)| it.clone()).collect();
            next.extend(self.look_up(&partitions, edge).await?);
        }
        for (partition, target) in targets {
            if let OffsetSpec::Offset(offset) = target {
                next.insert(partition, offset);
            }
        }
        self.move_to(next);
        Ok(())
    }

    /// Commits these offsets, or else all that clients have got.
    pub async fn commit(&mut self, offsets: Option<Offsets>) -> Outcome<()> {
        self.require_assignment().await?;
        let offsets = offsets.unwrap_or_else(|| self.consumed());
        for (partition, first) in &mut self.unconfirmed {
            *first = offsets.get(partition).copied().unwrap_or(*first);
        }
        self.send_commit(offsets, Duration::MAX).await
    }

    pub async fn committed(&mut self, partitions: &[TopicPartition]) -> Outcome<Offsets> {
        if partitions.is_empty() {
            return Ok(Offsets::new());
        }
        Ok(committed_offsets::fetch(&self.session, &self.group, Some(partitions)).await?)
    }

    /// A poll shows that the client has processed the records of the one before.
    pub async fn begin_poll(&mut self) {
        self.unconfirmed.clear();
        if self.env.clock.now() >= self.commit_at {
            self.auto_commit().await;
        }
    }

    pub async fn await_assignment(&mut self) {
        let mut timeout = self.env.clock.sleep_until(self.env.clock.now() + ASSIGNMENT_WAIT_MAX);
        while self.subscription.is_some() && matches!(self.membership, Membership::Joining(_)) {
            let event = tokio::select! { biased;
                () = &mut timeout => return,
                event = self.next_event(false) => event,
            };
            self.handle(event).await;
        }
    }

    /// Waits for the next event. Nothing is lost if the future is dropped. A Fetch response is an event even between
    /// polls, since its memory is charged only once it is in the buffer.
    pub async fn next_event(&mut self, wants_records: bool) -> Event {
        let is_fetching = wants_records && self.is_assigned();
        let clock = &self.env.clock;
        let retry_at = if is_fetching { self.fetcher.dispatch(&self.session, clock.now()) } else { None };
        tokio::select! { biased;
            event = self.membership.event() => event,
            () = clock.sleep_until(self.check_at) => Event::CheckDue,
            done = self.fetcher.completion() => Event::Fetched(Box::new(done)),
            () = clock.sleep_until(retry_at.unwrap_or(Instant::NEVER)) => Event::BackoffEnded,
        }
    }

    pub async fn handle(&mut self, event: Event) {
        let outcome = match event {
            Event::BackoffEnded => Ok(()),
            Event::CheckDue => Box::pin(self.check_topics()).await,
            Event::Fetched(done) => {
                let flow = Box::pin(self.fetcher.complete(&self.session, *done, &mut self.buffer)).await;
                flow.map(drop).map_err(Refusal::from)
            }
            Event::GenerationEnded(outcome) => {
                self.auto_commit().await;
                if let Membership::Inside(member) = std::mem::replace(&mut self.membership, Membership::Outside) {
                    self.join(member);
                }
                outcome.map_err(Refusal::from)
            }
            Event::Joined(joined) => Box::pin(self.joined(joined)).await,
        };
        if let Err(refusal) = outcome {
            self.failure = Some(refusal);
        }
    }

    async fn require_assignment(&mut self) -> Outcome<()> {
        self.await_assignment().await;
        let rebalancing = || Refusal::new(code::KAFKA_RETRIABLE, "The instance has no assignment yet. Try again.");
        if self.is_assigned() { Ok(()) } else { Err(self.failure.take().unwrap_or_else(rebalancing)) }
    }

    /// Joins the group if the consumer is outside, and again if its topics or their partitions have changed.
    async fn check_topics(&mut self) -> Outcome<()> {
        if self.subscription.is_none() || matches!(self.membership, Membership::Joining(_)) {
            self.check_at = Instant::NEVER;
            return Ok(());
        }
        let began = self.env.clock.now();
        self.check_at = began + CHECK_INTERVAL;
        let mut names = self.subscribed_topics();
        if let Some(Subscription::Pattern(pattern)) = &self.subscription {
            let cluster = self.session.metadata(Topics::All).await?;
            let (pattern, mut turn) = (Pattern::new(pattern), Turn::default());
            names.clear();
            for topic in metadata_routes::listed(&cluster) {
                names.extend(pattern.matches_whole(&topic.name).then(|| topic.name.clone()));
                turn.spend(MATCH_BYTES).await;
            }
        }
        let (cluster, mut topics) = (self.metadata_of(names.clone()).await?, BTreeMap::new());
        let now = self.env.clock.now();
        self.check_at = now + (now.since(began) * 20).clamp(CHECK_INTERVAL, CHECK_INTERVAL_MAX);
        for name in &names {
            let partitions = match metadata_routes::found(&cluster, name) {
                Err(refusal) if refusal.code == code::NOT_AUTHORIZED => return Err(refusal),
                found => found.map_or(0, |topic| topic.partitions.len()),
            };
            topics.insert(name.clone(), partitions);
        }
        if topics != self.topics || !self.is_assigned() {
            // A member that joins again with the same topics would not make the group rebalance, but a new one does.
            self.auto_commit().await;
            self.leave().await;
            self.topics = topics;
            if !names.is_empty() {
                let classic = ClassicMember::new(self.group.clone(), names);
                self.join(Box::new(Member { classic, session: (self.caller.new_session)() }));
            }
        }
        Ok(())
    }

    async fn metadata_of(&mut self, mut names: Vec<String>) -> Result<Arc<Cluster>, Error> {
        names.dedup();
        self.session.metadata(Topics::Named { names: &names, create: false }).await
    }

    fn join(&mut self, mut member: Box<Member>) {
        let (sender, receiver) = oneshot::channel();
        self.membership = Membership::Joining(receiver);
        self.env.spawn.connection(Box::pin(async move {
            let assigned = member.classic.join(&member.session).await;
            let _ = sender.send((member, assigned));
        }));
    }

    async fn joined(&mut self, joined: Option<Joined>) -> Outcome<()> {
        self.membership = Membership::Outside;
        self.check_at = self.env.clock.now() + REJOIN_BACKOFF;
        let Some((mut member, assigned)) = joined else { return Ok(()) };
        if self.topics.is_empty() {
            // The subscription has changed during the join.
            member.classic.leave(&member.session).await;
            return Box::pin(self.check_topics()).await;
        }
        let outcome = match assigned {
            Ok(assigned) => Box::pin(self.adopt(assigned)).await,
            Err(error) => Err(error.into()),
        };
        match outcome {
            Ok(()) => self.membership = Membership::Inside(member),
            Err(_) => member.classic.leave(&member.session).await,
        }
        outcome
    }

    async fn leave(&mut self) {
        if let Membership::Inside(member) = &mut self.membership {
            Box::pin(member.classic.leave(&member.session)).await;
            self.membership = Membership::Outside;
        }
    }

    /// Starts each partition at its committed offset. A partition that the consumer had before keeps its position,
    /// unless another has committed since: `auto.offset.reset=latest` must not skip records at a rebalance.
    async fn adopt(&mut self, mut assigned: Vec<TopicPartition>) -> Outcome<()> {
        assigned.sort_unstable();
        let committed = self.committed(&assigned).await?;
        let mut kept = self.consumed();
        kept.retain(|it, _| assigned.binary_search(it).is_ok() && committed.get(it) == self.committed.get(it));
        self.unconfirmed.retain(|partition, _| kept.contains_key(partition));
        let mut next = committed.clone();
        next.extend(kept);
        assigned.retain(|partition| !next.contains_key(partition));
        next.extend(self.look_up(&assigned, self.config.reset).await?);
        // The next poll commits these positions, so that a successor with `latest` does not start behind its records.
        (self.committed, self.commit_at) = (committed, self.env.clock.now());
        self.move_to(next);
        Ok(())
    }

    async fn look_up(&mut self, partitions: &[TopicPartition], start: OffsetSpec) -> Outcome<Offsets> {
        let (range, none) = (OffsetRange { start, end: None }, Offsets::new());
        let found = Box::pin(positions(&self.session, range, partitions, &none, self.config.is_read_committed)).await?;
        Ok(found.into_iter().map(|(partition, position)| (partition, position.next)).collect())
    }

    fn move_to(&mut self, next: Offsets) {
        self.fetcher
            .assign(next.into_iter().map(|(partition, next)| (partition, Position { next, end: None })).collect());
        (self.buffer, self.failure) = (Buffer::default(), None);
        self.buffer_charge.shrink(0);
    }

    /// A failure only means that records may be read again.
    async fn auto_commit(&mut self) {
        if self.config.is_auto_commit && self.is_assigned() {
            let mut offsets = self.consumed();
            for (partition, offset) in &mut offsets {
                *offset = self.unconfirmed.get(partition).copied().unwrap_or(i64::MAX).min(*offset);
            }
            offsets.retain(|partition, offset| self.committed.get(partition) != Some(&*offset));
            if let Err(Refusal { message, .. }) = self.send_commit(offsets, COMMIT_INTERVAL).await {
                tracing::debug!(group = %self.group, "REST proxy: an automatic commit has failed: {message}");
            }
            self.commit_at = self.env.clock.now() + COMMIT_INTERVAL;
        }
    }

    async fn send_commit(&mut self, offsets: Offsets, retry_time_max: Duration) -> Outcome<()> {
        let outsider = ClassicMember::new(self.group.clone(), Vec::new());
        let (member, session) = match &self.membership {
            Membership::Inside(member) => (&member.classic, &member.session),
            _ => (&outsider, &self.session),
        };
        let session = session.with_retry_time_max(retry_time_max);
        if !Box::pin(member.commit(&session, &offsets)).await? {
            let message =
                "Nothing is committed, since the group is rebalancing, or has members and this instance is none.";
            return Err(Refusal::new(code::KAFKA, message));
        }
        self.committed.extend(offsets.into_iter().filter(|(it, _)| self.fetcher.positions().contains_key(it)));
        Ok(())
    }
}

impl Membership {
    async fn event(&mut self) -> Event {
        match self {
            Membership::Outside => std::future::pending().await,
            Membership::Joining(joined) => Event::Joined(joined.await.ok()),
            Membership::Inside(member) => Event::GenerationEnded(member.classic.generation_ended().await),
        }
    }
}

impl Buffer {
    fn remove_first(&mut self, count: usize) {
        self.bytes -= self.records.drain(..count).map(|record| record.bytes).sum::<usize>();
        if self.records.is_empty() {
            self.records = VecDeque::new();
        }
    }
}

impl RecordSink for Buffer {
    fn write(&mut self, partition: &TopicPartition, record: &Record<'_>) -> io::Result<Flow> {
        let headers = record.headers.iter().map(|(name, value)| (name.to_vec(), value.map(<[u8]>::to_vec)));
        let headers = (record.headers.len() <= HEADERS_MAX).then(|| headers.collect());
        let bytes = record.size_bytes + size_of::<BufferedRecord>() + record.headers.len() * 2 * size_of::<Vec<u8>>();
        let (key, value) = (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
        let (partition, offset) = (partition.clone(), record.offset.0);
        self.records.push_back(BufferedRecord { partition, offset, key, value, headers, bytes });
        self.bytes += bytes;
        Ok(if self.bytes < BUFFER_BYTES { Flow::Continue } else { Flow::Stop })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        tracing::debug!("REST proxy: {message}");
    }
}

fn exclusive() -> Refusal {
    let message = "Topics, a pattern and assigned partitions exclude each other. Delete the subscription first.";
    Refusal::new(code::ILLEGAL_STATE, message)
}
