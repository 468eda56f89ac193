//! The routes of brokers, their disks, the metadata quorum, and the reassignments between brokers.
mod listing;
mod moves;
mod operations;

use crate::Routes;

pub fn routes(api: &mut Routes) {
    api.list("/brokers", "Lists the brokers with their replicas, disk use and traffic.", listing::brokers);
    api.read("/broker/configs", "Lists all configs of a running broker with their origins.", listing::configs);
    api.list("/brokers/log-dirs", "Lists the log directories of all running brokers.", listing::log_dirs);
    api.read("/quorum", "Describes the metadata quorum.", listing::quorum);
    api.read("/balancing", "Sums up the moves that are under way or planned, and what blocks them.", moves::balancing);
    api.list("/reassignments", "Lists the reassignments that are under way.", moves::reassignments);
    api.write("/balancing/start", "Starts a job that evens out replicas, leaders and disks.", operations::balance);
    api.write("/balancing/cancel", "Stops the balancing job and its moves.", operations::cancel_balance);
    api.write("/brokers/drain", "Moves all replicas off a broker.", operations::drain);
    api.write("/brokers/cancel-drain", "Stops a drain, and lets the broker have replicas.", operations::cancel_drain);
    api.write("/leaders/elect", "Gives every partition its preferred leader.", operations::elect_preferred);
}
