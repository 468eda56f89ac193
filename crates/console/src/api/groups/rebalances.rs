//! The recent rebalances of a group.
use client::admin::group_lag;
use private_api::rebalances::RebalanceCause;
use serde::Serialize;

use super::{OneGroup, read_session};
use crate::{ApiError, Caller, Order, Page, Paging};

/// The time from a group's first change until all its members have their assignment, or the group is empty. The
/// coordinator keeps the last 100 in memory, and a new coordinator starts with none.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RebalanceRow {
    started_ms: i64,
    /// How long the rebalance took, or has taken so far.
    duration_ms: u64,
    /// The generation or group epoch that the rebalance has led to. It is null while the rebalance is under way.
    epoch: Option<i32>,
    members: Option<u32>,
    /// How many partitions, or active tasks of a streams group, were assigned to a member that did not have them.
    partitions_moved: Option<u32>,
    /// The cause that started the rebalance, and those that came while it was under way.
    causes: Vec<DescribedCause>,
    /// The number of further causes, which were not recorded.
    causes_omitted: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DescribedCause {
    #[serde(flatten)]
    cause: RebalanceCause,
    /// The cause in words.
    text: String,
}

const ORDERS: &[Order<(usize, RebalanceRow)>] = &[
    // The coordinator's order is used instead of the times, because its clock may have jumped.
    ("age", |a, b| a.0.cmp(&b.0)),
    ("duration_ms", |a, b| a.1.duration_ms.cmp(&b.1.duration_ms)),
];

pub(super) async fn list(
    caller: Caller,
    OneGroup { group }: OneGroup,
    paging: Paging,
) -> Result<Page<RebalanceRow>, ApiError> {
    let listed = group_lag::rebalances(&read_session(&caller), &group).await?;
    let rows = listed.rebalances.into_iter().map(|rebalance| RebalanceRow {
        started_ms: rebalance.started_ms,
        duration_ms: rebalance.duration_ms,
        epoch: rebalance.outcome.map(|outcome| outcome.epoch),
        members: rebalance.outcome.map(|outcome| outcome.members),
        partitions_moved: rebalance.partitions_moved,
        causes: rebalance.causes.into_iter().map(|cause| DescribedCause { text: cause.describe(), cause }).collect(),
        causes_omitted: rebalance.causes_omitted,
    });
    let rows = rows.filter(|row| row.causes.iter().any(|cause| paging.matches(&cause.text)));
    Ok(paging.page(rows.enumerate().collect(), ORDERS)?.map(|(_, row)| row))
}
