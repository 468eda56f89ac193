//! What an HTTP connection waits for, and until when. hyper's own timer knows only the system's clock and only the head
//! of a request, so the socket itself notes each read and each write.
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Connection, Instant};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

/// The time for the head of a request. For the first request of a connection it includes the TLS handshake.
const HEAD_TIME_MAX: Duration = Duration::from_secs(10);
/// The time between requests. It is above the usual scrape intervals and the idle timeouts of proxies.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// How long a client may leave a response unread.
const UNREAD_MAX: Duration = Duration::from_secs(30);
/// How long a client may take to read a response that is complete, and so is all in memory.
const SEND_TIME_MAX: Duration = Duration::from_secs(60);

pub struct ConnectionState {
    clock: Arc<dyn Clock>,
    progress: Mutex<Progress>,
    /// Notified when the connection must make room for a new one.
    pub evicted: Notify,
}

#[derive(Clone, Copy)]
struct Progress {
    phase: Phase,
    /// Since when the socket has taken no byte of a response.
    blocked_since: Option<Instant>,
}

#[derive(Clone, Copy)]
enum Phase {
    Idle { since: Instant },
    Head { since: Instant },
    Body { since: Instant },
    Serving,
}

impl ConnectionState {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<ConnectionState> {
        let progress = Progress { phase: Phase::Head { since: clock.now() }, blocked_since: None };
        Arc::new(ConnectionState { clock, progress: Mutex::new(progress), evicted: Notify::new() })
    }

    /// Since when the connection has waited for its client, and how long it may. `None` while it waits for the server.
    pub fn wait(&self) -> Option<(Instant, Duration)> {
        match *self.progress.lock() {
            Progress { blocked_since: Some(blocked), phase: Phase::Idle { since } }
                if since + SEND_TIME_MAX < blocked + UNREAD_MAX =>
            {
                Some((since, SEND_TIME_MAX))
            }
            Progress { blocked_since: Some(since), .. } => Some((since, UNREAD_MAX)),
            Progress { phase: Phase::Idle { since }, .. } => Some((since, IDLE_MAX)),
            Progress { phase: Phase::Head { since }, .. } => Some((since, HEAD_TIME_MAX)),
            // The reader of a body has its own timeout, after which it responds.
            Progress { phase: Phase::Body { since }, .. } => Some((since, Duration::MAX)),
            Progress { phase: Phase::Serving, .. } => None,
        }
    }

    /// Completes when the client has taken too long. It must be polled after the connection and in the same task,
    /// because a change of the state wakes nobody.
    pub async fn timed_out(&self) {
        let mut timer = (Instant::NEVER, self.clock.sleep_until(Instant::NEVER));
        std::future::poll_fn(|context| {
            let deadline = self.wait().map_or(Instant::NEVER, |(since, time_max)| since + time_max);
            if deadline != timer.0 {
                timer = (deadline, self.clock.sleep_until(deadline));
            }
            timer.1.as_mut().poll(context)
        })
        .await;
    }

    pub fn begin_request(self: &Arc<Self>, has_body: bool) -> (RequestInProgress, BodyInProgress) {
        self.progress.lock().phase = if has_body { Phase::Body { since: self.clock.now() } } else { Phase::Serving };
        (RequestInProgress(self.clone()), BodyInProgress(self.clone()))
    }

    fn note_write<T>(&self, written: Poll<T>) -> Poll<T> {
        let blocked_since = &mut self.progress.lock().blocked_since;
        *blocked_since = written.is_pending().then(|| blocked_since.unwrap_or_else(|| self.clock.now()));
        written
    }
}

/// The connection is idle again when this is dropped.
pub struct RequestInProgress(Arc<ConnectionState>);

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        self.0.progress.lock().phase = Phase::Idle { since: self.0.clock.now() };
    }
}

/// The connection no longer waits for the request's body when this is dropped.
pub struct BodyInProgress(Arc<ConnectionState>);

impl Drop for BodyInProgress {
    fn drop(&mut self) {
        let phase = &mut self.0.progress.lock().phase;
        if matches!(phase, Phase::Body { .. }) {
            *phase = Phase::Serving;
        }
    }
}

/// A socket that keeps its `ConnectionState` up to date.
pub struct ObservedSocket {
    pub connection: Connection,
    pub state: Arc<ConnectionState>,
}

impl AsyncRead for ObservedSocket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.connection.receiver).poll_read(context, into);
        let phase = &mut self.state.progress.lock().phase;
        if read.is_ready() && matches!(phase, Phase::Idle { .. }) {
            *phase = Phase::Head { since: self.state.clock.now() };
        }
        read
    }
}

impl AsyncWrite for ObservedSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.connection.sender).poll_write_vectored(context, parts);
        self.state.note_write(written)
    }

    /// This makes hyper keep the chunks of a response, and with them their charge, instead of a copy.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.connection.sender).poll_flush(context);
        self.state.note_write(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection.sender).poll_shutdown(context)
    }
}
