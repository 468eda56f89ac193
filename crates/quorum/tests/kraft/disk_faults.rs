//! Tests of a KRaft replica under disk faults: power loss at any moment, a full disk, and corruption.
use env::sim::{SeededRng, Settings, World, simulate};
use quorum::kraft::{BatchContent, InitialSnapshot, InspectedLog, OpenError, Quorum, inspect, inspect_for_recovery};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::nodes::{Node, initial_voters, nodes, record, three, until};

fn leader(nodes: &[Node]) -> &Node {
    nodes.iter().find(|node| node.leads()).expect("somebody leads")
}

async fn all_have(world: &World, nodes: &[Node], value: &str) {
    let value = record(value);
    until(world, "all have it", || nodes.iter().all(|node| node.seen.lock().unwrap().values.last() == Some(&value)))
        .await;
}

/// The power fails at each disk operation in turn, starting with the first one on an empty disk.
#[test]
fn a_node_alone_comes_back_from_a_power_loss_at_any_moment() {
    for operation in 0..80 {
        simulate(Settings::seed(operation), move |world| async move {
            let mut nodes = nodes(&world, 1);
            let members = initial_voters(&nodes);
            nodes[0].host.power_loss_in(operation);
            let env = nodes[0].host.env();
            let opened = quorum::kraft::Quorum::open(
                &env,
                std::path::Path::new("/data/metadata"),
                nodes[0].settings(members.clone()),
            );
            let soon = world.sleep(std::time::Duration::from_millis(300));
            tokio::select! {
                biased;
                () = nodes[0].host.down() => {}
                _ = async { drop(opened.await); std::future::pending::<()>().await } => {}
                () = soon => {}
            }
            nodes[0].host.kill();
            for round in 0..3 {
                nodes[0].start(members.clone()).await;
                until(&world, "it leads", || nodes[0].leads()).await;
                assert!(nodes[0].write(&format!("{round}")).await);
                nodes[0].host.power_loss();
            }
            nodes[0].start(members).await;
            until(&world, "it leads", || nodes[0].leads()).await;
            assert_eq!(nodes[0].seen.lock().unwrap().values, ["0", "1", "2"].map(record));
        });
    }
}

#[test]
fn full_disks_do_not_end_it() {
    simulate(Settings::seed(5), |world| async move {
        let nodes = three(&world).await;
        // A new directory allocates its second journal file and its segment in the background.
        world.sleep(std::time::Duration::from_secs(2)).await;
        nodes.iter().for_each(|node| node.host.disk().exhaust(env::sim::disk::Exhausted::Both));

        // Those two files take 4,096 commits, so they must be recycled.
        for number in 0..5_000 {
            let name = number.to_string();
            tokio::select! { biased;
                is_committed = leader(&nodes).write(&name) => assert!(is_committed, "{number}"),
                () = world.sleep(std::time::Duration::from_secs(10)) => panic!("record {number} is not committed"),
            }
        }
        all_have(&world, &nodes, "4999").await;
        nodes.iter().for_each(|node| node.host.disk().set_free_bytes(1 << 40));
        world.sleep(std::time::Duration::from_secs(5)).await;
        assert!(leader(&nodes).write("there is space again").await);
        all_have(&world, &nodes, "there is space again").await;
    });
}

/// Corrupts a random byte of the first non-empty file whose path contains `part`.
fn rot(node: &Node, part: &str, rng: &mut SeededRng) {
    let disk = node.host.disk();
    let used = |path: &str| disk.visible(path).and_then(|bytes| bytes.iter().rposition(|byte| *byte != 0));
    let files = disk.files();
    let files = files.iter().filter(|(path, _)| path.contains(part));
    let (path, last) = files.filter_map(|(path, _)| Some((path, used(path)?))).next().expect("there is something");
    disk.evict(path);
    disk.rot(path, rng.in_range(0..last as u64 + 1), 0x55);
}

#[test]
fn a_damaged_log_is_had_again_from_the_others() {
    let mut recovered = 0;
    for seed in 0..30 {
        recovered += simulate(Settings::seed(seed), move |world| async move {
            let mut rng = SeededRng::new(seed);
            let mut nodes = three(&world).await;
            let members = initial_voters(&nodes);
            for number in 0..20 {
                assert!(leader(&nodes).write(&format!("{number}")).await);
            }
            all_have(&world, &nodes, "19").await;
            // Wait until all records have been written from the journal to the log segments.
            world.sleep(std::time::Duration::from_secs(3)).await;
            let victim = rng.index(3);
            if rng.happens(0.5) {
                nodes[victim].quorum().close().await;
            }
            nodes[victim].host.kill();
            let part = *rng.pick(&["__cluster_metadata-0", "lane-0", "vote-0"]);
            rot(&nodes[victim], part, &mut rng);
            nodes[victim].start(members).await;
            let was_suspect = nodes[victim].quorum().is_suspect();
            until(&world, "somebody leads", || nodes.iter().any(Node::leads)).await;
            assert!(leader(&nodes).write("after the damage").await);
            all_have(&world, &nodes, "after the damage").await;
            until(&world, "it is trusted again", || !nodes[victim].quorum().is_suspect()).await;
            for node in &nodes {
                let seen = node.seen.lock().unwrap();
                assert_eq!((seen.values.len(), &seen.failed), (21, &None), "node {}", node.id);
            }
            usize::from(was_suspect)
        })
        .0;
    }
    assert!(recovered > 5, "only {recovered} have noticed that something is lost");
}

#[test]
fn the_only_voter_refuses_every_start_after_losing_the_creation_of_its_log() {
    simulate(Settings::seed(4), |world| async move {
        let mut nodes = nodes(&world, 1);
        let members = initial_voters(&nodes);
        nodes[0].start(members.clone()).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert!(nodes[0].write("0").await);
        nodes[0].host.kill();
        nodes[0].host.boot();

        let directory = std::path::Path::new("/data/metadata");
        nodes[0].host.env().disk.remove_file(&directory.join("lane/lane-00000")).expect("it exists");
        for start in 0..3 {
            let opened = Quorum::open(&nodes[0].host.env(), directory, nodes[0].settings(members.clone())).await;
            let Err(error @ OpenError::Damaged { .. }) = opened.map(drop) else {
                panic!("start {start} is not refused")
            };
            assert!(error.to_string().contains("the record of its creation"), "{error}");

            // The refused start has time to write a checkpoint beyond the damage.
            world.sleep(std::time::Duration::from_secs(1)).await;
            nodes[0].host.kill();
            nodes[0].host.boot();
        }
    });
}

/// No other node has the lost data, so the files must be kept for an operator to repair or restore.
#[test]
fn the_only_voter_refuses_to_start_without_its_snapshot_and_deletes_nothing() {
    simulate(Settings::seed(2), |world| async move {
        let mut nodes = nodes(&world, 1);
        let members = initial_voters(&nodes);
        let end = OffsetAndEpoch { epoch: LeaderEpoch(3), offset: Offset(70) };
        let initial = InitialSnapshot { node_id: BrokerId(1), cluster_id: "one".to_owned(), end, is_static: false };
        let directory = std::path::Path::new("/data/metadata");
        let pieces = Box::new(["a", "b"].map(record).into_iter());
        initial.write(&nodes[0].host.env(), directory, pieces).expect("there is nothing yet");
        let disk = nodes[0].host.disk();
        let (snapshot, _) = disk.files().into_iter().find(|(path, _)| path.ends_with(".checkpoint")).expect("written");
        disk.evict(&snapshot);
        disk.rot(&snapshot, 200, 0x55);
        for _ in 0..3 {
            let opened = Quorum::open(&nodes[0].host.env(), directory, nodes[0].settings(members.clone())).await;
            let Err(error @ OpenError::Damaged { .. }) = opened.map(drop) else { panic!("it starts without it") };
            assert!(error.to_string().contains("the snapshot at 70 is damaged"), "{error}");
            nodes[0].host.kill();
            nodes[0].host.boot();
        }
        // Flipping the same bits again repairs the file, as an operator would.
        nodes[0].host.disk().rot(&snapshot, 200, 0x55);
        nodes[0].start(members).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert_eq!(nodes[0].seen.lock().unwrap().values, ["a", "b"].map(record));
    });
}

#[test]
fn a_damaged_snapshot_costs_nothing_as_long_as_the_log_has_the_same() {
    simulate(Settings::seed(3), |world| async move {
        let mut nodes = nodes(&world, 1);
        let members = initial_voters(&nodes);
        nodes[0].start(members.clone()).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert!(nodes[0].write("0").await);
        let at = nodes[0].seen.lock().unwrap().end;
        nodes[0].quorum().take_snapshot(at, Box::new([record("0")].into_iter()));
        world.sleep(std::time::Duration::from_secs(1)).await;
        assert!(nodes[0].write("1").await);
        nodes[0].host.kill();
        rot(&nodes[0], ".checkpoint", &mut SeededRng::new(3));
        for _ in 0..2 {
            nodes[0].start(members.clone()).await;
            until(&world, "it leads", || nodes[0].leads()).await;
            let (seen, kept) = (nodes[0].seen.lock().unwrap().values.clone(), nodes[0].host.disk().files());
            assert_eq!(seen, ["0", "1"].map(record));
            assert!(kept.iter().any(|(path, _)| path.ends_with(".checkpoint.damaged")), "it is kept for inspection");
            nodes[0].host.power_loss();
        }
    });
}

#[test]
fn a_node_that_has_lost_its_votes_waits_for_a_leader() {
    simulate(Settings::seed(7), |world| async move {
        let mut nodes = three(&world).await;
        let members = initial_voters(&nodes);
        assert!(leader(&nodes).write("before").await);
        all_have(&world, &nodes, "before").await;
        nodes.iter().for_each(|node| node.host.kill());
        for file in ["vote-0", "vote-1"] {
            nodes[0].host.disk().rot(format!("/data/metadata/{file}"), 20, 0x55);
        }
        // The first node has lost its vote files and does not vote, so two running nodes cannot elect a leader.
        nodes[0].start(members.clone()).await;
        nodes[1].start(members.clone()).await;
        world.sleep(std::time::Duration::from_secs(20)).await;
        assert!(nodes[0].quorum().is_suspect() && !nodes.iter().any(Node::leads));
        nodes[2].start(members).await;
        until(&world, "somebody leads", || nodes.iter().any(Node::leads)).await;
        assert!(leader(&nodes).write("after").await);
        until(&world, "it is trusted again", || !nodes[0].quorum().is_suspect()).await;
    });
}

/// Kills the node. Returns the records of its current log, and those that a quorum recovery would use.
fn current_and_recoverable(node: &Node) -> (Vec<bytes::Bytes>, Vec<bytes::Bytes>) {
    let values = |log: InspectedLog| -> Vec<bytes::Bytes> {
        let values = log.batches.into_iter().flat_map(|batch| match batch.content {
            BatchContent::Records(values) => values,
            BatchContent::EpochBegan | BatchContent::Quorum => Vec::new(),
        });
        values.collect()
    };
    node.host.kill();
    node.host.boot();

    let env = node.host.env();
    let directory = std::path::Path::new("/data/metadata");
    let current = inspect(&env.disk, directory).expect("it is stopped");
    let recoverable = inspect_for_recovery(&env.disk, directory).expect("it is stopped");
    (values(current), values(recoverable))
}

#[test]
fn a_quorum_recovery_reads_the_kept_log_until_the_node_has_caught_up() {
    simulate(Settings::seed(7), |world| async move {
        let mut nodes = three(&world).await;
        let members = initial_voters(&nodes);
        assert!(leader(&nodes).write("before").await);
        all_have(&world, &nodes, "before").await;
        world.sleep(std::time::Duration::from_secs(1)).await;
        nodes.iter().for_each(|node| node.host.kill());
        for file in ["vote-0", "vote-1"] {
            nodes[0].host.disk().rot(format!("/data/metadata/{file}"), 20, 0x55);
        }

        for _ in 0..3 {
            nodes[0].start(members.clone()).await;
            world.sleep(std::time::Duration::from_secs(3)).await;
            let (current, recoverable) = current_and_recoverable(&nodes[0]);
            assert!(current.is_empty(), "the first start has begun an empty log");
            assert_eq!(recoverable, [record("before")]);
        }

        for node in &mut nodes {
            node.start(members.clone()).await;
        }
        until(&world, "somebody leads", || nodes.iter().any(Node::leads)).await;
        assert!(leader(&nodes).write("after").await);
        all_have(&world, &nodes, "after").await;
        until(&world, "it is trusted again", || !nodes[0].quorum().is_suspect()).await;
        world.sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(current_and_recoverable(&nodes[0]).1, ["before", "after"].map(record));
    });
}

#[test]
fn the_only_voter_refuses_to_start_until_its_segments_are_back() {
    simulate(Settings::seed(4), |world| async move {
        let mut nodes = nodes(&world, 1);
        let members = initial_voters(&nodes);
        nodes[0].start(members.clone()).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert!(nodes[0].write("0").await);
        nodes[0].quorum().close().await;

        let directory = std::path::Path::new("/data/metadata");
        let segments = directory.join("__cluster_metadata-0.1");
        let elsewhere = std::path::Path::new("/data/elsewhere");
        nodes[0].host.env().disk.rename(&segments, elsewhere).expect("it exists");
        for accepts_loss in [false, true, false] {
            nodes[0].host.kill();
            nodes[0].host.boot();
            let env = nodes[0].host.env();
            if accepts_loss {
                env::disk::replace_file(&*env.disk, &directory.join("accept-loss"), b"").expect("there is space");
            }

            let opened = Quorum::open(&env, directory, nodes[0].settings(members.clone())).await;
            let Err(error @ OpenError::Damaged { .. }) = opened.map(drop) else { panic!("it starts without them") };
            assert!(error.to_string().contains("missing in /data/metadata/__cluster_metadata-0.1"), "{error}");
            // The refused start has time to record the faulty range in a checkpoint.
            world.sleep(std::time::Duration::from_secs(1)).await;
        }

        nodes[0].host.env().disk.rename(elsewhere, &segments).expect("no start has made it again");
        nodes[0].host.kill();
        nodes[0].start(members).await;
        until(&world, "it leads", || nodes[0].leads()).await;
        assert_eq!(nodes[0].seen.lock().unwrap().values, [record("0")]);
    });
}
