//! Looks at all partitions and all images of a cluster again and again, and has every look judged.
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metadata::Image;
use record::{BrokerId, OffsetAndEpoch};
use rustc_hash::FxHasher;

use crate::checks::{Fact, Judge};
use crate::clients::context::{Phase, Shared};
use crate::cluster::nodes::Nodes;

/// A hash of all that a snapshot of the image has.
fn digest(image: &Image) -> u64 {
    let mut hasher = FxHasher::default();
    metadata::batches(image.clone()).flatten().for_each(|record| hasher.write(&record));
    hasher.finish()
}

/// Cheap to clone; every clone remembers the same.
#[derive(Clone)]
pub struct Watch {
    shared: Shared,
    nodes: Nodes,
    judge: Arc<Mutex<Judge>>,
    /// Up to where each node's image was judged.
    judged: Arc<Mutex<BTreeMap<BrokerId, OffsetAndEpoch>>>,
}

impl Watch {
    pub fn new(shared: &Shared, nodes: Nodes) -> Self {
        Self { shared: shared.clone(), nodes, judge: Arc::default(), judged: Arc::default() }
    }

    /// Ends the run if an invariant does not hold.
    pub fn look(&self) {
        let mut judge = self.judge.lock().unwrap_or_else(PoisonError::into_inner);
        let places = self.shared.ledger().places();
        for place in places {
            self.nodes.look(place, &mut |standings| {
                if let Err(broken) = judge.see(&Fact::Partition(standings)) {
                    panic!("{broken} (partition {} of {})", place.1, place.0);
                }
            });
        }
        let mut judged = self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        for (broker, image) in self.nodes.images() {
            if judged.insert(broker, image.position) != Some(image.position) {
                let fact = Fact::Image { broker, position: image.position, digest: digest(&image) };
                judge.see(&fact).unwrap_or_else(|broken| panic!("{broken}"));
            }
        }
    }

    /// Looks again after each `pause`, until the run is over.
    pub async fn run(self, pause: Duration) {
        while self.shared.phase() != Phase::Over {
            self.look();
            self.shared.env.clock.sleep_until(self.shared.now() + pause).await;
        }
    }
}
