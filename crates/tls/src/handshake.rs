//! Drives a rustls handshake over a socket. rustls is given one record at a time, so that it never consumes the
//! application data that follows the handshake.
use std::io;

use bytes::{Buf, BytesMut};
use env::Connection;
use env::tls::TlsFailure;
use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{CommonState, Error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error_messages::{self, Role};
use crate::record::{self, invalid};

/// The maximum number of records taken from rustls for sending after a failed handshake.
const LAST_RECORDS_MAX: usize = 8;
/// The maximum number of bytes read and discarded from a rejected peer while it has yet to read the alert.
const IGNORED_BYTES_MAX: usize = 64 * 1024;

/// The next action that a rustls handshake needs.
pub enum HandshakeStep {
    /// Call [`Session::step`] again, without any I/O.
    Again,
    Send,
    Receive,
}

pub trait Session {
    /// Lets rustls process `received` and append to `sent`. Returns the bytes consumed and the next action.
    fn step(&mut self, received: &mut [u8], sent: &mut Vec<u8>) -> (usize, Result<HandshakeStep, Error>);
    fn state(&self) -> &CommonState;
}

impl Session for UnbufferedServerConnection {
    fn step(&mut self, received: &mut [u8], sent: &mut Vec<u8>) -> (usize, Result<HandshakeStep, Error>) {
        step(self.process_tls_records(received), sent)
    }

    fn state(&self) -> &CommonState {
        self
    }
}

impl Session for UnbufferedClientConnection {
    fn step(&mut self, received: &mut [u8], sent: &mut Vec<u8>) -> (usize, Result<HandshakeStep, Error>) {
        step(self.process_tls_records(received), sent)
    }

    fn state(&self) -> &CommonState {
        self
    }
}

fn step<Endpoint>(
    status: UnbufferedStatus<'_, '_, Endpoint>,
    sent: &mut Vec<u8>,
) -> (usize, Result<HandshakeStep, Error>) {
    let step = status.state.map(|state| match state {
        ConnectionState::EncodeTlsData(mut message) => {
            if let Err(EncodeError::InsufficientSize(needed)) = message.encode(&mut []) {
                let at = sent.len();
                sent.resize(at + needed.required_size, 0);
                message.encode(&mut sent[at..]).expect("the buffer has the size that rustls requires");
            }
            HandshakeStep::Again
        }
        ConnectionState::TransmitTlsData(message) => {
            message.done();
            HandshakeStep::Send
        }
        _ => HandshakeStep::Receive,
    });
    (status.discard, step)
}

/// Runs the TLS handshake, and returns the bytes that were received after its last record.
pub async fn handshake(
    session: &mut impl Session,
    connection: &mut Connection,
    role: Role<'_>,
) -> io::Result<BytesMut> {
    let mut received = BytesMut::new();
    let mut sent = Vec::new();
    // The total size of the complete records at the start of `received` that rustls has been given.
    let mut shown = 0;
    let mut has_received = false;
    loop {
        let (taken, step) = session.step(&mut received[..shown], &mut sent);
        received.advance(taken);
        shown -= taken;
        match step {
            Ok(HandshakeStep::Again) => {}
            Ok(HandshakeStep::Send) => {
                connection.sender.write_all(&sent).await?;
                connection.sender.flush().await?;
                sent.clear();
            }
            Ok(HandshakeStep::Receive) if !session.state().is_handshaking() => return Ok(received),
            Ok(HandshakeStep::Receive) => {
                let Some(len) = next_record(&mut received, shown, connection).await? else {
                    let reason = error_messages::closed(role, has_received || !received.is_empty());
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason));
                };
                shown += len;
                has_received = true;
            }
            Err(error) => {
                send_alert(session, sent, connection).await;
                let (cause, message) = (error_messages::cause(&error), error_messages::error(&error, role));
                return Err(invalid(TlsFailure { cause, message }));
            }
        }
    }
}

/// Reads the record after the first `shown` bytes and returns its length, or `None` at the end of the stream.
async fn next_record(received: &mut BytesMut, shown: usize, connection: &mut Connection) -> io::Result<Option<usize>> {
    loop {
        if received.first().is_some_and(|first| !record::CONTENT_TYPES.contains(first)) {
            // No alert is sent, because a plaintext client would misread it as the size of a huge response.
            return Err(invalid("the peer does not speak TLS: compare security.protocol of both sides"));
        }
        if let Some(len) = record::len(&received[shown..])? {
            return Ok(Some(len));
        }
        match connection.receiver.read_buf(received).await {
            Ok(0) => return Ok(None),
            // A plaintext listener closes the connection with data unread, which causes a TCP reset.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(None),
            read => read?,
        };
    }
}

/// Sends the alert of a failed handshake, and then drains the peer's input. Closing with data unread would reset the
/// connection before the peer has read the alert.
async fn send_alert(session: &mut impl Session, mut sent: Vec<u8>, connection: &mut Connection) {
    for _ in 0..LAST_RECORDS_MAX {
        // After a failure, rustls may only be called while it has data to send.
        if !session.state().wants_write() {
            break;
        }
        let _ = session.step(&mut [], &mut sent);
    }
    if connection.sender.write_all(&sent).await.is_err() || connection.sender.shutdown().await.is_err() {
        return;
    }
    let mut ignored = 0;
    let mut bytes = [0; 512];
    while ignored < IGNORED_BYTES_MAX {
        match connection.receiver.read(&mut bytes).await {
            Ok(read @ 1..) => ignored += read,
            _ => return,
        }
    }
}
