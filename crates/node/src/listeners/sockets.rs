//! Binds the sockets of the configured listeners, and computes the endpoints to advertise.
use std::net::SocketAddr;

use env::{Env, ListenOptions, Listener};
use node_config::{Config, Endpoint, HttpListener};

use crate::start_error::StartError;

/// Bound sockets, each with the name of its listener.
pub(crate) type Listeners = Vec<(String, Box<dyn Listener>)>;

pub(crate) fn addresses(listeners: &Listeners) -> Vec<(String, SocketAddr)> {
    listeners.iter().map(|(name, listener)| (name.clone(), listener.local_address())).collect()
}

/// Binds each listener to every address of its host name, and starts accepting connections immediately.
pub async fn listen(env: &Env, config: &Config, all: &[node_config::Listener]) -> Result<Listeners, StartError> {
    let mut listeners = bind(env, config, all).await?;
    open(&mut listeners)?;
    Ok(listeners)
}

/// Lets bound sockets accept connections.
pub fn open(listeners: &mut Listeners) -> Result<(), StartError> {
    listeners.iter_mut().try_for_each(|(name, listener)| {
        listener.open().map_err(|error| cannot_listen(&format!("{name}://{}", listener.local_address()), &error))
    })
}

fn cannot_listen(listener: &str, error: &std::io::Error) -> StartError {
    let remedy = match error.kind() {
        std::io::ErrorKind::AddrInUse => "another program uses this port; stop it, or choose another port",
        std::io::ErrorKind::PermissionDenied => "this port is reserved; choose one above 1023",
        _ => "see listeners",
    };
    StartError(format!("cannot listen on {listener}: {error}; {remedy}"))
}

/// Binds each listener to every address of its host name. The sockets refuse connections until [`open`] is called, so
/// that clients try another broker instead of waiting for this one.
pub async fn bind(env: &Env, config: &Config, all: &[node_config::Listener]) -> Result<Listeners, StartError> {
    let mut listeners = Vec::new();
    let listening = ListenOptions {
        backlog: config.network.backlog,
        receive_buffer_bytes: config.network.receive_buffer_bytes,
        send_buffer_bytes: config.network.send_buffer_bytes,
        is_deferred: true,
    };
    for wanted in all {
        let shown = format!("{}://{}:{}", wanted.name, wanted.host.as_deref().unwrap_or(""), wanted.port);
        let failed = |error: std::io::Error| cannot_listen(&shown, &error);
        let addresses = match &wanted.host {
            Some(host) if host == "localhost" => loopback(env, wanted.port),
            Some(host) => env.net.resolve(host, wanted.port).await.map_err(failed)?,
            None => vec![every_interface(env, wanted.port)],
        };
        let mut elsewhere = None;
        let before = listeners.len();
        for address in addresses {
            match env.net.listen(address, listening) {
                Ok(listener) => listeners.push((wanted.name.clone(), listener)),
                // A host name may also resolve to addresses of other hosts.
                Err(error) if error.kind() == std::io::ErrorKind::AddrNotAvailable => elsewhere = Some(error),
                Err(error) => return Err(failed(error)),
            }
        }
        if let Some(error) = elsewhere.filter(|_| listeners.len() == before) {
            return Err(failed(error));
        }
    }
    Ok(listeners)
}

/// Binds the HTTP listener of the config `key`. Returns `None` if its default address is taken, and warns that the node
/// then serves `nothing`.
pub async fn listen_for_http(
    env: &Env,
    wanted: &HttpListener,
    key: &str,
    nothing: &str,
    is_deferred: bool,
) -> Result<Option<Box<dyn Listener>>, StartError> {
    let failed = |error: std::io::Error| {
        let place = format!("{}:{}", wanted.host, wanted.port);
        StartError(format!("cannot listen on {place} for HTTP: {error}; see {key} (empty: no HTTP)"))
    };
    let addresses = env.net.resolve(&wanted.host, wanted.port).await.map_err(failed)?;
    let address = addresses.first().ok_or_else(|| StartError(format!("{} has no address", wanted.host)))?;
    match env.net.listen(*address, ListenOptions { is_deferred, ..ListenOptions::with_backlog(1024) }) {
        Err(error) if wanted.is_default => {
            warn_about_taken_default(*address, &error, key, nothing);
            Ok(None)
        }
        listener => listener.map(Some).map_err(failed),
    }
}

pub fn warn_about_taken_default(address: SocketAddr, error: &std::io::Error, key: &str, nothing: &str) {
    tracing::warn!(%address, %error, "the default address for HTTP is taken, so this node serves {nothing}; set {key}");
}

/// The addresses of `localhost`, including IPv6 if the host has it: Node.js tries [::1] first, other clients 127.0.0.1.
/// Port 0 is bound only once, since each socket would get a different port.
fn loopback(env: &Env, port: u16) -> Vec<SocketAddr> {
    let v4 = SocketAddr::from((std::net::Ipv4Addr::LOCALHOST, port));
    let v6 = SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, port));
    let has_v6 =
        env.net.listen(SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, 0)), ListenOptions::with_backlog(1)).is_ok();
    if has_v6 && port != 0 { vec![v4, v6] } else { vec![v4] }
}

/// The IPv6 wildcard address, which accepts IPv4 too, or the IPv4 wildcard on a host without IPv6.
fn every_interface(env: &Env, port: u16) -> SocketAddr {
    let v6 = SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, 0));
    match env.net.listen(v6, ListenOptions::with_backlog(1)) {
        Ok(_) => SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, port)),
        Err(_) => SocketAddr::from((std::net::Ipv4Addr::UNSPECIFIED, port)),
    }
}

/// The endpoints to advertise. `all` are the configured listeners, and `listeners` their bound sockets.
pub fn advertised(
    endpoints: &[Endpoint],
    all: &[node_config::Listener],
    listeners: &[(String, Box<dyn Listener>)],
) -> Vec<metadata::Endpoint> {
    let bound_port = |name: &str| {
        let bound = listeners.iter().find(|(bound, _)| bound == name);
        bound.map_or(0, |(_, listener)| listener.local_address().port())
    };
    let protocol = |name: &str| all.iter().find(|listener| listener.name == name).map_or(0, |one| one.protocol.code());
    let endpoint = |endpoint: &Endpoint| metadata::Endpoint {
        listener: endpoint.name.clone(),
        host: endpoint.host.clone().unwrap_or_else(env::process::host_name),
        port: if endpoint.port == 0 { bound_port(&endpoint.name) } else { endpoint.port },
        security_protocol: protocol(&endpoint.name),
    };
    endpoints.iter().map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use env::{BoxFuture, Connection, Net};

    use super::*;

    /// A network that resolves the name `both` to a local address and to an unassigned one (RFC 5737).
    struct TwoAddresses(Arc<dyn Net>);

    impl Net for TwoAddresses {
        fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
            self.0.listen(address, wanted)
        }

        fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
            self.0.connect(address)
        }

        fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
            let addresses: &[[u8; 4]] =
                if host == "both" { &[[192, 0, 2, 1], [127, 0, 0, 1]] } else { &[[192, 0, 2, 1]] };
            let addresses = addresses.iter().map(|ip| SocketAddr::from((*ip, port))).collect();
            Box::pin(std::future::ready(Ok(addresses)))
        }
    }

    #[test]
    fn a_name_is_listened_on_where_it_is_this_machine_s() {
        let runtime = env::real::Runtime::new(1).unwrap();
        let real = runtime.env();
        let env = Env { net: Arc::new(TwoAddresses(real.net.clone())), ..real };
        let config = Config::for_tests("data", 0);
        let at = |host: &str| node_config::Listener { host: Some(host.to_owned()), ..config.listeners[0].clone() };
        let listeners = runtime.block_on(listen(&env, &config, &[at("both")])).ok().unwrap();
        let [(_, listener)] = &listeners[..] else { panic!("one address is ours: {}", listeners.len()) };
        assert_eq!(listener.local_address().ip(), std::net::Ipv4Addr::LOCALHOST);
        assert!(runtime.block_on(listen(&env, &config, &[at("elsewhere")])).is_err());
    }
}
