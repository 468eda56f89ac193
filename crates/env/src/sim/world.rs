//! Runs a scenario in a world of its own, event after event, and takes the world apart when it is over.
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::clock::Sleep;
use super::event_queue::{Core, Event, lock};
use super::host::MachineCore;
use super::net::{Route, Side};
use super::settings::Settings;
use super::{Disk, Machine};
use crate::{Env, Instant};

/// The world as a scenario sees it. Cheap to clone; every clone is the same world.
#[derive(Clone)]
pub struct World {
    core: Arc<Core>,
    /// Where the scenario itself runs; it never fails.
    scenario: Machine,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Report {
    pub events: u64,
    /// The world's time, which begins at 0 unless told otherwise.
    pub now: Instant,
    /// A digest of all events in their order. Equal seeds have equal digests, in any process.
    pub digest: u64,
}

/// Runs the scenario to its end. Panics, as its caller must expect, if a task, a worker or the scenario does, and if
/// nothing is left to happen before the scenario has ended.
pub fn simulate<T, F>(settings: Settings, scenario: impl FnOnce(World) -> F) -> (T, Report)
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let core = Core::new(settings);
    let _end = End { core: &core };
    let machine = new_machine(&core, "scenario", None);
    let world = World { core: core.clone(), scenario: machine.clone() };
    let answer = Arc::new(Mutex::new(None));
    let future = scenario(world);
    let result = answer.clone();
    machine.env().spawn.task(
        "scenario",
        Box::pin(async move {
            let value = future.await;
            *lock(&result) = Some(value);
        }),
    );
    let answer = run(&core, &answer);
    let progress = core.progress();
    (answer, Report { events: progress.events, now: Instant(progress.now_ns), digest: progress.digest })
}

fn run<T>(core: &Arc<Core>, answer: &Mutex<Option<T>>) -> T {
    loop {
        let Some(event) = core.next() else { panic!("nothing is left to happen; {}", who_waits(core)) };
        match event {
            Event::Run(thread) => {
                thread.run();
                if let Some(answer) = lock(answer).take() {
                    return answer;
                }
            }
            Event::Wake(waker) => waker.wake(),
            Event::Deliver(link, side) => link.deliver(side),
            Event::Reset(link, side) => link.reset_arrived(side),
            Event::Heard(link, side) => link.heard_arrived(side),
        }
    }
}

fn who_waits(core: &Arc<Core>) -> String {
    let machines = lock(&core.machines).clone();
    let threads = machines.into_iter().flat_map(|core| Machine { core }.threads());
    format!("these wait: {}", threads.collect::<Vec<_>>().join(", "))
}

fn new_machine(core: &Arc<Core>, name: &str, disk: Option<Disk>) -> Machine {
    let mut machines = lock(&core.machines);
    let machine = Machine { core: MachineCore::new(core, machines.len(), name, disk) };
    machines.push(machine.core.clone());
    drop(machines);
    machine.boot();
    machine
}

impl World {
    /// A new machine, booted, with an empty disk.
    pub fn machine(&self, name: &str) -> Machine {
        new_machine(&self.core, name, None)
    }

    /// A new machine, booted, with `disk`.
    pub fn machine_with(&self, name: &str, disk: Disk) -> Machine {
        new_machine(&self.core, name, Some(disk))
    }

    /// Kills a machine that nobody needs any more and forgets its disk.
    pub fn discard(&self, machine: &Machine) {
        machine.kill();
        machine.core.forget_disk();
    }

    /// The environment of the scenario itself.
    pub fn env(&self) -> Env {
        self.scenario.env()
    }

    pub fn now(&self) -> Instant {
        Instant(self.core.now())
    }

    pub fn sleep(&self, span: Duration) -> impl Future<Output = ()> + Send + use<> {
        Sleep::until(&self.core, Some((self.now() + span).0))
    }

    /// Nothing gets through between these two machines until [`World::heal`] or [`World::join`].
    pub fn part(&self, one: &Machine, other: &Machine) {
        self.cut(one, other);
        self.cut(other, one);
    }

    /// Nothing that `from` sends gets through to `to`. What `to` sends arrives, as far as its socket has room for it:
    /// nobody tells it that anything was read.
    pub fn cut(&self, from: &Machine, to: &Machine) {
        self.core.network.cut(Route { from: from.core.id, to: to.core.id });
    }

    /// Refuses new connections from one machine to the other, though somebody listens there, as a firewall may do.
    pub fn refuse(&self, from: &Machine, to: &Machine) {
        self.core.network.refuse(Route { from: from.core.id, to: to.core.id });
    }

    /// Everything between these two machines takes longer, by a time from `by`.
    pub fn slow_down(&self, one: &Machine, other: &Machine, by: Range<Duration>) {
        let there = Route { from: one.core.id, to: other.core.id };
        let by_ns = by.start.as_nanos() as u64..by.end.as_nanos() as u64;
        self.core.network.slow_down(there, by_ns.clone());
        self.core.network.slow_down(there.back(), by_ns);
    }

    pub fn heal(&self) {
        self.core.network.heal(&self.core, |_| true);
    }

    /// The network between these two machines is whole again, and as fast as ever.
    pub fn join(&self, one: &Machine, other: &Machine) {
        let there = Route { from: one.core.id, to: other.core.id };
        self.core.network.heal(&self.core, |route| route == there || route == there.back());
    }

    /// Every connection of this machine breaks, for both sides.
    pub fn reset_connections(&self, machine: &Machine) {
        for link in self.core.network.links_of(machine.core.id) {
            link.clone().reset(Side::Connecting);
            link.reset(Side::Accepting);
        }
    }

    /// One machine loses its connections with another. What it has sent still arrives there, however late.
    pub fn lose_connections(&self, one: &Machine, other: &Machine) {
        for link in self.core.network.links_of(one.core.id) {
            match link.machines() {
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

    /// Puts a line into the trace and the digest.
    pub fn note(&self, line: &str) {
        self.core.note(line);
    }

    pub fn events(&self) -> u64 {
        self.core.progress().events
    }
}

/// Takes the world apart also when it ends in a panic: its parts refer to each other.
struct End<'a> {
    core: &'a Arc<Core>,
}

impl Drop for End<'_> {
    fn drop(&mut self) {
        let machines = std::mem::take(&mut *lock(&self.core.machines));
        machines.iter().for_each(|machine| machine.tear_down());
        self.core.network.clear();
        self.core.clear();
        machines.iter().for_each(|machine| machine.tear_down());
    }
}
