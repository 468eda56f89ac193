//! Tests that `ottla cluster health`, `/health` and the maintenance lease show nodes that are dead, damaged or unreachable.
use std::net::SocketAddr;
use std::time::Duration;

use env::Disk;
use env::sim::disk::{Call, Fault};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::{Cluster, with_brokers};

pub(super) const HTTP: &str = "ottla.http.listener=0.0.0.0:9644";

async fn restart_with(cluster: &Cluster, id: i32, settings: &[&str]) {
    cluster.kill(id).await;
    cluster.overrides.replace(settings.iter().chain([&HTTP]).map(|setting| (*setting).to_owned()).collect());
    cluster.start([id]).await;
}

pub(super) async fn get(cluster: &Cluster, id: i32, path: &str) -> String {
    let mut http = cluster.env.net.connect(SocketAddr::new(cluster.hosts[&id].ip(), 9644)).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: ottla\r\nConnection: close\r\n\r\n");
    http.sender.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    http.receiver.read_to_string(&mut response).await.unwrap();
    response
}

async fn unhealthy(cluster: &Cluster) -> Value {
    cluster.expect("cluster health -o json", 10, "").await.json()
}

/// Returns the active controller and the two other voters.
async fn voters(cluster: &Cluster) -> [i32; 3] {
    let active = cluster.active_controller().await;
    cluster.bootstrap.set(active);
    [active, active % 3 + 1, (active + 1) % 3 + 1]
}

#[test]
fn brokers_that_the_command_cannot_reach_are_named_before_they_are_fenced() {
    with_brokers(4, &[], async |cluster| {
        let [_, one, other] = voters(&cluster).await;
        cluster.hosts[&4].pause();
        let frozen = format!("broker 4 cannot be reached at {}:9092: no response within", cluster.hosts[&4].ip());
        cluster.expect("cluster health --timeout 2s", 10, &frozen).await;
        cluster.hosts[&4].resume();
        cluster.expect("cluster health", 0, "healthy: 4 brokers").await;

        cluster.kill(one).await;
        cluster.kill(other).await;
        let health = unhealthy(&cluster).await;
        for id in [one, other] {
            let address = json!(format!("{}:9092", cluster.hosts[&id].ip()));
            assert!(
                health["nodes_unreachable"].as_array().unwrap().iter().any(|it| it["address"] == address),
                "{health}"
            );
        }
    });
}

#[test]
fn advice_is_shown_and_leaves_the_cluster_healthy_and_a_failure_ends_with_its_cause() {
    with_brokers(3, &[], async |cluster| {
        let [_, follower, other] = voters(&cluster).await;
        cluster.hosts[&follower].jump_wall_ms(3_600_000);
        cluster.sleep(10).await;
        let advice = format!("Node {follower}: the clock of this machine is 3600 s ahead");
        assert!(cluster.expect("cluster health", 0, &advice).await.out.starts_with("healthy: 3 brokers"));
        cluster.expect("top -n 1", 0, &advice).await;

        cluster.world.refuse(&cluster.hosts[&follower], &cluster.hosts[&other]);
        cluster.world.reset_connections(&cluster.hosts[&other]);
        cluster.sleep(20).await;
        cluster.expect("cluster health", 10, &format!("Node {follower}: requests to node {other} at")).await;
        cluster.world.heal();
        cluster.sleep(2).await;
        cluster.expect("cluster health", 0, "healthy: 3 brokers").await;
    });
}

#[test]
fn a_broker_that_refuses_to_tell_its_notices_is_a_problem() {
    with_brokers(0, &[], async |cluster| {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        cluster.overrides.replace(vec![authorizer.to_owned(), "super.users=User:ANONYMOUS".to_owned()]);
        cluster.start(1..=3).await;
        cluster.expect("acl add --allow ANONYMOUS --operation cluster-action --cluster", 0, "").await;
        cluster.overrides.replace(vec![authorizer.to_owned(), "super.users=User:admin".to_owned()]);
        cluster.start([4]).await;
        let problem = "Node 4: its notices cannot be read: it denies Describe on the cluster to User:ANONYMOUS";
        cluster.expect("cluster health", 10, problem).await.expect(10, "super.users");
        cluster.expect("cluster health", 10, "The search for hanging transactions has failed").await;

        cluster.expect("acl add --allow ANONYMOUS --operation describe --cluster", 0, "").await;
        cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
    });
}

#[test]
fn damaged_records_make_the_cluster_unhealthy() {
    with_brokers(3, &[], async |cluster| {
        sim_cluster::expect_errors(&["records on the disk are damaged"]);
        cluster.fill("orders", "-p 1 -r 1", 48).await;
        let id = cluster.replicas("orders").await[0][0].as_i64().unwrap() as i32;
        // After a restart the records are in their segment, and not in memory.
        restart_with(&cluster, id, &[]).await;
        let disk = cluster.hosts[&id].disk();
        let is_segment = |path: &str| path.contains("/orders-0") && path.ends_with(".log");
        let (path, _) = disk.files().into_iter().find(|(path, _)| is_segment(path)).unwrap();
        disk.rot(&path, 20_000, 1);
        disk.evict(&path);
        cluster.expect("consume orders --offset start:end -f %o", 1, "damaged").await;
        let damaged = format!("On broker {id}, orders-0 is damaged from offset");
        let table = cluster.expect("cluster health", 10, &damaged).await.out;
        assert!(table.contains("\n  docs/repair.md#replicas-with-damaged-records\n"), "{table}");
        assert_eq!(unhealthy(&cluster).await["faulty_ranges"][0]["topic"], "orders");
    });
}

#[test]
fn a_voter_with_a_wrong_address_stops_a_rolling_restart_and_may_be_repaired() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 3 -r 3 -c min.insync.replicas=2", 64).await;
        let [active, first, second] = voters(&cluster).await;
        let [ip, other_ip] = [first, second].map(|id| cluster.hosts[&id].ip());
        for (wrong, cause) in [
            (format!("{ip}:9193"), "refused".to_owned()),
            (format!("{other_ip}:9093"), format!("node {second} responds there")),
            (format!("{ip}:9092"), "mixed up".to_owned()),
        ] {
            cluster.expect(&format!("broker maintenance {first}"), 0, "may be stopped now").await;
            let advertised = format!("advertised.listeners=PLAINTEXT://{ip}:9092,CONTROLLER://{wrong}");
            restart_with(&cluster, first, &[&advertised]).await;
            cluster.sleep(15).await;
            let problem = format!("no other node reaches this one at its controller address {wrong}");
            for (path, status) in [("/health/ready", " 200 "), ("/health/ready?in-sync", " 503 ")] {
                let response = get(&cluster, first, path).await;
                assert!([status, &problem, &cause].iter().all(|text| response.contains(text)), "{response}");
            }
            cluster.expect("cluster health", 10, &format!("Node {first}: {problem}")).await;
            cluster.expect(&format!("broker maintenance {second}"), 11, &problem).await;
        }
        cluster.expect(&format!("broker maintenance {first} --end"), 0, "").await;
        cluster.expect(&format!("broker maintenance {active} --force"), 11, "no caught-up majority").await;
        assert!(get(&cluster, first, "/health/restartable").await.contains(" 200 "));

        restart_with(&cluster, first, &[]).await;
        assert!(get(&cluster, first, "/health/ready?in-sync").await.contains(" 200 "));
        cluster.expect("cluster health", 0, "healthy: 3 brokers").await;
        cluster.expect(&format!("broker maintenance {second}"), 0, "may be stopped now").await;
    });
}

#[test]
fn disks_are_replaced_in_turn_as_soon_as_the_last_node_is_in_sync_or_the_cluster_is_healthy() {
    for asks_node in [true, false] {
        with_brokers(3, &[], async move |cluster| {
            sim_cluster::fault_errors::OUTAGE.expect();
            cluster.overrides.replace(vec![HTTP.to_owned()]);
            for id in 1..=3 {
                cluster.bootstrap.set(id % 3 + 1);
                cluster.kill(id).await;
                cluster.hosts[&id].replace_disk(env::sim::Disk::new(id as u64));
                cluster.start([id]).await;

                let is_ready = async || match asks_node {
                    true => get(&cluster, id, "/health/ready?in-sync").await.contains(" 200 "),
                    false => cluster.run("cluster health").await.code == 0,
                };
                let deadline = cluster.env.clock.now() + Duration::from_secs(60);
                while !is_ready().await {
                    assert!(cluster.env.clock.now() < deadline, "node {id} does not get ready");
                    cluster.env.clock.sleep_until(cluster.env.clock.now() + Duration::from_millis(50)).await;
                }
            }
            cluster.expect("cluster health", 0, "3 controllers").await;
        });
    }
}

#[test]
fn a_broker_with_a_wrong_inter_broker_address_stops_a_rolling_restart() {
    with_brokers(4, &[], async |cluster| {
        cluster.fill("orders", "-p 4 -r 3", 64).await;
        let wrong = format!("{}:9192", cluster.hosts[&4].ip());
        restart_with(&cluster, 4, &[&format!("advertised.listeners=PLAINTEXT://{wrong}")]).await;
        let problem = format!("no other node reaches this one at its inter-broker address {wrong}");
        let response = get(&cluster, 4, "/health/ready?in-sync").await;
        assert!(response.contains(" 503 ") && response.contains(&problem), "{response}");
        cluster.expect("cluster health", 10, &format!("The broker 4 cannot be reached at {wrong}")).await;
        cluster.expect("broker maintenance 2", 11, &problem).await;
        assert!(get(&cluster, 4, "/health/restartable").await.contains(" 200 "));
    });
}

#[test]
fn a_refused_topic_names_the_limit_that_it_is_above() {
    with_brokers(0, &[], async |cluster| {
        cluster.overrides.replace(vec!["ottla.replicas.max=2".to_owned()]);
        cluster.start(1..=3).await;
        cluster.expect("topic create huge -p 10001", 1, "The limit is 10000 new partitions in one request").await;
        cluster.expect("topic create full -p 2 -r 3", 0, "").await;
        let refused = cluster.expect("bench produce new -n 1", 3, "ottla.replicas.max").await;
        assert!(!refused.err.contains("auto.create.topics.enable"), "{}", refused.err);
    });
}

/// The value of a metric's first sample.
pub fn sample(page: &str, name: &str) -> f64 {
    let line = page.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or_else(|| panic!("there is no {name}"))
}

#[test]
fn a_lost_metadata_snapshot_that_cannot_be_written_again_is_in_the_metrics() {
    with_brokers(0, &[], async |cluster| {
        cluster
            .overrides
            .replace(vec![HTTP.to_owned(), "metadata.log.max.record.bytes.between.snapshots=1".to_owned()]);
        cluster.start(1..=3).await;
        for name in ["first", "second", "third"] {
            cluster.expect(&format!("topic create {name}"), 0, "").await;
            cluster.sleep(1).await;
        }

        let disk = cluster.hosts[&1].disk();
        for (path, _) in disk.files().into_iter().filter(|(path, _)| path.ends_with(".checkpoint")) {
            disk.remove_file(path.as_ref()).unwrap();
        }
        disk.inject(Fault::no_space(Call::Write).on_path(".checkpoint").times(u64::MAX));
        let is_damaged = async |id| sample(&get(&cluster, id, "/metrics").await, "ottla_metadata_log_damaged") == 1.0;
        cluster.until("the metric", async || is_damaged(1).await).await;
        assert!(!is_damaged(2).await);
    });
}
