//! Real TCP sockets, on tokio. They are non-blocking and close on exec. They use TCP_NODELAY, since a response is a
//! single write and nothing follows that could be coalesced with it.
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncWrite, Interest};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;

use super::resolver::Resolver;
use crate::disk::File;
use crate::net::{Connection, ListenOptions};
use crate::{BoxFuture, os};

/// The most bytes that one [`crate::net::Send::poll_send_file`] call copies when `sendfile` is unavailable.
const COPY_BYTES: usize = 64 * 1024;

#[derive(Clone)]
pub struct Net {
    resolver: Arc<Resolver>,
    tokio: Handle,
}

impl Net {
    pub fn new(tokio: Handle) -> Self {
        Self { resolver: Arc::new(Resolver::new(tokio.clone())), tokio }
    }
}

impl crate::Net for Net {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn crate::Listener>> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        // SO_REUSEADDR lets a restarted broker bind while the previous process's connections are in TIME_WAIT.
        socket.set_reuse_address(true)?;
        if address.is_ipv6() {
            // `[::]` means every address, IPv4 too, as in Java; `[::1]` leaves 127.0.0.1 to another listener.
            socket.set_only_v6(!address.ip().is_unspecified())?;
        }
        socket.bind(&address.into())?;
        // Buffers are sized before the socket listens: accepted connections inherit them, and the first packet fixes the window.
        wanted.receive_buffer_bytes.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
        wanted.send_buffer_bytes.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
        let local = socket.local_addr()?.as_socket().expect("the socket is of an IP family");
        let bound =
            Bound { socket, backlog: i32::try_from(wanted.backlog).unwrap_or(i32::MAX), tokio: self.tokio.clone() };
        let mut listener: Box<dyn crate::Listener> = Box::new(Listener { bound: Some(bound), listener: None, local });
        if !wanted.is_deferred {
            listener.open()?;
        }
        Ok(listener)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        Box::pin(async move { connection(TcpStream::connect(address).await?) })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(self.resolver.clone().resolve(host.to_owned(), port))
    }
}

struct Listener {
    /// The socket while it is bound but not listening. Tokio gets it only once it listens, since epoll reports it as
    /// hung up before that.
    bound: Option<Bound>,
    listener: Option<TcpListener>,
    local: SocketAddr,
}

struct Bound {
    socket: Socket,
    backlog: i32,
    tokio: Handle,
}

impl crate::Listener for Listener {
    fn open(&mut self) -> io::Result<()> {
        let Some(Bound { socket, backlog, tokio }) = self.bound.take() else { return Ok(()) };
        socket.listen(backlog)?;
        let _entered = tokio.enter();
        self.listener = Some(TcpListener::from_std(socket.into())?);
        Ok(())
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Connection>> {
        let listener = self.listener.as_ref().expect("a listener is opened before it accepts");
        loop {
            let accepted = match ready!(listener.poll_accept(context)) {
                Ok((stream, _)) => connection(stream),
                Err(error) => Err(error),
            };
            match accepted {
                // The peer disconnected before the accept. The listener itself is fine, so accept the next one.
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::NotConnected) => {}
                other => return Poll::Ready(other),
            }
        }
    }

    fn local_address(&self) -> SocketAddr {
        self.local
    }
}

fn connection(stream: TcpStream) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    // Only TCP keep-alive detects that the peer's host has disappeared.
    socket2::SockRef::from(&stream).set_keepalive(true)?;
    let (peer, local) = (canonical(stream.peer_addr()?), canonical(stream.local_addr()?));
    let (receiver, sender) = stream.into_split();
    Ok(Connection {
        receiver: Box::new(receiver),
        sender: Box::new(Sender { half: sender }),
        peer,
        local,
        renew_at: None,
    })
}

/// An IPv4 peer of a `[::]` listener shows as ::ffff:a.b.c.d; ACLs and logs want a.b.c.d.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

struct Sender {
    half: OwnedWriteHalf,
}

impl AsyncWrite for Sender {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.half).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.half).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_shutdown(context)
    }
}

impl crate::net::Send for Sender {
    fn poll_send_file(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        file: &dyn File,
        at: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let stream: &TcpStream = self.half.as_ref();
        loop {
            ready!(stream.poll_write_ready(context))?;
            match stream.try_io(Interest::WRITABLE, || send_file(stream, file, at, len)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {} // Wait for readiness again.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return Poll::Ready(other),
            }
        }
    }
}

fn send_file(stream: &TcpStream, file: &dyn File, at: u64, len: usize) -> io::Result<usize> {
    if let Some(sent) = os::send_file(stream.as_fd(), file, at, len) {
        return sent;
    }
    let mut bytes = vec![0; len.min(COPY_BYTES)];
    let read = file.read_at(&mut bytes, at)?;
    // Like `sendfile`, this relies on Rust programs ignoring SIGPIPE.
    Ok(rustix::io::write(stream, &bytes[..read])?)
}
