//! One connection: frames in, replies out, in the order of the requests. Kafka mutes a connection while it serves a
//! request (`SocketServer`); here a Produce may run ahead of Produces that still wait for the disk, and nothing else may.
//! Knows no API: what a frame means is the [`Service`]'s.
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use env::{BoxFuture, Clock, Instant, net};
use security::sasl::Proven;
use tokio::sync::Semaphore;

use crate::frame::{Frame, FrameError, FrameReader};
use crate::reply::{Outgoing, Reply};
use crate::request_memory::RequestMemory;

/// What the frames of a connection mean.
pub trait Service: Send + Sync + 'static {
    /// Whether this request may begin while earlier ones like it still wait.
    fn may_pipeline(&self, frame: &[u8]) -> bool;
    /// Begins a request. No other request of this connection begins before this one is answered or says that it is in
    /// place.
    fn begin(&self, frame: Frame, applied: AppliedSignal) -> BoxFuture<RequestResult>;
    /// Takes the identity that a login has proven. Called once, before the first request but ApiVersions.
    fn set_principal(&mut self, _proven: &Proven) {}
    /// What kind of request this is, for [`Service::served`].
    fn kind(&self, _frame: &[u8]) -> usize {
        0
    }
    /// A request has come and may not begin yet, or may begin now.
    fn is_held(&self, _is_held: bool) {}
    /// The answer has left.
    fn served(&self, _kind: usize, _times: &RequestTimestamps) {}
}

/// When a request reached each point of its way. The spans between them are Kafka's request times; an answer that waits
/// for earlier answers of its connection counts as waiting itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestTimestamps {
    pub received: Instant,
    pub begun: Instant,
    /// The request was done, or waited for the first time: for a disk, for other members, for records to come.
    pub waits: Instant,
    pub answered: Instant,
    pub sent: Instant,
}

/// Lets a request say that its effects are in place, in order, and that only its answer waits until they are safe.
/// All requests of a connection share it, as never more than one of them has begun and has not said so.
#[derive(Clone, Debug, Default)]
pub struct AppliedSignal(Arc<AtomicBool>);

impl AppliedSignal {
    /// Says that the request is in place, and waits for its turn to be answered. Mostly there is nothing more to wait
    /// for then.
    pub async fn signal(&self) {
        let mut was_signalled = false;
        std::future::poll_fn(|_| {
            if std::mem::replace(&mut was_signalled, true) {
                return Poll::Ready(());
            }
            self.0.store(true, Ordering::Relaxed);
            Poll::Pending // Needs no waker: the connection polls the request in its turn.
        })
        .await;
    }

    fn was_signalled(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// The outcome of a request.
pub type RequestResult = Result<Handled, Close>;

/// The connection ends, for this reason, as Kafka's does for what it cannot read or answer. Earlier answers leave first.
#[derive(Debug)]
pub struct Close(pub String);

pub enum Handled {
    Reply(Reply),
    /// A Produce with acks=0.
    NoResponse,
    /// After the answer the connection ends, for this reason.
    ReplyAndClose {
        answer: Reply,
        reason: String,
    },
    /// The client is over a quota: after the answer, if there is one, nothing is read from it for a while.
    Throttled {
        reply: Option<Reply>,
        throttle: Duration,
    },
}

/// How a connection is served.
#[derive(Clone)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`
    pub frame_bytes_max: usize,
    /// `connections.max.idle.ms`
    pub idle_max: Duration,
    pub memory: Arc<RequestMemory>,
    pub clock: Arc<dyn Clock>,
    /// Closed when the server shuts down: no further request is read.
    pub closing: Arc<Semaphore>,
}

/// How many requests of one connection may wait at a time.
pub const PENDING_MAX: usize = 16;

/// Serves a connection until either side ends it; returns why.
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
        requests.reader.has_received(); // What is received counts anew from here on.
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

/// Answers that leave together: the replies up to the first request that ends the connection, and the reason of that
/// end.
#[derive(Default)]
struct ReadyResponses {
    outgoing: Outgoing,
    throttle: Duration,
    end: Option<String>,
    /// The kind and the times of each answered request.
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

/// The requests of one connection that have come and have not been answered, oldest first:
/// `pending`, then `begun`, then `held`.
struct RequestPipeline<'s> {
    service: &'s dyn Service,
    reader: FrameReader,
    closing: Arc<Semaphore>,
    /// A request that was read, and may not begin yet.
    held: Option<WaitingRequest<'s>>,
    begun: Option<InFlightRequest>,
    applied: AppliedSignal,
    pending: VecDeque<InFlightRequest>,
    clock: Arc<dyn Clock>,
    /// The client is over a quota: until then nothing is begun and nothing is read, as in Kafka, which mutes the
    /// channel.
    throttle: Option<Throttle>,
}

struct Throttle {
    until: Instant,
    over: BoxFuture<()>,
}

struct WaitingRequest<'s> {
    frame: Frame,
    received: Instant,
    /// Set if the request could not begin when it came.
    queued: Option<QueuedGuard<'s>>,
}

/// The service knows of a request that may not begin yet, until this is dropped.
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

/// A request that has begun. Only requests that may run ahead ever wait for their answers together.
struct InFlightRequest {
    ahead: bool,
    kind: usize,
    times: RequestTimestamps,
    has_run: bool,
    state: Progress,
}

enum Progress {
    Runs(BoxFuture<RequestResult>),
    /// The answer, until a poll takes it.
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
    /// Adds the next answers in order: at least one. May be dropped and called again.
    async fn next(&mut self, answers: &mut ReadyResponses) -> Result<(), Ended> {
        loop {
            self.begin_held();
            let may_read = self.held.is_none() && self.begun.is_none() && self.pending.len() < PENDING_MAX;
            let may_read = may_read && self.pending.iter().all(|pending| pending.ahead);
            let may_read = may_read && self.throttle.is_none();
            let is_idle = self.begun.is_none() && self.pending.is_empty() && (may_read || self.throttle.is_some());
            // A request that comes after the server has begun to close is not begun. Requests that have begun are
            // answered.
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
                    // Requests that came before the peer closed its half are still answered, as in Kafka's processor.
                    Err(_) if !self.pending.is_empty() => {
                        ready(&mut self.pending, answers).await;
                        return Ok(());
                    }
                    Err(error) => return Err(Ended::Receive(error)),
                },
                // This comes after the reading: requests that came together begin together, and the oldest is looked at
                // once for all.
                () = ready(&mut self.pending, answers), if !self.pending.is_empty() => return Ok(()),
                () = over(&mut self.throttle), if self.throttle.is_some() => self.throttle = None,
                _ = self.closing.acquire(), if is_idle => return Err(Ended::Closing),
            }
        }
    }

    /// Whether a request is being read, waited for or carried out. A request that comes in pieces counts as long as
    /// there are new ones.
    fn are_under_way(&mut self) -> bool {
        let has_begun = self.held.is_some() || self.begun.is_some() || !self.pending.is_empty();
        self.reader.has_received() || has_begun
    }

    /// Throttles the client. Of several times, the one that ends last counts.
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

/// Waits for the oldest pending request, and takes those right behind it that are ready too.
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

/// Takes the request when it need not be run any further before the next one.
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

/// One timer for the whole life of a connection: it looks, when it fires, whether anything has happened since.
struct IdleTimer {
    deadline: Instant,
    sleep: BoxFuture<()>,
}

impl IdleTimer {
    fn new(limits: &ConnectionSettings) -> Self {
        let deadline = limits.clock.now() + limits.idle_max;
        Self { deadline, sleep: limits.clock.sleep_until(deadline) }
    }

    /// Notes that something has happened. Returns the present time.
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
            // The timer goes on: a busy connection lives on, and is asked about again.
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
