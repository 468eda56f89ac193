//! The failing disks that this broker knows of: its own from its disk monitor, and the whole cluster's from the last
//! heartbeat response. Partition leaders and the placement of new replicas use this information.
use std::sync::Arc;

use arc_swap::ArcSwap;
use metadata::failing_disks::demotes;
use protocol::Uuid;
use protocol::disk_health::FailingDisk;
use record::BrokerId;

#[derive(Debug, Default)]
pub struct FailingDisks {
    of_cluster: ArcSwap<Vec<FailingDisk>>,
    /// This broker's log directories whose writes have recently stalled.
    stalling_here: ArcSwap<Vec<Uuid>>,
}

impl FailingDisks {
    pub fn of_cluster(&self) -> Arc<Vec<FailingDisk>> {
        self.of_cluster.load_full()
    }

    pub fn update(&self, of_cluster: Vec<FailingDisk>, stalling_here: Vec<Uuid>) {
        self.of_cluster.store(Arc::new(of_cluster));
        self.stalling_here.store(Arc::new(stalling_here));
    }

    /// Whether the controller keeps the replica that `broker` has in `directory` out of the ISR because of a failing
    /// disk.
    pub(crate) fn is_demoted(&self, broker: BrokerId, directory: Uuid) -> bool {
        self.of_cluster.load().iter().any(|disk| demotes(disk, broker, directory))
    }

    /// Whether new replicas should avoid this directory.
    pub(crate) fn is_avoided(&self, directory: Uuid) -> bool {
        self.of_cluster.load().iter().any(|disk| disk.directory == directory)
    }

    pub(crate) fn is_stalling_here(&self, directory: Uuid) -> bool {
        self.stalling_here.load().contains(&directory)
    }
}
