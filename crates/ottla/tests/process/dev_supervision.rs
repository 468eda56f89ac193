//! `ottla dev` as another program starts it: on free ports, with a line of JSON when it is ready, until its stdin closes.
use std::collections::BTreeSet;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::harness::{NodeProcess, TestDir, address_after, client, has_stopped, http, ottla, produce, run};

/// A process that has printed its line.
struct Dev {
    process: NodeProcess,
    ready: Value,
}

impl Dev {
    fn start(home: &TestDir, arguments: &[&str]) -> Dev {
        let mut command = ottla(home, &["dev", "--ready-json", "--stop-with-stdin"]);
        command.args(arguments).stdin(Stdio::piped());
        let mut process = NodeProcess::spawn(command);
        process.err.wait_for("Ottla is ready");

        let ready: Value = serde_json::from_str(&process.out.wait_for("\n")).unwrap();
        let brokers = ready["brokers"].as_array().unwrap().len();
        if brokers > 1 {
            process.add_broker_logs(Path::new(text(&ready["data"])), brokers);
        }
        Dev { process, ready }
    }

    /// Closes stdin, and returns the log.
    fn stop(mut self) -> String {
        drop(self.process.stdin.take());
        let ended = self.process.ended().with_code(0);
        assert_eq!(ended.out.lines().count(), 1, "stdout has nothing but the line");
        ended.err
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no string"))
}

fn host(url: &Value) -> SocketAddr {
    address_after(text(url), "http://")
}

fn serves_on_free_ports_until_stdin_closes(count: usize) {
    let home = TestDir::new("supervised");
    let mut dev = Dev::start(&home, &["--ephemeral", "--port", "0", "--brokers", &count.to_string()]);
    let ready = dev.ready.clone();
    let brokers = ready["brokers"].as_array().unwrap();
    let addresses: Vec<&str> = brokers.iter().map(|broker| text(&broker["address"])).collect();
    let mut ports = BTreeSet::new();
    for (index, broker) in brokers.iter().enumerate() {
        // Nothing is retried here, since the line promises that all listeners accept connections.
        ports.insert(TcpStream::connect(addresses[index]).unwrap().peer_addr().unwrap().port());
        assert_eq!(http(host(&broker["http"]), "/metrics").0, 200);
        assert_eq!(http(host(&broker["console"]), "/api/v1/session").0, 200);
        assert_eq!(http(host(&broker["registry"]), "/schemas/types").0, 200);
        assert_eq!(http(host(&broker["proxy"]), "/topics").0, 200);
        ports.extend(["http", "console", "registry", "proxy"].map(|key| host(&broker[key]).port()));
        assert_eq!(broker["id"], index + 1);
        assert_eq!(broker["pid"] == dev.process.pid(), count == 1);
    }
    assert_eq!(ports.len(), 5 * count, "{ready}");
    assert!(ports.is_disjoint(&[8081, 8082, 9092, 9644, 9680].into()), "{ready}");
    assert_eq!(ready["bootstrap_servers"], addresses.join(","));
    for key in ["console", "registry", "proxy"] {
        assert_eq!(ready[key], brokers[0][key]);
    }
    assert!(Path::new(text(&ready["data"])).is_dir());

    dev.process.stdin.as_mut().unwrap().write_all(b"Input does not stop it.\n").unwrap();
    let bootstrap = text(&ready["bootstrap_servers"]);
    produce(&home, bootstrap, "hello\n");
    let output = |arguments: &[&str]| run(client(&home, bootstrap, arguments)).with_code(0).out;
    assert_eq!(output(&["consume", "letters", "--offset", "start:end"]), "hello\n");
    assert!(output(&["cluster", "info", "-o", "json"]).contains(&ready["cluster_id"].to_string()));
    dev.stop();
    assert_eq!(home.names(), Vec::<String>::new());
}

#[test]
fn one_broker_serves_on_free_ports_until_stdin_closes() {
    serves_on_free_ports_until_stdin_closes(1);
}

#[test]
fn three_brokers_serve_on_free_ports_until_stdin_closes() {
    serves_on_free_ports_until_stdin_closes(3);
}

#[test]
fn kept_data_is_found_again_on_other_free_ports() {
    for brokers in ["1", "3"] {
        let home = TestDir::new("supervised");
        let arguments = ["--port", "0", "--brokers", brokers, "--override", "ottla.console.listener="];
        let first = Dev::start(&home, &arguments);
        assert_eq!(first.ready["console"], Value::Null);
        assert_eq!(http(host(&first.ready["registry"]), "/schemas/types").0, 200);
        assert!(Path::new(text(&first.ready["data"])).is_absolute());
        produce(&home, text(&first.ready["bootstrap_servers"]), "kept\n");
        first.stop();
        let second = Dev::start(&home, &arguments);
        let consume = ["consume", "letters", "--offset", "start:end"];
        assert_eq!(run(client(&home, text(&second.ready["bootstrap_servers"]), &consume)).with_code(0).out, "kept\n");
        second.stop();
    }
}

#[test]
fn a_stdin_that_is_closed_from_the_start_leaves_nothing_behind() {
    for brokers in ["1", "3"] {
        let home = TestDir::new("supervised");
        run(ottla(&home, &["dev", "--ephemeral", "--port", "0", "--stop-with-stdin", "--brokers", brokers]))
            .with_code(0);
        assert_eq!(home.names(), Vec::<String>::new());
    }
}

#[test]
fn the_ports_follow_from_the_first_and_a_taken_console_port_is_replaced() {
    // These ports are below the ephemeral range, and those of other tests.
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let first = 12_000 + (std::process::id() % 4_000) as u16;
    let port = (first..18_000).find(|port| [0, 552, 588].iter().all(|offset| is_free(port + offset))).unwrap();
    for is_taken in [false, true] {
        let _taken = is_taken.then(|| TcpListener::bind(("127.0.0.1", port + 588)).unwrap());
        let home = TestDir::new("supervised");
        let dev = Dev::start(&home, &["--ephemeral", "--port", &port.to_string()]);
        assert_eq!(dev.ready["bootstrap_servers"], format!("localhost:{port}"));
        assert_eq!(host(&dev.ready["brokers"][0]["http"]).port(), port + 552);
        assert_eq!(host(&dev.ready["console"]).port() != port + 588, is_taken);
        assert!(has_stopped(&dev.stop()));
    }
}

#[test]
fn a_port_outside_of_the_range_is_refused() {
    let home = TestDir::new("supervised");
    for port in ["80", "60001", "65536", "any"] {
        assert!(run(ottla(&home, &["dev", "--port", port])).with_code(2).err.contains("or 0 for free ports"));
    }
}

#[test]
fn ephemeral_data_in_tmp_is_no_reason_for_a_warning() {
    let home = TestDir::new("supervised");
    let mut command = ottla(&home, &["dev", "--ephemeral", "--port", "0", "--stop-with-stdin"]);
    command.env("TMPDIR", "/tmp");
    let log = run(command).with_code(0).err;
    assert!(log.contains("Data: /tmp/ottla-") && !log.contains("log.dirs is in"), "{log}");
}
