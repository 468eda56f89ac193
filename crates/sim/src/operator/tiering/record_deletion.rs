//! A client that deletes records up to a random offset, which may be remote, local or inside a batch.
use std::ops::Range;

use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use super::EXPIRING;
use super::user::{LATEST, TIMEOUT_MS, User};
use super::workloads::{Attempt, Workload};

const DELETE_RECORDS_VERSION: i16 = 2;

pub struct RecordDeletion;

impl Workload for RecordDeletion {
    fn pause_ms(&self) -> Range<u64> {
        5_000..30_000
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            let (start, end) = (user.log_start(EXPIRING).await?, user.offset(EXPIRING, LATEST).await?);
            let offset = user.chance.in_range(start as u64..end.max(start) as u64 + 1) as i64;
            user.model.allow_deletion(EXPIRING, offset);
            let partitions = vec![DeleteRecordsPartition { partition_index: EXPIRING.1, offset, ..Default::default() }];
            let topics = vec![DeleteRecordsTopic { name: EXPIRING.0.to_owned(), partitions, ..Default::default() }];
            let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
            let sent = user.client.call_leader(EXPIRING, &request, DELETE_RECORDS_VERSION, |response| {
                response.topics[0].partitions[0].error_code
            });
            sent.await.map_err(|error| format!("DeleteRecords up to {offset} gets {error}"))?;
            user.event_log.count("DeleteRecords", 1);
            let start = user.log_start(EXPIRING).await?;
            if start < offset {
                user.model.fail("deleted records return", EXPIRING, start, &format!("all below {offset} were deleted"));
            }
            Ok(())
        })
    }
}
