//! The HTTP listener of a node and its health checks, during startup and afterwards. Metrics come from `metrics`.
mod address_check;
mod node_setup;
mod node_status;
mod peer_queries;
mod queries;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use broker_services::Broker;
use broker_services::health_queries::HealthQueries;
use connections::Address;
use env::tls::CertificateLifetime;
use env::{Clock, Env};
use http_server::server::HttpListener;
use http_server::{AskRestartable, WriteMetrics};
use metadata::{Image, PartitionId};
use metrics::{BrokerMetrics, ControllerMetrics, DiskSample, NodeProbe, TierSample};
use network::connection_quotas::ListenerCounts;
use private_api::advertised_addresses::EndpointType;
use private_api::health::{FAULTY_RANGES_MAX, FaultyRange, Notice};
use private_api::health_codes::Code;
use quorum::kraft::Quorum;
use record::BrokerId;
use storage::LogDir;

use self::address_check::AddressCheck;
pub(crate) use self::node_setup::SetupSource;
use self::node_status::{NodeReport, RunningStatus, StartingStatus};
use self::peer_queries::PeerQueries;
use self::queries::NodeQueries;
use crate::auth::connection_security::OutboundEnvs;
use crate::auth::renewable_credentials::RenewableCredentials;
use crate::cluster::broker_lifecycle::BrokerLifecycle;
use crate::cluster::cluster_metadata::ClusterMetadata;
use crate::cluster::restart_verdict::RestartVerdict;
use crate::cluster_time::clock;
use crate::disks::disk_monitor::{DiskHealth, DiskStatus};
use crate::listeners::client_listeners::ListenerStatus;
use crate::listeners::socket_server::SocketServer;
use crate::listeners::sockets::listen_for_http;
use crate::settings::partition_limits::LimitNotice;
use crate::start_error::StartError;
use crate::tiering::{self, NodeTier};

/// The HTTP endpoints, served from early in the startup to show that the process is alive and what it awaits.
pub(crate) struct HttpEndpoints {
    address: Option<SocketAddr>,
    status: Arc<StartingStatus>,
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

    /// Starts to check the inter-broker address, once its listener accepts connections.
    pub fn check_broker_address(&self) {
        self.status.addresses.begin(EndpointType::Broker);
    }

    /// Ends the startup phase: from now on `status` provides the health and the metrics.
    pub fn show(&self, status: Arc<dyn RunningStatus>) {
        drop(self.status.started.set(status));
    }
}

/// Starts to serve the health queries, and the HTTP listener if one is configured. `controller_endpoints` are this
/// node's advertised controller listeners.
pub(crate) async fn begin(
    env: &Env,
    setup: SetupSource,
    metadata: &ClusterMetadata,
    outbound: &OutboundEnvs,
    socket_server: &SocketServer,
    controller_endpoints: &[metadata::Endpoint],
    limit_notice: Arc<LimitNotice>,
) -> Result<HttpEndpoints, StartError> {
    let configs = setup.configs.clone();
    let config = configs.config();
    let peers = Arc::new(PeerQueries::new(outbound, config, metadata));
    let own = controller_endpoints.iter().find(|endpoint| endpoint.listener == peers.controller_listener);
    let own = own.map(|endpoint| Address::new(endpoint.host.clone(), endpoint.port));
    let status = Arc::new(StartingStatus {
        clock: env.clock.clone(),
        quorum: metadata.quorum.clone(),
        controller: metadata.controller.clone(),
        links: metadata.links.clone(),
        addresses: AddressCheck::start(env, peers.clone(), own),
        authorizer: socket_server.authorizer.clone(),
        lifecycle: OnceLock::new(),
        started: OnceLock::new(),
        restart_verdict: OnceLock::new(),
        unsupported_classes: crate::settings::unsupported_classes::notice(config),
        limit_notice,
        setup,
    });
    let queries: Arc<dyn HealthQueries> = Arc::new(NodeQueries { status: status.clone(), peers });
    socket_server.health.set(&queries);
    // The request handlers have only a weak reference, so this task owns the queries until the node stops.
    let controller = metadata.controller.clone();
    let own_queries = async move {
        controller.ended().await;
        drop(queries);
    };
    env.spawn.task("health queries", Box::pin(own_queries));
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
    let listener = HttpListener { socket: listener, connections_max: socket_server.http_connections_max };
    let serving = http_server::serve(env.clone(), listener, status.clone(), ask_restartable, wanted.login.clone());
    env.spawn.task("http", Box::pin(serving));
    Ok(HttpEndpoints { address: Some(local), status })
}

/// The monitors of a running node, which both the health endpoints and the metrics read.
pub(crate) struct Monitors {
    pub clock: Arc<dyn Clock>,
    pub disks: Arc<DiskHealth>,
    pub credentials: Arc<RenewableCredentials>,
    pub listeners: Arc<ListenerStatus>,
    pub quorum: Quorum,
    pub sockets: Arc<crate::listeners::socket_server::SocketServer>,
    pub tier: Option<Arc<NodeTier>>,
}

impl Monitors {
    /// The advice that nodes of both roles can have.
    fn advice(&self) -> Vec<Notice> {
        let mut advice: Vec<Notice> = Code::DescriptorsExhausted.notices(self.sockets.notice()).collect();
        advice.extend(Code::CredentialsStale.notices(self.credentials.notices(self.clock.wall_ms())));

        let peer = self.clock.awaited_nodes().first().copied();
        advice.extend(clock::notice(&*self.clock).map(|text| Notice { code: Code::ClockWrong, text, peer }));
        advice
    }
}

impl NodeProbe for Monitors {
    fn listeners(&self) -> Vec<(String, Arc<ListenerCounts>)> {
        self.listeners.counts()
    }

    fn certificates(&self) -> Vec<(String, Vec<CertificateLifetime>)> {
        self.credentials.certificates.listeners().into_iter().map(|(name, stores)| (name, stores.lifetimes())).collect()
    }

    fn tier(&self) -> Option<TierSample> {
        self.tier.as_ref().map(|it| TierSample { bucket: it.tier.bucket.clone(), backup_age: it.bucket.backup_age() })
    }

    fn is_metadata_log_damaged(&self) -> bool {
        self.quorum.damage_notice().is_some()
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

impl RunningStatus for ControllerStatus {
    fn health(&self) -> NodeReport {
        let Monitors { disks, tier, .. } = &*self.monitors;
        let has_leader = self.metrics.quorum.role().leader_id.is_some();
        let of_quorum = (!has_leader).then(|| Notice::new(Code::QuorumStalled, "the controller quorum has no leader"));
        let not_ready = disks.not_ready().map(|text| Notice::new(Code::DiskFailing, text)).or(of_quorum);

        let mut notices: Vec<Notice> = Code::DiskDegraded.notices(disks.notice()).collect();
        notices.extend(self.monitors.advice());
        notices.extend(tier.iter().flat_map(|tier| tier.bucket.notices()).filter(|notice| notice.code.is_problem()));
        NodeReport { not_ready, notices, ..NodeReport::default() }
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

impl RunningStatus for BrokerStatus {
    fn health(&self) -> NodeReport {
        let (source, monitors) = (self.metrics.source(), &self.monitors);
        let directories = source.broker.replicas.directories();
        let has_none = directories.online().next().is_none();
        let shortage = directories.online().find_map(|it| Some(it.shortage()?.describe(it.path().display())));
        // The disk monitor reports a full disk slightly later than the directory begins to reject Produce requests.
        let of_disks = monitors.disks.not_ready().or(shortage);
        let not_ready = match (has_none, source.closing.is_closed(), of_disks) {
            (true, _, _) => Some(Notice::new(Code::DiskFailing, "every log directory is offline")),
            (_, true, _) => Some(Notice::new(Code::NodeNotReady, "the broker is stopping")),
            (_, _, Some(text)) if blocks_writes(&source.broker, &monitors.disks) => {
                Some(Notice::new(Code::DiskBlocksWrites, text))
            }
            (_, _, Some(text)) => Some(Notice::new(Code::DiskFailing, text)),
            _ => self.lifecycle.not_ready(&source.broker.image()).map(|text| Notice::new(Code::NodeNotReady, text)),
        };
        let faulty = match directories.online().map(LogDir::faulty_ranges).sum() {
            0 => None,
            1 => Some("a range of records is damaged; the broker's log names it".to_owned()),
            count => Some(format!("{count} ranges of records are damaged; the broker's log names them")),
        };
        let strays = match directories.online().map(|it| source.broker.replicas.kept_strays_count(it)).sum() {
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

        let (broker, replicas) = (&source.broker, &source.broker.replicas);
        let mut notices: Vec<Notice> = Code::RecordsDamaged.notices(faulty).collect();
        notices.extend(Code::LogDirMissing.notices(lost));
        notices.extend(Code::LogEndUnknown.notices(replicas.unknown_end_notices()));
        notices.extend(Code::ReplicaUnreadable.notices(replicas.unreadable_notice()));
        notices.extend(Code::ReplicasDiffer.notices(replicas.difference_notice()));
        notices.extend(Code::MetadataRolledBack.notices(replicas.rollback_notice()));
        notices.extend(Code::RollbackGuardFails.notices(replicas.rollback_failure_notices()));
        notices.extend(Code::NoControllerContact.notices(self.lifecycle.contact_problem()));
        notices.extend(Code::CompactionFails.notices(directories.online().filter_map(LogDir::uncleanable_notice)));
        notices.extend(Code::FilesMissing.notices(directories.online().filter_map(LogDir::lost_files_notice)));
        notices.extend(Code::ListenerClosed.notices(monitors.listeners.problems()));
        notices.extend(Code::CoordinatorStalled.notices(broker.coordinator_notices()));
        notices.extend(Code::TransactionsStalled.notices(broker.stalled_transactions_notice()));
        notices.extend(Code::ElectionWaitsForBucket.notices(replicas.bucket_election_notice()));
        notices.extend(Code::OldMessageFormat.notices(replicas.old_format_notice()));
        notices.extend(Code::FollowerStalled.notices(replicas.follower_notices()));
        notices.extend(Code::ReplicaCopyBlocked.notices(replicas.copy_notices()));

        // The active controller judges whether a disk is failing, and whether a throttle has stalled a move.
        notices.extend(Code::DiskDegraded.notices(monitors.disks.notice()));
        notices.extend(Code::ThrottleTooLow.notices(replicas.throttle_notices()));
        notices.extend(Code::OutdatedLogsKept.notices(replicas.outdated_logs_notice()));
        // A rolling change of the retention has this notice until most brokers are done, and must not wait for its end.
        notices.extend(Code::DeletionHeld.notices(replicas.deletion_hold_notices()));

        notices.extend(broker.registry.notices());
        notices.extend(broker.links().iter().flat_map(|links| links.notices()));
        notices.extend(tiering::broker_notices(monitors.tier.as_deref(), broker));
        let of_clients = broker.client_state_notices();
        let shortage = if of_clients.refuses_clients { Code::ClientsRefused } else { Code::FollowerMemoryFull };
        notices.extend(shortage.notices(of_clients.problems));
        notices.extend(Code::ClientMemoryHigh.notices(of_clients.advice));
        notices.extend(monitors.advice());
        notices.extend(Code::ScrubberBehind.notices(directories.online().filter_map(LogDir::scrubber_notice)));

        let mut of_partitions: Vec<String> = strays.into_iter().collect();
        of_partitions.extend(
            directories
                .online()
                .filter_map(|it| replication::log_dirs_tagged_field::set_aside_notice(&source.broker.replicas, it)),
        );
        of_partitions.extend(match source.broker.replicas.leaderless_count() {
            0 => None,
            count => Some(format!("{count} partitions of this broker have no leader; `ottla cluster health` says why")),
        });
        of_partitions.extend(source.broker.late_transaction_notice());

        let out_of_sync = out_of_sync(&source.broker.image(), source.broker.node_id)
            .or_else(|| source.broker.replicas.damaged_replica_notice());
        NodeReport { is_dead: has_none, not_ready, notices, of_partitions, out_of_sync }
    }

    fn faulty_ranges(&self) -> Vec<FaultyRange> {
        let replicas = &self.metrics.source().broker.replicas;
        let logs = replicas.directories().online().flat_map(LogDir::logs_with_unreadable_records);
        logs.flat_map(|log| replicas.repairs().describe(&log)).take(FAULTY_RANGES_MAX).collect()
    }

    fn journal_file_bytes(&self) -> Option<u64> {
        let first = self.metrics.source().broker.replicas.directories().online().next()?;
        Some(first.settings().journal_file_bytes)
    }

    fn metrics(self: Arc<Self>, query: &[(String, String)]) -> Result<WriteMetrics, String> {
        self.metrics.writing(query)
    }
}

/// Whether a log directory that takes no writes has a replica in the ISR, for which producers are refused or wait.
fn blocks_writes(broker: &Broker, disks: &DiskHealth) -> bool {
    let mut unwritable = disks.statuses();
    unwritable.retain(|disk| disk.state.takes_no_writes());
    let takes_no_writes = |directory: LogDir| {
        directory.shortage().is_some() || unwritable.iter().any(|disk| directory.path() == Path::new(&disk.path))
    };

    let image = broker.image();
    broker.replicas.all().iter().any(|replica| {
        let name = replica.name();
        let assignment = image.topics.by_name(&name.topic).and_then(|topic| topic.partitions.find(name.partition));
        assignment.is_some_and(|it| it.isr.contains(&broker.node_id)) && takes_no_writes(replica.directory())
    })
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
