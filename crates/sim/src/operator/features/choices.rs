//! What the operator does for each [`Choice`] that health offers. A choice whose condition does not hold does nothing.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::sim::Disk;
use record::BrokerId;

use super::Run;
use super::remedy_table::Choice;
use crate::clients::log_dirs;
use crate::operator::Failure;
use crate::operator::tiering::{PLACES, SWITCHED};
use crate::operator::write_history::{IDLE, PartitionName};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What the operator knows about the present incident, and health does not.
#[derive(Default)]
pub struct Circumstances {
    /// The backups of the brokers' disks.
    pub backups: BTreeMap<i32, Disk>,
    /// The nodes that are gone for good, with their disks.
    pub lost_nodes: BTreeSet<i32>,
    /// The partition of which no copy fits the others. Any other must be repaired without `--force`.
    pub beyond_repair: Option<PartitionName>,
    /// The replication factors that topics had before the operator changed them.
    pub replication_factors: BTreeMap<String, usize>,
}

impl Run {
    pub(super) async fn carry_out_choice(
        &mut self,
        choice: Choice,
        node: Option<i32>,
        place: Option<PartitionName>,
    ) -> Result<(), Failure> {
        let Circumstances { backups, lost_nodes, beyond_repair, .. } = &self.circumstances;
        let hosts = self.scenario.operator.hosts.clone();
        let lost_voters = hosts.voters().iter().filter(|voter| lost_nodes.contains(voter)).count();

        match (choice, node.or(lost_nodes.first().copied()), place) {
            (Choice::AddReplica, _, Some(place)) => self.add_replica(place).await?,
            (Choice::Balance, ..) => self.confirm("ottla cluster balance").await?,
            (Choice::CancelDirectoryMoves, Some(broker), _) => self.cancel_directory_moves(broker).await,
            (Choice::CancelReassignments, ..) => self.confirm("ottla partition move --all --cancel").await?,
            (Choice::GiveUpByForce, _, Some(place)) if *beyond_repair == Some(place) => {
                self.confirm(&give_up_by_force(place)).await?;
            }
            (Choice::LowerReplicationFactor, ..) => self.lower_replication_factors().await?,
            (Choice::MoveReplicas, Some(broker), _) => self.move_replicas(broker).await?,
            (Choice::PutFileBack, Some(broker), Some(place)) if backups.contains_key(&broker) => {
                self.put_damaged_files_back(broker, place)?;
            }
            (Choice::RaiseDiskLimit, ..) => {
                self.confirm("ottla config set broker default ottla.balance.disk.percent.max=100").await?;
            }
            (Choice::RaiseScrubInterval, ..) => {
                self.confirm("ottla config set broker default ottla.scrub.interval.ms=40000").await?;
            }
            (Choice::RaiseSegmentBytes, ..) => {
                // The topics have this key in place of `segment.bytes`, whose minimum is 1 MiB.
                self.confirm(&format!("ottla config set topic {} internal.segment.bytes=8192", SWITCHED.0)).await?;
            }
            (Choice::RecoverQuorum, ..) if lost_voters > 1 => Box::pin(self.recover_quorum()).await?,
            (Choice::RemoveBroker, Some(broker), _) if lost_nodes.contains(&broker) => {
                self.confirm(&format!("ottla broker remove {broker}")).await?;
            }
            (Choice::SetEarlierRetention, ..) => {
                self.confirm(&format!("ottla config set topic {} retention.ms=-1", IDLE.0)).await?;
            }
            _ => return Ok(()),
        }
        self.scenario.operator.note(format!("remedy: {choice:?}"), "");
        Ok(())
    }

    /// Moves each replica of the workloads' partitions for which another broker is free, in spite of warnings.
    async fn move_replicas(&mut self, broker: i32) -> Result<(), Failure> {
        for place @ PartitionName(topic, index) in PLACES {
            let replicas = self.scenario.replicas(place)?;
            let newcomer = self.scenario.operator.hosts.serving().into_iter().find(|it| !replicas.contains(it));
            if let Some(to) = newcomer.filter(|_| replicas.contains(&broker)) {
                let options = format!("--partition {index} --from {broker} --to {to} --force --no-wait");
                self.confirm(&format!("ottla partition move {topic} {options}")).await?;
            }
        }
        Ok(())
    }

    /// A move is cancelled by naming the log directory in which the replica is.
    async fn cancel_directory_moves(&mut self, broker: i32) {
        for place in PLACES {
            if let Some(log_dir) = self.log_dir_of(broker, place) {
                self.request_directory(broker, place, log_dir).await;
            }
        }
    }

    pub(super) fn log_dir_of(&self, broker: i32, place: PartitionName) -> Option<&'static str> {
        let hosts = &self.scenario.operator.hosts;
        let directory = hosts.monitor.log(BrokerId(broker), place)?.directory();
        hosts.shape.log_dirs().iter().copied().find(|log_dir| directory.starts_with(log_dir))
    }

    /// Sends AlterReplicaLogDirs, which the broker may refuse.
    pub(super) async fn request_directory(&mut self, broker: i32, place: PartitionName, log_dir: &str) {
        let operator = &self.scenario.operator;
        let env = operator.hosts.client_env();
        let result = tokio::select! { biased;
            result = log_dirs::move_replica(&env, operator.hosts.address(broker), (place.0, place.1), log_dir) => Some(result),
            () = operator.world.sleep(REQUEST_TIMEOUT) => None,
        };
        operator.note("command: AlterReplicaLogDirs", format!("{place} on node {broker} to {log_dir}: {result:?}"));
    }
}

pub fn give_up_by_force(PartitionName(topic, index): PartitionName) -> String {
    format!("ottla topic repair {topic} --partition {index} --give-up --force")
}
