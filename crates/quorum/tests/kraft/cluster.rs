//! Tests of cluster formation, failover and snapshot transfer, with simulated sockets and disks.
use std::time::Duration;

use env::sim::disk::Exhausted;
use env::sim::{Settings, simulate};
use quorum::kraft::{Event, Members, Quorum};
use record::{Offset, OffsetAndEpoch};

use super::nodes::{DIRECTORY, Node, PORT, address, initial_voters, nodes, record, three, until};
use super::server::{listen, serve};

fn leader(nodes: &[Node]) -> Option<usize> {
    nodes.iter().position(Node::leads)
}

/// Whether all running nodes have consumed the metadata log up to the same offset.
fn agree(nodes: &[Node]) -> bool {
    let up: Vec<_> = nodes.iter().filter(|node| node.host.is_up()).collect();
    let end = |node: &Node| -> OffsetAndEpoch { node.seen.lock().unwrap().end };
    let newest = up.iter().map(|node| end(node)).max();
    up.iter().all(|node| Some(end(node)) == newest)
}

#[test]
fn three_nodes_form_a_cluster_and_lose_any_one_of_them() {
    for seed in 0..5 {
        simulate(Settings::seed(seed), |world| async move {
            let mut nodes = three(&world).await;
            let members = initial_voters(&nodes);
            let id = nodes[0].quorum().cluster_id();
            let mut written = Vec::new();
            for round in 0..6 {
                for number in 0..10 {
                    let name = format!("{round}-{number}");
                    let writer = leader(&nodes).expect("somebody leads");
                    assert!(nodes[writer].write(&name).await);
                    written.push(record(&name));
                }
                let victim = match round % 2 {
                    0 => leader(&nodes).expect("somebody leads"),
                    _ => round / 2,
                };
                if round % 3 == 0 {
                    nodes[victim].host.kill()
                } else {
                    nodes[victim].host.power_loss()
                }
                until(&world, "another one leads", || leader(&nodes).is_some()).await;
                let writer = leader(&nodes).expect("somebody leads");
                assert!(nodes[writer].write("with two").await);
                written.push(record("with two"));
                nodes[victim].start(members.clone()).await;
                until(&world, "all have the same", || agree(&nodes)).await;
            }
            for node in &nodes {
                let seen = node.seen.lock().unwrap();
                assert_eq!(seen.values, written, "node {}", node.id);
                assert_eq!((node.quorum().cluster_id(), &seen.failed), (id.clone(), &None));
            }
        });
    }
}

#[test]
fn a_node_alone_leads_without_waiting_for_any_timeout() {
    simulate(Settings::seed(1), |world| async move {
        let mut nodes = nodes(&world, 1);
        let members = initial_voters(&nodes);
        for round in 0..3 {
            let begun = world.now();
            nodes[0].start(members.clone()).await;
            until(&world, "it leads", || nodes[0].leads()).await;
            assert!(world.now() - begun < Duration::from_millis(150), "{:?}", world.now() - begun);
            assert!(nodes[0].write(&format!("{round}")).await);
            match round {
                0 => nodes[0].quorum().close().await,
                _ => nodes[0].host.power_loss(),
            }
            nodes[0].host.kill();
        }
        nodes[0].start(members).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert_eq!(nodes[0].seen.lock().unwrap().values, ["0", "1", "2"].map(record));
    });
}

#[test]
fn a_follower_that_comes_back_late_begins_with_a_snapshot() {
    come_back_late(None);
}

#[test]
fn a_follower_downloads_a_snapshot_without_a_free_byte_or_inode() {
    come_back_late(Some(Exhausted::Both));
}

fn come_back_late(exhausted: Option<Exhausted>) {
    simulate(Settings::seed(3), move |world| async move {
        let mut nodes = three(&world).await;
        // A new directory allocates its reserves in the background.
        world.sleep(Duration::from_secs(2)).await;
        let members = initial_voters(&nodes);
        let first = leader(&nodes).unwrap();
        let late = (first + 1) % 3;
        assert!(nodes[first].write("0").await);
        nodes[late].host.kill();
        for round in 1..=3 {
            for number in 0..20 {
                assert!(nodes[first].write(&format!("{round}-{number}")).await);
            }
            until(&world, "its own reader has it", || agree(&nodes)).await;
            let (at, values) = {
                let seen = nodes[first].seen.lock().unwrap();
                (seen.end, seen.values.clone())
            };
            nodes[first].quorum().take_snapshot(at, Box::new(values.into_iter()));
            world.sleep(Duration::from_millis(500)).await;
        }
        if let Some(exhausted) = exhausted {
            nodes[late].host.disk().exhaust(exhausted);
        }
        nodes[late].start(members.clone()).await;
        until(&world, "it has everything", || agree(&nodes)).await;
        let seen = |node: usize| {
            let seen = nodes[node].seen.lock().unwrap();
            (seen.snapshots, seen.values.clone())
        };
        assert_eq!((seen(late).0, seen(late).1.len()), (1, 61));
        assert_eq!(seen(late).1, seen(first).1);
        // After a restart, the node loads the same snapshot from its own disk.
        nodes[late].host.power_loss();
        nodes[late].start(members).await;
        until(&world, "it has everything", || agree(&nodes)).await;
        assert_eq!(nodes[late].seen.lock().unwrap().snapshots, 1);
    });
}

/// A new node saves a cluster id that its records do not imply before it appends them. A consumer that looked for them
/// meanwhile without yielding would never let this simulation go on.
#[test]
fn a_consumer_waits_for_committed_records_whose_append_is_still_queued() {
    simulate(Settings::seed(1), |world| async move {
        let nodes = nodes(&world, 2);
        let (env, mut settings) = (nodes[0].host.env(), nodes[0].settings(initial_voters(&nodes[..1])));
        settings.cluster_id = Some("q1Sh-9_ISia_zwGINzRvyQ".into());
        let (voter, _events) = Quorum::open(&env, DIRECTORY.as_ref(), settings).await.unwrap();
        serve(&env, &voter, listen(&env, (nodes[0].host.ip(), PORT).into()));
        until(&world, "records are committed", || voter.role().committed > Offset::ZERO).await;

        let mut settings = nodes[1].settings(Members::BootstrapServers(vec![address(&nodes[0])]));
        (settings.is_controller, settings.joins) = (false, false);
        let (observer, mut events) = Quorum::open(&nodes[1].host.env(), DIRECTORY.as_ref(), settings).await.unwrap();
        while observer.role().committed == Offset::ZERO {
            world.sleep(Duration::from_micros(10)).await;
        }
        let event = events.next().await;
        assert!(matches!(event, Some(Event::Batch { base: Offset::ZERO, .. })), "{event:?}");
    });
}
