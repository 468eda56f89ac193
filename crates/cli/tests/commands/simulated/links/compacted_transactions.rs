//! Tests a transaction that is open on a mirror while its source ends it, and compacts its records and its marker.
use client::producer::Producer;

use super::sites::with_sites;
use super::unverified_mirrors::{EAGER_COMPACTION, QUICK_CLEANER};
use crate::simulated::cluster::Cluster;

/// Leaves the paused mirror with these batches of a transaction, which is open.
async fn pause_in_transaction(source: &Cluster, standby: &Cluster, words: &str) -> Producer {
    source.ok(&format!("topic create prices -p 1 {EAGER_COMPACTION}")).await;
    source.write("prices", 0, "first=1").await;
    standby.create_link().await;

    let producer = source.begin_transaction("prices", words).await;
    source.sleep(2).await;
    standby.ok("link pause dr").await;
    producer
}

/// Forces compaction as operators do, and restores the config before the link can read it.
async fn purge_markers(source: &Cluster) {
    source.ok("config set topic prices delete.retention.ms=1 --yes").await;
    for _ in 0..6 {
        source.sleep(1).await;
        source.write("prices", 0, "z=tick").await;
    }
    source.ok("config set topic prices delete.retention.ms=86400000 --yes").await;
}

/// Returns the committed values of the mirror after it has caught up.
async fn resume(standby: &Cluster) -> Vec<String> {
    standby.ok("link resume dr").await;
    standby.catch_up().await;

    let records = standby.records("prices").await;
    records.split(' ').map(|record| record.rsplit(':').next().unwrap().to_owned()).filter(|it| it != "tick").collect()
}

#[test]
fn an_aborted_transaction_whose_marker_is_gone_is_not_committed_by_the_next_one() {
    with_sites(3, &QUICK_CLEANER, async |source, standby| {
        let producer = pause_in_transaction(&source, &standby, "a=aborted b=aborted").await;
        producer.abort_transaction().await.unwrap();
        source.begin_transaction("prices", "a=retried").await.commit_transaction().await.unwrap();
        purge_markers(&source).await;

        assert_eq!(resume(&standby).await, ["1", "retried"]);
        standby.expect("link verify dr --deep", 0, "no difference was found").await;
    });
}

#[test]
fn a_transaction_of_which_the_source_keeps_a_later_record_is_committed_behind_a_gap() {
    with_sites(3, &QUICK_CLEANER, async |source, standby| {
        let mut producer = pause_in_transaction(&source, &standby, "a=tick z=tick b=kept").await;
        source.write("prices", 0, "z=tick").await;
        producer.commit_transaction().await.unwrap();
        source.write("prices", 0, "a=2").await;
        purge_markers(&source).await;

        assert_eq!(resume(&standby).await, ["1", "kept", "2"]);
        standby.expect("link verify dr --deep", 0, "no difference was found").await;
    });
}

#[test]
fn a_committed_transaction_that_was_overwritten_does_not_stop_the_mirror() {
    with_sites(3, &QUICK_CLEANER, async |source, standby| {
        let mut producer = pause_in_transaction(&source, &standby, "a=old").await;
        producer.commit_transaction().await.unwrap();
        source.begin_transaction("prices", "a=new").await.commit_transaction().await.unwrap();
        purge_markers(&source).await;

        assert_eq!(resume(&standby).await, ["1", "new"]);
        standby.expect("link verify dr --deep", 0, "no difference was found").await;
    });
}
