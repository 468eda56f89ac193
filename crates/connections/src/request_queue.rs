//! The queue of a socket's requests, with one task that writes request frames and one that reads response frames. A
//! request that finds the socket idle writes its frame itself, and leaves to the task what the socket does not take at
//! once. A broker responds in order, so each response belongs to the oldest request in flight.
use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes, BytesMut};
use env::net::{Receive, Send};
use env::sync::{Mutex, MutexGuard};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

/// The size of the first read of a response. A response that fits takes one system call.
const FIRST_READ_BYTES: usize = 4 << 10;
/// A larger frame's buffer grows as its bytes arrive, so that a bogus length prefix cannot cause a huge allocation. A
/// follower's Fetch response fits by default, and so is never moved.
const RESERVED_BYTES_MAX: usize = 16 << 20;

/// The state that a socket shares with its reader task and its writer task.
pub(crate) struct RequestQueue {
    queue: Mutex<QueueState>,
    /// This semaphore has one permit for each request that may be in flight.
    pub in_flight: Arc<Semaphore>,
    /// This semaphore is closed when the connection closes, which stops the reader and the writer task.
    stop: Semaphore,
    /// Wakes the writer task.
    has_frames: Notify,
}

struct QueueState {
    /// The frames that wait for the socket. The in-flight permits bound their number.
    frames: VecDeque<OutgoingFrame>,
    /// Whoever writes takes the socket out, and looks for new frames when it puts the socket back.
    sender: Option<Box<dyn Send>>,
    waiting: VecDeque<InFlightRequest>,
    next_correlation_id: i32,
    closed: Option<String>,
}

/// A request frame to be written. If the request has no response, `written` signals when it has been sent.
struct OutgoingFrame {
    frame: Vec<u8>,
    sent_bytes: usize,
    written: Option<oneshot::Sender<()>>,
    _permit: Option<OwnedSemaphorePermit>,
}

struct InFlightRequest {
    correlation_id: i32,
    response: oneshot::Sender<Bytes>,
    _permit: OwnedSemaphorePermit,
}

impl RequestQueue {
    pub fn new(in_flight_max: usize, sender: Box<dyn Send>) -> Arc<RequestQueue> {
        let (frames, waiting) = Default::default();
        let queue = QueueState { frames, sender: Some(sender), waiting, next_correlation_id: 0, closed: None };
        let in_flight = Arc::new(Semaphore::new(in_flight_max.max(1)));
        Arc::new(RequestQueue {
            queue: Mutex::new(queue),
            in_flight,
            stop: Semaphore::new(0),
            has_frames: Notify::new(),
        })
    }

    /// Assigns a correlation id to a request frame and queues it. The returned channel gets the response without its
    /// length prefix.
    pub fn send(&self, mut frame: Vec<u8>, permit: OwnedSemaphorePermit) -> Result<oneshot::Receiver<Bytes>, String> {
        let (response, receiver) = oneshot::channel();
        let mut queue = self.lock_if_open()?;
        let correlation_id = queue.number(&mut frame);
        queue.waiting.push_back(InFlightRequest { correlation_id, response, _permit: permit });
        self.write_or_queue(queue, OutgoingFrame { frame, sent_bytes: 0, written: None, _permit: None });
        Ok(receiver)
    }

    /// Queues a request that has no response (acks=0). The returned channel signals when it has been written.
    pub fn send_one_way(
        &self,
        mut frame: Vec<u8>,
        permit: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<()>, String> {
        let (written, receiver) = oneshot::channel();
        let mut queue = self.lock_if_open()?;
        queue.number(&mut frame);
        self.write_or_queue(
            queue,
            OutgoingFrame { frame, sent_bytes: 0, written: Some(written), _permit: Some(permit) },
        );
        Ok(receiver)
    }

    fn lock_if_open(&self) -> Result<MutexGuard<'_, QueueState>, String> {
        let queue = self.queue.lock();
        queue.closed.clone().map_or(Ok(queue), Err)
    }

    fn write_or_queue(&self, mut queue: MutexGuard<'_, QueueState>, mut frame: OutgoingFrame) {
        let is_next = queue.frames.is_empty();
        let Some(mut sender) = queue.sender.take_if(|_| is_next) else { return queue.frames.push_back(frame) };
        drop(queue);

        let written = pin!(frame.write(&mut *sender)).poll(&mut Context::from_waker(Waker::noop()));
        match written {
            Poll::Ready(Ok(())) => self.put_back(sender, None),
            Poll::Ready(Err(error)) => self.close(error.to_string()),
            Poll::Pending => self.put_back(sender, Some(frame)),
        }
    }

    fn take_next_frame(&self) -> Option<(Box<dyn Send>, OutgoingFrame)> {
        let mut queue = self.queue.lock();
        let has_frames = !queue.frames.is_empty();
        let sender = queue.sender.take_if(|_| has_frames)?;
        Some((sender, queue.frames.pop_front()?))
    }

    /// Ends a write, and wakes the writer task if a frame is `unfinished` or has come meanwhile.
    fn put_back(&self, sender: Box<dyn Send>, unfinished: Option<OutgoingFrame>) {
        let Ok(mut queue) = self.lock_if_open() else { return };
        queue.sender = Some(sender);
        if let Some(frame) = unfinished {
            queue.frames.push_front(frame);
        }

        if !queue.frames.is_empty() {
            drop(queue);
            self.has_frames.notify_one();
        }
    }

    pub fn close(&self, reason: impl Into<String>) {
        let mut queue = self.queue.lock();
        if queue.closed.is_none() {
            queue.closed = Some(reason.into());
            queue.frames.clear();
            queue.waiting.clear(); // Dropping the senders fails all requests in flight.
            self.in_flight.close();
            self.stop.close();

            // Closing the socket is a system call, which needs no lock.
            let sender = queue.sender.take();
            drop(queue);
            drop(sender);
        }
    }

    /// Returns the reason for which the connection was closed, if it is closed.
    pub fn closed(&self) -> Option<String> {
        self.queue.lock().closed.clone()
    }

    async fn stopped(&self) {
        let never = self.stop.acquire().await;
        assert!(never.is_err(), "this semaphore never has permits");
    }

    fn complete_request(&self, frame: Bytes) -> Result<(), String> {
        let mut queue = self.queue.lock();
        let id = frame.first_chunk().map(|id| i32::from_be_bytes(*id)).ok_or("a response of less than four bytes")?;
        let Some(waiting) = queue.waiting.pop_front() else { return Err("a response without a request".to_owned()) };
        if waiting.correlation_id != id {
            return Err(format!("a response with correlation id {id} instead of {}", waiting.correlation_id));
        }
        let _ = waiting.response.send(frame); // The caller may have dropped its receiver.
        Ok(())
    }
}

/// The position of the correlation id in a request frame: after the length, the API key and the API version.
const CORRELATION_ID: std::ops::Range<usize> = 8..12;

impl QueueState {
    fn number(&mut self, frame: &mut [u8]) -> i32 {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1) & i32::MAX;
        frame[CORRELATION_ID].copy_from_slice(&id.to_be_bytes());
        id
    }
}

impl OutgoingFrame {
    /// Writes and flushes what is left of the frame. This is cancel safe.
    async fn write(&mut self, sender: &mut dyn Send) -> io::Result<()> {
        while self.sent_bytes < self.frame.len() {
            match sender.write(&self.frame[self.sent_bytes..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                bytes => self.sent_bytes += bytes,
            }
        }
        sender.flush().await?;

        if let Some(written) = self.written.take() {
            let _ = written.send(()); // The caller may have dropped its receiver.
        }
        Ok(())
    }
}

pub(crate) async fn write(shared: Arc<RequestQueue>) {
    let work = async {
        loop {
            let Some((mut sender, mut frame)) = shared.take_next_frame() else {
                shared.has_frames.notified().await;
                continue;
            };
            if let Err(error) = frame.write(&mut *sender).await {
                return error;
            }
            shared.put_back(sender, None);
        }
    };
    tokio::select! {
        biased;
        () = shared.stopped() => {}
        error = work => shared.close(error.to_string()),
    }
}

pub(crate) async fn read(shared: Arc<RequestQueue>, mut receiver: Box<dyn Receive>, response_bytes_max: usize) {
    let work = async {
        let mut buffer = BytesMut::new();
        loop {
            let frame = match frame(&mut receiver, &mut buffer, response_bytes_max).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return "closed by the broker".to_owned(),
                Err(error) => return error.to_string(),
            };
            if let Err(reason) = shared.complete_request(frame) {
                return reason;
            }
        }
    };
    tokio::select! {
        biased;
        () = shared.stopped() => {}
        reason = work => shared.close(reason),
    }
}

/// Reads the next frame without its length prefix. Returns `None` if the broker closed the connection between frames.
/// `buffer` keeps what was read beyond the frame.
async fn frame(receiver: &mut Box<dyn Receive>, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<Option<Bytes>> {
    let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, text);
    let truncated = || io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the broker in the middle of a response");
    let length = loop {
        if let Some(length) = buffer.first_chunk::<4>() {
            break *length;
        }
        // A new buffer is taken, since the rest of the old one would keep a large frame in memory.
        *buffer = copy_with_room(buffer, FIRST_READ_BYTES);
        if receiver.read_buf(buffer).await? == 0 {
            return if buffer.is_empty() { Ok(None) } else { Err(truncated()) };
        }
    };
    if let Some(other) = other_protocol(length) {
        return Err(invalid(format!("the server speaks {other}, not Kafka's protocol")));
    }
    let length = i32::from_be_bytes(length);
    let length = usize::try_from(length).map_err(|_| invalid(format!("a response of {length} bytes")))?;
    if length > bytes_max {
        return Err(invalid(format!("a response of {length} bytes, above the limit of {bytes_max}")));
    }
    buffer.advance(4);
    while buffer.len() < length {
        if buffer.len() == buffer.capacity() {
            // A read that leaves room shows that the socket is empty, which saves the system call that would find out.
            let missing = length - buffer.len() + 1;
            *buffer = copy_with_room(buffer, missing.min(RESERVED_BYTES_MAX.max(buffer.len())));
        }
        if receiver.read_buf(buffer).await? == 0 {
            return Err(truncated());
        }
    }
    Ok(Some(buffer.split_to(length).freeze()))
}

fn copy_with_room(bytes: &[u8], room_bytes: usize) -> BytesMut {
    let mut copy = BytesMut::with_capacity(bytes.len() + room_bytes);
    copy.extend_from_slice(bytes);
    copy
}

/// Recognizes a wrong port by the first response bytes: an HTTP status line, or a TLS alert.
fn other_protocol(first: [u8; 4]) -> Option<&'static str> {
    match first {
        [b'H', b'T', b'T', b'P'] => Some("HTTP"),
        [0x15, 3, 0..=4, _] => Some("TLS"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    #[tokio::test]
    async fn frames_are_read_wherever_the_reads_split_them() {
        let bodies = [vec![1; 5], vec![2; FIRST_READ_BYTES - 4], vec![3; FIRST_READ_BYTES + 1], vec![4; 9]];
        let framed = |body: &Vec<u8>| [&(body.len() as u32).to_be_bytes()[..], &body[..]].concat();
        let stream: Vec<u8> = bodies.iter().flat_map(framed).collect();
        for split in (0..20).chain(stream.len() - 20..stream.len()) {
            let (first, second) = (Cursor::new(stream[..split].to_vec()), Cursor::new(stream[split..].to_vec()));
            let mut receiver: Box<dyn Receive> = Box::new(AsyncReadExt::chain(first, second));
            let mut buffer = BytesMut::new();
            for body in &bodies {
                assert_eq!(frame(&mut receiver, &mut buffer, 1 << 20).await.unwrap().unwrap(), body[..], "{split}");
            }
            assert!(frame(&mut receiver, &mut buffer, 1 << 20).await.unwrap().is_none());
        }
        for length in [2, 6] {
            let mut receiver: Box<dyn Receive> = Box::new(Cursor::new(stream[..length].to_vec()));
            let error = frame(&mut receiver, &mut BytesMut::new(), 1 << 20).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
