//! Resolves a host name and connects to one of its addresses, even if some of them are unreachable.
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use env::{Connection, Env};

use crate::address::Address;
use crate::call_error::{CallError, ConnectFailure};
use crate::happy_eyeballs::first_success;

/// The client tries one address of a host for this long before it also tries the next.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(500);
/// The interval at which a new connection attempt starts beside one that hangs. The kernel backs off its SYN
/// retransmissions, and the host may have a new address by now.
const RESTART_INTERVAL: Duration = Duration::from_secs(2);

/// Connects to the first address of the host that accepts. `timeout` limits the lookup, and then the setup of the connection,
/// which includes TLS and SASL if `env` has them.
pub async fn reach(env: &Env, address: &Address, timeout: Duration) -> Result<Connection, CallError> {
    reach_within(env, address, timeout, timeout).await
}

pub(crate) async fn reach_within(
    env: &Env,
    address: &Address,
    lookup_timeout: Duration,
    setup_timeout: Duration,
) -> Result<Connection, CallError> {
    let after = |time| env.clock.sleep_until(env.clock.now() + time);
    let timed_out = |kind, what: &str, time: Duration| {
        Err(CallError::Connect {
            address: address.clone(),
            reason: format!("{what} within {} ms", time.as_millis()),
            kind,
        })
    };
    let sockets = tokio::select! { biased;
        sockets = look_up(env, address) => sockets?,
        () = after(lookup_timeout) => {
            return timed_out(ConnectFailure::Lookup, "no response from DNS", lookup_timeout);
        }
    };
    let restarts = async {
        after(RESTART_INTERVAL).await;
        loop {
            tokio::select! { biased;
                outcome = async { connect(env, address, look_up(env, address).await?).await } => return outcome,
                () = after(RESTART_INTERVAL) => {}
            }
        }
    };
    tokio::select! { biased;
        outcome = Box::pin(connect(env, address, sockets)) => outcome,
        () = after(setup_timeout) => timed_out(ConnectFailure::Timeout, "no response", setup_timeout),
        outcome = Box::pin(restarts) => outcome,
    }
}

async fn look_up(env: &Env, address: &Address) -> Result<Vec<SocketAddr>, CallError> {
    let reason = match env.net.resolve(&address.host, address.port).await {
        Ok(sockets) if sockets.is_empty() => "the name has no address".to_owned(),
        Ok(sockets) => return Ok(sockets),
        Err(error) => error.to_string(),
    };
    Err(CallError::Connect { address: address.clone(), reason, kind: ConnectFailure::Lookup })
}

async fn connect(env: &Env, address: &Address, sockets: Vec<SocketAddr>) -> Result<Connection, CallError> {
    let attempts: Vec<_> = sockets.into_iter().map(|socket| env.net.connect_to_host(&address.host, socket)).collect();
    first_success(&*env.clock, NEXT_ADDRESS_AFTER, attempts).await.map_err(|errors| {
        // Prefer the error from an address that responded, since it is the most informative.
        let error = errors.iter().max_by_key(|error| has_responded(error)).expect("the host has an address");
        let kind = match kind_of(error) {
            ConnectFailure::Refused if errors.iter().any(|other| other.kind() != error.kind()) => {
                ConnectFailure::Network
            }
            kind => kind,
        };
        CallError::Connect { address: address.clone(), reason: error.to_string(), kind }
    })
}

fn has_responded(error: &io::Error) -> bool {
    matches!(kind_of(error), ConnectFailure::Authentication | ConnectFailure::Handshake)
}

fn kind_of(error: &io::Error) -> ConnectFailure {
    use io::ErrorKind::*;
    match error.kind() {
        ConnectionRefused => ConnectFailure::Refused,
        Unsupported if error.raw_os_error().is_none() => ConnectFailure::Declined,
        // An EACCES or EPERM from the kernel means that a local firewall blocks the connection, not that SASL failed.
        PermissionDenied if error.raw_os_error().is_none() => ConnectFailure::Authentication,
        BrokenPipe | ConnectionAborted | ConnectionReset | InvalidData | UnexpectedEof => ConnectFailure::Handshake,
        _ => ConnectFailure::Network,
    }
}
