//! Serves one connection: reads request frames and sends the responses in request order. Kafka mutes a channel while it
//! handles a request (`SocketServer`). Here, a Produce may start while earlier Produce requests wait for the disk.
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use env::{BoxFuture, Clock, Instant, net};
use security::sasl::Authenticated;
use tokio::sync::Semaphore;

use crate::frame::{Frame, FrameError, FrameReader};
use crate::handler_memory::MemoryRefused;
use crate::request_memory::RequestMemory;
use crate::response_sender::{Outgoing, Reply};

/// Handles the requests of one connection.
pub trait Service: Send + Sync + 'static {
    /// Whether this request may start while earlier pipelined requests are still waiting for their responses.
    fn may_pipeline(&self, frame: &[u8]) -> bool;
    /// Starts to handle a request. The connection's next request starts once this one completes or signals `applied`.
    fn begin(&self, frame: Frame, applied: AppliedSignal) -> BoxFuture<RequestResult>;
    /// Sets the authenticated principal. It is called once, before any request other than ApiVersions.
    fn set_principal(&mut self, _proven: &Authenticated) {}
    /// Returns the index under which [`Service::served`] records the metrics of this request.
    fn kind(&self, _frame: &[u8]) -> usize {
        0
    }
    /// Called with true when a received request is queued behind earlier ones, and with false when it is dequeued.
    fn is_held(&self, _is_held: bool) {}
    /// Called when the response to a request has been sent.
    fn served(&self, _kind: usize, _times: &RequestTimestamps) {}
}

/// The times at which a request reached each stage. The intervals between them are Kafka's request time metrics.
/// Waiting for earlier responses of the same connection counts as remote time.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestTimestamps {
    pub received: Instant,
    pub begun: Instant,
    /// When the handler completed or first had to wait, for example for the disk, group members or new records.
    pub waits: Instant,
    pub answered: Instant,
    pub sent: Instant,
}

/// Lets a request signal that its writes are applied and that only its response still waits for durability. All
/// requests of a connection share one signal, because at most one of them has started without signalling.
#[derive(Clone, Debug, Default)]
pub struct AppliedSignal(Arc<AtomicBool>);

impl AppliedSignal {
    /// Signals that the request is applied, and yields until it is the oldest pending request of its connection.
    pub async fn signal(&self) {
        let mut was_signalled = false;
        std::future::poll_fn(|_| {
            if std::mem::replace(&mut was_signalled, true) {
                return Poll::Ready(());
            }
            self.0.store(true, Ordering::Relaxed);
            Poll::Pending // No waker is needed: the connection polls the request when it is the oldest.
        })
        .await;
    }

    fn was_signalled(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

pub type RequestResult = Result<Handled, Close>;

/// The reason to close a connection, as Kafka does after an invalid request. Earlier responses are sent first.
#[derive(Debug)]
pub struct Close(pub String);

impl From<MemoryRefused> for Close {
    fn from(MemoryRefused(reason): MemoryRefused) -> Self {
        Self(reason)
    }
}

pub enum Handled {
    Reply(Reply),
    /// The request has no response, like a Produce with acks=0.
    NoResponse,
    /// The response is sent, and then the connection is closed for this reason.
    ReplyAndClose {
        answer: Reply,
        reason: String,
    },
    /// The client has exceeded a quota. After the response, if any, the connection is muted for the throttle time.
    Throttled {
        reply: Option<Reply>,
        throttle: Duration,
    },
}

/// The settings and shared resources with which connections are served.
#[derive(Clone)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`
    pub frame_bytes_max: usize,
    /// `connections.max.idle.ms`
    pub idle_max: Duration,
    pub memory: Arc<RequestMemory>,
    pub clock: Arc<dyn Clock>,
    /// This semaphore is closed when the server shuts down. No further request is read after that.
    pub closing: Arc<Semaphore>,
}

/// The maximum number of pipelined requests that one connection may have in flight.
pub const PENDING_MAX: usize = 16;

/// Serves a connection until either side closes it, and returns the reason.
pub async fn serve(connection: net::Connection, service: &dyn Service, limits: ConnectionSettings) -> Ended {
    let net::Connection { receiver, mut sender, .. } = connection;
    let reader = FrameReader::new(receiver, limits.memory.clone(), limits.clock.clone(), limits.frame_bytes_max);
    let mut requests = RequestPipeline {
        service,
        reader,
        closing: limits.closing.clone(),
        held: None,
        begun: None,
        applied: AppliedSignal::default(),
        pending: VecDeque::new(),
        clock: limits.clock.clone(),
        throttle: None,
    };
    let mut idle = IdleTimer::new(&limits);
    let mut answers = ReadyResponses::default();
    loop {
        let answered = tokio::select! {
            biased;
            answered = requests.next(&mut answers) => answered,
            () = idle.passed(&limits) => {
                if !requests.are_under_way() {
                    return Ended::Idle;
                }
                idle.active(&limits);
                continue;
            }
        };
        if let Err(ended) = answered {
            return ended;
        }
        let answered_at = idle.active(&limits);
        requests.reader.has_received(); // This resets the flag, so only bytes received from now on count as activity.
        let sent = tokio::select! {
            biased;
            sent = answers.outgoing.send(&mut *sender) => sent,
            () = idle.passed(&limits) => return Ended::Idle,
        };
        if let Err(error) = sent {
            return Ended::Send(error);
        }
        if let Some(reason) = answers.end {
            return Ended::Refused(reason);
        }
        requests.throttle(std::mem::take(&mut answers.throttle));
        let sent_at = idle.active(&limits);
        for (kind, times) in answers.served.drain(..) {
            service.served(kind, &RequestTimestamps { answered: answered_at, sent: sent_at, ..times });
        }
    }
}

#[derive(Debug)]
pub enum Ended {
    Closing,
    Idle,
    Receive(FrameError),
    Refused(String),
    Send(std::io::Error),
}

/// The responses that are sent together, up to the first request that closes the connection, and the reason to close.
#[derive(Default)]
struct ReadyResponses {
    outgoing: Outgoing,
    throttle: Duration,
    end: Option<String>,
    /// The metrics index and the timestamps of each completed request.
    served: Vec<(usize, RequestTimestamps)>,
}

impl ReadyResponses {
    fn add(&mut self, answer: RequestResult) {
        match answer {
            Ok(Handled::Reply(reply)) => self.outgoing.push(reply),
            Ok(Handled::NoResponse) => {}
            Ok(Handled::ReplyAndClose { answer, reason }) => {
                self.outgoing.push(answer);
                self.end = Some(reason);
            }
            Ok(Handled::Throttled { reply, throttle }) => {
                reply.into_iter().for_each(|reply| self.outgoing.push(reply));
                self.throttle = self.throttle.max(throttle);
            }
            Err(Close(reason)) => self.end = Some(reason),
        }
    }
}

/// The unanswered requests of one connection. From oldest to newest, they are in `pending`, `begun` and `held`.
struct RequestPipeline<'s> {
    service: &'s dyn Service,
    reader: FrameReader,
    closing: Arc<Semaphore>,
    /// A request that has been read but may not start yet.
    held: Option<WaitingRequest<'s>>,
    begun: Option<InFlightRequest>,
    applied: AppliedSignal,
    pending: VecDeque<InFlightRequest>,
    clock: Arc<dyn Clock>,
    /// Set while the client is throttled. No request is read or started meanwhile, as when Kafka mutes the channel.
    throttle: Option<Throttle>,
}

struct Throttle {
    until: Instant,
    over: BoxFuture<()>,
}

struct WaitingRequest<'s> {
    frame: Frame,
    received: Instant,
    /// Set if the request could not start as soon as it was received.
    queued: Option<QueuedGuard<'s>>,
}

/// Counts a request as queued in the service's metrics until this guard is dropped.
struct QueuedGuard<'s>(&'s dyn Service);

impl<'s> QueuedGuard<'s> {
    fn new(service: &'s dyn Service) -> Self {
        service.is_held(true);
        Self(service)
    }
}

impl Drop for QueuedGuard<'_> {
    fn drop(&mut self) {
        self.0.is_held(false);
    }
}

/// A request that has started. Several are in flight together only if all of them may be pipelined.
struct InFlightRequest {
    ahead: bool,
    kind: usize,
    times: RequestTimestamps,
    has_run: bool,
    state: Progress,
}

enum Progress {
    Runs(BoxFuture<RequestResult>),
    /// The result of the request, until a poll takes it.
    Completed(Option<RequestResult>),
}

impl Progress {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<RequestResult> {
        match self {
            Self::Runs(request) => request.as_mut().poll(context),
            Self::Completed(answer) => Poll::Ready(answer.take().expect("polled once")),
        }
    }
}

impl RequestPipeline<'_> {
    /// Waits for at least one response, and adds all that are ready in request order. This is cancel safe.
    async fn next(&mut self, answers: &mut ReadyResponses) -> Result<(), Ended> {
        loop {
            self.begin_held();
            let may_read = self.held.is_none() && self.begun.is_none() && self.pending.len() < PENDING_MAX;
            let may_read = may_read && self.pending.iter().all(|pending| pending.ahead);
            let may_read = may_read && self.throttle.is_none();
            let is_idle = self.begun.is_none() && self.pending.is_empty() && (may_read || self.throttle.is_some());
            // Once the server is shutting down, no new request is read. Requests that have started are still answered.
            let may_read = may_read && !self.closing.is_closed();
            tokio::select! {
                biased;
                begun = completed_or_applied(&mut self.begun, &self.applied, &*self.clock), if self.begun.is_some() => {
                    self.pending.push_back(begun);
                }
                frame = self.reader.next(), if may_read => match frame {
                    Ok(frame) => {
                        self.held = Some(WaitingRequest { frame, received: self.clock.now(), queued: None });
                    }
                    // Requests that arrived before the peer half-closed the connection are answered, as in Kafka.
                    Err(_) if !self.pending.is_empty() => {
                        ready(&mut self.pending, answers).await;
                        return Ok(());
                    }
                    Err(error) => return Err(Ended::Receive(error)),
                },
                // Reading has priority, so requests that arrived together start together and share one poll.
                () = ready(&mut self.pending, answers), if !self.pending.is_empty() => return Ok(()),
                () = over(&mut self.throttle), if self.throttle.is_some() => self.throttle = None,
                _ = self.closing.acquire(), if is_idle => return Err(Ended::Closing),
            }
        }
    }

    /// Whether a request is queued, in flight, or partly received with new bytes since the last check.
    fn are_under_way(&mut self) -> bool {
        let has_begun = self.held.is_some() || self.begun.is_some() || !self.pending.is_empty();
        self.reader.has_received() || has_begun
    }

    /// Mutes the connection for the throttle time, unless it is already muted for longer.
    fn throttle(&mut self, throttle: Duration) {
        if throttle.is_zero() {
            return;
        }
        let until = self.clock.now() + throttle;
        if self.throttle.as_ref().is_none_or(|present| present.until < until) {
            self.throttle = Some(Throttle { until, over: self.clock.sleep_until(until) });
        }
    }

    fn begin_held(&mut self) {
        let Some(held) = &mut self.held else { return };
        if self.throttle.is_some() {
            held.queued.get_or_insert_with(|| QueuedGuard::new(self.service));
            return;
        }
        let ahead = self.service.may_pipeline(&held.frame.bytes);
        let alone = self.begun.is_none() && self.pending.is_empty();
        let after_its_like = self.begun.is_none() && ahead && self.pending.iter().all(|pending| pending.ahead);
        if alone || after_its_like {
            let WaitingRequest { frame, received, queued } = self.held.take().expect("checked above");
            let begun = queued.map_or(received, |_| self.clock.now());
            let times = RequestTimestamps { received, begun, ..RequestTimestamps::default() };
            let kind = self.service.kind(&frame.bytes);
            let state = Progress::Runs(self.service.begin(frame, self.applied.clone()));
            self.begun = Some(InFlightRequest { ahead, kind, times, has_run: false, state });
        } else {
            held.queued.get_or_insert_with(|| QueuedGuard::new(self.service));
        }
    }
}

/// Waits for the oldest pending request, and also takes the completed requests directly behind it.
async fn ready(pending: &mut VecDeque<InFlightRequest>, answers: &mut ReadyResponses) {
    let mut has_any = false;
    std::future::poll_fn(|context| {
        while let Some(oldest) = pending.front_mut()
            && answers.end.is_none()
            && let Poll::Ready(answer) = oldest.state.poll(context)
        {
            answers.add(answer);
            answers.served.push((oldest.kind, oldest.times));
            pending.pop_front();
            has_any = true;
        }
        if has_any { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

async fn over(throttle: &mut Option<Throttle>) {
    throttle.as_mut().expect("polled only while it is set").over.as_mut().await;
}

/// Polls the started request until it completes or signals that it is applied, so that the next one may start.
async fn completed_or_applied(
    begun: &mut Option<InFlightRequest>,
    applied: &AppliedSignal,
    clock: &dyn Clock,
) -> InFlightRequest {
    std::future::poll_fn(|context| {
        let InFlightRequest { times, has_run, state, .. } = begun.as_mut().expect("polled only while it is set");
        let polled = state.poll(context);
        if !std::mem::replace(has_run, true) {
            times.waits = clock.now();
        }
        let is_in_place = applied.was_signalled();
        match polled {
            Poll::Ready(answer) => *state = Progress::Completed(Some(answer)),
            Poll::Pending if is_in_place => {}
            Poll::Pending => return Poll::Pending,
        }
        Poll::Ready(())
    })
    .await;
    begun.take().expect("polled only while it is set")
}

/// Enforces `connections.max.idle.ms` with one timer, which checks for recent activity each time it fires.
struct IdleTimer {
    deadline: Instant,
    sleep: BoxFuture<()>,
}

impl IdleTimer {
    fn new(limits: &ConnectionSettings) -> Self {
        let deadline = limits.clock.now() + limits.idle_max;
        Self { deadline, sleep: limits.clock.sleep_until(deadline) }
    }

    /// Records activity on the connection, and returns the current time.
    fn active(&mut self, limits: &ConnectionSettings) -> Instant {
        let now = limits.clock.now();
        self.deadline = now + limits.idle_max;
        now
    }

    async fn passed(&mut self, limits: &ConnectionSettings) {
        std::future::poll_fn(|context| self.poll_passed(limits, context)).await;
    }

    fn poll_passed(&mut self, limits: &ConnectionSettings, context: &mut Context<'_>) -> Poll<()> {
        while Pin::new(&mut self.sleep).poll(context).is_ready() {
            let now = limits.clock.now();
            let has_passed = now >= self.deadline;
            // The timer is rearmed in any case, because a connection with a request in flight stays open.
            self.sleep = limits.clock.sleep_until(if has_passed { now + limits.idle_max } else { self.deadline });
            if has_passed {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}

#[cfg(test)]
pub(crate) mod tests;
