//! Runs three nodes under random crashes and partitions. Every acknowledged record must survive, once and in order.
use std::time::Duration;

use env::sim::{SeededRng, Settings, World, simulate};

use super::nodes::{Node, initial_voters, record, three, until};

async fn run_scenario(world: World, seed: u64) {
    let mut rng = SeededRng::new(seed);
    let mut nodes = three(&world).await;
    let members = initial_voters(&nodes);
    let mut acknowledged = Vec::new();
    for turn in 0..150 {
        let node = rng.index(3);
        match rng.in_range(0..40) {
            0 => nodes[node].host.kill(),
            1 => nodes[node].host.power_loss(),
            2 if nodes[node].host.is_up() => nodes[node].host.power_loss_in(rng.in_range(0..30)),
            3 => world.partition(&nodes[node].host, &nodes[(node + 1) % 3].host),
            4 | 5 => world.heal(),
            6 | 7 if nodes[node].host.is_up() => {
                let (at, values) = {
                    let seen = nodes[node].seen.lock().unwrap();
                    (seen.end, seen.values.clone())
                };
                nodes[node].quorum().take_snapshot(at, Box::new(values.into_iter()));
            }
            _ => {}
        }
        for node in &mut nodes {
            if !node.host.is_up() && rng.happens(0.2) {
                node.start(members.clone()).await;
            }
        }
        if let Some(writer) = nodes.iter().position(Node::leads) {
            let name = format!("{turn}");
            // The write needs a timeout, since it never completes if the leader's host crashes during it.
            let soon = world.sleep(Duration::from_secs(3));
            let write = nodes[writer].write(&name);
            let is_acknowledged = tokio::select! {
                biased;
                done = write => done,
                () = soon => false,
            };
            if is_acknowledged {
                acknowledged.push(record(&name));
            }
        }
        world.sleep(Duration::from_millis(rng.in_range(1..400))).await;
    }
    world.heal();
    for node in &mut nodes {
        // Restart every node, which also cancels any power loss that is still planned.
        node.host.kill();
        node.start(members.clone()).await;
    }
    until(&world, "somebody leads", || nodes.iter().any(Node::leads)).await;
    let writer = nodes.iter().position(Node::leads).expect("checked above");
    assert!(nodes[writer].write("last").await);
    let last = record("last");
    until(&world, "all have the last record", || {
        nodes.iter().all(|node| node.seen.lock().unwrap().values.last() == Some(&last))
    })
    .await;
    let values = nodes[0].seen.lock().unwrap().values.clone();
    for node in &nodes {
        let seen = node.seen.lock().unwrap();
        assert_eq!((&seen.values, &seen.failed), (&values, &None), "node {}", node.id);
    }
    let mut rest = values.iter();
    for value in &acknowledged {
        assert!(rest.any(|known| known == value), "{value:?} was acknowledged, and is lost or out of order");
    }
    let mut unique = values.clone();
    unique.sort();
    unique.dedup();
    assert_eq!(unique.len(), values.len(), "something is there twice");
    assert!(acknowledged.len() > 10, "only {} records were acknowledged", acknowledged.len());
}

#[test]
fn what_was_acknowledged_is_there_once_and_in_order() {
    let seeds = std::env::var("OTTLA_QUORUM_SEEDS").ok().map_or(20, |seeds| seeds.parse().expect("a number"));
    let first: u64 = std::env::var("OTTLA_SEED").ok().map_or(0, |seed| seed.parse().expect("a seed"));
    for seed in first..first + seeds {
        let told = std::panic::catch_unwind(|| simulate(Settings::seed(seed), |world| run_scenario(world, seed)));
        assert!(told.is_ok(), "seed {seed}");
    }
}
