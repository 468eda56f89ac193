//! Searches for races in a real cluster. Its nodes pause at random at their locks and wake-ups (`env/race_search`), and
//! the simulator's clients and checks run against it while topics, leaders, groups and transactions come and go,
//! and replicas move between log directories.
//! `OTTLA_RACE_SECONDS` sets how long. After a failure the logs and the data of the nodes are kept.
mod lock_order;

use std::time::{Duration, Instant};

use env::sim::SeededRng;

use crate::cluster_run::client_thread;
use crate::cluster_run::nodes::{NODES, Nodes};
use crate::cluster_run::workload::Workload;
use crate::harness::Signal;

const SECONDS_BY_DEFAULT: u64 = 20;
/// On a slow machine the run takes longer, until each kind of disruption has happened.
const ROUNDS_MIN: usize = 4;

#[test]
fn a_cluster_that_pauses_at_random_loses_nothing_and_never_stalls() {
    let seconds =
        std::env::var("OTTLA_RACE_SECONDS").map_or(SECONDS_BY_DEFAULT, |text| text.parse().expect("a number"));
    let mut nodes = Nodes::start();
    let addresses = nodes.addresses();
    let logs = client_thread::run(|env| async move {
        let mut chance = SeededRng::new(env.rng.next_u64());
        let mut workload = Workload::start(env, addresses, chance.fork()).await;
        let (began, mut round) = (Instant::now(), 0);
        while round < ROUNDS_MIN || began.elapsed() < Duration::from_secs(seconds) {
            // A restart would also end a stall, so the cluster must be whole and make progress before each.
            workload.until_whole_and_moving(|| nodes.assert_alive()).await;
            workload.move_between_directories().await;
            match round % ROUNDS_MIN {
                0 | 2 => workload.move_leaders().await,
                restart => {
                    let signal = if restart == 1 { Signal::TERM } else { Signal::KILL };
                    nodes.restart(chance.index(NODES), signal).await;
                }
            }
            round += 1;
        }
        workload.until_whole_and_moving(|| nodes.assert_alive()).await;
        println!("{round} rounds: {}", workload.finish_and_verify().await);
        nodes.stop()
    });
    let order = lock_order::parse(&logs);
    order.iter().for_each(|(outer, inner)| println!("{outer} -> {inner}"));
    assert!(!order.is_empty(), "the nodes have reported no lock order, so they do not pause either");
    let cyclic = lock_order::on_cycles(&order);
    assert!(cyclic.is_empty(), "these locks are taken in both orders, which can deadlock: {cyclic:#?}");
}
