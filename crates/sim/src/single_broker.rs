//! The simulation of a single broker: clients run while faults are injected, and finally every log is verified. The
//! seed determines the whole run.
pub mod aggregated_seed_results;
pub mod broker;
mod disk_corruption;
mod faults;
pub mod file_operation_counts;
mod log_dir_failures;
pub mod rare_state_coverage;
mod replica_moves;
pub mod run_statistics;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use env::sim::{Disk, Host, SeededRng, World, simulate};
use env::{Env, Instant};
use protocol::Uuid;
use sim_cluster::{BROKER_PORT, DATA, fault_errors};
use storage::{CompactionSettings, RareState, RareStateCounts, Settings};

use self::faults::{FAULTS, Fault, LOG_DIR_FAULTS};
use crate::clients::admin::{ADMIN_ACTIONS, Admin, TopicPlan};
use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::consumer::{CheckerAccess, Consumer, Extent, verify};
use crate::clients::leader_cache::LeaderCache;
use crate::clients::offset_committer::{self, GROUPS, OffsetCommitter};
use crate::clients::producer::{self, ProducerPlan};
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::invariant_checks::broker_restart_history::BrokerHistory;
use crate::invariant_checks::record_invariants::{Deletion, Guarantee, MARK_PREFIX, RecordChecker, RecordCounts};
use crate::planted_bugs::Bug;
use crate::single_broker::broker::{Broker, BrokerSetup, MORE};
use crate::single_broker::file_operation_counts::DiskObserver;
use crate::single_broker::run_statistics::Summary;

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The load continues until this many batches have been acknowledged.
    pub acknowledged_min: u64,
    pub bug: Option<Bug>,
}

/// How many crash images are verified between two faults. A crash image is the disk that a power loss would leave.
const IMAGES_PER_FAULT: u64 = 1;
/// The maximum number of extra power losses that are simulated on disk copies right after the broker has reused a file
/// of its write-ahead journal.
const IMAGES_AFTER_RECYCLING_MAX: u64 = 8;
/// After a power loss simulated on a disk copy, usually only this many bytes at the end of each log are verified, since
/// older data cannot be affected. Some copies, and the final logs, are read in full.
const TAIL_BYTES: usize = 512 << 10;
const WHOLE_PROBABILITY: f64 = 0.25;
/// The probability that a disk copy with only the synced data is also given a corrupt checkpoint file.
const CORRUPT_CHECKPOINT_PROBABILITY: f64 = 0.3;
const CORRUPTED_IMAGES: u64 = 2;
const TWO_DIRECTORIES_PROBABILITY: f64 = 0.3;
/// With `durability=relaxed`, a power loss may destroy records acknowledged up to this long before it. That covers one
/// group commit and the delay until the client sees the response.
const RELAXED_WINDOW: Duration = Duration::from_millis(400);
/// A seed with more events than this is in a livelock. Most need up to 600,000, and few more than a million.
const EVENTS_MAX: u64 = 4_000_000;
/// The broker rejects Produce requests when less disk space than this is free.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// A running broker that acknowledges nothing for this long is considered hung.
const STALL_MAX: Duration = Duration::from_secs(60);

/// The minimum simulated duration of a run.
pub const SIMULATED_MIN: Duration = Duration::from_secs(60);
const IDLE_PROBABILITY: f64 = 0.4;
const IDLE_MS: Range<u64> = 300..10_000;

struct SingleBrokerRun {
    world: World,
    broker: Broker,
    shared: ClientContext,
    setup: BrokerSetup,
    observer: DiskObserver,
    chance: SeededRng,
    summary: Summary,
    /// Whether the last process has ended by a loss of power.
    lost_power: bool,
    /// The partitions whose move to another log directory may still be in progress.
    may_be_moving: BTreeSet<(String, usize)>,
}

/// Chooses the disk and network latencies for a seed.
pub fn world_settings(seed: u64) -> env::sim::Settings {
    let mut chance = SeededRng::new(seed ^ 0x5eed_0002);
    env::sim::Settings {
        hiccup_probability: *chance.pick(&[0.0005, 0.002, 0.01]),
        network_hiccup_probability: *chance.pick(&[0.0005, 0.002, 0.01]),
        slow_sync_probability: *chance.pick(&[0.003, 0.01, 0.05]),
        // Starving the flusher thread causes slow checkpoints, full write buffers and a full journal.
        starved: chance.happens(0.3).then_some(("flusher", 0.1, 1_000_000..20_000_000)),
        events_max: EVENTS_MAX,
        ..env::sim::Settings::seed(seed)
    }
}

pub async fn run(world: World, plan: Plan) -> Summary {
    // Every seed has each of these faults.
    fault_errors::FAILED_DIRECTORY.expect();
    fault_errors::FAILED_METADATA_LOG.expect();
    fault_errors::FULL_DISK.expect();

    let mut chance = SeededRng::new(plan.seed ^ 0x0077_1a51_b00c_0001);
    let machine = world.host("broker");
    let observer = DiskObserver::default();
    observer.watch(&machine.disk());
    machine.disk().watch_marks(MARK_PREFIX);
    machine.disk().set_cold_probability(*chance.pick(&[0.0, 0.02, 0.3]));
    let checker = RecordChecker::new(BrokerHistory::new(1, 1, None), RELAXED_WINDOW);
    let address = SocketAddr::new(machine.ip(), BROKER_PORT);
    let shared = ClientContext::new(world.env(), [address].into(), checker);
    let log_dirs = if chance.happens(TWO_DIRECTORIES_PROBABILITY) { &[DATA, MORE][..] } else { &[DATA] };
    let setup = BrokerSetup { settings: settings(&mut chance), log_dirs, bug: plan.bug, may_be_refused: false };
    let process = setup.start(&machine);
    shared.checker().broker_history.booted(0, machine.disk());
    let broker = Broker { machine, process };
    let summary = Summary::default();
    let (lost_power, may_be_moving) = (false, BTreeSet::new());
    let mut run =
        SingleBrokerRun { world, broker, shared, setup, observer, chance, summary, lost_power, may_be_moving };
    run.load(plan.acknowledged_min).await;
    run.settle().await;
    run.move_without_load().await;
    run.verify_all().await;
    for _ in 0..CORRUPTED_IMAGES {
        run.verify_corrupted_disk().await;
    }
    for fault in [Fault::CleanStop, Fault::PowerLoss] {
        run.inject(fault).await;
        run.start_again().await;
        run.verify_all().await;
    }
    let mut summary = run.summary;
    summary.counts = run.shared.checker().counts;
    summary.observed = run.observer.observed();
    summary.met = run.shared.coverage();
    let reached = &run.setup.settings.reached;
    summary.met.note_engine(reached);
    // Injected read errors damage no file, so the broker must not have reported any corruption.
    assert_eq!(reached.times(RareState::DamageFound), 0, "corruption was found although none was injected");
    let deleted =
        |checker: &RecordChecker| checker.topics.values().filter(|topic| topic.deletion == Deletion::Done).count();
    summary.simulated = run.world.now() - Instant(0);
    summary.topics_recreated = deleted(&run.shared.checker()) as u64;
    summary
}

/// Chooses storage settings so small that a short run covers checkpoints, journal recycling, direct writes and flushes.
pub fn settings(chance: &mut SeededRng) -> Settings {
    let lane_file_bytes = *chance.pick(&[256 << 10, 512 << 10, 1 << 20]);
    Settings {
        journal_file_bytes: lane_file_bytes,
        journal_bytes_max: *chance.pick(&[5, 16, 16]) * lane_file_bytes,
        checkpoint_bytes: 2 * lane_file_bytes,
        commit_bytes_max: 200 << 10,
        direct_bytes: *chance.pick(&[16 << 10, 64 << 10]),
        syncers: *chance.pick(&[0, 1, 3]),
        memory_bytes_max: *chance.pick(&[1 << 20, 8 << 20]),
        segment_write_bytes: *chance.pick(&[8 << 10, 64 << 10]),
        segment_write_delay: Duration::from_millis(chance.in_range(5..100)),
        compaction: CompactionSettings {
            backoff: Duration::from_millis(chance.in_range(10..300)),
            key_bytes_max: *chance.pick(&[1 << 10, 1 << 20]),
            ..CompactionSettings::default()
        },
        retention_check: Duration::from_millis(50),
        producer_expiration_check: Duration::from_millis(50),
        free_bytes_min: FREE_BYTES_MIN,
        ..Settings::default()
    }
}

fn topics(chance: &mut SeededRng) -> Vec<TopicPlan> {
    let mut segment_ms = chance.fork();
    let mut segment = || ("segment.ms", segment_ms.in_range(40..400).to_string());
    let plan = |name, partitions, promise, configs| TopicPlan {
        name,
        partitions,
        promise,
        retention: None,
        delete_retention: None,
        configs,
    };
    let delete_retention_ms = *chance.pick(&[1_000, 5_000, 3_600_000]);
    let mut compacted = |policy: &str| {
        vec![
            segment(),
            ("cleanup.policy", policy.to_owned()),
            ("delete.retention.ms", delete_retention_ms.to_string()),
            ("min.cleanable.dirty.ratio", (*chance.pick(&["0.01", "0.3", "0.5"])).to_owned()),
        ]
    };
    let (latest, mut fading) = (compacted("compact"), compacted("compact,delete"));
    let fades_after_ms = *chance.pick(&[400, 2_000, 20_000]);
    fading.push(("retention.ms", fades_after_ms.to_string()));
    // The broker recompresses these records, which changes their batches.
    fading.push(("compression.type", (*chance.pick(&["uncompressed", "gzip", "snappy", "lz4", "zstd"])).to_owned()));
    let relaxed = ("durability", "relaxed".to_owned());
    vec![
        plan(offset_committer::TOPIC, offset_committer::PARTITIONS, Guarantee::Durable, vec![segment()]),
        plan("events", 2, Guarantee::Relaxed, vec![segment(), relaxed.clone()]),
        plan("switching", 1, Guarantee::Relaxed, vec![segment(), relaxed]),
        plan("reborn", 2, Guarantee::Durable, vec![segment()]),
        TopicPlan {
            delete_retention: Some(Duration::from_millis(delete_retention_ms)),
            ..plan("latest", 2, Guarantee::Durable, latest)
        },
        TopicPlan {
            delete_retention: Some(Duration::from_millis(delete_retention_ms)),
            retention: Some(Duration::from_millis(fades_after_ms)),
            ..plan("fading", 1, Guarantee::Durable, fading)
        },
        TopicPlan {
            retention: Some(Duration::from_millis(300)),
            ..plan("short", 2, Guarantee::Durable, vec![segment(), ("retention.ms", "300".to_owned())])
        },
    ]
}

fn producers(chance: &mut SeededRng) -> Vec<ProducerPlan> {
    let mut keys = 0..0;
    // Some topics must get a minimum number of batches. Their producers pause rarely, or faster producers would crowd
    // them out.
    let mut plan = |topics: &[&str], version, pauses: &[f64]| ProducerPlan {
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        acks: if chance.happens(0.25) { 1 } else { -1 },
        depth: 1 + chance.index(5),
        pause_probability: *chance.pick(pauses),
        pause_max: Duration::from_micros(chance.in_range(100..8_000)),
        version,
        keys: {
            keys = keys.end..keys.end + 1 + chance.in_range(0..40);
            keys.clone()
        },
    };
    vec![
        plan(&["orders", "short"], 12, &[0.0, 0.05, 0.5]),
        plan(&["orders", "latest", "fading"], 13, &[0.0, 0.05, 0.5]),
        plan(&["orders", "reborn", "short"], 13, &[0.05, 0.5]),
        plan(&["latest", "fading"], 12, &[0.0, 0.02]),
        plan(&["events", "switching"], 12, &[0.0, 0.02]),
        plan(&["switching"], 13, &[0.0, 0.05, 0.5]),
    ]
}

impl SingleBrokerRun {
    /// Runs the clients and injects one fault after another.
    async fn load(&mut self, acknowledged_min: u64) {
        let plans = topics(&mut self.chance);
        let mut admin = self.admin();
        for plan in &plans {
            admin.create(plan).await;
        }
        for acts in ADMIN_ACTIONS {
            let env = self.world.host("admin").env();
            let admin = Admin::new(env.clone(), self.shared.clone(), self.chance.fork());
            let plans = plans.clone();
            env.spawn.task("admin", Box::pin(async move { admin.run(plans, acts).await }));
        }
        for plan in producers(&mut self.chance) {
            let env = self.world.host("producer").env();
            for pipeline in producer::pipelines(&env, &self.shared, self.chance.fork(), plan) {
                env.spawn.task("producer", Box::pin(pipeline.run()));
            }
        }
        for _ in 0..2 {
            let env = self.world.host("consumer").env();
            let (shared, chance, leaders) = (self.shared.clone(), self.chance.fork(), LeaderCache::new(1));
            let consumer = Consumer { env: env.clone(), shared, chance, leaders, broker: 0, rack: None };
            env.spawn.task("consumer", Box::pin(consumer.run()));
        }
        let hastening = self.admin().shorten_offsets_segments();
        self.world.env().spawn.task("admin", Box::pin(hastening));
        for id in GROUPS {
            let env = self.world.host("group").env();
            let (shared, chance) = (self.shared.clone(), self.chance.fork());
            let group = OffsetCommitter { env: env.clone(), shared, chance, id, broker: 0 };
            env.spawn.task("group", Box::pin(group.run()));
        }
        let disturbance =
            disturb(self.world.clone(), self.broker.machine.clone(), self.shared.clone(), self.chance.fork());
        self.world.env().spawn.task("disturbance", Box::pin(disturbance));
        let mut faults = FAULTS.to_vec();
        if self.setup.log_dirs.len() > 1 {
            faults.extend(LOG_DIR_FAULTS);
        }
        let steps = (faults.len() as u64 + 1) * (1 + IMAGES_PER_FAULT);
        for step in 1..=steps {
            if step == steps {
                self.idle_until(Instant(SIMULATED_MIN.as_nanos() as u64)).await;
            }
            self.until_acknowledged(acknowledged_min * step / steps).await;
            if !step.is_multiple_of(1 + IMAGES_PER_FAULT) {
                self.verify_crash_image().await;
            } else if !faults.is_empty() {
                self.maybe_idle().await;
                let fault = faults.swap_remove(self.chance.index(faults.len()));
                self.inject(fault).await;
                self.start_again().await;
                if self.chance.happens(0.6) {
                    // Simulate another power loss soon after the restart: records that recovery has kept must be
                    // durable before the broker serves them.
                    let soon = Duration::from_micros(self.chance.in_range(1_000..40_000));
                    self.world.sleep(soon).await;
                    self.verify_crash_image().await;
                }
            }
        }
    }

    /// Occasionally idles the clients, so that time-based segment rolls, retention and tombstone expiry take place.
    async fn maybe_idle(&mut self) {
        if self.chance.happens(IDLE_PROBABILITY) {
            let span = self.chance.in_range(IDLE_MS);
            self.shared.idle(Duration::from_millis(span)).await;
        }
    }

    async fn idle_until(&mut self, at: Instant) {
        self.shared.idle(at - self.world.now()).await;
    }

    fn admin(&mut self) -> Admin {
        Admin::new(self.world.env(), self.shared.clone(), self.chance.fork())
    }

    async fn until_acknowledged(&mut self, wanted: u64) {
        let mut recycled = self.observer.observed().journal_files_recycled;
        let mut last = (0, self.world.now());
        loop {
            let RecordCounts { acknowledged, acknowledged_relaxed, .. } = self.shared.checker().counts;
            let count = acknowledged + acknowledged_relaxed;
            if count >= wanted {
                return;
            }
            if count > last.0 {
                last = (count, self.world.now());
            }
            let waited = self.world.now() - last.1;
            assert!(waited < STALL_MAX, "nothing was acknowledged for {waited:?}, at {count} of {wanted}");
            let recycled_now = self.observer.observed().journal_files_recycled;
            if recycled_now > recycled
                && self.summary.images_after_recycling < IMAGES_AFTER_RECYCLING_MAX
                && self.chance.happens(0.2)
            {
                self.summary.images_after_recycling += 1;
                self.verify_crash_image().await;
            }
            recycled = recycled_now;
            self.world.sleep(Duration::from_micros(500)).await;
        }
    }

    /// Waits until all batches are acknowledged and the admin clients have finished, and then stops all clients.
    async fn settle(&mut self) {
        self.shared.set_phase(Phase::Drain);
        let began = self.world.now();
        while self.shared.clients_at_work() > 0 {
            assert!(self.world.now() - began < STALL_MAX, "some batches never get a response");
            self.world.sleep(Duration::from_millis(1)).await;
        }
        self.shared.set_phase(Phase::Over);
        self.world.sleep(Duration::from_millis(300)).await;
    }

    fn address(&self) -> SocketAddr {
        self.shared.addresses[0]
    }

    async fn verify_all(&mut self) {
        self.admin().check_topics().await;
        verify_broker(&self.world.env(), self.address(), &self.shared, Extent::Whole).await;
    }

    /// Verifies the disk that a power loss would leave now. A broker recovers it in a nested simulation while this one
    /// is paused.
    async fn verify_crash_image(&mut self) {
        let copy = self.broker.machine.disk().fork();
        copy.unwatch();
        let is_least = self.chance.happens(0.5);
        let image = match is_least {
            true => copy.durable_image(),
            false => copy.power_loss(&mut self.chance),
        };
        let mut setup = self.setup.clone();
        let is_rotten =
            is_least && self.chance.happens(CORRUPT_CHECKPOINT_PROBABILITY) && self.corrupt_checkpoint(&image);
        if is_rotten {
            // This corruption is intended, so keep the rare states that its recovery reaches out of the run's counts.
            setup.settings.reached = RareStateCounts::default();
            self.shared.met("image: without one of two checkpoints");
        }
        self.summary.images_verified += 1;
        let now = self.shared.now();
        let checker = self.shared.checker().as_if_power_was_lost(now);
        let world = env::sim::Settings {
            begins_ns: self.world.now().0,
            events_max: EVENTS_MAX,
            ..env::sim::Settings::seed(self.chance.next_u64())
        };
        let extent = if self.chance.happens(WHOLE_PROBABILITY) { Extent::Whole } else { Extent::Tail(TAIL_BYTES) };
        let apart = is_rotten.then(|| setup.settings.reached.clone());
        let (_, report) = simulate(world, |world| verify_disk(world, image, setup, checker, now, extent));
        apart.iter().for_each(|reached| self.shared.cover_storage(reached));
        self.world.note(&format!("a crash image is verified: {:x}", report.digest));
    }
}

/// Breaks connections at random times, so that clients retry requests that may have arrived.
async fn disturb(world: World, broker: Host, shared: ClientContext, mut chance: SeededRng) {
    let pause_max_us = chance.in_range(8_000..100_000);
    while shared.phase() == Phase::Load {
        let pause = Duration::from_micros(chance.in_range(500..pause_max_us));
        world.sleep(pause).await;
        shared.quiet().await;
        world.reset_connections(&broker);
    }
}

async fn verify_disk(
    world: World,
    image: Disk,
    setup: BrokerSetup,
    checker: RecordChecker,
    now: Instant,
    extent: Extent,
) {
    let machine = world.host_with_disk("judge", image);
    let address = SocketAddr::new(machine.ip(), BROKER_PORT);
    let _process = setup.start(&machine);
    let copy = CheckerCopy::new(&world, checker, now);
    verify_broker(&world.env(), address, &copy, extent).await;
}

/// Verifies the logs of all existing topics, and the committed offsets of all groups.
async fn verify_broker(env: &Env, address: SocketAddr, checker: &impl CheckerAccess, extent: Extent) {
    let topics: Vec<(Uuid, usize)> = checker.with(|checker| {
        let there = checker.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No);
        there.map(|(id, topic)| (*id, topic.partitions.len())).collect()
    });
    let mut wire = connect(env, address).await.expect("a broker that serves");
    for (id, partitions) in topics {
        for partition in 0..partitions {
            verify(&mut wire, checker, (id, partition), extent).await.expect("a broker that responds");
        }
    }
    for id in GROUPS {
        offset_committer::verify(&mut wire, checker, id).await.expect("a broker that responds");
    }
}

async fn connect(env: &Env, address: SocketAddr) -> Result<BrokerConnection, ConnectionError> {
    let mut attempts = 0;
    loop {
        match BrokerConnection::connect(env, address).await {
            Ok(wire) => return Ok(wire),
            Err(error) if attempts == 2_000 => return Err(error),
            Err(_) => attempts += 1,
        }
        env.clock.sleep_until(env.clock.now() + Duration::from_millis(5)).await;
    }
}

impl CheckerAccess for ClientContext {
    fn with<T>(&self, act: impl FnOnce(&mut RecordChecker) -> T) -> T {
        act(&mut self.checker())
    }

    fn now(&self) -> Instant {
        self.now()
    }

    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send {
        self.env.clock.sleep_until(self.now() + span)
    }
}

/// A copy of the record checker, for the nested simulation in which a broker recovers from a copy of the disk.
struct CheckerCopy {
    world: World,
    checker: Mutex<RecordChecker>,
    /// The time of the outer simulation and that of the nested one, at the moment when the checker was copied.
    copied_at: (Instant, Instant),
}

impl CheckerCopy {
    fn new(world: &World, checker: RecordChecker, now: Instant) -> Self {
        Self { world: world.clone(), checker: Mutex::new(checker), copied_at: (now, world.now()) }
    }
}

impl CheckerAccess for CheckerCopy {
    fn with<T>(&self, act: impl FnOnce(&mut RecordChecker) -> T) -> T {
        act(&mut self.checker.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn now(&self) -> Instant {
        let (ledger_s, world_s) = self.copied_at;
        ledger_s + (self.world.now() - world_s)
    }

    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send {
        self.world.sleep(span)
    }
}
