//! Two scripts restart different brokers at the same time. Only the maintenance lease keeps them from stopping two.
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::sim::SeededRng;

use super::cluster_setup::{FEW_LARGE, broker};
use crate::operator::client::Client;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::{Failure, Operator};

/// What the scripts do, as seen from outside.
#[derive(Default)]
struct Scripts(Mutex<Leases>);

#[derive(Default)]
struct Leases {
    /// The broker that has been told that it may stop, and has not been started again.
    holder: Option<i32>,
    granted: usize,
}

/// A script that loses the active controller waits this long before it stops its broker. The other one gets a response
/// from the next controller meanwhile.
const FAILOVER_PAUSE: Duration = Duration::from_secs(6);

impl Scripts {
    fn leases(&self) -> MutexGuard<'_, Leases> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Operator {
    pub async fn restart_by_two_scripts(&mut self) -> Result<(), Failure> {
        self.start_cluster(vec![broker(); 3], FEW_LARGE).await?;
        // The fourth broker gets its share while the scripts run.
        self.add_broker(broker());
        self.until_healthy().await?;
        self.hosts.monitor.require_min_isr();
        self.pause(0..5_000).await;
        let (scripts, failover_at) = (Scripts::default(), 1 + self.chance.index(2));
        let (one, other) = (self.chance.fork(), self.chance.fork());
        let script = |brokers, chance| self.restart_each(brokers, &scripts, failover_at, chance);
        tokio::try_join!(script([1, 2], one), script([4, 3], other)).map(drop)
    }

    /// Restarts brokers in turn. The active controller is killed after the cluster's grant with the number `failover_at`.
    async fn restart_each(
        &self,
        brokers: [i32; 2],
        scripts: &Scripts,
        failover_at: usize,
        mut chance: SeededRng,
    ) -> Result<(), Failure> {
        let mut client = Client::new(&self.world, &self.hosts, chance.fork());
        for broker in brokers {
            self.command(&format!("ottla broker maintenance {broker} --wait --yes")).await?;
            self.note("lease", format!("node {broker}"));
            let granted = {
                let mut leases = scripts.leases();
                if let Some(other) = leases.holder.replace(broker) {
                    return Err(self.failure("two brokers have a lease", &format!("{other} and {broker}")));
                }
                leases.granted += 1;
                leases.granted
            };
            if granted == failover_at
                && let Ok(quorum) = client.describe_quorum().await
                && quorum.leader_id >= 0
            {
                self.stop(quorum.leader_id, StopMethod::Kill).await;
                self.restart(quorum.leader_id);
                self.world.sleep(FAILOVER_PAUSE).await;
            }
            self.world.sleep(Duration::from_millis(chance.in_range(0..1_000))).await;
            self.stop(broker, StopMethod::Sigterm).await;
            self.world.sleep(Duration::from_millis(chance.in_range(0..2_000))).await;
            scripts.leases().holder = None;
            self.restart(broker);
        }
        Ok(())
    }
}
