//! Opens a connection to an HTTP server, directly or through a proxy's tunnel. The caller limits the time.
use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use client::Address;
use env::{BoxFuture, Connection, Env};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::http::AGENT;
use crate::proxy::Proxy;

/// How long an address is tried alone before the next one joins in (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The longest response of a proxy to CONNECT.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Connects to the first address of the host that accepts. One that never responds does not hold up the others.
pub async fn direct(env: &Env, address: &Address) -> io::Result<Connection> {
    let mut untried = env.net.resolve(&address.host, address.port).await?.into_iter();
    let mut attempts: Vec<BoxFuture<io::Result<Connection>>> = Vec::new();
    let mut last_error = io::Error::other("the name has no address");
    loop {
        attempts.extend(untried.next().map(|address| env.net.connect(address)));
        if attempts.is_empty() {
            return Err(last_error);
        }
        let first_finished = poll_fn(|context| {
            let mut polled = attempts.iter_mut().map(|attempt| attempt.as_mut().poll(context)).enumerate();
            let finished = polled.find(|(_, outcome)| outcome.is_ready());
            finished.map_or(Poll::Pending, |(index, outcome)| outcome.map(|outcome| (index, outcome)))
        });
        let (index, outcome) = tokio::select! {
            biased;
            finished = first_finished => finished,
            () = env.clock.sleep_until(env.clock.now() + ATTEMPT_DELAY), if untried.len() > 0 => continue,
        };
        match outcome {
            Ok(connection) => return Ok(connection),
            Err(error) => last_error = error,
        }
        drop(attempts.remove(index));
    }
}

/// Asks a proxy for a tunnel to the target (RFC 9110, 9.3.6). The proxy resolves the target's name.
pub async fn tunnel(env: &Env, proxy: &Proxy, target: &Address) -> io::Result<Connection> {
    let mut connection = direct(env, &proxy.address).await?;
    let authorization =
        proxy.authorization.as_ref().map(|value| format!("Proxy-Authorization: {}\r\n", value.reveal()));
    let authorization = authorization.unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {AGENT}\r\n{authorization}\r\n");
    connection.sender.write_all(request.as_bytes()).await?;
    connection.sender.flush().await?;
    // The response is read byte by byte, because all that follows it belongs to the target.
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == HEAD_BYTES_MAX {
            return Err(io::Error::other("its response to CONNECT is too long"));
        }
        head.push(connection.receiver.read_u8().await?);
    }
    match String::from_utf8_lossy(&head).split_whitespace().nth(1).and_then(|status| status.parse::<u16>().ok()) {
        Some(200..300) => Ok(connection),
        Some(status) => Err(io::Error::other(format!("it responds to CONNECT with the status {status}"))),
        None => Err(io::Error::other("its response to CONNECT is not HTTP")),
    }
}
