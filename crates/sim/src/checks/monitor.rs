//! Looks at all partitions and all images of a cluster again and again, and has every look judged.
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metadata::Image;
use record::{BrokerId, OffsetAndEpoch};
use rustc_hash::FxHasher;

use crate::checks::{InvariantChecker, Observation};
use crate::clients::context::{ClientContext, Phase};
use crate::cluster::nodes::Nodes;

/// A hash of all that a snapshot of the image has.
fn digest(image: &Image) -> u64 {
    let mut hasher = FxHasher::default();
    metadata::batches(image.clone()).flatten().for_each(|record| hasher.write(&record));
    hasher.finish()
}

/// Cheap to clone; every clone remembers the same.
#[derive(Clone)]
pub struct InvariantMonitor {
    shared: ClientContext,
    nodes: Nodes,
    invariants: Arc<Mutex<InvariantChecker>>,
    /// Up to where each node's image was judged.
    judged: Arc<Mutex<BTreeMap<BrokerId, OffsetAndEpoch>>>,
}

impl InvariantMonitor {
    pub fn new(shared: &ClientContext, nodes: Nodes) -> Self {
        Self { shared: shared.clone(), nodes, invariants: Arc::default(), judged: Arc::default() }
    }

    /// Ends the run if an invariant does not hold.
    pub fn inspect(&self) {
        let mut invariants = self.invariants.lock().unwrap_or_else(PoisonError::into_inner);
        let places = self.shared.checker().places();
        for place in places {
            self.nodes.inspect(place, &mut |snapshot| {
                if let Err(broken) = invariants.see(&Observation::Partition(snapshot)) {
                    panic!("{broken} (partition {} of {})", place.1, place.0);
                }
            });
        }
        let mut judged = self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        for (broker, image) in self.nodes.images() {
            if judged.insert(broker, image.position) != Some(image.position) {
                let fact = Observation::Image { broker, position: image.position, digest: digest(&image) };
                invariants.see(&fact).unwrap_or_else(|broken| panic!("{broken}"));
            }
        }
    }

    /// Looks again after each `pause`, until the run is over.
    pub async fn run(self, pause: Duration) {
        while self.shared.phase() != Phase::Over {
            self.inspect();
            self.shared.env.clock.sleep_until(self.shared.now() + pause).await;
        }
    }
}
