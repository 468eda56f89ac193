//! The routes of groups of all kinds: their lag with its history, their members and rebalances, and changes to them.
mod assignment;
mod changes;
mod detail;
mod history;
mod list;
mod rebalances;

use std::time::Duration;

use client::Session;
use serde::Deserialize;

use crate::{ApiError, Caller, Routes};

pub fn routes(api: &mut Routes) {
    api.list("/groups", "Lists the groups with their lag.", list::list);
    api.read("/groups/history", "Returns the history of the lag of one group, or of all.", history::history);
    api.read("/group", "Describes a group and its lag in each topic.", detail::describe);
    api.list("/group/members", "Lists the members of a group with their assignments.", detail::members);
    api.list("/group/offsets", "Lists the offsets of a group with their lag.", detail::offsets);
    api.list("/group/rebalances", "Lists the recent rebalances of a group with their causes.", rebalances::list);
    api.write("/group/reset", "Resets the offsets of a group that has no members.", changes::reset);
    api.write("/group/delete", "Deletes a group that has no members.", changes::delete);
    api.write("/group/delete-offsets", "Deletes the offsets of a topic that no member reads.", changes::delete_offsets);
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct OneGroup {
    /// The group's id.
    group: String,
}

/// A coordinator may itself wait for leaders that are down, so a read allows it more time than other brokers get.
const READ_TIMEOUT: Duration = Duration::from_millis(2500);

fn read_session(caller: &Caller) -> Session {
    caller.session.with_timeout_max(READ_TIMEOUT)
}

fn seconds(lag_ms: Option<u64>) -> Option<f64> {
    lag_ms.map(|lag_ms| lag_ms as f64 / 1000.0)
}

/// The problem to report if the lag in so many partitions is unknown.
fn unknown_lag(partitions: u32) -> Option<ApiError> {
    let message = "the lag leaves out partitions that have no leader, or whose leader does not respond";
    let problem = ApiError::new(axum::http::StatusCode::SERVICE_UNAVAILABLE, message);
    (partitions > 0).then(|| problem.remedy("`ottla cluster health` shows which brokers are down"))
}
