//! Sends encoded responses to a socket. Record batches go directly from the log's memory or a segment file.
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::File;
use env::net::Send;
use smallvec::SmallVec;
use tokio::io::AsyncWriteExt;

use crate::handler_memory::Grant;
use crate::response_memory::Reservation;

/// One complete encoded response, including its length prefix.
pub struct Reply {
    /// The response as a single buffer, or as encoded fields with record batches between them.
    chunks: SmallVec<Chunk, 3>,
    /// The response memory that is reserved for the records until they have been sent.
    reservation: Option<Reservation>,
    /// The handler memory that the response keeps until it has been sent.
    grant: Option<Arc<Grant>>,
}

/// A part of a response: bytes in memory, or a range of a segment file.
pub enum Chunk {
    /// A complete encoded response in a buffer of its own.
    Frame(Vec<u8>),
    Memory(Bytes),
    File {
        file: Arc<dyn File>,
        at: u64,
        len: u64,
    },
}

impl Chunk {
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        match self {
            Chunk::Frame(bytes) => bytes.len(),
            Chunk::Memory(bytes) => bytes.len(),
            Chunk::File { .. } => 0,
        }
    }

    #[inline]
    pub fn len(&self) -> u64 {
        match self {
            Self::Frame(bytes) => bytes.len() as u64,
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File { len, .. } => *len,
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The records of one partition in a response. Usually they are a single chunk.
pub type Chunks = SmallVec<Chunk, 1>;

/// The responses that are waiting to be written to a socket. Each connection reuses one such queue.
#[derive(Default)]
pub struct Outgoing {
    chunks: VecDeque<Chunk>,
    /// How many bytes of the first chunk have been sent.
    sent_bytes: u64,
    reservations: Vec<Reservation>,
    grants: Vec<Arc<Grant>>,
}

/// The client has read its response too slowly while other requests waited for that memory.
#[derive(Debug)]
pub(crate) struct SlowReader;

/// While its response holds up others, a client must read `PROGRESS_BYTES_MIN` in each such interval.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(4);
const PROGRESS_BYTES_MIN: u64 = 1 << 20;

/// The maximum number of chunks in one `writev` call.
const IO_SLICES_MAX: usize = 64;
/// Other connections get their turn after this many bytes of files, since a fast reader never lets its socket fill up.
const TURN_BYTES: usize = 1 << 20;

impl Reply {
    #[inline]
    pub fn from_bytes(frame: Vec<u8>) -> Self {
        Self { chunks: SmallVec::from([Chunk::Frame(frame)]), reservation: None, grant: None }
    }

    /// Builds a response from the consecutive parts of its frame.
    pub fn from_parts(parts: Vec<Vec<u8>>) -> Self {
        let chunks = parts.into_iter().map(|part| Chunk::Memory(part.into())).collect();
        Self { chunks, reservation: None, grant: None }
    }

    /// Shrinks the grant to the size of this response, and keeps it until the response has been sent.
    pub fn charge_to(&mut self, grant: Arc<Grant>) {
        grant.settle(self.chunks.iter().map(Chunk::memory_bytes).sum());
        self.grant = Some(grant);
    }

    /// Keeps this memory reserved until the response has been sent.
    pub fn hold(&mut self, reservation: Reservation) {
        self.reservation = Some(reservation);
    }

    #[cfg(test)]
    pub(crate) fn bytes(&self) -> &[u8] {
        match &self.chunks[..] {
            [Chunk::Frame(frame)] => frame,
            _ => panic!("it has records"),
        }
    }

    /// Whether this ApiVersions response has an error code, which is the first field after the header.
    pub(crate) fn begins_with_error(&self) -> bool {
        const ERROR_AT: usize = 8;
        match self.chunks.first() {
            Some(Chunk::Frame(frame)) => frame.get(ERROR_AT..ERROR_AT + 2) != Some(&[0, 0]),
            _ => false,
        }
    }

    /// Builds a response from a frame with placeholders for records. `records` has the chunks of each, in order.
    pub fn with_records(
        frame: protocol::Segments,
        mut records: impl Iterator<Item = Chunks>,
        reservation: Reservation,
    ) -> Self {
        let mut chunks = SmallVec::new();
        for segment in frame.into_segments() {
            match segment {
                protocol::Segment::Bytes(bytes) => chunks.push(Chunk::Memory(bytes)),
                protocol::Segment::Records { length } => {
                    let hole = records.next().expect("each placeholder has its chunks");
                    let bytes: u64 = hole.iter().map(Chunk::len).sum();
                    assert_eq!(bytes, length as u64, "the chunks fill their placeholder exactly");
                    chunks.extend(hole);
                }
            }
        }
        assert!(records.next().is_none(), "each list of chunks has a placeholder");
        Self { chunks, reservation: (!reservation.is_empty()).then_some(reservation), grant: None }
    }
}

impl Outgoing {
    pub fn push(&mut self, reply: Reply) {
        self.chunks.extend(reply.chunks);
        self.reservations.extend(reply.reservation);
        if let Some(grant) = reply.grant {
            self.grants.push(grant);
        }
    }

    /// Sends all queued responses, with as few system calls as possible.
    pub async fn send(&mut self, sender: &mut dyn Send) -> io::Result<()> {
        match self.grants.is_empty() {
            true => self.send_all(sender).await,
            // This rare path is boxed to keep the future of a connection small.
            false => Box::pin(self.send_unless_slow(sender)).await,
        }
    }

    /// Fails with [`SlowReader`] if the client does not read while other requests need the memory of its responses.
    async fn send_unless_slow(&mut self, sender: &mut dyn Send) -> io::Result<()> {
        let grants = std::mem::take(&mut self.grants);
        loop {
            let unsent_before = self.unsent_bytes();
            tokio::select! { biased;
                sent = self.send_all(sender) => return sent,
                () = grants[0].sleep(PROGRESS_INTERVAL) => {}
            }
            let is_slow = unsent_before - self.unsent_bytes() < PROGRESS_BYTES_MIN;
            if is_slow && grants.iter().any(|grant| grant.holds_up_others()) {
                return Err(io::Error::other(SlowReader));
            }
        }
    }

    fn unsent_bytes(&self) -> u64 {
        self.chunks.iter().map(Chunk::len).sum::<u64>() - self.sent_bytes
    }

    /// This is cancel safe.
    async fn send_all(&mut self, sender: &mut dyn Send) -> io::Result<()> {
        let mut turn_bytes = 0;
        while let Some(chunk) = self.chunks.front() {
            let sent_bytes = match chunk {
                Chunk::Frame(_) | Chunk::Memory(_) => self.send_memory(sender).await?,
                Chunk::File { file, at, len } => {
                    if turn_bytes >= TURN_BYTES {
                        env::yield_now().await;
                        turn_bytes = 0;
                    }

                    let left = (*len - self.sent_bytes).min(TURN_BYTES as u64) as usize;
                    let sent = sender.send_file(&**file, *at + self.sent_bytes, left).await?;
                    turn_bytes += sent;
                    if sent == 0 && left > 0 {
                        // The response length has already been sent, so the connection cannot recover from this.
                        return Err(io::Error::new(
                            io::ErrorKind::UnexpectedEof,
                            "a segment file is shorter than its index says",
                        ));
                    }
                    sent as u64
                }
            };
            self.advance(sent_bytes);
        }
        self.chunks.shrink_to(IO_SLICES_MAX);
        self.reservations.clear();
        sender.flush().await
    }

    /// Writes the in-memory chunks at the front of the queue with one `writev`, and returns the bytes written.
    async fn send_memory(&self, sender: &mut dyn Send) -> io::Result<u64> {
        let mut slices = SmallVec::<IoSlice<'_>, IO_SLICES_MAX>::new();
        let mut skipped = self.sent_bytes as usize;
        for chunk in self.chunks.iter().take(IO_SLICES_MAX) {
            let bytes: &[u8] = match chunk {
                Chunk::Frame(bytes) => bytes,
                Chunk::Memory(bytes) => bytes,
                Chunk::File { .. } => break,
            };
            slices.push(IoSlice::new(&bytes[std::mem::take(&mut skipped)..]));
        }
        if slices.iter().all(|slice| slice.is_empty()) {
            return Ok(0);
        }
        match sender.write_vectored(&slices).await? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            written => Ok(written as u64),
        }
    }

    /// Removes the chunks that have been sent completely, including empty ones.
    fn advance(&mut self, bytes: u64) {
        self.sent_bytes += bytes;
        while let Some(chunk) = self.chunks.front()
            && self.sent_bytes >= chunk.len()
        {
            self.sent_bytes -= chunk.len();
            self.chunks.pop_front();
        }
    }
}

impl SlowReader {
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

impl std::fmt::Display for SlowReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("it read a large response too slowly while other requests waited for memory")
    }
}

impl std::error::Error for SlowReader {}
