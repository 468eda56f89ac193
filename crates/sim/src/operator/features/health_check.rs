//! The check that `ottla cluster health` does not go on passing while a record is unreadable that should be readable.
//! It reads as a consumer does, and does not ask why a record is unreadable. The log model checks the records' content.
use std::ops::Range;
use std::time::Duration;

use protocol::Records;
use record::Batches;

use crate::operator::cli_commands;
use crate::operator::client::{FETCH_VERSION, fetch_request};
use crate::operator::tiering::PLACES;
use crate::operator::tiering::user::User;
use crate::operator::tiering::workloads::{Attempt, Workload};
use crate::operator::write_history::{COMPACTED, PartitionName};

pub const FALSELY_HEALTHY: &str = "health passes while a record is unreadable";
pub const REPORTED: &str = "reached: health fails while a record is unreadable";
/// Health may pass for this long, since failure detectors need their timeouts.
const UNNOTICED_MAX: Duration = Duration::from_secs(60);
const BACKOFF: Duration = Duration::from_secs(2);
const FETCH_WAIT_MS: i32 = 1_000;

/// Reads random records during the incidents.
pub struct HealthCheck;

impl Workload for HealthCheck {
    fn pause_ms(&self) -> Range<u64> {
        500..2_000
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            let place = *user.chance.pick(&PLACES);
            let records = user.model.records(place, i64::MAX);
            if !records.is_empty() {
                let offset = user.chance.pick(&records).0;
                read_or_ask_health(user, place, offset, 1).await;
            }
            Ok(())
        })
    }
}

/// Reads every known record, until health reports a problem.
pub async fn check_all_records(user: &mut User) {
    for place in PLACES {
        let mut read_end = 0;
        for (offset, _) in user.model.records(place, i64::MAX) {
            if offset >= read_end {
                let Some(end) = read_or_ask_health(user, place, offset, 1 << 20).await else { return };
                read_end = end;
            }
        }
    }
}

/// The error is the output of a command that has not said "healthy".
pub async fn run_health(user: &mut User) -> Result<(), String> {
    if user.hosts.bootstrap_servers().is_empty() {
        return Err("no broker runs".to_owned());
    }
    cli_commands::run(&user.world, &user.hosts, "ottla cluster health").await.map(drop)
}

/// Retries until the record is read or may be deleted, and returns the offset at which to go on. It returns `None` once
/// health fails, or has passed for too long.
async fn read_or_ask_health(user: &mut User, place: PartitionName, offset: i64, bytes_max: i32) -> Option<i64> {
    let began = user.world.now();
    while !user.model.may_be_deleted(place, offset, user.client.wall_ms()) {
        let why = match read(user, place, offset, bytes_max).await {
            Ok(end) => return Some(end),
            Err(why) => why,
        };

        // The first error usually comes from an idle connection or an outdated leader.
        let waited = user.world.now() - began;
        if waited >= BACKOFF && run_health(user).await.is_err() {
            user.event_log.count(REPORTED, 1);
            return None;
        }
        if waited >= UNNOTICED_MAX {
            user.model.fail(FALSELY_HEALTHY, place, offset, &format!("{why}, after {waited:?}"));
            return None;
        }
        user.world.sleep(BACKOFF).await;
    }
    Some(offset + 1)
}

/// Returns the end of the intact batches that follow each other from this offset on.
async fn read(user: &mut User, place: PartitionName, offset: i64, bytes_max: i32) -> Result<i64, String> {
    let mut request = fetch_request(place, offset, bytes_max);
    request.min_bytes = 1;
    request.max_wait_ms = FETCH_WAIT_MS;
    request.topics[0].partitions[0].current_leader_epoch = user.leader_epoch(place);
    let sent = user.client.call_leader(place, &request, FETCH_VERSION, |response| {
        response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
    });
    let response = sent.await.map_err(|error| format!("a fetch gets {error}"))?;

    let mut end = offset;
    if let Some(Records::InMemory(bytes)) = &response.responses[0].partitions[0].records {
        for batch in Batches::new(bytes).map_while(Result::ok) {
            let has_gap = batch.base_offset().value() > end && place != COMPACTED;
            if has_gap || !batch.crc_is_valid() {
                break;
            }
            end = end.max(batch.next_offset().value());
        }
    }
    if end > offset { Ok(end) } else { Err("a fetch returns no intact batch with this offset".to_owned()) }
}
