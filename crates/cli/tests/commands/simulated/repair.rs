//! Tests that damaged replicas repair each other, what health says meanwhile, and `ottla topic repair`.
use env::{Disk, OpenOptions};

use super::cluster::{Cluster, User, with_brokers};
use super::health::{HTTP, get, sample};

const CONSUME: &str = "consume orders --offset start:end -f %o,";

/// Creates a partition with eight batches of one record on all three brokers.
async fn fill(cluster: &Cluster) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    sim_cluster::fault_errors::OUTAGE.expect();
    cluster.fill("orders", "-p 1 -r 3", 128).await;
}

fn segment_of(cluster: &Cluster, id: i32) -> String {
    let mut paths = cluster.hosts[&id].disk().files().into_iter().map(|(path, _)| path);
    paths.find(|path| path.contains("/orders-0") && path.ends_with(".log")).unwrap()
}

pub fn damage(cluster: &Cluster, id: i32, offsets: impl IntoIterator<Item = i32>) {
    let disk = cluster.hosts[&id].disk();
    let path = segment_of(cluster, id);
    // A later sync would write the pages again.
    disk.open(path.as_ref(), OpenOptions::WRITE).unwrap().sync_data().unwrap();
    for offset in offsets {
        disk.rot(&path, offset as u64 * 16_450 + 8000, 1);
    }
    disk.evict(&path);
}

async fn until_health_says(cluster: &Cluster, text: &str) {
    cluster.until(text, async || cluster.run("cluster health").await.out.contains(text)).await;
}

#[test]
fn replicas_become_whole_if_each_batch_is_intact_on_one_of_them() {
    with_brokers(3, &[], async |cluster| {
        fill(&cluster).await;
        let content = |id| cluster.hosts[&id].disk().visible(segment_of(&cluster, id));
        let whole = content(1);
        for id in 1..=3 {
            damage(&cluster, id, [1, 2, 3].into_iter().filter(|other| *other != id).map(|other| 2 * other));
        }

        cluster.expect("topic verify orders", 10, "").await;
        cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
        cluster.expect(CONSUME, 0, "0,1,2,3,4,5,6,7,").await;
        cluster.expect("topic repair orders --give-up", 0, "no damaged records").await;
        for id in 1..=3 {
            assert!(segment_of(&cluster, id).ends_with(".2.log") && content(id) == whole, "broker {id}");
        }
    });
}

#[test]
fn records_that_the_bucket_has_discarded_are_given_up_only_with_force() {
    with_brokers(0, &[], async |cluster| {
        cluster.add_store().await;
        cluster.overrides.borrow_mut().push("ottla.tier.lag.max.ms=1000".to_owned());
        cluster.start(1..=3).await;
        fill(&cluster).await;
        cluster.expect("config set topic orders remote.storage.enable=true", 0, "").await;
        cluster.sleep(60).await;
        let switch_off = "config set topic orders remote.storage.enable=false remote.log.delete.on.disable=true --yes";
        cluster.expect(switch_off, 0, "").await;
        cluster.sleep(60).await;

        (1..=3).for_each(|id| damage(&cluster, id, [3]));
        cluster.expect("topic verify orders", 10, "").await;
        until_health_says(&cluster, "No replica has these records").await;
        cluster.expect("topic repair orders --give-up --yes", 11, "the bucket has discarded records of orders-0").await;

        cluster.expect("topic restore orders --discarded-only --as saved", 0, "restored saved").await;
        cluster.expect(&CONSUME.replace("orders", "saved"), 0, "0,1,2,3,4,5,6,7,").await;
        cluster.expect("topic repair orders --give-up --force --yes", 0, "gave up 1 offset").await;
    });
}

#[test]
fn only_what_no_replica_has_is_given_up_and_not_while_one_is_away() {
    with_brokers(3, &[], async |cluster| {
        fill(&cluster).await;
        damage(&cluster, 1, [2, 3]);
        damage(&cluster, 2, [3, 4]);
        damage(&cluster, 3, [3]);
        cluster.expect(CONSUME, 1, "damaged").await;
        until_health_says(&cluster, "On broker 3, orders-0 is damaged from offset 3 to 3. No replica has").await;
        cluster.expect("cluster health", 10, "`ottla topic repair orders --partition 0 --give-up`").await;

        // The lost offset holds up no other.
        let lists_only_lost = async || {
            let listed = cluster.expect("topic repair orders -o json", 10, "").await.json();
            listed.as_array().unwrap().iter().all(|it| it["repair"] == "lost" && it["start"] == 3 && it["end"] == 4)
        };
        cluster.until("the repair of the other offsets", lists_only_lost).await;

        cluster.expect("topic repair orders --give-up", 2, "--yes").await;
        let user = User { has_terminal: true, ..User::default() };
        cluster.run_as(&user, "topic repair orders --give-up").await.expect(1, "give up 1 offset permanently?");

        // The brokers may still list the range as lost, but they look again.
        let leader = cluster.json("partition list orders").await[0]["leader"].clone();
        let away = if leader == 3 { 2 } else { 3 };
        cluster.stop(away).await;
        cluster.expect("topic repair orders --give-up --yes", 11, &format!("waits: broker {away}")).await;
        until_health_says(&cluster, &format!("Its repair waits: broker {away} is away.")).await;
        cluster.expect("topic repair orders --give-up --force --yes", 11, "may still be recovered").await;

        cluster.sleep(15).await;
        cluster.start([away]).await;
        cluster.sleep(15).await;
        cluster.expect("topic repair orders --give-up --yes", 0, "loses the records from offset 3 to 3").await;
        for id in 1..=3 {
            cluster.expect(CONSUME, 0, "0,1,2,4,5,6,7,").await;
            cluster.kill(id).await;
            cluster.start([id]).await;
            cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
        }
    });
}

#[test]
fn a_give_up_that_was_refused_does_not_happen_when_the_replica_returns() {
    with_brokers(3, &[], async |cluster| {
        fill(&cluster).await;
        (1..=3).for_each(|id| damage(&cluster, id, [3]));
        cluster.expect("topic verify orders", 10, "").await;
        cluster.sleep(15).await;

        let leader = cluster.json("partition list orders").await[0]["leader"].clone();
        let away = if leader == 3 { 2 } else { 3 };
        cluster.stop(away).await;
        cluster.expect("topic repair orders --give-up --yes", 11, "loses the records from offset 3").await;
        cluster.start([away]).await;
        cluster.sleep(30).await;
        cluster.expect("topic repair orders", 10, "No replica has").await;
    });
}

#[test]
fn a_lost_range_is_in_the_metrics_and_its_give_up_is_in_the_audit_log_once() {
    with_brokers(3, &[], async |cluster| {
        cluster.overrides.replace(vec!["ottla.audit.log=/audit.json".to_owned(), HTTP.to_owned()]);
        for id in 1..=3 {
            cluster.stop(id).await;
            cluster.start([id]).await;
        }
        fill(&cluster).await;
        (1..=3).for_each(|id| damage(&cluster, id, [3]));
        cluster.expect(CONSUME, 1, "damaged").await;
        until_health_says(&cluster, "On broker 3, orders-0 is damaged from offset 3 to 3. No replica has").await;
        let ranges = async || {
            let page = get(&cluster, 3, "/metrics").await;
            ["ottla_log_faulty_ranges", "ottla_log_lost_ranges"].map(|name| sample(&page, name))
        };
        assert_eq!(ranges().await, [1.0; 2]);

        cluster.expect("topic repair orders --give-up --yes", 0, "gave up 1 offset").await;
        cluster.sleep(15).await;
        assert_eq!(ranges().await, [0.0; 2]);

        let logs = (1..=3).flat_map(|id| cluster.hosts[&id].disk().visible("/audit.json").unwrap());
        let logs = String::from_utf8(logs.collect()).unwrap();
        assert_eq!(logs.matches("partition orders-0 may give up offsets 3 to 3").count(), 1, "{logs}");
    });
}
