//! Successful startups: the first commands of a new user, and an unchanged `server.properties` of Kafka.
use std::io::Write;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::Command;

use crate::harness::{
    Broker, NodeProcess, OutputCapture, QUIET, Signal, TestDir, address_after, ended, free_port, has_ipv6, http, ottla,
    run,
};
use crate::raw_client::{RawClient, produce};

const KAFKAS_OWN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node-config/tests/kafka/server.properties");

#[test]
fn ottla_alone_serves_both_loopbacks_and_its_banner_can_be_typed() {
    let home = TestDir::new("banner");
    let port = free_port();
    let listeners = format!("listeners=PLAINTEXT://localhost:{port}");
    let broker = Broker::start_with(&home, &["--override", &listeners, "--override", "ottla.http.listener="]);
    let banner = broker.err.wait_for(&format!("bootstrap.servers=localhost:{port}\n"));
    assert!(banner.contains(&format!("Ottla is ready on localhost:{port}. Data: ./ottla-data (kept).")), "{banner}");
    for ip in std::iter::once(Ipv4Addr::LOCALHOST.into()).chain(has_ipv6().then_some(Ipv6Addr::LOCALHOST.into())) {
        let mut wire = RawClient::connect(SocketAddr::new(ip, port));
        let topics = protocol::metadata_request::MetadataRequest::default();
        assert_eq!(wire.ask(&topics, 12).unwrap().brokers[0].port, i32::from(port));
    }

    let lines: Vec<&str> = banner.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let [produce, consume] = lines[..] else { panic!("two lines to type: {banner}") };
    run(typed(&home, produce)).with_code(0);
    // The command waits for more records until Ctrl-C.
    let mut consumer = typed(&home, &format!("exec {consume}")).spawn().unwrap();
    let read = OutputCapture::to(consumer.stdout.take().unwrap());
    read.wait_for("hello\n");
    assert!(consumer.try_wait().unwrap().is_none());
    rustix::process::kill_process(rustix::process::Pid::from_child(&consumer), Signal::INT).unwrap();
    ended(consumer);
    assert_eq!(read.text(), "hello\n");
    assert_eq!(run(typed(&home, &format!("{consume} -n 1"))).with_code(0).out, "hello\n");
    broker.stop(Signal::INT);
    assert_eq!(home.names(), ["ottla-data"]);
}

/// Builds a command that runs this line in a shell.
fn typed(home: &TestDir, line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", line]).current_dir(home.path()).stdin(std::process::Stdio::null());
    shell.envs(home.settings.variables());
    shell.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped());
    shell
}

#[test]
fn ephemeral_leaves_nothing_behind() {
    for signals in [&[Signal::TERM][..], &[Signal::INT], &[Signal::HUP], &[Signal::TERM, Signal::TERM]] {
        let home = TestDir::new("ephemeral");
        let arguments = [&["--ephemeral"], QUIET].concat();
        let broker = Broker::start_with(&home, &arguments);
        let mut wire = RawClient::connect(broker.address);
        wire.create_topic();
        wire.ask(&produce("hello"), 9).unwrap();
        let [name] = &home.names()[..] else { panic!("one directory while it runs: {:?}", home.names()) };
        assert!(broker.err.wait_for("bootstrap.servers").contains(name), "the banner says where it is");
        for signal in signals {
            broker.signal(*signal);
        }
        broker.ended();
        assert_eq!(home.names(), Vec::<String>::new(), "{signals:?}");
    }
}

#[test]
fn ephemeral_touches_no_directory_that_is_named_elsewhere() {
    let home = TestDir::new("ephemeral-named");
    std::fs::create_dir(home.join("mine")).unwrap();
    let arguments = [&["--ephemeral", "--override", "log.dirs=mine"], QUIET].concat();
    Broker::start_with(&home, &arguments).stop(Signal::TERM);
    assert_eq!(home.names(), ["mine"]);
    assert_eq!(std::fs::read_dir(home.join("mine")).unwrap().count(), 0);
}

#[test]
fn a_start_that_fails_leaves_no_ephemeral_directory() {
    let home = TestDir::new("ephemeral-fails");
    let taken = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let listeners = format!("listeners=PLAINTEXT://{}", taken.local_addr().unwrap());
    run(ottla(&home, &["--ephemeral", "--override", &listeners])).with_code(1);
    run(ottla(&home, &["--ephemeral", "--override", "num.partitions=none"])).with_code(2);
    assert_eq!(home.names(), Vec::<String>::new());
}

#[test]
fn kafkas_own_server_properties_starts() {
    let home = TestDir::new("properties");
    // Only the ports and the directory are changed, since a real Kafka may be using the defaults on this machine.
    let (port, controller) = (free_port(), free_port());
    let quorum = format!("controller.quorum.bootstrap.servers=localhost:{controller}");
    let listeners = format!("listeners=PLAINTEXT://:{port},CONTROLLER://:{controller}");
    let advertised = format!("advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}");
    let arguments = ["server", "--config", KAFKAS_OWN, "--strict"];
    let moved = ["log.dirs=ottla-data", "ottla.http.listener=127.0.0.1:0", &listeners, &advertised, &quorum];
    let overrides = moved.into_iter().flat_map(|setting| ["--override", setting]);
    let broker = Broker::start_with(&home, &arguments.into_iter().chain(overrides).collect::<Vec<_>>());
    let mut wire = RawClient::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    wire.create_topic();
    wire.ask(&produce("hello"), 9).unwrap();
    assert_eq!(wire.read_all(), ["hello"]);
    let said = broker.err.wait_for("metrics on http://");
    assert!(said.contains("listener PLAINTEXT binds all interfaces"), "{said}");
    assert!(!said.contains("Ottla is ready"), "the banner is for development: {said}");
    broker.stop(Signal::TERM);
}

#[test]
fn a_default_http_port_that_is_taken_is_only_a_warning() {
    let home = TestDir::new("http-taken");
    // If this bind fails, another process has the port, which serves the test just as well.
    let _taken = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 9644));
    let arguments = ["server", "--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "log.dirs=ottla-data"];
    let broker = Broker::start_with(&home, &arguments);
    broker.err.wait_for("the default address for HTTP is taken");
    broker.stop(Signal::TERM);
}

#[test]
fn health_and_metrics_are_served() {
    let home = TestDir::new("health");
    let listeners = "listeners=PLAINTEXT://127.0.0.1:0";
    let broker = Broker::start_with(&home, &["--override", listeners, "--override", "ottla.http.listener=127.0.0.1:0"]);
    let at = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    assert_eq!(http(at, "/health/live").0, 200);
    assert_eq!(http(at, "/health/ready").0, 200);
    assert_eq!(http(at, "/no/such/page").0, 404);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    wire.ask(&produce("hello"), 9).unwrap();
    let (status, metrics) = http(at, "/metrics");
    assert_eq!(status, 200);
    for line in ["kafka_topic_partitions{topic=\"letters\"} 1", "kafka_brokers 1"] {
        assert!(metrics.lines().any(|given| given == line), "{line}: {metrics}");
    }
    broker.stop(Signal::TERM);
}

#[test]
fn a_broker_outlives_whoever_read_its_log() {
    let home = TestDir::new("no-stderr");
    let mut command = ottla(&home, QUIET);
    let (read, write) = std::io::pipe().unwrap();
    command.stderr(write);
    let node = NodeProcess::spawn(command);
    let listened = crate::harness::OutputCapture::to_line(read, "listening on");
    let address = address_after(&listened, "listening on PLAINTEXT://");
    // The broker's stderr is closed now. Each invalid request frame makes it try to log a line.
    for _ in 0..3 {
        let mut hostile = std::net::TcpStream::connect(address).unwrap();
        hostile.write_all(&[0xff; 64]).unwrap();
        let _ = std::io::Read::read(&mut hostile, &mut [0]);
    }
    let mut wire = RawClient::connect(address);
    wire.create_topic();
    wire.ask(&produce("hello"), 9).unwrap();
    node.signal(Signal::TERM);
    node.ended().with_code(0);
    let broker = Broker::start(&home);
    assert_eq!(RawClient::connect(broker.address).read_all(), ["hello"]);
    broker.err.wait_for("started; nothing had to be recovered");
}

#[test]
fn version_and_help_read_well() {
    let home = TestDir::new("help");
    let version = run(ottla(&home, &["--version"])).with_code(0);
    assert_eq!(version.out, format!("ottla {}\n", env!("CARGO_PKG_VERSION")));
    let help = run(ottla(&home, &["--help"])).with_code(0);
    for part in ["Without a command: `ottla dev`", "server ", "topic ", "produce ", "consume ", "group ", "--ephemeral"]
    {
        assert!(help.out.contains(part), "{part}: {}", help.out);
    }
    for command in ["dev", "server", "topic", "produce", "consume", "group"] {
        let help = run(ottla(&home, &[command, "--help"])).with_code(0);
        assert!(help.out.contains(&format!("Usage: ottla {command}")), "{}", help.out);
    }
    let wrong = run(ottla(&home, &["prodcue", "letters"])).with_code(2);
    assert!(wrong.err.contains("'produce'"), "it says what was probably meant: {}", wrong.err);
    assert_eq!(home.names(), Vec::<String>::new());
}
