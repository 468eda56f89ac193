//! Tests that a node's metadata directory cannot join the quorum a second time when it is copied to another host.
use std::sync::Arc;
use std::time::Duration;

use env::sim::{Settings, simulate};

use super::nodes::{Node, initial_voters, three, until};

#[test]
fn a_copied_directory_is_refused_by_name_and_the_original_goes_on() {
    simulate(Settings::seed(4), |world| async move {
        let nodes = three(&world).await;
        let members = initial_voters(&nodes);
        for original in 0..3 {
            let host = world.host_with_disk(&format!("copy {original}"), nodes[original].host.disk().fork());
            let mut copy = Node { id: nodes[original].id, host, quorum: None, seen: Arc::default() };
            copy.start(members.clone()).await;
            until(&world, "it gives up", || copy.seen.lock().unwrap().failed.is_some()).await;
            let reason = copy.seen.lock().unwrap().failed.take().expect("checked above");
            assert!(reason.contains("a copy of this metadata directory"), "{reason}");
            let writer = nodes.iter().find(|node| node.leads()).expect("nobody has disturbed the leader");
            assert!(writer.write("on").await);
        }
        assert!(nodes.iter().all(|node| node.seen.lock().unwrap().failed.is_none()));
    });
}

/// The check for a duplicate process must not delay a restart: the node's own listener responds to it at once.
#[test]
fn a_voter_that_starts_again_finds_only_itself_and_loses_no_time() {
    simulate(Settings::seed(5), |world| async move {
        let mut nodes = three(&world).await;
        let members = initial_voters(&nodes);
        for again in 0..3 {
            until(&world, "somebody leads", || nodes.iter().any(Node::leads)).await;
            nodes[again].host.kill();
            until(&world, "somebody else leads", || nodes.iter().any(Node::leads)).await;
            nodes[again].start(members.clone()).await;
            let begun = world.now();
            until(&world, "it follows", || nodes[again].quorum().role().state == "follower").await;
            let end = nodes[again].quorum().role().log_end;
            assert!(nodes.iter().find(|node| node.leads()).expect("checked above").write("on").await);
            until(&world, "it has what is new", || nodes[again].quorum().role().log_end > end).await;
            assert!(world.now() - begun < Duration::from_millis(500), "{:?}", world.now() - begun);
        }
    });
}
