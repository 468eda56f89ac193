//! Tests that the clock of a machine with several nodes does not outvote the other machines, also while those are down.
//! The nodes 1 to 3 are voters on three machines, and the others are brokers beside them.
use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, Clock, ClusterTime, Env, Instant};

use super::cluster::{Cluster, with_cluster};
use super::{MONTH_MS, NOTHING};

/// The clock of a simulated host, as a container on the machine `machine_id` would have it.
struct ContainerClock {
    host: Arc<dyn Clock>,
    machine_id: u128,
}

impl Clock for ContainerClock {
    fn now(&self) -> Instant {
        self.host.now()
    }

    fn wall_ms(&self) -> i64 {
        self.host.wall_ms()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<()> {
        self.host.sleep_until(at)
    }

    fn machine_id(&self) -> Option<u128> {
        Some(self.machine_id)
    }
}

/// The nodes of each machine.
type Machines = &'static [&'static [i32]];

const TWO_NODES_EACH: Machines = &[&[1, 4], &[2, 5], &[3, 6]];
const MOST_ON_THE_FIRST: Machines = &[&[1, 4, 5], &[2], &[3]];
const ALL_ON_ONE: Machines = &[&[1, 2, 3, 4]];

impl Cluster {
    /// Lets the nodes of each machine report the same machine id, as its containers would.
    fn report_machine_ids(&mut self, machines: Machines) {
        self.wrap_env = Arc::new(move |env, id| {
            let index = machines.iter().position(|nodes| nodes.contains(&id)).expect("each node has a machine");
            Env { clock: Arc::new(ContainerClock { host: env.clock, machine_id: 1 + index as u128 }), ..env }
        });
    }

    async fn start_machines(&mut self, machines: Machines, have_ids: bool) {
        machines.concat().into_iter().for_each(|id| self.add_machine(id));
        if have_ids {
            self.report_machine_ids(machines);
        }
        self.start(machines.concat()).await.unwrap();
        self.world.sleep(Duration::from_secs(5)).await;
    }

    /// Sets the clock of a machine a month ahead, and returns whether any running node then expires data by it.
    async fn is_jump_followed(&self, machine: &[i32]) -> bool {
        machine.iter().for_each(|id| self.shift_clock(*id, MONTH_MS));
        self.world.sleep(Duration::from_secs(15)).await;
        let mut times = self.running.values().filter_map(|node| node.broker().env.clock.expiry_ms());
        times.any(|expiry_ms| expiry_ms > self.true_time_ms() + MONTH_MS / 2)
    }
}

fn is_first_machine_followed(machines: Machines, have_ids: bool, down: &'static [i32]) -> bool {
    with_cluster(move |mut cluster| async move {
        cluster.start_machines(machines, have_ids).await;
        cluster.kill_all(down).await;
        cluster.is_jump_followed(machines[0]).await
    })
}

#[test]
fn two_nodes_do_not_outvote_absent_ones_even_if_nothing_shows_that_they_share_a_machine() {
    assert!(!is_first_machine_followed(TWO_NODES_EACH, false, &[2, 3, 5, 6]));
    assert!(!is_first_machine_followed(TWO_NODES_EACH, false, &[3, 5, 6]));
}

#[test]
fn a_machine_with_most_of_the_nodes_does_not_outvote_the_others() {
    assert!(!is_first_machine_followed(MOST_ON_THE_FIRST, true, &[]));
    assert!(!is_first_machine_followed(MOST_ON_THE_FIRST, true, &[2, 3]));
}

#[test]
fn a_cluster_on_one_machine_follows_its_clock() {
    assert!(is_first_machine_followed(ALL_ON_ONE, true, &[]));
    assert!(is_first_machine_followed(ALL_ON_ONE, true, &[4]));
}

#[test]
fn a_machine_that_starts_with_a_wrong_clock_deletes_nothing_and_names_the_absent_nodes() {
    with_cluster(|mut cluster| async move {
        cluster.report_machine_ids(&[&[1, 2], &[3]]);
        cluster.begin().await;
        cluster.write(1).await;
        cluster.kill(3).await;
        cluster.let_expire().await;
        cluster.kill_all(&[1, 2]).await;
        [1, 2].into_iter().for_each(|id| cluster.shift_clock(id, MONTH_MS));
        cluster.start([1, 2]).await.unwrap();
        cluster.let_expire().await;
        for id in [1, 2] {
            assert!(matches!(cluster.cluster_time(id), ClusterTime::Unknown { .. }));
            assert_eq!(cluster.running[&id].broker().env.clock.awaited_nodes(), [3]);
        }
        // Transaction timeouts apply even while the time is unknown.
        let mut lost = cluster.lost(&[1]).await;
        lost.remove(&super::Kind::OpenTransactions);
        assert_eq!(lost, NOTHING);
    });
}

#[cfg(feature = "mutants")]
#[test]
fn planted_bugs_of_the_cluster_time_are_found() {
    node::plant(Some(node::Mutant::ClockMajorityOfResponders));
    assert!(is_first_machine_followed(TWO_NODES_EACH, false, &[2, 3, 5, 6]));
    node::plant(Some(node::Mutant::ClockVotePerNode));
    assert!(is_first_machine_followed(MOST_ON_THE_FIRST, true, &[]));
    node::plant(Some(node::Mutant::JumpOnStaleClocks));
    assert!(with_cluster(|mut cluster| async move {
        cluster.begin().await;
        cluster.write(1).await;
        cluster.follows_clocks_that_are_ahead_in_turn().await
    }));
    node::plant(None);
}
