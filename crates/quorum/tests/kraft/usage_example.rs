//! An example of how the controller uses the quorum: open it, consume committed records, propose records as the leader,
//! take a snapshot, and close it.
use std::path::Path;

use env::sim::{Settings as Simulated, simulate};
use quorum::kraft::{Event, InitialVoter, Members, Quorum, Settings, Timing};
use record::{BrokerId, Offset};

use super::nodes::record;
use super::server::LISTENER;

#[test]
fn a_controller_opens_follows_decides_takes_a_snapshot_and_closes() {
    simulate(Simulated::seed(1), |world| async move {
        let host = world.host("n1");
        let env = host.env();
        let address = connections::Address::new("localhost", 9093);
        let settings = Settings {
            node_id: BrokerId(1),
            endpoints: vec![(LISTENER.to_owned(), address.clone())],
            listener: LISTENER.to_owned(),
            is_controller: true,
            joins: true,
            replaces_voter: false,
            static_voters: Vec::new(),
            members: Members::InitialVoters(vec![InitialVoter { id: BrokerId(1), address }]),
            cluster_id: None,
            timing: Timing::default(),
        };
        let (quorum, mut events) =
            Quorum::open(&env, Path::new("/metadata"), settings.clone()).await.expect("it opens");

        let mut image = Vec::new(); // This list of records stands in for the metadata image.
        let end = loop {
            match events.next().await.expect("the quorum is open") {
                // Every node applies the committed records to its metadata image.
                Event::Batch { end, records, .. } => {
                    image.extend(records);
                    if end.offset > Offset(3) {
                        break end;
                    }
                }
                Event::Snapshot { .. } => unreachable!("there is none yet"),
                // This node is now the active controller, and knows the offset that its next record will get.
                Event::Leading { epoch, next } => {
                    let proposal = quorum.propose(epoch, next, vec![record("a"), record("b")]).expect("it leads");
                    assert_eq!(proposal.base, next);
                    proposal.committed().await.expect("nobody else could lead");
                }
                // A real controller would discard its uncommitted state here, since another node takes over.
                Event::Resigned { .. } | Event::Failed { .. } => unreachable!("it is alone, and its disk is well"),
            }
        };
        assert_eq!(image, ["a", "b"].map(record));

        quorum.take_snapshot(end, Box::new(image.clone().into_iter()));
        quorum.close().await;
        assert!(events.next().await.is_none());

        // After a restart, the first event is the snapshot.
        let (_quorum, mut events) = Quorum::open(&env, Path::new("/metadata"), settings).await.expect("it opens");
        let Some(Event::Snapshot { id, mut records }) = events.next().await else { panic!("it was taken") };
        let mut loaded = Vec::new();
        while let Some(piece) = records.next().await {
            loaded.extend(piece.expect("it can be read"));
        }
        assert_eq!((id, loaded), (end, image));
    });
}
