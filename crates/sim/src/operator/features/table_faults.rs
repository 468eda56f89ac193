//! The ordinary work that removes records from a table's topic before the next commit is due. The store works and the
//! disks have room, so the table must get every acknowledged record.
use std::collections::BTreeSet;
use std::time::Duration;

use super::Run;
use super::quotas::produce_request;
use crate::operator::incident_fault_selection::DAY_MS;
use crate::operator::tiering::Scenario;
use crate::operator::tiering::table_files::TableFiles;
use crate::operator::tiering::user::User;
use crate::operator::workload::PRODUCE_VERSION;
use crate::operator::write_history::PartitionName;
use crate::operator::{Failure, HEALTHY_MAX, within};

/// The writes span two commits of the table and two checks of retention.
const RECORDS: usize = 130;
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

impl Run {
    pub(super) async fn backfill_table(&mut self) -> Result<(), Failure> {
        let offsets = self.write_to_table("backfilled", "", 30 * DAY_MS).await?;
        self.until_table_has("backfilled", offsets).await
    }

    pub(super) async fn exceed_retention_of_table(&mut self) -> Result<(), Failure> {
        let offsets = self.write_to_table("bounded", "retention.bytes=2048 internal.segment.bytes=2048", 0).await?;
        self.until_table_has("bounded", offsets).await
    }

    pub(super) async fn delete_topic_of_table(&mut self) -> Result<(), Failure> {
        let offsets = self.write_to_table("retired", "", 0).await?;
        self.command("ottla topic delete retired --yes").await?;
        self.until_table_has("retired", offsets).await
    }

    /// Creates a topic with a table, writes records of this age to it, and returns their offsets.
    async fn write_to_table(
        &mut self,
        topic: &'static str,
        configs: &str,
        age_ms: i64,
    ) -> Result<BTreeSet<i64>, Failure> {
        self.scenario.bucket.store.heal();
        self.settle_clients().await?;
        self.create_topic(topic, &format!("ottla.table=raw {configs}")).await?;

        let Scenario { operator, user, .. } = &mut self.scenario;
        let mut offsets = BTreeSet::new();
        for _ in 0..RECORDS {
            operator.world.sleep(WRITE_INTERVAL).await;
            let offset = within!(operator, HEALTHY_MAX, write(user, topic, age_ms).await);
            offsets.insert(offset.map_err(|why| operator.failure("no writes", &why))?);
        }
        Ok(offsets)
    }

    async fn until_table_has(&mut self, topic: &'static str, offsets: BTreeSet<i64>) -> Result<(), Failure> {
        let mut files = TableFiles::new(&self.scenario.bucket.store, topic);
        let began = self.scenario.operator.world.now();
        while let Err(why) = check_rows(&mut files, &offsets) {
            self.back_off(began, "a table lacks records", &format!("{topic}: {why}")).await?;
        }
        Ok(())
    }
}

async fn write(user: &mut User, topic: &'static str, age_ms: i64) -> Result<i64, String> {
    let leader = user.partition(PartitionName(topic, 0))?.leader.ok_or("the partition has no leader")?;
    let request = produce_request(topic, user.client.wall_ms() - age_ms);
    let response = user.client.call(leader.0, &request, PRODUCE_VERSION).await.map_err(|error| error.to_string())?;

    let partition = &response.responses[0].partition_responses[0];
    if partition.error_code == 0 { Ok(partition.base_offset) } else { Err(format!("{partition:?}")) }
}

fn check_rows(files: &mut TableFiles, offsets: &BTreeSet<i64>) -> Result<(), String> {
    let url = files.metadata_url().ok_or("the table has no pointer")?;
    let rows = files.rows(&files.metadata(&url)?)?;
    match offsets.iter().filter(|offset| rows.iter().all(|row| row.offset != **offset)).count() {
        0 => Ok(()),
        missing => Err(format!("{missing} of {} acknowledged records have no row", offsets.len())),
    }
}
