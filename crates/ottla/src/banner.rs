//! What a broker prints when it is ready: its addresses in the log, and for a developer the commands to type next.
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use client::shell_words::quoted;
use node::{ApiUrls, Node};
use node_config::{Config, Profile};

pub fn print(node: &Node, config: &Config) {
    let ApiUrls { console, registry, proxy } = node.urls();
    for (service, url) in [("console", console), ("schema registry", registry), ("REST proxy", proxy)] {
        url.iter().for_each(|url| tracing::info!("{service} on {url}"));
    }
    log_addresses(node.addresses(), node.http());
    // The container image sets this to the words that Testcontainers waits for, which no log level may hide.
    if let Some((_, message)) = env::process::variables().iter().find(|(name, _)| name == "OTTLA_READY_MESSAGE") {
        let _ = writeln!(std::io::stderr(), "{message}");
    }
    if config.profile != Profile::Dev {
        return;
    }
    let Some((_, address)) = node.addresses().first() else { return };
    let client_address = client_address(*address);
    let bootstrap =
        if client_address == "localhost:9092" { String::new() } else { format!(" --bootstrap {client_address}") };
    let program = program();
    let data = config.log_dirs.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
    let kept = if config.ephemeral { "removed at the end" } else { "kept" };
    let urls = url_lines(node.urls());
    let text = format!(
        "
Ottla is ready on {client_address}. Data: {data} ({kept}). Ctrl-C stops it.

  echo 'hello' | {program} produce letters{bootstrap}
  {program} consume letters --offset start{bootstrap}

Any Kafka client works too: bootstrap.servers={client_address}
{urls}
"
    );
    // A write error is ignored, since stderr may be closed.
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// The lines that tell a developer the URLs of a broker.
pub fn url_lines(ApiUrls { console, registry, proxy }: &ApiUrls) -> String {
    let lines = [
        ("Serializers find their schemas at schema.registry.url=", registry),
        ("Produce and consume by HTTP: ", proxy),
        ("See it in a browser: ", console),
    ];
    lines.into_iter().filter_map(|(text, url)| Some(format!("{text}{}\n", url.as_ref()?))).collect()
}

/// Logs the addresses of the node.
pub fn log_addresses(addresses: &[(String, SocketAddr)], http: Option<SocketAddr>) {
    let places: Vec<String> = addresses.iter().map(|(name, address)| format!("{name}://{address}")).collect();
    tracing::info!("listening on {}", places.join(", "));
    if let Some(http) = http {
        tracing::info!("metrics on http://{http}/metrics, health on http://{http}/health/ready");
    }
}

/// The address by which a client on this machine reaches the broker.
fn client_address(address: SocketAddr) -> String {
    const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
    match LOCALHOST.contains(&address.ip()) || address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    }
}

/// The program as it was called, so that printed commands can be typed as they are.
pub fn program() -> String {
    let name = env::process::arguments().into_iter().next();
    quoted(&name.and_then(|name| name.into_string().ok()).unwrap_or_else(|| "ottla".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_called_so() {
        assert_eq!(client_address(([0, 0, 0, 0], 9092).into()), "localhost:9092");
        assert_eq!(client_address(([127, 0, 0, 1], 9092).into()), "localhost:9092");
        assert_eq!(client_address(([127, 0, 0, 2], 9092).into()), "127.0.0.2:9092");
    }
}
