//! The operator's random incidents in a cluster whose replicas move meanwhile: a new broker gets its share during the
//! first, a broker is drained during the second, and nodes that return late are healed.
use super::cluster_setup::{Archive, BALANCE_AFTER, HEAL_AFTER, MIB, broker};
use super::final_checks::SETTLED_MAX;
use crate::operator::hosts::Hardware;
use crate::operator::incident_fault_selection::Incident;
use crate::operator::{Failure, Operator};

impl Operator {
    pub async fn run_with_moves(&mut self, seed: u64) -> Result<(), Failure> {
        // The moves take a few seconds, as long as it takes to stop the nodes.
        let hardware = Hardware { network_bytes_per_second: MIB / 2, ..broker() };
        self.mix_configs(seed, false);
        self.start_with_short_waits(vec![broker(); 3], Archive(6, MIB / 2)).await?;
        (1..=3).for_each(|broker| self.hosts.install(broker, hardware.clone()));
        self.hosts.install(4, hardware);
        self.mix_configs(seed, false);
        self.note("new broker", "node 4");
        self.hosts.start(4);
        // The new broker must not get its share while the backups are taken.
        self.command("ottla config set broker default ottla.balance.after.ms=-1").await?;
        self.until_healthy().await?;
        self.hosts.monitor.allow_strays();
        let balance_after =
            format!("ottla config set broker default ottla.balance.after.ms={}", BALANCE_AFTER.as_millis());
        for drained in [None, Some(1 + self.chance.index(4) as i32)] {
            let incident = self.random_incident();
            self.take_backups(&incident).await?;
            self.hosts.monitor.take_moves();
            match drained {
                None => self.command(&balance_after).await?,
                Some(broker) => self.drain(broker, true).await?,
            }
            let has_begun = |it: &Self| {
                !it.hosts.monitor.moves().reassigned.is_empty()
                    || drained.is_some_and(|broker| it.bytes_on(&[broker]) == 0)
            };
            self.until("no move begins", SETTLED_MAX, has_begun).await?;
            self.run_incident(&incident).await?;
            self.until_healthy().await?;
            // A quorum recovery switches healing and balancing off, and so may metadata that has gone back.
            self.command(&format!("{balance_after} ottla.heal.after.ms={}", HEAL_AFTER.as_millis())).await?;
            self.until_settled().await?;
            self.check_data().await?;
        }
        self.check_at_rest().await
    }

    /// Chooses an incident after which every partition has a replica that returns in time, or none has.
    fn random_incident(&mut self) -> Incident {
        let mut incident = Incident::random(&self.hosts, &mut self.chance);
        let brokers = self.hosts.brokers();
        let absences = incident.outage.iter_mut().flat_map(|outage| &mut outage.absences);
        let mut late: Vec<_> = absences.filter(|absence| absence.is_late && brokers.contains(&absence.node)).collect();
        if late.len() == 3 {
            late[0].is_late = false;
        }
        incident
    }
}
