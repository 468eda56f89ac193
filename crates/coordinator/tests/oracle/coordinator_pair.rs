//! Drives Kafka's group coordinator and ours with the same events, and asserts that the results are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::{GroupConfig, GroupRecord, GroupRequest, GroupResponse, Responses};
use protocol::{ApiKey, ErrorCode, Message};

use crate::kafka_process::{Kafka, Outcome};
use crate::normalization::{api, comparable, outcome, sorted};
use crate::support::{self, TestShard, caller, formatting};

/// A request, both encoded for Kafka's coordinator and as a struct for ours.
pub type EncodedRequest = (ApiKey, i16, Vec<u8>, GroupRequest);

pub fn encode<M: Message>(request: &M, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    request.encode(version, &mut bytes).unwrap_or_else(|error| panic!("{error:?}: {request:?}"));
    bytes
}

#[derive(Default)]
pub struct Coverage {
    pub answers: BTreeMap<(&'static str, &'static str), usize>,
    pub records: usize,
}

impl Coverage {
    /// Prints how often each outcome was compared, and asserts that all `wanted` outcomes occurred.
    pub fn check(&self, wanted: &[(&'static str, &'static str)]) {
        println!("{} responses, {} records", self.answers.values().sum::<usize>(), self.records);
        for ((api, error), count) in &self.answers {
            println!("{count:6} {api} {error}");
        }
        for (api, error) in wanted {
            assert!(self.answers.contains_key(&(*api, *error)), "{api} {error} never came up");
        }
    }
}

pub struct CoordinatorPair {
    pub ours: TestShard,
    /// Whether to ignore the leader in records, since Kafka picks a downgraded group's leader by hash map order.
    pub any_leader: bool,
    /// Whether Kafka has thrown an unexpected exception, which ends the scenario. It does so when a member of a
    /// rebalancing classic group does not support the previous generation's protocol; our coordinator handles that.
    pub is_over: bool,
    seed: u64,
    request_count: usize,
    /// The API key and version of each pending request.
    open: BTreeMap<String, (ApiKey, i16)>,
    /// The requests that only our coordinator has responded to so far, with the error code.
    ours_alone: BTreeMap<String, i16>,
    /// The event history, which is printed when the results differ.
    events: Vec<String>,
}

impl CoordinatorPair {
    /// Starts both coordinators. `properties` for Kafka must be equivalent to `config`.
    pub fn begin(seed: u64, config: GroupConfig, properties: &str, kafka: &mut Kafka) -> CoordinatorPair {
        kafka.begin(properties);
        let (open, ours_alone) = (BTreeMap::new(), BTreeMap::new());
        CoordinatorPair {
            ours: TestShard::new(config),
            any_leader: false,
            is_over: false,
            seed,
            request_count: 0,
            open,
            ours_alone,
            events: Vec::new(),
        }
    }

    pub fn request(&mut self, asked: EncodedRequest, kafka: &mut Kafka, coverage: &mut Coverage) -> Vec<GroupResponse> {
        let (key, version, body, request) = asked;
        self.request_count += 1;
        let handle = format!("{}", self.request_count);
        self.log_event(formatting::shorten(&format!("{handle}: v{version} {request:?}")));
        self.open.insert(handle.clone(), (key, version));
        let answers = self.ours.request(&caller(version), request, &handle);
        let theirs = kafka.request(key.code(), version, &handle, &body);
        self.compare(answers, theirs, coverage)
    }

    pub fn advance(&mut self, milliseconds: i64, kafka: &mut Kafka, coverage: &mut Coverage) -> Vec<GroupResponse> {
        self.log_event(format!("advance {milliseconds}"));
        let answers = self.ours.advance(Duration::from_millis(milliseconds as u64));
        self.compare(answers, kafka.advance(milliseconds), coverage)
    }

    /// Reloads both coordinators from their logs. Pending requests fail with NOT_COORDINATOR.
    pub fn restart(&mut self, kafka: &mut Kafka, coverage: &mut Coverage) -> Vec<GroupResponse> {
        self.log_event("restart".to_owned());
        let unused = TestShard::new(GroupConfig::default()).shard;
        let mut answers = std::mem::replace(&mut self.ours.shard, unused).resign();
        answers.extend(self.ours.restart());
        self.compare(answers, kafka.load(), coverage)
    }

    /// Compares the responses and records of both coordinators. Returns the responses.
    pub fn compare(
        &mut self,
        answers: Responses<String>,
        theirs: Outcome,
        coverage: &mut Coverage,
    ) -> Vec<GroupResponse> {
        let mut ours: BTreeMap<String, GroupResponse> = answers.into_iter().collect();
        let mut answered = Vec::new();
        for (handle, bytes) in theirs.answers {
            let Some((key, version)) = self.open.remove(&handle) else {
                panic!(
                    "{}\nonly Kafka responds to {handle}; we did with {:?}",
                    self.history(),
                    self.ours_alone.get(&handle)
                );
            };
            let Some(answer) = ours.remove(&handle) else {
                panic!("{}\nonly Kafka responds to {handle}: {bytes:?}", self.history());
            };
            if key == ApiKey::ConsumerGroupHeartbeat && bytes[4..6] == [0xff; 2] {
                self.is_over = true;
                return answered;
            }
            answered.push(answer.clone());
            *coverage.answers.entry((api(&answer), outcome(&answer))).or_default() += 1;
            let (ours, theirs) = comparable(key, version, answer, &bytes);
            assert!(ours == theirs, "{}\nto {handle} Kafka says {theirs}\nand we say {ours}", self.history());
        }
        // Kafka drops a pending JoinGroup or SyncGroup if its member retries or is removed. We return an error.
        for (handle, answer) in ours {
            let code = support::error_code(&answer);
            let dropped = [ErrorCode::RebalanceInProgress.code(), ErrorCode::UnknownMemberId.code()].contains(&code)
                && matches!(answer, GroupResponse::JoinGroup(_) | GroupResponse::SyncGroup(_));
            assert!(dropped, "{}\nonly we respond to {handle}: {answer:?}", self.history());
            self.open.remove(&handle);
            self.ours_alone.insert(handle, code);
        }
        let ours = self.ours.log.appended.drain(..);
        let ours: Vec<GroupRecord> =
            ours.filter(|record| !matches!(record, GroupRecord::TransactionEnd { .. })).collect();
        coverage.records += ours.len();
        let comparable = |key, value| sorted(key, value, self.any_leader);
        let ours: BTreeSet<_> = ours.iter().map(|record| comparable(record.key(), record.value())).collect();
        let theirs = theirs.records.into_iter().filter(|(key, value)| !is_left_out(key, value.as_deref()));
        let theirs: BTreeSet<_> = theirs.map(|(key, value)| comparable(key, value)).collect();
        assert!(ours == theirs, "{}\nKafka writes {theirs:?}\nand we write {ours:?}", self.history());
        answered
    }

    pub fn log_event(&mut self, event: String) {
        self.events.push(event);
    }

    fn history(&self) -> String {
        let from = self.events.len().saturating_sub(40);
        format!("seed {}\n{}", self.seed, self.events[from..].join("\n"))
    }
}

/// Whether this is a tombstone for the subscription metadata of brokers before 4.1. Kafka writes one whenever it
/// deletes a group; Ottla never does.
fn is_left_out(key: &[u8], value: Option<&[u8]>) -> bool {
    const SUBSCRIPTION_METADATA: [u8; 2] = [0, 4];
    key.starts_with(&SUBSCRIPTION_METADATA) && value.is_none()
}
