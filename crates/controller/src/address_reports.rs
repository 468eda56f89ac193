//! What nodes have reported about their advertised addresses. A node that nobody can reach still fetches and sends
//! heartbeats, so nothing else shows that it can neither be elected nor lead a partition.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use env::collections::Collect;
use env::sync::Mutex;
use private_api::advertised_addresses::{AddressState, ReportAddresses};
use record::BrokerId;

/// A node repeats its report every few seconds until its addresses are accepted, so an older one is of a dead process.
const EXPIRES_AFTER: Duration = Duration::from_secs(10);
const REPORTS_MAX: usize = 2_000;
const PROBLEM_BYTES_MAX: usize = 1_000;

/// The reports with an address that is not accepted, and when each arrived. Kafka and older releases send none.
#[derive(Debug, Default)]
pub struct AddressReports(Mutex<BTreeMap<BrokerId, (ReportAddresses, Instant)>>);

impl AddressReports {
    pub fn record(&self, mut report: ReportAddresses, now: Instant) {
        for state in [&mut report.broker, &mut report.controller] {
            if let AddressState::Unreachable(problem) = state {
                *problem = problem[..problem.floor_char_boundary(PROBLEM_BYTES_MAX)].to_owned();
            }
        }
        let (node, mut reports) = (BrokerId(report.node), self.0.lock());
        reports.retain(|id, (_, at)| *id != node && now < *at + EXPIRES_AFTER);
        if !report.is_accepted() && reports.len() < REPORTS_MAX {
            reports.insert(node, (report, now));
        }
    }

    pub fn current(&self, now: Instant) -> BTreeMap<BrokerId, ReportAddresses> {
        let reports = self.0.lock();
        let current = reports.iter().filter(|(_, (_, at))| now < *at + EXPIRES_AFTER);
        current.map(|(id, (report, _))| (*id, report.clone())).collect_map()
    }
}

/// Describes a node that is known to be unreachable, in a sentence for the operator.
pub fn unreachable(report: &ReportAddresses) -> Option<String> {
    let problem = report.controller.problem().or(report.broker.problem())?;
    Some(format!("Node {} reports that {problem}.", report.node))
}
