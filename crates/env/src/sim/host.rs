//! A simulated host: an IP address, a disk and one process. Tests can kill it, cut its power, pause it and reboot it.
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use super::bandwidth::Bandwidth;
use super::clock::Clock;
use super::disk::{Call, Disk, PAGE};
use super::event_queue::{Event, SimCore, lock};
use super::net::{Link, Net, Side};
use super::random::SeededRng;
use super::thread::{Spawn, Thread};
use crate::{Env, Instant};

/// The wall-clock time at the start of a simulation, in November 2023.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// A handle to a simulated host. Clones refer to the same host.
#[derive(Clone)]
pub struct Host {
    pub(super) core: Arc<HostCore>,
}

pub struct HostCore {
    core: Arc<SimCore>,
    pub id: usize,
    pub name: String,
    /// The id of the first host of the same machine. The hosts of a machine have one address and one wall clock.
    machine: usize,
    wall_jump_ms: Arc<AtomicI64>,
    disk_stalls_until: AtomicU64,
    /// How much longer than usual each sync takes.
    sync_delay_ns: AtomicU64,
    /// The workers that are blocked on the frozen disk. `None` if the disk is not frozen.
    frozen: Mutex<Option<Vec<Arc<Thread>>>>,
    disk_bandwidth: Bandwidth,
    pub send_bandwidth: Bandwidth,
    pub receive_bandwidth: Bandwidth,
    state: Mutex<HostState>,
}

struct HostState {
    boot: Option<Arc<HostProcess>>,
    /// The disk that the next process will find, while the host is down.
    disk: Disk,
    /// Whether a planned crash during a disk call is a process kill ([`KILLED`]) or a power loss ([`WITHOUT_POWER`]).
    ends_by: u8,
    /// The previous process's disk handle, whose memory is freed at the next boot.
    ended: Option<Disk>,
    rng: SeededRng,
    waiting_for_down: Vec<Waker>,
    /// Connections broken by a power loss, whose peers have not been reset yet.
    cut: Vec<(Arc<Link>, Side)>,
}

/// One run of the process on a simulated host, from its boot until its kill or power loss.
pub struct HostProcess {
    pub host: Arc<HostCore>,
    state: AtomicU8,
    pub disk: Disk,
    rng: Mutex<SeededRng>,
    /// The random offset of this process's monotonic clock from the simulated time.
    clock_base: u64,
    pub threads: Mutex<BTreeMap<u64, Arc<Thread>>>,
    /// The threads that have become runnable while the host is paused. `None` if it is not paused.
    paused: Mutex<Option<Vec<Arc<Thread>>>>,
}

/// The I/O latency that stands for a frozen disk, on which writes and syncs do not complete.
pub const FROZEN: u64 = u64::MAX;

const UP: u8 = 0;
const KILLED: u8 = 1;
const WITHOUT_POWER: u8 = 2;

impl HostCore {
    pub fn new(core: &Arc<SimCore>, id: usize, name: &str, disk: Option<Disk>, beside: Option<&Self>) -> Arc<Self> {
        let mut rng = core.fork_rng();
        let empty = Disk::new(rng.next_u64());
        let disk = disk.unwrap_or(empty);
        let (boot, ended, ends_by) = (None, None, WITHOUT_POWER);
        let state = HostState { boot, disk, ends_by, ended, rng, waiting_for_down: Vec::new(), cut: Vec::new() };
        Arc::new(Self {
            core: core.clone(),
            id,
            name: name.to_owned(),
            machine: beside.map_or(id, |other| other.machine),
            wall_jump_ms: beside.map(|other| other.wall_jump_ms.clone()).unwrap_or_default(),
            disk_stalls_until: AtomicU64::new(0),
            sync_delay_ns: AtomicU64::new(0),
            frozen: Mutex::default(),
            disk_bandwidth: Bandwidth::default(),
            send_bandwidth: Bandwidth::default(),
            receive_bandwidth: Bandwidth::default(),
            state: Mutex::new(state),
        })
    }

    pub fn ip(&self) -> IpAddr {
        let number = u16::try_from(self.machine + 1).expect("fewer than 65,535 hosts");
        let [high, low] = number.to_be_bytes();
        Ipv4Addr::new(10, 0, high, low).into()
    }

    pub fn wall_ms(&self) -> i64 {
        WALL_START_MS + (self.core.now() / 1_000_000) as i64 + self.wall_jump_ms.load(Ordering::Relaxed)
    }

    pub fn boot(&self) -> Option<Arc<HostProcess>> {
        lock(&self.state).boot.clone()
    }

    /// Remembers a connection broken by a power loss. The peer gets a TCP reset when this host boots again.
    pub fn cut(&self, link: Arc<Link>, side: Side) {
        lock(&self.state).cut.push((link, side));
    }

    fn go_down(&self, how: u8) {
        let mut state = lock(&self.state);
        let Some(boot) = state.boot.take() else { return };
        boot.state.store(how, Ordering::Relaxed);
        let waiting = std::mem::take(&mut state.waiting_for_down);
        state.ended = Some(boot.disk.clone());
        state.disk = match how {
            KILLED => boot.disk.kill(),
            _ => boot.disk.power_loss(&mut state.rng),
        };
        drop(state);
        self.core.network.forget_listeners(self.id);
        drop(lock(&boot.paused).take());
        lock(&self.frozen).iter_mut().for_each(Vec::clear);
        let threads = std::mem::take(&mut *lock(&boot.threads));
        threads.values().for_each(|thread| thread.end());
        for link in self.core.network.links_of(self.id) {
            link.process_ended(&boot);
        }
        waiting.into_iter().for_each(Waker::wake);
    }

    pub fn forget_disk(&self) {
        let mut state = lock(&self.state);
        let (disk, ended) = (std::mem::take(&mut state.disk), state.ended.take());
        drop(state);
        disk.forget();
        ended.iter().for_each(Disk::forget);
    }

    /// Breaks this host's reference cycles at the end of the simulation, so that its memory is freed.
    pub fn tear_down(&self) {
        if let Some(boot) = self.boot() {
            boot.disk.forget(); // Discard the disk's content first, to save the cost of simulating a power loss on it.
        }
        self.go_down(WITHOUT_POWER);
        self.forget_disk();
        let cut = std::mem::take(&mut lock(&self.state).cut);
        drop(cut);
    }
}

impl Host {
    pub fn name(&self) -> &str {
        &self.core.name
    }

    pub fn ip(&self) -> IpAddr {
        self.core.ip()
    }

    pub fn is_up(&self) -> bool {
        self.core.boot().is_some()
    }

    /// The `Env` of the host's running process. The host must be up.
    pub fn env(&self) -> Env {
        self.core.boot().unwrap_or_else(|| panic!("{} is down", self.name())).env()
    }

    /// Starts a new process on the existing disk. The host must be down.
    pub fn boot(&self) -> Env {
        let mut state = lock(&self.core.state);
        assert!(state.boot.is_none(), "{} is up already", self.core.name);
        let boot = Arc::new(HostProcess {
            host: self.core.clone(),
            state: AtomicU8::new(UP),
            disk: state.disk.clone(),
            rng: Mutex::new(state.rng.fork()),
            clock_base: state.rng.in_range(0..1 << 50),
            threads: Mutex::default(),
            paused: Mutex::default(),
        });
        state.boot = Some(boot.clone());
        state.ends_by = WITHOUT_POWER;
        let cut = std::mem::take(&mut state.cut);
        let ended = state.ended.take();
        drop(state);
        ended.iter().for_each(Disk::forget);
        for (link, side) in cut {
            link.reset(side.other());
        }
        boot.env()
    }

    /// The disk of the present process, or the one that the next process will find.
    pub fn disk(&self) -> Disk {
        let state = lock(&self.core.state);
        state.boot.as_ref().map_or(&state.disk, |boot| &boot.disk).clone()
    }

    /// Kills the process. Its tasks and workers are dropped, its connections end, and all that it has written stays.
    pub fn kill(&self) {
        self.core.go_down(KILLED);
    }

    /// Cuts the power. Synced data survives, and so does a random part of the rest. Peers are not notified.
    pub fn power_loss(&self) {
        self.core.go_down(WITHOUT_POWER);
    }

    /// Stops all threads until [`Host::resume`], like SIGSTOP. Connections stay open and buffer incoming data.
    pub fn pause(&self) {
        if let Some(boot) = self.core.boot() {
            lock(&boot.paused).get_or_insert_default();
        }
    }

    pub fn resume(&self) {
        let held = self.core.boot().and_then(|boot| lock(&boot.paused).take());
        held.into_iter().flatten().for_each(|thread| thread.resume());
    }

    pub fn is_paused(&self) -> bool {
        self.core.boot().is_some_and(|boot| lock(&boot.paused).is_some())
    }

    /// Replaces the host's disk, for example with an empty one, an old backup, or a copy of another host's disk
    /// ([`Disk::fork`]). The host must be down.
    pub fn replace_disk(&self, disk: Disk) {
        let mut state = lock(&self.core.state);
        assert!(state.boot.is_none(), "{} is up, and needs its disk", self.core.name);
        state.disk = disk;
    }

    /// Stalls the disk for `span`. A worker that writes or syncs during that time blocks until it is over.
    pub fn stall_disk(&self, span: Duration) {
        let until = self.core.core.now() + span.as_nanos() as u64;
        self.core.disk_stalls_until.fetch_max(until, Ordering::Relaxed);
    }

    /// Ends a stall of the disk: later writes and syncs take their usual time.
    pub fn end_disk_stall(&self) {
        self.core.disk_stalls_until.store(0, Ordering::Relaxed);
    }

    /// Like [`Host::stall_disk`], but until [`Host::thaw_disk`].
    pub fn freeze_disk(&self) {
        lock(&self.core.frozen).get_or_insert_default();
    }

    /// Like [`Host::freeze_disk`], but blocks only the workers that write to this directory or sync it.
    pub fn freeze_directory(&self, path: &str) {
        self.disk().set_frozen_directory(Some(path));
        self.freeze_disk();
    }

    pub fn thaw_disk(&self) {
        self.disk().set_frozen_directory(None);
        let waiting = lock(&self.core.frozen).take();
        waiting.into_iter().flatten().for_each(|thread| thread.thaw());
    }

    /// From now on each sync takes this much longer than usual.
    pub fn slow_down_disk(&self, by: Duration) {
        self.core.sync_delay_ns.store(by.as_nanos() as u64, Ordering::Relaxed);
    }

    /// From now on the writes and cold reads of all threads share this bandwidth, and a sync waits for those before it.
    pub fn limit_disk(&self, bytes_per_second: u64) {
        self.core.disk_bandwidth.limit(bytes_per_second);
    }

    /// From now on all connections to other hosts share this bandwidth, in each direction.
    pub fn limit_network(&self, bytes_per_second: u64) {
        self.core.send_bandwidth.limit(bytes_per_second);
        self.core.receive_bandwidth.limit(bytes_per_second);
    }

    /// Plans a power loss during a mutating disk call, after `operations` further calls have succeeded.
    pub fn power_loss_in(&self, operations: u64) {
        let disk = self.disk();
        disk.crash_at(disk.operations() + operations);
    }

    /// Plans a power loss during a `call` on a path that contains `path_part`, after `skip` such calls.
    pub fn power_loss_in_call(&self, call: Call, path_part: &str, skip: u64) {
        self.disk().crash_in(call, path_part, skip);
    }

    /// Like [`Host::power_loss_in_call`], but only kills the process. An interrupted sync guarantees nothing.
    pub fn kill_in_call(&self, call: Call, path_part: &str, skip: u64) {
        lock(&self.core.state).ends_by = KILLED;
        self.disk().crash_in(call, path_part, skip);
    }

    /// Completes once the host is down.
    pub async fn down(&self) {
        poll_fn(|context| {
            let mut state = lock(&self.core.state);
            match state.boot {
                None => Poll::Ready(()),
                Some(_) => {
                    state.waiting_for_down.push(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await;
    }

    pub fn jump_wall_ms(&self, by_ms: i64) {
        self.core.wall_jump_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    pub fn wall_ms(&self) -> i64 {
        self.core.wall_ms()
    }

    /// The names of the host's threads, for the report of a deadlock.
    pub fn threads(&self) -> Vec<String> {
        let Some(boot) = self.core.boot() else { return Vec::new() };
        lock(&boot.threads).values().map(|thread| thread.to_string()).collect()
    }
}

impl HostProcess {
    pub fn core(&self) -> &Arc<SimCore> {
        &self.host.core
    }

    fn env(self: &Arc<Self>) -> Env {
        Env {
            clock: Arc::new(Clock { boot: self.clone() }),
            disk: Arc::new(self.disk.clone()),
            net: Arc::new(Net { boot: self.clone() }),
            rng: Arc::new(Rng { boot: self.clone() }),
            spawn: Arc::new(Spawn { boot: self.clone() }),
            tls: None,
            stores: None,
        }
    }

    pub fn is_up(&self) -> bool {
        self.state.load(Ordering::Relaxed) == UP
    }

    pub fn has_lost_power(&self) -> bool {
        self.state.load(Ordering::Relaxed) == WITHOUT_POWER
    }

    /// Whether the process can still use the network. It cannot once the power has failed, even if a thread still runs.
    pub fn can_act(&self) -> bool {
        self.is_up() && !self.disk.is_off()
    }

    pub fn now(&self) -> Instant {
        Instant(self.core().now() + self.clock_base)
    }

    pub fn world_time(&self, at: Instant) -> Option<u64> {
        (at != Instant::NEVER).then(|| at.0.saturating_sub(self.clock_base))
    }

    /// If the host is paused, holds this thread back until the host resumes, and returns true.
    pub fn holds(&self, thread: &Arc<Thread>) -> bool {
        let mut paused = lock(&self.paused);
        paused.iter_mut().for_each(|held| held.push(thread.clone()));
        paused.is_some()
    }

    /// Blocks a worker until the disk is no longer frozen.
    pub fn wait_for_thaw(&self, thread: &Arc<Thread>) {
        lock(&self.host.frozen).iter_mut().for_each(|waiting| waiting.push(thread.clone()));
    }

    /// Ends a thread's step, and returns the latency of its disk I/O, or [`FROZEN`] if the disk is frozen.
    pub fn step_ended(&self) -> u64 {
        if !self.is_up() {
            return 0;
        }
        let (work, off) = self.disk.step_ended(self.host.wall_ms());
        if off {
            let how = lock(&self.host.state).ends_by;
            self.host.go_down(how);
            return 0;
        }
        let (core, settings) = (self.core(), &self.core().settings);
        if work.writes + work.cold_reads + work.syncs == 0 {
            return 0;
        }
        let shared_ns =
            self.host.disk_bandwidth.transfer(core.now(), work.written_bytes + work.cold_reads * PAGE as u64);
        let mut busy_ns = shared_ns.unwrap_or(work.written_bytes * 1000 / settings.write_bytes_per_us);
        if work.writes > 0 {
            busy_ns += core.span_ns(&settings.write_ns);
        }
        if work.cold_reads > 0 {
            busy_ns += core.span_ns(&settings.cold_read_ns);
        }
        for _ in 0..work.syncs {
            busy_ns += core.sync_ns() + self.host.sync_delay_ns.load(Ordering::Relaxed);
        }
        if work.writes + work.syncs > 0 {
            if lock(&self.host.frozen).is_some() && !work.avoids_frozen_directory {
                return FROZEN;
            }
            busy_ns += self.host.disk_stalls_until.load(Ordering::Relaxed).saturating_sub(core.now());
        }
        busy_ns
    }
}

struct Rng {
    boot: Arc<HostProcess>,
}

impl crate::Rng for Rng {
    fn fill(&self, bytes: &mut [u8]) {
        lock(&self.boot.rng).fill(bytes);
    }
}

impl Link {
    /// Schedules a TCP reset for `side`. A network partition delays it.
    pub(super) fn reset(self: Arc<Self>, side: Side) {
        let core = self.core().clone();
        core.schedule(core.soon(), Event::Reset(self, side));
    }
}
