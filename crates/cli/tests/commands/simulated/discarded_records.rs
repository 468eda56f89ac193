//! Makes mistakes on topics that go on existing, and undoes them. Three brokers run with the default timers.
use std::sync::mpsc;
use std::time::Duration;

use serde_json::json;
use tier::simulated_store::{Faults, SimulatedStore};

use super::cluster::{Cluster, User, with_brokers};

const TIERED: &str = "-c remote.storage.enable=true -c retention.ms=30d";
const SWITCH_OFF: &str = "config set topic orders remote.storage.enable=false remote.log.delete.on.disable=true";
const COMPACTED: &str = "-c cleanup.policy=compact";

/// Creates the topic `orders`, of which the bucket has nothing yet.
async fn start(cluster: &Cluster, configs: &str) -> SimulatedStore {
    let store = cluster.add_store().await;
    cluster.start(1..=3).await;
    cluster.expect(&format!("topic create orders -p 2 -r 3 {configs}"), 0, "").await;
    write(cluster).await;
    cluster.sleep(30).await;
    store
}

async fn write(cluster: &Cluster) {
    cluster.expect("bench produce orders -n 40 -s 100 --keys 40 --batch-bytes 600", 0, "").await;
}

async fn records(cluster: &Cluster, topic: &str) -> Vec<String> {
    let read = cluster.expect(&format!("consume {topic} --exit --format %p/%o/%T/%V,"), 0, "").await;
    let mut records: Vec<String> = read.out.split_terminator(',').map(str::to_owned).collect();
    records.sort();
    records
}

async fn until_empty(cluster: &Cluster) {
    while !records(cluster, "orders").await.is_empty() {
        cluster.sleep(20).await;
        assert!(cluster.world.now().0 < 1_000_000_000_000, "the records stay");
    }
}

async fn assert_listed(cluster: &Cluster, state: &str) {
    cluster.expect("topic restore", 0, state).await;
    let listed = cluster.json("topic restore").await;
    assert_eq!((&listed[0]["topic"], &listed[0]["state"]), (&json!("orders"), &json!(state)), "{listed}");
}

/// Each broker must have the records after a crash, when it leads.
async fn assert_lasts(cluster: &Cluster, expected: &[String]) {
    for id in 1..=3 {
        cluster.kill(id).await;
        cluster.start([id]).await;
        cluster.sleep(35).await;
        assert_eq!(records(cluster, "orders").await, expected, "after the crash of broker {id}");
    }
    assert_eq!(cluster.json("topic restore").await, json!([]));
    cluster.expect("cluster health", 0, "").await;
}

#[test]
fn a_trim_is_undone_under_a_new_name_and_under_the_same_while_a_replica_is_down() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        let all = records(&cluster, "orders").await;
        cluster.expect("group seek readers --topic orders --to 3", 0, "").await;
        cluster.expect("topic restore orders", 3, "no records that could return").await;
        cluster.expect("topic trim orders --to 7", 0, "ottla topic restore orders").await;
        assert_listed(&cluster, "trimmed").await;

        cluster.expect("topic restore orders --as copy", 0, "14 offsets return").await;
        assert_eq!((records(&cluster, "copy").await, records(&cluster, "orders").await.len()), (all.clone(), 26));
        cluster.expect("group describe readers", 0, "copy").await;

        cluster.stop(3).await;
        let user = User::default();
        let interrupt = async {
            cluster.until_said(&user, "Start that broker").await;
            cluster.sleep(10).await;
            user.press_ctrl_c();
        };
        tokio::join!(cluster.run_as(&user, "topic restore orders"), interrupt);
        assert_eq!(records(&cluster, "orders").await, all);
        assert_ne!(cluster.run("topic trim orders --to 7").await.code, 0);
        assert!(cluster.run("tier purge orders --yes").await.err.contains("is being restored"));

        cluster.start([3]).await;
        cluster.expect("topic restore orders", 0, "restored orders").await;
        assert_lasts(&cluster, &all).await;
    });
}

#[test]
fn a_wrong_retention_is_undone_with_the_records_that_were_not_uploaded_before() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        let mut all = records(&cluster, "orders").await;
        cluster.expect("topic trim orders --to 1", 0, "").await;
        cluster.sleep(40).await;
        cluster.expect("config set topic orders retention.ms=60d", 0, "").await;
        write(&cluster).await;
        all.extend(records(&cluster, "orders").await);
        cluster.sleep(10).await;
        cluster.expect("config set topic orders retention.ms=30000", 0, "ottla topic restore orders").await;
        until_empty(&cluster).await;
        cluster.expect("topic restore", 0, "retention-lowered").await;

        write(&cluster).await;
        all.extend(records(&cluster, "orders").await);
        all.sort();
        all.dedup();
        cluster.expect("topic restore orders -c retention.ms=1 --dry-run", 0, "will expire again").await;
        cluster.expect("topic restore orders", 0, "set retention.ms=5184000000").await;
        assert_lasts(&cluster, &all).await;
    });
}

#[test]
fn a_removed_compact_is_undone_and_backed_up_again() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, &format!("{COMPACTED} -c retention.ms=1000")).await;
        let all = records(&cluster, "orders").await;
        cluster.expect("config set topic orders cleanup.policy=delete", 0, "").await;
        until_empty(&cluster).await;
        assert_listed(&cluster, "backup-ended").await;

        cluster.expect("topic restore orders --as copy", 0, "set cleanup.policy=compact").await;
        assert_eq!(records(&cluster, "copy").await, all);
        cluster.expect("topic restore orders", 0, "restored orders").await;
        assert_lasts(&cluster, &all).await;

        cluster.expect("topic delete orders", 0, "").await;
        cluster.expect("topic restore orders", 0, "").await;
        assert_eq!(records(&cluster, "orders").await, all);
    });
}

#[test]
fn tiering_that_was_switched_off_returns_with_its_history() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, &format!("{TIERED} -c local.retention.ms=1000")).await;
        cluster.sleep(90).await;
        let all = records(&cluster, "orders").await;
        cluster.expect(SWITCH_OFF, 0, "").await;
        until_empty(&cluster).await;
        cluster.sleep(40).await;
        assert_listed(&cluster, "tiering-ended").await;
        cluster.expect("config set topic orders cleanup.policy=compact", 0, "").await;
        cluster.sleep(10).await;

        cluster.expect("topic restore orders --dry-run", 0, "set retention.ms=-1").await;
        cluster.expect("topic restore orders", 0, "set remote.storage.enable=true").await;
        assert_lasts(&cluster, &all).await;
    });
}

#[test]
fn a_lower_retention_does_not_promise_the_newest_records_if_the_same_change_ends_the_uploads() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        for (others, is_promised) in [
            ("", true),
            (" remote.storage.enable=false remote.log.delete.on.disable=true", false),
            (" remote.log.copy.disable=true", false),
        ] {
            let line = format!("config set topic orders retention.ms=1000{others} --dry-run");
            let output = cluster.expect(&line, 0, "brings them back").await;
            let said = output.out + &output.err;
            assert_eq!(said.contains("the newest records"), is_promised, "{said}");
            assert_eq!(said.contains("without the records that only the disks have"), !is_promised, "{said}");
        }
    });
}

#[test]
fn a_purge_leaves_nothing_to_restore() {
    with_brokers(0, &[], async |cluster| {
        let store = start(&cluster, TIERED).await;
        let stored_bytes = || {
            store
                .keys()
                .iter()
                .filter(|it| it.ends_with(".seg"))
                .map(|it| store.object(it).unwrap().len())
                .sum::<usize>()
        };
        cluster.expect("topic trim orders --to 12", 0, "").await;
        let (before, left) = (stored_bytes(), records(&cluster, "orders").await);

        cluster.expect("tier purge orders", 2, "add --yes").await;
        cluster.stop(3).await;
        assert!(cluster.run("tier purge orders --yes").await.err.contains("Broker 3 may still have the records"));
        cluster.start([3]).await;
        cluster.sleep(45).await;
        cluster.expect("tier purge orders --yes", 0, "purged").await;
        assert!(stored_bytes() + 1000 < before, "{} of {before} bytes are left", stored_bytes());
        cluster.expect("topic restore orders", 3, "no records that could return").await;
        assert_eq!(records(&cluster, "orders").await, left);

        store.keys().iter().filter(|key| key.ends_with("/head")).for_each(|key| _ = store.lose(key));
        assert!(cluster.run("tier purge orders --yes").await.err.contains("--rebuild-head"));
    });
}

#[test]
fn one_command_trims_two_topics_and_the_restore_after_a_deletion_names_that_trim() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        let all = records(&cluster, "orders").await;
        cluster.expect("topic create plain", 0, "").await;
        cluster.expect("topic trim orders plain --to end", 0, "").await;
        assert_eq!(records(&cluster, "orders").await.len(), 0);

        cluster.sleep(40).await;
        cluster.expect("topic delete orders", 0, "").await;
        cluster.expect("topic restore orders", 0, "a second `ottla topic restore orders`").await;
        cluster.expect("topic restore orders", 0, "40 offsets return").await;
        assert_eq!(records(&cluster, "orders").await, all);
    });
}

#[test]
fn records_whose_offsets_are_assigned_again_stay_in_the_list_and_are_not_served_from_a_cache() {
    with_brokers(0, &[], async |cluster| {
        cluster.overrides.borrow_mut().push("remote.log.manager.task.interval.ms=500".to_owned());
        start(&cluster, &format!("{TIERED} -c local.retention.ms=3000")).await;
        let old = records(&cluster, "orders").await;
        cluster.expect(SWITCH_OFF, 0, "").await;
        cluster.sleep(8).await;
        cluster.expect("topic delete orders", 0, "").await;
        cluster.expect("topic restore orders -c remote.storage.enable=true", 0, "a second").await;

        write(&cluster).await;
        write(&cluster).await;
        let new = records(&cluster, "orders").await;
        cluster.sleep(15).await;
        assert_eq!(records(&cluster, "orders").await, new);

        assert_listed(&cluster, "tiering-ended").await;
        let only = cluster.expect("topic restore orders --discarded-only --as copy", 0, "").await;
        assert_eq!(records(&cluster, "copy").await, old);
        assert!(!only.out.contains("another history"), "{}", only.out);

        // Now both histories are discarded, and the first copy says how to get the second.
        cluster.expect("topic trim orders --to end", 0, "").await;
        cluster.sleep(8).await;
        let first = cluster.expect("topic restore orders --discarded-only --as first", 0, "another history").await;
        let since = first.out.split('`').find(|text| text.starts_with("--since=")).unwrap();
        cluster.expect(&format!("topic restore orders --discarded-only --as second {since}"), 0, "").await;
        assert_eq!((records(&cluster, "first").await, records(&cluster, "second").await), (old, new));
    });
}

#[test]
fn a_compacted_topic_returns_around_a_discarded_object_that_is_lost() {
    with_brokers(0, &[], async |cluster| {
        let (store, lost) = start_with_three_uploads(&cluster, "-c cleanup.policy=compact,delete").await;
        cluster.expect("topic trim orders --to end", 0, "").await;
        cluster.sleep(10).await;
        lost.iter().for_each(|key| _ = store.lose(key));

        cluster.expect("topic restore orders", 2, "add --force").await;
        cluster
            .expect("topic restore orders --force -c min.compaction.lag.ms=1d", 0, "The bucket lacks 2 ranges")
            .await;
        assert_eq!(records(&cluster, "orders").await.len(), 80);
    });
}

/// Uploads three runs of records, and returns the keys of the objects that have the second.
async fn start_with_three_uploads(cluster: &Cluster, configs: &str) -> (SimulatedStore, Vec<String>) {
    cluster.overrides.borrow_mut().push("ottla.tier.lag.max.ms=4000".to_owned());
    let store = start(cluster, configs).await;
    let earlier = store.keys();

    write(cluster).await;
    cluster.sleep(10).await;
    let second = Vec::from_iter(store.keys().into_iter().filter(|key| key.ends_with(".seg") && !earlier.contains(key)));

    write(cluster).await;
    cluster.sleep(10).await;
    (store, second)
}

#[test]
fn a_restore_exits_with_12_if_the_bucket_loses_objects_in_its_middle_meanwhile() {
    const COMPACTED: &str = "-c cleanup.policy=compact,delete -c min.compaction.lag.ms=1d";
    for (configs, options, topic) in
        [(TIERED, " --as copy", "copy"), (TIERED, " --discarded-only --as copy", "copy"), (COMPACTED, "", "orders")]
    {
        with_brokers(0, &[], async move |cluster| {
            let (store, lost) = start_with_three_uploads(&cluster, configs).await;
            cluster.expect("topic trim orders --to end", 0, "").await;
            cluster.sleep(10).await;
            store.set_faults(Faults { latency: Duration::from_millis(500), ..Faults::default() });

            let lose_objects = async {
                while cluster.run("topic restore orders --cancel --dry-run").await.code != 0 {}
                lost.iter().for_each(|key| _ = store.lose(key));
            };
            let line = format!("topic restore orders{options}");
            tokio::join!(cluster.expect(&line, 12, "in 2 partitions: 20 to 39 of partition 0"), lose_objects);
            assert_eq!(records(&cluster, topic).await.len(), 80);
        });
    }
}

#[test]
fn a_tiered_topic_that_loses_restored_objects_while_its_restore_waits_exits_with_12() {
    // The objects are lost before and after the leaders take them back.
    for seconds in [0, 20] {
        with_brokers(0, &[], async move |cluster| {
            let (store, lost) = start_with_three_uploads(&cluster, TIERED).await;
            cluster.expect("topic trim orders --to end", 0, "").await;
            cluster.stop(3).await;

            let user = User::default();
            let lose_objects = async {
                cluster.until_said(&user, "Start that broker").await;
                cluster.sleep(seconds).await;
                lost.iter().for_each(|key| _ = store.lose(key));
                cluster.start([3]).await;
            };
            let (restore, ()) = tokio::join!(cluster.run_as(&user, "topic restore orders"), lose_objects);
            restore.expect(12, "may lack offsets in 2 partitions: 20 to 39 of partition 0");
        });
    }
}

/// Restores the first and the third run of records, and checks that no replica has the second.
async fn restore_around_gap(cluster: &Cluster) {
    cluster.sleep(20).await;
    cluster.expect("topic restore orders --force", 0, "The bucket lacks 2 ranges").await;

    let restored = records(cluster, "orders").await;
    assert_eq!(restored.len(), 80);
    assert_lasts(cluster, &restored).await;
}

#[test]
fn a_follower_in_the_isr_that_has_missed_a_trim_keeps_no_records_in_the_gap_of_a_restore() {
    for configs in [TIERED, "-c cleanup.policy=compact,delete -c min.compaction.lag.ms=1d"] {
        with_brokers(0, &[], async move |cluster| {
            let (store, lost) = start_with_three_uploads(&cluster, configs).await;

            // One of these two brokers leads a partition, and both go on sending heartbeats.
            let controller = cluster.active_controller().await;
            let others = Vec::from_iter((1..=3).filter(|id| *id != controller).map(|id| &cluster.hosts[&id]));
            cluster.world.partition(others[0], others[1]);
            cluster.expect("topic trim orders --to end --timeout 4s", 5, "").await;
            lost.iter().for_each(|key| _ = store.lose(key));
            cluster.expect("topic restore orders --force", 1, "may still have the records below offset 60").await;

            cluster.world.heal();
            restore_around_gap(&cluster).await;
        });
    }
}

#[test]
fn a_replica_that_was_down_during_a_trim_keeps_no_records_in_the_gap_of_a_restore() {
    with_brokers(0, &[], async |cluster| {
        let (store, lost) = start_with_three_uploads(&cluster, TIERED).await;
        cluster.stop(3).await;
        cluster.expect("topic trim orders --to end", 0, "").await;
        cluster.sleep(10).await;
        lost.iter().for_each(|key| _ = store.lose(key));
        cluster.expect("topic restore orders --force", 1, "broker 3 is outside the ISR").await;

        cluster.start([3]).await;
        restore_around_gap(&cluster).await;
    });
}

#[test]
fn a_trim_outlasts_the_loss_of_its_head_and_a_lower_delete_delay_has_a_warning() {
    with_brokers(0, &[], async |cluster| {
        let store = start(&cluster, TIERED).await;
        let all = records(&cluster, "orders").await;
        cluster.expect("topic trim orders -p 0 --to end", 0, "").await;
        cluster.expect("topic trim orders -p 1 --to 7", 0, "").await;
        cluster.sleep(40).await;

        store.keys().iter().filter(|key| key.ends_with("/head")).for_each(|key| _ = store.lose(key));
        cluster.expect("tier resolve orders --rebuild-head --yes", 0, "").await;
        cluster.sleep(40).await;
        assert_listed(&cluster, "trimmed").await;
        cluster.expect("config set broker default ottla.tier.delete.delay.ms=1h", 0, "will be purged").await;

        cluster.expect("topic restore orders", 0, "restored orders").await;
        assert_eq!(records(&cluster, "orders").await, all);
    });
}

#[test]
fn a_gap_in_which_the_leader_has_changed_needs_force() {
    for has_failover in [false, true] {
        with_brokers(0, &[], async move |cluster| {
            cluster.overrides.borrow_mut().push("ottla.tier.lag.max.ms=4000".to_owned());
            let store = start(&cluster, TIERED).await;
            let uploaded = records(&cluster, "orders").await;
            store.set_down(true);
            for id in (1..=3).filter(|_| has_failover) {
                cluster.kill(id).await;
                cluster.start([id]).await;
                cluster.sleep(35).await;
            }

            write(&cluster).await;
            cluster.sleep(60).await;
            cluster.expect("topic trim orders --to end", 0, "").await;
            store.set_down(false);
            cluster.sleep(180).await;

            if has_failover {
                cluster.expect("topic restore orders", 2, "records could return that the log had replaced").await;
            }
            let force = if has_failover { " --force" } else { "" };
            cluster.expect(&format!("topic restore orders{force}"), 0, "may return in part").await;
            assert_eq!(records(&cluster, "orders").await, uploaded);
        });
    }
}

#[test]
fn the_list_counts_the_offsets_of_a_backup_once_that_are_trimmed_again() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, "-c cleanup.policy=compact,delete").await;
        cluster.expect("topic trim orders --to 5", 0, "").await;
        cluster.sleep(40).await;
        let first_ms = cluster.json("topic restore").await[0]["discarded_ms"].as_i64();
        cluster.expect("topic restore orders", 0, "10 offsets return").await;
        cluster.sleep(120).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        assert_eq!(cluster.json("topic restore").await[0]["offsets"], 14);

        // The second restore does not reach back to the first trim.
        assert!(cluster.json("topic restore").await[0]["discarded_ms"].as_i64() > first_ms);
        cluster.expect("topic restore orders", 0, "14 offsets return").await;
        assert_eq!(records(&cluster, "orders").await.len(), 40);
    });
}

#[test]
fn a_compacted_topic_gets_its_records_back_only_once_all_replicas_have_taken_the_trim() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, "-c cleanup.policy=compact,delete").await;
        let all = records(&cluster, "orders").await;
        cluster.stop(3).await;
        cluster.expect("topic trim orders --to 5", 0, "").await;
        assert!(cluster.run("topic restore orders").await.err.contains("while broker 3 is outside the ISR"));
        cluster.expect("topic restore orders --as copy", 0, "").await;
        assert_eq!(records(&cluster, "copy").await, all);

        cluster.start([3]).await;
        cluster.expect("topic restore orders", 0, "restored orders").await;
        assert_eq!(records(&cluster, "orders").await, all);
    });
}

#[test]
fn a_topic_that_was_compacted_while_its_tiering_was_off_gets_its_older_records_back() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        let all = records(&cluster, "orders").await;
        cluster.expect("topic trim orders --to 5", 0, "").await;
        cluster.expect(SWITCH_OFF, 0, "").await;
        cluster.sleep(70).await;

        let compact = "cleanup.policy=compact ottla.backup=false min.cleanable.dirty.ratio=0 segment.ms=1000";
        cluster.expect(&format!("config set topic orders {compact}"), 0, "").await;
        for _ in 0..2 {
            write(&cluster).await;
            cluster.sleep(40).await;
        }
        assert!(records(&cluster, "orders").await.len() <= 80, "the first records are compacted");

        cluster.expect("topic restore orders", 0, "restored orders").await;
        assert!(records(&cluster, "orders").await.contains(&all[0]));
    });
}

#[test]
fn a_restore_does_not_begin_if_the_bucket_has_lost_objects_since_its_plan() {
    with_brokers(0, &[], async |cluster| {
        let store = start(&cluster, "-c cleanup.policy=compact,delete").await;
        cluster.expect("topic trim orders --to end", 0, "").await;
        cluster.stop(3).await;
        cluster.sleep(40).await;

        // The command waits for that broker after its plan.
        let lose_objects = async {
            cluster.sleep(5).await;
            store.keys().iter().filter(|key| key.ends_with(".seg")).for_each(|key| _ = store.lose(key));
            cluster.start([3]).await;
        };
        tokio::join!(
            cluster.expect(
                "topic restore orders --force",
                1,
                "just lost offsets in 2 partitions: 0 to 19 of partition 0"
            ),
            lose_objects
        );
    });
}

#[test]
fn records_that_were_tiered_are_not_compacted_because_the_topic_had_been_before() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, COMPACTED).await;
        cluster.expect("config set topic orders cleanup.policy=delete", 0, "").await;
        cluster.sleep(70).await;
        cluster.expect("config set topic orders remote.storage.enable=true local.retention.ms=1000", 0, "").await;
        write(&cluster).await;
        cluster.sleep(120).await;
        let all = records(&cluster, "orders").await;
        cluster.expect(SWITCH_OFF, 0, "").await;
        until_empty(&cluster).await;
        cluster.sleep(40).await;

        let plan = cluster.expect("topic restore orders", 0, "set remote.storage.enable=true").await;
        assert!(!plan.out.contains("cleanup.policy"), "{}", plan.out);
        assert_lasts(&cluster, &all).await;
    });
}

#[test]
fn the_restore_names_the_command_that_moves_a_group_back_which_has_skipped_the_records() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("group seek readers --topic orders --to 3", 0, "").await;
        cluster.sleep(120).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.expect("group seek readers --to start", 0, "").await;
        cluster.sleep(120).await;

        let done = cluster.expect("topic restore orders", 0, "goes back with `ottla ").await;
        let said = done.out + &done.err;
        let command = said.split("goes back with `ottla ").nth(1).unwrap().split('`').next().unwrap();
        cluster.expect(&command.replace("GROUP", "readers").replace("TIME", "-3m"), 0, "").await;
        assert_eq!(cluster.json("group list --lag").await[0]["lag"], 40 - 2 * 3);
    });
}

#[test]
fn expired_records_return_from_the_chosen_time_on() {
    with_brokers(0, &[], async |cluster| {
        cluster.overrides.borrow_mut().push("ottla.tier.delete.delay.ms=1800000".to_owned());
        start(&cluster, "-c remote.storage.enable=true -c retention.ms=60000").await;
        let first = records(&cluster, "orders").await;
        until_empty(&cluster).await;
        cluster.sleep(80).await;

        let began = cluster.world.now();
        write(&cluster).await;
        let second = records(&cluster, "orders").await;
        until_empty(&cluster).await;
        cluster.sleep(40).await;

        let seconds = cluster.world.now().since(began).as_secs();
        cluster
            .expect(&format!("topic restore orders --since=-{seconds}s -c retention.ms=-1"), 0, "40 offsets return")
            .await;
        assert_eq!(records(&cluster, "orders").await, second);
        cluster.expect("topic restore orders --since=-2h", 0, "40 offsets return").await;
        assert_eq!(records(&cluster, "orders").await.len(), first.len() + second.len());
    });
}

#[test]
fn a_cancelled_restore_allows_trims_again() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.expect("topic restore orders --cancel", 2, "no restore of orders is under way").await;

        cluster.stop(3).await;
        let user = User::default();
        let interrupt = async {
            cluster.until_said(&user, "Start that broker").await;
            user.press_ctrl_c();
        };
        tokio::join!(cluster.run_as(&user, "topic restore orders"), interrupt);
        assert_ne!(cluster.run("topic trim orders --to 9").await.code, 0);

        cluster.expect("topic restore orders --cancel", 0, "may discard the records again").await;
        cluster.start([3]).await;
        cluster.expect("topic trim orders --to 9", 0, "").await;
        assert_eq!(records(&cluster, "orders").await.len(), 40 - 2 * 9);
    });
}

#[test]
fn a_wrong_trim_is_undone_without_the_wanted_one_just_before_it() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        for offset in [5, 9] {
            cluster.expect(&format!("topic trim orders --to {offset}"), 0, "").await;
            cluster.sleep(120).await;
        }
        cluster.expect("topic restore orders --since=-150s", 0, "8 offsets return").await;
        assert_eq!(records(&cluster, "orders").await.len(), 40 - 2 * 5);
    });
}

#[test]
fn a_cancelled_copy_is_listed_as_abandoned_and_cannot_be_restored() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;

        // The upload before the trim uses the rate up, so that the copy cannot end.
        cluster.expect("config set broker default remote.log.manager.copy.max.bytes.per.second=1", 0, "").await;
        cluster.sleep(5).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;

        let user = User::default();
        let interrupt = async {
            cluster.sleep(15).await;
            user.press_ctrl_c();
        };
        tokio::join!(cluster.run_as(&user, "topic restore orders --as copy"), interrupt);
        cluster.expect("topic restore orders --cancel", 0, "ottla tier purge copy").await;

        cluster.expect("topic restore", 0, "abandoned").await;
        cluster.expect("topic restore copy", 1, "The copy was given up").await;
        cluster.expect("tier purge copy --yes", 0, "purged copy").await;
        cluster.expect("topic restore orders --as orders", 1, "Choose another name").await;
    });
}

#[test]
fn a_copy_waits_for_a_broker_that_responds_but_has_not_learned_of_it() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.start([4]).await;
        (1..=3).for_each(|id| cluster.world.partition(&cluster.hosts[&4], &cluster.hosts[&id]));

        let user = User::default();
        let heal = async {
            cluster.until_said(&user, "Broker 4 must learn of the restore").await;
            cluster.world.heal();
        };
        let (restore, ()) = tokio::join!(cluster.run_as(&user, "topic restore orders --as copy"), heal);
        restore.expect(0, "restored copy");
    });
}

#[test]
fn a_command_stops_waiting_for_a_restore_that_another_one_has_cancelled() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.stop(3).await;

        let cancel = async {
            cluster.sleep(70).await;
            cluster.expect("topic restore orders --cancel", 0, "").await;
        };
        tokio::join!(cluster.expect("topic restore orders", 12, "has finished or cancelled the restore"), cancel);
    });
}

#[test]
fn a_copy_does_not_begin_under_a_name_that_the_user_may_not_describe() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.enable_acls().await;
        cluster.expect("acl add --allow User:* --operation create --topic secret", 0, "").await;
        cluster.sleep(1).await;

        cluster.expect("topic restore orders --as secret", 4, "secret").await;
        cluster.expect("topic restore orders --cancel", 2, "no restore of orders is under way").await;
    });
}

/// The two reserved ids are random, so their order in the list differs between the rounds.
#[test]
fn a_copy_that_is_begun_again_does_not_take_the_cancelled_one_and_leaves_the_trim_listed() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;

        let is_running = async || cluster.run("topic restore orders --cancel --dry-run").await.code == 0;
        for round in 0..6 {
            let (user, line) = (User::default(), format!("topic restore orders --as copy{round}"));
            let interrupt = async {
                while !is_running().await {}
                user.press_ctrl_c();
            };
            tokio::join!(cluster.run_as(&user, &line), interrupt);
            cluster.sleep(2).await;
            cluster.expect("topic restore orders --cancel", 0, "").await;

            write(&cluster).await;
            cluster.expect(&line, 0, "14 offsets return").await;
            assert_eq!(records(&cluster, &format!("copy{round}")).await.len(), 80 + 40 * round);
        }
        cluster.expect("topic restore", 0, "trimmed").await;
    });
}

#[test]
fn a_copy_does_not_begin_if_the_brokers_could_not_hold_its_replicas() {
    with_brokers(0, &[], async |cluster| {
        cluster.overrides.replace(vec!["ottla.replicas.max=3".to_owned()]);
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;

        cluster.expect("topic restore orders --as copy", 1, "needs 2 more replica(s)").await;
        cluster.expect("topic restore orders --cancel", 2, "no restore of orders is under way").await;
    });
}

/// Returns the store, and the records from before the trim.
async fn trim_with_short_delay(cluster: &Cluster) -> (SimulatedStore, Vec<String>) {
    cluster.overrides.borrow_mut().push("ottla.tier.delete.delay.ms=60000".to_owned());
    let store = start(cluster, TIERED).await;
    let all = records(cluster, "orders").await;
    cluster.expect("topic trim orders --to 7", 0, "").await;
    assert_listed(cluster, "trimmed").await;
    (store, all)
}

/// How long the records of `trim_with_short_delay` stay listed.
fn seconds_until_expiry() -> u64 {
    let (sender, expiry) = mpsc::channel();
    with_brokers(0, &[], async move |cluster| {
        trim_with_short_delay(&cluster).await;
        let began = cluster.world.now();
        cluster.until("the records expire", async || cluster.json("topic restore").await == json!([])).await;
        sender.send(cluster.world.now().since(began).as_secs()).unwrap();
    });
    expiry.recv().unwrap()
}

#[test]
fn a_copy_that_is_interrupted_at_the_end_of_the_delay_does_not_exit_with_0_if_it_is_empty() {
    let (expiry, (sender, codes)) = (seconds_until_expiry(), mpsc::channel());
    for seconds_left in [30, 8, 5, 3] {
        let sender = sender.clone();
        with_brokers(0, &[], async move |cluster| {
            let (store, _) = trim_with_short_delay(&cluster).await;
            cluster.sleep(expiry - seconds_left - 3).await;
            store.set_faults(Faults { latency: Duration::from_secs(2), ..Faults::default() });
            cluster.sleep(3).await;

            let (user, line) = (User::default(), "topic restore orders --discarded-only --as copy");
            let interrupt = async {
                while cluster.run("topic restore orders --cancel --dry-run").await.code != 0 {}
                user.press_ctrl_c();
            };
            tokio::join!(cluster.run_as(&user, line), interrupt);

            let resumed = cluster.run(line).await;
            assert!(resumed.err.contains("Its plan is not stored"), "{}", resumed.err);
            assert_eq!(
                resumed.code,
                if records(&cluster, "copy").await.is_empty() { 12 } else { 0 },
                "{}",
                resumed.err
            );
            sender.send(resumed.code).unwrap();
        });
    }

    let codes = Vec::from_iter(codes.try_iter());
    assert!(codes.contains(&0) && codes.contains(&12), "{codes:?}");
}

/// The store is slow, so the records may expire between the plan and the restore.
#[test]
fn a_restore_at_the_end_of_the_delay_exits_with_0_only_if_all_records_return() {
    let expiry = seconds_until_expiry();
    for (option, topic) in [("", "orders"), (" --discarded-only --as copy", "copy")] {
        let (sender, codes) = mpsc::channel();
        for seconds_left in [30, 8, 5, 3, 1] {
            let sender = sender.clone();
            with_brokers(0, &[], async move |cluster| {
                let (store, all) = trim_with_short_delay(&cluster).await;
                cluster.sleep(expiry - seconds_left - 3).await;
                store.set_faults(Faults { latency: Duration::from_secs(2), ..Faults::default() });
                cluster.sleep(3).await;

                let restore = cluster.run(&format!("topic restore orders{option}")).await;
                if matches!(restore.code, 0 | 12) {
                    assert_eq!(restore.code == 0, records(&cluster, topic).await == all, "{}", restore.err);
                }
                assert_eq!(restore.code == 12, restore.err.contains("lacks planned offsets"), "{}", restore.err);
                sender.send(restore.code).unwrap();
            });
        }

        let codes = Vec::from_iter(codes.try_iter());
        assert!(codes.contains(&0) && codes.contains(&12), "{topic}: {codes:?}");
    }
}

#[test]
fn a_restore_warns_if_its_time_is_so_close_to_a_trim_that_this_may_be_dated_before_it() {
    with_brokers(0, &[], async |cluster| {
        start(&cluster, TIERED).await;
        cluster.expect("topic trim orders --to 7", 0, "").await;
        cluster.sleep(60).await;

        cluster.expect("topic restore orders --since=-30s", 3, "unless that time is two minutes earlier").await;
        let restore = cluster.expect("topic restore orders --since=-150s", 0, "14 offsets return").await;
        assert!(!restore.err.contains("two minutes"), "{}", restore.err);
    });
}
