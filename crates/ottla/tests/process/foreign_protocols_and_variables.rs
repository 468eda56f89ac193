//! Clients that do not speak Kafka's protocol, and environment variables that are meant for other programs.
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::harness::{Broker, QUIET, Signal, TestDir, address_after, http, http_accepting, ottla};

#[test]
fn a_client_of_another_protocol_is_logged_once_with_that_protocol() {
    let home = TestDir::new("strangers");
    let broker = Broker::start(&home);
    let say = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(broker.address).unwrap();
        stream.write_all(bytes).unwrap();
        // The broker closes the connection, perhaps with a reset.
        let _ = stream.read(&mut [0; 1]);
    };
    for _ in 0..20 {
        say(b"GET /metrics HTTP/1.1\r\nHost: ottla\r\n\r\n");
    }
    broker.err.wait_for("the client speaks HTTP");
    let ended = broker.stop(Signal::TERM);
    let told: Vec<&str> = ended.err.lines().filter(|line| line.contains("127.0.0.1")).collect();
    assert_eq!(told.iter().filter(|line| line.contains("WARN")).count(), 1, "{told:?}");
    assert!(!ended.err.contains("socket.request.max.bytes"), "{}", ended.err);
}

#[test]
fn variables_of_kubernetes_services_are_no_settings() {
    let home = TestDir::new("services");
    let mut command = ottla(&home, &[QUIET, &["--strict"]].concat());
    for (name, value) in [
        ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
        ("KAFKA_SERVICE_HOST", "10.0.0.1"),
        ("KAFKA_UI_PORT", "tcp://10.0.0.2:80"),
        ("KAFKA_UI_PORT_80_TCP", "tcp://10.0.0.2:80"),
        ("KAFKA_UI_PORT_80_TCP_ADDR", "10.0.0.2"),
        ("KAFKA_UI_PORT_80_TCP_PORT", "80"),
        ("KAFKA_UI_PORT_80_TCP_PROTO", "tcp"),
        ("KAFKA_UI_SERVICE_HOST", "10.0.0.2"),
        ("KAFKA_UI_SERVICE_PORT", "80"),
        ("KAFKA_UI_SERVICE_PORT_HTTP", "80"),
    ] {
        command.env(name, value);
    }
    let ended = Broker::spawn(command).stop(Signal::TERM);
    assert!(!ended.err.contains("WARN"), "{}", ended.err);
}

#[test]
fn metrics_require_the_http_credentials() {
    let home = TestDir::new("http-login");
    let with_http = ["--override", "ottla.http.listener=127.0.0.1:0", "--override", "ottla.http.login=ops:s3cret"];
    let broker = Broker::start_with(&home, &[QUIET, &with_http].concat());
    let address = address_after(&broker.err.wait_for("metrics on http://"), "metrics on http://");
    assert_eq!(http(address, "/health/ready").0, 200, "whoever watches the process needs no login");
    let with =
        |login: &str| http_accepting(address, "/metrics", &format!("*/*\r\nAuthorization: Basic {login}")).status;
    assert_eq!((http(address, "/metrics").0, with("b3BzOndyb25n")), (401, 401), "ops:wrong");
    assert_eq!(with("b3BzOnMzY3JldA=="), 200, "ops:s3cret");
    let ended = broker.stop(Signal::TERM);
    assert!(!ended.err.contains("s3cret"), "{}", ended.err);
}
