//! A machine: an address, a disk and the process that runs on it, which can be killed, lose its power and boot again.
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use super::clock::Clock;
use super::disk::{Call, Disk};
use super::event_queue::{Event, SimCore, lock};
use super::net::{Link, Net, Side};
use super::random::SeededRng;
use super::thread::{Spawn, Thread};
use crate::{Env, Instant};

/// The wall clock when a world begins: in November 2023.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// Cheap to clone; every clone is the same machine.
#[derive(Clone)]
pub struct Host {
    pub(super) core: Arc<HostCore>,
}

pub struct HostCore {
    core: Arc<SimCore>,
    pub id: usize,
    pub name: String,
    wall_jump_ms: AtomicI64,
    disk_stalls_until: AtomicU64,
    /// How much longer than usual each sync takes.
    sync_delay_ns: AtomicU64,
    /// While the disk is frozen, the workers that wait for it.
    frozen: Mutex<Option<Vec<Arc<Thread>>>>,
    state: Mutex<HostState>,
}

struct HostState {
    boot: Option<Arc<HostProcess>>,
    /// While the machine is down, the disk that the next boot finds.
    disk: Disk,
    /// How a planned crash inside a call of the disk ends the process: [`KILLED`] or [`WITHOUT_POWER`].
    ends_by: u8,
    /// The last process's view of the disk.
    ended: Option<Disk>,
    rng: SeededRng,
    waiting_for_down: Vec<Waker>,
    /// Connections that a power loss cut: their peers do not know yet.
    cut: Vec<(Arc<Link>, Side)>,
}

/// One process of a machine, from its start to its end.
pub struct HostProcess {
    pub host: Arc<HostCore>,
    state: AtomicU8,
    pub disk: Disk,
    rng: Mutex<SeededRng>,
    /// What the monotonic clock of this process shows when the world begins.
    clock_base: u64,
    pub threads: Mutex<BTreeMap<u64, Arc<Thread>>>,
    /// While the machine is paused, the threads that are due.
    paused: Mutex<Option<Vec<Arc<Thread>>>>,
}

/// The time that work takes on a frozen disk.
pub const FROZEN: u64 = u64::MAX;

const UP: u8 = 0;
const KILLED: u8 = 1;
const WITHOUT_POWER: u8 = 2;

impl HostCore {
    pub fn new(core: &Arc<SimCore>, id: usize, name: &str, disk: Option<Disk>) -> Arc<Self> {
        let mut rng = core.fork_rng();
        let empty = Disk::new(rng.next_u64());
        let disk = disk.unwrap_or(empty);
        let (boot, ended, ends_by) = (None, None, WITHOUT_POWER);
        let state = HostState { boot, disk, ends_by, ended, rng, waiting_for_down: Vec::new(), cut: Vec::new() };
        Arc::new(Self {
            core: core.clone(),
            id,
            name: name.to_owned(),
            wall_jump_ms: AtomicI64::new(0),
            disk_stalls_until: AtomicU64::new(0),
            sync_delay_ns: AtomicU64::new(0),
            frozen: Mutex::default(),
            state: Mutex::new(state),
        })
    }

    pub fn ip(&self) -> IpAddr {
        let number = u16::try_from(self.id + 1).expect("fewer than 65,535 hosts");
        let [high, low] = number.to_be_bytes();
        Ipv4Addr::new(10, 0, high, low).into()
    }

    pub fn wall_ms(&self) -> i64 {
        WALL_START_MS + (self.core.now() / 1_000_000) as i64 + self.wall_jump_ms.load(Ordering::Relaxed)
    }

    pub fn boot(&self) -> Option<Arc<HostProcess>> {
        lock(&self.state).boot.clone()
    }

    /// Keeps a connection that a power loss has cut. The peer learns of the cut when this machine boots again.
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

    /// Frees this machine at the end of the world, when its parts still refer to those of other machines.
    pub fn tear_down(&self) {
        if let Some(boot) = self.boot() {
            boot.disk.forget(); // Nobody will ask what was left.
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

    /// The world of the present process. The machine must be up.
    pub fn env(&self) -> Env {
        self.core.boot().unwrap_or_else(|| panic!("{} is down", self.name())).env()
    }

    /// Starts a process on what the disk holds. The machine must be down.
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

    /// Cuts the power. Only what was synced stays for sure, and a part of the rest by rng. Peers are not told.
    pub fn power_loss(&self) {
        self.core.go_down(WITHOUT_POWER);
    }

    /// Stops all threads until [`Host::resume`], like a SIGSTOP. The kernel lives: connections stay, and take what arrives.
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

    /// Gives the machine another disk: an empty one, an older image of its own, or a copy of another machine's
    /// ([`Disk::fork`]). The machine must be down.
    pub fn replace_disk(&self, disk: Disk) {
        let mut state = lock(&self.core.state);
        assert!(state.boot.is_none(), "{} is up, and needs its disk", self.core.name);
        state.disk = disk;
    }

    /// Stops the disk for `span` from now on. A worker that writes or syncs meanwhile goes on afterwards.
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

    pub fn thaw_disk(&self) {
        let waiting = lock(&self.core.frozen).take();
        waiting.into_iter().flatten().for_each(|thread| thread.thaw());
    }

    /// From now on each sync takes this much longer than usual.
    pub fn slow_down_disk(&self, by: Duration) {
        self.core.sync_delay_ns.store(by.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Cuts the power inside a mutating call of the disk, after `operations` others.
    pub fn power_loss_in(&self, operations: u64) {
        let disk = self.disk();
        disk.crash_at(disk.operations() + operations);
    }

    /// Cuts the power inside a call of this kind on a path that contains `path_part`, after `skip` others.
    pub fn power_loss_in_call(&self, call: Call, path_part: &str, skip: u64) {
        self.disk().crash_in(call, path_part, skip);
    }

    /// Like [`Host::power_loss_in_call`], but kills the process. The effect of a sync is unknown then.
    pub fn kill_in_call(&self, call: Call, path_part: &str, skip: u64) {
        lock(&self.core.state).ends_by = KILLED;
        self.disk().crash_in(call, path_part, skip);
    }

    /// Completes once the machine is down.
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

    /// The names of the threads, which help to find out why nothing happens.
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
        }
    }

    pub fn is_up(&self) -> bool {
        self.state.load(Ordering::Relaxed) == UP
    }

    pub fn has_lost_power(&self) -> bool {
        self.state.load(Ordering::Relaxed) == WITHOUT_POWER
    }

    /// Whether the process can still act on others. If the power failed in a disk call, the rest of that step cannot.
    pub fn can_act(&self) -> bool {
        self.is_up() && !self.disk.is_off()
    }

    pub fn now(&self) -> Instant {
        Instant(self.core().now() + self.clock_base)
    }

    pub fn world_time(&self, at: Instant) -> Option<u64> {
        (at != Instant::NEVER).then(|| at.0.saturating_sub(self.clock_base))
    }

    /// If the machine is paused, keeps this thread from running and returns true.
    pub fn holds(&self, thread: &Arc<Thread>) -> bool {
        let mut paused = lock(&self.paused);
        paused.iter_mut().for_each(|held| held.push(thread.clone()));
        paused.is_some()
    }

    /// Keeps a worker until the frozen disk thaws.
    pub fn wait_for_thaw(&self, thread: &Arc<Thread>) {
        lock(&self.host.frozen).iter_mut().for_each(|waiting| waiting.push(thread.clone()));
    }

    /// Ends a step. Returns how long the disk takes for the step's work: [`FROZEN`] if it is frozen.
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
        let mut busy_ns = work.written_bytes * 1000 / settings.write_bytes_per_us;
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
            if lock(&self.host.frozen).is_some() {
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
    /// Lets `side` learn that the connection is broken, once the network permits.
    pub(super) fn reset(self: Arc<Self>, side: Side) {
        let core = self.core().clone();
        core.schedule(core.soon(), Event::Reset(self, side));
    }
}
