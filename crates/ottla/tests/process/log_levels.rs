//! The logger `server` sets the level of the crates `network`, `broker-services` and `handlers`, at startup and
//! at runtime.
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::harness::{Broker, QUIET, Signal, TestDir, client, ottla, run};

#[test]
fn the_logger_server_sets_the_level_of_the_network_crate() {
    let home = TestDir::new("log-levels");
    let mut command = ottla(&home, QUIET);
    command.env("OTTLA_LOG", "info,server=error");
    let broker = Broker::spawn(command);
    let send = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(broker.address).unwrap();
        stream.write_all(bytes).unwrap();
        // The broker closes the connection, perhaps with a reset.
        let _ = stream.read(&mut [0; 1]);
    };
    // A request with an unknown API key is logged at INFO, and a client of another protocol at WARN.
    send(b"\0\0\0\x0a\x7f\xff\0\0\0\0\0\x01\xff\xff");
    let set = |levels: &[&str]| {
        run(client(&home, broker.address, &[&["config", "set", "broker-logger", "1"], levels].concat())).with_code(0)
    };
    set(&["root=ERROR", "server=WARN"]);
    send(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03");
    let log = broker.err.wait_for("speaks TLS");
    assert_eq!(log.matches("connection closed").count(), 1, "{log}");
    set(&["root=INFO"]);
    broker.stop(Signal::TERM);
}
