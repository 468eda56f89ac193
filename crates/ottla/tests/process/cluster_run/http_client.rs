//! Sends JSON to the REST proxy, the schema registry and the Iceberg catalog.
use std::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use env::Env;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::in_time;

#[derive(Clone)]
pub struct HttpClient {
    /// Its network does the TLS handshake, if there is one.
    pub env: Env,
    /// `USER:PASSWORD`
    pub login: Option<String>,
}

impl HttpClient {
    /// `request` is the method and the path. An error is one that a fault explains, and any other fails the test. A node
    /// responds with 404 for a consumer that it had before its restart.
    pub async fn call(&self, address: SocketAddr, request: &str, body: Value) -> Result<Value, String> {
        let what = format!("{request} at {address}");
        let response = in_time(&what, self.exchange(address, request, body)).await;
        let response = response.map_err(|error| format!("{what}: {error}"))?;

        let (head, body) = response.split_once("\r\n\r\n").ok_or_else(|| format!("{what}: no response"))?;
        match head.split(' ').nth(1).and_then(|status| status.parse::<u16>().ok()) {
            // A killed node may have sent only a part of the body.
            Some(200) => serde_json::from_str(body).map_err(|error| format!("{what}: {error}")),
            Some(204) => Ok(Value::Null),
            Some(404 | 500..) => Err(format!("{what}: {body}")),
            _ => panic!("{what}: {response}"),
        }
    }

    /// Uses HTTP/1.0, so that the body ends with the connection.
    async fn exchange(&self, address: SocketAddr, request: &str, body: Value) -> std::io::Result<String> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut head = format!("{request} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n", body.len());
        if !body.is_empty() {
            head += "Content-Type: application/vnd.kafka.avro.v2+json\r\n";
        }
        if let Some(login) = &self.login {
            head += &format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
        }

        let mut connection = self.env.net.connect(address).await?;
        connection.sender.write_all(format!("{head}\r\n{body}").as_bytes()).await?;
        connection.sender.flush().await?;
        let mut response = String::new();
        connection.receiver.read_to_string(&mut response).await?;
        Ok(response)
    }
}
