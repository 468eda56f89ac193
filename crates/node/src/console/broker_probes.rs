//! Notices within two seconds that a broker which the console uses has frozen or is cut off. A short request timeout
//! would also end the requests that rightly take long. A broker is probed only while the console has connections to it.
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use connections::{Address, CallError, ConnectFailure, Connection, ConnectionOptions};
use env::net::Receive;
use env::sync::Mutex;
use env::{BoxFuture, Env, Instant};
use protocol::api_versions_request::ApiVersionsRequest;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Notify;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(1500);
/// Probes go on for this long after the last connection, so that the next request to a frozen broker fails at once.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(15);

pub(super) struct BrokerProbes {
    /// Its network has this node's credentials for the inter-broker listener.
    env: Env,
    /// Each probe, and when it was last known to be in use.
    probes: Mutex<BTreeMap<Address, (Arc<Probe>, Instant)>>,
}

#[derive(Default)]
pub(super) struct Probe {
    is_silent: AtomicBool,
    fell_silent: Notify,
}

impl BrokerProbes {
    pub fn new(env: Env) -> Arc<BrokerProbes> {
        Arc::new(BrokerProbes { env, probes: Mutex::default() })
    }

    pub fn of(self: &Arc<Self>, address: &Address) -> Arc<Probe> {
        let mut probes = self.probes.lock();
        let (probe, used) = probes.entry(address.clone()).or_insert_with(|| {
            let probe = Arc::new(Probe::default());
            self.env.spawn.task("console probe", Box::pin(self.clone().run(address.clone(), probe.clone())));
            (probe, Instant::default())
        });
        *used = self.env.clock.now();
        probe.clone()
    }

    async fn run(self: Arc<Self>, address: Address, probe: Arc<Probe>) {
        let (clock, mut connection) = (&self.env.clock, None);
        while self.is_in_use(&address) {
            let mut pinging = Box::pin(self.ping(&address, &mut connection));
            let outcome = tokio::select! { biased;
                outcome = &mut pinging => outcome,
                () = clock.sleep_until(clock.now() + RESPONSE_TIME_MAX) => {
                    probe.is_silent.store(true, Ordering::SeqCst);
                    probe.fell_silent.notify_waiters();
                    pinging.await
                }
            };
            // After any other failure, a caller's own connection fails at once and with a better message.
            let has_timed_out = matches!(
                outcome,
                Err(CallError::Timeout { .. } | CallError::Connect { kind: ConnectFailure::Timeout, .. })
            );
            probe.is_silent.fetch_and(has_timed_out, Ordering::SeqCst);
            clock.sleep_until(clock.now() + PROBE_INTERVAL).await;
        }
    }

    async fn ping(&self, address: &Address, connection: &mut Option<Connection>) -> Result<(), CallError> {
        let timeout = Duration::from_secs(10);
        match connection.as_ref().filter(|connection| !connection.is_closed()) {
            Some(connection) => drop(connection.call_within(&ApiVersionsRequest::default(), 0..=0, timeout).await?),
            None => {
                let client_id = "ottla-console".to_owned();
                let options = ConnectionOptions { client_id, request_timeout: timeout, ..Default::default() };
                *connection = Some(Connection::open(&self.env, address, &options).await?);
            }
        }
        Ok(())
    }

    /// Removes the probe if it is no longer in use.
    fn is_in_use(&self, address: &Address) -> bool {
        let (mut probes, now) = (self.probes.lock(), self.env.clock.now());
        let Some((probe, used)) = probes.get_mut(address) else { return false };
        // The map and the probe's task hold one reference each.
        if Arc::strong_count(probe) > 2 {
            *used = now;
        }
        now.since(*used) < UNUSED_TIME_MAX || probes.remove(address).is_none()
    }
}

impl Probe {
    /// Completes when the broker does not respond.
    pub async fn silence(self: Arc<Self>, broker: i32) -> io::Error {
        let fell_silent = self.fell_silent.notified();
        if !self.is_silent.load(Ordering::SeqCst) {
            fell_silent.await;
        }
        io::Error::new(io::ErrorKind::TimedOut, format!("broker {broker} does not respond"))
    }
}

/// The read half of a connection, which fails when its broker does not respond.
pub(super) struct ProbedReceiver {
    pub receiver: Box<dyn Receive>,
    pub silence: BoxFuture<io::Error>,
}

impl AsyncRead for ProbedReceiver {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(read) = Pin::new(&mut self.receiver).poll_read(context, into) {
            return Poll::Ready(read);
        }
        let error = std::task::ready!(self.silence.as_mut().poll(context));
        self.silence = Box::pin(std::future::ready(error.kind().into()));
        Poll::Ready(Err(error))
    }
}
