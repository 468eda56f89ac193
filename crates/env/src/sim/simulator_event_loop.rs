//! The simulator's event loop, and `World`, through which a test scenario creates hosts and injects network faults.
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::clock::Sleep;
use super::event_queue::{Event, SimCore, lock};
use super::host::HostCore;
use super::net::{Route, Side};
use super::settings::Settings;
use super::{Disk, Host};
use crate::{Env, Instant};

/// A test scenario's handle to the simulation. Clones refer to the same simulation.
#[derive(Clone)]
pub struct World {
    core: Arc<SimCore>,
    /// The host that runs the test scenario itself. It never fails.
    scenario: Host,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Report {
    pub events: u64,
    /// The simulated time at the end of the run. It starts at `Settings::begins_ns`.
    pub now: Instant,
    /// A digest of all events in their order. Equal seeds have equal digests, in any process.
    pub digest: u64,
}

/// Runs a test scenario in a new simulation. Panics if the scenario or any task or worker panics, or if the simulation
/// deadlocks before the scenario has ended.
pub fn simulate<T, F>(settings: Settings, scenario: impl FnOnce(World) -> F) -> (T, Report)
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let core = SimCore::new(settings);
    let _end = TearDownGuard { core: &core };
    let host = new_host(&core, "scenario", None, None);
    let world = World { core: core.clone(), scenario: host.clone() };
    let output = Arc::new(Mutex::new(None));
    let future = scenario(world);
    let result = output.clone();
    host.env().spawn.task(
        "scenario",
        Box::pin(async move {
            let value = future.await;
            *lock(&result) = Some(value);
        }),
    );
    let output = run(&core, &output);
    let progress = core.progress();
    (output, Report { events: progress.events, now: Instant(progress.now_ns), digest: progress.digest })
}

fn run<T>(core: &Arc<SimCore>, output: &Mutex<Option<T>>) -> T {
    loop {
        let Some(event) = core.next() else { panic!("deadlock, no events are left; {}", waiting_threads(core)) };
        match event {
            Event::Run(thread) => {
                thread.run();
                if let Some(output) = lock(output).take() {
                    return output;
                }
            }
            Event::Wake(waker) => waker.wake(),
            Event::Deliver(link, side) => link.deliver(side),
            Event::Reset(link, side) => link.reset_arrived(side),
            Event::Ack(link, side) => link.ack_arrived(side),
        }
    }
}

fn waiting_threads(core: &Arc<SimCore>) -> String {
    let hosts = lock(&core.hosts).clone();
    let threads = hosts.into_iter().flat_map(|core| Host { core }.threads());
    format!("waiting threads: {}", threads.collect::<Vec<_>>().join(", "))
}

fn new_host(core: &Arc<SimCore>, name: &str, disk: Option<Disk>, beside: Option<&Host>) -> Host {
    let mut hosts = lock(&core.hosts);
    let host = Host { core: HostCore::new(core, hosts.len(), name, disk, beside.map(|other| &*other.core)) };
    hosts.push(host.core.clone());
    drop(hosts);
    host.boot();
    host
}

impl World {
    /// Creates and boots a host with an empty disk.
    pub fn host(&self, name: &str) -> Host {
        new_host(&self.core, name, None, None)
    }

    /// Creates and boots a host for a second process on the machine of `other`, whose address and wall clock it shares. It
    /// has a disk of its own, and a power loss or a network fault of the machine must be applied to both hosts.
    pub fn host_beside(&self, name: &str, other: &Host) -> Host {
        new_host(&self.core, name, None, Some(other))
    }

    /// Creates and boots a host with the given disk.
    pub fn host_with_disk(&self, name: &str, disk: Disk) -> Host {
        new_host(&self.core, name, Some(disk), None)
    }

    /// Kills a host that is no longer needed, and frees its disk's memory.
    pub fn discard(&self, host: &Host) {
        host.kill();
        host.core.forget_disk();
    }

    /// The `Env` of the host that runs the test scenario.
    pub fn env(&self) -> Env {
        self.scenario.env()
    }

    pub fn now(&self) -> Instant {
        Instant(self.core.now())
    }

    pub fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send + use<> {
        Sleep::until(&self.core, Some((self.now() + span).0))
    }

    /// Blocks all traffic between two hosts until [`World::heal`] or [`World::heal_between`].
    pub fn partition(&self, one: &Host, other: &Host) {
        self.partition_one_way(one, other);
        self.partition_one_way(other, one);
    }

    /// Blocks the traffic from `from` to `to`. Data in the other direction still arrives, but only until the send
    /// buffer of `to` is full, since the TCP acknowledgements are blocked.
    pub fn partition_one_way(&self, from: &Host, to: &Host) {
        self.core.network.cut(Route { from: from.core.id, to: to.core.id });
    }

    /// Refuses new connections from one host to another, as a firewall might. Existing connections keep working.
    pub fn refuse(&self, from: &Host, to: &Host) {
        self.core.network.refuse(Route { from: from.core.id, to: to.core.id });
    }

    /// Adds a random latency from the range `by` to all traffic between two hosts.
    pub fn slow_down(&self, one: &Host, other: &Host, by: Range<Duration>) {
        let there = Route { from: one.core.id, to: other.core.id };
        let by_ns = by.start.as_nanos() as u64..by.end.as_nanos() as u64;
        self.core.network.slow_down(there, by_ns.clone());
        self.core.network.slow_down(there.back(), by_ns);
    }

    pub fn heal(&self) {
        self.core.network.heal(&self.core, |_| true);
    }

    /// Removes all network faults between two hosts.
    pub fn heal_between(&self, one: &Host, other: &Host) {
        let there = Route { from: one.core.id, to: other.core.id };
        self.core.network.heal(&self.core, |route| route == there || route == there.back());
    }

    /// Resets all connections of this host, on both sides.
    pub fn reset_connections(&self, host: &Host) {
        for link in self.core.network.links_of(host.core.id) {
            link.clone().reset(Side::Connecting);
            link.reset(Side::Accepting);
        }
    }

    /// Resets the connections between two hosts, without notifying `other`. Data that `one` has already sent still
    /// arrives.
    pub fn lose_connections(&self, one: &Host, other: &Host) {
        for link in self.core.network.links_of(one.core.id) {
            match link.hosts() {
                [connecting, accepting] if (connecting, accepting) == (one.core.id, other.core.id) => {
                    link.reset(Side::Connecting);
                }
                [connecting, accepting] if (accepting, connecting) == (one.core.id, other.core.id) => {
                    link.reset(Side::Accepting);
                }
                _ => {}
            }
        }
    }

    /// Adds a line to the trace, and to the digest that verifies determinism.
    pub fn note(&self, line: &str) {
        self.core.note(line);
    }

    pub fn events(&self) -> u64 {
        self.core.progress().events
    }
}

/// Breaks the simulation's reference cycles when it ends, also after a panic.
struct TearDownGuard<'a> {
    core: &'a Arc<SimCore>,
}

impl Drop for TearDownGuard<'_> {
    fn drop(&mut self) {
        let hosts = std::mem::take(&mut *lock(&self.core.hosts));
        hosts.iter().for_each(|host| host.tear_down());
        self.core.network.clear();
        self.core.clear();
        hosts.iter().for_each(|host| host.tear_down());
    }
}
