//! A simulated TCP connection: two byte streams with latency and bounded buffers. The sockets of a killed process are
//! closed, whereas those of a host without power just stop responding.
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Route;
use crate::disk::File;
use crate::net::Connection;
use crate::sim::event_queue::{Event, SimCore, lock};
use crate::sim::host::HostProcess;

/// Most bytes that one call of `poll_send_file` moves.
const COPY_BYTES: usize = 64 * 1024;

/// The client side or the server side of a connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Side {
    Connecting = 0,
    Accepting = 1,
}

impl Side {
    pub fn other(self) -> Side {
        match self {
            Side::Connecting => Side::Accepting,
            Side::Accepting => Side::Connecting,
        }
    }
}

pub struct Link {
    pub number: u64,
    ends: [(Arc<HostProcess>, SocketAddr); 2],
    state: Mutex<[LinkEnd; 2]>,
}

/// One side of a connection: the bytes that it has sent, and the state of its socket.
#[derive(Default)]
struct LinkEnd {
    /// Bytes that the other side has not read yet. The first `arrived` of them can be read.
    sent: VecDeque<u8>,
    sent_max: usize,
    arrived: usize,
    /// The arrival time and size of each write that is still in flight.
    in_flight: VecDeque<(u64, usize)>,
    arrives_last: u64,
    delivering: bool,
    /// This side has shut down its writes. The peer sees end-of-stream after the remaining bytes.
    ended: bool,
    end_arrived: bool,
    waiting_to_write: Option<Waker>,
    waiting_to_read: Option<Waker>,
    /// Bytes that the peer has read, but whose acknowledgement a partition holds back. They still fill the send buffer.
    unacknowledged: usize,
    halves_dropped: u8,
    closed: bool,
    /// This side has received a TCP reset.
    broken: bool,
}

impl Link {
    pub fn new(number: u64, ends: [(&Arc<HostProcess>, SocketAddr); 2], bytes_max: [usize; 2]) -> Arc<Self> {
        let state = bytes_max.map(|sent_max| LinkEnd { sent_max, ..LinkEnd::default() });
        let ends = ends.map(|(boot, address)| (boot.clone(), address));
        Arc::new(Self { number, ends, state: Mutex::new(state) })
    }

    /// Creates the `Connection` of the client side and that of the server side.
    pub fn halves(link: Arc<Self>) -> [Connection; 2] {
        [Side::Connecting, Side::Accepting].map(|side| Connection {
            receiver: Box::new(Half { link: link.clone(), side, sends: false }),
            sender: Box::new(Half { link: link.clone(), side, sends: true }),
            peer: link.ends[side.other() as usize].1,
            local: link.ends[side as usize].1,
            renew_at: None,
        })
    }

    pub fn core(&self) -> &Arc<SimCore> {
        self.ends[0].0.core()
    }

    pub fn hosts(&self) -> [usize; 2] {
        [self.ends[0].0.host.id, self.ends[1].0.host.id]
    }

    /// The route that the bytes of `side` take.
    fn route(&self, side: Side) -> Route {
        Route { from: self.boot(side).host.id, to: self.boot(side.other()).host.id }
    }

    fn arrival(&self, side: Side) -> u64 {
        self.core().network.arrival(self.core(), Some(self.route(side)))
    }

    /// Queues bytes of `side` at the network interfaces of both hosts, and returns how long the slower one takes.
    fn transfer_ns(&self, side: Side, bytes: usize) -> u64 {
        let (from, to) = (&self.boot(side).host, &self.boot(side.other()).host);
        if from.id == to.id {
            return 0;
        }
        let now = self.core().now();
        let sent = from.send_bandwidth.transfer(now, bytes as u64);
        sent.max(to.receive_bandwidth.transfer(now, bytes as u64)).unwrap_or(0)
    }

    fn boot(&self, side: Side) -> &Arc<HostProcess> {
        &self.ends[side as usize].0
    }

    /// Delivers the bytes of `side` that are due.
    pub fn deliver(self: &Arc<Self>, side: Side) {
        let core = self.core();
        if core.network.holds(self.route(side), || Event::Deliver(self.clone(), side)) {
            return;
        }
        let to = self.boot(side.other());
        let mut ends = lock(&self.state);
        let receiver_closed = ends[side.other() as usize].closed;
        let end = &mut ends[side as usize];
        if to.has_lost_power() {
            end.delivering = false; // A host without power receives nothing.
            return;
        }
        let mut wake = [None, None];
        while let Some((_, bytes)) = end.in_flight.front().copied().filter(|(at, _)| *at <= core.now()) {
            end.in_flight.pop_front();
            end.arrived += bytes;
            if receiver_closed && !end.broken {
                core.schedule(self.arrival(side.other()), Event::Reset(self.clone(), side));
            }
        }
        if receiver_closed {
            end.sent.drain(..end.arrived);
            end.arrived = 0;
            wake[0] = end.waiting_to_write.take();
        }
        end.end_arrived |= end.ended && end.in_flight.is_empty() && end.arrives_last <= core.now();
        end.delivering = !end.in_flight.is_empty() || end.ended && !end.end_arrived;
        if end.delivering {
            let at = end.in_flight.front().map_or(end.arrives_last, |(at, _)| *at);
            core.schedule(at, Event::Deliver(self.clone(), side));
        }
        wake[1] = ends[side.other() as usize].waiting_to_read.take();
        drop(ends);
        wake.into_iter().flatten().for_each(Waker::wake);
    }

    /// Handles a TCP reset that arrives at `side`. As in TCP, unread bytes are discarded.
    pub fn reset_arrived(self: &Arc<Self>, side: Side) {
        if self.core().network.holds(self.route(side.other()), || Event::Reset(self.clone(), side)) {
            return;
        }
        let mut ends = lock(&self.state);
        let own = &mut ends[side as usize];
        own.broken = true;
        let waiting = [own.waiting_to_write.take(), own.waiting_to_read.take()];
        let other = &mut ends[side.other() as usize];
        other.sent.clear();
        other.arrived = 0;
        other.in_flight.clear();
        let other_waiting = other.waiting_to_write.take();
        drop(ends);
        waiting.into_iter().flatten().chain(other_waiting).for_each(Waker::wake);
    }

    /// Handles a TCP acknowledgement that arrives at `side`, which frees space in its send buffer.
    pub fn ack_arrived(&self, side: Side) {
        let mut ends = lock(&self.state);
        let end = &mut ends[side as usize];
        end.unacknowledged = 0;
        let waiting = end.waiting_to_write.take();
        drop(ends);
        waiting.into_iter().for_each(Waker::wake);
    }

    fn poll_read(
        self: &Arc<Self>,
        side: Side,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut ends = lock(&self.state);
        if ends[side as usize].broken {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let from = &mut ends[side.other() as usize];
        let wanted = from.arrived.min(buffer.remaining());
        if wanted > 0 {
            let bytes = self.partial(wanted);
            let (first, second) = from.sent.as_slices();
            let from_first = bytes.min(first.len());
            buffer.put_slice(&first[..from_first]);
            buffer.put_slice(&second[..bytes - from_first]);
            from.sent.drain(..bytes);
            from.arrived -= bytes;
            let is_held = || {
                let heard = || Event::Ack(self.clone(), side.other());
                self.core().network.holds(self.route(side), heard)
            };
            if from.unacknowledged > 0 || is_held() {
                from.unacknowledged += bytes;
                return Poll::Ready(Ok(()));
            }
            let waiting = from.waiting_to_write.take();
            drop(ends);
            waiting.into_iter().for_each(Waker::wake);
            return Poll::Ready(Ok(()));
        }
        if from.end_arrived || buffer.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        set(&mut ends[side as usize].waiting_to_read, context);
        Poll::Pending
    }

    fn poll_write(
        self: &Arc<Self>,
        side: Side,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.boot(side).can_act() {
            return Poll::Pending; // A process that has crashed during this step must not send anything.
        }
        let mut ends = lock(&self.state);
        let end = &mut ends[side as usize];
        if end.broken || end.ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let wanted = parts.iter().map(|part| part.len()).sum::<usize>();
        let room = end.sent_max.saturating_sub(end.sent.len() + end.unacknowledged);
        if wanted == 0 {
            return Poll::Ready(Ok(0));
        }
        if room == 0 {
            set(&mut end.waiting_to_write, context);
            return Poll::Pending;
        }
        let bytes = self.partial(wanted.min(room));
        let mut left = bytes;
        for part in parts {
            let taken = left.min(part.len());
            end.sent.extend(&part[..taken]);
            left -= taken;
        }
        end.arrives_last = end.arrives_last.max(self.arrival(side) + self.transfer_ns(side, bytes));
        end.in_flight.push_back((end.arrives_last, bytes));
        self.schedule_delivery(end, side);
        Poll::Ready(Ok(bytes))
    }

    fn end_sending(self: &Arc<Self>, side: Side) {
        let mut ends = lock(&self.state);
        let end = &mut ends[side as usize];
        if !end.ended && !self.boot(side).has_lost_power() {
            end.ended = true;
            end.arrives_last = end.arrives_last.max(self.arrival(side));
            self.schedule_delivery(end, side);
        }
    }

    /// Schedules the delivery of the bytes in flight, unless one is already scheduled.
    fn schedule_delivery(self: &Arc<Self>, end: &mut LinkEnd, side: Side) {
        if !end.delivering {
            end.delivering = true;
            self.core().schedule(end.arrives_last, Event::Deliver(self.clone(), side));
        }
    }

    fn half_dropped(self: &Arc<Self>, side: Side) {
        let mut ends = lock(&self.state);
        let end = &mut ends[side as usize];
        end.halves_dropped += 1;
        let both = end.halves_dropped == 2;
        drop(ends);
        if both {
            self.close(side);
        }
    }

    /// Closes the sockets of a process that has ended, even if a half of its connection is still referenced.
    pub fn process_ended(self: &Arc<Self>, boot: &Arc<HostProcess>) {
        for side in [Side::Connecting, Side::Accepting] {
            if Arc::ptr_eq(self.boot(side), boot) {
                self.end_sending(side);
                self.close(side);
            }
        }
    }

    /// Closes one side's socket. As in TCP, the peer gets a reset if the socket had unread bytes.
    fn close(self: &Arc<Self>, side: Side) {
        let mut ends = lock(&self.state);
        if std::mem::replace(&mut ends[side as usize].closed, true) {
            return;
        }
        let other = &mut ends[side.other() as usize];
        let (unread, other_closed) = (other.arrived > 0, other.closed);
        other.sent.drain(..other.arrived);
        other.arrived = 0;
        let waiting = other.waiting_to_write.take();
        drop(ends);
        if self.boot(side).has_lost_power() {
            self.boot(side).host.cut(self.clone(), side);
        } else if unread && !other_closed {
            self.core().schedule(self.arrival(side), Event::Reset(self.clone(), side.other()));
        }
        waiting.into_iter().for_each(Waker::wake);
    }

    fn partial(&self, bytes: usize) -> usize {
        let mut rng = lock(&self.core().network.rng);
        match rng.happens(self.core().settings.partial_probability) {
            true => 1 + rng.index(bytes),
            false => bytes,
        }
    }
}

fn set(waiting: &mut Option<Waker>, context: &Context<'_>) {
    match waiting {
        Some(waker) => waker.clone_from(context.waker()),
        None => *waiting = Some(context.waker().clone()),
    }
}

struct Half {
    link: Arc<Link>,
    side: Side,
    sends: bool,
}

impl AsyncRead for Half {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.link.poll_read(self.side, context, buffer)
    }
}

impl AsyncWrite for Half {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.link.poll_write(self.side, context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.link.poll_write(self.side, context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.link.end_sending(self.side);
        Poll::Ready(Ok(()))
    }
}

impl crate::net::Send for Half {
    fn poll_send_file(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        file: &dyn File,
        at: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let mut bytes = vec![0; len.min(COPY_BYTES)];
        let read = file.read_at(&mut bytes, at)?;
        self.link.poll_write(self.side, context, &[IoSlice::new(&bytes[..read])])
    }
}

impl Drop for Half {
    fn drop(&mut self) {
        if self.sends {
            self.link.end_sending(self.side);
        }
        self.link.half_dropped(self.side);
    }
}
