//! The entries of the operation state for the balance job, and the end of all plans after a recovery of the quorum.

use balancer::plan::Reason;
use metadata::ottla_configs::config_record;
use metadata::{Drain, Image, MaintenanceLease, OperationState, Resource};
use private_api::admin_messages::BalanceEnd;
use protocol::config_record::ConfigRecord;

use crate::balancing_keys::{BALANCE_AFTER, HEAL_AFTER};
use crate::controller_result::ImageDraft;
use crate::new_brokers::{new_broker_record, new_brokers};

const JOB: &str = "balance";
const JOB_END: &str = "balance.end";

const JOB_ENDS: [(BalanceEnd, &str); 4] = [
    (BalanceEnd::Balanced, "balanced"),
    (BalanceEnd::BytesExhausted, "bytes-exhausted"),
    (BalanceEnd::Incomplete, "incomplete"),
    (BalanceEnd::Cancelled, "cancelled"),
];

/// Whether moves for this reason belong to the balance job, while there is one.
pub fn is_balancing(reason: Reason) -> bool {
    !matches!(reason, Reason::Heal | Reason::Drain | Reason::Requested)
}

/// The job of `ottla cluster balance`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct BalanceJob {
    pub bytes_max: u64,
    /// What is left of `bytes_max` for moves that have not started yet.
    pub bytes_left: u64,
}

impl BalanceJob {
    pub fn of(image: &Image) -> Option<Self> {
        let mut numbers = image.operations.get(JOB)?.split(',').map(|number| number.parse().ok());
        Some(Self { bytes_max: numbers.next()??, bytes_left: numbers.next()?? })
    }

    /// How the last job has ended.
    pub fn last_end(image: &Image) -> Option<BalanceEnd> {
        let name = image.operations.get(JOB_END)?;
        JOB_ENDS.iter().find(|(_, known)| *known == name).map(|(end, _)| *end)
    }

    pub fn end(draft: &mut ImageDraft, end: BalanceEnd) {
        let name = JOB_ENDS.iter().find(|(known, _)| *known == end).map(|(_, name)| *name);
        draft.push(Self::record(None));
        draft.push(OperationState::record(JOB_END, name));
    }

    pub fn record(job: Option<Self>) -> ConfigRecord {
        OperationState::record(JOB, job.map(|job| format!("{},{}", job.bytes_max, job.bytes_left)).as_deref())
    }
}

/// The records that `ottla quorum recover` applies. The recovered metadata may lack the last reassignments, and brokers
/// return one by one, so all plans end, and nothing moves by itself until an operator changes the two configs. Moves
/// under way keep their entries, without which they would neither wait for min ISR nor be cancelled if they cannot end.
pub fn records_after_recovery(image: &Image) -> Vec<ConfigRecord> {
    let off = |name| config_record(&Resource::BrokerDefault, None, name, Some("-1"));
    let mut records =
        vec![off(HEAL_AFTER), off(BALANCE_AFTER), BalanceJob::record(None), MaintenanceLease::record(None)];
    records.push(OperationState::record(JOB_END, None));
    records.extend(image.operations.draining().map(|(broker, _)| Drain::record(broker, None)));
    records.extend(new_brokers(image).map(|broker| new_broker_record(broker, false)));
    records
}
