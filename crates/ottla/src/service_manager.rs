//! Tells systemd when a service of `Type=notify` starts, is ready and stops, by the protocol of sd_notify(3).
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// A service manager that does not read its socket must not stall the node for longer.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// `systemctl status` shows this text until the node is ready.
pub fn notify_starting() {
    notify("STATUS=The node recovers its logs, or waits for its cluster. Its log says for which nodes.");
}

pub fn notify_ready() {
    notify("READY=1\nSTATUS=");
}

pub fn notify_stopping() {
    notify("STOPPING=1");
}

fn notify(state: &str) {
    let variable = env::process::variables().into_iter().find(|(name, _)| name == "NOTIFY_SOCKET");
    if let Some((_, socket)) = variable.filter(|(_, socket)| !socket.is_empty())
        && let Err(error) = send(&socket, state)
    {
        tracing::warn!(%error, socket, "the service manager could not be told {state:?}; see the variable NOTIFY_SOCKET");
    }
}

fn send(name: &str, state: &str) -> io::Result<()> {
    let address = match name.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}
