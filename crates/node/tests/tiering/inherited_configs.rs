//! Tests that a restore or a claim deletes nothing which the bucket's last owner would have kept.
use metadata::Resource;
use node::cluster_restore::{RestoreOptions, RestorePlan};
use node_config::Profile;
use private_api::admin_messages::{Operation, Request, Response};
use record::BatchBuilder;

use super::fixture::*;
use super::incomplete_copies::{admin, health, lose_all, start_restored};
use super::restores::{committed, restore};

const MONTH_MS: i64 = 30 * 24 * 3_600_000;
const KEYS: &str = "ottla.tier.lag.max.ms=2000 offsets.retention.check.interval.ms=1000";

async fn write_old(cluster: &BucketCluster, topic: &str) {
    for _ in 0..4 {
        cluster.produce(topic, cluster.with_record(topic, BatchBuilder::default(), cluster.now_ms() - MONTH_MS)).await;
    }
    cluster.sleep(30.0).await;
}

pub(super) fn set_files(cluster: &mut BucketCluster, ids: &[i32], keys: &str) {
    for id in ids {
        cluster.node_keys.insert(*id, keys.split_whitespace().map(str::to_owned).collect());
    }
}

fn default_of(cluster: &BucketCluster, key: &str) -> Option<String> {
    cluster.image().configs.value(&Resource::BrokerDefault, key).map(str::to_owned)
}

async fn restart_without_owner_and_with_short_retention(cluster: &mut BucketCluster) {
    cluster.stop(1).await;
    cluster.kill_process(1).await;
    cluster.store.lose(cluster.store.keys().iter().find(|key| key.ends_with("/owner")).unwrap());
    cluster.keys.push("log.retention.hours=1".to_owned());
    cluster.start([1]).await.unwrap();
    cluster.sleep(10.0).await;
}

#[test]
fn the_defaults_of_the_lost_files_hold_until_the_new_files_have_them_or_the_operator_changes_them() {
    const OLD: &str = "log.retention.hours=-1 log.cleanup.policy=compact ottla.tier.delete.delay.ms=999000000";
    with_bucket(0, KEYS, |mut cluster| async move {
        set_files(&mut cluster, &[1, 2, 3], OLD);
        cluster.start(1..=3).await.unwrap();
        cluster.create(TOPIC, &[2, 3, 1], &format!("{REMOTE} cleanup.policy=delete")).await;
        cluster.create("table", &[2, 3, 1], "").await;
        cluster.write("table", 2).await;
        cluster.commit(3).await;
        write_old(&cluster, TOPIC).await;
        lose_all(&mut cluster).await;

        // Only the restoring node has the old file, and the others outvote it.
        set_files(&mut cluster, &[2, 3], "");
        cluster.keys.push("offsets.retention.minutes=1".to_owned());
        let plan = restore(&cluster, 1, RestoreOptions::default()).await;
        assert_eq!(Vec::from_iter(plan.configs.iter().map(|it| it.key)), ["offsets.retention.minutes"]);
        start_restored(&mut cluster, 3).await;
        cluster.sleep(90.0).await;
        cluster.assert_reads(cluster.leader(TOPIC), 0..4).await;
        assert_eq!((cluster.log(2, "table").ends().log_end.0, committed(&cluster).await), (2, 3));
        assert_eq!(cluster.tier(2).delete_delay_ms(), 999_000_000);
        assert_eq!(default_of(&cluster, "log.retention.bytes"), None);
        assert!(health(&cluster, 2).await.contains("`ottla config unset broker default log.retention.ms`"));

        cluster.configure("log.retention.ms=1000").await;
        cluster.until_it_is(4, |it| it.offsets(2)[0]).await;
        set_files(&mut cluster, &[2, 3], OLD);
        for id in [2, 3] {
            cluster.stop(id).await;
            cluster.kill_process(id).await;
            cluster.start([id]).await.unwrap();
        }
        cluster.until_it_is(None, |it| default_of(it, "log.cleanup.policy")).await;
        assert_eq!(default_of(&cluster, "log.retention.ms").as_deref(), Some("1000"));
    });
}

#[test]
fn metadata_that_is_older_than_the_records_keeps_them() {
    for is_chosen in [false, true] {
        with_bucket(1, KEYS, move |mut cluster| async move {
            cluster.create(TOPIC, &[1], "").await;
            cluster.sleep(30.0).await;
            let (at_ms, old_keys) = (cluster.now_ms(), cluster.store.keys());
            cluster.sleep(1.0).await;
            cluster.configure(&format!("{TIERED} retention.ms=-1")).await;
            cluster.create("later", &[1], "cleanup.policy=compact").await;
            write_old(&cluster, "later").await;
            write_old(&cluster, TOPIC).await;
            lose_all(&mut cluster).await;

            let newer =
                cluster.store.keys().into_iter().filter(|key| key.contains("/metadata/") && !old_keys.contains(key));
            newer.filter(|_| !is_chosen).for_each(|key| assert!(cluster.store.lose(&key)));
            let plan =
                restore(&cluster, 1, RestoreOptions { at_ms: is_chosen.then_some(at_ms), ..Default::default() }).await;
            assert_eq!((plan.lost_backup.is_none(), plan.strays.len()), (is_chosen, usize::from(is_chosen)));
            start_restored(&mut cluster, 1).await;
            cluster.sleep(30.0).await;
            cluster.assert_reads(1, 0..4).await;
            assert!(is_chosen || cluster.log(1, "later").ends().log_end.0 == 4);
        });
    }
}

#[test]
fn the_plan_says_what_has_expired_since_the_loss_and_the_operator_can_keep_it() {
    with_bucket(1, KEYS, |mut cluster| async move {
        cluster.create(TOPIC, &[1], &format!("{TIERED} retention.ms={}", MONTH_MS + 600_000)).await;
        write_old(&cluster, TOPIC).await;
        lose_all(&mut cluster).await;

        let retained_start = |plan: RestorePlan| plan.topics[0].stored[0].retained_start.0;
        assert_eq!(retained_start(restore(&cluster, 1, RestoreOptions::default()).await), 0);
        cluster.sleep(600.0).await;
        assert_eq!(retained_start(restore(&cluster, 1, RestoreOptions::default()).await), 4);
        assert_eq!(
            retained_start(restore(&cluster, 1, RestoreOptions { keeps_expired: true, ..Default::default() }).await),
            0
        );
        start_restored(&mut cluster, 1).await;
        cluster.sleep(30.0).await;
        cluster.assert_reads(1, 0..4).await;
    });
}

#[test]
fn a_claim_keeps_what_the_files_and_the_topic_configs_of_the_last_owner_have_kept() {
    with_bucket(1, &format!("{KEYS} log.retention.hours=-1"), |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        cluster.create(TOPIC, &[1], REMOTE).await;
        write_old(&cluster, TOPIC).await;
        restart_without_owner_and_with_short_retention(&mut cluster).await;
        cluster.configure("retention.bytes=1").await;

        let preview = format!("{:?}", admin(&cluster, 1, Request::Preview(Operation::ClaimBucket)).await);
        assert!(
            preview.contains(&format!("log.retention.ms=-1 of all brokers, retention.bytes=-1 of {TOPIC}.")),
            "{preview}"
        );
        admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
        cluster.until_owner().await;
        cluster.sleep(30.0).await;
        cluster.assert_reads(1, 0..4).await;
    });
}

#[test]
fn under_strimzi_neither_a_claim_nor_a_restore_relies_on_a_default_that_the_operator_would_remove() {
    const REMEDY: &str = "spec.kafka.config: log.retention.ms: -1.";
    with_bucket(0, &format!("{KEYS} log.retention.hours=-1"), |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        cluster.profile = Profile::Strimzi;
        cluster.start([1]).await.unwrap();
        cluster.until_owner().await;
        cluster.create(TOPIC, &[1], REMOTE).await;
        write_old(&cluster, TOPIC).await;

        restart_without_owner_and_with_short_retention(&mut cluster).await;
        let response = admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
        assert!(matches!(&response, Response::Refused { reasons, .. } if reasons[0].ends_with(REMEDY)), "{response:?}");

        lose_all(&mut cluster).await;
        let (env, options) = (cluster.launch(1).new_process(), RestoreOptions::default());
        let refusal = RestorePlan::make(&env, &cluster.config(1), &options).await.err().unwrap();
        assert!(refusal.0.ends_with(REMEDY), "{refusal}");

        cluster.keys.push("log.retention.ms=-1".to_owned());
        restore(&cluster, 1, options).await;
        start_restored(&mut cluster, 1).await;
        cluster.assert_reads(1, 0..4).await;
    });
}

#[test]
fn an_empty_disk_is_told_to_restore_and_its_claim_leaves_that_possible() {
    let keys = "ottla.cluster.id=MkU3OEVBNTcwNTJENDM2Qg ottla.tier.delete.delay.ms=0";
    with_bucket(1, keys, |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        cluster.create_remote(&[1]).await;
        cluster.sleep(30.0).await;
        let at_ms = Some(cluster.now_ms());
        lose_all(&mut cluster).await;
        cluster.start([1]).await.unwrap();
        cluster.sleep(10.0).await;
        let said = health(&cluster, 1).await;
        assert!(said.contains("ottla cluster restore") && !said.contains("claim"), "{said}");

        assert!(matches!(admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await, Response::Accepted(_)));
        cluster.sleep(300.0).await;
        lose_all(&mut cluster).await;
        restore(&cluster, 1, RestoreOptions { at_ms, ..Default::default() }).await;
        start_restored(&mut cluster, 1).await;
        cluster.assert_reads(1, 0..9).await;
    });
}

#[test]
fn a_claim_neither_compacts_nor_stops_tiering_a_topic_that_only_the_last_owner_has_compacted() {
    for tiering in ["", TIERED] {
        with_bucket(1, KEYS, move |cluster| async move {
            sim_cluster::expect_errors(&["does not own the bucket"]);
            cluster.create(TOPIC, &[1], "cleanup.policy=compact").await;
            cluster.write(TOPIC, 1).await;
            cluster.sleep(30.0).await;
            cluster.store.lose(cluster.store.keys().iter().find(|key| key.ends_with("/owner")).unwrap());
            cluster.until_it_is(true, |it| it.image().operations.bucket_ownership().loss.is_some()).await;
            cluster.configure(&format!("cleanup.policy=delete {tiering}")).await;
            cluster.write(TOPIC, 9).await;

            let preview = format!("{:?}", admin(&cluster, 1, Request::Preview(Operation::ClaimBucket)).await);
            admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
            cluster.sleep(90.0).await;
            cluster.assert_reads(1, 0..10).await;
            assert_eq!(cluster.log(1, TOPIC).is_tiered(), tiering == TIERED);
            for text in ["first sets: retention.ms=-1 of letters.", "before the claim: letters."] {
                assert!(preview.contains(text), "{preview}");
            }
        });
    }
}
