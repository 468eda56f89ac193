//! A network that changes the tags of Ottla's admin requests and queries on their way, so that a node skips the field as
//! Kafka's and those of older releases do.
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use env::{BoxFuture, Connection, Env, File, ListenOptions, Listener, Net};
use protocol::private_fields::{ADMIN_MESSAGE, QUERY};
use tokio::io::AsyncWrite;

pub fn around(env: Env) -> Env {
    Env { net: Arc::new(UnknownTagNet(env.net.clone())), ..env }
}

struct UnknownTagNet(Arc<dyn Net>);

impl Net for UnknownTagNet {
    fn listen(&self, address: SocketAddr, options: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address, options)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        let connecting = self.0.connect(address);
        Box::pin(async move {
            let mut connection = connecting.await?;
            connection.sender = Box::new(Sender(connection.sender));
            Ok(connection)
        })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        self.0.resolve(host, port)
    }
}

struct Sender(Box<dyn env::net::Send>);

impl AsyncWrite for Sender {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let varint =
            |tag: u32| [tag as u8 | 0x80, (tag >> 7) as u8 | 0x80, (tag >> 14) as u8 | 0x80, (tag >> 21) as u8];
        let tags = [ADMIN_MESSAGE, QUERY].map(varint);
        let mut bytes = bytes.to_vec();
        // Only the first byte changes, so a short write cannot leave half of the change undone.
        if let Some(start) = bytes.array_windows().position(|window| tags.contains(window)) {
            bytes[start] = 0x80;
        }
        Pin::new(&mut self.0).poll_write(context, &bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

impl env::net::Send for Sender {
    fn poll_send_file(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &dyn File,
        _: u64,
        _: usize,
    ) -> Poll<io::Result<usize>> {
        unreachable!("only responses are sent from files")
    }
}
