//! Collects a node's notices, during its startup and afterwards, and words them for `/health/ready`.
use std::sync::{Arc, OnceLock};

use broker_services::authorizer::Authorizer;
use connections::Links;
use controller::ControllerHandle;
use env::Clock;
use http_server::{Health, Status, WriteMetrics};
use private_api::health::{FaultyRange, Notice};
use private_api::health_codes::Code;
use quorum::kraft::Quorum;

use super::address_check::AddressCheck;
use super::node_setup::SetupSource;
use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::cluster_metadata::AwaitedNodes;
use crate::cluster::former_controller;
use crate::cluster::restart_verdict::RestartVerdict;
use crate::settings::partition_limits::LimitNotice;
use crate::settings::unapplied_settings;

/// Until then the loss of another controller's disk may leave no majority.
const AWAITS_VOTE: &str =
    "this controller does not vote yet, and will once it has caught up and its old voter, if it has one, is replaced";

/// What a node says about itself, in `/health/ready` and to `ottla cluster health`.
#[derive(Default)]
pub(crate) struct NodeReport {
    /// Whether the process should be restarted.
    pub is_dead: bool,
    pub not_ready: Option<Notice>,
    /// A notice that makes the cluster unhealthy must end as soon as its cause has, since scripts wait for a healthy
    /// cluster.
    pub notices: Vec<Notice>,
    /// The notices about partitions that `ottla cluster health` finds by other requests, also on older releases.
    pub of_partitions: Vec<String>,
    pub out_of_sync: Option<String>,
}

/// The health and the metrics of a node that has started.
pub(crate) trait RunningStatus: Send + Sync {
    fn health(&self) -> NodeReport;
    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String>;

    fn faulty_ranges(&self) -> Vec<FaultyRange> {
        Vec::new()
    }

    /// The size of the journal files of a broker's first log directory.
    fn journal_file_bytes(&self) -> Option<u64> {
        None
    }
}

/// Reports the progress of the startup, and delegates to the status of the running node once that is set.
pub(super) struct StartingStatus {
    pub clock: Arc<dyn Clock>,
    pub quorum: Quorum,
    pub controller: ControllerHandle,
    pub links: Links,
    pub addresses: Arc<AddressCheck>,
    pub authorizer: Option<Arc<Authorizer>>,
    pub lifecycle: OnceLock<Arc<BrokerLifecycle>>,
    pub started: OnceLock<Arc<dyn RunningStatus>>,
    pub restart_verdict: OnceLock<RestartVerdict>,
    pub unsupported_classes: Option<String>,
    pub limit_notice: Arc<LimitNotice>,
    pub setup: SetupSource,
}

impl StartingStatus {
    /// Returns all but the notices about failing peers and this node's addresses, which each caller adds in its own way.
    pub fn report(&self) -> NodeReport {
        let mut report = match self.started.get() {
            Some(started) => {
                let mut report = started.health();
                report.notices.extend(Code::QuorumStalled.notices(self.quorum.notice()));
                report.notices.extend(Code::MetadataLogDamaged.notices(self.quorum.damage_notice()));
                report.notices.extend(Code::FilesMissing.notices(self.quorum.directory().lost_files_notice()));
                if self.quorum.awaits_vote() {
                    report.notices.push(Notice::new(Code::ControllerNotVoting, AWAITS_VOTE));
                    report.out_of_sync.get_or_insert_with(|| AWAITS_VOTE.to_owned());
                }
                if let Some(text) = former_controller::notice(self.setup.configs.config(), &self.quorum) {
                    report.notices.push(Notice::new(Code::ControllerNotVoting, &text));
                    report.out_of_sync.get_or_insert(text);
                }
                report.notices.extend(Code::ClassesIgnored.notices(self.unsupported_classes.clone()));
                report.notices.extend(Code::PartitionLimitExceeded.notices(self.limit_notice.text()));
                let unapplied = unapplied_settings::notices(&self.setup.configs, &self.controller.image());
                report.notices.extend(Code::SettingNotApplied.notices(unapplied));
                report
            }
            None => NodeReport {
                not_ready: Some(Notice::new(Code::NodeNotReady, self.waits_for())),
                ..NodeReport::default()
            },
        };
        if let Some(reason) = &report.not_ready {
            report.notices.retain(|notice| !(notice.code.is_problem() && reason.text.contains(&notice.text)));
        }
        // Any client can cause a refusal. If it is that of a member of the cluster, the member reports a problem.
        let refusals = self.authorizer.iter().flat_map(|it| it.refusal_notices(&self.controller.image()));
        report.notices.extend(Code::NodeRefused.notices(refusals));
        report
    }

    fn waits_for(&self) -> String {
        match self.quorum.cluster_id() {
            _ if let Some(notice) = self.quorum.notice() => format!("the node waits for its cluster: {notice}"),
            Some(_) => match self.lifecycle.get().and_then(|lifecycle| lifecycle.contact_problem()) {
                Some(problem) => format!("the node is starting; {problem}"),
                None => "the node is starting".to_owned(),
            },
            None => format!("the node waits for its cluster: {}", AwaitedNodes(self.quorum.waiting())),
        }
    }
}

impl Status for StartingStatus {
    fn health(&self) -> Health {
        let NodeReport { is_dead, not_ready, notices, of_partitions, out_of_sync } = self.report();
        let texts = |is_problem: bool| {
            notices.iter().filter(move |it| it.code.is_problem() == is_problem).map(|it| it.text.clone())
        };

        // A failing peer does not make this node unready: one node that is down must not take the others out of service.
        let of_links = self.links.problem(self.clock.now());
        let mut notices: Vec<String> = texts(true).chain(of_partitions).chain(texts(false)).chain(of_links).collect();
        notices.retain(|notice| not_ready.is_some() || Some(notice) != out_of_sync.as_ref());
        let unreachable = self.addresses.problems();
        // A not-ready response shows no notices, so there they are appended to the reason.
        let not_ready = not_ready
            .and_then(|reason| joined([reason.text].into_iter().chain(notices.drain(..)).chain(unreachable.clone())));
        let out_of_sync = joined(unreachable.into_iter().chain(out_of_sync)).or_else(|| self.addresses.pending());
        Health { live: !is_dead, not_ready, notice: joined(notices), out_of_sync }
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        match self.started.get() {
            Some(started) => started.clone().metrics(query),
            None => Err("the node is starting, and has no metrics yet".to_owned()),
        }
    }
}

fn joined(notices: impl IntoIterator<Item = String>) -> Option<String> {
    notices.into_iter().reduce(|all, next| format!("{all}; {next}"))
}
