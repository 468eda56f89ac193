//! The simulator's event queue, ordered by simulated time, and the random latencies with which events are scheduled.
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use super::host::HostCore;
use super::net::{Link, Network, Side};
use super::random::{SeededRng, mix};
use super::settings::{Settings, Trace};
use super::thread::Thread;

/// Locks a mutex, ignoring poisoning. The simulator is single-threaded, so this never blocks.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub struct SimCore {
    now: AtomicU64,
    numbers: AtomicU64,
    pub settings: Settings,
    queue: Mutex<Queue>,
    /// Seeds a separate RNG for each component, so that one component's random draws do not affect another's.
    seeds: Mutex<SeededRng>,
    pub network: Network,
    pub hosts: Mutex<Vec<Arc<HostCore>>>,
    trace: Mutex<Option<Trace>>,
}

struct Queue {
    events: BTreeMap<Key, Event>,
    next_number: u64,
    rng: SeededRng,
    happened: u64,
    digest: u64,
}

/// An event's position in the queue. Events with the same time run in the order in which they were scheduled.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Key {
    pub at: u64,
    number: u64,
}

pub enum Event {
    Run(Arc<Thread>),
    Wake(Waker),
    /// Bytes sent by this side of the connection arrive at its peer.
    Deliver(Arc<Link>, Side),
    /// This side of the connection receives a TCP reset.
    Reset(Arc<Link>, Side),
    /// This side of the connection receives a TCP acknowledgement that a network partition had held back.
    Ack(Arc<Link>, Side),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Progress {
    pub events: u64,
    pub now_ns: u64,
    pub digest: u64,
}

impl SimCore {
    pub fn new(mut settings: Settings) -> Arc<Self> {
        let mut seeds = SeededRng::new(settings.seed);
        let queue = Queue { events: BTreeMap::new(), next_number: 0, rng: seeds.fork(), happened: 0, digest: 0 };
        Arc::new(Self {
            now: AtomicU64::new(settings.begins_ns),
            numbers: AtomicU64::new(1),
            queue: Mutex::new(queue),
            network: Network::new(seeds.fork()),
            seeds: Mutex::new(seeds),
            hosts: Mutex::default(),
            trace: Mutex::new(settings.trace.take()),
            settings,
        })
    }

    pub fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    /// Returns a unique id for a simulated thread or connection.
    pub fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    pub fn fork_rng(&self) -> SeededRng {
        lock(&self.seeds).fork()
    }

    pub fn schedule(&self, at: u64, event: Event) -> Key {
        let mut queue = lock(&self.queue);
        let key = Key { at: at.max(self.now()), number: queue.next_number };
        queue.next_number += 1;
        queue.events.insert(key, event);
        key
    }

    /// Removes an event from the queue. Does nothing if the event has happened.
    pub fn cancel(&self, key: Key) {
        // The event is dropped after the lock is released, since dropping it may cancel other events.
        let event = lock(&self.queue).events.remove(&key);
        drop(event);
    }

    /// The time at which a thread that is woken now runs, after a random scheduling delay.
    pub fn soon(&self) -> u64 {
        let Settings { wake_ns, hiccup_probability, hiccup_ns, .. } = &self.settings;
        let mut queue = lock(&self.queue);
        self.now() + queue.rng.span(wake_ns, *hiccup_probability, hiccup_ns)
    }

    /// Like [`SimCore::soon`], but the thread that [`Settings::starved`] names may get an extra delay.
    pub fn soon_for(&self, name: &str) -> u64 {
        let soon = self.soon();
        match &self.settings.starved {
            Some((starved, probability, late_ns)) if *starved == name => {
                soon + lock(&self.queue).rng.span(&(0..1), *probability, late_ns)
            }
            _ => soon,
        }
    }

    pub fn sync_ns(&self) -> u64 {
        let Settings { sync_ns, slow_sync_probability, slow_sync_ns, .. } = &self.settings;
        lock(&self.queue).rng.span(sync_ns, *slow_sync_probability, slow_sync_ns)
    }

    pub fn span_ns(&self, span: &Range<u64>) -> u64 {
        lock(&self.queue).rng.in_range(span.clone())
    }

    /// Removes the next event from the queue, and advances the simulated time to it.
    pub fn next(&self) -> Option<Event> {
        let mut queue = lock(&self.queue);
        let (key, event) = queue.events.pop_first()?;
        self.now.store(key.at, Ordering::Relaxed);
        queue.happened += 1;
        queue.digest = mix(queue.digest ^ key.at ^ event.place().rotate_left(48));
        assert!(queue.happened <= self.settings.events_max, "more than {} events", self.settings.events_max);
        drop(queue);
        self.trace(format_args!("{event}"));
        Some(event)
    }

    pub fn trace(&self, line: fmt::Arguments<'_>) {
        if let Some(trace) = &mut *lock(&self.trace) {
            trace(&format!("{} {line}", self.now()));
        }
    }

    /// Adds a line from the test scenario to the trace, and to the digest that verifies determinism.
    pub fn note(&self, line: &str) {
        let mut queue = lock(&self.queue);
        for part in line.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..part.len()].copy_from_slice(part);
            queue.digest = mix(queue.digest ^ u64::from_le_bytes(word));
        }
        drop(queue);
        self.trace(format_args!("{line}"));
    }

    pub fn progress(&self) -> Progress {
        let queue = lock(&self.queue);
        Progress { events: queue.happened, now_ns: self.now(), digest: queue.digest }
    }

    pub fn clear(&self) {
        let events = std::mem::take(&mut lock(&self.queue).events);
        drop(events);
    }
}

impl Event {
    /// A number that tells simultaneous events apart in the hash of all events, which verifies determinism.
    fn place(&self) -> u64 {
        match self {
            Event::Run(thread) => thread.number << 2,
            Event::Wake(_) => 1,
            Event::Deliver(link, side) => (link.number << 3) | ((*side as u64) << 2) | 2,
            Event::Reset(link, side) => (link.number << 3) | ((*side as u64) << 2) | 3,
            Event::Ack(link, side) => (link.number << 3) | ((*side as u64) << 2) | 1,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Run(thread) => write!(formatter, "run {thread}"),
            Event::Wake(_) => write!(formatter, "timer"),
            Event::Deliver(link, side) => write!(formatter, "deliver {}.{}", link.number, *side as usize),
            Event::Reset(link, side) => write!(formatter, "reset {}.{}", link.number, *side as usize),
            Event::Ack(link, side) => write!(formatter, "ack {}.{}", link.number, *side as usize),
        }
    }
}
