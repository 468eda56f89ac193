//! An idempotent producer with several requests in flight. Like Kafka's clients, it retries the same batches in the
//! same order until each is acknowledged. It has one pipeline to each broker, and after a leader change unacknowledged
//! batches move to another pipeline.
mod accumulator;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::produce_response::ProduceResponse;
use protocol::{ErrorCode, Records, Uuid};

use self::accumulator::{Accumulator, NextStep};
use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::leader_cache::LeaderCache;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::invariant_checks::partition_snapshots::TopicIdPartition;
use crate::invariant_checks::record_invariants::{BatchKey, Deletion};

pub const PRODUCE_VERSIONS: [i16; 2] = [12, 13];
const INIT_PRODUCER_ID_VERSION: i16 = 4;
/// The probability that the producer, between two requests, resends a batch that is already acknowledged.
const REPEAT_PROBABILITY: f64 = 0.03;
/// The reconnect backoff in a cluster, where one broker may be down for a long time.
const RECONNECT_MS: Range<u64> = 20..100;

pub struct ProducerPlan {
    pub topics: Vec<String>,
    pub acks: i16,
    /// The maximum number of requests in flight to each broker.
    pub depth: usize,
    /// The probability that the producer pauses between two requests.
    pub pause_probability: f64,
    pub pause_max: Duration,
    /// The Produce version: 12 uses topic names, and 13 uses topic ids.
    pub version: i16,
    /// The keys in compacted topics that only this producer writes.
    pub keys: Range<u64>,
}

/// The part of a producer that sends to one broker, over one connection.
pub struct Pipeline {
    env: Env,
    shared: ClientContext,
    plan: Arc<ProducerPlan>,
    leaders: LeaderCache,
    broker: usize,
    queues: Arc<Mutex<Accumulator>>,
    in_flight: VecDeque<Vec<(Uuid, usize, BatchKey)>>,
}

/// Creates a producer as one pipeline for each broker. The pipelines must run concurrently.
pub fn pipelines(
    env: &Env,
    shared: &ClientContext,
    chance: SeededRng,
    plan: ProducerPlan,
) -> impl Iterator<Item = Pipeline> + use<> {
    let (env, shared, plan) = (env.clone(), shared.clone(), Arc::new(plan));
    let brokers = shared.addresses.len();
    let leaders = LeaderCache::new(brokers);
    let queues =
        Arc::new(Mutex::new(Accumulator::new(env.clone(), shared.clone(), leaders.clone(), plan.clone(), chance)));
    (0..brokers).map(move |broker| Pipeline {
        env: env.clone(),
        shared: shared.clone(),
        plan: plan.clone(),
        leaders: leaders.clone(),
        broker,
        queues: queues.clone(),
        in_flight: VecDeque::new(),
    })
}

impl Pipeline {
    fn queues(&self) -> MutexGuard<'_, Accumulator> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub async fn run(mut self) {
        self.shared.client_began();
        while !self.is_done() {
            // After any connection error, the next connection retries the unacknowledged batches.
            let _ = self.connected().await;
            self.leaders.mark_stale();
            self.in_flight.clear();
            self.queues().lost_connection(self.broker);
            // With a single broker the producer often reconnects at once, so that retries arrive before the originals
            // are durable.
            let pause = {
                let chance = &mut self.queues().chance;
                Duration::from_micros(match chance.happens(0.7) {
                    _ if self.shared.addresses.len() > 1 => chance.in_range(RECONNECT_MS) * 1_000,
                    true => chance.in_range(0..50),
                    false => chance.in_range(200..20_000),
                })
            };
            self.sleep(pause).await;
        }
        self.shared.client_ended();
    }

    fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send + use<> {
        self.env.clock.sleep_until(self.env.clock.now() + span)
    }

    fn is_done(&self) -> bool {
        match self.shared.phase() {
            Phase::Load => false,
            Phase::Drain => self.queues().are_all_answered(),
            Phase::Over => true,
        }
    }

    async fn connected(&mut self) -> Result<(), ConnectionError> {
        let mut wire = BrokerConnection::connect(&self.env, self.shared.addresses[self.broker]).await?;
        let generation = self.shared.checker().generation();
        if !self.queues().has_id() {
            self.begin(&mut wire).await?;
        }
        let mut next = NextStep::Continue;
        while !self.is_done() {
            if wire.in_flight() == 0 {
                self.shared.quiet().await;
                if self.leaders.needs_refresh(self.shared.now()) {
                    self.leaders.ask(&mut wire, &self.shared).await?;
                }
                if next == NextStep::Continue && self.queues().chance.happens(REPEAT_PROBABILITY) {
                    self.repeat(&mut wire, generation).await?;
                }
            }
            match next {
                NextStep::Continue if self.may_send(&wire) && self.send(&mut wire).await? => {
                    let pause = self.queues().pause();
                    if let Some(pause) = pause {
                        self.sleep(pause).await;
                    }
                    continue;
                }
                NextStep::Resend if wire.in_flight() == 0 => {
                    let pause = self.queues().send_again(self.broker);
                    self.sleep(pause).await;
                    next = NextStep::Continue;
                    continue;
                }
                NextStep::Reinitialize if wire.in_flight() == 0 => {
                    while !self.queues().forget_all(self.broker) {
                        self.sleep(Duration::from_millis(1)).await; // Wait for the other pipelines' responses.
                    }
                    self.shared.met("producer: restarted");
                    self.begin(&mut wire).await?;
                    next = NextStep::Continue;
                    continue;
                }
                _ => {}
            }
            if wire.in_flight() == 0 {
                // There is no topic to produce to at the moment.
                self.sleep(Duration::from_millis(5)).await;
                continue;
            }
            let version = self.plan.version;
            let response = wire.receive::<ProduceRequest>(version).await?;
            let request = self.in_flight.pop_front().expect("one for each in flight");
            next = next.max(self.answered(&request, &response, generation));
        }
        Ok(())
    }

    /// Whether another request may be sent. Before a metadata refresh, the pipeline waits for all its responses.
    fn may_send(&self, wire: &BrokerConnection) -> bool {
        wire.in_flight() < self.plan.depth && !self.leaders.needs_refresh(self.shared.now())
    }

    /// Sends InitProducerId, unless another pipeline is already doing so.
    async fn begin(&mut self, wire: &mut BrokerConnection) -> Result<(), ConnectionError> {
        if !self.queues().begins() {
            return Ok(());
        }
        let id = self.ask_for_id(wire).await;
        self.queues().has_begun(id.as_ref().ok().copied());
        id.map(drop)
    }

    async fn ask_for_id(&mut self, wire: &mut BrokerConnection) -> Result<(i64, i16), ConnectionError> {
        loop {
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            let response = wire.call(&request, INIT_PRODUCER_ID_VERSION).await?;
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::None) => {
                    self.shared.checker().producer_began(response.producer_id);
                    return Ok((response.producer_id, response.producer_epoch));
                }
                Some(error) if error.is_retriable() => self.sleep(Duration::from_millis(5)).await,
                other => panic!("InitProducerId: {other:?}"),
            }
        }
    }

    /// Resends an acknowledged batch, like a delayed duplicate. One of the last five batches must get its original
    /// offset, and an older one must be rejected.
    async fn repeat(&mut self, wire: &mut BrokerConnection, generation: usize) -> Result<(), ConnectionError> {
        let Some(((topic, partition), again)) = self.queues().pick_answered(self.broker) else { return Ok(()) };
        let key = again.key;
        let mut request = ProduceRequest { acks: self.plan.acks, timeout_ms: 2_000, ..Default::default() };
        self.put_in(&mut request, (topic, partition), again.bytes);
        let response = wire.call(&request, self.plan.version).await?;
        let answer = &response.responses[0].partition_responses[0];
        let error = ErrorCode::from_code(answer.error_code).expect("a known error code");
        let place = self.shared.checker().place(topic, partition);
        match error {
            ErrorCode::None => {
                assert!(again.is_remembered, "{place}: {key} was resent after more than five others, and was accepted");
                self.shared.met("response: the offset of a batch that came again");
                let heard = self.shared.receipt(generation);
                self.shared.checker().acknowledged_again(topic, partition, key, answer.base_offset, heard);
            }
            ErrorCode::OutOfOrderSequenceNumber => {
                assert!(!again.is_remembered, "{place}: {key} was resent as one of the last five, and was rejected");
                self.shared.met("response: out of order, to a batch that came again late");
            }
            ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId => {}
            error if error.is_retriable() => {}
            error => panic!("{place}: {key} was resent, and got {error}"),
        }
        Ok(())
    }

    async fn send(&mut self, wire: &mut BrokerConnection) -> Result<bool, ConnectionError> {
        if self.shared.is_quiet() {
            return Ok(false); // The clients are idle, so send nothing.
        }
        let mut request = ProduceRequest { acks: self.plan.acks, timeout_ms: 2_000, ..Default::default() };
        let mut parts = Vec::new();
        let chosen = self.queues().choose(self.broker);
        for (topic, partition) in chosen {
            let Some((key, bytes)) = self.queues().next_batch(self.broker, (topic, partition)) else { continue };
            parts.push((topic, partition, key));
            self.put_in(&mut request, (topic, partition), bytes);
        }
        if parts.is_empty() {
            return Ok(false);
        }
        wire.send(&request, self.plan.version).await?;
        self.in_flight.push_back(parts);
        Ok(true)
    }

    fn put_in(&self, request: &mut ProduceRequest, (topic, partition): TopicIdPartition, bytes: bytes::Bytes) {
        let records = Some(Records::InMemory(bytes));
        let data = PartitionProduceData { index: partition as i32, records, ..Default::default() };
        match request.topic_data.iter_mut().find(|data| data.topic_id == topic) {
            Some(of_topic) => of_topic.partition_data.push(data),
            None => {
                let name = self.shared.checker().topic(topic).name.to_string();
                let partition_data = vec![data];
                request.topic_data.push(TopicProduceData {
                    name,
                    topic_id: topic,
                    partition_data,
                    ..Default::default()
                });
            }
        }
    }

    fn answered(
        &mut self,
        request: &[(Uuid, usize, BatchKey)],
        response: &ProduceResponse,
        generation: usize,
    ) -> NextStep {
        let mut next = NextStep::Continue;
        for (topic, partition, key) in request {
            let name = self.shared.checker().topic(*topic).name.clone();
            let mut answers = response.responses.iter().filter(|answer| match self.plan.version {
                13.. => answer.topic_id == *topic,
                _ => *answer.name == *name,
            });
            let answer = answers
                .find_map(|answer| answer.partition_responses.iter().find(|answer| answer.index == *partition as i32));
            let answer = answer.unwrap_or_else(|| panic!("no response for {name}-{partition}: {response:?}"));
            let error = ErrorCode::from_code(answer.error_code).expect("a known error code");
            let leader = &answer.current_leader;
            if error != ErrorCode::None {
                tracing::debug!(%key, topic = %name, partition, broker = self.broker + 1, ?error, "a produce has failed");
            }
            match error {
                ErrorCode::NotLeaderOrFollower if leader.leader_id >= 0 => {
                    self.leaders.update_leader((*topic, *partition), leader.leader_id, leader.leader_epoch);
                }
                error if error.is_retriable() => self.leaders.mark_stale(),
                _ => {}
            }
            next = next.max(self.handle_partition_response(
                (*topic, *partition),
                *key,
                error,
                answer.base_offset,
                generation,
            ));
        }
        next
    }

    fn handle_partition_response(
        &mut self,
        place: TopicIdPartition,
        key: BatchKey,
        error: ErrorCode,
        offset: i64,
        generation: usize,
    ) -> NextStep {
        let (topic, partition) = place;
        let mut queues = self.queues();
        let Some(stream) = queues.of(place) else { return NextStep::Continue }; // The topic has been deleted.
        if stream.is_given_up {
            // The broker has lost batches of this partition, so the producer needs a new producer id.
            return NextStep::Reinitialize;
        }
        let is_first = stream.is_first(key);
        let was_relaxed = self.shared.checker().topic(topic).was_relaxed;
        match error {
            ErrorCode::KafkaStorageError => self.shared.met("response: kafka storage error to a produce"),
            ErrorCode::OutOfOrderSequenceNumber => self.shared.met("response: out of order sequence number"),
            _ => {}
        }
        match error {
            ErrorCode::None => {
                assert!(
                    stream.is_answered(self.broker, key),
                    "{}: {key} was acknowledged before an earlier one",
                    self.shared.checker().place(topic, partition)
                );
                let heard = self.shared.receipt(generation);
                self.shared.checker().acknowledged(topic, partition, key, offset, heard);
                NextStep::Continue
            }
            ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId => {
                let deleted = self.shared.checker().topic(topic).deletion != Deletion::No;
                if deleted {
                    queues.drop_queue(place);
                    NextStep::Continue
                } else {
                    NextStep::Resend // A broker that has just started may not know the topic yet.
                }
            }
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId if !is_first => {
                stream.waits_for_first = true;
                NextStep::Resend
            }
            ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId if was_relaxed => {
                stream.is_given_up = true;
                NextStep::Reinitialize
            }
            ErrorCode::NotEnoughReplicas => {
                stream.is_refused(key);
                NextStep::Resend
            }
            error if error.is_retriable() => {
                stream.is_unsure(key);
                NextStep::Resend
            }
            error => panic!("{}: {key} got {error}", self.shared.checker().place(topic, partition)),
        }
    }
}
