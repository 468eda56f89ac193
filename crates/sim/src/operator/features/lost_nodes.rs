//! The faults in which nodes never return with their disks. Once the remedy has helped, new machines take their ids.
use super::Run;
use super::blocked_moves::{HEAL_AS_USUAL, HEAL_SOON};
use super::record_census::RecordCensus;
use super::remedies::Remedy;
use super::remedy_table::Choice;
use crate::operator::Failure;
use crate::operator::incident_fault_selection::{ReturnDisk, StopMethod};
use crate::operator::write_history::IDLE;

impl Run {
    pub(super) async fn lose_one_of_four_brokers(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let broker = self.scenario.leader();
        self.lose(broker).await;
        self.scenario.workloads.resume();

        self.choose(Choice::RemoveBroker, &census).await?;
        self.obey_health(&census).await?;
        self.replace_lost_nodes(&census).await
    }

    pub(super) async fn lose_one_of_three_brokers(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        self.command(HEAL_SOON).await?;
        let broker = self.scenario.leader();
        self.lose(broker).await;
        self.scenario.workloads.resume();

        self.choose(Choice::LowerReplicationFactor, &census).await?;
        self.command(HEAL_AS_USUAL).await?;
        self.replace_lost_nodes(&census).await
    }

    /// The election may give up only the records that the follower has missed.
    pub(super) async fn lose_only_in_sync_replica(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let replicas = self.scenario.replicas(IDLE)?;
        self.keep_replicas(IDLE, &replicas[..2]).await?;
        self.scenario.configure(IDLE, "min.insync.replicas=1").await?;

        let replicated_end = self.scenario.user.model.end(IDLE);
        self.scenario.operator.stop(replicas[1], StopMethod::Sigterm).await;
        self.write_keys(IDLE, vec![0]).await?;
        self.lose(replicas[0]).await;
        self.start_stopped_brokers().await?;

        let line = format!("ottla partition elect {} --partition {} --unclean", IDLE.0, IDLE.1);
        let election = Remedy::Command(line.clone());
        self.until_advised(&line, |it| *it == election).await?;
        self.decline(&line, &election, &census).await?;

        self.scenario.user.model.truncate(IDLE, replicated_end);
        self.scenario.workloads.restart();
        self.confirm(&line).await?;
        self.scenario.check_records().await?;

        self.scenario.configure(IDLE, "min.insync.replicas=2").await?;
        self.replace_lost_nodes(&census).await
    }

    pub(super) async fn lose_majority(&mut self) -> Result<(), Failure> {
        let census = self.census_at_rest().await?;
        let mut voters = self.scenario.operator.hosts.voters();
        voters.remove(self.scenario.operator.chance.index(voters.len()));
        for voter in voters {
            self.lose(voter).await;
        }

        self.choose(Choice::RecoverQuorum, &census).await?;
        self.obey_health(&census).await
    }

    /// Takes the steps of docs/repair.md, "A majority of the controllers is lost".
    pub(super) async fn recover_quorum(&mut self) -> Result<(), Failure> {
        let lost = std::mem::take(&mut self.circumstances.lost_nodes);
        let operator = &mut self.scenario.operator;
        let survivor = operator.hosts.voters().into_iter().find(|it| !lost.contains(it)).expect("one voter is left");

        let stopped: Vec<i32> = lost.iter().copied().collect();
        operator.hosts.monitor.expect_rollback();
        operator.recover_quorum(survivor, &stopped, &|node| lost.contains(&node)).await?;
        stopped.into_iter().for_each(|node| operator.restart(node));

        self.start_stopped_brokers().await?;
        self.command(HEAL_AS_USUAL).await?;
        self.command("ottla config unset broker default ottla.balance.after.ms").await
    }

    async fn lose(&mut self, node: i32) {
        let operator = &mut self.scenario.operator;
        operator.crash(node).await;
        operator.note("fault: a node is lost with its disk", format!("node {node}"));
        operator.hosts.change_disk(node, ReturnDisk::Empty);
        self.circumstances.lost_nodes.insert(node);
    }

    async fn replace_lost_nodes(&mut self, census: &RecordCensus) -> Result<(), Failure> {
        self.circumstances.lost_nodes.clear();
        self.scenario.operator.hosts.correct_files();
        self.start_stopped_brokers().await?;
        self.scenario.operator.until_healthy().await?;

        self.restore_replication_factors().await?;
        self.obey_health(census).await
    }
}
