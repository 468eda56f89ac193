//! The schema registry in a cluster with an operator: which losses its history excuses, and the scripted incidents that
//! take registrations or reservations of ids away.
use std::sync::Arc;
use std::time::Duration;

use env::sim::Disk;

use super::hosts::Hardware;
use super::incident_fault_selection::{Backup, NodeOutage, Outage, ReturnDisk, StopMethod};
use super::write_history::SCHEMAS;
use super::{Failure, Operator};
use crate::clients::registry::{Brokers, Loss, RegistryClients, mark_on_disk};

const CLIENT_PAUSE_MAX: Duration = Duration::from_millis(1_500);

#[derive(Default)]
pub struct RegistryState {
    pub is_on: bool,
    pub clients: Option<RegistryClients>,
    /// The moment of the clients' history at which the cluster was last known to be healthy.
    healthy_at: u64,
    loss: Option<Loss>,
}

impl Operator {
    pub(super) async fn start_registry(&mut self) -> Result<(), Failure> {
        if self.registry.is_on {
            let hosts = self.hosts.clone();
            let brokers: Brokers = Arc::new(move || hosts.serving().into_iter().map(|it| hosts.address(it)).collect());
            let start = RegistryClients::start(self.world.env(), brokers, CLIENT_PAUSE_MAX, self.chance.fork());
            let clients = Box::pin(start).await.map_err(|failure| self.failure(failure.kind, &failure.details))?;
            self.registry.clients = Some(clients);
            self.until_healthy().await?;
        }
        Ok(())
    }

    pub(super) fn note_registry_is_healthy(&mut self) {
        self.registry.healthy_at = self.registry.clients.as_ref().map_or(0, RegistryClients::tick);
    }

    /// Excuses what is excused for records too, after an outage that has left too few nodes their own disks. `disks` are
    /// those of the replicas that return in time. If most controllers have gone back without a quorum recovery
    /// (`is_rollback`), the remaining one may have stopped before the others, and lack their reservations of ids.
    pub(super) fn note_schema_holders(&mut self, disks: &[(i32, Disk)], is_rollback: bool) {
        let Some(clients) = &self.registry.clients else { return };
        let holders_of = |schema| {
            let mark = mark_on_disk(schema);
            disks.iter().filter(|(_, disk)| disk.is_mark_durable(mark)).map(|(broker, _)| *broker).collect()
        };
        let holders = (0..clients.schemas()).map(holders_of).collect();
        self.registry.loss =
            Some(Loss { holders, reservations_since: is_rollback.then_some(self.registry.healthy_at) });
    }

    /// The brokers that have needed `ottla quorum rejoin` count as late.
    pub(super) async fn check_registry(&mut self, rejoined: &[i32]) -> Result<(), Failure> {
        let Some(clients) = &self.registry.clients else { return Ok(()) };
        let mut loss = self.registry.loss.take();
        for holders in loss.iter_mut().flat_map(|loss| &mut loss.holders) {
            holders.retain(|broker| !rejoined.contains(broker));
        }
        let verdict = Box::pin(clients.verify(loss, self.chance.fork())).await;
        verdict.map_err(|failure| self.failure(failure.kind, &failure.details))
    }

    pub(super) async fn lose_registrations(&mut self, replicas: [i32; 3]) -> Result<(), Failure> {
        self.note("new broker", format!("node 4, which has no replica of {SCHEMAS}"));
        self.hosts.install(4, Hardware::default());
        self.hosts.start(4);
        self.until_healthy().await?;
        replicas.into_iter().for_each(|node| self.hosts.back_up(node, true));
        self.pause(1_000..4_000).await;
        self.restore(&replicas, &[]).await
    }

    pub(super) async fn lose_reservations(&mut self, brokers: [i32; 3]) -> Result<(), Failure> {
        let clients = self.registry.clients.clone().expect("this incident switches the registry on");
        let _paused = clients.pause().await;
        let voters = self.hosts.voters();
        voters.iter().for_each(|node| self.hosts.back_up(*node, true));
        Box::pin(clients.compact_highest_id_away(self.chance.fork())).await?;
        self.restore(&voters, &brokers).await?;
        // Every replica has every record of the registry, so nothing is excused.
        self.registry.loss = None;
        Ok(())
    }

    /// Stops these nodes, and brings the `restored` ones back with their backups.
    async fn restore(&mut self, restored: &[i32], restarted: &[i32]) -> Result<(), Failure> {
        let absence = |node: &i32| NodeOutage {
            disk: if restored.contains(node) { ReturnDisk::Copy(Backup::Running) } else { ReturnDisk::Own },
            ..NodeOutage::restart(*node, StopMethod::Kill)
        };
        let outage = Outage { absences: restored.iter().chain(restarted).map(absence).collect(), ..Outage::default() };
        self.stop_nodes(&outage).await;
        self.bring_back(&outage).await
    }
}
