//! Crashes both conversions at each of their disk operations: by a kill, and by a power loss that keeps some of the
//! unsynced changes. Neither program may then serve half-converted files, and both ways out must end with the files of an
//! uninterrupted run. Some of the repairs crash too.
//!
//! `OTTLA_ENUMERATION=10` tries ten times as many outcomes of each power loss, and ten times as many second crashes.
//! `OTTLA_SEED` draws others.
use std::collections::BTreeSet;

use env::sim::SeededRng;
use env::sim::disk::{Call, Fault, Tearing};
use takeover::conversion::{self, GiveBackOptions};

use super::kafka_files::Files;
use super::test_node::{BROKER, COMBINED, CONTROLLER, Layout, TestNode, differences, with_world};

const GIVE_BACK: &str = "`ottla takeover give-back --config FILE`";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Command {
    Adopt,
    GiveBack,
}

struct Enumeration {
    /// The files of Kafka before the adoption.
    original: Files,
    /// The files after an uninterrupted adoption and give-back.
    given_back: Files,
    factor: usize,
    rng: SeededRng,
    /// The checksums of the durable disks that were checked already.
    seen: BTreeSet<u32>,
    states: usize,
    half_converted: usize,
}

impl Command {
    fn run(self, node: &TestNode) -> Result<(), String> {
        match self {
            Command::Adopt => node.adopt(),
            Command::GiveBack => node.give_back().map(drop),
        }
        .map_err(|refusals| refusals.to_string())
    }

    fn operations(self, node: &TestNode) -> u64 {
        let node = node.fork();
        let before = node.disk.operations();
        let _ = self.run(&node);
        node.disk.operations() - before
    }
}

impl Enumeration {
    fn new(kafka: &TestNode) -> Enumeration {
        let node = kafka.fork();
        node.adopt().unwrap();
        node.give_back().unwrap();
        let factor = std::env::var("OTTLA_ENUMERATION").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        let (original, given_back) = (kafka.files(), node.files());
        let seed = std::env::var("OTTLA_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
        let (rng, seen) = (SeededRng::new(seed), BTreeSet::new());
        Enumeration { original, given_back, factor, rng, seen, states: 0, half_converted: 0 }
    }

    /// The nodes that a crash at this operation of the command may leave. The first was killed.
    fn crash(&mut self, node: &TestNode, command: Command, at: u64, outcomes_max: usize) -> Vec<TestNode> {
        let node = node.fork();
        node.disk.crash_at(node.disk.operations() + at);
        let _ = command.run(&node);
        let fates = node.disk.crash_fates(Tearing::At512, outcomes_max, &mut self.rng);
        let mut after_power_loss: Vec<_> = fates.iter().map(|fates| node.on(node.disk.restart_with(fates))).collect();
        after_power_loss.retain(|node| {
            let files = node.files().into_iter().flat_map(|(path, bytes)| [path.into_bytes(), bytes]);
            self.seen.insert(record::crc32c(&files.collect::<Vec<_>>().concat()))
        });
        std::iter::once(node.on(node.disk.kill())).chain(after_power_loss).collect()
    }

    fn enumerate(&mut self, node: &TestNode, command: Command) {
        for at in 0..command.operations(node) {
            for crashed in self.crash(node, command, at, 4 * self.factor) {
                let case = format!("{command:?} crashed at {at}");
                self.check(&crashed, &case);
                for repair in [Command::Adopt, Command::GiveBack] {
                    if !self.rng.happens((0.2 * self.factor as f64).min(1.0)) {
                        continue;
                    }
                    let operations = repair.operations(&crashed);
                    for _ in 0..self.factor.div_ceil(5).min(operations as usize) {
                        let again = self.rng.in_range(0..operations);
                        for crashed in self.crash(&crashed, repair, again, 2) {
                            self.check(&crashed, &format!("{case}, and {repair:?} at {again}"));
                        }
                    }
                }
            }
        }
        println!("{command:?}: {} states, {} of them half converted", self.states, self.half_converted);
        assert!(self.half_converted > 0 && self.half_converted < self.states);
    }

    fn check(&mut self, node: &TestNode, case: &str) {
        self.states += 1;
        let properties = node.disk.visible(format!("{}/meta.properties", node.layout.metadata)).unwrap();
        let properties = String::from_utf8(properties).unwrap();
        match (node.lets_kafka_start(), node.refusal_of_ottla()) {
            (true, refusal) => {
                assert!(refusal.is_some_and(|text| text.contains("ottla.takeover=true")), "{case}");
                let mut files = node.files();
                // Kafka ignores these regular files.
                files.retain(|path, _| !path.contains("/meta.properties."));
                self.assert_kafkas(&files, case);
            }
            (false, None) => node.assert_adopted(),
            (false, Some(refusal)) => {
                self.half_converted += 1;
                let shown_by_kafka = properties.lines().find(|line| line.starts_with("version=")).unwrap();
                assert!(refusal.contains(GIVE_BACK) && shown_by_kafka.contains(GIVE_BACK), "{case}: {refusal}");
            }
        }
        let back = node.fork();
        // Neither undoing an adoption nor finishing a give-back needs any space.
        if ["adopting", "giving-back"].iter().any(|stage| properties.contains(&format!("ottla.format={stage}\n"))) {
            back.disk.set_free_bytes(0);
            for call in [Call::Write, Call::CreateDir] {
                back.disk.inject(Fault::no_space(call).times(u64::MAX));
            }
        }
        back.give_back().unwrap_or_else(|refusals| panic!("{case}: {refusals}"));
        self.assert_kafkas(&back.on(back.disk.durable_image()).files(), case);
        let forward = node.fork();
        match forward.adopt() {
            Ok(()) => forward.on(forward.disk.durable_image()).assert_adopted(),
            Err(refusals) => {
                let is_named = refusals.to_string().contains(GIVE_BACK);
                assert!(is_named && properties.contains("ottla.format=giving-back"), "{case}: {refusals}");
                assert_eq!(differences(&forward.files(), &node.files()), [""; 0], "{case}");
            }
        }
    }

    fn assert_kafkas(&self, files: &Files, case: &str) {
        let (undone, converted) = (differences(files, &self.original), differences(files, &self.given_back));
        assert!(undone.is_empty() || converted.is_empty(), "{case}: {undone:?} and {converted:?} differ");
    }
}

fn enumerate(layout: Layout, command: Command) {
    with_world(move |world| {
        let node = TestNode::of_kafka(world, layout);
        let mut enumeration = Enumeration::new(&node);
        if command == Command::GiveBack {
            node.adopt().unwrap();
        }
        enumeration.enumerate(&node, command);
    });
}

#[test]
fn the_adoption_of_two_log_directories_survives_every_crash() {
    enumerate(COMBINED, Command::Adopt);
}

#[test]
fn the_give_back_of_two_log_directories_survives_every_crash() {
    enumerate(COMBINED, Command::GiveBack);
}

#[test]
fn a_controller_and_a_separate_metadata_directory_survive_every_crash() {
    for layout in [CONTROLLER, BROKER] {
        enumerate(layout, Command::Adopt);
        enumerate(layout, Command::GiveBack);
    }
}

/// The destination is on another file system, so the records are copied and then removed.
#[test]
fn records_that_were_set_aside_survive_every_crash_of_their_move() {
    const RECORDS: [(&str, &[u8]); 2] = [("/b/set-aside/cut/0.log", b"first"), ("/b/set-aside/cut/7.log", &[7; 2000])];
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        node.adopt().unwrap();
        RECORDS.iter().for_each(|(path, bytes)| node.write(path, bytes));
        let options = GiveBackOptions { set_aside: Some("/kept".into()), ..GiveBackOptions::default() };
        let give_back = |node: &TestNode| conversion::give_back(&node.env(), &node.config, &options);
        let (whole, mut rng) = (node.fork(), SeededRng::new(1));
        let first = whole.disk.operations();
        give_back(&whole).unwrap();
        for at in 0..whole.disk.operations() - first {
            let crashing = node.fork();
            crashing.disk.crash_at(crashing.disk.operations() + at);
            let _ = give_back(&crashing);
            let fates = crashing.disk.crash_fates(Tearing::At512, 4, &mut rng);
            let disks: Vec<_> = fates.iter().map(|fates| crashing.disk.restart_with(fates)).collect();
            for crashed in disks.into_iter().chain([crashing.disk.kill()]).map(|disk| node.on(disk)) {
                give_back(&crashed).unwrap_or_else(|refusals| panic!("crashed at {at}: {refusals}"));
                let durable = node.on(crashed.disk.durable_image());
                let files = durable.files();
                assert!(durable.lets_kafka_start(), "crashed at {at}");
                assert!(!files.keys().any(|path| path.starts_with("/b/set-aside")), "crashed at {at}");
                for (source, bytes) in RECORDS {
                    let is_kept = files.iter().any(|(path, kept)| path.starts_with("/kept/") && kept == bytes);
                    assert!(is_kept, "crashed at {at}: {source} is lost");
                }
            }
        }
    });
}

/// The process lives on after each of these errors, and cleans up.
#[test]
fn an_error_of_any_disk_call_leaves_a_way_out() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        let mut enumeration = Enumeration::new(&node);
        for command in [Command::Adopt, Command::GiveBack] {
            let recorded = node.fork();
            recorded.disk.record_operations();
            command.run(&recorded).unwrap();
            let calls: Vec<Call> = recorded.disk.recorded_operations().iter().map(|it| it.call).collect();
            // After a failed sync the page cache has what the disk lacks, and no repair can tell.
            for (index, call) in calls.iter().enumerate().filter(|(_, call)| **call != Call::SyncData) {
                let (failing, skip) = (node.fork(), calls[..index].iter().filter(|other| *other == call).count());
                let is_write = matches!(call, Call::Write | Call::CreateFile | Call::CreateDir);
                let fault = if is_write { Fault::no_space(*call) } else { Fault::input_output(*call) };
                failing.disk.inject(fault.after(skip as u64));
                if command.run(&failing).is_err_and(|text| text.contains("are still Kafka's")) {
                    assert_eq!(differences(&failing.files(), &enumeration.original), [""; 0], "{call:?} {skip}");
                }
                enumeration.check(&failing.on(failing.disk.kill()), &format!("{command:?} failed in {call:?} {skip}"));
            }
            command.run(&node).unwrap();
        }
    });
}
