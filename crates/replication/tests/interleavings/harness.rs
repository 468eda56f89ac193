//! Runs the real replicas, log and committer of one partition in many orders of a few threads. Shuttle chooses the thread
//! that goes on before each lock and after each unlock. Time stands still, so no timeout hides a lost wake-up.
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use env::sync::{LockEvent, observe_locks};
use env::{BoxFuture, Clock, Env, Instant, Next, Worker, WorkerHandle};
use metadata::configs::BrokerConfigs;
use metadata::{Delta, Image, MetadataVersion, Update};
use protocol::topic_record::TopicRecord;
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, LeaderEpoch, TopicId};
use replication::{Partition, Replicas, ReplicationSettings};
use shuttle::scheduler::PctScheduler;
use storage::{ConfiguredDir, Identity, LogDir, LogDirs};

pub const TOPIC: &str = "letters";
pub const NODE: BrokerId = BrokerId(1);
pub const FOLLOWER: BrokerId = BrokerId(2);
const TOPIC_ID: TopicId = TopicId([7; 16]);
/// How many orders of a race are tried. Each preempts the threads at up to two random points.
const ORDERS: usize = 600;

pub type Work = Box<dyn FnOnce()>;

/// What the threads of a test do at the same time, and what must hold after them.
pub struct Race {
    pub threads: Vec<Work>,
    pub check: Work,
}

thread_local! {
    /// The work of the threads that have yet to start. They take turns on one real thread, so it need not be `Send`.
    static STARTING: RefCell<Vec<Work>> = RefCell::default();
    /// The addresses of the locks that are held, while a race runs.
    static HELD: RefCell<Option<BTreeSet<usize>>> = RefCell::default();
}

pub fn in_many_orders(prepare: impl Fn() -> Race + Send + Sync + 'static) {
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20;
    shuttle::Runner::new(PctScheduler::new_from_seed(1, 3, ORDERS), config).run(move || {
        let Race { threads, check } = prepare();
        let count = threads.len();
        STARTING.set(threads);
        HELD.set(Some(BTreeSet::new()));
        observe_locks(Some(switch_threads));
        let start = |_| shuttle::thread::spawn(|| STARTING.with_borrow_mut(Vec::pop).expect("each has its work")());
        let threads: Vec<_> = (0..count).map(start).collect();
        threads.into_iter().for_each(|thread| thread.join().expect("no thread panics"));
        observe_locks(None);
        HELD.set(None);
        check();
    });
}

fn allow_preemption() {
    if HELD.with_borrow(Option::is_some) {
        shuttle::thread::sleep(Duration::ZERO);
    }
}

/// A thread yields until a lock is free, because the real lock would block all threads. After a deadlock it does so until
/// shuttle's limit of steps fails the test.
fn switch_threads(event: LockEvent) {
    match event {
        LockEvent::WillLock(address) => {
            allow_preemption();
            while HELD.with_borrow_mut(|held| held.as_mut().is_some_and(|held| !held.insert(address))) {
                shuttle::thread::yield_now();
            }
        }
        LockEvent::HasUnlocked(address) => {
            HELD.with_borrow_mut(|held| held.as_mut().map(|held| held.remove(&address)));
            allow_preemption();
        }
    }
}

/// A broker that leads the only partition of [`TOPIC`] in epoch 0. Its tasks and workers run only when they are told to.
pub struct TestBroker {
    pub env: Env,
    pub process: Arc<Process>,
    pub replicas: Arc<Replicas>,
    image: RefCell<Image>,
}

impl TestBroker {
    /// Returns the broker, and the metadata update that it has started with.
    pub fn start() -> (Rc<Self>, Update) {
        let process = Arc::<Process>::default();
        let (clock, net, rng, spawn) = (process.clone(), process.clone(), process.clone(), process.clone());
        let env = Env { clock, disk: Arc::new(env::sim::Disk::new(1)), net, rng, spawn, tls: None, stores: None };
        let settings = storage::Settings {
            journal_file_bytes: 64 << 10,
            journal_bytes_max: 512 << 10,
            commit_bytes_max: 32 << 10,
            ..storage::Settings::default()
        };
        let identity = Identity { cluster_id: None, node_id: NODE.0 };
        let directory = LogDir::open(&env, "/data".as_ref(), &identity, settings).expect("the disk is empty");
        let directories = LogDirs::new(vec![ConfiguredDir::new("/data".into(), Some(directory))]);
        let replicas =
            Replicas::new(env.clone(), NODE, ReplicationSettings::default(), directories, BrokerConfigs::default());
        let broker = Self { env, process, replicas: Arc::new(replicas), image: RefCell::default() };
        let topic = TopicRecord { name: TOPIC.into(), topic_id: Uuid(TOPIC_ID.0), ..Default::default() };
        let update = broker.update(vec![topic.into(), assignment(Some(NODE), 0, &[NODE])]);
        broker.replicas.apply(&update);
        broker.process.run_all();
        (Rc::new(broker), update)
    }

    pub fn partition(&self) -> Arc<Partition> {
        self.replicas.partition(TOPIC, 0).expect("the replica is here")
    }

    /// Returns the metadata update of an election, which the caller must apply.
    pub fn election(&self, leader: Option<BrokerId>, epoch: i32, isr: &[BrokerId]) -> Update {
        self.update(vec![assignment(leader, epoch, isr)])
    }

    fn update(&self, records: Vec<MetadataRecord>) -> Update {
        let (mut image, mut delta) = (self.image.borrow_mut(), Delta::default());
        records.into_iter().for_each(|record| image.apply(record, &mut delta).expect("the record fits the image"));
        Update { image: Arc::new(image.clone()), delta }
    }
}

impl Drop for TestBroker {
    /// The tasks and workers refer to the process, and would otherwise never be freed.
    fn drop(&mut self) {
        drop(std::mem::take(&mut *self.process.jobs.lock().expect("no thread has panicked")));
    }
}

fn assignment(leader: Option<BrokerId>, epoch: i32, isr: &[BrokerId]) -> MetadataRecord {
    let partition = metadata::Partition {
        replicas: [NODE, FOLLOWER].into_iter().collect(),
        isr: isr.iter().copied().collect(),
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: epoch,
        ..Default::default()
    };
    partition.to_record(TOPIC_ID, 0, MetadataVersion::OLDEST).into()
}

#[derive(Default)]
pub struct Process {
    pub now: AtomicU64,
    random: AtomicU64,
    jobs: Mutex<Vec<Arc<Job>>>,
}

/// A task or a worker.
pub struct Job {
    name: &'static str,
    pub is_woken: Arc<WakeFlag>,
    /// Polls the task or steps the worker once. It is absent while it runs, and after it has ended.
    step: Mutex<Option<Step>>,
}

type Step = Box<dyn FnMut(&Waker) -> Poll<()> + Send>;

pub struct WakeFlag(pub AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl Process {
    /// Runs the jobs whose name contains `name` until none of them is woken.
    pub fn run(&self, name: &str) {
        while let Some(job) = self.jobs(name).into_iter().find(|job| job.is_woken.0.swap(false, Ordering::SeqCst)) {
            let taken = job.step.lock().expect("no thread has panicked").take();
            if let Some(mut step) = taken
                && step(&job.is_woken.clone().into()).is_pending()
            {
                *job.step.lock().expect("no thread has panicked") = Some(step);
            }
            allow_preemption();
        }
    }

    pub fn run_all(&self) {
        self.run("");
    }

    pub fn jobs(&self, name: &str) -> Vec<Arc<Job>> {
        let jobs = self.jobs.lock().expect("no thread has panicked");
        jobs.iter().filter(|job| job.name.contains(name)).cloned().collect()
    }

    fn add(&self, name: &'static str, step: Step) -> Waker {
        let is_woken = Arc::new(WakeFlag(AtomicBool::new(true)));
        let job = Job { name, is_woken: is_woken.clone(), step: Mutex::new(Some(step)) };
        self.jobs.lock().expect("no thread has panicked").push(Arc::new(job));
        is_woken.into()
    }
}

impl env::Spawn for Process {
    fn task(&self, name: &'static str, mut future: BoxFuture<()>) {
        self.add(name, Box::new(move |waker| future.as_mut().poll(&mut Context::from_waker(waker))));
    }

    fn worker(&self, name: &'static str, mut worker: Box<dyn Worker>) -> WorkerHandle {
        let step = move |waker: &Waker| match worker.step() {
            Next::Again => {
                waker.wake_by_ref();
                Poll::Pending
            }
            Next::At(_) | Next::Idle => Poll::Pending,
            Next::Stop => Poll::Ready(()),
        };
        WorkerHandle::new(self.add(name, Box::new(step))).0
    }
}

impl Clock for Process {
    fn now(&self) -> Instant {
        Instant(self.now.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> i64 {
        1_000_000
    }

    fn sleep_until(&self, _at: Instant) -> BoxFuture<()> {
        Box::pin(std::future::pending())
    }
}

impl env::Rng for Process {
    fn fill(&self, bytes: &mut [u8]) {
        env::sim::SeededRng::new(self.random.fetch_add(1, Ordering::SeqCst)).fill(bytes);
    }
}

impl env::Net for Process {
    fn listen(&self, _address: SocketAddr, _options: env::ListenOptions) -> std::io::Result<Box<dyn env::Listener>> {
        Err(std::io::ErrorKind::Unsupported.into())
    }

    fn connect(&self, _address: SocketAddr) -> BoxFuture<std::io::Result<env::Connection>> {
        Box::pin(std::future::pending())
    }

    fn resolve(&self, _host: &str, _port: u16) -> BoxFuture<std::io::Result<Vec<SocketAddr>>> {
        Box::pin(std::future::pending())
    }
}
