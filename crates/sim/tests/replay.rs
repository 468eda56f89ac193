//! A seed must determine the whole run: the same trace, byte for byte, in any process.
use std::process::Command;

fn trace(command: &str, seed: &str, options: &[&str]) -> Vec<u8> {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
    sim.args([command, seed, "--trace"]).args(options).output().expect("the simulator runs").stdout
}

fn assert_repeats(command: &str, options: &[&str]) {
    let (one, other) = (trace(command, "7", options), trace(command, "7", options));
    let lines = one.iter().filter(|byte| **byte == b'\n').count();
    assert!(lines > 10_000, "a trace of {lines} lines");
    if one != other {
        let pairs = one.split(|byte| *byte == b'\n').zip(other.split(|byte| *byte == b'\n'));
        let (line, (left, right)) = pairs.enumerate().find(|(_, (left, right))| left != right).expect("they differ");
        panic!("line {line}:\n{}\n{}", String::from_utf8_lossy(left), String::from_utf8_lossy(right));
    }
    assert!(trace(command, "8", options) != one, "two seeds have one history");
}

#[test]
fn one_seed_in_two_processes_gives_the_same_trace() {
    assert_repeats("seed", &["--acknowledged", "400"]);
}

#[test]
fn a_seed_of_a_cluster_gives_the_same_trace() {
    assert_repeats("cluster", &["--strikes", "1"]);
}

#[test]
fn a_seed_with_an_operator_gives_the_same_trace() {
    assert_repeats("operator", &[]);
}

#[test]
fn a_seed_with_the_schema_registry_gives_the_same_trace() {
    assert_repeats("cluster", &["--strikes", "1", "--failovers", "--registry"]);
}

#[test]
fn a_seed_with_moves_gives_the_same_trace() {
    assert_repeats("balancing-seed", &["--scenario", "pinned-partitions"]);
}

#[test]
fn a_seed_with_tiering_and_tables_gives_the_same_trace() {
    assert_repeats("tiering-seed", &["--tables", "--incidents", "1"]);
}

#[test]
fn a_seed_with_a_mistake_gives_the_same_trace() {
    assert_repeats("mistakes-seed", &["--incidents", "1", "--then", "early-restore", "--calm"]);
}

#[test]
fn a_seed_with_a_link_gives_the_same_trace() {
    assert_repeats(
        "links-seed",
        &["--transitions", "1", "--only", "failover", "--features", "--calm", "--shape", "plain"],
    );
}

#[test]
fn a_seed_with_groups_acls_and_quotas_gives_the_same_trace() {
    let features = "acls,classic-groups,consumer-groups,quotas";
    assert_repeats(
        "features-seed",
        &["--only", features, "--timers", "short", "--faults", "pause", "--shape", "plain"],
    );
}
