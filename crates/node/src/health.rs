//! The HTTP listener of a node and its health checks, during startup and afterwards. Metrics come from `metrics`.
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use client::Links;
use env::tls::CertificateLifetime;
use env::{Clock, Env};
use http_server::{AskRestartable, Health, Status, WriteMetrics};
use metadata::{Image, PartitionId};
use metrics::{BrokerMetrics, ControllerMetrics, DiskSample, NodeProbe};
use network::connection_quotas::ListenerCounts;
use node_config::Config;
use quorum::kraft::Quorum;
use record::BrokerId;
use storage::LogDir;

use crate::auth::certificates::Certificates;
use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::cluster_metadata::{AwaitedNodes, ClusterMetadata};
use crate::cluster::restart_verdict::RestartVerdict;
use crate::cluster_time::clock;
use crate::disks::disk_monitor::{DiskHealth, DiskStatus};
use crate::listeners::client_listeners::ListenerStatus;
use crate::listeners::sockets::listen_for_http;
use crate::settings::partition_limits::LimitNotice;
use crate::start_error::StartError;

/// The HTTP endpoints, served from early in the startup to show that the process is alive and what it awaits.
pub(crate) struct HttpEndpoints {
    address: Option<SocketAddr>,
    status: Arc<StartingStatus>,
}

/// Reports the progress of the startup, and delegates to the status of the running node once that is set.
struct StartingStatus {
    clock: Arc<dyn Clock>,
    quorum: Quorum,
    links: Links,
    lifecycle: OnceLock<Arc<BrokerLifecycle>>,
    started: OnceLock<Arc<dyn Status>>,
    restart_verdict: OnceLock<RestartVerdict>,
    unsupported_classes: Option<String>,
    limit_notice: Arc<LimitNotice>,
}

impl HttpEndpoints {
    /// The address of the HTTP listener, if the configuration has one.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Makes the health check report why no controller accepts the starting broker.
    pub fn follow(&self, lifecycle: Arc<BrokerLifecycle>) {
        drop(self.status.lifecycle.set(lifecycle));
    }

    /// Makes `/health/restartable` ask the active controller.
    pub fn ask_with(&self, verdict: RestartVerdict) {
        drop(self.status.restart_verdict.set(verdict));
    }

    /// Ends the startup phase: from now on `status` provides the health and the metrics.
    pub fn show(&self, status: Arc<dyn Status>) {
        drop(self.status.started.set(status));
    }
}

impl Status for StartingStatus {
    fn health(&self) -> Health {
        // A failing peer does not make this node unready: one node that is down must not take the others out of service.
        let of_links = self.links.problem(self.clock.now());
        if let Some(started) = self.started.get() {
            let notices = [self.quorum.notice(), of_links, self.unsupported_classes.clone(), self.limit_notice.text()];
            return notices.into_iter().fold(started.health(), with_notice);
        }
        let waits = match self.quorum.cluster_id() {
            _ if let Some(notice) = self.quorum.notice() => format!("the node waits for its cluster: {notice}"),
            Some(_) => match self.lifecycle.get().and_then(|lifecycle| lifecycle.contact_problem()) {
                Some(problem) => format!("the node is starting; {problem}"),
                None => "the node is starting".to_owned(),
            },
            None => format!("the node waits for its cluster: {}", AwaitedNodes(self.quorum.waiting())),
        };
        with_notice(Health { live: true, not_ready: Some(waits), notice: None, out_of_sync: None }, of_links)
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        match self.started.get() {
            Some(started) => started.clone().metrics(query),
            None => Err("the node is starting, and has no metrics yet".to_owned()),
        }
    }
}

/// Adds a notice to the health. A not-ready response shows no notices, so there it is appended to the reason.
fn with_notice(mut health: Health, notice: Option<String>) -> Health {
    if let Some(notice) = notice {
        let text = if health.not_ready.is_some() { &mut health.not_ready } else { &mut health.notice };
        *text = Some(text.take().map_or(notice.clone(), |before| format!("{before}; {notice}")));
    }
    health
}

/// Binds the HTTP listener, if one is configured, and starts serving it.
pub(crate) async fn begin(
    env: &Env,
    config: &Config,
    metadata: &ClusterMetadata,
    limit_notice: Arc<LimitNotice>,
) -> Result<HttpEndpoints, StartError> {
    let status = Arc::new(StartingStatus {
        clock: env.clock.clone(),
        quorum: metadata.quorum.clone(),
        links: metadata.links.clone(),
        lifecycle: OnceLock::new(),
        started: OnceLock::new(),
        restart_verdict: OnceLock::new(),
        unsupported_classes: crate::settings::unsupported_classes::notice(config),
        limit_notice,
    });
    let Some(wanted) = &config.http else { return Ok(HttpEndpoints { address: None, status }) };
    let Some(listener) =
        listen_for_http(env, wanted, "ottla.http.listener", "neither /metrics nor /health", false).await?
    else {
        return Ok(HttpEndpoints { address: None, status });
    };
    let local = listener.local_address();
    let asked = status.clone();
    let ask_restartable: AskRestartable = Arc::new(move || {
        let status = asked.clone();
        Box::pin(async move { status.restart_verdict.get().ok_or("The node is starting.")?.ask().await })
    });
    let serving = http_server::serve(env.clone(), listener, status.clone(), ask_restartable, wanted.login.clone());
    env.spawn.task("http", Box::pin(serving));
    Ok(HttpEndpoints { address: Some(local), status })
}

/// The monitors of a running node, which both the health endpoints and the metrics read.
pub(crate) struct Monitors {
    pub clock: Arc<dyn Clock>,
    pub disks: Arc<DiskHealth>,
    pub certificates: Arc<Certificates>,
    pub listeners: Arc<ListenerStatus>,
    pub sockets: Arc<crate::listeners::socket_server::SocketServer>,
}

impl NodeProbe for Monitors {
    fn listeners(&self) -> Vec<(String, Arc<ListenerCounts>)> {
        self.listeners.counts()
    }

    fn certificates(&self) -> Vec<(String, Vec<CertificateLifetime>)> {
        self.certificates.listeners().into_iter().map(|(name, stores)| (name, stores.lifetimes())).collect()
    }

    fn disks(&self) -> Vec<DiskSample> {
        let sample = |DiskStatus { path, state, is_demoted, .. }| DiskSample { path, state, is_demoted };
        self.disks.statuses().into_iter().map(sample).collect()
    }

    fn clock_skew_ms(&self) -> i64 {
        clock::skew_ms(&*self.clock)
    }
}

/// The health and the metrics of a running controller-only node.
pub(crate) struct ControllerStatus {
    pub metrics: Arc<ControllerMetrics>,
    pub monitors: Arc<Monitors>,
}

impl Status for ControllerStatus {
    fn health(&self) -> Health {
        let Monitors { clock, disks, certificates, .. } = &*self.monitors;
        let has_leader = self.metrics.quorum.role().leader_id.is_some();
        let not_ready = (!has_leader).then(|| "the controller quorum has no leader".to_owned());
        let mut notices: Vec<String> = disks.notice().into_iter().chain(clock::notice(&**clock)).collect();
        notices.extend(certificates.notices(clock.wall_ms()));
        notices.extend(self.monitors.sockets.notice());
        let notice = (!notices.is_empty()).then(|| notices.join("; "));
        Health { live: true, not_ready: disks.not_ready().or(not_ready), notice, out_of_sync: None }
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        self.metrics.writing(query)
    }
}

/// The health and the metrics of a running broker.
pub(crate) struct BrokerStatus {
    pub metrics: Arc<BrokerMetrics>,
    pub monitors: Arc<Monitors>,
    pub lifecycle: Arc<BrokerLifecycle>,
}

impl Status for BrokerStatus {
    fn health(&self) -> Health {
        let (source, monitors) = (self.metrics.source(), &self.monitors);
        let directories = source.broker.replicas.directories();
        let has_none = directories.online().next().is_none();
        let shortage = directories.online().find_map(|it| Some(it.shortage()?.describe(it.path().display())));
        // The disk monitor reports a full disk slightly later than the directory begins to reject Produce requests.
        let of_disks = monitors.disks.not_ready().or(shortage);
        let not_ready = match (has_none, source.closing.is_closed(), of_disks) {
            (true, _, _) => Some("every log directory is offline".to_owned()),
            (_, true, _) => Some("the broker is stopping".to_owned()),
            (_, _, Some(problem)) => Some(problem),
            _ => self.lifecycle.not_ready(&source.broker.image()),
        };
        let faulty = match directories.online().map(LogDir::faulty_ranges).sum() {
            0 => None,
            1 => Some("a range of records is damaged; the broker's log names it".to_owned()),
            count => Some(format!("{count} ranges of records are damaged; the broker's log names them")),
        };
        let strays = match directories.online().map(LogDir::strays_count).sum() {
            0 => None,
            1 => Some("a partition's log is a stray, kept and not served; the broker's log names it".to_owned()),
            count => {
                Some(format!("{count} partitions' logs are strays, kept and not served; the broker's log names them"))
            }
        };
        let lost = match source.broker.replicas.lost_with_directories(&source.broker.image()) {
            0 => None,
            count => {
                Some(format!("{count} partitions have no leader: their log directory is not in log.dirs any more"))
            }
        };
        let mut notices: Vec<String> =
            monitors.disks.notice().into_iter().chain(faulty).chain(strays).chain(lost).collect();
        notices.extend(self.lifecycle.contact_problem());
        notices.extend(monitors.listeners.problems());
        notices.extend(source.broker.coordinator_notices());
        notices.extend(monitors.sockets.notice());
        notices.extend(source.broker.replicas.throttle_notices());
        notices.extend(source.broker.replicas.old_format_notice());
        notices.extend(source.broker.replicas.follower_notices());
        notices.extend(source.broker.replicas.deletion_hold_notices());
        notices.extend(directories.online().filter_map(storage::set_aside_backups::notice));
        notices.extend(match source.broker.replicas.leaderless_count() {
            0 => None,
            count => Some(format!("{count} partitions of this broker have no leader; `ottla cluster health` says why")),
        });
        notices.extend(monitors.certificates.notices(monitors.clock.wall_ms()));
        notices.extend(clock::notice(&*monitors.clock));
        let notice = (!notices.is_empty()).then(|| notices.join("; "));
        let out_of_sync = out_of_sync(&source.broker.image(), source.broker.node_id);
        Health { live: !has_none, not_ready, notice, out_of_sync }
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        self.metrics.writing(query)
    }
}

/// Describes the broker's replicas that are not in their ISR, except those that a reassignment is adding.
fn out_of_sync(image: &Image, broker: BrokerId) -> Option<String> {
    let others = image.topics.out_of_sync_count(broker).checked_sub(1)?;
    let is_behind = |id: &PartitionId| image.topics.partition(*id).is_some_and(|it| it.is_out_of_sync(broker));
    let (topic, index) = image.topics.outside_isr(broker).find(is_behind)?;
    let topic = &image.topics.by_id(topic)?.name;
    Some(match others {
        0 => format!("its replica of {topic}-{index} is not in sync yet"),
        more => format!("its replicas of {topic}-{index} and {more} more partitions are not in sync yet"),
    })
}
