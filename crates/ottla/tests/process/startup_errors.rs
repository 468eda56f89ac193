//! Failed startups: each exits promptly, with an exit code and a line that names the fault and the remedy.
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;

use crate::harness::{Broker, ExitResult, QUIET, Signal, TestDir, ottla, reserve_nodes, run};
use crate::raw_client::{RawClient, produce};

/// Runs a startup that must fail with exit code 1 because of a directory or a port, and returns its last line.
#[track_caller]
fn refused(home: &TestDir, arguments: &[&str]) -> String {
    let ended = run(ottla(home, &[QUIET, arguments].concat())).with_code(1);
    reason(&ended)
}

#[track_caller]
fn reason(ended: &ExitResult) -> String {
    let reasons: Vec<&str> = ended.err.lines().filter(|line| line.starts_with("ottla: ")).collect();
    let [reason] = reasons[..] else { panic!("one line of reason: {}", ended.err) };
    assert_eq!(ended.err.lines().last(), Some(reason), "the reason comes last");
    reason.to_owned()
}

#[track_caller]
fn says(reason: &str, parts: &[&str]) {
    for part in parts {
        assert!(reason.contains(part), "{part:?} is not in: {reason}");
    }
}

#[test]
fn a_second_server_on_a_directory_is_refused() {
    reserve_nodes(2);
    let home = TestDir::new("second");
    let broker = Broker::start(&home);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    wire.ask(&produce("hello"), 9).unwrap();
    says(&refused(&home, &[]), &["./ottla-data", "used by another process", "stop that process", "log.dirs"]);
    // The first broker is not disturbed.
    wire.ask(&produce("again"), 9).unwrap();
    assert_eq!(wire.read_all(), ["hello", "again"]);
    broker.stop(Signal::TERM);
    let broker = Broker::start(&home);
    broker.err.wait_for("started; nothing had to be recovered");
}

#[test]
fn a_port_in_use_is_named() {
    let home = TestDir::new("port");
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let listeners = format!("listeners=PLAINTEXT://{address}");
    says(
        &refused(&home, &["--override", &listeners]),
        &[&format!("PLAINTEXT://{address}"), "in use", "stop it, or choose another port"],
    );
    let http = format!("ottla.http.listener={address}");
    says(&refused(&home, &["--override", &http]), &[&address, "in use", "ottla.http.listener"]);
    // Neither failed startup has left the log in need of recovery.
    Broker::start(&home).err.wait_for("started; nothing had to be recovered");
}

#[test]
fn an_address_of_another_machine_is_named() {
    let home = TestDir::new("address");
    // No machine has an address of 192.0.2.0/24 (RFC 5737).
    let reason = refused(&home, &["--override", "listeners=PLAINTEXT://192.0.2.1:19092"]);
    says(&reason, &["PLAINTEXT://192.0.2.1:19092", "listeners"]);
}

#[test]
fn a_file_in_place_of_the_directory_is_named() {
    let home = TestDir::new("file");
    std::fs::write(home.data(), "mine").unwrap();
    says(&refused(&home, &[]), &["./ottla-data", "ot a directory", "log.dirs"]);
    assert_eq!(std::fs::read_to_string(home.data()).unwrap(), "mine");
}

#[test]
fn a_directory_that_cannot_be_written_is_named() {
    let home = TestDir::new("readonly");
    // Root may write everywhere except in /proc.
    if rustix::process::geteuid().is_root() {
        says(&refused(&home, &["--override", "log.dirs=/proc/ottla"]), &["/proc/ottla", "log.dirs"]);
        return;
    }
    std::fs::create_dir(home.data()).unwrap();
    std::fs::set_permissions(home.data(), std::fs::Permissions::from_mode(0o500)).unwrap();
    says(&refused(&home, &[]), &["./ottla-data", "ermission denied", "log.dirs"]);
    std::fs::set_permissions(home.data(), std::fs::Permissions::from_mode(0o700)).unwrap();
}

#[test]
fn a_directory_of_a_newer_format_is_left_alone() {
    let home = TestDir::new("newer");
    Broker::start(&home).stop(Signal::TERM);
    let path = home.data().join("meta.properties");
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replace("ottla.format=2", "ottla.format=4")).unwrap();
    says(&refused(&home, &[]), &["ottla-data/meta.properties", "format 4", "reads formats up to 3", "newer"]);
    std::fs::write(&path, text).unwrap();
    Broker::start(&home).err.wait_for("started; nothing had to be recovered");
}

#[test]
fn a_directory_of_another_cluster_or_node_is_left_alone() {
    let home = TestDir::new("foreign");
    Broker::start(&home).stop(Signal::TERM);
    let reason = refused(&home, &["--override", "ottla.cluster.id=MkU3OEVBNTcwNTJENDM2Qg"]);
    says(&reason, &["ottla-data/meta.properties", "cluster.id", "MkU3OEVBNTcwNTJENDM2Qg", "log.dirs"]);
    let reason = refused(&home, &["--override", "node.id=7"]);
    says(&reason, &["ottla-data/meta.properties", "node.id 1", "7", "log.dirs"]);
    Broker::start(&home).err.wait_for("started; nothing had to be recovered");
}

#[test]
fn a_directory_of_kafkas_is_left_alone() {
    let home = TestDir::new("kafkas");
    std::fs::create_dir_all(home.data().join("letters-0")).unwrap();
    let meta = "#\nversion=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\ndirectory.id=dYX4nmfPQ9CnNFLtbTKK0g\n";
    std::fs::write(home.data().join("meta.properties"), meta).unwrap();
    says(&refused(&home, &[]), &["ottla-data/meta.properties", "Apache Kafka", "ottla.takeover=true", "log.dirs"]);
    assert_eq!(std::fs::read_to_string(home.data().join("meta.properties")).unwrap(), meta);
    // The directory is refused even if only the logs are left.
    std::fs::remove_file(home.data().join("meta.properties")).unwrap();
    std::fs::write(home.data().join("letters-0/00000000000000000000.log"), "").unwrap();
    says(&refused(&home, &[]), &["ottla-data", "letters-0", "Apache Kafka", "log.dirs"]);
    let left: Vec<_> = std::fs::read_dir(home.data()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["letters-0"], "Kafka would not start on a directory that has more in it");
}

#[test]
fn a_directory_that_has_lost_its_meta_properties_is_left_alone() {
    let home = TestDir::new("lost-properties");
    let broker = Broker::start(&home);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    wire.ask(&produce("hello"), 9).unwrap();
    broker.kill();
    for directory in ["ottla-data", "ottla-data/metadata"] {
        let (path, kept) = (home.join(directory).join("meta.properties"), home.join("kept"));
        std::fs::rename(&path, &kept).unwrap();
        says(&refused(&home, &[]), &[&format!("{directory} has been used by Ottla"), "put that file back"]);
        let verified = run(ottla(&home, &["log", "verify", "ottla-data"])).with_code(10);
        says(&verified.out, &[&format!("{directory}/meta.properties")]);
        std::fs::rename(&kept, &path).unwrap();
    }
    let broker = Broker::start(&home);
    assert_eq!(RawClient::connect(broker.address).read_all(), ["hello"]);
}

#[test]
fn a_log_directory_within_another_is_refused() {
    let home = TestDir::new("nested");
    let [line] = &misconfigured(&home, &["--override", "log.dirs=one,one/two"])[..] else { panic!("one line") };
    says(line, &["log.dirs", "one/two", "within one", "; "]);
}

/// Runs a startup that must fail with exit code 2 because of its configuration, and returns its line for each mistake.
#[track_caller]
fn misconfigured(home: &TestDir, arguments: &[&str]) -> Vec<String> {
    let ended = run(ottla(home, arguments)).with_code(2);
    assert_eq!(home.names().iter().filter(|name| *name != "server.properties").count(), 0, "nothing is made");
    ended.err.lines().map(str::to_owned).collect()
}

#[test]
fn every_wrong_value_is_named_with_its_line_rule_and_remedy() {
    let home = TestDir::new("values");
    let text = "node.id=1\nnum.partitions=many\n\nlog.segment.bytes=3\n";
    std::fs::write(home.join("server.properties"), text).unwrap();
    let lines = misconfigured(&home, &["server", "--config", "server.properties", "--override", "log.durability=soon"]);
    let [partitions, segment, durability] = &lines[..] else { panic!("three mistakes: {lines:?}") };
    says(partitions, &["num.partitions=many (server.properties, line 2)", "must be", "; "]);
    says(segment, &["log.segment.bytes=3 (server.properties, line 4)", "at least", "; "]);
    says(durability, &["log.durability=soon (--override)", "flush, relaxed", "; "]);
}

#[test]
fn a_variable_that_is_wrong_is_named() {
    let home = TestDir::new("variable");
    let mut command = ottla(&home, &[]);
    command.env("KAFKA_NUM_PARTITIONS", "many");
    says(&run(command).with_code(2).err, &["num.partitions=many", "KAFKA_NUM_PARTITIONS"]);
}

#[test]
fn an_override_without_a_value_and_a_missing_file_are_named() {
    let home = TestDir::new("arguments");
    let [line] = &misconfigured(&home, &["--override", "num.partitions"])[..] else { panic!("one line") };
    says(line, &["--override num.partitions", "=VALUE"]);
    let [line] = &misconfigured(&home, &["server", "--config", "missing.properties"])[..] else { panic!("one line") };
    says(line, &["missing.properties", "No such file"]);
}

#[test]
fn an_unknown_key_is_a_warning_and_with_strict_a_refusal() {
    let home = TestDir::new("unknown");
    let lines = misconfigured(&home, &["--strict", "--override", "num.partition=3"]);
    let [line] = &lines[..] else { panic!("one line: {lines:?}") };
    says(line, &["num.partition", "num.partitions"]);
    let broker = Broker::start_with(&home, &[QUIET, &["--override", "num.partition=3"]].concat());
    let warning = broker.err.wait_for("num.partitions");
    let warnings = warning.lines().filter(|line| line.contains("num.partition"));
    let warnings: Vec<&str> = warnings.collect();
    let [warning] = warnings[..] else { panic!("one warning: {warnings:?}") };
    says(warning, &["WARN", "num.partition"]);
    broker.stop(Signal::TERM);
}
