//! Opens a TCP connection to an HTTP server, directly or through a proxy's CONNECT tunnel.
use std::io;
use std::time::Duration;

use connections::Address;
use env::{Connection, Env};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::AGENT;
use crate::proxy::Proxy;
use crate::url::Url;

/// The maximum size of a proxy's response to CONNECT.
const HEAD_BYTES_MAX: usize = 16 * 1024;

pub async fn open(env: &Env, url: &Url, proxy: Option<&Proxy>, timeout: Duration) -> Result<Connection, String> {
    let connected = match proxy {
        Some(proxy) if url.is_https => tunnel(env, proxy, &url.address, timeout).await,
        Some(proxy) => direct(env, &proxy.address, timeout).await,
        None => direct(env, &url.address, timeout).await,
    };
    connected.map_err(|error| error.to_string())
}

async fn direct(env: &Env, address: &Address, timeout: Duration) -> io::Result<Connection> {
    connections::reach(env, address, timeout).await.map_err(|error| io::Error::other(error.to_string()))
}

/// Opens a tunnel to the target through an HTTP proxy (RFC 9110, 9.3.6). The proxy resolves the target's name.
async fn tunnel(env: &Env, proxy: &Proxy, target: &Address, timeout: Duration) -> io::Result<Connection> {
    let mut connection = direct(env, &proxy.address, timeout).await?;
    let authorization =
        proxy.authorization.as_ref().map(|value| format!("Proxy-Authorization: {}\r\n", value.reveal()));
    let authorization = authorization.unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {AGENT}\r\n{authorization}\r\n");
    connection.sender.write_all(request.as_bytes()).await?;
    connection.sender.flush().await?;
    // The proxy's response is read byte by byte, because everything after it comes from the target server.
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
