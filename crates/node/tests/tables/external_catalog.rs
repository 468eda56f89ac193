//! Tests the configs of an external catalog, against a mock on the simulated network that refuses to create a table.
use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::sync::Mutex;
use env::{Connection, ListenOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{PROMPT, count_keys, table};
use crate::tiering::fixture::{TOPIC, with_bucket};

/// Responds to one request, and returns its method, target, authorization and body.
async fn serve(mut connection: Connection) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(connection.receiver.read_u8().await.unwrap().into());
    }
    let header = |name: &str| {
        head.lines().filter_map(|line| line.split_once(": ")).find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1)
    };
    let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
    connection.receiver.read_exact(&mut body).await.unwrap();
    let line = head.split(" HTTP").next().unwrap();
    let (status, text) = match line {
        "POST /token" => (200, r#"{"access_token":"granted"}"#),
        _ if line.starts_with("GET /api/v1/config") => (200, "{}"),
        _ if line.starts_with("GET") => (404, "{}"),
        _ => (403, r#"{"error":{"message":"The lake is closed"}}"#),
    };
    let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{text}", text.len());
    connection.sender.write_all(response.as_bytes()).await.unwrap();
    format!("{line} [{}] {}", header("authorization").unwrap_or_default(), String::from_utf8_lossy(&body))
}

#[test]
fn an_external_catalog_is_asked_for_its_warehouse_with_the_token_of_the_client() {
    with_bucket(0, "", |mut cluster| async move {
        let (env, ip, requests) = (cluster.client.env(), cluster.client.ip(), Arc::<Mutex<Vec<String>>>::default());
        let mut listener = env.net.listen(SocketAddr::new(ip, 80), ListenOptions::with_backlog(9)).unwrap();
        let noted = requests.clone();
        let accept = async move {
            while let Ok(connection) = listener.accept().await {
                let request = serve(connection).await;
                noted.lock().push(request);
            }
        };
        env.spawn.task("catalog", Box::pin(accept));
        let keys = format!(
            "ottla.table.catalog.url=http://{ip}/api ottla.table.catalog.warehouse=north \
             ottla.table.catalog.oauth.token.endpoint.url=http://{ip}/token ottla.table.catalog.oauth.scope=tables \
             ottla.table.catalog.oauth.client.id=writer ottla.table.catalog.oauth.client.secret=s3cret"
        );
        cluster.keys.extend(keys.split_whitespace().map(str::to_owned));
        cluster.start([1]).await.unwrap();
        cluster.until_owner().await;
        cluster.create(TOPIC, &[1], PROMPT).await;
        cluster.until_it_is(true, |it| format!("{:?}", table(it).writers).contains("The lake is closed")).await;
        let proof = BASE64.encode("writer:s3cret");
        let expected = [
            &*format!("POST /token [Basic {proof}] grant_type=client_credentials&scope=tables"),
            "GET /api/v1/config?warehouse=north [Bearer granted] ",
            "GET /api/v1/namespaces/kafka/tables/letters [Bearer granted] ",
        ];
        assert_eq!(requests.lock()[..3], expected);
        assert_eq!(count_keys(&cluster, "tables/"), 0);
    });
}
