//! `ottla doctor` names each fault of a connection. The faults are those of real brokers, or of small servers in the test.
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use env::net::{ListenOptions, Listener};
use env::real::Runtime;
use serde_json::Value;

use crate::harness::{
    Broker, ExitResult, Signal, TestDir, address_after, client, free_port, member, reserve_nodes, run, server, until,
};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/tests/stores");
/// The empty label makes the lookup fail without a query to any name server.
const UNKNOWN_HOST: &str = "no-such..invalid";

/// Runs the command with these client properties, which are separated by spaces.
fn doctor(bootstrap: impl ToString, properties: &str, arguments: &[&str]) -> ExitResult {
    let home = TestDir::new("doctor-client");
    std::fs::write(home.join("client"), properties.replace(' ', "\n").replace("STORES", STORES)).unwrap();
    run(client(&home, bootstrap, &[&["doctor", "--command-config", "client"], arguments].concat()))
}

/// Checks the exit code, that there is only this problem, and that its message or remedy has `text`.
#[track_caller]
fn expect(result: ExitResult, code: i32, problem: &str, text: &str) {
    let out = result.with_code(code).out;
    let report: Value = serde_json::from_str(&out).unwrap();
    let steps = report["addresses"].as_array().unwrap().iter().flat_map(|address| address["steps"].as_array().unwrap());
    let failed: Vec<&Value> = steps.filter(|step| !step["problem"].is_null()).collect();
    let [step] = failed[..] else { panic!("{out}") };
    assert!(report["ok"] == false && step["problem"] == problem && step["remedy"].is_string(), "{out}");
    assert!(format!("{} {}", step["message"], step["remedy"]).contains(text), "{out}");
}

#[track_caller]
fn diagnoses(bootstrap: impl ToString, properties: &str, code: i32, problem: &str, text: &str) {
    expect(doctor(bootstrap, properties, &["-o", "json"]), code, problem, text);
}

fn start(home: &TestDir, first_listener: &str, settings: &[&str]) -> Broker {
    let defaults = ["log.dirs=data", "ottla.http.listener=", "ottla.console.listener="];
    let settings: Vec<String> = defaults.iter().chain(settings).map(|it| it.replace("STORES", STORES)).collect();
    Broker::spawn_with(server(home, &settings), first_listener)
}

fn listener_of(broker: &Broker, name: &str) -> SocketAddr {
    let prefix = format!("{name}://");
    address_after(broker.err.wait_for("listening on").lines().rfind(|it| it.contains("listening on")).unwrap(), &prefix)
}

/// Starts a server that hands each connection to `serve`, until the process ends.
fn mock(serve: impl Fn(TcpStream) + Copy + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || serve(stream));
        }
    });
    address
}

fn socket(runtime: &Runtime, options: ListenOptions) -> Box<dyn Listener> {
    runtime.env().net.listen(([127, 0, 0, 1], 0).into(), options).unwrap()
}

#[test]
fn a_name_or_a_port_that_leads_nowhere_is_named() {
    diagnoses(format!("{UNKNOWN_HOST}:9092"), "", 5, "unknown_name", UNKNOWN_HOST);

    let runtime = Runtime::new(1).unwrap();
    let closed = socket(&runtime, ListenOptions { is_deferred: true, ..ListenOptions::with_backlog(1) });
    diagnoses(closed.local_address(), "", 5, "connection_refused", "start the broker");

    // The kernel drops the packets of new connections while a listener's backlog is full.
    let full = socket(&runtime, ListenOptions::with_backlog(1));
    let connect = || TcpStream::connect_timeout(&full.local_address(), Duration::from_millis(300)).ok();
    let _waiting: Vec<TcpStream> = std::iter::from_fn(connect).take(100).collect();
    expect(doctor(full.local_address(), "", &["-o", "json", "--timeout", "300ms"]), 5, "timeout", "firewall");
}

#[test]
fn a_server_that_is_no_broker_is_named() {
    let greets = mock(|mut stream| {
        let _ = stream.write_all(b"SSH-2.0-Test\r\n");
        let _ = stream.read_to_end(&mut Vec::new());
    });
    diagnoses(greets, "", 5, "not_kafka", "SSH-");
    let closes = mock(drop);
    diagnoses(closes, "", 5, "connection_closed", "no broker behind it");
    diagnoses(closes, "security.protocol=SSL ssl.ca.location=STORES/authority.pem", 5, "tls_handshake", "disconnected");
    let silent = mock(|mut stream| drop(stream.read_to_end(&mut Vec::new())));
    expect(doctor(silent, "", &["-o", "json", "--timeout", "1s"]), 5, "no_response", "within 1000 ms");
    // This HTTP server responds to nothing but HTTP.
    let strict = mock(|mut stream| {
        let mut request = [0; 1024];
        if stream.read(&mut request).is_ok() && request.starts_with(b"HEAD") {
            let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n");
        }
    });
    diagnoses(strict, "", 5, "http_port", "HTTP");
}

#[test]
fn the_other_ports_of_a_node_are_named() {
    let (home, controller) = (TestDir::new("doctor-ports"), free_port());
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:0,HIDDEN://127.0.0.1:0,CONTROLLER://127.0.0.1:{controller}");
    let voters = format!("controller.quorum.voters=1@localhost:{controller}");
    let settings = [
        &*listeners,
        "advertised.listeners=PLAINTEXT://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,HIDDEN:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "controller.listener.names=CONTROLLER",
        &*voters,
        "ottla.http.listener=127.0.0.1:0",
    ];
    let broker = start(&home, "PLAINTEXT", &settings);
    let http = address_after(&broker.err.wait_for("metrics on http://"), "metrics on http://");
    let tls = "security.protocol=SSL ssl.ca.location=STORES/authority.pem";
    diagnoses(http, "", 5, "http_port", "9092");
    diagnoses(http, tls, 5, "http_port", "9092");
    diagnoses(format!("127.0.0.1:{controller}"), "", 5, "controller_port", "listener for clients");
    diagnoses(listener_of(&broker, "HIDDEN"), "", 10, "no_brokers", "advertised.listeners");
    diagnoses(broker.address, tls, 5, "tls_unexpected", "security.protocol=PLAINTEXT");
    let sasl = "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=a sasl.password=b";
    diagnoses(broker.address, sasl, 5, "sasl_unexpected", "security.protocol=PLAINTEXT");
}

#[test]
fn each_fault_of_tls_and_sasl_is_named() {
    let home = TestDir::new("doctor-secured");
    let settings = [
        "listeners=SASL://127.0.0.1:0,MUTUAL://127.0.0.1:0,ELSEWHERE://127.0.0.1:0,EXPIRED://127.0.0.1:0,NODES://127.0.0.1:0",
        "listener.security.protocol.map=SASL:SASL_SSL,MUTUAL:SSL,ELSEWHERE:SSL,EXPIRED:SSL,NODES:PLAINTEXT",
        "inter.broker.listener.name=NODES",
        "ssl.keystore.type=PEM",
        "ssl.keystore.location=STORES/server.pem",
        "ssl.truststore.type=PEM",
        "ssl.truststore.location=STORES/authority.pem",
        "listener.name.mutual.ssl.client.auth=required",
        "listener.name.elsewhere.ssl.keystore.location=STORES/other-host.pem",
        "listener.name.expired.ssl.keystore.location=STORES/version-1-expired.pem",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_alice=\"right-secret\";",
    ];
    let broker = start(&home, "SASL", &settings);
    broker.allow_error("the certificate CN=gone");
    let (sasl, mutual) = (broker.address, listener_of(&broker, "MUTUAL"));
    let tls = "security.protocol=SSL ssl.ca.location=STORES/authority.pem";
    let trusting = |ca: &str| format!("{tls} ssl.ca.location=STORES/{ca}.pem");
    let presenting = |name: &str| format!("{tls} ssl.keystore.type=PEM ssl.keystore.location=STORES/{name}.pem");
    let login = |mechanism: &str, password: &str| {
        format!(
            "{tls} security.protocol=SASL_SSL sasl.mechanism={mechanism} sasl.username=alice sasl.password={password}"
        )
    };

    diagnoses(sasl, "", 5, "tls_missing", "security.protocol=SSL");
    diagnoses(sasl, &trusting("stranger"), 5, "untrusted_certificate", "not signed by a trusted CA");
    diagnoses(listener_of(&broker, "ELSEWHERE"), tls, 5, "wrong_host_name", "is for other.example, not for 127.0.0.1");
    diagnoses(listener_of(&broker, "EXPIRED"), &trusting("version-1-expired"), 5, "expired_certificate", "has expired");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let properties = format!("{tls} ssl.enabled.protocols={version}");
        diagnoses(mutual, &properties, 4, "client_certificate_missing", "ssl.keystore.location");
    }
    diagnoses(mutual, &presenting("foreign"), 4, "client_certificate_refused", "truststore");
    doctor(mutual, &presenting("client"), &[]).with_code(0);

    diagnoses(sasl, tls, 4, "sasl_missing", "PLAIN, SCRAM-SHA-512");
    diagnoses(sasl, &login("SCRAM-SHA-256", "right-secret"), 4, "wrong_mechanism", "PLAIN, SCRAM-SHA-512");
    diagnoses(sasl, &login("PLAIN", "wrong-secret"), 4, "credentials_refused", "the user alice (PLAIN)");
    let good = doctor(sasl, &login("PLAIN", "right-secret"), &[]).with_code(0);
    let steps: Vec<&str> =
        good.out.lines().filter_map(|it| it.strip_prefix("  ok")?.split_whitespace().next()).collect();
    assert_eq!(steps, ["port", "tls", "protocol", "sasl", "metadata", "identity"], "{}", good.out);
    let bad = doctor(sasl, &login("PLAIN", "wrong-secret"), &[]).with_code(4);
    assert!(bad.out.contains("FAILED  sasl") && bad.out.contains("remedy"), "{}", bad.out);
    assert!(![good.out, good.err, bad.out, bad.err].concat().contains("-secret"));
}

#[test]
fn an_advertised_address_that_leads_nowhere_or_to_another_cluster_is_named() {
    reserve_nodes(2);
    let (home, other_home) = (TestDir::new("doctor-advertised"), TestDir::new("doctor-other"));
    let other = start(&other_home, "PLAINTEXT", &["listeners=PLAINTEXT://127.0.0.1:0"]);
    let runtime = Runtime::new(1).unwrap();
    let closed = socket(&runtime, ListenOptions { is_deferred: true, ..ListenOptions::with_backlog(1) });
    let advertised = format!(
        "advertised.listeners=GOOD://127.0.0.1:0,NAMELESS://{UNKNOWN_HOST}:9092,CLOSED://{},STRANGE://{}",
        closed.local_address(),
        other.address
    );
    let settings = [
        "listeners=GOOD://127.0.0.1:0,NAMELESS://127.0.0.1:0,CLOSED://127.0.0.1:0,STRANGE://127.0.0.1:0",
        "listener.security.protocol.map=GOOD:PLAINTEXT,NAMELESS:PLAINTEXT,CLOSED:PLAINTEXT,STRANGE:PLAINTEXT",
        "inter.broker.listener.name=GOOD",
        &*advertised,
    ];
    let broker = start(&home, "GOOD", &settings);
    diagnoses(listener_of(&broker, "NAMELESS"), "", 10, "unknown_name", "advertised.listeners");
    diagnoses(listener_of(&broker, "CLOSED"), "", 10, "connection_refused", "advertised.listeners");
    diagnoses(listener_of(&broker, "STRANGE"), "", 10, "other_cluster", "another cluster");
    diagnoses(format!("{},{}", broker.address, other.address), "", 10, "other_cluster", "bootstrap servers");
    diagnoses(format!("{},{}", closed.local_address(), broker.address), "", 10, "connection_refused", "start");
}

/// Relays a connection to `target`, and makes the broker seem to lack version 5 of ApiVersions, as Kafka 4.3 does.
fn relay_as_older_broker(mut client: TcpStream, target: SocketAddr) -> std::io::Result<()> {
    let mut broker = TcpStream::connect(target)?;
    let (mut requests, mut to_broker) = (client.try_clone()?, broker.try_clone()?);
    std::thread::spawn(move || std::io::copy(&mut requests, &mut to_broker));
    loop {
        let mut size = [0; 4];
        broker.read_exact(&mut size)?;
        let mut response = vec![0; u32::from_be_bytes(size) as usize];
        broker.read_exact(&mut response)?;
        if let Some(at) = response.windows(6).position(|api| api == [0, 18, 0, 0, 0, 5]) {
            response[at + 5] = 4;
        }
        client.write_all(&[&size[..], &response].concat())?;
    }
}

#[test]
fn an_advertised_address_that_leads_to_another_broker_is_named() {
    reserve_nodes(2);
    let (home, controller, port) = (TestDir::new("doctor-two"), free_port(), free_port());
    let target = SocketAddr::from(([127, 0, 0, 1], port));
    let older = mock(move |client| drop(relay_as_older_broker(client, target)));
    let start = |id: u8, roles: &str, listeners: &str, advertised: SocketAddr| {
        let mut settings = member(id, controller, controller);
        settings.extend([
            format!("process.roles={roles}"),
            format!("listeners=PLAINTEXT://127.0.0.1:0,{listeners}"),
            format!("advertised.listeners=PLAINTEXT://127.0.0.1:0,OUTSIDE://{advertised}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned(),
            "ottla.http.listener=".to_owned(),
            "ottla.console.listener=".to_owned(),
        ]);
        Broker::spawn(server(&home, &settings))
    };
    let first =
        start(1, "broker,controller", &format!("OUTSIDE://{target},CONTROLLER://127.0.0.1:{controller}"), target);
    for (id, address_of_first) in [(2, target), (3, older)] {
        let second = start(id, "broker", "OUTSIDE://127.0.0.1:0", address_of_first);
        until("the first broker lists only itself and the second", || {
            let ExitResult { status, out, .. } = doctor(first.address, "", &[]);
            status.success() && out.contains("has 2 running brokers") && out.contains(&format!("broker {id} responds"))
        });
        diagnoses(target, "", 10, "other_broker", &format!("not to broker {id}"));
        second.stop(Signal::TERM);
    }
}
