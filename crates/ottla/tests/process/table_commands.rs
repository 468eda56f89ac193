//! `ottla table`, the REST catalog and the metrics of tables, on a node whose store is a directory.
use serde_json::{Value, json};

use crate::harness::{Broker, ExitResult, Signal, TestDir, address_after, client, http, produce, run, until};

const PLAN: &str = "topics:
  - name: letters
    partitions: 1
    configs:
      ottla.table: raw
      ottla.table.commit.ms: 1h
      ottla.table.name: post.letters
      ottla.table.writers: 2
";

fn start(home: &TestDir) -> Broker {
    let keys =
        ["listeners=PLAINTEXT://127.0.0.1:0", "ottla.http.listener=127.0.0.1:0", "ottla.console.listener=127.0.0.1:0"];
    Broker::start_with(home, &keys.iter().flat_map(|key| ["--override", key]).collect::<Vec<&str>>())
}

fn command(home: &TestDir, broker: &Broker, line: &str) -> ExitResult {
    run(client(home, broker.address, &line.split(' ').collect::<Vec<_>>()))
}

fn json(home: &TestDir, broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&command(home, broker, &format!("{line} -o json")).with_code(0).out).unwrap()
}

#[test]
fn a_flushed_table_shows_in_the_commands_the_catalog_and_the_metrics() {
    let home = TestDir::new("table-flush");
    let broker = start(&home);
    let console = address_after(&broker.err.wait_for("console on http://"), "console on http://");
    let metrics = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    let catalog = |path: &str| {
        let (status, body) = http(console, &format!("/iceberg/v1/{path}"));
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    assert_eq!(json(&home, &broker, "table list"), json!([]));
    assert!(!http(metrics, "/metrics").1.contains("ottla_table_"));

    std::fs::write(home.join("cluster.yaml"), PLAN).unwrap();
    command(&home, &broker, "apply cluster.yaml --yes").with_code(0);
    command(&home, &broker, "plan cluster.yaml").with_code(0);
    produce(&home, broker.address, "a\nb\nc\n");
    assert_eq!(json(&home, &broker, "table flush letters")[0]["contents"]["rows"], 3);
    produce(&home, broker.address, "d\n");
    until("the table lags", || json(&home, &broker, "table describe letters")["lag_records"] == 1);
    let described = command(&home, &broker, "table describe letters").with_code(0).out;
    for part in ["waiting", &format!("ENDPOINT 'http://{console}/iceberg'"), r#"ottla."post"."letters""#, "spark-sql"] {
        assert!(described.contains(part), "{part}: {described}");
    }
    let scraped = http(metrics, "/metrics").1;
    for line in [r#"ottla_table_rows{topic="letters"} 3"#, r#"ottla_table_lag_records{topic="letters"} 1"#] {
        assert!(scraped.lines().any(|it| it == line), "{line}: {scraped}");
    }

    assert_eq!(catalog("namespaces"), (200, json!({ "namespaces": [["post"]] })));
    let (status, table) = catalog("namespaces/post/tables/letters");
    assert!(status == 200 && table["metadata"]["format-version"] == 2, "{table}");
    for (path, kind) in [
        ("namespaces/post/tables/parcels", "NoSuchTableException"),
        ("namespaces/post%1Fletters/tables/snapshots", "NoSuchTableException"),
        ("namespaces/kafka/tables", "NoSuchNamespaceException"),
    ] {
        let (status, body) = catalog(path);
        assert!(status == 404 && body["error"]["type"] == kind && body["error"]["code"] == 404, "{path}: {body}");
    }
    broker.stop(Signal::TERM);
}

#[test]
fn the_table_of_a_topic_that_was_created_again_stops_until_it_is_reset() {
    let home = TestDir::new("table-reset");
    let broker = start(&home);
    command(&home, &broker, "topic create letters -p 1").with_code(0);
    assert!(command(&home, &broker, "table describe letters").with_code(3).err.contains("ottla.table=schema"));
    command(&home, &broker, "config set topic letters ottla.table=raw ottla.table.commit.ms=1m").with_code(0);
    produce(&home, broker.address, "a\nb\n");
    command(&home, &broker, "table flush letters").with_code(0);
    broker.allow_error("a table has stopped");
    command(&home, &broker, "topic delete letters --yes").with_code(0);
    command(&home, &broker, "topic create letters -p 1 -c ottla.table=raw").with_code(0);
    produce(&home, broker.address, "c\n");
    assert!(command(&home, &broker, "table flush letters").with_code(1).err.contains("--continue"));
    assert_eq!(json(&home, &broker, "table list")[0]["state"], "stopped");
    until("the stopped table lags", || json(&home, &broker, "table list")[0]["lag_records"] == 1);
    command(&home, &broker, "table reset letters").with_code(2);
    command(&home, &broker, "table reset letters --continue").with_code(0);
    assert_eq!(json(&home, &broker, "table flush letters")[0]["contents"]["rows"], 3);
    broker.stop(Signal::TERM);
}
