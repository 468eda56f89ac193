//! A minimal client connection to a broker. Requests can be pipelined, and responses arrive in order.
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use env::{Connection, Env};
use protocol::{Message, Request, decode_response_header, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// No simulated request allows a larger response, so one would be a broker bug.
const FRAME_BYTES_MAX: usize = 64 << 20;
/// A request times out after this long, since the broker may have lost power.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub struct BrokerConnection {
    env: Env,
    connection: Connection,
    next_correlation: i32,
    /// The correlation ids of the unanswered requests, oldest first.
    expected: VecDeque<i32>,
    pub client_id: &'static str,
    pub response_timeout: Duration,
}

/// An error after which the client must close the connection.
#[derive(Debug)]
pub enum ConnectionError {
    /// The request must go to another broker.
    WrongBroker,
    Io(io::Error),
    Timeout,
}

impl fmt::Display for ConnectionError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConnectionError::WrongBroker => write!(formatter, "the request must go to another broker"),
            ConnectionError::Io(error) => error.fmt(formatter),
            ConnectionError::Timeout => write!(formatter, "the request has timed out"),
        }
    }
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> Self {
        ConnectionError::Io(error)
    }
}

impl BrokerConnection {
    pub async fn connect(env: &Env, address: SocketAddr) -> Result<Self, ConnectionError> {
        let connection = with_timeout(env, REQUEST_TIMEOUT, env.net.connect(address)).await??;
        Ok(Self {
            env: env.clone(),
            connection,
            next_correlation: 0,
            expected: VecDeque::new(),
            client_id: "sim",
            response_timeout: REQUEST_TIMEOUT,
        })
    }

    pub fn in_flight(&self) -> usize {
        self.expected.len()
    }

    pub async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<(), ConnectionError> {
        let correlation = self.next_correlation;
        self.next_correlation += 1;
        let frame =
            encode_request(request, version, correlation, Some(self.client_id)).expect("a request of this version");
        with_timeout(&self.env, REQUEST_TIMEOUT, self.connection.sender.write_all(&frame)).await??;
        self.expected.push_back(correlation);
        Ok(())
    }

    /// Receives the response to the oldest request in flight, which must be an `R` of this version.
    pub async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response, ConnectionError> {
        let body = self.receive_body::<R>(version).await?;
        Ok(R::Response::decode(version, &body).unwrap_or_else(|error| panic!("a response to {:?}: {error:?}", R::KEY)))
    }

    /// Receives the next response and returns its undecoded body.
    pub async fn receive_body<R: Request>(&mut self, version: i16) -> Result<Bytes, ConnectionError> {
        let expected = self.expected.pop_front().expect("a request is in flight");
        let frame: Bytes =
            with_timeout(&self.env, self.response_timeout, read_frame(&mut self.connection)).await??.into();
        let (correlation, body) = decode_response_header(R::KEY, version, &frame).expect("a response header");
        assert_eq!(correlation, expected, "responses come in the order of their requests");
        Ok(frame.slice_ref(body))
    }

    pub async fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response, ConnectionError> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }
}

async fn read_frame(connection: &mut Connection) -> io::Result<Vec<u8>> {
    let length = connection.receiver.read_u32().await? as usize;
    assert!(length <= FRAME_BYTES_MAX, "a response of {length} bytes");
    let mut frame = Vec::with_capacity(length);
    (&mut connection.receiver).take(length as u64).read_to_end(&mut frame).await?;
    if frame.len() < length { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(frame) }
}

async fn with_timeout<T>(env: &Env, timeout: Duration, future: impl Future<Output = T>) -> Result<T, ConnectionError> {
    let ends = env.clock.now() + timeout;
    let mut future = pin!(future);
    let mut limit = None; // The timer is created lazily, since most operations complete at once.
    poll_fn(|context| {
        if let Poll::Ready(value) = future.as_mut().poll(context) {
            return Poll::Ready(Ok(value));
        }
        let limit = limit.get_or_insert_with(|| env.clock.sleep_until(ends));
        limit.as_mut().poll(context).map(|()| Err(ConnectionError::Timeout))
    })
    .await
}
