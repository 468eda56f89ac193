//! Single exchanges on a bare connection, which find out what listens on a port. None of them sends credentials.
use std::io;
use std::time::Duration;

use client::Address;
use env::tls::{Store, StoreKind, StoreSource, TlsFailure, TlsSettings};
use env::{Connection, Env};
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::sasl_handshake_request::SaslHandshakeRequest;
use protocol::sasl_handshake_response::SaslHandshakeResponse;
use protocol::{Message, Request, decode_response_header, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A larger size at the start of a response is taken for the bytes of another protocol.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Why a request got no response in Kafka's protocol.
pub enum ProbeError {
    Io(io::Error),
    /// The server has sent something else, which begins with these bytes.
    OtherBytes([u8; 4]),
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Protocol {
    Http,
    Kafka,
    Tls,
}

/// Fails with `TimedOut` if `work` takes longer than `timeout`.
pub async fn within<T>(env: &Env, timeout: Duration, work: impl Future<Output = T>) -> io::Result<T> {
    tokio::select! { biased;
        done = work => Ok(done),
        () = env.clock.sleep_until(env.clock.now() + timeout) => {
            Err(io::Error::new(io::ErrorKind::TimedOut, format!("no response within {} ms", timeout.as_millis())))
        }
    }
}

pub fn tls_failure(error: &io::Error) -> Option<&TlsFailure> {
    error.get_ref()?.downcast_ref()
}

/// Every broker and controller responds to this request, also before SASL authentication.
pub async fn api_versions(connection: &mut Connection) -> Result<ApiVersionsResponse, ProbeError> {
    call(connection, &ApiVersionsRequest::default(), 0).await
}

/// The response lists the listener's mechanisms, or has ILLEGAL_SASL_STATE if the listener has no SASL.
pub async fn sasl_handshake(connection: &mut Connection, mechanism: &str) -> Option<SaslHandshakeResponse> {
    call(connection, &SaslHandshakeRequest { mechanism: mechanism.to_owned(), ..Default::default() }, 1).await.ok()
}

/// Whether the server responds to the first message of `protocol` on a new connection.
pub async fn speaks(env: &Env, address: &Address, protocol: Protocol, timeout: Duration) -> bool {
    let probe = async {
        let mut connection = connections::reach(env, address, timeout).await.ok()?;
        Some(match protocol {
            Protocol::Http => exchange(&mut connection, b"HEAD / HTTP/1.0\r\n\r\n").await.ok()? == *b"HTTP",
            Protocol::Kafka => api_versions(&mut connection).await.is_ok(),
            Protocol::Tls => refuses_handshake(env, connection, &address.host).await?,
        })
    };
    matches!(within(env, timeout, Box::pin(probe)).await, Ok(Some(true)))
}

/// Begins a TLS handshake that trusts no existing CA. Only a server with TLS gets far enough for it to fail by TLS's rules.
async fn refuses_handshake(env: &Env, connection: Connection, host: &str) -> Option<bool> {
    let tls = env.tls.as_ref()?;
    // A CA is generated because the operating system may have none, and a client cannot be made without one.
    let source = StoreSource::Text { key: None, certificates: tls.issue("probe", &[]).ok()?.ca };
    let settings = TlsSettings {
        truststore: Some(Store { kind: StoreKind::Pem, source, password: None, key_password: None }),
        protocols: vec!["TLSv1.2".to_owned(), "TLSv1.3".to_owned()],
        ..TlsSettings::default()
    };
    let error = tls.client(&settings).ok()?.connect(connection, host).await.err()?;
    Some(tls_failure(&error).is_some())
}

async fn call<R: Request>(connection: &mut Connection, request: &R, version: i16) -> Result<R::Response, ProbeError> {
    let frame = encode_request(request, version, 0, Some("ottla-doctor"));
    let frame = frame.map_err(|error| ProbeError::Io(io::Error::other(error.to_string())))?;
    let first = exchange(connection, &frame).await.map_err(ProbeError::Io)?;
    let size = u32::from_be_bytes(first) as usize;
    if size > RESPONSE_BYTES_MAX {
        return Err(ProbeError::OtherBytes(first));
    }
    let mut response = vec![0; size];
    connection.receiver.read_exact(&mut response).await.map_err(ProbeError::Io)?;
    let body = decode_response_header(R::KEY, version, &response).map(|(_, body)| body);
    body.and_then(|body| R::Response::decode(version, body)).map_err(|_| ProbeError::OtherBytes(first))
}

/// Sends `bytes`, and returns the first four bytes of the response.
async fn exchange(connection: &mut Connection, bytes: &[u8]) -> io::Result<[u8; 4]> {
    // A server that has closed the connection may have said why, so the read follows even if the write fails.
    let _ = connection.sender.write_all(bytes).await;
    let _ = connection.sender.flush().await;
    let mut first = [0; 4];
    connection.receiver.read_exact(&mut first).await?;
    Ok(first)
}
