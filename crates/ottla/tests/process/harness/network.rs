//! Free ports, the addresses in a node's log, and HTTP GET.
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};

use super::TIMEOUT;

/// Parses the socket address that follows `what` in the text.
#[track_caller]
pub fn address_after(text: &str, what: &str) -> SocketAddr {
    let behind = &text[text.find(what).unwrap_or_else(|| panic!("no {what:?} in:\n{text}")) + what.len()..];
    let end = behind.find(|letter: char| letter.is_whitespace() || letter == ',' || letter == '/');
    behind[..end.unwrap_or(behind.len())].parse().unwrap_or_else(|error| panic!("{error}: {behind}"))
}

/// Many containers have no `[::1]`.
pub fn has_ipv6() -> bool {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

/// A port that is free on both loopback addresses. It is left with a connection in TIME_WAIT, so for a minute a broker
/// can bind it, but the system gives it to nobody who asks for a free one.
pub fn free_port() -> u16 {
    for _ in 0..100 {
        let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = v4.local_addr().unwrap().port();
        if !has_ipv6() || TcpListener::bind((Ipv6Addr::LOCALHOST, port)).is_ok() {
            let _client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
            drop(v4.accept().unwrap());
            return port;
        }
    }
    panic!("no port is free on 127.0.0.1 and on [::1]");
}

/// Sends an HTTP GET, and returns the status and the body.
pub fn http(address: SocketAddr, path: &str) -> (u16, String) {
    let Page { status, body, .. } = http_accepting(address, path, "*/*");
    (status, body)
}

pub struct Page {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// Uses HTTP/1.0, so that the body ends with the connection.
pub fn http_accepting(address: SocketAddr, path: &str, accept: &str) -> Page {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: ottla\r\nAccept: {accept}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no HTTP: {answer}"));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no status: {head}"));
    Page { status, head: head.to_owned(), body: body.to_owned() }
}
