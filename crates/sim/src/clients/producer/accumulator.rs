//! A producer's batches for each partition: unsent, in flight or acknowledged. Decides which batch is sent next.
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use env::sim::SeededRng;
use protocol::Uuid;

use super::ProducerPlan;
use crate::clients::batches::{BuiltBatch, make, make_keyed};
use crate::clients::leader_cache::LeaderCache;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::invariant_checks::partition_snapshots::TopicIdPartition;
use crate::invariant_checks::record_invariants::{BatchKey, Deletion, sequence_after};

/// How many batches of a producer the broker remembers for deduplication, as in Kafka.
const BATCHES_IN_FLIGHT_MAX: usize = 5;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum NextStep {
    Continue,
    /// Wait for all responses, and then retry the unacknowledged batches.
    Resend,
    /// The broker has lost batches of a topic with `durability=relaxed`, so restart with a new producer id.
    Reinitialize,
}

pub struct Accumulator {
    env: Env,
    shared: ClientContext,
    leaders: LeaderCache,
    plan: Arc<ProducerPlan>,
    pub chance: SeededRng,
    producer_id: i64,
    producer_epoch: i16,
    /// Whether a pipeline has an InitProducerId request in flight.
    begins: bool,
    /// Whether sending has stopped because the producer is about to restart with a new id.
    ends: bool,
    queues: BTreeMap<TopicIdPartition, PartitionQueue>,
}

pub struct PartitionQueue {
    next_sequence: i32,
    /// The unacknowledged batches, oldest first.
    pending: VecDeque<PendingBatch>,
    made: u64,
    /// The number of batches sent, including retries.
    sent: u64,
    /// The last acknowledged batches, with their numbers, since they may be acknowledged out of order. Twice as many are
    /// kept as the broker remembers.
    answered: VecDeque<(u64, BuiltBatch)>,
    /// The pipeline (the producer's sender for one broker) whose current connection has had a batch acknowledged. Until
    /// there is one, only one batch is in flight: Kafka accepts any sequence from an unknown producer, so a second
    /// batch could overtake a rejected first one.
    known_to: Option<usize>,
    /// A batch was rejected because an earlier batch is still in flight to another broker.
    pub waits_for_first: bool,
    /// The broker has lost batches of this partition, so the producer needs a new producer id.
    pub is_given_up: bool,
}

struct PendingBatch {
    made: BuiltBatch,
    /// The number of batches created for this partition before this one.
    number: u64,
    /// The pipeline (the producer's sender for one broker) on which the batch is in flight.
    pipeline: Option<usize>,
    /// The batch's position in send order. After a leader change, an older batch may be sent after a newer one.
    sent: u64,
    /// Whether an earlier batch was unsent or in flight to another broker when this one was sent.
    overtakes: bool,
    /// The last response was an error that leaves open whether the batch was appended.
    is_unsure: bool,
    /// An earlier attempt may have appended the batch.
    may_be_in_log: bool,
}

pub struct Duplicate {
    pub key: BatchKey,
    pub bytes: Bytes,
    pub is_remembered: bool,
}

impl Accumulator {
    pub fn new(
        env: Env,
        shared: ClientContext,
        leaders: LeaderCache,
        plan: Arc<ProducerPlan>,
        chance: SeededRng,
    ) -> Self {
        let queues = BTreeMap::new();
        let (begins, ends) = (false, false);
        Self { env, shared, leaders, plan, chance, producer_id: -1, producer_epoch: -1, begins, ends, queues }
    }

    pub fn has_id(&self) -> bool {
        self.producer_id >= 0
    }

    /// Claims the right to send InitProducerId. Returns false if there is a producer id or another pipeline is
    /// requesting one.
    pub fn begins(&mut self) -> bool {
        let is_first = !self.begins && !self.has_id();
        self.begins |= is_first;
        is_first
    }

    pub fn has_begun(&mut self, id: Option<(i64, i16)>) {
        self.begins = false;
        if let Some((producer_id, producer_epoch)) = id {
            (self.producer_id, self.producer_epoch) = (producer_id, producer_epoch);
        }
    }

    /// Discards all batches and the producer id once no batch is in flight. Returns false until then. The calling
    /// pipeline must have all its responses.
    pub fn forget_all(&mut self, pipeline: usize) -> bool {
        self.queues.values_mut().for_each(|stream| stream.return_from(pipeline));
        let is_on_its_way = |stream: &PartitionQueue| stream.pending.iter().any(|pending| pending.pipeline.is_some());
        self.ends = self.shared.addresses.len() > 1 && self.queues.values().any(is_on_its_way);
        if !self.ends {
            self.queues.clear();
            self.producer_id = -1;
        }
        !self.ends
    }

    pub fn of(&mut self, place: TopicIdPartition) -> Option<&mut PartitionQueue> {
        self.queues.get_mut(&place)
    }

    pub fn drop_queue(&mut self, place: TopicIdPartition) {
        self.queues.remove(&place);
    }

    pub fn are_all_answered(&self) -> bool {
        self.queues.values().all(|stream| stream.pending.is_empty())
    }

    /// Requeues the batches that were in flight on this pipeline when its connection broke.
    pub fn lost_connection(&mut self, pipeline: usize) {
        for stream in self.queues.values_mut() {
            let on_its_way = stream.pending.iter_mut().filter(|pending| pending.pipeline == Some(pipeline));
            on_its_way.for_each(|pending| pending.may_be_in_log = true);
            stream.return_from(pipeline);
            stream.known_to.take_if(|known_to| *known_to == pipeline);
        }
    }

    /// Requeues this pipeline's unacknowledged batches, and returns the retry backoff.
    pub fn send_again(&mut self, pipeline: usize) -> Duration {
        self.queues.values_mut().for_each(|stream| stream.return_from(pipeline));
        Duration::from_micros(self.chance.in_range(100..5_000))
    }

    pub fn pause(&mut self) -> Option<Duration> {
        let pause_max = self.plan.pause_max.as_nanos() as u64;
        let pauses = self.chance.happens(self.plan.pause_probability);
        pauses.then(|| Duration::from_nanos(self.chance.in_range(0..pause_max)))
    }

    /// Chooses a few partitions, usually one, that this pipeline's broker leads. At the end of a run only those with
    /// unsent batches qualify.
    pub fn choose(&mut self, pipeline: usize) -> Vec<TopicIdPartition> {
        let is_led = |place: &TopicIdPartition| self.leaders.of(*place) == Some(pipeline);
        let mut all: Vec<TopicIdPartition> = match self.shared.phase() {
            Phase::Load => {
                let ids = self.plan.topics.iter().filter_map(|name| self.shared.topic_id(name));
                let ids: Vec<Uuid> = ids.collect();
                let mut checker = self.shared.checker();
                let places = ids
                    .into_iter()
                    .flat_map(|id| (0..checker.topic(id).partitions.len()).map(move |index| (id, index)));
                places.filter(is_led).collect()
            }
            _ => {
                let is_unsent =
                    |stream: &PartitionQueue| stream.pending.iter().any(|pending| pending.pipeline.is_none());
                let unsent = self.queues.iter().filter(|(_, stream)| is_unsent(stream));
                unsent.map(|(place, _)| *place).filter(is_led).collect()
            }
        };
        let mut chosen = Vec::new();
        let wanted = 1 + if self.chance.happens(0.3) { self.chance.index(3) } else { 0 };
        while chosen.len() < wanted && !all.is_empty() {
            chosen.push(all.swap_remove(self.chance.index(all.len())));
        }
        chosen
    }

    /// Returns the partition's first unsent batch, or a new one.
    pub fn next_batch(&mut self, pipeline: usize, place: TopicIdPartition) -> Option<(BatchKey, Bytes)> {
        if self.ends || !self.has_id() {
            return None;
        }
        let stream = self.queues.entry(place).or_insert_with(|| PartitionQueue {
            // Some producers start near the maximum, so that their sequence numbers wrap.
            next_sequence: if self.chance.happens(0.2) { i32::MAX - self.chance.index(200) as i32 } else { 0 },
            pending: VecDeque::new(),
            made: 0,
            sent: 0,
            answered: VecDeque::new(),
            known_to: None,
            waits_for_first: false,
            is_given_up: false,
        });
        if !stream.may_send(pipeline) {
            return None;
        }
        let unsent = stream.pending.iter().position(|pending| pending.pipeline.is_none());
        if unsent.is_none() {
            // If more batches followed the oldest unacknowledged one, the broker could no longer deduplicate a retry of
            // it.
            let behind_first = stream.pending.front().map_or(0, |first| stream.made - first.number);
            if behind_first >= BATCHES_IN_FLIGHT_MAX as u64 || self.shared.phase() != Phase::Load {
                return None;
            }
            let made = self.make(place);
            let stream = self.queues.get_mut(&place)?;
            let number = stream.made;
            stream.made += 1;
            stream.pending.push_back(PendingBatch {
                made,
                number,
                pipeline: None,
                sent: 0,
                overtakes: false,
                is_unsure: false,
                may_be_in_log: false,
            });
        }
        let stream = self.queues.get_mut(&place)?;
        let next = unsent.unwrap_or(stream.pending.len() - 1);
        stream.sent += 1;
        let overtakes = stream.pending.range(..next).any(|earlier| earlier.pipeline != Some(pipeline));
        let pending = &mut stream.pending[next];
        (pending.pipeline, pending.sent, pending.overtakes) = (Some(pipeline), stream.sent, overtakes);
        Some((pending.made.key, pending.made.bytes.clone()))
    }

    fn make(&mut self, place: TopicIdPartition) -> BuiltBatch {
        let (topic, partition) = place;
        let stream = self.queues.get_mut(&place).expect("the caller has it");
        let key = BatchKey {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            sequence: stream.next_sequence,
        };
        let shared = &self.shared;
        let is_keyed = shared.checker().topic(topic).delete_retention.is_some();
        let (now_ms, marks) = (self.env.clock.wall_ms(), || shared.next_mark());
        let made = match is_keyed {
            true => make_keyed(&mut self.chance, key, now_ms, self.plan.keys.clone(), marks),
            false => make(&mut self.chance, key, now_ms, marks),
        };
        stream.next_sequence = sequence_after(key.sequence, made.records);
        if stream.next_sequence < key.sequence {
            shared.met("producer: sequence wrapped");
        }
        shared.checker().sent(topic, partition, &made, shared.now());
        made
    }

    /// Picks an acknowledged batch to send again, from a partition whose producer state cannot have been lost.
    pub fn pick_answered(&mut self, pipeline: usize) -> Option<(TopicIdPartition, Duplicate)> {
        let is_repeatable = |place: TopicIdPartition, stream: &PartitionQueue| {
            let mut checker = self.shared.checker();
            let topic = checker.topic(place.0);
            let is_sure = !topic.was_relaxed && topic.delete_retention.is_none() && topic.deletion == Deletion::No;
            is_sure && stream.pending.is_empty() && !stream.answered.is_empty()
        };
        let queues = self.queues.iter().filter(|(place, stream)| is_repeatable(**place, stream));
        let places = queues.map(|(place, _)| *place).filter(|place| self.leaders.of(*place) == Some(pipeline));
        let places: Vec<TopicIdPartition> = places.collect();
        if places.is_empty() {
            return None;
        }
        let place = *self.chance.pick(&places);
        let PartitionQueue { answered, made, .. } = &self.queues[&place];
        let (number, BuiltBatch { key, bytes, .. }) = &answered[self.chance.index(answered.len())];
        let is_remembered = made - number <= BATCHES_IN_FLIGHT_MAX as u64;
        Some((place, Duplicate { key: *key, bytes: bytes.clone(), is_remembered }))
    }
}

impl PartitionQueue {
    /// Whether the broker must have had all earlier batches when it got this one.
    pub fn is_first(&self, key: BatchKey) -> bool {
        self.pending.front().is_some_and(|pending| pending.made.key == key && !pending.overtakes)
    }

    /// Records an error that leaves open whether the batch was appended. Later batches may then still succeed.
    pub fn is_unsure(&mut self, key: BatchKey) {
        let pending = self.pending.iter_mut().find(|pending| pending.made.key == key);
        pending.into_iter().for_each(|pending| (pending.is_unsure, pending.may_be_in_log) = (true, true));
    }

    /// Records that the batch was rejected before deduplication. If an earlier attempt appended it, later batches may
    /// succeed.
    pub fn is_refused(&mut self, key: BatchKey) {
        let pending = self.pending.iter_mut().find(|pending| pending.made.key == key);
        pending.into_iter().for_each(|pending| pending.is_unsure = pending.may_be_in_log);
    }

    /// Records that the batch was acknowledged. Returns false if an earlier batch, sent before it on the same pipeline,
    /// was not.
    pub fn is_answered(&mut self, pipeline: usize, key: BatchKey) -> bool {
        let Some(own) = self.pending.iter().position(|pending| pending.made.key == key) else { return false };
        let waits = |place: &usize| self.pending[*place].pipeline == Some(pipeline) && !self.pending[*place].is_unsure;
        let first = (0..=own).filter(waits).min_by_key(|place| self.pending[*place].sent);
        let Some(first) = first.filter(|first| *first == own) else { return false };
        self.known_to = Some(pipeline);
        self.waits_for_first = false;
        self.answered.extend(self.pending.remove(first).map(|pending| (pending.number, pending.made)));
        if self.answered.len() > 2 * BATCHES_IN_FLIGHT_MAX {
            self.answered.pop_front();
        }
        true
    }

    fn return_from(&mut self, pipeline: usize) {
        for pending in &mut self.pending {
            if pending.pipeline.take_if(|on_its_way| *on_its_way == pipeline).is_some() {
                pending.is_unsure = false;
            }
        }
    }

    fn may_send(&self, pipeline: usize) -> bool {
        let mut pipelines = self.pending.iter().filter_map(|pending| pending.pipeline);
        let is_elsewhere = |on_its_way: usize| on_its_way != pipeline;
        if self.known_to == Some(pipeline) {
            return !self.waits_for_first || !pipelines.any(is_elsewhere);
        }
        // After an acknowledgement, a new leader knows the producer from its log. As in Kafka's clients, the next batch
        // may then be sent while earlier ones are still in flight to the old leader.
        let is_in_log = !self.answered.is_empty() && !self.waits_for_first;
        pipelines.all(|on_its_way| is_elsewhere(on_its_way) && is_in_log)
    }
}
