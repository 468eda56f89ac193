//! Transcript tests of share partitions. In `share_partitions/*.txt`, commands are above `----` and the expected output
//! is below. With `OTTLA_TRANSCRIPTS=rewrite`, the files are regenerated for review.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use coordinator::share_partition::{
    AcknowledgeType, Acknowledgement, AcquireMode, AcquireRequest, DeadLetters, FetchedBatches, LogBatch, MemberId,
    RecordState, SharePartition, SharePartitionConfig, StateBatch, StateWrite,
};
use env::Instant;
use record::Offset;

#[test]
fn share_partitions_match_the_transcripts() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/share_partitions");
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).expect("transcripts").map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    let rewrite = std::env::var("OTTLA_TRANSCRIPTS").as_deref() == Ok("rewrite");
    for path in paths {
        let expected = std::fs::read_to_string(&path).expect("a transcript");
        let actual = play(&expected);
        if rewrite {
            std::fs::write(&path, actual).expect("a transcript can be written");
        } else {
            assert_eq!(expected, actual, "{}", path.display());
        }
    }
}

/// Runs the commands of a transcript, and returns it with the actual output.
fn play(expected: &str) -> String {
    let (mut out, mut outcome) = (String::new(), String::new());
    let (mut transcript, mut is_outcome) = (Transcript::new(), false);
    for line in expected.lines().chain([""]) {
        match line {
            "----" => {
                let _ = write!(out, "----\n{outcome}{}", transcript.summary());
                outcome.clear();
                is_outcome = true;
            }
            "" => {
                assert!(outcome.is_empty(), "commands without `----` behind them");
                out.push('\n');
                is_outcome = false;
            }
            _ if is_outcome => {} // Skip the expected output.
            _ => {
                let _ = writeln!(out, "{line}");
                if !line.starts_with("//") {
                    transcript.play(line, &mut outcome);
                }
            }
        }
    }
    format!("{}\n", out.trim_end())
}

struct Transcript {
    partition: SharePartition,
    rules: SharePartitionConfig,
    now: Instant,
    writes: BTreeMap<String, StateWrite>,
    letters: Vec<DeadLetters>,
    written: usize,
}

/// Parses an inclusive offset range such as `0-4`, or a single offset.
fn offsets(text: &str) -> Range<Offset> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Offset(first.parse().expect("an offset"))..Offset(last.parse::<i64>().expect("an offset") + 1)
}

fn shown(offsets: &Range<Offset>) -> String {
    match offsets.end.0 - offsets.start.0 {
        1 => offsets.start.to_string(),
        _ => format!("{}-{}", offsets.start, offsets.end.0 - 1),
    }
}

fn kind(text: &str) -> AcknowledgeType {
    match text {
        "gap" => AcknowledgeType::Gap,
        "accept" => AcknowledgeType::Accept,
        "release" => AcknowledgeType::Release,
        "reject" => AcknowledgeType::Reject,
        "renew" => AcknowledgeType::Renew,
        other => panic!("{other}"),
    }
}

impl Transcript {
    fn new() -> Transcript {
        Transcript {
            partition: SharePartition::load(1, Offset(0), &[]).expect("nothing is in order"),
            rules: SharePartitionConfig {
                allows_renewal: true,
                deliveries_max: 5,
                has_dead_letters: false,
                lock_duration: Duration::from_secs(30),
                locks_max: 2000,
            },
            now: Instant(0),
            writes: BTreeMap::new(),
            letters: Vec::new(),
            written: 0,
        }
    }

    fn summary(&self) -> String {
        let SharePartition { .. } = &self.partition;
        let (start, next) = (self.partition.start(), self.partition.next_fetch_offset());
        let more = if self.partition.can_acquire(&self.rules) { "" } else { ", and is full" };
        format!("= starts at {start}, reads from {next}, has {} in flight{more}\n", self.partition.in_flight())
    }

    fn play(&mut self, line: &str, out: &mut String) {
        let mut words = line.split_whitespace();
        let verb = words.next().expect("not empty");
        let words: Vec<&str> = words.collect();
        match verb {
            "limits" => self.limit(&words),
            "load" => self.load(&words, out),
            "fetch" => self.fetch(&words, out),
            "ack" => self.acknowledge(&words, out),
            "leave" => {
                let write = self.partition.release(words[0], &self.rules);
                self.print(write, out);
            }
            "advance" => {
                self.now = self.now + Duration::from_secs(words[0].parse().expect("seconds"));
                let write = self.partition.expire(&self.rules, self.now);
                self.print(write, out);
            }
            "written" | "failed" => {
                let write = self.writes.remove(words[0]).expect("a write that is on its way");
                let letters = self.partition.written(&write, verb == "written", &self.rules, self.now);
                for letter in &letters {
                    let _ =
                        writeln!(out, "to bury: {} ({}) {:?}", shown(&letter.offsets), letter.deliveries, letter.cause);
                }
                self.letters.extend(letters);
            }
            "retry" => {
                let write = self.partition.retry_write();
                self.print(write, out);
            }
            "bury" => {
                for letter in std::mem::take(&mut self.letters) {
                    let write = self.partition.dead_letters_written(&letter);
                    self.print(write, out);
                }
            }
            "log-start" => self.partition.log_start_moved(offsets(words[0]).start),
            other => panic!("{other}"),
        }
    }

    fn limit(&mut self, words: &[&str]) {
        for word in words {
            let (name, value) = word.split_once('=').expect("a limit");
            match name {
                "deliveries" => self.rules.deliveries_max = value.parse().expect("a number"),
                "locks" => self.rules.locks_max = value.parse().expect("a number"),
                "renewal" => self.rules.allows_renewal = value == "yes",
                "dead-letters" => self.rules.has_dead_letters = value == "yes",
                other => panic!("{other}"),
            }
        }
    }

    /// Runs a command such as `load 5 5-9:available:2 12:archived:1`: a start offset and persisted state batches.
    fn load(&mut self, words: &[&str], out: &mut String) {
        let batch = |word: &&str| {
            let parts: Vec<&str> = word.split(':').collect();
            let state = match parts[1] {
                "available" => RecordState::Available,
                "acknowledged" => RecordState::Acknowledged,
                "archiving" => RecordState::Archiving,
                "archived" => RecordState::Archived,
                other => panic!("{other}"),
            };
            StateBatch { offsets: offsets(parts[0]), state, deliveries: parts[2].parse().expect("a count") }
        };
        let batches: Vec<StateBatch> = words[1..].iter().map(batch).collect();
        match SharePartition::load(2, offsets(words[0]).start, &batches) {
            Ok(partition) => self.partition = partition,
            Err(error) => {
                let _ = writeln!(out, "{error:?}");
            }
        }
        self.letters = self.partition.pending_dead_letters(&self.rules);
        self.writes.clear();
    }

    /// Runs a command such as `fetch a max=10 records 0-4 !5-9`, which lists record batches. `!` marks an aborted one.
    fn fetch(&mut self, words: &[&str], out: &mut String) {
        let (member, mut mode): (MemberId, _) = (words[0].into(), AcquireMode::BatchOptimized);
        let (mut records_max, mut batch_records, mut batches) = (500, 500, Vec::new());
        for word in &words[1..] {
            match word.split_once('=') {
                Some(("max", value)) => records_max = value.parse().expect("a number"),
                Some(("batch", value)) => batch_records = value.parse().expect("a number"),
                None if *word == "records" => mode = AcquireMode::RecordLimit,
                _ => {
                    let of_aborted = word.strip_prefix('!');
                    batches.push(LogBatch {
                        offsets: offsets(of_aborted.unwrap_or(word)),
                        is_aborted: of_aborted.is_some(),
                    });
                }
            }
        }
        let fetched = FetchedBatches { from: self.partition.next_fetch_offset(), batches: &batches };
        let wanted = AcquireRequest { member: &member, mode, batch_records, records_max };
        let acquired = self.partition.acquire(&wanted, &fetched, &self.rules, self.now);
        let acquired = acquired.iter().map(|one| format!(" {} ({})", shown(&one.offsets), one.deliveries));
        let _ = writeln!(out, "{member} has{}", acquired.collect::<String>());
    }

    /// Runs a command such as `ack a 0-4:accept 5-6:release,reject`.
    fn acknowledge(&mut self, words: &[&str], out: &mut String) {
        let acknowledgement = |word: &&str| {
            let (range, kinds) = word.split_once(':').expect("offsets and kinds");
            Acknowledgement { offsets: offsets(range), kinds: kinds.split(',').map(kind).collect() }
        };
        let acknowledgements: Vec<Acknowledgement> = words[1..].iter().map(acknowledgement).collect();
        match self.partition.acknowledge(words[0], &acknowledgements, &self.rules, self.now) {
            Ok(write) => self.print(write, out),
            Err(error) => {
                let _ = writeln!(out, "refused: {error:?}");
            }
        }
    }

    fn print(&mut self, write: Option<StateWrite>, out: &mut String) {
        let Some(write) = write else {
            let _ = writeln!(out, "nothing to write");
            return;
        };
        self.written += 1;
        let name = format!("#{}", self.written);
        let _ = write!(out, "write {name}: start {}, done {};", write.start, write.delivery_complete_count);
        for StateBatch { offsets, state, deliveries } in &write.batches {
            let _ = write!(out, " {} {state:?} ({deliveries})", shown(offsets));
        }
        out.push('\n');
        self.writes.insert(name, write);
    }
}
