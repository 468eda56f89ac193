//! A connection within the process, by which the console reaches its own broker.
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use env::{Connection, File};
use tokio::io::{AsyncWrite, DuplexStream};

const BUFFER_BYTES: usize = 64 << 10;

/// Returns the two ends. Each direction is a pipe of its own, so that dropping a sender ends its stream.
pub(super) fn pair(address: SocketAddr) -> (Connection, Connection) {
    let (requests, responses) = (tokio::io::duplex(BUFFER_BYTES), tokio::io::duplex(BUFFER_BYTES));
    let end = |receiver: DuplexStream, pipe| Connection {
        receiver: Box::new(receiver),
        sender: Box::new(Sender { pipe, of_file: Vec::new() }),
        peer: address,
        local: address,
        renew_at: None,
    };
    (end(responses.0, requests.0), end(requests.1, responses.1))
}

struct Sender {
    pipe: DuplexStream,
    of_file: Vec<u8>,
}

impl AsyncWrite for Sender {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.pipe).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(context)
    }
}

impl env::net::Send for Sender {
    /// This read does not block, because only ranges in the page cache are sent from a file.
    fn poll_send_file(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        file: &dyn File,
        at: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let Sender { pipe, of_file } = &mut *self;
        of_file.resize(len.min(BUFFER_BYTES), 0);
        match file.read_at(of_file, at)? {
            0 => Poll::Ready(Ok(0)),
            read => Pin::new(pipe).poll_write(context, &of_file[..read]),
        }
    }
}
