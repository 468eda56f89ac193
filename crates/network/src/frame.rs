//! Reads size-delimited request frames from a socket. The length prefix is not trusted: the buffer grows with the bytes
//! received, and is preallocated only up to the size of the connection's recent frames.
use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use env::Clock;
use env::net::Receive;
use tokio::io::AsyncReadExt;

use crate::request_memory::{Charge, FREE_BYTES, RequestMemory};

/// The receiving half of a connection. `next` is cancel safe: no received bytes are lost if it is dropped.
pub struct FrameReader {
    receiver: Box<dyn Receive>,
    buffer: BytesMut,
    /// The size of the largest recent frame. The buffer is preallocated up to this size on the word of a length prefix.
    /// A larger frame is copied when its buffer grows.
    believed_bytes: usize,
    charge: Option<Charge>,
    memory: Arc<RequestMemory>,
    clock: Arc<dyn Clock>,
    frame_bytes_max: usize,
    has_received: bool,
}

/// The bytes of one request without its length prefix, and its charge against the request memory budget.
#[derive(Default)]
pub struct Frame {
    pub bytes: Bytes,
    _charge: Option<Charge>,
}

/// The reason why no further frame can be read from a connection.
#[derive(Debug)]
pub enum FrameError {
    /// The peer has closed the connection between two frames.
    Closed,
    /// The peer has closed the connection in the middle of a frame.
    Truncated,
    /// The length is negative or above `socket.request.max.bytes` (Kafka's `InvalidReceiveException`).
    Length(i32),
    /// The peer was sending too slowly while other connections waited for request memory.
    Evicted,
    Io(io::Error),
}

/// The initial size of the read buffer. It is small because an idle connection keeps it.
const BUFFER_BYTES_MIN: usize = 2 * 1024;
const BELIEVED_BYTES_MAX: usize = 1024 * 1024;
/// With each smaller frame, the believed size shrinks by this fraction.
const BELIEF_DECAY: usize = 64;
const PREFIX_BYTES: usize = 4;

impl FrameReader {
    pub fn new(
        receiver: Box<dyn Receive>,
        memory: Arc<RequestMemory>,
        clock: Arc<dyn Clock>,
        frame_bytes_max: usize,
    ) -> Self {
        let (buffer, believed_bytes) = (BytesMut::new(), BUFFER_BYTES_MIN);
        Self { receiver, buffer, believed_bytes, charge: None, memory, clock, frame_bytes_max, has_received: false }
    }

    /// Returns the underlying receiver, or `None` if buffered bytes would be lost.
    pub fn into_receiver(self) -> Option<Box<dyn Receive>> {
        self.buffer.is_empty().then_some(self.receiver)
    }

    /// Returns a receiver that yields the buffered bytes first.
    pub fn into_receiver_with_buffer(self) -> Box<dyn Receive> {
        Box::new(AsyncReadExt::chain(io::Cursor::new(self.buffer.to_vec()), self.receiver))
    }

    /// Whether any bytes have been received since the previous call.
    pub fn has_received(&mut self) -> bool {
        std::mem::take(&mut self.has_received)
    }

    pub async fn next(&mut self) -> Result<Frame, FrameError> {
        loop {
            let wanted = match self.frame_bytes()? {
                Some(wanted) if self.buffer.len() >= wanted => return Ok(self.take(wanted)),
                Some(wanted) => wanted,
                None => BUFFER_BYTES_MIN,
            };
            self.make_room(wanted).await?;
            self.receive().await?;
        }
    }

    /// Returns the size of the first buffered frame including its prefix, or `None` until the prefix is complete.
    fn frame_bytes(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let length = i32::from_be_bytes(*prefix);
        match usize::try_from(length) {
            Ok(bytes) if bytes <= self.frame_bytes_max => Ok(Some(PREFIX_BYTES + bytes)),
            _ => Err(FrameError::Length(length)),
        }
    }

    fn take(&mut self, bytes: usize) -> Frame {
        let recent_bytes = self.believed_bytes - self.believed_bytes / BELIEF_DECAY;
        self.believed_bytes = bytes.max(recent_bytes).clamp(BUFFER_BYTES_MIN, BELIEVED_BYTES_MAX);
        // A large buffer is handed over whole. Splitting it would keep all its memory for an idle connection.
        let is_whole = bytes > FREE_BYTES && bytes == self.buffer.len();
        let frame = if is_whole { std::mem::take(&mut self.buffer) } else { self.buffer.split_to(bytes) };
        let mut frame = frame.freeze();
        let charge = self.charge.take().map(|mut charge| {
            charge.received();
            charge
        });
        Frame { bytes: frame.split_off(PREFIX_BYTES), _charge: charge }
    }

    /// Grows the buffer towards `wanted` bytes, by at most the bytes received so far or the size of a recent frame.
    async fn make_room(&mut self, wanted: usize) -> Result<(), FrameError> {
        let have = self.buffer.len();
        if self.buffer.capacity() > have {
            return Ok(());
        }
        let more = (wanted - have).min(have.max(self.believed_bytes));
        if have + more <= FREE_BYTES {
            self.buffer.reserve(more);
        } else {
            let (memory, clock) = (&self.memory, &*self.clock);
            let charge = self.charge.get_or_insert_with(|| memory.begin(clock.now()));
            charge.add(more, clock).await.map_err(|_| FrameError::Evicted)?;
            // `reserve` is not used here, because it may allocate up to twice the charged amount.
            let mut larger = BytesMut::with_capacity(have + more);
            larger.extend_from_slice(&self.buffer);
            self.buffer = larger;
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<(), FrameError> {
        let evicted = async {
            match &self.charge {
                Some(charge) => charge.evicted().await,
                None => std::future::pending().await,
            }
        };
        let read = tokio::select! {
            biased;
            () = evicted => return Err(FrameError::Evicted),
            read = self.receiver.read_buf(&mut self.buffer) => read.map_err(FrameError::Io)?,
        };
        self.has_received = true;
        match (read, self.buffer.is_empty()) {
            (0, true) => Err(FrameError::Closed),
            (0, false) => Err(FrameError::Truncated),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
