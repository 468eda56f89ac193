//! What this broker knows about failing disks: its own from its monitor, and those of the whole cluster from the
//! controller's last response to a heartbeat. Leaders and the placement of new replicas read it. It decides nothing.
use std::sync::Arc;

use arc_swap::ArcSwap;
use metadata::disks::FailingDisk;
use protocol::Uuid;
use record::BrokerId;

#[derive(Debug, Default)]
pub struct FailingDisks {
    of_cluster: ArcSwap<Vec<FailingDisk>>,
    /// This broker's directories whose writes have lately had to wait.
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

    /// Whether the controller has demoted the replica that `broker` has in `directory`.
    pub(crate) fn is_demoted(&self, broker: BrokerId, directory: Uuid) -> bool {
        self.of_cluster.load().iter().any(|disk| disk.demotes(broker, directory))
    }

    /// Whether new replicas should avoid this directory.
    pub(crate) fn is_avoided(&self, directory: Uuid) -> bool {
        self.of_cluster.load().iter().any(|disk| disk.directory == directory)
    }

    pub(crate) fn is_stalling_here(&self, directory: Uuid) -> bool {
        self.stalling_here.load().contains(&directory)
    }
}
