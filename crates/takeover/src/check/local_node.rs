//! Judges the node on this host: its configuration file, its memory and its directories.
use config_keys::providers::Host;
use env::Env;
use node_config::{Config, ProblemKind, Profile, Review, Sources};

use super::config_rules::{self, NodeFile};
use super::description::{Description, TAKEOVER};
use super::findings::Findings;
use super::findings::Grade::{Blocks, Differs, Unchecked};
use super::{DirectorySummary, KerberosListener, empty_directories, kerberos_realms, release_rules};
use crate::conversion::{self, Owner};

/// A node's configuration, as far as Ottla can load it.
pub struct LocalNode {
    review: Review,
    profile: Profile,
    /// `None` if Ottla would refuse the file.
    pub config: Option<Config>,
    pub host: Option<HostFacts>,
    /// Whether the header of every batch is read.
    pub is_deep: bool,
}

/// What a node with this configuration would find on this host. Only the crate `node` can tell.
pub struct HostFacts {
    pub storage: storage::Settings,
    pub replicas_max: usize,
    pub cluster_partitions_max: usize,
    /// The size of the largest request that fits the memory.
    pub request_bytes_max: usize,
    /// Why keystores, truststores or OAuth providers would stop the start.
    pub security_errors: Vec<String>,
    pub certificate_warnings: Vec<String>,
    pub kerberos_listeners: Vec<KerberosListener>,
}

impl LocalNode {
    pub fn load(sources: &Sources<'_>, host: Host<'_>, is_deep: bool) -> LocalNode {
        let overrides: Vec<String> = sources.overrides.iter().cloned().chain([TAKEOVER.to_owned()]).collect();
        let sources = &Sources { overrides: &overrides, ..*sources };
        let mut review = Review::of(sources, host);
        let config = match Config::load_on(sources, host) {
            Ok(config) => {
                // Only these leave a configuration that loads. They stop a node that has never run Ottla.
                review.problems.retain(|(kind, _)| *kind == ProblemKind::AuthenticationClass);
                review.notes.clone_from(&config.notes);
                Some(config)
            }
            Err(mut errors) => {
                errors.problems.retain(|error| review.problems.iter().all(|(_, known)| known != error));
                review.problems.extend(errors.problems.into_iter().map(|error| (ProblemKind::Value, error)));
                None
            }
        };
        LocalNode { review, profile: sources.profile, config, host: None, is_deep }
    }

    pub(super) fn file(&self) -> NodeFile<'_> {
        NodeFile { id: self.review.node_id, review: &self.review, profile: self.profile }
    }

    pub(super) fn judge_config(&self, cluster: &Description, findings: &mut Findings) {
        let id = self.file().id;
        for (kind, problem) in &self.review.problems {
            config_rules::report_problem(findings, id, *kind, problem);
        }
        config_rules::report_notes(findings, id, &self.review.notes);
        let (Some(config), Some(host)) = (&self.config, &self.host) else {
            let message =
                "Ottla cannot load the file, so the node's keystores, memory and directories were not looked at.";
            findings
                .add(Unchecked, "config-not-loaded", message, "Correct the file, and run the check again.")
                .on([id]);
            return;
        };
        judge_mode(config, findings);
        for error in &host.security_errors {
            let message = "Ottla would not start, because it cannot set up TLS or SASL.";
            let remedy = "Correct that, and run the check as the user that runs Kafka.";
            findings.add(Blocks, "security-setup", message, remedy).on([id]).detail(error);
        }
        config_rules::report_notes(findings, id, &host.certificate_warnings);
        kerberos_realms::judge(id, &host.kerberos_listeners, findings);
        judge_memory(config, host, cluster, findings);
    }

    /// Surveys the directories (blocking).
    pub(super) fn judge_directories(
        &self,
        env: &Env,
        cluster: &Description,
        findings: &mut Findings,
    ) -> Option<DirectorySummary> {
        let (config, host) = (self.config.as_ref()?, self.host.as_ref()?);
        let (id, survey) = (config.node_id, conversion::survey(env, config, &host.storage, self.is_deep));
        for refusal in &survey.refusals {
            let message = "Ottla would not adopt the directories.";
            let finding = findings.add(Blocks, refusal.code, message, &sentence(&refusal.remedy));
            finding.on([id]).detail(format!("{}: {}", refusal.path.display(), refusal.problem));
        }
        if let Some((own, other)) =
            survey.cluster_id.as_ref().zip(cluster.cluster_id.as_ref()).filter(|(own, other)| own != other)
        {
            let message = format!("The directories belong to the cluster {own}, and the brokers to {other}.");
            findings.add(Blocks, "other-cluster", &message, "Name brokers of the node's own cluster.").on([id]);
        }
        empty_directories::judge(env, config, findings);
        judge_file_owner(env, config, findings);
        let voters = cluster.quorum.as_ref().map(|quorum| quorum.voters.clone());
        let voters = voters.unwrap_or_else(|| config.cluster.voters.iter().map(|voter| voter.id).collect());
        if survey.owner == Owner::Nobody && voters.contains(&id) && voters.len() < 3 {
            let message = "This voter has empty directories, and the other voters are no majority from which it could \
                           copy the metadata.";
            findings.add(Blocks, "empty-voter", message, "Replace it in place, on Kafka's directories.").on([id]);
        }
        for topic in cluster.topics.iter().filter(|_| survey.owner == Owner::Nobody) {
            if topic.partitions.iter().any(|partition| partition.replicas == [id]) {
                let message = "This broker has empty directories, and the only replica of some partitions.";
                let remedy = "Replace it in place, on Kafka's directories, or add replicas first.";
                findings.add(Blocks, "empty-only-replica", message, remedy).on([id]).detail(&topic.name);
            }
        }
        let is_kafka = survey.owner == Owner::Kafka;
        if is_kafka && survey.is_running {
            let message = "Kafka runs, so its stop is not known to be clean, and its files still change.";
            findings
                .add(Unchecked, "kafka-running", message, "Nothing is needed: Ottla checks that before it adopts.")
                .on([id]);
        }
        if is_kafka && !self.is_deep && config.cluster.is_broker {
            let message = "Only the first batch of each segment was checked for the message formats v0 and v1.";
            findings.add(Unchecked, "batch-headers", message, "--deep reads the header of every batch.").on([id]);
        }
        let state = match survey.owner {
            Owner::Kafka if survey.is_running => "kafka-running",
            Owner::Kafka => "kafka-stopped",
            Owner::Converting => "half-converted",
            Owner::Nobody => "empty",
            Owner::Ottla => "ottla",
        };
        let size = survey.size;
        Some(DirectorySummary {
            node: id,
            state,
            partitions: size.partitions,
            segments: size.segments,
            size_bytes: size.size_bytes,
        })
    }
}

/// The file of a broker in ZooKeeper mode has no `process.roles`, so Ottla would begin a cluster of its own with it.
pub(super) fn judge_mode(config: &Config, findings: &mut Findings) {
    let has_roles = config.settings.find("process.roles").is_some_and(|setting| setting.source.is_written());
    if !has_roles && config.notes.iter().any(|note| note.contains(": zookeeper.connect is ")) {
        release_rules::zookeeper_mode(findings, Some(config.node_id));
    }
}

/// Kubernetes gives the files to the pod's group when it mounts a volume, so a running Kafka's newest ones lack that.
fn judge_file_owner(env: &Env, config: &Config, findings: &mut Findings) {
    if config.profile == Profile::Strimzi
        && let Some(refusal) = conversion::unwritable_file(env, config)
    {
        let message = "Kafka runs as another user than Ottla. Ottla can adopt the files only if Kubernetes applies the \
                       pod's fsGroup when the next pod starts. It does not on hostPath and NFS volumes, or with \
                       fsGroupChangePolicy: OnRootMismatch.";
        let finding = findings.add(Unchecked, "file-owner", message, &sentence(&refusal.remedy));
        finding.on([config.node_id]).detail(refusal.path.display().to_string());
    }
}

pub(super) fn judge_memory(config: &Config, host: &HostFacts, cluster: &Description, findings: &mut Findings) {
    let partitions = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions().filter(|partition| partition.replicas.contains(&config.node_id)).count();
    let limits = [
        ("replicas on this node", replicas, host.replicas_max, "ottla.replicas.max"),
        (
            "partitions in the cluster",
            partitions().count(),
            host.cluster_partitions_max,
            "ottla.cluster.partitions.max",
        ),
    ];
    for (what, count, limit, key) in limits.into_iter().filter(|(_, count, limit, _)| count >= limit && *count > 0) {
        let message = "The node's limits leave no room for more partitions. Ottla would serve those that exist, refuse \
                       new ones, and might run out of memory.";
        let finding =
            findings.add(Differs, "partition-limits", message, "Give the node more memory, or raise the limit.");
        finding.on([config.node_id]).detail(format!("{count} {what}, and {key} is {limit}"));
    }
    if host.request_bytes_max < config.network.request_bytes_max && config.cluster.is_broker {
        let message = format!(
            "With this host's memory, Ottla refuses requests above {} bytes, whatever socket.request.max.bytes says.",
            host.request_bytes_max
        );
        let remedy = "Give the node more memory if clients send larger requests.";
        findings.add(Differs, "request-size", &message, remedy).on([config.node_id]);
    }
}

/// Turns a clause into a sentence.
fn sentence(clause: &str) -> String {
    let mut letters = clause.trim_end_matches('.').chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).chain(['.']).collect()
}
