//! Accepts the connections of one listener within the connection limits, authenticates them, and serves each in a task.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Clock, Connection, Env, Instant, Listener};
use security::Principal;
use security::sasl::Authenticated;
use tokio::sync::Semaphore;

use crate::audit_events::{Audit, AuthenticationAudit};
use crate::authentication::{AuthenticatedConnection, AuthenticationError, Authenticator, SaslSession, TLS};
use crate::connection::{self, AppliedSignal, ConnectionSettings, Ended, RequestResult, RequestTimestamps, Service};
use crate::connection_quotas::{
    CloseSignal, ConnectionCounts, ConnectionHandle, ConnectionLimits, ConnectionSlot, ListenerCounts, SlotOutcome,
};
use crate::frame::{Frame, FrameError};
use crate::response_sender::SlowReader;

/// The acceptor of one listener: its connection limits, metrics and security settings.
pub struct Acceptor {
    pub name: Arc<str>,
    /// The open connections of all listeners of this node.
    pub counts: Arc<ConnectionCounts>,
    pub of_listener: Arc<ListenerCounts>,
    pub security: Arc<Authenticator>,
    /// The audit log, in which authentications are recorded.
    pub audit: Option<Arc<dyn Audit>>,
    /// Returns the current connection limits, which are dynamic configs.
    pub limits: Box<dyn Fn() -> Arc<ConnectionLimits> + Send + Sync>,
}

enum Admission {
    Given(ConnectionSlot),
    Throttled(Duration),
    Refused,
}

/// The backoff after a failed accept. The process may be out of file descriptors for a while.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How often the limits are checked again while a connection waits for a free slot.
const SLOT_RETRY: Duration = Duration::from_secs(1);

impl Acceptor {
    /// Waits for a connection slot. No other connection is accepted meanwhile, as in Kafka's `ConnectionQuotas.inc`.
    async fn admit(&self, ip: IpAddr, clock: &dyn Clock) -> Admission {
        let arrived = clock.now();
        let delay = self.counts.arrive(&self.name, &(self.limits)(), arrived);
        self.of_listener.delayed.record(delay);
        if !delay.is_zero() {
            clock.sleep_until(arrived + delay).await;
        }
        loop {
            let freed = self.counts.freed.notified(); // Register before the check, so that no notification is missed.
            match self.counts.acquire_slot(ip, &self.name, &self.of_listener, &(self.limits)(), clock.now()) {
                SlotOutcome::Given(slot) => return Admission::Given(slot),
                SlotOutcome::TooFast(throttle) => return Admission::Throttled(throttle),
                SlotOutcome::TooManyOfAddress => return Admission::Refused,
                SlotOutcome::Full => {}
            }
            tokio::select! {
                biased;
                () = freed => {}
                () = clock.sleep_until(clock.now() + SLOT_RETRY) => {}
            }
        }
    }
}

/// Accepts connections until the server shuts down. `service` creates the request handler for each connection.
pub async fn accept<S: Service>(
    mut listener: Box<dyn Listener>,
    env: Env,
    acceptor: Acceptor,
    limits: ConnectionSettings,
    service: impl Fn(&Connection) -> S,
) {
    let closing: Arc<Semaphore> = limits.closing.clone();
    let error_log = Arc::new(ClientErrorLog::default());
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
            admission = acceptor.admit(peer.ip(), &*env.clock) => admission,
        };
        let slot = match admission {
            Admission::Given(slot) => slot,
            Admission::Throttled(throttle) => {
                tracing::debug!(%peer, ?throttle, "connection throttled and closed: its IP address exceeds its connection rate quota");
                env.spawn.connection(Box::pin(close_after(connection, throttle, env.clock.clone(), closing.clone())));
                continue;
            }
            Admission::Refused => {
                tracing::info!(%peer, "a connection is refused: its address has as many connections as max.connections.per.ip allows");
                continue;
            }
        };
        let mut service = TrackedService { service: service(&connection), handle: slot.handle.clone(), session: None };
        let (limits, of_listener, security) = (limits.clone(), acceptor.of_listener.clone(), acceptor.security.clone());
        let (error_log, clock) = (error_log.clone(), env.clock.clone());
        let audit = acceptor.audit.clone().map(|audit| AuthenticationAudit {
            audit,
            listener: acceptor.name.clone(),
            address: peer.ip(),
        });
        let request_bytes_max = limits.frame_bytes_max;
        let serve = async move {
            tokio::select! {
                biased;
                ended = authenticate_and_serve(&security, connection, &mut service, limits, &of_listener, audit) => {
                    log(peer, ended, request_bytes_max, &error_log, clock.now());
                }
                () = CloseSignal::of(&slot.handle) => if !of_listener.is_closed() {
                    of_listener.excess.add(1);
                    tracing::info!(%peer, "connection closed: there are more than max.connections or the limit on open files allows, and it was idle the longest");
                }
            }
            drop(slot);
        };
        env.spawn.connection(Box::pin(serve));
    }
}

/// Authenticates a client if the listener requires that, and then serves its requests.
async fn authenticate_and_serve<S: Service>(
    security: &Authenticator,
    connection: Connection,
    service: &mut TrackedService<S>,
    limits: ConnectionSettings,
    counts: &ListenerCounts,
    audit: Option<AuthenticationAudit>,
) -> Ended {
    if security.is_plaintext() {
        return connection::serve(connection, service, limits).await;
    }
    // The authentication future is boxed, so that its memory is freed while the connection lives on.
    match Box::pin(security.authenticate(connection, service, &limits)).await {
        Ok(AuthenticatedConnection { connection, proven, session }) => {
            counts.authenticated.add(1);
            let mechanism = session.as_ref().map_or(TLS, SaslSession::mechanism);
            audit.iter().for_each(|audit| audit.succeeded(&proven.principal, mechanism));
            service.set_principal(&proven);
            service.session = session.map(|session| session.with_audit(audit));
            connection::serve(connection, service, limits).await
        }
        Err(AuthenticationError::Disconnected(error)) => {
            counts.failed_authentications.add(1);
            Ended::Receive(error)
        }
        Err(AuthenticationError::Refused(failure)) => {
            counts.failed_authentications.add(1);
            audit.iter().for_each(|audit| audit.failed(&Principal::anonymous(), &failure));
            Ended::Refused(failure.to_string())
        }
    }
}

/// Wraps a service to record the connection's last activity and to enforce SASL re-authentication.
struct TrackedService<S> {
    service: S,
    handle: Arc<ConnectionHandle>,
    session: Option<SaslSession>,
}

impl<S: Service> Service for TrackedService<S> {
    fn may_pipeline(&self, frame: &[u8]) -> bool {
        self.service.may_pipeline(frame)
    }

    fn begin(&self, frame: Frame, applied: AppliedSignal) -> BoxFuture<RequestResult> {
        let of_session = self.session.as_ref().and_then(|session| session.answer(&frame.bytes));
        of_session.unwrap_or_else(|| self.service.begin(frame, applied))
    }

    fn set_principal(&mut self, proven: &Authenticated) {
        self.service.set_principal(proven);
    }

    fn kind(&self, frame: &[u8]) -> usize {
        self.service.kind(frame)
    }

    fn is_held(&self, is_held: bool) {
        self.service.is_held(is_held);
    }

    fn served(&self, kind: usize, times: &RequestTimestamps) {
        self.handle.active(times.sent);
        self.service.served(kind, times);
    }
}

async fn close_after(connection: Connection, throttle: Duration, clock: Arc<dyn Clock>, closing: Arc<Semaphore>) {
    tokio::select! {
        biased;
        _ = closing.acquire() => {}
        () = clock.sleep_until(clock.now() + throttle) => {}
    }
    drop(connection);
}

/// Rate-limits the logging of client errors per IP address and kind of error, so that no kind hides another.
#[derive(Default)]
struct ClientErrorLog(Mutex<BTreeMap<(IpAddr, ClientError), Suppression>>);

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum ClientError {
    Refused,
    WrongLength,
    TooSlow,
}

struct Suppression {
    /// Until this time, further errors are counted but not logged.
    until: Instant,
    suppressed: u64,
}

/// The minimum interval between log lines for the same error of one IP address. Clients tend to repeat errors.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const LOG_ENTRIES_MAX: usize = 1_000;

impl ClientErrorLog {
    /// If this error may be logged now, returns how many were suppressed since the last log line.
    fn may_log(&self, address: IpAddr, mistake: ClientError, now: Instant) -> Option<u64> {
        let mut all = self.0.lock();
        if all.len() >= LOG_ENTRIES_MAX {
            all.retain(|_, told| told.until > now);
        }
        let is_full = all.len() >= LOG_ENTRIES_MAX;
        match all.get_mut(&(address, mistake)) {
            Some(told) if told.until > now => {
                told.suppressed += 1;
                None
            }
            Some(told) => {
                told.until = now + LOG_INTERVAL;
                Some(std::mem::take(&mut told.suppressed))
            }
            None if is_full => None,
            None => {
                all.insert((address, mistake), Suppression { until: now + LOG_INTERVAL, suppressed: 0 });
                Some(0)
            }
        }
    }
}

/// Recognizes another protocol, such as HTTP or TLS, from the four bytes that were read as a request length.
fn foreign_protocol(length: i32) -> Option<&'static str> {
    match &length.to_be_bytes() {
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => Some("HTTP"),
        [0x16, 3, ..] => Some("TLS, and this listener is PLAINTEXT"),
        b"PROX" | b"\r\n\r\n" => Some("the PROXY protocol of a load balancer; switch it off there"),
        b"SSH-" => Some("SSH"),
        _ => None,
    }
}

/// Logs why a connection ended. Client errors are logged at INFO or WARN, and normal disconnects at DEBUG.
fn log(peer: std::net::SocketAddr, ended: Ended, request_bytes_max: usize, error_log: &ClientErrorLog, now: Instant) {
    let mistake = match &ended {
        Ended::Send(error) if SlowReader::is(error) => Some(ClientError::TooSlow),
        Ended::Refused(_) => Some(ClientError::Refused),
        Ended::Receive(FrameError::Length(_)) => Some(ClientError::WrongLength),
        Ended::Receive(FrameError::Evicted) => Some(ClientError::TooSlow),
        _ => None,
    };
    let more = match mistake.map(|mistake| error_log.may_log(peer.ip(), mistake, now)) {
        Some(None) => return,
        Some(Some(more)) => more,
        None => 0,
    };
    match ended {
        Ended::Refused(reason) => tracing::info!(%peer, reason, more, "connection closed"),
        Ended::Receive(FrameError::Length(length)) => match foreign_protocol(length) {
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
        Ended::Send(error) if SlowReader::is(&error) => tracing::warn!(%peer, more, "connection closed: {error}"),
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
    fn other_protocols_are_recognised() {
        let speaks = |bytes: &[u8; 4]| foreign_protocol(i32::from_be_bytes(*bytes));
        assert_eq!(speaks(b"GET "), Some("HTTP"));
        assert!(speaks(&[0x16, 3, 1, 2]).is_some_and(|speaks| speaks.starts_with("TLS")));
        assert!(speaks(b"PROX").is_some() && speaks(b"\r\n\r\n").is_some());
        assert_eq!(speaks(&[0x7f, 0, 0, 0]), None);
    }

    #[test]
    fn a_client_error_is_logged_once_a_minute() {
        let (error_log, address) = (ClientErrorLog::default(), IpAddr::from([10, 0, 0, 1]));
        let start = Instant(0);
        assert_eq!(error_log.may_log(address, ClientError::WrongLength, start), Some(0));
        assert_eq!(error_log.may_log(address, ClientError::WrongLength, start + LOG_INTERVAL / 2), None);
        assert_eq!(error_log.may_log(IpAddr::from([10, 0, 0, 2]), ClientError::WrongLength, start), Some(0));
        assert_eq!(error_log.may_log(address, ClientError::WrongLength, start + LOG_INTERVAL), Some(1));
        assert_eq!(error_log.may_log(address, ClientError::Refused, start + LOG_INTERVAL), Some(0));
    }
}
