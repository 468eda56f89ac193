//! A test harness with one log directory on a simulated disk. The engine's background threads (workers) are stepped
//! manually, so each test controls their interleaving. Time advances only when all of them are idle.
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::Wake;
use std::time::Duration;

use bytes::Bytes;
use env::sim::{Disk, SeededRng};
use env::sync::Mutex;
use env::{BoxFuture, Clock, Connection, Env, Instant, Listener, Net, Next, Rng, Spawn, Worker, WorkerHandle};
use record::{
    BatchBuilder, Decompressor, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
    TopicPartition,
};
use storage::batch_validation::{Origin, Rules, Validated, validate};
use storage::{AppendError, AppendedBatch, Identity, Log, LogDir, OpenError, Settings, Slice};

pub const ROOT: &str = "/data";
pub const NOW: Timestamp = Timestamp(1_000_000);

pub struct Harness {
    pub disk: Disk,
    pub process: Arc<SimProcess>,
    pub dir: LogDir,
}

/// The clock, RNG and worker threads of one simulated process.
pub struct SimProcess {
    now: AtomicU64,
    wall_ms: AtomicI64,
    chance: Mutex<SeededRng>,
    workers: Mutex<Vec<WorkerSlot>>,
}

struct WorkerSlot {
    name: &'static str,
    worker: Option<Box<dyn Worker>>,
    is_woken: Arc<AtomicBool>,
    next: Next,
}

/// Settings with small sizes, so that a few appends trigger flushes and journal file changes.
pub fn settings() -> Settings {
    Settings {
        journal_file_bytes: 64 << 10,
        journal_bytes_max: 512 << 10,
        checkpoint_bytes: u64::MAX / 2,
        commit_bytes_max: 32 << 10,
        memory_bytes_max: 1 << 20,
        segment_write_bytes: 8 << 10,
        ..Settings::default()
    }
}

pub fn identity() -> Identity {
    Identity { cluster_id: None, node_id: 1 }
}

pub fn env_on(disk: &Disk, process: &Arc<SimProcess>) -> Env {
    Env {
        clock: process.clone(),
        disk: Arc::new(disk.clone()),
        net: Arc::new(NoNet),
        rng: process.clone(),
        spawn: process.clone(),
        tls: None,
        stores: None,
    }
}

impl Harness {
    pub fn new(settings: Settings) -> Harness {
        Harness::on(Disk::new(1), settings).unwrap()
    }

    /// Starts a new simulated process that recovers from `disk`.
    pub fn on(disk: Disk, settings: Settings) -> Result<Harness, OpenError> {
        Harness::with_seed(disk, settings, 1)
    }

    pub fn with_seed(disk: Disk, settings: Settings, seed: u64) -> Result<Harness, OpenError> {
        let process = SimProcess::new(seed);
        let env = env_on(&disk, &process);
        let dir = LogDir::open(&env, Path::new(ROOT), &identity(), settings)?;
        Ok(Harness { disk, process, dir })
    }

    /// Runs the engine's background threads until all are idle, without advancing the clock.
    pub fn run(&self) {
        while self.process.step_any() {}
    }

    /// Runs the engine's background threads while the clock advances by `span`.
    pub fn run_for(&self, span: Duration) {
        let end = self.process.now() + span;
        loop {
            self.run();
            match self.process.next_timer() {
                Some(at) if at <= end => self.process.set_now(at),
                _ => break,
            }
        }
        self.process.set_now(end);
        self.run();
    }

    pub fn close(&self) {
        let mut ticket = self.dir.close();
        for _ in 0..10_000 {
            self.run_for(Duration::from_millis(1));
            if ticket.try_recv().is_ok() {
                self.run();
                return;
            }
        }
        panic!("the directory does not close");
    }

    pub fn create(&self, topic: &str) -> Arc<Log> {
        self.create_with(topic, storage::LogConfig::default())
    }

    pub fn create_with(&self, topic: &str, config: storage::LogConfig) -> Arc<Log> {
        self.dir.create_log(TopicPartition::new(topic, 0), topic_id(topic), config, None).unwrap()
    }

    pub fn log(&self, topic: &str) -> Arc<Log> {
        self.dir.log(topic_id(topic), 0).unwrap()
    }

    /// Runs the engine's background threads until the operation's result arrives.
    pub fn wait<T>(&self, mut ticket: storage::Ticket<T>) -> T {
        for _ in 0..1000 {
            self.run_for(Duration::from_millis(1));
            if let Ok(answer) = ticket.try_recv() {
                return answer;
            }
        }
        panic!("the ticket does not resolve");
    }
}

pub fn topic_id(topic: &str) -> TopicId {
    let mut id = [0x40; 16];
    let len = topic.len().min(16);
    id[..len].copy_from_slice(&topic.as_bytes()[..len]);
    TopicId(id)
}

pub fn checked(bytes: &Bytes) -> Validated {
    let origin = Origin::Client { produce_version: 9 };
    validate(bytes, &Rules::default(), origin, NOW, &mut Decompressor::default()).unwrap()
}

/// Builds a batch of `records` records with values of `value_bytes`, which contain `tag`.
pub fn batch(tag: u64, records: usize, value_bytes: usize) -> Bytes {
    build(BatchBuilder::default(), tag, records, value_bytes)
}

pub fn idempotent_batch(tag: u64, producer: i64, sequence: i32) -> Bytes {
    sized_idempotent_batch(tag, producer, sequence, 20)
}

pub fn sized_idempotent_batch(tag: u64, producer: i64, sequence: i32, value_bytes: usize) -> Bytes {
    let builder =
        BatchBuilder::default().with_producer(ProducerId(producer), ProducerEpoch(0), Sequence(sequence), false);
    build(builder, tag, 1, value_bytes)
}

/// Builds a batch with one record for `key`, whose value contains `tag`. Without a value it is a tombstone.
pub fn keyed_batch(tag: u64, key: &str, value_bytes: Option<usize>) -> Bytes {
    let mut builder = BatchBuilder::default();
    let value = value_bytes.map(|size_bytes| {
        let mut value = vec![tag as u8; size_bytes.max(8)];
        value[..8].copy_from_slice(&tag.to_be_bytes());
        value
    });
    builder.append(NOW, Some(key.as_bytes()), value.as_deref());
    builder.build().into()
}

fn build(mut builder: BatchBuilder, tag: u64, records: usize, value_bytes: usize) -> Bytes {
    let mut value = vec![tag as u8; value_bytes.max(8)];
    value[..8].copy_from_slice(&tag.to_be_bytes());
    for _ in 0..records {
        builder.append(NOW, Some(b"key"), Some(&value));
    }
    builder.build().into()
}

pub fn append(log: &Log, bytes: &Bytes) -> Result<AppendedBatch, AppendError> {
    log.append(&checked(bytes), bytes, LeaderEpoch(1), NOW)
}

/// Returns every batch that is backed up in `set-aside/`.
pub fn set_aside(disk: &Disk) -> Vec<Vec<u8>> {
    let aside = format!("{ROOT}/set-aside");
    let mut found = Vec::new();
    for directory in env::Disk::read_dir(disk, Path::new(&aside)).unwrap_or_default() {
        let directory = format!("{aside}/{}", directory.name);
        for file in env::Disk::read_dir(disk, Path::new(&directory)).unwrap_or_default() {
            let bytes = disk.visible(format!("{directory}/{}", file.name)).unwrap_or_default();
            found.extend(record::Batches::new(&bytes).map_while(Result::ok).map(|batch| batch.bytes().to_vec()));
        }
    }
    found
}

/// Returns all batches of the log from its start offset on, concatenated.
pub fn contents(log: &Log) -> Vec<u8> {
    contents_from(log, log.ends().log_start)
}

pub fn contents_from(log: &Log, from: Offset) -> Vec<u8> {
    let mut from = from;
    let end = log.ends().log_end;
    let mut all = Vec::new();
    while from < end {
        let read = log.read_blocking(from, 4096, end, true);
        let read = read.unwrap_or_else(|error| panic!("{log:?} at {from}: {error}"));
        let mut bytes = Vec::new();
        for slice in read.slices {
            match slice {
                Slice::Memory(part) => bytes.extend_from_slice(&part),
                Slice::File(file) => bytes.extend_from_slice(&file.read_checked().unwrap()),
            }
        }
        for batch in record::Batches::new(&bytes) {
            from = batch.unwrap().next_offset();
        }
        assert!(!bytes.is_empty(), "nothing at {from} before {end}");
        all.extend_from_slice(&bytes);
    }
    all
}

impl SimProcess {
    pub fn new(seed: u64) -> Arc<SimProcess> {
        Arc::new(SimProcess {
            now: AtomicU64::new(1),
            wall_ms: AtomicI64::new(NOW.0),
            chance: Mutex::new(SeededRng::new(seed)),
            workers: Mutex::default(),
        })
    }

    pub fn set_now(&self, at: Instant) {
        self.now.store(at.0, Ordering::Relaxed);
    }

    pub fn set_wall_ms(&self, wall_ms: i64) {
        self.wall_ms.store(wall_ms, Ordering::Relaxed);
    }

    /// Steps the first background thread that has work. Returns false if all are idle.
    pub fn step_any(&self) -> bool {
        let count = self.workers.lock().len();
        (0..count).any(|index| self.step_at(index))
    }

    /// Returns the indexes of the background threads that have work to do.
    pub fn runnable(&self) -> Vec<usize> {
        let workers = self.workers.lock();
        (0..workers.len()).filter(|index| workers[*index].is_runnable(self.now())).collect()
    }

    pub fn step_named(&self, name: &str) -> bool {
        let index = self.workers.lock().iter().position(|slot| slot.name == name && slot.worker.is_some());
        index.is_some_and(|index| self.step_at(index))
    }

    pub fn step_at(&self, index: usize) -> bool {
        let now = self.now();
        let mut worker = {
            let mut workers = self.workers.lock();
            let slot = &mut workers[index];
            if !slot.is_runnable(now) {
                return false;
            }
            slot.is_woken.store(false, Ordering::Relaxed);
            slot.worker.take().expect("runnable")
        };
        let next = worker.step();
        let slot = &mut self.workers.lock()[index];
        slot.next = next;
        if next != Next::Stop {
            slot.worker = Some(worker);
        }
        true
    }

    pub fn next_timer(&self) -> Option<Instant> {
        let workers = self.workers.lock();
        let at = |slot: &WorkerSlot| match (slot.next, &slot.worker) {
            (Next::At(at), Some(_)) => Some(at),
            _ => None,
        };
        workers.iter().filter_map(at).min()
    }

    /// Ends the simulated process and drops its threads.
    pub fn end(&self) {
        self.workers.lock().clear();
    }
}

impl WorkerSlot {
    fn is_runnable(&self, now: Instant) -> bool {
        let is_due = match self.next {
            Next::Again => true,
            Next::At(at) => at <= now,
            Next::Idle | Next::Stop => false,
        };
        self.worker.is_some() && (is_due || self.is_woken.load(Ordering::Relaxed))
    }
}

struct WakeFlag(Arc<AtomicBool>);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Spawn for SimProcess {
    fn task(&self, _name: &'static str, _future: BoxFuture<()>) {
        panic!("the engine has no tasks");
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let is_woken = Arc::new(AtomicBool::new(false));
        let (handle, _stopped) = WorkerHandle::new(Arc::new(WakeFlag(is_woken.clone())).into());
        self.workers.lock().push(WorkerSlot { name, worker: Some(worker), is_woken, next: Next::Again });
        handle
    }
}

impl Clock for SimProcess {
    fn now(&self) -> Instant {
        Instant(self.now.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn sleep_until(&self, _at: Instant) -> BoxFuture<()> {
        panic!("the engine does not sleep");
    }
}

impl Rng for SimProcess {
    fn fill(&self, bytes: &mut [u8]) {
        self.chance.lock().fill(bytes);
    }
}

struct NoNet;

impl Net for NoNet {
    fn listen(&self, _address: SocketAddr, _wanted: env::ListenOptions) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn connect(&self, _address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn resolve(&self, _host: &str, _port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}
