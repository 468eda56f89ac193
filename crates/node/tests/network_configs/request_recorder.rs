//! A simulated network that records the requests that nodes send to each other, and drops some of them on demand.
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Connection, Env, File, Instant, ListenOptions, Listener, Net};
use protocol::{ApiKey, Request, RequestFrame};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

#[derive(Clone, Copy)]
pub enum Fault {
    /// The request never arrives, and its connection stays open.
    Lose,
    /// The connection closes instead of delivering the request.
    Close,
}

#[derive(Clone)]
pub struct Sent {
    pub at: Instant,
    pub from: i32,
    port: u16,
    api: ApiKey,
    frame: Vec<u8>,
}

impl Sent {
    pub fn frame(&self) -> RequestFrame<'_> {
        RequestFrame::parse(&self.frame).expect("a request")
    }

    pub fn decode<R: Request>(&self) -> R {
        let frame = self.frame();
        R::decode(frame.api_version, frame.body).expect("a valid request")
    }
}

#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<Recording>>);

#[derive(Default)]
struct Recording {
    sent: Vec<Sent>,
    faults: Vec<(u16, ApiKey, Fault)>,
}

impl Recorder {
    /// Wraps a node's environment so that the requests that it sends are recorded.
    pub fn around(&self, env: Env, node: i32) -> Env {
        Env { net: Arc::new(RecordedNet { recorder: self.clone(), env: env.clone(), node }), ..env }
    }

    /// Applies the fault to all further requests of this API to this port, and clears the recorded requests.
    pub fn inject(&self, port: u16, api: ApiKey, fault: Fault) {
        let mut state = self.0.lock();
        state.sent.clear();
        state.faults.push((port, api, fault));
    }

    pub fn sent(&self, port: u16, api: ApiKey) -> Vec<Sent> {
        self.0.lock().sent.iter().filter(|sent| (sent.port, sent.api) == (port, api)).cloned().collect()
    }

    /// How many requests of each API were sent to this port. It clears the recorded requests.
    pub fn take_counts(&self, port: u16) -> BTreeMap<ApiKey, usize> {
        let mut counts = BTreeMap::new();
        for sent in self.0.lock().sent.drain(..).filter(|sent| sent.port == port) {
            *counts.entry(sent.api).or_default() += 1;
        }
        counts
    }

    /// The times between the successive requests of one node.
    pub fn intervals(&self, from: i32, port: u16, api: ApiKey) -> Vec<Duration> {
        let times: Vec<Instant> =
            self.sent(port, api).iter().filter(|sent| sent.from == from).map(|sent| sent.at).collect();
        times.windows(2).map(|pair| pair[1].since(pair[0])).collect()
    }

    fn record(&self, sent: Sent) -> Option<Fault> {
        let mut state = self.0.lock();
        let fault =
            state.faults.iter().find(|(port, api, _)| (*port, *api) == (sent.port, sent.api)).map(|found| found.2);
        state.sent.push(sent);
        fault
    }
}

#[derive(Clone)]
struct RecordedNet {
    recorder: Recorder,
    env: Env,
    node: i32,
}

impl RecordedNet {
    async fn relay(
        self,
        mut written: mpsc::UnboundedReceiver<Vec<u8>>,
        mut socket: Box<dyn env::net::Send>,
        port: u16,
    ) {
        let mut pending = Vec::new();
        while let Some(bytes) = written.recv().await {
            pending.extend(bytes);
            while let Some(length) = pending.first_chunk().map(|prefix| 4 + u32::from_be_bytes(*prefix) as usize)
                && pending.len() >= length
            {
                let whole: Vec<u8> = pending.drain(..length).collect();
                let frame = whole[4..].to_vec();
                let api = RequestFrame::parse(&frame).expect("a request").api_key;
                match self.recorder.record(Sent { at: self.env.clock.now(), from: self.node, port, api, frame }) {
                    Some(Fault::Lose) => {}
                    None if socket.write_all(&whole).await.is_ok() => {}
                    None | Some(Fault::Close) => return,
                }
            }
        }
    }
}

impl Net for RecordedNet {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.env.net.listen(address, wanted)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        // The relay waits for whole frames of Kafka's protocol, which HTTP does not have.
        if address.port() == 80 {
            return self.env.net.connect(address);
        }
        let this = self.clone();
        Box::pin(async move {
            let mut connection = this.env.net.connect(address).await?;
            let (sender, written) = mpsc::unbounded_channel();
            let socket = std::mem::replace(&mut connection.sender, Box::new(ToRelay(sender)));
            this.env.spawn.task("relay", Box::pin(this.clone().relay(written, socket, address.port())));
            Ok(connection)
        })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        self.env.net.resolve(host, port)
    }
}

struct ToRelay(mpsc::UnboundedSender<Vec<u8>>);

impl AsyncWrite for ToRelay {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.send(bytes.to_vec()).map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl env::net::Send for ToRelay {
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
