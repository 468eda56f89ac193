//! Scenarios without faults, in which brokers join and leave.
use record::BrokerId;

use super::cluster_setup::{BALANCE_AFTER, MANY_SMALL, MIB, REACTION_MAX, broker};
use super::commands::listed;
use super::final_checks::SETTLED_MAX;
use crate::operator::client::Client;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::write_history::{SPECIAL, UNREPLICATED};
use crate::operator::{EFFECT_MAX, Failure, Operator, within};

impl Operator {
    pub async fn grow_and_shrink(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 3], MANY_SMALL).await?;
        self.command(&format!("ottla topic create {UNREPLICATED} --partitions 3 --replicas 1")).await?;
        self.fill(UNREPLICATED, MIB / 16).await?;
        self.hosts.monitor.require_min_isr();
        let share = self.bytes_on(&[1, 2, 3]) * 2 / 5;
        let first = self.add_broker(broker());
        self.pause(0..2_000).await;
        let new = [first, self.add_broker(broker())];
        self.until_settled().await?;
        self.check_balanced(&new)?;
        self.check_copied_bytes(share)?;
        let has_preferred_leaders = |it: &Self| it.hosts.image().topics.imbalanced().next().is_none();
        self.until("a preferred leader does not lead", EFFECT_MAX, has_preferred_leaders).await?;
        self.check_at_rest().await?;

        // A combined node also has to leave the quorum.
        let leaving = if self.chance.happens(0.5) { new } else { [1 + self.chance.index(3) as i32, new[1]] };
        let bytes = self.bytes_on(&leaving);
        let mut client = Client::new(&self.world, &self.hosts, self.chance.fork());
        let stop_when_drained = async {
            self.until("does not settle", SETTLED_MAX, |it| it.bytes_on(&leaving) == 0).await?;
            within!(
                self,
                EFFECT_MAX,
                match client.describe_quorum().await {
                    Ok(quorum) if quorum.current_voters.iter().all(|voter| !leaving.contains(&voter.replica_id)) =>
                        Ok(()),
                    other => Err(format!("{other:?}")),
                }
            )
            .map_err(|why| self.failure("a removed broker stays a voter", &why))?;
            self.check_copied_bytes(bytes)?;
            for broker in leaving {
                self.stop(broker, StopMethod::Sigterm).await;
            }
            Ok(())
        };
        let line = format!("ottla broker remove {} --yes", listed(&leaving));
        tokio::try_join!(self.command(&line), stop_when_drained)?;
        let are_gone = |it: &Self| leaving.iter().all(|id| it.hosts.image().brokers.find(BrokerId(*id)).is_none());
        self.until("a removed broker stays registered", EFFECT_MAX, are_gone).await?;
        self.check_balanced(&self.hosts.serving())
    }

    pub async fn balance_by_command(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 3], MANY_SMALL).await?;
        self.command("ottla config set broker default ottla.balance.after.ms=-1").await?;
        let share = self.bytes_on(&[1, 2, 3]) / 4;
        self.add_broker(broker());
        self.world.sleep(BALANCE_AFTER + REACTION_MAX).await;
        self.check_nothing_moved("replicas move although balancing is off")?;
        self.command("ottla cluster balance --yes").await?;
        self.command("ottla config unset broker default ottla.balance.after.ms").await?;
        self.until_settled().await?;
        self.check_balanced(&self.hosts.serving())?;
        self.check_copied_bytes(share)?;
        // A balanced cluster must leave a second command nothing to do.
        self.command("ottla cluster balance --yes").await?;
        self.until_settled().await?;
        self.check_nothing_moved("never at rest")
    }

    pub async fn keep_pinned_partitions(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 3], MANY_SMALL).await?;
        self.create_assigned(SPECIAL, &[&[1, 2, 3], &[1, 3, 2], &[1, 2, 3], &[1, 3, 2], &[1, 2, 3], &[2, 1, 3]])
            .await?;
        self.fill(SPECIAL, MIB / 16).await?;
        self.add_broker(broker());
        self.until_settled().await?;
        let moves = self.hosts.monitor.take_moves();
        if moves.reassigned.is_empty() || moves.reassigned.iter().any(|place| place.0 == SPECIAL) {
            return Err(self.failure("pinned partitions move, or no others do", &format!("{moves:?}")));
        }
        let bytes = self.bytes_on(&[1]);
        self.drain(1, false).await?;
        self.until_settled().await?;
        self.check_copied_bytes(bytes)
    }
}
