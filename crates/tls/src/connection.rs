//! A TLS connection after its handshake, as independent receiving and sending halves. They share only the state for TLS
//! 1.3 key updates. An idle connection holds no buffers.
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use env::sync::Mutex;
use env::tls::TlsFailure;
use env::{Connection, File};
use rustls::kernel::KernelConnection;
use rustls::{ConnectionTrafficSecrets, ExtractedSecrets, ProtocolVersion};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::record::{self, CONTENT_BYTES_MAX, ContentType, TrafficKeys, invalid};

/// The maximum size of one read from the socket. It covers several TLS records, to save system calls.
const RECEIVED_BYTES_MAX: usize = 64 * 1024;
/// The maximum plaintext of one write to the socket. It covers several TLS records, to save system calls.
const WRITTEN_BYTES_MAX: usize = 4 * CONTENT_BYTES_MAX;

const CLOSE_NOTIFY: [u8; 2] = [1, 0];
const HELLO_REQUEST: u8 = 0;
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;

/// Derives the next traffic keys for a TLS 1.3 key update.
pub trait KeySchedule: Send {
    fn sending(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error>;
    fn receiving(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error>;
}

impl<Endpoint: Send> KeySchedule for KernelConnection<Endpoint> {
    fn sending(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error> {
        self.update_tx_secret().map(|(_, secrets)| secrets)
    }

    fn receiving(&mut self) -> Result<ConnectionTrafficSecrets, rustls::Error> {
        self.update_rx_secret().map(|(_, secrets)| secrets)
    }
}

/// The key update state that both halves of a connection share. TLS 1.2 has no key updates.
struct KeyUpdates {
    version: ProtocolVersion,
    keys: Mutex<Option<Box<dyn KeySchedule>>>,
    /// Whether the peer has requested a key update that this side has not sent yet.
    is_requested: AtomicBool,
}

impl KeyUpdates {
    fn next(
        &self,
        next: impl FnOnce(&mut dyn KeySchedule) -> Result<ConnectionTrafficSecrets, rustls::Error>,
    ) -> io::Result<TrafficKeys> {
        let mut keys = self.keys.lock();
        let source = keys.as_deref_mut().ok_or_else(|| invalid("TLS 1.2 does not support key updates"))?;
        TrafficKeys::new(self.version, 0, &next(source).map_err(io::Error::other)?)
    }
}

/// Wraps a socket in the TLS record layer. `received` holds the bytes already read beyond the handshake.
pub fn encrypted(
    raw: Connection,
    received: BytesMut,
    version: ProtocolVersion,
    secrets: &ExtractedSecrets,
    keys: Box<dyn KeySchedule>,
) -> io::Result<Connection> {
    let keys = (version == ProtocolVersion::TLSv1_3).then_some(keys);
    let shared = Arc::new(KeyUpdates { version, keys: Mutex::new(keys), is_requested: AtomicBool::new(false) });
    let receiver = Receiver {
        raw: raw.receiver,
        keys: TrafficKeys::new(version, secrets.rx.0, &secrets.rx.1)?,
        received,
        record_bytes: 0,
        unread: 0..0,
        skipped_bytes: 0,
        has_ended: false,
        shared: shared.clone(),
    };
    let sender = Sender {
        raw: raw.sender,
        keys: TrafficKeys::new(version, secrets.tx.0, &secrets.tx.1)?,
        sealed: Vec::new(),
        sent_bytes: 0,
        has_ended: false,
        shared,
    };
    Ok(Connection { receiver: Box::new(receiver), sender: Box::new(sender), ..raw })
}

struct Receiver {
    raw: Box<dyn env::net::Receive>,
    keys: TrafficKeys,
    received: BytesMut,
    /// The size of the decrypted record at the start of `received`, or 0 if there is none.
    record_bytes: usize,
    /// The range of the decrypted record's plaintext that the caller has not read yet.
    unread: std::ops::Range<usize>,
    /// The remaining length of an ignored handshake message that continues in the next record.
    skipped_bytes: usize,
    has_ended: bool,
    shared: Arc<KeyUpdates>,
}

impl Receiver {
    /// Decrypts and handles the next record. Returns `false` if the record has not fully arrived.
    fn open_next(&mut self) -> io::Result<bool> {
        self.received.advance(std::mem::take(&mut self.record_bytes));
        let Some(len) = record::len(&self.received)? else { return Ok(false) };
        let (kind, content) = self.keys.open(&mut self.received[..len])?;
        self.record_bytes = len;
        match kind {
            ContentType::Data => self.unread = content,
            ContentType::Alert => match self.received[content] {
                [_, 0] => self.has_ended = true,
                // With TLS 1.3, this alert is how a client learns that its certificate was rejected.
                [_, alert] => {
                    let cause = crate::error_messages::cause(&rustls::Error::AlertReceived(alert.into()));
                    let message =
                        format!("the peer has ended the connection: {}", crate::error_messages::alert(alert.into()));
                    return Err(io::Error::new(io::ErrorKind::ConnectionAborted, TlsFailure { cause, message }));
                }
                _ => return Err(invalid("received a malformed TLS alert")),
            },
            ContentType::Handshake => self.handle_post_handshake(content)?,
            ContentType::ChangeCipherSpec => {
                return Err(invalid("received ChangeCipherSpec after the handshake"));
            }
        }
        Ok(true)
    }

    /// Handles the post-handshake messages in a record, such as KeyUpdate.
    fn handle_post_handshake(&mut self, content: std::ops::Range<usize>) -> io::Result<()> {
        let mut rest = &self.received[content];
        let skipped = self.skipped_bytes.min(rest.len());
        self.skipped_bytes -= skipped;
        rest = &rest[skipped..];
        while let Some((&[kind, a, b, c], after)) = rest.split_first_chunk() {
            let len = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            match kind {
                KEY_UPDATE if self.shared.version == ProtocolVersion::TLSv1_3 && len == 1 && after.len() == 1 => {
                    if after[0] == 1 {
                        self.shared.is_requested.store(true, Ordering::Release);
                    }
                    self.keys = self.shared.next(|keys| keys.receiving())?;
                    return Ok(());
                }
                // Session tickets and renegotiation requests may be ignored.
                NEW_SESSION_TICKET | HELLO_REQUEST => {}
                _ => return Err(invalid("received an unexpected handshake message; renegotiation is not supported")),
            }
            self.skipped_bytes = len.saturating_sub(after.len());
            rest = &after[len.min(after.len())..];
        }
        if rest.is_empty() { Ok(()) } else { Err(invalid("received a truncated handshake message")) }
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.received.capacity() - self.received.len() < CONTENT_BYTES_MAX {
            // `received` holds less than one record here.
            self.received.reserve(RECEIVED_BYTES_MAX - self.received.len());
        }
        let received = pin!(self.raw.read_buf(&mut self.received)).poll(context);
        if self.received.is_empty() {
            self.received = BytesMut::new(); // The buffer is freed, because most connections are idle most of the time.
        }
        received
    }
}

impl AsyncRead for Receiver {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let receiver = &mut *self;
        let before = into.filled().len();
        loop {
            if !receiver.unread.is_empty() {
                let taken = receiver.unread.len().min(into.remaining());
                let start = receiver.unread.start;
                into.put_slice(&receiver.received[start..start + taken]);
                receiver.unread.start += taken;
            }
            if into.remaining() == 0 || receiver.has_ended {
                return Poll::Ready(Ok(()));
            }
            if receiver.open_next()? {
                continue;
            }
            if into.filled().len() > before {
                return Poll::Ready(Ok(()));
            }
            if ready!(receiver.poll_receive(context))? == 0 {
                // Kafka clients send no close_notify, and Kafka's framing detects truncation.
                receiver.has_ended = true;
                return match receiver.received.is_empty() {
                    true => Poll::Ready(Ok(())),
                    false => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                };
            }
        }
    }
}

struct Sender {
    raw: Box<dyn env::net::Send>,
    keys: TrafficKeys,
    /// Encrypted records that have not been written to the socket yet.
    sealed: Vec<u8>,
    sent_bytes: usize,
    has_ended: bool,
    shared: Arc<KeyUpdates>,
}

impl Sender {
    /// Writes the pending encrypted records, and completes when the socket has accepted them all.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent_bytes < self.sealed.len() {
            let sent = ready!(Pin::new(&mut self.raw).poll_write(context, &self.sealed[self.sent_bytes..]))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent_bytes += sent;
        }
        self.sealed = Vec::new();
        self.sent_bytes = 0;
        Poll::Ready(Ok(()))
    }

    fn seal(&mut self, kind: ContentType, content: &[u8]) -> io::Result<()> {
        let at = self.keys.begin(&mut self.sealed);
        self.sealed.extend_from_slice(content);
        self.keys.seal(kind, &mut self.sealed, at)
    }

    /// Sends a KeyUpdate and switches keys if the keys are exhausted or the peer has requested it.
    fn update_keys(&mut self) -> io::Result<()> {
        if !self.keys.are_exhausted() && !self.shared.is_requested.load(Ordering::Acquire) {
            return Ok(());
        }
        if self.shared.version != ProtocolVersion::TLSv1_3 {
            // TLS 1.2 cannot update its keys, so the connection ends and the client reconnects.
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the TLS 1.2 connection has reached the usage limit of its keys",
            ));
        }
        self.shared.is_requested.store(false, Ordering::Release);
        self.seal(ContentType::Handshake, &[KEY_UPDATE, 0, 0, 1, 0])?;
        self.keys = self.shared.next(|keys| keys.sending())?;
        Ok(())
    }

    /// Starts sending, and reports `bytes` as written. Unsent records go out with the next write or flush.
    fn start_sending(&mut self, context: &mut Context<'_>, bytes: usize) -> Poll<io::Result<usize>> {
        match self.poll_send(context) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(bytes)),
        }
    }

    fn end(&mut self) -> io::Result<()> {
        match std::mem::replace(&mut self.has_ended, true) {
            true => Ok(()),
            false => self.seal(ContentType::Alert, &CLOSE_NOTIFY),
        }
    }
}

impl AsyncWrite for Sender {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        let mut left = parts.iter().map(|part| part.len()).sum::<usize>().min(WRITTEN_BYTES_MAX);
        let taken = left;
        if taken == 0 {
            return Poll::Ready(Ok(0));
        }
        self.update_keys()?;
        let sender = &mut *self;
        sender.sealed.reserve(taken + taken.div_ceil(CONTENT_BYTES_MAX) * record::OVERHEAD_BYTES_MAX);
        let mut parts = parts.iter().map(|part| &**part);
        let mut part = parts.next().unwrap_or_default();
        while left > 0 {
            let mut room = left.min(CONTENT_BYTES_MAX);
            left -= room;
            let at = sender.keys.begin(&mut sender.sealed);
            while room > 0 {
                if part.is_empty() {
                    part = parts.next().expect("the parts have as many bytes as were counted");
                    continue;
                }
                let (now, later) = part.split_at(part.len().min(room));
                sender.sealed.extend_from_slice(now);
                room -= now.len();
                part = later;
            }
            sender.keys.seal(ContentType::Data, &mut sender.sealed, at)?;
        }
        sender.start_sending(context, taken)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.raw).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end()?;
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.raw).poll_shutdown(context)
    }
}

impl env::net::Send for Sender {
    fn poll_send_file(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        file: &dyn File,
        at: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(context))?;
        self.update_keys()?;
        let sender = &mut *self;
        let len = len.min(WRITTEN_BYTES_MAX);
        sender.sealed.reserve(len + len.div_ceil(CONTENT_BYTES_MAX) * record::OVERHEAD_BYTES_MAX);
        let mut taken = 0;
        while taken < len {
            let wanted = (len - taken).min(CONTENT_BYTES_MAX);
            let record_at = sender.keys.begin(&mut sender.sealed);
            let content_at = sender.sealed.len();
            sender.sealed.resize(content_at + wanted, 0);
            let read = file.read_at(&mut sender.sealed[content_at..], at + taken as u64);
            // A record that stays unencrypted must never reach the socket.
            let read = read.inspect_err(|_| sender.sealed.truncate(record_at))?;
            if read == 0 {
                sender.sealed.truncate(record_at);
                break; // The end of the file is reached.
            }
            sender.sealed.truncate(content_at + read);
            sender.keys.seal(ContentType::Data, &mut sender.sealed, record_at)?;
            taken += read;
        }
        sender.start_sending(context, taken)
    }
}

impl Drop for Sender {
    /// Sends close_notify if the socket accepts it without blocking. Most peers only need the end of the stream.
    fn drop(&mut self) {
        if !self.has_ended && self.sealed.is_empty() && self.end().is_ok() {
            let _ = self.poll_send(&mut Context::from_waker(Waker::noop()));
        }
    }
}

#[cfg(test)]
mod tests {
    use env::tls::TlsSettings;
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::support::{client, handshake, run, server};

    /// This is many times the limit of records per key, which tests lower to 8.
    const RECORDS: usize = 100;

    #[test]
    fn keys_are_renewed_in_both_directions_while_records_flow() {
        run(async |env| {
            let (accepted, connected) = handshake(&env, &server("server.pem"), &client(None), "localhost").await;
            let talk = async |connection: Connection| {
                let Connection { mut receiver, mut sender, .. } = connection;
                let write = async {
                    for number in 0..RECORDS {
                        sender.write_all(&[number as u8; 100]).await.unwrap();
                    }
                    sender.shutdown().await.unwrap();
                };
                let mut read = Vec::new();
                let (read_bytes, ()) = tokio::join!(receiver.read_to_end(&mut read), write);
                assert_eq!(read_bytes.unwrap(), RECORDS * 100);
                assert!(read.chunks(100).enumerate().all(|(number, record)| record == [number as u8; 100]));
            };
            tokio::join!(talk(accepted.unwrap().connection), talk(connected.unwrap()));
        });
    }

    #[test]
    fn a_tls_1_2_connection_ends_before_its_keys_are_exhausted() {
        run(async |env| {
            let settings = TlsSettings { protocols: vec!["TLSv1.2".to_owned()], ..server("server.pem") };
            let (accepted, _connected) = handshake(&env, &settings, &client(None), "localhost").await;
            let mut sender = accepted.unwrap().connection.sender;
            let mut written = 0;
            let error = loop {
                match sender.write_all(b"letter").await {
                    Ok(()) => written += 1,
                    Err(error) => break error,
                }
                assert!(written < RECORDS, "the keys are used beyond their limit");
            };
            assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        });
    }
}
