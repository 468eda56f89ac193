//! Periodically inspects all partitions and metadata images of a cluster, and checks their invariants.
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metadata::Image;
use record::{BrokerId, OffsetAndEpoch};
use rustc_hash::FxHasher;

use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::cluster::nodes::Nodes;
use crate::invariant_checks::{InvariantChecker, Observation};

/// This covers all nodes of a small cluster. In a large one they take turns.
const IMAGES_AT_ONCE_MAX: usize = 6;

/// Hashes the records that a metadata snapshot of the image would contain.
fn digest(image: &Image) -> u64 {
    let mut hasher = FxHasher::default();
    metadata::batches(image.clone()).flatten().for_each(|record| hasher.write(&record));
    hasher.finish()
}

/// Checks the invariants of a running cluster. Clones share their state.
#[derive(Clone)]
pub struct InvariantMonitor {
    shared: ClientContext,
    nodes: Nodes,
    invariants: Arc<Mutex<InvariantChecker>>,
    /// The metadata position at which each node's image was last checked.
    judged: Arc<Mutex<BTreeMap<BrokerId, OffsetAndEpoch>>>,
}

impl InvariantMonitor {
    pub fn new(shared: &ClientContext, nodes: Nodes) -> Self {
        Self { shared: shared.clone(), nodes, invariants: Arc::default(), judged: Arc::default() }
    }

    /// Checks the cluster's current state, and panics if an invariant is violated. Of the metadata images that have
    /// changed, it checks the `images_max` whose last check is the oldest.
    pub fn inspect(&self, images_max: usize) {
        let mut invariants = self.invariants.lock().unwrap_or_else(PoisonError::into_inner);
        let places = self.shared.checker().places();
        for place in places {
            let is_relaxed = self.shared.checker().topic(place.0).was_relaxed;
            self.nodes.inspect(place, is_relaxed, &mut |snapshot| {
                if let Err(broken) = invariants.see(&Observation::Partition(snapshot)) {
                    panic!("{broken} (partition {} of {})", place.1, place.0);
                }
            });
        }
        let mut judged = self.judged.lock().unwrap_or_else(PoisonError::into_inner);
        let mut images = self.nodes.images();
        images.retain(|(broker, image)| judged.get(broker) != Some(&image.position));
        images.sort_by_key(|(broker, _)| judged.get(broker).map(|position| position.offset));
        for (broker, image) in images.into_iter().take(images_max) {
            judged.insert(broker, image.position);
            let fact = Observation::Image { broker, position: image.position, digest: digest(&image) };
            invariants.see(&fact).unwrap_or_else(|broken| panic!("{broken}"));
        }
    }

    /// Checks the cluster's invariants at intervals of `pause` until the simulation is over.
    pub async fn run(self, pause: Duration) {
        while self.shared.phase() != Phase::Over {
            self.inspect(IMAGES_AT_ONCE_MAX);
            self.shared.env.clock.sleep_until(self.shared.now() + pause).await;
        }
    }
}
