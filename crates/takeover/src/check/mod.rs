//! Checks whether Ottla can replace the nodes of a cluster, and changes nothing. `survey` describes the cluster, and
//! pure rules turn that into findings: what blocks, what will differ, and what could not be seen.
mod config_rules;
mod description;
mod empty_directories;
mod findings;
mod gap_rules;
mod kerberos_realms;
mod local_node;
mod ottla_differences;
mod release_rules;
mod replica_rules;
mod requests;
mod running_config;
mod stale_directories;
mod strimzi_wording;
mod survey;
#[cfg(test)]
mod tests;
mod tier_rules;

use std::time::Duration;

use client::{CallError, ConnectionOptions};
use env::Env;
use metadata::supported_features::KRAFT_VERSION;
use node_config::{Config, ProblemKind, Profile};
use serde::Serialize;

use description::{Description, NodeConfigs, Subject};
use findings::Findings;
pub use findings::{Finding, Grade, node_list};
pub use kerberos_realms::KerberosListener;
pub use local_node::{HostFacts, LocalNode};
pub(crate) use requests::topic_configs;
pub use survey::Access;
use survey::Survey;
pub(crate) use survey::TOPICS_PER_REQUEST;

/// How long a starting node waits for one controller. Its partitions wait as long.
const START_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting node waits for all controllers together.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a check. It serializes to the JSON that the command prints.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Whether nothing blocks.
    pub ok: bool,
    pub cluster_id: Option<String>,
    pub metadata_version: Option<i16>,
    pub nodes: Vec<NodeSummary>,
    pub topics: usize,
    pub partitions: usize,
    pub directories: Option<DirectorySummary>,
    pub findings: Vec<Finding>,
}

#[derive(Debug, Serialize)]
pub struct NodeSummary {
    pub id: i32,
    pub roles: Vec<&'static str>,
    /// Such as "Kafka 3.9" or "Ottla". `None` if the node has not responded.
    pub software: Option<String>,
}

/// The directories of the node whose file was given.
#[derive(Debug, Serialize)]
pub struct DirectorySummary {
    pub node: i32,
    /// One of `kafka-running`, `kafka-stopped`, `half-converted`, `empty` and `ottla`.
    pub state: &'static str,
    pub partitions: u64,
    pub segments: u64,
    pub size_bytes: u64,
}

/// Checks the cluster, and the node on this host if there is one. Fails only if no broker responds and there is no such
/// node. The survey of the directories blocks the calling thread.
pub async fn run(env: &Env, access: Access, local: Option<&LocalNode>) -> Result<Report, CallError> {
    let mut survey = Survey::new(access);
    // Without its credentials, a node's addresses are of no use.
    let has_credentials = |local: &&LocalNode| local.host.as_ref().is_some_and(|host| host.security_errors.is_empty());
    let config = local.filter(has_credentials).and_then(|local| local.config.as_ref());
    match Box::pin(survey.ask_cluster(config)).await {
        Err(error) if local.is_none() => return Err(error),
        Err(error) => survey.description.gap(Subject::Cluster, None, error),
        Ok(()) => {}
    }
    let (cluster, mut findings) = (&survey.description, Findings::default());
    let directories = local.and_then(|local| local.judge_directories(env, cluster, &mut findings));
    if let Some(config) = config.filter(|_| directories.as_ref().is_some_and(|it| it.state == "kafka-stopped")) {
        Box::pin(stale_directories::judge(env, &survey, config, &mut findings)).await;
    }
    if let Some(client) = &survey.client {
        let config = local.and_then(|local| local.config.as_ref());
        Box::pin(tier_rules::judge_bucket(env, client, cluster, config, &mut findings)).await;
    }
    Ok(Report { directories, ..judge(cluster, local, findings) })
}

fn judge(cluster: &Description, local: Option<&LocalNode>, mut findings: Findings) -> Report {
    let file = local.map(LocalNode::file);
    let checked = file.map(|file| file.id);
    release_rules::judge(cluster, &mut findings);
    local.into_iter().for_each(|local| local.judge_config(cluster, &mut findings));
    // The rules for configs are those of KRaft.
    if cluster.versions().all(|(_, versions)| !versions.uses_zookeeper) {
        config_rules::judge_nodes(cluster, file, &mut findings);
        file.into_iter().for_each(|file| running_config::judge(cluster, file, &mut findings));
    }
    config_rules::judge_min_isr(cluster, &mut findings);
    config_rules::judge_topics(cluster, &mut findings);
    tier_rules::judge_configs(cluster, &mut findings);
    let stopped = checked.filter(|id| cluster.nodes.get(id).is_some_and(|node| node.versions.is_none()));
    replica_rules::judge(cluster, stopped, &mut findings);
    if file.is_some() || cluster.kafka_nodes().next().is_some() {
        ottla_differences::report(cluster, file, &mut findings);
    }
    gap_rules::report(cluster, checked, &mut findings);

    let nodes = cluster.nodes.iter().map(|(id, node)| {
        let roles = [("broker", node.is_broker), ("controller", node.is_controller)];
        let software = node.versions.as_ref().map(release_rules::release);
        NodeSummary {
            id: *id,
            roles: roles.into_iter().filter_map(|(role, has)| has.then_some(role)).collect(),
            software,
        }
    });
    let mut findings = findings.into_sorted();
    if let Some(file) = file.filter(|file| file.profile == Profile::Strimzi) {
        strimzi_wording::apply(&mut findings, file.review.inter_broker.is_some());
    }
    Report {
        ok: findings.iter().all(|finding| finding.grade != Grade::Blocks),
        cluster_id: cluster.cluster_id.clone(),
        metadata_version: cluster.metadata_version(),
        nodes: nodes.collect(),
        topics: cluster.topics.len(),
        partitions: cluster.topics.iter().map(|topic| topic.partitions.len()).sum(),
        directories: None,
        findings,
    }
}

/// Returns what must keep a node from replacing Kafka. It asks only the controllers: they know the feature levels,
/// which vouch for every broker's release. A cluster that is down or degraded is no reason, since it may be waiting for
/// this very node.
pub async fn obstacles_at_start(env: &Env, to_controllers: Env, config: &Config) -> Vec<Finding> {
    let mut survey = survey_at_start(env, to_controllers);
    let mut of_directories = Findings::default();
    empty_directories::judge(env, config, &mut of_directories);
    if !config.cluster.is_alone(config.node_id) {
        let asking = async {
            survey.ask_configured_controllers(config).await;
            stale_directories::judge(env, &survey, config, &mut of_directories).await;
        };
        tokio::select! { biased;
            () = Box::pin(asking) => {}
            () = env.clock.sleep_until(env.clock.now() + START_TIMEOUT) => {}
        }
        if survey.description.versions().next().is_none() {
            tracing::warn!("no controller responds, so this node takes over without a check of the cluster's release");
        }
    }
    judge_start(&survey.description, config).into_iter().chain(of_directories.into_sorted()).collect()
}

/// Whether the cluster that an empty node joins under Strimzi is Kafka's, or has an open takeover. Only those have a
/// static quorum. The result is `None` if no controller says so, as in a new cluster.
pub async fn has_static_quorum(env: &Env, to_controllers: Env, config: &Config) -> Option<bool> {
    let mut survey = survey_at_start(env, to_controllers);
    tokio::select! { biased;
        () = Box::pin(survey.ask_configured_controllers(config)) => {}
        () = env.clock.sleep_until(env.clock.now() + START_TIMEOUT) => {}
    }

    let cluster = &survey.description;
    let has_kafka = cluster.versions().any(|(_, versions)| !versions.is_ottla);
    let is_static = cluster.level(KRAFT_VERSION).unwrap_or(0) == 0;
    (has_kafka || cluster.metadata_version().is_some()).then_some(has_kafka || is_static)
}

fn survey_at_start(env: &Env, to_controllers: Env) -> Survey {
    let options = ConnectionOptions {
        connect_timeout: START_REQUEST_TIMEOUT,
        request_timeout: START_REQUEST_TIMEOUT,
        ..ConnectionOptions::default()
    };
    let (plaintext, to_brokers, to_controllers) = (env.clone(), env.clone(), Some(to_controllers));
    Survey::new(Access { plaintext, to_brokers, to_controllers, brokers: Vec::new(), options })
}

fn judge_start(cluster: &Description, config: &Config) -> Vec<Finding> {
    let (mut own, mut of_others) = (Findings::default(), Findings::default());
    release_rules::judge(cluster, &mut own);
    local_node::judge_mode(config, &mut own);
    // Dedicated controllers need not have the keys of groups, so the node's own file is judged too.
    let releases = cluster.versions().filter(|(_, it)| !it.is_ottla).filter_map(|(_, it)| it.metadata_version_max);
    if let Some(release) = releases.max() {
        let written = config.settings.iter().filter(|setting| setting.source.is_written());
        let in_file = written.map(|it| (it.key.name.to_owned(), it.value.map(str::to_owned))).collect();
        let configs = NodeConfigs { in_file, ..Default::default() };
        release_rules::judge_early_access(cluster, config.node_id, release, &configs, &mut own);
    }
    for problem in &config.unsupported_classes {
        config_rules::report_problem(&mut own, config.node_id, ProblemKind::AuthenticationClass, problem);
    }
    // What else is wrong in another node's file can be corrected when it is that node's turn.
    config_rules::judge_nodes(cluster, None, &mut of_others);
    let of_others = of_others.into_sorted().into_iter().filter(|it| config_rules::CLUSTER_WIDE.contains(&it.code));
    own.into_sorted().into_iter().chain(of_others).filter(|finding| finding.grade == Grade::Blocks).collect()
}
