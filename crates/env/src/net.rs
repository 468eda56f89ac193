//! The TCP socket interface. It uses tokio's I/O traits, which need no runtime, and adds `sendfile`.
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

use crate::BoxFuture;
use crate::clock::Instant;
use crate::disk::File;

pub trait Net: std::marker::Send + Sync {
    /// Binds and listens at once, so that a port in use is an error here. Port 0 takes a free one.
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>>;
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>>;
    /// Connects to one of the addresses of `host`. Several hosts may share an address, as behind a proxy, so a network
    /// that adds TLS or Kerberos needs the name too. One that wraps such a network must pass the name on.
    fn connect_to_host(&self, _host: &str, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        self.connect(address)
    }
    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>>;
}

/// Options for a listening socket.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListenOptions {
    /// The maximum number of connections that wait to be accepted. At least one is allowed.
    pub backlog: u32,
    /// The receive buffer of each accepted connection. `None` lets the system adjust it.
    pub receive_buffer_bytes: Option<usize>,
    /// The send buffer of each accepted connection. `None` lets the system adjust it.
    pub send_buffer_bytes: Option<usize>,
    /// Whether the socket is bound without listening, and so refuses connections until [`Listener::open`].
    pub is_deferred: bool,
}

impl ListenOptions {
    pub fn with_backlog(backlog: u32) -> Self {
        Self { backlog, ..Self::default() }
    }
}

pub trait Listener: std::marker::Send + Unpin {
    /// Begins to listen, if that was deferred. This fails if another socket has begun to listen on the port meanwhile.
    fn open(&mut self) -> io::Result<()>;
    /// Accepts the next connection. Must not be called before the socket listens.
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Connection>>;
    fn local_address(&self) -> SocketAddr;
}

impl dyn Listener + '_ {
    pub async fn accept(&mut self) -> io::Result<Connection> {
        std::future::poll_fn(|context| self.poll_accept(context)).await
    }
}

/// A connected socket, split into a read half and a write half that can be used concurrently.
pub struct Connection {
    pub receiver: Box<dyn Receive>,
    pub sender: Box<dyn Send>,
    pub peer: SocketAddr,
    pub local: SocketAddr,
    /// When this connection must be replaced, because the peer will soon stop serving it. `None` means never.
    pub renew_at: Option<Instant>,
}

/// The read half of a connection. The connection closes when both halves are dropped.
pub trait Receive: AsyncRead + std::marker::Send + Unpin {}
impl<T: AsyncRead + std::marker::Send + Unpin> Receive for T {}

/// The write half of a connection. Dropping it sends end-of-stream to the peer.
pub trait Send: AsyncWrite + std::marker::Send + Unpin {
    /// Sends up to `len` bytes of `file` from position `at`, zero-copy where possible. Returns 0 at end of file.
    fn poll_send_file(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        file: &dyn File,
        at: u64,
        len: usize,
    ) -> Poll<io::Result<usize>>;
}

impl dyn Send + '_ {
    pub async fn send_file(&mut self, file: &dyn File, at: u64, len: usize) -> io::Result<usize> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_send_file(context, file, at, len)).await
    }
}
