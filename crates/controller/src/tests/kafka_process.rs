//! Runs Kafka's controller classes as a test oracle, through `tests/kafka/Judge.java`. They replay every record that we
//! write, and report how they would handle each request.
//!
//! This needs a JDK, and Maven if Kafka's jars are not in `target/cache` yet. Without them the test prints `not run:
//! reason`, and fails if `OTTLA_TEST_COMPLETE` is 1.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use bytes::Bytes;
use metadata::Image;
use protocol::{ErrorCode, Message, MetadataRecord, Request};
use record::{BrokerId, Offset};

use super::jars;
use super::kafka_differences::{self, Differences};
use crate::controller_state::{ControllerState, ELIGIBLE_LEADER_REPLICAS};

pub struct Kafka {
    java: Child,
    requests: BufWriter<ChildStdin>,
    responses: BufReader<ChildStdout>,
    /// The offset of the next record to replay in Kafka.
    next_offset: Offset,
    decided: Option<KafkaDecision>,
    /// How many results were compared, by request and error code.
    alike: BTreeMap<String, usize>,
    differences: Vec<String>,
    failures: usize,
    /// Whether Kafka has thrown an unexpected exception in the current scenario.
    has_failed: bool,
}

/// The response and the records that Kafka's controller produced.
#[derive(Debug)]
struct KafkaDecision {
    code: i16,
    response: Vec<u8>,
    records: Vec<MetadataRecord>,
}

pub struct OurDecision<'a, Q: Request> {
    pub request: &'a Q,
    pub response: &'a Q::Response,
    pub code: i16,
    pub before: &'a Image,
    pub after: &'a ControllerState,
}

/// Returns `None`, and prints the reason, if Java or Kafka's jars are missing.
pub fn start() -> Option<Kafka> {
    let jars = jars::jars("broker", "kafka-metadata")?;
    let class_path = format!("{}:{}/*", compile(&jars).display(), jars.display());
    let mut java = Command::new("java")
        .args([
            "-Xmx512m",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            &class_path,
            "org.apache.kafka.controller.Judge",
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("java was there a moment ago");
    let requests = BufWriter::new(java.stdin.take().expect("piped"));
    let responses = BufReader::new(java.stdout.take().expect("piped"));
    Some(Kafka {
        java,
        requests,
        responses,
        next_offset: Offset(0),
        decided: None,
        alike: BTreeMap::new(),
        differences: Vec::new(),
        failures: 0,
        has_failed: false,
    })
}

/// Compiles `Judge.java`, which must be in Kafka's own package, and returns the directory of its classes.
fn compile(jars: &Path) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let classes = root.join("../../target/tmp/controller-judge");
    std::fs::create_dir_all(&classes).expect("target can be written");
    let output = Command::new("javac")
        .args(["-nowarn", "-cp", &format!("{}/*", jars.display()), "-d"])
        .args([&classes, &root.join("tests/kafka/Judge.java")])
        .output()
        .expect("javac was there a moment ago");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    classes
}

impl Kafka {
    /// Starts a new cluster in Kafka with these bootstrap records.
    pub fn begin(&mut self, state: &ControllerState, records: &[Bytes]) {
        self.next_offset = Offset(state.next_offset.value() - records.len() as i64);
        self.has_failed = false;
        self.send(b"B");
        self.replay(records);
    }

    fn send(&mut self, bytes: &[u8]) {
        self.requests.write_all(bytes).expect("Java reads its requests");
    }

    fn send_sized(&mut self, bytes: &[u8]) {
        self.send(&(bytes.len() as u32).to_be_bytes());
        self.send(bytes);
    }

    fn send_place(&mut self, state: &ControllerState) {
        assert_eq!(self.next_offset, state.next_offset);
        self.send(&state.now.0.to_be_bytes());
        self.send(&state.next_offset.value().to_be_bytes());
    }

    /// Replays records in Kafka's controller, and asserts that it accepts them.
    pub fn replay(&mut self, records: &[Bytes]) {
        self.send(b"R");
        self.send(&self.next_offset.value().to_be_bytes());
        self.send(&(records.len() as u32).to_be_bytes());
        records.iter().for_each(|record| self.send_sized(record));
        self.requests.flush().expect("Java reads its requests");
        let fault = text(&mut self.responses);
        let read = || records.iter().map(|value| MetadataRecord::decode(value)).collect::<Vec<_>>();
        assert!(fault.is_empty(), "Kafka cannot replay this: {fault}: {:#?}", read());
        self.next_offset += records.len() as i64;
    }

    pub fn request<Q: Request>(&mut self, state: &ControllerState, request: &Q) {
        let version = *Q::VERSIONS.end();
        let mut bytes = Vec::new();
        request.encode(version, &mut bytes).expect("the newest version has every field");
        self.send(b"Q");
        self.send_place(state);
        self.send(&Q::KEY.code().to_be_bytes());
        self.send(&version.to_be_bytes());
        self.send_sized(&bytes);
        self.read_decision();
    }

    /// Runs a periodic task in Kafka's controller. `id` is the broker that the task concerns, if any.
    pub fn request_task(&mut self, state: &ControllerState, name: &str, id: Option<BrokerId>) {
        self.send(b"F");
        self.send_place(state);
        self.send_sized(name.as_bytes());
        self.send(&id.map_or(-1, |id| id.value()).to_be_bytes());
        self.read_decision();
    }

    fn read_decision(&mut self) {
        self.requests.flush().expect("Java reads its requests");
        let code = number(&mut self.responses) as u32 as i32 as i16;
        let response = sized(&mut self.responses);
        let count = number(&mut self.responses);
        let record = |_| MetadataRecord::decode(&sized(&mut self.responses)).expect("Kafka writes whole records");
        let records = (0..count).map(record).collect();
        self.decided = Some(KafkaDecision { code, response, records });
    }

    /// Compares our result with Kafka's result for the same request.
    pub fn compare<Q: Request>(&mut self, ours: OurDecision<'_, Q>) {
        let OurDecision { request, response, code, before, after } = ours;
        let decided = self.decided.take().expect("the request was sent");
        let named = |code: i16| ErrorCode::from_code(code).map_or("?", ErrorCode::name);
        if decided.code == ErrorCode::UnknownServerError.code() {
            // Kafka 4.4 leaves a deleted topic in its directory index if no replica was in the ISR, and throws when
            // that directory fails.
            self.failures += 1;
            self.has_failed = true;
        }
        if self.has_failed {
            return; // Kafka's in-memory state is inconsistent from now on.
        }
        let Differences { mut found, has_intended } =
            kafka_differences::of_records(Q::NAME, &decided.records, before, &after.image);
        if code != decided.code {
            found.push(format!("{} and not {}", named(code), named(decided.code)));
        } else if Q::NAME == "ElectLeadersRequest" && before.features.level(ELIGIBLE_LEADER_REPLICAS).is_none() {
            // Kafka reports a successful election where it has only cleared the ELR.
        } else if code == 0 && !has_intended {
            let theirs = Q::Response::decode(*Q::Response::VERSIONS.end(), &decided.response).expect("Kafka wrote it");
            found.extend(kafka_differences::of_text(&format!("{response:#?}"), &format!("{theirs:#?}")));
        }
        self.differences.extend(found.into_iter().map(|found| format!("{}: {found}\n    {request:?}", Q::NAME)));
        *self.alike.entry(format!("{} {}", Q::NAME, named(code))).or_default() += 1;
    }

    pub fn compare_task(&mut self, name: &str, before: &Image, after: &ControllerState) {
        let decided = self.decided.take().expect("the request was sent");
        if self.has_failed {
            return;
        }
        let Differences { found, .. } = kafka_differences::of_records(name, &decided.records, before, &after.image);
        self.differences.extend(found.into_iter().map(|found| format!("{name}: {found}")));
        *self.alike.entry(name.to_owned()).or_default() += usize::from(!decided.records.is_empty());
    }

    /// Asserts that Kafka has the same image of the whole log.
    pub fn compare_image(&mut self, image: &Image) {
        self.send(b"I");
        self.requests.flush().expect("Java reads its requests");
        let count = number(&mut self.responses);
        let theirs: Vec<Bytes> = (0..count).map(|_| sized(&mut self.responses).into()).collect();
        let is_elr_enabled = image.features.level(ELIGIBLE_LEADER_REPLICAS).is_some();
        let shown = |value: &Bytes| shown(MetadataRecord::decode(value).unwrap(), is_elr_enabled);
        let all = |values: &[Bytes]| values.iter().map(shown).collect::<BTreeSet<String>>();
        let ours: Vec<Bytes> = metadata::batches(image.clone()).flatten().collect();
        let (ours, theirs) = (all(&ours), all(&theirs));
        let only = |one: &BTreeSet<String>, other| one.difference(other).cloned().collect::<Vec<String>>();
        assert_eq!((only(&ours, &theirs), only(&theirs, &ours)), (Vec::new(), Vec::new()));
    }

    /// Asserts that there were no differences. Returns the number of comparisons, by request and error code.
    pub fn finish(mut self) -> BTreeMap<String, usize> {
        drop(self.requests);
        assert!(self.java.wait().expect("java ends").success());
        let (count, first) = (self.differences.len(), self.differences.iter().take(12).cloned().collect::<Vec<_>>());
        assert!(count == 0, "{count} differences\n{}", first.join("\n\n"));
        let decided: usize = self.alike.values().sum();
        assert!(self.failures * 1000 < decided, "Kafka has failed {} times of {decided}", self.failures);
        self.alike
    }
}

/// Formats a record for comparison. Kafka keeps features, endpoints and the ELR in hash map order, omits the ELR from
/// snapshots while it is disabled, and drops Ottla's tagged fields.
fn shown(mut record: MetadataRecord, is_elr_enabled: bool) -> String {
    match &mut record {
        MetadataRecord::FeatureLevel(record) => record.unknown_tagged_fields.clear(),
        MetadataRecord::Partition(record) => record.unknown_tagged_fields.clear(),
        _ => {}
    }
    match &mut record {
        MetadataRecord::RegisterBroker(record) => record.features.sort_by(|one, other| one.name.cmp(&other.name)),
        MetadataRecord::Partition(record) if !is_elr_enabled => {
            (record.eligible_leader_replicas, record.last_known_elr) = (None, None);
        }
        MetadataRecord::Partition(record) => record.eligible_leader_replicas.iter_mut().for_each(|elr| elr.sort()),
        _ => {}
    }
    format!("{record:?}")
}

fn number(responses: &mut impl Read) -> usize {
    let mut number = [0; 4];
    responses.read_exact(&mut number).expect("a response from Java (its stderr is above)");
    u32::from_be_bytes(number) as usize
}

fn sized(responses: &mut impl Read) -> Vec<u8> {
    let mut bytes = vec![0; number(responses)];
    responses.read_exact(&mut bytes).expect("a response from Java (its stderr is above)");
    bytes
}

fn text(responses: &mut impl Read) -> String {
    String::from_utf8(sized(responses)).expect("UTF-8 from Java")
}
