//! `ottla topic verify` and the scrubber against a simulated cluster whose segment files are damaged.
use std::io::IoSlice;
use std::path::Path;

use env::{Disk, OpenOptions};
use serde_json::json;
use sim_cluster::fault_errors;

use super::cluster::{Cluster, User, with_brokers};
use crate::harness::row;

const AGREE: &str = "no damage, and the in-sync replicas agree";

fn first_segment(cluster: &Cluster, broker: i32, topic: &str) -> String {
    let mut paths = cluster.hosts[&broker].disk().files().into_iter().map(|(path, _)| path);
    paths.find(|path| path.contains(&format!("/{topic}-0.")) && path.ends_with(".log")).expect("it has a segment")
}

fn overwrite(cluster: &Cluster, broker: i32, topic: &str, at: u64, bytes: &[u8]) {
    let file = cluster.hosts[&broker].disk().open(first_segment(cluster, broker, topic).as_ref(), OpenOptions::WRITE);
    file.unwrap().write_all_at(&[IoSlice::new(bytes)], at).unwrap();
}

#[test]
fn verify_finds_damage_and_differences_and_says_what_it_could_not_read() {
    with_brokers(3, &[], async |cluster| {
        fault_errors::CORRUPTION.expect();
        cluster.fill("rotten", "-p 1 -r 3", 2048).await;
        cluster.fill("other", "-p 1 -r 3", 64).await;
        let user = User { has_terminal: true, ..User::default() };
        cluster.run_as(&user, "topic verify --all").await.expect(0, AGREE).expect(0, "2 partitions left");
        cluster.expect("topic verify missing", 3, "").await;

        overwrite(&cluster, 2, "rotten", 20_000, b"damage");
        let reports = cluster.expect("topic verify rotten -o json", 10, "records are damaged").await.json();
        assert_eq!(row(&reports, "broker", 2)["faulty_ranges"], json!([{"start": 1, "end": 2}]));
        assert_eq!(row(&reports, "broker", 2)["differences"], json!([]));
        assert_eq!(row(&reports, "broker", 1)["faulty_ranges"], json!([]));

        // A misdirected write has brought a valid batch of another log. In the first place it would count as damage.
        let disk = cluster.hosts[&3].disk();
        let foreign = disk.visible(first_segment(&cluster, 3, "rotten")).unwrap();
        let foreign = record::Batches::new(&foreign).nth(1).unwrap().unwrap();
        overwrite(&cluster, 3, "other", foreign.size_bytes() as u64, foreign.bytes());
        cluster.expect("topic verify other", 10, "differs from broker 3 at offsets 1 to 1").await;
        cluster.expect("cluster health", 10, "other-0 differs from that of broker 3 at offsets 1 to 1").await;

        // This is the remedy that health prints.
        let segment = first_segment(&cluster, 3, "other");
        cluster.stop(3).await;
        cluster.hosts[&3].disk().rename(Path::new(&segment).parent().unwrap(), Path::new("/saved")).unwrap();
        cluster.start([3]).await;
        cluster.sleep(30).await;
        cluster.expect("topic verify other --partition 0", 0, AGREE).await;
        assert!(!cluster.run("cluster health").await.out.contains("differs"));

        cluster.kill(3).await;
        cluster.expect("topic verify other --timeout 2s", 12, "in 2 replicas of 1 partition").await;
    });
}

#[test]
fn appends_and_deletions_raise_no_alarm() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("busy", "-p 1 -r 3 -c segment.bytes=1048576", 1536).await;
        let change = async {
            cluster.expect("bench produce busy -n 300 -s 1000 --batch-bytes 4000", 0, "").await;
            cluster.expect("topic trim busy --to 101 --yes", 0, "").await;
        };
        let verify = async {
            for _ in 0..5 {
                cluster.expect("topic verify busy", 0, AGREE).await;
            }
        };
        tokio::join!(change, verify);
        cluster.expect("topic verify busy", 0, AGREE).await;
    });
}

#[test]
fn the_scrubber_takes_damage_that_nobody_reads_to_health() {
    with_brokers(3, &[], async |cluster| {
        fault_errors::CORRUPTION.expect();
        cluster.fill("cold", "-p 1 -r 1", 64).await;
        let broker = cluster.replicas("cold").await[0][0].as_i64().unwrap() as i32;
        overwrite(&cluster, broker, "cold", 20_000, b"damage");
        cluster.sleep(30).await;
        cluster.expect("cluster health", 0, "healthy").await;

        cluster.expect(&format!("config set broker {broker} ottla.scrub.interval.ms=10000"), 0, "").await;
        cluster.sleep(10).await;
        cluster.expect("cluster health", 10, "cold").await;
    });
}

#[test]
fn verify_needs_read_on_the_topic_and_alter_on_the_cluster() {
    with_brokers(3, &[], async |cluster| {
        cluster.enable_acls().await;
        cluster.expect("topic create open secret -p 1 -r 3", 0, "").await;

        for (resource, operation, topic) in [("--topic secret", "read", "secret"), ("--cluster", "alter", "open")] {
            cluster.expect(&format!("topic verify {topic}"), 0, AGREE).await;
            cluster.expect(&format!("acl add --allow User:* --operation all {resource}"), 0, "").await;
            let deny = format!("acl add --deny User:* --operation {operation} {resource}");
            cluster.expect(&deny, 0, "").await;
            cluster.sleep(1).await;
            cluster.expect(&format!("topic verify {topic}"), 4, "this needs Alter on the cluster and Read").await;
        }
    });
}
