//! Accepts connections and gives each a task, as soon as it may have one (`admission`). Knows no request.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, Clock, Connection, Env, Instant, Listener};
use parking_lot::Mutex;
use security::Principal;
use security::sasl::Proven;
use tokio::sync::Semaphore;

use crate::audit::{Audit, LoginAudit};
use crate::authentication::{Entered, Entrance, Session, TLS, Turned};
use crate::connection::{self, Ended, InPlace, Limits, RequestResult, Service, Times};
use crate::connection_quotas::{
    ConnectionCounts, ConnectionLimits, ConnectionPlace, Leave, ListenerCounts, PlaceAnswer, Seat,
};
use crate::frame::{Frame, FrameError};

/// One listener, and who may come through it.
pub struct Door {
    pub name: Arc<str>,
    /// The connections of all listeners.
    pub counts: Arc<ConnectionCounts>,
    pub of_listener: Arc<ListenerCounts>,
    pub entrance: Arc<Entrance>,
    /// Who is told of logins.
    pub audit: Option<Arc<dyn Audit>>,
    /// Returns the present limits.
    pub limits: Box<dyn Fn() -> Arc<ConnectionLimits> + Send + Sync>,
}

enum Admission {
    Given(ConnectionPlace),
    HeldBack(Duration),
    Refused,
}

/// The pause after a failed accept. The process may be out of descriptors, which passes.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// The pause before another look at the limits, while there is no place.
const PLACE_RETRY: Duration = Duration::from_secs(1);

impl Door {
    /// Waits for a place. Connections behind this one wait, too, as with Kafka's acceptor (`ConnectionQuotas.inc`).
    async fn admit(&self, ip: IpAddr, clock: &dyn Clock) -> Admission {
        let arrived = clock.now();
        let delay = self.counts.arrive(&self.name, &(self.limits)(), arrived);
        self.of_listener.delayed.record(delay);
        if !delay.is_zero() {
            clock.sleep_until(arrived + delay).await;
        }
        loop {
            let freed = self.counts.freed.notified(); // Before the question, so that nothing is missed between.
            match self.counts.ask(ip, &self.name, &self.of_listener, &(self.limits)(), clock.now()) {
                PlaceAnswer::Given(place) => return Admission::Given(place),
                PlaceAnswer::TooFast(silence) => return Admission::HeldBack(silence),
                PlaceAnswer::TooManyOfAddress => return Admission::Refused,
                PlaceAnswer::Full => {}
            }
            tokio::select! {
                biased;
                () = freed => {}
                () = clock.sleep_until(clock.now() + PLACE_RETRY) => {}
            }
        }
    }
}

/// Accepts until the server closes. `service` gives each connection its own service.
pub async fn accept<S: Service>(
    mut listener: Box<dyn Listener>,
    env: Env,
    door: Door,
    limits: Limits,
    service: impl Fn(&Connection) -> S,
) {
    let closing: Arc<Semaphore> = limits.closing.clone();
    let complaints = Arc::new(Complaints::default());
    loop {
        let accepted = tokio::select! {
            biased;
            _ = closing.acquire() => return,
            accepted = listener.accept() => accepted,
        };
        let connection = match accepted {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                env.clock.sleep_until(env.clock.now() + ACCEPT_RETRY).await;
                continue;
            }
        };
        let peer = connection.peer;
        let admission = tokio::select! {
            biased;
            _ = closing.acquire() => return,
            admission = door.admit(peer.ip(), &*env.clock) => admission,
        };
        let place = match admission {
            Admission::Given(place) => place,
            Admission::HeldBack(silence) => {
                tracing::debug!(%peer, ?silence, "a connection is closed after a while: its address is over its quota of connections");
                env.spawn.connection(Box::pin(close_after(connection, silence, env.clock.clone(), closing.clone())));
                continue;
            }
            Admission::Refused => {
                tracing::info!(%peer, "a connection is refused: its address has as many connections as max.connections.per.ip allows");
                continue;
            }
        };
        let mut service = Seated { service: service(&connection), seat: place.seat.clone(), session: None };
        let (limits, of_listener, entrance) = (limits.clone(), door.of_listener.clone(), door.entrance.clone());
        let (complaints, clock) = (complaints.clone(), env.clock.clone());
        let audit =
            door.audit.clone().map(|audit| LoginAudit { audit, listener: door.name.clone(), address: peer.ip() });
        let request_bytes_max = limits.frame_bytes_max;
        let serve = async move {
            tokio::select! {
                biased;
                ended = enter_and_serve(&entrance, connection, &mut service, limits, &of_listener, audit) => {
                    log(peer, ended, request_bytes_max, &complaints, clock.now());
                }
                () = Leave::of(&place.seat) => if !of_listener.is_closed() {
                    of_listener.excess.add(1);
                    tracing::info!(%peer, "connection closed: there are more than max.connections, and it was silent for longest");
                }
            }
            drop(place);
        };
        env.spawn.connection(Box::pin(serve));
    }
}

/// Lets a client in and serves it.
async fn enter_and_serve<S: Service>(
    entrance: &Entrance,
    connection: Connection,
    service: &mut Seated<S>,
    limits: Limits,
    counts: &ListenerCounts,
    audit: Option<LoginAudit>,
) -> Ended {
    if entrance.is_open() {
        return connection::serve(connection, service, limits).await;
    }
    // The login is boxed, as it is over long before the connection is.
    match Box::pin(entrance.enter(connection, service, &limits)).await {
        Ok(Entered { connection, proven, session }) => {
            counts.logged_in.add(1);
            let mechanism = session.as_ref().map_or(TLS, Session::mechanism);
            audit.iter().for_each(|audit| audit.succeeded(&proven.principal, mechanism));
            service.log_in(&proven);
            service.session = session.map(|session| session.with_audit(audit));
            connection::serve(connection, service, limits).await
        }
        Err(Turned::Left(error)) => {
            counts.turned_away.add(1);
            Ended::Receive(error)
        }
        Err(Turned::Refused(failure)) => {
            counts.turned_away.add(1);
            audit.iter().for_each(|audit| audit.failed(&Principal::anonymous(), &failure));
            Ended::Refused(failure.to_string())
        }
    }
}

/// Notes when the connection was last active, and checks that its session lasts.
struct Seated<S> {
    service: S,
    seat: Arc<Seat>,
    session: Option<Session>,
}

impl<S: Service> Service for Seated<S> {
    fn may_run_ahead(&self, frame: &[u8]) -> bool {
        self.service.may_run_ahead(frame)
    }

    fn begin(&self, frame: Frame, in_place: InPlace) -> BoxFuture<RequestResult> {
        let of_session = self.session.as_ref().and_then(|session| session.answer(&frame.bytes));
        of_session.unwrap_or_else(|| self.service.begin(frame, in_place))
    }

    fn log_in(&mut self, proven: &Proven) {
        self.service.log_in(proven);
    }

    fn kind(&self, frame: &[u8]) -> usize {
        self.service.kind(frame)
    }

    fn is_held(&self, is_held: bool) {
        self.service.is_held(is_held);
    }

    fn served(&self, kind: usize, times: &Times) {
        self.seat.active(times.sent);
        self.service.served(kind, times);
    }
}

async fn close_after(connection: Connection, silence: Duration, clock: Arc<dyn Clock>, closing: Arc<Semaphore>) {
    tokio::select! {
        biased;
        _ = closing.acquire() => {}
        () = clock.sleep_until(clock.now() + silence) => {}
    }
    drop(connection);
}

/// Addresses whose mistakes were logged a while ago. Each kind of mistake counts by itself, so that none hides another.
#[derive(Default)]
struct Complaints(Mutex<BTreeMap<(IpAddr, Mistake), Told>>);

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Mistake {
    Refused,
    WrongLength,
    TooSlow,
}

struct Told {
    /// Until then further mistakes are only counted.
    until: Instant,
    untold: u64,
}

/// How long an address's further mistakes are not logged. Clients repeat their mistakes.
const COMPLAINT_PAUSE: Duration = Duration::from_secs(60);
const COMPLAINTS_MAX: usize = 1_000;

impl Complaints {
    /// Whether a mistake of this address may be logged now, and how many were not logged since the last one.
    fn may_tell(&self, address: IpAddr, mistake: Mistake, now: Instant) -> Option<u64> {
        let mut all = self.0.lock();
        if all.len() >= COMPLAINTS_MAX {
            all.retain(|_, told| told.until > now);
        }
        let is_full = all.len() >= COMPLAINTS_MAX;
        match all.get_mut(&(address, mistake)) {
            Some(told) if told.until > now => {
                told.untold += 1;
                None
            }
            Some(told) => {
                told.until = now + COMPLAINT_PAUSE;
                Some(std::mem::take(&mut told.untold))
            }
            None if is_full => None,
            None => {
                all.insert((address, mistake), Told { until: now + COMPLAINT_PAUSE, untold: 0 });
                Some(0)
            }
        }
    }
}

/// The protocol that a client speaks, if the first four bytes are no length of a request.
fn speaker(length: i32) -> Option<&'static str> {
    match &length.to_be_bytes() {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => Some("HTTP"),
        [0x16, 3, ..] => Some("TLS, and this listener is PLAINTEXT"),
        b"PROX" | b"\r\n\r\n" => Some("the PROXY protocol of a load balancer; switch it off there"),
        b"SSH-" => Some("SSH"),
        _ => None,
    }
}

/// Logs why a connection ended. A client's mistake is worth a line; that it left is not.
fn log(peer: std::net::SocketAddr, ended: Ended, request_bytes_max: usize, complaints: &Complaints, now: Instant) {
    let mistake = match ended {
        Ended::Refused(_) => Some(Mistake::Refused),
        Ended::Receive(FrameError::Length(_)) => Some(Mistake::WrongLength),
        Ended::Receive(FrameError::Evicted) => Some(Mistake::TooSlow),
        _ => None,
    };
    let more = match mistake.map(|mistake| complaints.may_tell(peer.ip(), mistake, now)) {
        Some(None) => return,
        Some(Some(more)) => more,
        None => 0,
    };
    match ended {
        Ended::Refused(reason) => tracing::info!(%peer, reason, more, "connection closed"),
        Ended::Receive(FrameError::Length(length)) => match speaker(length) {
            Some(speaks) => tracing::warn!(%peer, more, "connection closed: the client speaks {speaks}"),
            None => tracing::warn!(
                %peer, length, more,
                "connection closed: a request may have {request_bytes_max} bytes here, by socket.request.max.bytes and an eighth \
                 of the memory that this process may have"
            ),
        },
        Ended::Receive(FrameError::Evicted) => {
            tracing::warn!(%peer, more, "connection closed: it sent too slowly while others waited for memory");
        }
        Ended::Receive(FrameError::Closed | FrameError::Truncated | FrameError::Io(_))
        | Ended::Closing
        | Ended::Idle
        | Ended::Send(_) => tracing::debug!(%peer, ?ended, "connection ended"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_speaks_something_else_is_recognised() {
        let speaks = |bytes: &[u8; 4]| speaker(i32::from_be_bytes(*bytes));
        assert_eq!(speaks(b"GET "), Some("HTTP"));
        assert!(speaks(&[0x16, 3, 1, 2]).is_some_and(|speaks| speaks.starts_with("TLS")));
        assert!(speaks(b"PROX").is_some() && speaks(b"\r\n\r\n").is_some());
        assert_eq!(speaks(&[0x7f, 0, 0, 0]), None);
    }

    #[test]
    fn one_client_is_told_of_once_a_minute() {
        let (complaints, address) = (Complaints::default(), IpAddr::from([10, 0, 0, 1]));
        let start = Instant(0);
        assert_eq!(complaints.may_tell(address, Mistake::WrongLength, start), Some(0));
        assert_eq!(complaints.may_tell(address, Mistake::WrongLength, start + COMPLAINT_PAUSE / 2), None);
        assert_eq!(complaints.may_tell(IpAddr::from([10, 0, 0, 2]), Mistake::WrongLength, start), Some(0));
        assert_eq!(complaints.may_tell(address, Mistake::WrongLength, start + COMPLAINT_PAUSE), Some(1));
        assert_eq!(complaints.may_tell(address, Mistake::Refused, start + COMPLAINT_PAUSE), Some(0));
    }
}
