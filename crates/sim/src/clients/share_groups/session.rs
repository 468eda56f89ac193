//! The share sessions of a member, one with each leader of its partitions. The member fetches records, and acknowledges
//! them as an application would.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use protocol::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest};
use protocol::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest};
use protocol::share_fetch_response::PartitionData;
use protocol::{ErrorCode, Records};
use record::{Batches, Decompressor};

use super::checker::{AcknowledgeType, Delivery, Exchange, LeaderEpochRange, SessionId};
use super::member::Member;
use super::{GROUPS, ShareGroupContext};
use crate::clients::connection::ConnectionError;
use crate::clients::retrying_client::{Destination, GivenUp};
use crate::clients::shared_client_state::Phase;

const FETCH_VERSION: i16 = 2;
const ACKNOWLEDGE_VERSION: i16 = 2;
/// The epoch that closes a share session. The response still reports the outcome of the request's acknowledgements.
const EPOCH_FINAL: i32 = -1;
/// A broker that was paused may handle a request until this long after its client has given up.
const BROKER_PAUSE_MAX: Duration = Duration::from_secs(6);
/// The acknowledge type that renews a record's acquisition lock.
const RENEW: i8 = 4;

pub struct OpenSession {
    pub session: SessionId,
    epoch: i32,
    /// The partitions in the share session, which are fetched until a request forgets them.
    partitions: BTreeSet<usize>,
    held: Vec<AcquiredRange>,
}

/// A range of records that were acquired together.
#[derive(Clone, Debug)]
struct AcquiredRange {
    partition: usize,
    offsets: Range<i64>,
    deliveries: i16,
}

/// The acknowledgements for one partition, in the order of their offsets.
struct PartitionAcknowledgements {
    partition: usize,
    parts: Vec<(AcquiredRange, Vec<AcknowledgeType>)>,
}

impl PartitionAcknowledgements {
    fn words(&self) -> Vec<(i64, AcknowledgeType)> {
        self.parts.iter().flat_map(|(held, words)| acknowledgements_of(held, words)).collect()
    }
}

/// Pairs each acquired offset with its acknowledge type. `words` has one type per record, or a single one for all.
fn acknowledgements_of(held: &AcquiredRange, words: &[AcknowledgeType]) -> Vec<(i64, AcknowledgeType)> {
    held.offsets.clone().zip(words.iter().copied().cycle()).collect()
}

fn code(word: AcknowledgeType) -> i8 {
    match word {
        AcknowledgeType::Accept => 1,
        AcknowledgeType::Release => 2,
        AcknowledgeType::Reject => 3,
    }
}

impl Member {
    /// Fetches from the leader of this partition, or acknowledges records from there. An error means a crash.
    pub async fn poll_partition(&mut self, partition: usize) -> Result<(), GivenUp> {
        let broker = match self.incarnation.leaders.get(&partition) {
            Some(broker) => *broker,
            None => self.calls.find(&Destination::Leader(partition)).await,
        };
        self.incarnation.leaders.insert(partition, broker);
        let is_open = self.incarnation.sessions.contains_key(&broker);
        let outcome = match self.chance.in_range(0..10) {
            0..2 if is_open => self.acknowledge(broker).await,
            2 if is_open => self.renew(broker).await,
            _ => self.fetch(broker).await,
        };
        match outcome {
            // A real broker may handle the request at any later time, and so close the member's next session.
            Err(ConnectionError::Timeout) if self.context.nodes.is_none() => return Err(GivenUp),
            Err(_) => self.lose(broker),
            Ok(()) => {}
        }
        Ok(())
    }

    fn lose(&mut self, broker: usize) {
        self.incarnation.reach.lost(broker);
        self.incarnation.leaders.retain(|_, leader| *leader != broker);
        if let Some(open) = self.incarnation.sessions.remove(&broker) {
            self.context.checker().ends_session(open.session);
        }
    }

    /// Chooses acknowledgements for some of the records that the member has acquired from this broker.
    fn choose_acknowledgements(&mut self, broker: usize) -> Vec<PartitionAcknowledgements> {
        let is_load = self.context.shared.phase() == Phase::Load;
        let Some(open) = self.incarnation.sessions.get_mut(&broker) else { return Vec::new() };
        let (mut kept, mut said) = (Vec::new(), BTreeMap::<usize, Vec<(AcquiredRange, Vec<AcknowledgeType>)>>::new());
        for held in std::mem::take(&mut open.held) {
            if is_load && self.chance.happens(0.2) {
                kept.push(held);
                continue;
            }
            let is_one_by_one = self.chance.happens(0.5);
            let mut word = || match self.chance.in_range(0..20) {
                0..3 if is_load => AcknowledgeType::Release,
                3 if is_load => AcknowledgeType::Reject,
                _ => AcknowledgeType::Accept,
            };
            let words = match is_one_by_one {
                true => held.offsets.clone().map(|_| word()).collect(),
                false => vec![word()],
            };
            said.entry(held.partition).or_default().push((held, words));
        }
        open.held = kept;
        let mut said: Vec<PartitionAcknowledgements> =
            said.into_iter().map(|(partition, parts)| PartitionAcknowledgements { partition, parts }).collect();
        for said in &mut said {
            said.parts.sort_by_key(|(held, _)| held.offsets.start);
            self.context.checker().acknowledgement_sent((self.group, said.partition), &said.words());
        }
        said
    }

    async fn acknowledge(&mut self, broker: usize) -> Result<(), ConnectionError> {
        let said = self.choose_acknowledgements(broker);
        if said.is_empty() {
            return Ok(());
        }
        let batch =
            |(held, words): &(AcquiredRange, Vec<AcknowledgeType>)| share_acknowledge_request::AcknowledgementBatch {
                first_offset: held.offsets.start,
                last_offset: held.offsets.end - 1,
                acknowledge_types: words.iter().map(|word| code(*word)).collect(),
                ..Default::default()
            };
        let partitions = said.iter().map(|said| AcknowledgePartition {
            partition_index: said.partition as i32,
            acknowledgement_batches: said.parts.iter().map(batch).collect(),
            ..Default::default()
        });
        let outcomes = self.send_acknowledge(broker, partitions.collect(), false).await?;
        for (said, exchange, error) in said.iter().filter_map(|said| {
            let (exchange, error) = *outcomes.get(&said.partition)?;
            Some((said, exchange, error))
        }) {
            self.handle_acknowledge_result(broker, said, exchange, error);
        }
        Ok(())
    }

    /// Renews the locks of all records that the member has acquired in one partition.
    async fn renew(&mut self, broker: usize) -> Result<(), ConnectionError> {
        let held = &self.incarnation.sessions[&broker].held;
        let Some(partition) = held.first().map(|held| held.partition) else { return Ok(()) };
        let mut held: Vec<AcquiredRange> = held.iter().filter(|held| held.partition == partition).cloned().collect();
        held.sort_by_key(|held| held.offsets.start);
        let batches = held.iter().map(|held| share_acknowledge_request::AcknowledgementBatch {
            first_offset: held.offsets.start,
            last_offset: held.offsets.end - 1,
            acknowledge_types: vec![RENEW],
            ..Default::default()
        });
        let asked = AcknowledgePartition {
            partition_index: partition as i32,
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        };
        let outcomes = self.send_acknowledge(broker, vec![asked], true).await?;
        if outcomes.get(&partition).is_some_and(|(_, error)| *error != ErrorCode::None) {
            self.forget(broker, partition);
        }
        Ok(())
    }

    async fn send_acknowledge(
        &mut self,
        broker: usize,
        partitions: Vec<AcknowledgePartition>,
        is_renew_ack: bool,
    ) -> Result<BTreeMap<usize, (Exchange, ErrorCode)>, ConnectionError> {
        let topic = AcknowledgeTopic { topic_id: self.context.topic, partitions, ..Default::default() };
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUPS[self.group].to_owned()),
            member_id: Some(self.incarnation.id.clone()),
            share_session_epoch: self.incarnation.sessions[&broker].epoch,
            is_renew_ack,
            topics: vec![topic],
            ..Default::default()
        };
        let asking = self.context.note_request(broker);
        let answer = self.incarnation.reach.to(broker).await?.call(&request, ACKNOWLEDGE_VERSION).await?;
        self.advance_session(broker, answer.error_code, asking.sent);
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let outcomes = partitions.map(|answer| {
            let partition = answer.partition_index as usize;
            (partition, (self.context.answered(&asking, partition), error_of(answer.error_code)))
        });
        Ok(outcomes.collect())
    }

    /// Advances the session epoch after a response. A session error is a bug, since any failure closes the connection.
    fn advance_session(&mut self, broker: usize, error_code: i16, sent: Instant) {
        let open = self.incarnation.sessions.get_mut(&broker).expect("it is open");
        let error = error_of(error_code);
        assert_eq!(
            error,
            ErrorCode::None,
            "{} of {}, session epoch {}",
            self.incarnation.id,
            GROUPS[self.group],
            open.epoch
        );
        open.epoch += 1;
        self.context.checker().session_alive(open.session, sent);
    }

    fn handle_acknowledge_result(
        &mut self,
        broker: usize,
        said: &PartitionAcknowledgements,
        exchange: Exchange,
        error: ErrorCode,
    ) {
        let share = (self.group, said.partition);
        let parts = &said.parts;
        tracing::debug!(member = self.incarnation.id, ?share, ?parts, %error, "a member's acknowledgements have a response");
        match error {
            ErrorCode::None => {
                for (held, words) in &said.parts {
                    self.context.checker().acknowledgement_accepted(
                        share,
                        &acknowledgements_of(held, words),
                        held.deliveries,
                        exchange,
                    );
                }
            }
            ErrorCode::InvalidRecordState => {
                self.context.checker().acknowledgement_rejected(share, &said.words());
                self.forget(broker, said.partition);
            }
            error if error.is_retriable() || error == ErrorCode::GroupIdNotFound => {
                // The acknowledgements may or may not have been persisted.
                self.incarnation.leaders.remove(&said.partition);
                self.forget(broker, said.partition);
            }
            error => panic!("{} of {}: an acknowledgement got {error}", self.incarnation.id, GROUPS[self.group]),
        }
    }

    fn forget(&mut self, broker: usize, partition: usize) {
        if let Some(open) = self.incarnation.sessions.get_mut(&broker) {
            open.held.retain(|held| held.partition != partition);
        }
    }

    async fn fetch(&mut self, broker: usize) -> Result<(), ConnectionError> {
        // Connect before looking up the share session, since a session belongs to one connection.
        self.incarnation.reach.to(broker).await?;
        let (context, sessions) = (&self.context, &mut self.incarnation.sessions);
        let epoch = sessions.entry(broker).or_insert_with(|| OpenSession::new(context)).epoch;
        let ends = epoch > 0 && self.chance.happens(0.02);
        let said =
            if epoch > 0 && self.chance.happens(0.7) { self.choose_acknowledgements(broker) } else { Vec::new() };
        let request = self.request(broker, ends, &said);
        let asking = self.context.note_request(broker);
        let answer = self.incarnation.reach.to(broker).await?.call(&request, FETCH_VERSION).await;
        let answer = answer.inspect_err(|error| {
            let until = match error {
                ConnectionError::Timeout if self.context.nodes.is_none() => Instant::NEVER,
                ConnectionError::Timeout => self.context.shared.now() + BROKER_PAUSE_MAX,
                _ => self.context.shared.now(),
            };
            let at_work = asking.sent..until;
            for partition in &self.incarnation.sessions[&broker].partitions {
                self.context.checker().fetch_unanswered((self.group, *partition), at_work.clone());
            }
        })?;
        self.advance_session(broker, answer.error_code, asking.sent);
        let lock = Duration::from_millis(answer.acquisition_lock_timeout_ms.max(0) as u64);
        for data in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            let partition = data.partition_index as usize;
            let exchange = self.context.answered(&asking, partition);
            if let Some(said) = said.iter().find(|said| said.partition == partition) {
                self.handle_acknowledge_result(broker, said, exchange, error_of(data.acknowledge_error_code));
            }
            match error_of(data.error_code) {
                ErrorCode::None => self.take(broker, data, exchange, lock),
                error if error.is_retriable() => {
                    self.incarnation.leaders.remove(&partition);
                }
                error => panic!("{} of {}: a fetch got {error}", self.incarnation.id, GROUPS[self.group]),
            }
        }
        if ends && let Some(open) = self.incarnation.sessions.remove(&broker) {
            self.context.checker().ends_session(open.session);
        }
        Ok(())
    }

    /// Builds a ShareFetch for all assigned partitions that this broker leads. A session's last request only
    /// acknowledges.
    fn request(&mut self, broker: usize, ends: bool, said: &[PartitionAcknowledgements]) -> ShareFetchRequest {
        let open = self.incarnation.sessions.get_mut(&broker).expect("it is open");
        let is_led = |partition: &usize| self.incarnation.leaders.get(partition) == Some(&broker);
        let wanted = self.incarnation.assigned.iter().copied().filter(|partition| !ends && is_led(partition));
        let wanted: BTreeSet<usize> = wanted.chain(said.iter().map(|said| said.partition)).collect();
        // Partitions with acquired records stay in the session, so that closing it releases those records.
        let is_held = |partition: &usize| open.held.iter().any(|held| held.partition == *partition);
        let forgotten: BTreeSet<usize> =
            open.partitions.difference(&wanted).copied().filter(|partition| !is_held(partition)).collect();
        open.partitions = open.partitions.union(&wanted).copied().filter(|known| !forgotten.contains(known)).collect();
        let batch = |(held, words): &(AcquiredRange, Vec<AcknowledgeType>)| share_fetch_request::AcknowledgementBatch {
            first_offset: held.offsets.start,
            last_offset: held.offsets.end - 1,
            acknowledge_types: words.iter().map(|word| code(*word)).collect(),
            ..Default::default()
        };
        let partitions = wanted.into_iter().map(|partition| {
            let said = said.iter().find(|said| said.partition == partition);
            FetchPartition {
                partition_index: partition as i32,
                acknowledgement_batches: said.map_or_else(Vec::new, |said| said.parts.iter().map(batch).collect()),
                ..Default::default()
            }
        });
        let topic_id = self.context.topic;
        let forgotten = ForgottenTopic {
            topic_id,
            partitions: forgotten.into_iter().map(|partition| partition as i32).collect(),
            ..Default::default()
        };
        ShareFetchRequest {
            group_id: Some(GROUPS[self.group].to_owned()),
            member_id: Some(self.incarnation.id.clone()),
            share_session_epoch: if ends { EPOCH_FINAL } else { open.epoch },
            max_wait_ms: self.chance.in_range(1..300) as i32,
            min_bytes: 1,
            max_bytes: *self.chance.pick(&[1_000, 1 << 20]),
            max_records: *self.chance.pick(&[5, 50, 500]),
            batch_size: *self.chance.pick(&[1, 10, 500]),
            share_acquire_mode: self.chance.index(2) as i8,
            topics: vec![FetchTopic { topic_id, partitions: partitions.collect(), ..Default::default() }],
            forgotten_topics_data: vec![forgotten],
            ..Default::default()
        }
    }

    /// Notes the records that the member has acquired.
    fn take(&mut self, broker: usize, data: &PartitionData, exchange: Exchange, lock: Duration) {
        let partition = data.partition_index as usize;
        let values = values_of(&data.records);
        let open = self.incarnation.sessions.get_mut(&broker).expect("it is open");
        for acquired in &data.acquired_records {
            let offsets = acquired.first_offset..acquired.last_offset + 1;
            let (member, deliveries) = (&self.incarnation.id, acquired.delivery_count);
            tracing::debug!(member, group = self.group, partition, ?offsets, deliveries, "a member is given records");
            let records = offsets.clone().map(|offset| {
                let value = values.get(&offset);
                (offset, *value.unwrap_or_else(|| panic!("{offset} of partition {partition} comes without its record")))
            });
            let records: Vec<(i64, u64)> = records.collect();
            let delivery = Delivery { session: open.session, exchange, deliveries: acquired.delivery_count, lock };
            self.context.checker().record_delivery((self.group, partition), &records, delivery);
            // The member may have acquired some of these records before, with locks that have since expired.
            open.held.retain(|held| {
                held.partition != partition || held.offsets.end <= offsets.start || offsets.end <= held.offsets.start
            });
            open.held.push(AcquiredRange { partition, offsets, deliveries: acquired.delivery_count });
        }
    }
}

impl OpenSession {
    fn new(context: &ShareGroupContext) -> Self {
        Self { session: context.checker().begins_session(), epoch: 0, partitions: BTreeSet::new(), held: Vec::new() }
    }
}

/// A request in flight, with the broker's leader epochs at the time it was sent.
pub struct SentRequest {
    pub broker: usize,
    pub sent: Instant,
    pub epochs: Vec<i32>,
}

impl SentRequest {
    pub fn answered(&self, partition: usize, received: Instant, most: i32) -> Exchange {
        let epochs = LeaderEpochRange { least: self.epochs[partition], most };
        Exchange { broker: self.broker, epochs, sent: self.sent, received }
    }
}

pub fn values_of(records: &Records) -> BTreeMap<i64, u64> {
    let Records::InMemory(bytes) = records else { return BTreeMap::new() };
    let mut values = BTreeMap::new();
    for batch in Batches::new(bytes).map_while(Result::ok) {
        let mut decompressor = Decompressor::default();
        let body = decompressor.body(&batch, 1 << 20).expect("a batch of ours");
        for record in record::Records::new(&batch, body).expect("a batch of ours") {
            let record = record.expect("a record of ours");
            let value = record.value.and_then(|value| value.try_into().ok()).expect("a value of ours");
            values.insert(record.offset.value(), u64::from_be_bytes(value));
        }
    }
    values
}

fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known error code")
}
