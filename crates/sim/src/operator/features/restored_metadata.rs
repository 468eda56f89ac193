//! The fault in which all nodes return with an older copy of the metadata log, whose retention would delete records.
use std::path::Path;
use std::time::Duration;

use env::Instant;
use env::disk::{create_dir_all, remove_dir_all, replace_file};
use env::sim::Disk;
use sim_cluster::{DATA, fault_errors};

use super::Run;
use super::remedy_table::Choice;
use crate::operator::Failure;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::write_history::IDLE;

/// The older retention lets no record expire for this long after it is set.
const RETENTION_MARGIN: Duration = Duration::from_secs(20);

impl Run {
    pub(super) async fn restore_older_retention(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let hosts = self.scenario.operator.hosts.clone();
        let retention = self.scenario.operator.world.now() - Instant(0) + RETENTION_MARGIN;
        self.scenario.configure(IDLE, &format!("retention.ms={}", retention.as_millis())).await?;
        self.until_brokers_have_metadata().await?;

        let backups: Vec<(i32, Disk)> = hosts.all().into_iter().map(|node| (node, hosts.disk(node).fork())).collect();
        self.scenario.configure(IDLE, "retention.ms=-1").await?;
        self.until_brokers_have_metadata().await?;
        self.scenario.operator.pause(45_000..60_000).await;

        self.scenario.stop_all(StopMethod::Sigterm).await;
        self.scenario.operator.note("fault: all metadata logs are restored", "");
        fault_errors::LOST_METADATA.expect();
        hosts.monitor.expect_rollback();
        for (node, backup) in &backups {
            restore_metadata_log(&hosts.disk(*node), backup);
        }
        self.scenario.start_all();
        self.start_stopped_brokers().await?;

        // The operator comes only after the retention has been checked.
        self.scenario.operator.pause(35_000..45_000).await;
        census.check(&self.scenario, "the restore of an older retention")?;
        self.choose(Choice::SetEarlierRetention, &census).await?;
        self.obey_health(&census).await
    }
}

fn restore_metadata_log(disk: &Disk, backup: &Disk) {
    let directory = Path::new(DATA).join("metadata");
    remove_dir_all(disk, &directory).expect("the disk works");

    for (name, _) in backup.files().iter().filter(|(name, _)| Path::new(name).starts_with(&directory)) {
        let path = Path::new(name);
        create_dir_all(disk, path.parent().expect("it is in a directory")).expect("the disk works");
        replace_file(disk, path, &backup.visible(path).expect("it was listed")).expect("the disk works");
    }
}
