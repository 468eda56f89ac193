//! A node tells systemd when it is ready and when it stops.
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use crate::broker::{Broker, Signal, TIMEOUT, TestDir, ottla};

fn start(home: &TestDir, socket: &str) -> Broker {
    let mut command = ottla(home, &["dev", "--port", "0"]);
    command.env("NOTIFY_SOCKET", socket);
    Broker::spawn(command)
}

#[test]
fn the_service_manager_is_told_of_start_and_stop_at_an_abstract_socket() {
    let name = format!("ottla-test-{}", std::process::id());
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();
    let next = || {
        let mut message = [0; 64];
        let length = manager.recv(&mut message).unwrap();
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let home = TestDir::new("notify");
    let broker = start(&home, &format!("@{name}"));
    assert_eq!(next(), "READY=1");
    broker.stop(Signal::TERM);
    assert_eq!(next(), "STOPPING=1");
}

#[test]
fn a_missing_socket_of_the_service_manager_is_only_a_warning() {
    let home = TestDir::new("notify");
    let broker = start(&home, "./missing");
    broker.err.wait_for("NOTIFY_SOCKET");
    broker.stop(Signal::TERM);
}
