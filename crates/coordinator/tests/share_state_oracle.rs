//! Differential tests against Kafka 4.4's share coordinator: random scenarios run through Kafka's classes and through
//! ours. After every event, both must have returned the same response and written the same bytes to the log.
//!
//! The test needs a JDK and Maven. Without them it prints `not run: reason`, and fails if `OTTLA_TEST_COMPLETE` is 1.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::share_state::{ShareKey, ShareStateRequest, ShareStateResponse, StateOperation};
use protocol::{ErrorCode, Message, Uuid};
use record::Offset;

use crate::kafka_process::Kafka;
use crate::support::rng::SplitMix64;
use crate::support::share_coordinator::{self, INTERVAL, TestShard, write};

const SCENARIOS: u64 = 60;
const EVENTS_PER_SCENARIO: usize = 300;
const GROUPS: [&str; 2] = ["g", "h:1"];

#[test]
fn share_states_behave_as_in_kafka() {
    let Some(mut kafka) = Kafka::start("KafkaShareStates.java") else { return };
    let mut coverage: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for seed in 0..SCENARIOS {
        let mut scenario = Scenario::begin(seed, &mut kafka);
        for _ in 0..EVENTS_PER_SCENARIO {
            scenario.event(&mut kafka, &mut coverage);
        }
    }
    println!("{coverage:?}");
    for expected in [
        ("Initialize", "FENCED_STATE_EPOCH"),
        ("Initialize", "INVALID_REQUEST"),
        ("Initialize", "UNKNOWN_TOPIC_OR_PARTITION"),
        ("Read", "FENCED_LEADER_EPOCH"),
        ("Read", "INVALID_REQUEST"),
        ("Read", "NONE"),
        ("ReadSummary", "NONE"),
        ("Write", "FENCED_LEADER_EPOCH"),
        ("Write", "FENCED_STATE_EPOCH"),
        ("Write", "INVALID_REQUEST"),
        ("Write", "NONE"),
        ("Delete", "NONE"),
        ("Delete", "UNKNOWN_TOPIC_OR_PARTITION"),
    ] {
        assert!(coverage.get(&expected).is_some_and(|count| *count >= 10), "hardly any {expected:?}");
    }
}

struct Scenario {
    seed: u64,
    rng: SplitMix64,
    ours: TestShard,
    compared: usize,
    events: Vec<String>,
}

impl Scenario {
    fn begin(seed: u64, kafka: &mut Kafka) -> Scenario {
        let updates_per_snapshot = [0, 1, 3, 500][seed as usize % 4];
        kafka.begin(&format!("share.coordinator.snapshot.update.records.per.snapshot={updates_per_snapshot}\n"));
        Scenario {
            seed,
            rng: SplitMix64(seed),
            ours: TestShard::new(updates_per_snapshot),
            compared: 0,
            events: Vec::new(),
        }
    }

    fn event(&mut self, kafka: &mut Kafka, coverage: &mut BTreeMap<(&'static str, &'static str), usize>) {
        match self.rng.below(40) {
            0 => {
                self.events.push("restart".to_owned());
                self.ours.fail_over();
                kafka.load();
            }
            1 => {
                self.events.push("an interval passes".to_owned());
                let ours = self.ours.advance(INTERVAL).expect("pruning is due");
                let theirs = kafka.advance(INTERVAL.as_millis() as i64);
                let needed_from = i64::from_be_bytes(theirs.answers[0].1[..].try_into().expect("a number"));
                // We may prune further, since after a deletion Kafka updates its offset only at the next snapshot.
                assert!(ours.0 >= needed_from, "{}\nKafka prunes to {needed_from}, we to {ours}", self.history());
                self.compare_records(theirs.records);
            }
            2 => {
                let topic = self.topic();
                self.events.push(format!("topic {topic} deleted"));
                self.ours.shard.topics_deleted(&mut self.ours.log, &[topic], self.ours.now);
                self.ours.commit();
                let theirs = kafka.topic_deleted("", topic.0);
                self.compare_records(theirs.records);
            }
            _ => self.request(kafka, coverage),
        }
    }

    fn request(&mut self, kafka: &mut Kafka, coverage: &mut BTreeMap<(&'static str, &'static str), usize>) {
        let share = ShareKey {
            group_id: GROUPS[self.rng.below(2)].into(),
            topic_id: self.topic(),
            partition: if self.rng.below(20) == 0 { self.rng.below(4) as i32 - 1 } else { self.rng.below(2) as i32 },
        };
        let is_known = share.topic_id.0[0] < 8 && share.partition < 2;
        let (name, operation) = self.operation();
        let request = ShareStateRequest { share, is_known, operation };
        self.events.push(format!("{request:?}"));
        let (key, version, body) = requests::encode(&request);
        let answer = self.ours.request(&request);
        let theirs = kafka.request(key.code(), version, "", &body);
        let theirs_said = requests::decode(&request, version, &theirs.answers[0].1);
        let ours_said = requests::parts(answer);
        assert!(ours_said == theirs_said, "{}\nKafka says {theirs_said:?}\nand we say {ours_said:?}", self.history());
        let error = ErrorCode::from_code(ours_said.0).expect("a code of Kafka's").name();
        *coverage.entry((name, error)).or_default() += 1;
        self.compare_records(theirs.records);
    }

    fn operation(&mut self) -> (&'static str, StateOperation) {
        let epoch = |scenario: &mut Scenario| scenario.rng.below(9) as i32 / 2 - i32::from(scenario.rng.below(30) == 0);
        match self.rng.below(20) {
            0..3 => {
                let start_offset = Some(Offset(self.rng.below(9) as i64 - 1));
                ("Initialize", StateOperation::Initialize { state_epoch: epoch(self), start_offset })
            }
            3..6 => ("Read", StateOperation::Read { leader_epoch: epoch(self) }),
            6..8 => ("ReadSummary", StateOperation::ReadSummary),
            8 => ("Delete", StateOperation::Delete),
            _ => {
                let count = self.rng.below(4);
                let batches: Vec<_> = (0..count)
                    .map(|_| {
                        let first = self.rng.below(30) as i64;
                        let last = first + self.rng.below(8) as i64;
                        (first, last, [0, 2, 4][self.rng.below(3)], 1 + self.rng.below(3) as i16)
                    })
                    .collect();
                let (start, complete) = (self.rng.below(20) as i64 - 1, self.rng.below(6) as i32 - 1);
                let epochs = (epoch(self) + 1, epoch(self) + 1);
                ("Write", StateOperation::Write(write(epochs, start, complete, &batches)))
            }
        }
    }

    /// Picks one of two existing topics, or rarely an unknown one.
    fn topic(&mut self) -> Uuid {
        Uuid([[1, 2, 9][if self.rng.below(12) == 0 { 2 } else { self.rng.below(2) }]; 16])
    }

    fn compare_records(&mut self, theirs: Vec<(Vec<u8>, Option<Vec<u8>>)>) {
        // Compare as sets, because Kafka writes in hash map order.
        let ours: BTreeSet<_> = self.ours.log.records[self.compared..].iter().cloned().collect();
        self.compared = self.ours.log.records.len();
        let theirs: BTreeSet<_> = theirs.into_iter().collect();
        assert!(ours == theirs, "{}\nKafka writes {theirs:02x?}\nand we write {ours:02x?}", self.history());
    }

    fn history(&self) -> String {
        let from = self.events.len().saturating_sub(30);
        format!("seed {}\n{}", self.seed, self.events[from..].join("\n"))
    }
}

/// Encodes requests for Kafka, and converts the responses of both coordinators to comparable tuples.
mod requests {
    use protocol::delete_share_group_state_request::{self as delete, DeleteShareGroupStateRequest, DeleteStateData};
    use protocol::delete_share_group_state_response::DeleteShareGroupStateResponse;
    use protocol::initialize_share_group_state_request::{
        self as initialize, InitializeShareGroupStateRequest, InitializeStateData,
    };
    use protocol::initialize_share_group_state_response::InitializeShareGroupStateResponse;
    use protocol::read_share_group_state_request::{self as read, ReadShareGroupStateRequest, ReadStateData};
    use protocol::read_share_group_state_response::ReadShareGroupStateResponse;
    use protocol::read_share_group_state_summary_request::{
        self as summary, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
    };
    use protocol::read_share_group_state_summary_response::ReadShareGroupStateSummaryResponse;
    use protocol::write_share_group_state_request::{self as write, WriteShareGroupStateRequest, WriteStateData};
    use protocol::write_share_group_state_response::WriteShareGroupStateResponse;
    use protocol::{ApiKey, Request as _};

    use super::*;

    /// A response as its error code, its numeric fields and its state batches.
    pub type ResponseTuple = (i16, Vec<i64>, Vec<(i64, i64, i8, i16)>);

    macro_rules! body {
        ($request:expr, $message:ident, $topic:ident, $partition:expr) => {{
            let topic =
                $topic { topic_id: $request.share.topic_id, partitions: vec![$partition], ..Default::default() };
            let group_id = $request.share.group_id.to_string();
            let message = $message { group_id, topics: vec![topic], ..Default::default() };
            let (version, mut body) = (*$message::VERSIONS.end(), Vec::new());
            message.encode(version, &mut body).expect("it can be written");
            ($message::KEY, version, body)
        }};
    }

    pub fn encode(request: &ShareStateRequest) -> (ApiKey, i16, Vec<u8>) {
        let partition = request.share.partition;
        match &request.operation {
            StateOperation::Delete => body!(
                request,
                DeleteShareGroupStateRequest,
                DeleteStateData,
                delete::PartitionData { partition, ..Default::default() }
            ),
            StateOperation::Initialize { state_epoch, start_offset } => body!(
                request,
                InitializeShareGroupStateRequest,
                InitializeStateData,
                initialize::PartitionData {
                    partition,
                    state_epoch: *state_epoch,
                    start_offset: start_offset.map_or(-1, |offset| offset.0),
                    ..Default::default()
                }
            ),
            StateOperation::Read { leader_epoch } => body!(
                request,
                ReadShareGroupStateRequest,
                ReadStateData,
                read::PartitionData { partition, leader_epoch: *leader_epoch, ..Default::default() }
            ),
            StateOperation::ReadSummary => body!(
                request,
                ReadShareGroupStateSummaryRequest,
                ReadStateSummaryData,
                summary::PartitionData { partition, ..Default::default() }
            ),
            StateOperation::Write(state) => {
                let batch = |batch: &coordinator::share_state::StateBatch| write::StateBatch {
                    first_offset: batch.first_offset.0,
                    last_offset: batch.last_offset.0,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Default::default()
                };
                body!(
                    request,
                    WriteShareGroupStateRequest,
                    WriteStateData,
                    write::PartitionData {
                        partition,
                        state_epoch: state.state_epoch,
                        leader_epoch: state.leader_epoch,
                        start_offset: state.start_offset.0,
                        delivery_complete_count: state.delivery_complete_count,
                        state_batches: state.batches.iter().map(batch).collect(),
                        ..Default::default()
                    }
                )
            }
        }
    }

    macro_rules! result {
        ($message:ident, $version:expr, $bytes:expr) => {{
            let answer = $message::decode($version, $bytes).expect("Kafka's response can be decoded");
            answer.results[0].partitions[0].clone()
        }};
    }

    pub fn decode(request: &ShareStateRequest, version: i16, bytes: &[u8]) -> ResponseTuple {
        let nothing = |error_code| (error_code, Vec::new(), Vec::new());
        match &request.operation {
            StateOperation::Delete => nothing(result!(DeleteShareGroupStateResponse, version, bytes).error_code),
            StateOperation::Initialize { .. } => {
                nothing(result!(InitializeShareGroupStateResponse, version, bytes).error_code)
            }
            StateOperation::Write(_) => nothing(result!(WriteShareGroupStateResponse, version, bytes).error_code),
            StateOperation::Read { .. } => {
                let result = result!(ReadShareGroupStateResponse, version, bytes);
                if result.error_code != 0 {
                    return nothing(result.error_code);
                }
                let batches = result
                    .state_batches
                    .iter()
                    .map(|batch| (batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count));
                (0, vec![result.state_epoch.into(), result.start_offset], batches.collect())
            }
            StateOperation::ReadSummary => {
                let result = result!(ReadShareGroupStateSummaryResponse, version, bytes);
                if result.error_code != 0 {
                    return nothing(result.error_code);
                }
                let (state_epoch, leader_epoch) = (result.state_epoch.into(), result.leader_epoch.into());
                let numbers =
                    vec![state_epoch, leader_epoch, result.start_offset, result.delivery_complete_count.into()];
                (0, numbers, Vec::new())
            }
        }
    }

    pub fn parts(answer: ShareStateResponse) -> ResponseTuple {
        let error_code = answer.error().map_or(0, |error| error.error_code().code());
        let start = |offset: Option<Offset>| offset.map_or(-1, |offset| offset.0);
        match answer {
            ShareStateResponse::Read(Ok(state)) => {
                let (state_epoch, _, batches) = share_coordinator::parts(&state);
                (0, vec![state_epoch.into(), start(state.start_offset)], batches)
            }
            ShareStateResponse::Summary(Ok(summary)) => {
                let (state_epoch, leader_epoch) = (summary.state_epoch.into(), summary.leader_epoch.into());
                let complete = summary.delivery_complete_count.into();
                (0, vec![state_epoch, leader_epoch, start(summary.start_offset), complete], Vec::new())
            }
            ShareStateResponse::Done(_) | ShareStateResponse::Read(Err(_)) | ShareStateResponse::Summary(Err(_)) => {
                (error_code, Vec::new(), Vec::new())
            }
        }
    }
}
