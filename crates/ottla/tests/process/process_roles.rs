//! A controller and a broker as processes of their own.
use crate::harness::{
    Broker, NodeProcess, Signal, TestDir, address_after, client, free_port, http, produce, reserve_nodes, run, server,
};

/// Builds the command of a node with the keys that brokers and controllers both need.
fn node(home: &TestDir, id: u8, role: &str, listener: &str, controller: u16) -> std::process::Command {
    let settings = [
        format!("node.id={id}"),
        format!("process.roles={role}"),
        format!("listeners={listener}"),
        format!("log.dirs=data-{id}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters=1@127.0.0.1:{controller}"),
        "ottla.http.listener=127.0.0.1:0".to_owned(),
    ];
    server(home, &settings)
}

#[test]
fn a_controller_without_a_broker_serves_one_beside_it() {
    reserve_nodes(2);
    let (home, port) = (TestDir::new("roles"), free_port());
    let listener = format!("CONTROLLER://127.0.0.1:{port}");
    let controller = NodeProcess::spawn(node(&home, 1, "controller", &listener, port));
    let health = address_after(&controller.err.wait_for("health on"), "metrics on http://");
    let (status, body) = http(health, "/health/ready");
    assert!(status == 200 && body.starts_with("ready"), "{status} {body}");
    assert!(http(health, "/metrics").1.contains("kafka_controller_kafkacontroller_activecontrollercount 1"));

    let broker = Broker::spawn(node(&home, 2, "broker", "PLAINTEXT://127.0.0.1:0", port));
    let ask = |arguments: &[&str]| client(&home, broker.address, arguments);
    produce(&home, broker.address, "hello\n");
    assert_eq!(run(ask(&["consume", "letters", "--offset", "start:end"])).with_code(0).out, "hello\n");
    let info = run(ask(&["cluster", "info", "-o", "json"])).with_code(0).out;
    assert!(info.contains("\"voters\":[1]") && info.contains("\"observers\":[2]"), "{info}");
    broker.stop(Signal::TERM);
    controller.stop(Signal::TERM);
}

#[test]
fn a_controller_only_node_has_no_client_listener() {
    let home = TestDir::new("roles");
    let refused = run(node(&home, 1, "controller", "PLAINTEXT://127.0.0.1:0", 1)).with_code(2);
    assert!(refused.err.contains("PLAINTEXT") && refused.err.contains("controller only"), "{}", refused.err);
}
