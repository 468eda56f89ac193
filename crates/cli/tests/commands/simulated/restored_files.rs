//! Tests that an operator who follows the hints of `ottla topic repair` gets to the end, whichever segment files are
//! restored on whichever brokers meanwhile. No transaction may get a wrong outcome, and no restored batch may be deleted.
//!
//! A log is written as words: `x`, `y` and `z` are transactional records of three producers, `xA` and `xC` their markers, `p`
//! is a plain record, and `|` begins a segment. All brokers lose a batch with `!`, and only the named ones lose one with `!12`.
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::future::poll_fn;
use std::path::Path;
use std::task::Poll;
use std::time::Duration;

use env::sim::SeededRng;

use super::cluster::{Cluster, with_brokers};
use super::lost_batches::{Producer, SegmentFile};
use crate::harness::CommandOutput;

const TOPICS: u64 = 12;
/// The most runs of the command for one topic.
const RUNS_MAX: usize = 30;
const ENDLESS: &str = "the repair does not end";
/// Logs that have shown a fault.
const KNOWN_LOGS: [&str; 3] = [
    "p z | y x yA! | p x! zC z y z zC! | p z x! | p xC! p | y zA! yC z zA p",
    "p y x yA! | x! p | p! p | xC y yC x xA p",
    "p y x z yA! | p x! p | p xC! p | p zA! p | y yC x xA z zC p",
];

struct Case<'a> {
    cluster: &'a Cluster,
    topic: String,
    log: String,
    rng: RefCell<SeededRng>,
    committed: BTreeSet<i64>,
    /// The brokers that lose each of these offsets.
    lost: BTreeMap<i64, Vec<i32>>,
    /// The backups of the files with lost batches.
    backups: Vec<SegmentFile>,
    /// The lost batches of the files that were restored before their replacement, by their offsets.
    restored: RefCell<BTreeMap<i64, Vec<u8>>>,
    transcript: RefCell<String>,
}

/// Several transactions are open at the first lost batch, and each segment loses about one.
fn random_log(rng: &mut SeededRng) -> String {
    let producers = &["x", "y", "z"][..2 + rng.index(2)];
    let differs = rng.index(3) == 0;
    let mut open = BTreeSet::from_iter(producers.iter().copied());
    let mut words = vec![format!("p {}", producers.join(" "))];

    for _ in 0..2 + rng.index(4) {
        for is_lost in [true, false, rng.index(3) == 0].into_iter().take(1 + rng.index(3)) {
            let producer = producers[rng.index(producers.len())];
            let ends = open.contains(producer) && rng.index(4) < if is_lost { 3 } else { 1 };
            let marker = if ends { ["A", "C"][rng.index(2)] } else { "" };
            _ = if ends { open.remove(producer) } else { open.insert(producer) };

            let partly = ["!1", "!2", "!3", "!12", "!13", "!23"].get(rng.index(18)).filter(|_| differs);
            let loss = if is_lost { "!" } else { partly.unwrap_or(&"") };
            words.push(format!("{producer}{marker}{loss}"));
        }
        words.push("| p".to_owned());
    }

    words.extend(open.iter().map(|producer| format!("{producer}{}", ["A", "C"][rng.index(2)])));
    words.extend(producers.iter().map(|producer| format!("{producer} {producer}{}", ["A", "C"][rng.index(2)])));
    words.join(" ") + " p"
}

impl<'a> Case<'a> {
    async fn write(cluster: &'a Cluster, seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        let log = KNOWN_LOGS.get(rng.index(8)).map_or_else(|| random_log(&mut rng), |log| (*log).to_owned());
        let topic = format!("seed{seed}");
        cluster.expect(&format!("topic create {topic} -p 1 -r 3 -c segment.ms=1000"), 0, "").await;

        let mut producers = BTreeMap::new();
        for name in ["x", "y", "z"] {
            producers.insert(name, (Producer::new(cluster, &topic, &format!("{topic}{name}")).await, Vec::new()));
        }

        let (mut committed, mut lost, mut offset) = (BTreeSet::new(), BTreeMap::new(), 0);
        for word in log.split(' ') {
            let (batch, brokers) = word.split_once('!').map_or((word, None), |(batch, brokers)| (batch, Some(brokers)));
            match batch.split_at(1) {
                ("|", _) => {
                    cluster.world.sleep(Duration::from_millis(1100)).await;
                    continue;
                }
                ("p", _) => {
                    producers["x"].0.write_plain().await;
                    committed.insert(offset);
                }
                (name, "") => {
                    let (producer, offsets) = producers.get_mut(name).unwrap();
                    producer.write().await;
                    offsets.push(offset);
                }
                (name, marker) => {
                    let (producer, offsets) = producers.get_mut(name).unwrap();
                    producer.end(marker == "C").await;
                    committed.extend(offsets.drain(..).filter(|_| marker == "C"));
                }
            }

            if let Some(brokers) = brokers {
                let loses = |broker: &i32| brokers.is_empty() || brokers.contains(&broker.to_string());
                lost.insert(offset, (1..=3).filter(loses).collect());
            }
            offset += 1;
        }

        let (rng, restored, transcript) = (RefCell::new(rng), RefCell::default(), RefCell::default());
        Self { cluster, topic, log, rng, committed, lost, backups: Vec::new(), restored, transcript }
    }

    fn back_up(&mut self) {
        self.backups.extend((1..=3).flat_map(|broker| self.cluster.back_up(broker, &self.topic)));
        self.backups.retain(|file| self.lost.keys().any(|offset| file.header_at(*offset).is_some()));
    }

    fn lost_headers(&self, broker: i32) -> Vec<Vec<u8>> {
        let offsets = self.lost.iter().filter(|(_, brokers)| brokers.contains(&broker)).map(|(offset, _)| *offset);
        offsets.map(|offset| self.backups.iter().find_map(|file| file.header_at(offset)).unwrap()).collect()
    }

    /// Returns what has gone wrong.
    async fn repair(&self) -> Result<(), String> {
        let is_over = Cell::new(false);
        let operate = async {
            let result = self.follow_hints().await;
            is_over.set(true);
            result
        };
        tokio::join!(operate, self.restore_files(&is_over)).0
    }

    /// Restores a few files whenever a broker has replaced a segment.
    async fn restore_files(&self, is_over: &Cell<bool>) {
        let mut restores_left = 1 + self.draw(5);
        let mut originals = Vec::from_iter(&self.backups);
        while restores_left > 0 && !originals.is_empty() && !is_over.get() {
            self.cluster.world.sleep(Duration::from_millis(50)).await;
            if originals.extract_if(.., |file| file.is_replaced(self.cluster)).count() == 0 {
                continue;
            }

            for _ in 0..self.draw(4).min(restores_left).min(originals.len()) {
                let file = originals.swap_remove(self.draw(originals.len()));
                file.restore(self.cluster);
                let batches = self.lost.keys().filter_map(|offset| Some((*offset, file.batch_at(*offset)?.to_vec())));
                self.restored.borrow_mut().extend(batches);
                self.note(&format!("{} is restored on broker {}", file.path, file.broker));
                restores_left -= 1;
            }
        }
    }

    async fn follow_hints(&self) -> Result<(), String> {
        let mut flags = BTreeSet::new();
        for _ in 0..RUNS_MAX {
            let arguments = String::from_iter(flags.iter().map(String::as_str));
            let output = self.run(&format!("topic repair {} --give-up --yes{arguments}", self.topic)).await;
            if output.err.contains("no damaged records are known") {
                return Ok(());
            }

            let served = self.served().await;
            if !served.is_subset(&self.committed) {
                return Err(format!("consumers get {served:?}"));
            }

            if let Some((_, rest)) = output.err.split_once("add each of ") {
                flags.extend(rest.split(' ').next().unwrap().split(',').map(|place| self.true_outcome(place)));
                continue;
            }
            if output.err.contains("--partition 0 --force") {
                flags.insert(" --force".to_owned());
            }
            if self.awaits_unclean_election().await {
                self.run(&format!("partition elect {} --unclean --yes", self.topic)).await;
            }
            self.cluster.sleep(5).await;
        }

        self.run(&format!("topic describe {}", self.topic)).await;
        self.run("cluster health").await;
        Err(ENDLESS.to_owned())
    }

    /// Adjacent damaged records in the last leader's journal leave the ends of its logs unknown.
    async fn awaits_unclean_election(&self) -> bool {
        let health = self.cluster.run("cluster health").await.out;
        let partitions = self.cluster.json(&format!("partition list {}", self.topic)).await;
        health.contains(" --unclean") && partitions[0]["leader"].is_null()
    }

    fn true_outcome(&self, place: &str) -> String {
        let commits = self.committed.contains(&place.strip_prefix("0:").unwrap().parse().unwrap());
        format!(" --{} {place}", if commits { "commit" } else { "abort" })
    }

    async fn check_each_replica(&self) -> Result<(), String> {
        let is_lost = |offset: &i64| self.lost.get(offset).is_some_and(|brokers| brokers.len() == 3);
        for broker in 1..=3 {
            self.cluster.until_in_sync(&self.topic).await;
            self.cluster.elect(&self.topic, broker).await;
            let served = self.served().await;
            if !served.is_subset(&self.committed) || !self.committed.difference(&served).all(is_lost) {
                return Err(format!("broker {broker} serves {served:?}"));
            }
        }

        match self.restored.borrow().iter().find(|(_, batch)| !self.cluster.stores(&self.topic, batch)) {
            Some((offset, _)) => Err(format!("the restored batch at offset {offset} is gone")),
            None => Ok(()),
        }
    }

    async fn served(&self) -> BTreeSet<i64> {
        let consume = format!("consume {} --format %o, --isolation read_committed --exit", self.topic);
        self.cluster.run(&consume).await.out.split_terminator(',').map(|offset| offset.parse().unwrap()).collect()
    }

    async fn run(&self, line: &str) -> CommandOutput {
        let output = self.cluster.run(line).await;
        self.note(&format!("`{line}` exits with {}\n{}{}", output.code, output.out, output.err));
        output
    }

    fn note(&self, text: &str) {
        writeln!(self.transcript.borrow_mut(), "{}: {text}", self.cluster.env.clock.wall_ms()).unwrap();
    }

    fn draw(&self, count: usize) -> usize {
        self.rng.borrow_mut().index(count)
    }
}

/// Like [`env::join::join_all`], for futures that are not `Send`.
async fn join_all<T>(futures: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut futures = Vec::from_iter(futures.map(|future| (Box::pin(future), None)));
    poll_fn(|context| {
        for (future, output) in futures.iter_mut().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(ready) = future.as_mut().poll(context) {
                *output = Some(ready);
            }
        }
        if futures.iter().all(|(_, output)| output.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    futures.into_iter().filter_map(|(_, output)| output).collect()
}

fn assert_all_pass(cases: &[Case<'_>], results: Vec<Result<(), String>>) {
    let mut failures = Vec::new();
    for (case, result) in cases.iter().zip(results) {
        let Err(failure) = result else { continue };
        let failure = format!("{}, whose log is `{}`: {failure}", case.topic, case.log);
        println!("{failure}\n{}", case.transcript.borrow());
        failures.push(failure);
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn following_the_hints_ends_the_repair_with_the_true_outcomes_wherever_files_are_restored() {
    let number = |name, default| std::env::var(name).map_or(default, |value: String| value.parse::<u64>().unwrap());

    // The seeds 40, 41 and 44 have each found a repair that did not end.
    let first_seed = number("OTTLA_SEED", 36);
    (0..number("OTTLA_CLUSTERS", 1)).for_each(|cluster| repair_topics(first_seed + cluster * TOPICS));
}

/// With the last of these seeds a damaged follower kept the intact one out of the ISR.
#[test]
fn the_repair_ends_if_only_a_follower_outside_the_isr_is_intact() {
    repair_topics(2027010120442419);
}

#[test]
fn the_repair_ends_after_an_unclean_election_if_the_last_leader_s_end_is_unknown() {
    repair_topics(2027010204303768);
}

/// Adjacent damaged records in all journals leave the ends of logs unknown. Only health has the remedy for that.
async fn accept_loss_if_asked(cluster: &Cluster) -> bool {
    if !cluster.run("cluster health").await.out.contains("create the file accept-loss there and restart") {
        return false;
    }

    for id in 1..=3 {
        cluster.stop(id).await;
        let path = Path::new(sim_cluster::DATA).join("accept-loss");
        env::disk::replace_file(&cluster.hosts[&id].disk(), &path, b"").unwrap();
        cluster.start([id]).await;
        cluster.sleep(15).await;
    }
    true
}

#[test]
fn the_repair_ends_after_the_loss_is_accepted_if_no_replica_knows_the_end_of_its_log() {
    repair_topics(2027010516285146);
}

fn repair_topics(first_seed: u64) {
    println!("OTTLA_SEED={first_seed}");
    with_brokers(3, &[], async move |cluster| {
        let mut cases = join_all((first_seed..first_seed + TOPICS).map(|seed| Case::write(&cluster, seed))).await;
        cluster.sleep(1).await;
        cases.iter_mut().for_each(Case::back_up);
        cluster.lose_batches(|broker| cases.iter().flat_map(|case| case.lost_headers(broker)).collect()).await;

        let mut results = join_all(cases.iter().map(Case::repair)).await;
        if results.iter().any(Result::is_err) && accept_loss_if_asked(&cluster).await {
            for (case, result) in cases.iter().zip(&mut results).filter(|(_, it)| **it == Err(ENDLESS.to_owned())) {
                *result = case.follow_hints().await;
            }
        }

        assert_all_pass(&cases, results);
        assert_all_pass(&cases, join_all(cases.iter().map(Case::check_each_replica)).await);
    });
}
