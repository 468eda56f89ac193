//! Limits the number and the creation rate of connections, like Kafka's `ConnectionQuotas`.
mod connection_handle;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Instant;
use env::counters::{Counter, Gauge};
use env::sync::Mutex;
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

pub(crate) use self::connection_handle::{CloseSignal, ConnectionHandle};
use crate::quotas::{Rate, Throttled, Windows, client_usage_map};

/// The connection limits. They are looked up for each new connection, because they are dynamic configs.
#[derive(Clone, Debug, PartialEq)]
pub struct ConnectionLimits {
    pub of_broker: ConnectionQuota,
    /// How many file descriptors connections may take. At this limit the longest idle connections are closed, since a
    /// new one may be another node's.
    pub descriptors_max: usize,
    /// The limits of individual listeners, by listener name. The other listeners have only the broker-wide limits.
    pub of_listeners: BTreeMap<Arc<str>, ConnectionQuota>,
    /// The inter-broker listener, if there are other listeners too. The broker-wide limits do not apply to it.
    pub protected: Option<Arc<str>>,
    /// `max.connections.per.ip`: a connection above this limit is closed at once.
    pub per_ip_max: usize,
    /// `max.connections.per.ip.overrides`
    pub per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// The IP quota `connection_creation_rate`: a connection above this rate is closed after its throttle time.
    pub created_per_second_and_ip_max: Option<f64>,
    pub created_per_second_overrides: BTreeMap<IpAddr, f64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConnectionQuota {
    /// `max.connections`: a further connection waits for a free slot. If the broker-wide limit is exceeded (it was
    /// lowered, or the inter-broker listener accepted a connection), the longest idle connections are closed.
    pub connections_max: usize,
    /// `max.connection.creation.rate`: a connection above this rate is delayed, and so are those queued behind it.
    pub created_per_second_max: f64,
}

impl ConnectionQuota {
    pub const NONE: Self = Self { connections_max: usize::MAX, created_per_second_max: f64::INFINITY };
}

impl ConnectionLimits {
    pub fn none() -> Self {
        Self {
            of_broker: ConnectionQuota::NONE,
            descriptors_max: usize::MAX,
            of_listeners: BTreeMap::new(),
            protected: None,
            per_ip_max: usize::MAX,
            per_ip_overrides: BTreeMap::new(),
            created_per_second_and_ip_max: None,
            created_per_second_overrides: BTreeMap::new(),
        }
    }

    fn of_listener(&self, listener: &str) -> ConnectionQuota {
        self.of_listeners.get(listener).copied().unwrap_or(ConnectionQuota::NONE)
    }

    fn is_protected(&self, listener: &str) -> bool {
        self.protected.as_deref() == Some(listener)
    }

    pub fn of_ip(&self, ip: IpAddr) -> usize {
        self.per_ip_overrides.get(&ip).copied().unwrap_or(self.per_ip_max)
    }

    fn created_by_ip(&self, ip: IpAddr) -> Option<f64> {
        self.created_per_second_overrides.get(&ip).copied().or(self.created_per_second_and_ip_max)
    }
}

/// The connection metrics of one listener.
#[derive(Default)]
pub struct ListenerCounts {
    pub open: Gauge,
    pub opened: Counter,
    /// Connections that were closed at once because of `max.connections.per.ip`.
    pub refused: Counter,
    /// Established connections that were closed because of `max.connections`, or for lack of file descriptors.
    pub excess: Counter,
    /// Connections that were closed because their IP address exceeded its connection creation rate.
    pub throttled: Throttled,
    /// Connections that were delayed by `max.connection.creation.rate`.
    pub delayed: Throttled,
    /// Successful TLS or SASL authentications.
    pub authenticated: Counter,
    /// Connections that ended before their authentication succeeded.
    pub failed_authentications: Counter,
    is_closed: AtomicBool,
}

impl ListenerCounts {
    /// Whether the listener has been removed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}

/// Tracks the open connections of all listeners, and the rates of new connections.
pub struct ConnectionCounts {
    windows: Windows,
    known: Mutex<OpenConnections>,
    /// Notified when a connection ends and frees its slot.
    pub(crate) freed: Notify,
    /// Notified for one waiter when a connection begins or ends.
    pub changed: Notify,
}

#[derive(Default)]
struct OpenConnections {
    /// The open connections, in the order in which they were accepted.
    handles: BTreeMap<u64, Arc<ConnectionHandle>>,
    next_handle: u64,
    by_ip: BTreeMap<IpAddr, usize>,
    by_listener: BTreeMap<Arc<str>, usize>,
    /// The broker-wide rate of new connections. The inter-broker listener is not counted.
    created: Rate,
    created_by_listener: BTreeMap<Arc<str>, Rate>,
    created_by_ip: FxHashMap<IpAddr, Rate>,
    /// When a connection last had to wait for a file descriptor, and the limit at that time.
    out_of_descriptors: Option<(Instant, usize)>,
}

/// One connection's slot within the connection limits. Dropping it frees the slot.
pub(crate) struct ConnectionSlot {
    counts: Arc<ConnectionCounts>,
    listener: Arc<str>,
    of_listener: Arc<ListenerCounts>,
    ip: IpAddr,
    number: u64,
    pub handle: Arc<ConnectionHandle>,
}

pub(crate) enum SlotOutcome {
    Given(ConnectionSlot),
    /// `max.connections` or the limit on file descriptors is reached, so the connection must wait until another one ends.
    Full,
    /// The IP address exceeds its connection creation rate. The connection must be closed after this throttle time.
    TooFast(Duration),
    TooManyOfAddress,
}

/// The shared key of all IP addresses beyond the number that is tracked individually.
const OTHERS: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

/// A connection that has had a response within this time is not closed for the descriptor of a client's new one.
const IDLE_MIN: Duration = Duration::from_secs(2);
/// One in so many connections is closed at once, since finding the longest idle ones takes a pass over all.
const CLOSED_TOGETHER_DIVISOR: usize = 16;
/// How long the notice about a lack of descriptors lasts.
const NOTICE_SPAN: Duration = Duration::from_secs(60);

impl ConnectionCounts {
    /// `windows` are the sample windows for the connection creation rates.
    pub fn new(windows: Windows) -> Arc<Self> {
        Arc::new(Self { windows, known: Mutex::default(), freed: Notify::new(), changed: Notify::new() })
    }

    pub fn total(&self) -> usize {
        self.known.lock().total()
    }

    /// Says that connections have recently taken all the file descriptors that they may, if they have.
    pub fn notice(&self, now: Instant) -> Option<String> {
        self.known.lock().notice(now)
    }

    /// Records a new connection in the creation rates. Returns how long to delay it, at most one quota window.
    pub(crate) fn arrive(&self, listener: &Arc<str>, limits: &ConnectionLimits, now: Instant) -> Duration {
        let mut known = self.known.lock();
        let count = |rate: &mut Rate, limit: f64| {
            rate.record(1.0, now, self.windows);
            rate.throttle(limit, now, self.windows)
        };
        let of_broker = match limits.is_protected(listener) {
            true => Duration::ZERO,
            false => count(&mut known.created, limits.of_broker.created_per_second_max),
        };
        let of_listener = known.created_by_listener.entry(listener.clone()).or_default();
        let of_listener = count(of_listener, limits.of_listener(listener).created_per_second_max);
        of_broker.max(of_listener).min(self.windows.length)
    }

    /// Tries to acquire a slot for a newly accepted connection.
    pub(crate) fn acquire_slot(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        of_listener: &Arc<ListenerCounts>,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> SlotOutcome {
        let mut known = self.known.lock();
        if !known.has_capacity(listener, limits) {
            return SlotOutcome::Full;
        }
        let of_ip = known.by_ip.get(&ip).copied().unwrap_or(0);
        // A connection that will be refused anyway takes nobody's place.
        if known.handles.len() >= limits.descriptors_max && of_ip < limits.of_ip(ip) {
            let is_known = known.notice(now).is_some();
            known.out_of_descriptors = Some((now, limits.descriptors_max));
            known.free_descriptors(listener, limits, now);
            drop(known);
            if !is_known && let Some(notice) = self.notice(now) {
                tracing::warn!("{notice}");
            }
            return SlotOutcome::Full;
        }
        if let Some(throttle) = self.too_fast(&mut known, ip, limits, now) {
            // A refused connection does not count towards the creation rates.
            if !limits.is_protected(listener) {
                known.created.record(-1.0, now, self.windows);
            }
            known.created_by_listener.entry(listener.clone()).or_default().record(-1.0, now, self.windows);
            of_listener.throttled.record(throttle);
            return SlotOutcome::TooFast(throttle);
        }
        if of_ip >= limits.of_ip(ip) {
            of_listener.refused.add(1);
            return SlotOutcome::TooManyOfAddress;
        }
        known.by_ip.insert(ip, of_ip + 1);
        *known.by_listener.entry(listener.clone()).or_default() += 1;
        of_listener.open.enter();
        of_listener.opened.add(1);
        let (number, handle) = (known.next_handle, Arc::new(ConnectionHandle::new(listener.clone(), now)));
        known.next_handle += 1;
        known.handles.insert(number, handle.clone());
        if limits.is_protected(listener) {
            known.close_excess(limits);
        }
        self.changed.notify_one();
        let (counts, listener, of_listener) = (self.clone(), listener.clone(), of_listener.clone());
        SlotOutcome::Given(ConnectionSlot { counts, listener, of_listener, ip, number, handle })
    }

    /// Closes the connections that exceed `max.connections` after the limit was lowered.
    pub fn close_excess(&self, limits: &ConnectionLimits) {
        self.known.lock().close_excess(limits);
    }

    /// Closes all connections of a listener that has been removed.
    pub fn close_listener(&self, listener: &str, of_listener: &ListenerCounts) {
        of_listener.is_closed.store(true, Ordering::Release);
        let mut known = self.known.lock();
        known.created_by_listener.remove(listener);
        known.handles.values().filter(|handle| *handle.listener == *listener).for_each(|handle| handle.close());
    }

    /// Records a connection for its IP address, or returns its throttle time if it would exceed the IP quota.
    fn too_fast(
        &self,
        known: &mut OpenConnections,
        ip: IpAddr,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> Option<Duration> {
        let limit = limits.created_by_ip(ip)?;
        let is_forgotten = |rate: &mut Rate| rate.is_forgotten(now, self.windows);
        let rate = client_usage_map::entry(&mut known.created_by_ip, ip, OTHERS, is_forgotten, Rate::default);
        rate.record(1.0, now, self.windows);
        let throttle = rate.throttle(limit, now, self.windows).min(self.windows.length);
        if throttle.is_zero() {
            return None;
        }
        rate.record(-1.0, now, self.windows);
        Some(throttle)
    }
}

impl OpenConnections {
    fn total(&self) -> usize {
        self.by_ip.values().sum()
    }

    fn has_capacity(&self, listener: &Arc<str>, limits: &ConnectionLimits) -> bool {
        let of_listener = self.by_listener.get(listener).copied().unwrap_or(0);
        of_listener < limits.of_listener(listener).connections_max
            && (limits.is_protected(listener) || self.total() < limits.of_broker.connections_max)
    }

    fn notice(&self, now: Instant) -> Option<String> {
        let (_, descriptors_max) = self.out_of_descriptors.filter(|(at, _)| now < *at + NOTICE_SPAN)?;
        Some(format!(
            "connections have taken all {descriptors_max} file descriptors that they may, so idle ones are closed and new \
             ones wait: raise the limit on open files (ulimit -n, LimitNOFILE), or set max.connections.per.ip"
        ))
    }

    /// Closes the longest idle connections for a new one on `listener`. Those of other brokers go last, and their new
    /// ones need not wait until a connection has been idle.
    fn free_descriptors(&self, listener: &str, limits: &ConnectionLimits, now: Instant) {
        let mut staying: Vec<_> = self.handles.values().filter(|handle| !handle.must_close()).collect();
        if staying.len() < limits.descriptors_max {
            return;
        }
        staying.retain(|handle| limits.is_protected(listener) || handle.active_at() + IDLE_MIN <= now);
        staying.sort_by_cached_key(|handle| (limits.is_protected(&handle.listener), handle.active_at()));
        let count = limits.descriptors_max.div_ceil(CLOSED_TOGETHER_DIVISOR);
        staying.into_iter().take(count).for_each(|handle| handle.close());
    }

    /// Like `SocketServer.closeExcessConnections`, but picks the longest idle connections broker-wide, not per thread.
    fn close_excess(&mut self, limits: &ConnectionLimits) {
        let staying = self.handles.values().filter(|handle| !handle.must_close());
        let excess = staying.clone().count().saturating_sub(limits.of_broker.connections_max);
        if excess == 0 {
            return;
        }
        let mut unprotected: Vec<&Arc<ConnectionHandle>> =
            staying.filter(|handle| !limits.is_protected(&handle.listener)).collect();
        unprotected.sort_by_key(|handle| handle.active_at()); // The sort is stable: the oldest connection wins a tie.
        unprotected.into_iter().take(excess).for_each(|handle| handle.close());
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.of_listener.open.leave();
        let mut known = self.counts.known.lock();
        known.handles.remove(&self.number);
        *known.by_listener.get_mut(&self.listener).expect("counted when the slot was acquired") -= 1;
        match known.by_ip[&self.ip] - 1 {
            0 => known.by_ip.remove(&self.ip),
            left => known.by_ip.insert(self.ip, left),
        };
        drop(known);
        self.counts.freed.notify_waiters();
        self.counts.changed.notify_one();
    }
}

#[cfg(test)]
mod tests;
