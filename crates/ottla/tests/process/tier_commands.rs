//! `ottla tier`, and what other commands and the metrics show of tiered storage, on a node whose store is a directory.
use serde_json::Value;

use crate::harness::{Broker, ExitResult, Signal, TestDir, address_after, client, http, produce, run, until};

const CREATE: &str = "topic create letters -p 1 -c remote.storage.enable=true -c local.retention.ms=1s";

fn start(home: &TestDir, more: &[&str]) -> Broker {
    let keys = [
        "listeners=PLAINTEXT://127.0.0.1:0",
        "log.retention.check.interval.ms=200",
        "ottla.http.listener=127.0.0.1:0",
        "ottla.tier.lag.max.ms=500",
        "ottla.tier.lease.ms=1000",
        "remote.log.manager.task.interval.ms=100",
    ];
    Broker::start_with(home, &keys.iter().chain(more).flat_map(|key| ["--override", key]).collect::<Vec<&str>>())
}

fn command(home: &TestDir, broker: &Broker, line: &str) -> ExitResult {
    run(client(home, broker.address, &line.split(' ').collect::<Vec<_>>()))
}

/// Repeats a command that changes nothing until it succeeds. `tier status` waits 3 s for the controller, which a
/// stalled disk can exceed.
fn output(home: &TestDir, broker: &Broker, line: &str) -> String {
    let mut out = String::new();
    until(line, || {
        let result = command(home, broker, line);
        eprint!("{}", result.err);
        out = result.out;
        result.status.success()
    });
    out
}

fn json(home: &TestDir, broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&output(home, broker, &format!("{line} -o json"))).unwrap()
}

#[test]
fn remote_records_show_in_status_describe_metrics_warnings_and_in_the_health_of_a_node_without_a_store() {
    let home = TestDir::new("tier-status");
    let broker = start(&home, &[]);
    command(&home, &broker, CREATE).with_code(0);
    produce(&home, broker.address, "a\nb\nc\n");
    let partition = || json(&home, &broker, "tier status letters")["partitions"][0].clone();
    until("the records have left the disk", || partition()["local_start"] == 3);
    let status = partition();
    let remote_bytes = status["remote_bytes"].as_u64().unwrap();
    assert!(remote_bytes > 0 && status["log_start"] == 0 && status["tiered_end"] == 3, "{status}");
    assert_eq!(json(&home, &broker, "topic describe letters")[0]["partitions"][0]["remote_bytes"], remote_bytes);
    let table = output(&home, &broker, "tier status");
    assert!(table.contains("file://") && table.contains("letters") && table.contains("BACKED_UP"), "{table}");
    assert!(table.contains("  yes     tiered"), "{table}");
    command(&home, &broker, "tier status missing").with_code(3);

    let metrics = http(address_after(&broker.err.wait_for("/health/ready"), "metrics on http://"), "/metrics").1;
    for line in [
        format!("kafka_server_brokertopicmetrics_remotelogsizebytes{{topic=\"letters\"}} {remote_bytes}"),
        format!("ottla_tier_partition_remote_bytes{{topic=\"letters\",partition=\"0\"}} {remote_bytes}"),
        "ottla_tier_lag_limit_seconds 0.5".to_owned(),
    ] {
        assert!(metrics.lines().any(|it| it == line), "{line}: {metrics}");
    }
    let off = "config set topic letters remote.storage.enable=false remote.log.delete.on.disable=true --dry-run";
    let warned = command(&home, &broker, off).with_code(0).err;
    assert!(warned.contains("That is now up to 3 records."), "{warned}");
    let resolved = command(&home, &broker, "tier resolve letters --keep bucket --yes").with_code(0).err;
    assert!(resolved.contains("no leader that was asked has a conflict"), "{resolved}");
    let bucket = json(&home, &broker, "tier status")["bucket"]["url"].as_str().unwrap().replace("file://", "");

    // The idle leader writes no head, and finds the damage with its next upload. After a restart, the election would wait.
    for topic in std::fs::read_dir(format!("{bucket}/topics")).unwrap() {
        let head = topic.unwrap().path().join("0/head");
        if std::fs::read(&head).is_ok_and(|bytes| bytes.windows(7).any(|name| name == b"letters")) {
            std::fs::write(head, "damaged").unwrap();
        }
    }
    produce(&home, broker.address, "d\n");
    until("health names the remedy", || {
        command(&home, &broker, "cluster health -o json").out.contains("--rebuild-head")
    });
    command(&home, &broker, "tier resolve letters").with_code(2);
    // The command is refused while the node has no permit.
    let rebuild = || command(&home, &broker, "tier resolve letters --rebuild-head --yes").err;
    until("the head is rebuilt", || rebuild().contains("letters/0: The head is intact."));
    until("the leader has the records again", || {
        let status = partition();
        status["log_start"] == 0 && status["tiered_end"] == 4 && status["remote_bytes"].as_u64() > Some(remote_bytes)
    });
    broker.stop(Signal::TERM);

    let broker = start(&home, &["ottla.tier.url="]);
    until("health names the records that cannot be read", || {
        command(&home, &broker, "cluster health -o json").out.contains("Older records of letters-0")
    });
    let metrics = http(address_after(&broker.err.wait_for("/health/ready"), "metrics on http://"), "/metrics").1;
    assert!(!metrics.contains("ottla_tier_") && !metrics.contains("_remotecopy"), "{metrics}");
    broker.stop(Signal::TERM);
}

#[test]
fn only_a_confirmed_claim_takes_a_bucket_whose_owner_is_lost() {
    let home = TestDir::new("tier-claim");
    let broker = start(&home, &[]);
    broker.allow_error("This cluster does not own the bucket");
    let bucket = || json(&home, &broker, "tier status")["bucket"].clone();
    until("the cluster owns the bucket", || bucket()["is_owner"] == true);
    let owner = format!("{}/owner", bucket()["url"].as_str().unwrap().strip_prefix("file://").unwrap());
    // The controller may be replacing its token at the moment of a removal.
    until("the cluster has found the loss", || {
        drop(std::fs::remove_file(&owner));
        bucket()["needs_claim"] == true
    });
    until("health names the remedy", || command(&home, &broker, "cluster health -o json").out.contains("tier claim"));
    assert!(command(&home, &broker, "tier claim").with_code(2).err.contains("add --yes"));
    let preview = json(&home, &broker, "tier claim --dry-run");
    assert!(preview["warnings"][0].as_str().unwrap().contains("has no owner"), "{preview}");
    assert_eq!(bucket()["needs_claim"], true);
    command(&home, &broker, "tier claim --yes").with_code(0);
    until("the cluster owns the bucket again", || bucket()["is_owner"] == true);
    assert_eq!(bucket()["generation"], 2);
    broker.stop(Signal::TERM);
}
