//! The faults in which the files of a replica are deleted or damaged while its broker is stopped. Each record is intact
//! on another replica, so none may be lost.
use std::path::Path;

use env::Disk as _;
use env::sim::Disk;
use record::BrokerId;

use super::Run;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::write_history::{BUSY, IDLE, PartitionName};
use crate::operator::{Failure, HEALTHY_MAX};

/// This position is in the first record of a segment, which its batch's checksum covers.
const DAMAGED_POSITION: u64 = 70;

impl Run {
    /// Kafka's operators have a replica copied again in this way.
    pub(super) async fn delete_idle_directories(&mut self) -> Result<(), Failure> {
        self.settle_clients().await?;
        for broker in self.scenario.replicas(IDLE)? {
            self.change_files(broker, IDLE, delete_directory).await?;
        }
        Ok(())
    }

    pub(super) async fn delete_busy_directory(&mut self) -> Result<(), Failure> {
        let broker = self.scenario.replicas(BUSY[0])?[0];
        self.change_files(broker, BUSY[0], delete_directory).await?;
        self.scenario.lead_with(broker).await
    }

    pub(super) async fn delete_segment(&mut self) -> Result<(), Failure> {
        self.write_segments().await?;
        let follower = self.scenario.replicas(BUSY[0])?[2];
        self.change_files(follower, BUSY[0], |disk, directory| {
            disk.remove_file(Path::new(&segments(disk, directory)[0])).expect("the segment exists");
        })
        .await
    }

    pub(super) async fn damage_segments(&mut self) -> Result<(), Failure> {
        self.write_segments().await?;
        for (index, broker) in self.scenario.replicas(BUSY[0])?.into_iter().enumerate() {
            self.change_files(broker, BUSY[0], |disk, directory| {
                let segment = &segments(disk, directory)[index];
                disk.rot(segment, DAMAGED_POSITION, 1);
                disk.evict(segment);
            })
            .await?;
        }
        Ok(())
    }

    /// Lets the busy partition get more closed segments than it has replicas, and holds the clients.
    async fn write_segments(&mut self) -> Result<(), Failure> {
        self.scenario.operator.pause(15_000..20_000).await;
        self.settle_clients().await
    }

    /// Stops the broker, calls `change` with the replica's directory, and starts the broker again.
    async fn change_files(
        &mut self,
        broker: i32,
        place: PartitionName,
        change: impl FnOnce(&Disk, &Path),
    ) -> Result<(), Failure> {
        let operator = &mut self.scenario.operator;
        let log = operator.hosts.monitor.log(BrokerId(broker), place);
        let directory = log.map(|log| log.directory().to_path_buf()).expect("a healthy broker has its replicas");
        operator.stop(broker, StopMethod::Sigterm).await;

        operator.note("fault: files are changed", format!("in {} on node {broker}", directory.display()));
        change(&operator.hosts.disk(broker), &directory);

        operator.restart(broker);
        operator.until("no start after files were changed", HEALTHY_MAX, |it| it.hosts.has_started(broker)).await?;
        operator.until_healthy().await?;
        self.until_health_passes().await
    }
}

fn delete_directory(disk: &Disk, directory: &Path) {
    env::disk::remove_dir_all(disk, directory).expect("the directory exists");
}

/// Lists the segments in a replica's directory, oldest first.
fn segments(disk: &Disk, directory: &Path) -> Vec<String> {
    let mut paths: Vec<String> = disk.files().into_iter().map(|(path, _)| path).collect();
    paths.retain(|path| Path::new(path).starts_with(directory) && path.ends_with(".log"));
    paths.sort();
    paths
}
