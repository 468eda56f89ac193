//! The simulated network: listening sockets, connection setup and name resolution. `connection` transfers the bytes.
mod connection;
mod routes;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

pub use connection::{Link, Side};
pub use routes::Route;

use self::routes::Routes;
use super::clock::Sleep;
use super::event_queue::{Event, SimCore, lock};
use super::host::{HostCore, HostProcess};
use super::random::SeededRng;
use crate::BoxFuture;
use crate::net::{Connection, ListenOptions};

/// How long a connection attempt to an unreachable host takes to time out.
const CONNECT_TIMEOUT_NS: u64 = 20_000_000_000;
const CONNECT_RETRY_NS: u64 = 1_000_000_000;
const EPHEMERAL_PORTS: std::ops::Range<u16> = 32_768..61_000;

pub struct Network {
    state: Mutex<NetworkState>,
    pub rng: Mutex<SeededRng>,
}

struct NetworkState {
    listeners: BTreeMap<ListenerKey, Arc<Backlog>>,
    routes: Routes,
    links: Vec<Weak<Link>>,
    next_port: u16,
}

/// Identifies a listening socket by host id, port and bound IP address.
type ListenerKey = (usize, u16, IpAddr);

struct Backlog {
    /// Whether the socket listens, and is not only bound.
    is_open: AtomicBool,
    accepting: Mutex<AcceptQueue>,
    connections_max: usize,
}

#[derive(Default)]
struct AcceptQueue {
    waiting: VecDeque<Connection>,
    waker: Option<Waker>,
}

pub struct Net {
    pub boot: Arc<HostProcess>,
}

impl Network {
    pub fn new(rng: SeededRng) -> Self {
        let state = NetworkState {
            listeners: BTreeMap::new(),
            routes: Routes::default(),
            links: Vec::new(),
            next_port: EPHEMERAL_PORTS.start,
        };
        Self { state: Mutex::new(state), rng: Mutex::new(rng) }
    }

    /// Blocks all traffic on this route until it is healed.
    pub fn cut(&self, route: Route) {
        lock(&self.state).routes.cut(route);
    }

    pub fn refuse(&self, route: Route) {
        lock(&self.state).routes.refuse(route);
    }

    pub fn slow_down(&self, route: Route, by_ns: Range<u64>) {
        lock(&self.state).routes.slow_down(route, by_ns);
    }

    /// Removes all faults from the routes that `heals` selects, and delivers the traffic that they held back.
    pub fn heal(&self, core: &SimCore, heals: impl Fn(Route) -> bool) {
        let held = lock(&self.state).routes.heal(heals);
        for (route, event) in held {
            core.schedule(self.arrival(core, Some(route)), event);
        }
    }

    /// If the route is blocked, holds the event back until it is healed, and returns true.
    pub fn holds(&self, route: Route, event: impl FnOnce() -> Event) -> bool {
        lock(&self.state).routes.holds(route, event)
    }

    /// The arrival time of a packet that is sent now. Without a route, only the default latency applies.
    pub fn arrival(&self, core: &SimCore, route: Option<Route>) -> u64 {
        let settings = &core.settings;
        let (usual, rare) = (&settings.network_ns, &settings.network_hiccup_ns);
        let delay_ns = route.and_then(|route| lock(&self.state).routes.delay_ns(route));
        let mut rng = lock(&self.rng);
        let delayed = delay_ns.map_or(0, |delay_ns| rng.in_range(delay_ns));
        core.now() + delayed + rng.span(usual, settings.network_hiccup_probability, rare)
    }

    pub fn links_of(&self, host: usize) -> Vec<Arc<Link>> {
        let state = lock(&self.state);
        state.links.iter().filter_map(Weak::upgrade).filter(|link| link.hosts().contains(&host)).collect()
    }

    pub fn forget_listeners(&self, host: usize) {
        let mut state = lock(&self.state);
        let (gone, kept) = std::mem::take(&mut state.listeners).into_iter().partition(|((of, ..), _)| *of == host);
        state.listeners = kept;
        drop(state);
        let gone: BTreeMap<ListenerKey, Arc<Backlog>> = gone;
        for backlog in gone.values() {
            backlog.empty();
        }
    }

    pub fn clear(&self) {
        let mut state = lock(&self.state);
        let held = std::mem::take(&mut state.routes);
        let listeners = std::mem::take(&mut state.listeners);
        drop(state);
        drop(held);
        listeners.values().for_each(|backlog| backlog.empty());
    }

    fn listen(&self, boot: &Arc<HostProcess>, address: SocketAddr, wanted: ListenOptions) -> io::Result<Listener> {
        let host = boot.host.id;
        let ip = address.ip();
        if !ip.is_unspecified() && !ip.is_loopback() && ip != boot.host.ip() {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let mut state = lock(&self.state);
        let port = if address.port() == 0 { state.free_port(host) } else { address.port() };
        if state.listeners_at(host, port).any(|(bound, _)| covers(bound, ip) || covers(ip, bound)) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let backlog = Arc::new(Backlog {
            is_open: AtomicBool::new(!wanted.is_deferred),
            accepting: Mutex::default(),
            connections_max: wanted.backlog.max(1) as usize,
        });
        let place = (host, port, ip);
        state.listeners.insert(place, backlog.clone());
        Ok(Listener { boot: boot.clone(), place, backlog, local: SocketAddr::new(ip, port) })
    }

    /// Makes one attempt to connect to `to`. Returns `None` if the attempt gets no response at all.
    fn try_connect(&self, boot: &Arc<HostProcess>, to: SocketAddr) -> io::Result<Option<Connection>> {
        let core = boot.core();
        let own = boot.host.id;
        let target = if to.ip().is_loopback() { Some(boot.host.clone()) } else { host_at(core, to) };
        let target = target.ok_or(io::ErrorKind::HostUnreachable)?;
        let Some(peer) = target.boot().filter(|peer| peer.can_act()) else { return Ok(None) };
        let mut state = lock(&self.state);
        let there = Route { from: own, to: target.id };
        if state.routes.is_cut(there) || state.routes.is_cut(there.back()) {
            return Ok(None);
        }
        if state.routes.is_refused(there) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let found = state.listeners_at(target.id, to.port()).find(|(bound, _)| covers(*bound, to.ip()));
        let found = found.filter(|(_, backlog)| backlog.is_open.load(Ordering::Relaxed));
        let backlog = found.ok_or(io::ErrorKind::ConnectionRefused)?.1.clone();
        let from_ip = if to.ip().is_loopback() { to.ip() } else { boot.host.ip() };
        let from = SocketAddr::new(from_ip, state.free_port(own));
        drop(state);
        if lock(&backlog.accepting).waiting.len() >= backlog.connections_max {
            return Ok(None); // Linux drops the SYN when the backlog is full, and the client retries.
        }
        let settings = &core.settings;
        let capacity = || lock(&self.rng).in_range(settings.socket_bytes.clone()) as usize;
        let link = Link::new(core.next_number(), [(boot, from), (&peer, to)], [capacity(), capacity()]);
        let mut state = lock(&self.state);
        if state.links.len() == state.links.capacity() {
            state.links.retain(|link| link.strong_count() > 0);
        }
        state.links.push(Arc::downgrade(&link));
        drop(state);
        let [ours, theirs] = Link::halves(link);
        backlog.push(theirs);
        Ok(Some(ours))
    }
}

impl NetworkState {
    fn listeners_at(&self, host: usize, port: u16) -> impl Iterator<Item = (IpAddr, &Arc<Backlog>)> {
        let first = (host, port, IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let last = (host, port, IpAddr::V6(Ipv6Addr::from_bits(u128::MAX)));
        self.listeners.range(first..=last).map(|((_, _, bound), backlog)| (*bound, backlog))
    }

    fn free_port(&mut self, host: usize) -> u16 {
        loop {
            let port = self.next_port;
            self.next_port = if port + 1 < EPHEMERAL_PORTS.end { port + 1 } else { EPHEMERAL_PORTS.start };
            if self.listeners_at(host, port).next().is_none() {
                return port;
            }
        }
    }
}

/// Whether a listener bound to `bound` accepts connections to `ip`. `[::]` also accepts IPv4.
fn covers(bound: IpAddr, ip: IpAddr) -> bool {
    bound == ip || bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4())
}

/// The host that gets a connection to this address. Among the hosts of one machine that is the one that listens on the
/// port, or else one that is up and so refuses it.
fn host_at(core: &SimCore, to: SocketAddr) -> Option<Arc<HostCore>> {
    let mut hosts: Vec<_> = lock(&core.hosts).iter().filter(|host| host.ip() == to.ip()).cloned().collect();
    let listens = |host: &HostCore| lock(&core.network.state).listeners_at(host.id, to.port()).next().is_some();
    hosts.sort_by_key(|host| (listens(host), host.boot().is_some()));
    hosts.pop()
}

impl Backlog {
    fn push(&self, connection: Connection) {
        let mut accepting = lock(&self.accepting);
        accepting.waiting.push_back(connection);
        let waker = accepting.waker.take();
        drop(accepting);
        waker.into_iter().for_each(Waker::wake);
    }

    fn empty(&self) {
        let AcceptQueue { waiting, waker } = std::mem::take(&mut *lock(&self.accepting));
        drop((waiting, waker));
    }
}

impl crate::Net for Net {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn crate::Listener>> {
        if !self.boot.can_act() {
            return Err(io::ErrorKind::NetworkDown.into());
        }
        Ok(Box::new(self.boot.core().network.listen(&self.boot, address, wanted)?))
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        let boot = self.boot.clone();
        Box::pin(async move {
            let core = boot.core().clone();
            let target = host_at(&core, to);
            let there = target.map(|target| Route { from: boot.host.id, to: target.id });
            let give_up = core.now() + CONNECT_TIMEOUT_NS;
            while core.now() < give_up {
                Sleep::until(&core, Some(core.network.arrival(&core, there))).await;
                if !boot.can_act() {
                    return Err(io::ErrorKind::NetworkDown.into());
                }
                let tried = core.network.try_connect(&boot, to);
                if !matches!(tried, Ok(None)) {
                    Sleep::until(&core, Some(core.network.arrival(&core, there.map(Route::back)))).await;
                }
                match tried {
                    Ok(Some(connection)) => return Ok(connection),
                    Ok(None) => Sleep::until(&core, Some(core.now() + CONNECT_RETRY_NS)).await,
                    Err(error) => return Err(error),
                }
            }
            Err(io::ErrorKind::TimedOut.into())
        })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        let ip = match host.parse() {
            Ok(ip) => Some(ip),
            Err(_) if host == "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            Err(_) => {
                let hosts = lock(&self.boot.core().hosts);
                hosts.iter().find(|known| known.name == host).map(|known| known.ip())
            }
        };
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("no simulated host is named {host}"));
        let answer = ip.map(|ip| vec![SocketAddr::new(ip, port)]).ok_or_else(unknown);
        Box::pin(std::future::ready(answer))
    }
}

struct Listener {
    boot: Arc<HostProcess>,
    place: ListenerKey,
    backlog: Arc<Backlog>,
    local: SocketAddr,
}

impl crate::Listener for Listener {
    fn open(&mut self) -> io::Result<()> {
        self.backlog.is_open.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Connection>> {
        let mut accepting = lock(&self.backlog.accepting);
        match accepting.waiting.pop_front() {
            Some(connection) => Poll::Ready(Ok(connection)),
            None => {
                let before = accepting.waker.replace(context.waker().clone());
                drop(accepting);
                drop(before);
                Poll::Pending
            }
        }
    }

    fn local_address(&self) -> SocketAddr {
        self.local
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let network = &self.boot.core().network;
        let mut state = lock(&network.state);
        // After a restart, a new process may already listen on the same address and port.
        if state.listeners.get(&self.place).is_some_and(|backlog| Arc::ptr_eq(backlog, &self.backlog)) {
            state.listeners.remove(&self.place);
        }
        drop(state);
        self.backlog.empty();
    }
}
