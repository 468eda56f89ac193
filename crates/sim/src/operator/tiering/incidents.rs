//! The incidents in which no acknowledged record may be lost. The clients keep working during them.
use std::time::Duration;

use record::BrokerId;
use tier::simulated_store::Faults;

use super::message_counts::FOLLOWER_STARTS;
use super::{Fault, LOCAL_RETENTION, PLACES, SWITCHED, Scenario, create_topic};
use crate::clients::log_dirs::move_replica;
use crate::operator::hosts::Hardware;
use crate::operator::incident_fault_selection::{Backup, ReturnDisk, StopMethod};
use crate::operator::write_history::{BUSY, IDLE, PartitionName};
use crate::operator::{Failure, HEALTHY_MAX, within};

const DAY_MS: i64 = 86_400_000;
const NEW_BROKER: i32 = 4;
const SCHEMAS: PartitionName = PartitionName("_schemas", 0);
/// The endings of the keys at which a zombie's uploader and its table writer may be delayed.
const ZOMBIE_DELAYS: [&[&str]; 4] = [&["/", ".parquet"], &["/", ".avro"], &["/head", "/pointer"], &[".seg", ".json"]];

impl Scenario {
    /// The caller ends the store's faults, and waits for a healthy cluster.
    pub async fn run_incident(&mut self, fault: Fault) -> Result<(), Failure> {
        let may_have_outage = matches!(fault, Fault::Crash | Fault::Move | Fault::ReplacedDisk);
        // Failover and healing must not wait for the store.
        if may_have_outage && self.operator.chance.happens(0.3) && self.plan.allows(Fault::StoreOutage) {
            self.operator.note("fault: the store is down during an incident", "");
            self.bucket.store.set_down(true);
        }
        match fault {
            Fault::Conflict => Box::pin(self.roll_back_in_outage()).await,
            Fault::CopiedCluster => Box::pin(self.start_copy()).await,
            Fault::Crash => Box::pin(self.crash()).await,
            Fault::DeletedTopic => Box::pin(self.delete_topic()).await,
            Fault::LostObject => Box::pin(self.lose_object()).await,
            Fault::LostResponses => {
                let faults = Faults { lost_response: 0.4, late_write: 0.1, flipped_bit: 0.2, ..Faults::default() };
                self.bucket.store.set_faults(faults);
                self.operator.pause(10_000..20_000).await;
                Ok(())
            }
            Fault::Move => Box::pin(self.move_replicas()).await,
            Fault::Partition => Box::pin(self.isolate_leader()).await,
            Fault::ReadOnlyRestore => Box::pin(self.restore_read_only()).await,
            Fault::RegistryOutage => Box::pin(self.registry_outage()).await,
            Fault::ReplacedDisk => Box::pin(self.replace_disk()).await,
            Fault::Restore => Box::pin(self.restore()).await,
            Fault::Rollback => Box::pin(self.roll_back()).await,
            Fault::StoreErrors => Ok(()),
            Fault::StoreOutage => Box::pin(self.store_outage()).await,
            Fault::SwitchOff => Box::pin(self.switch_off_and_on()).await,
            Fault::WrongClock => {
                let (node, error_ms) =
                    (self.leader(), *self.operator.chance.pick(&[400 * DAY_MS, -3 * DAY_MS, 1_200_000]));
                self.operator.note("fault: wrong clock", format!("node {node}, by {error_ms} ms"));
                self.operator.hosts.set_clock(node, error_ms);
                self.operator.pause(6_000..15_000).await;
                self.operator.hosts.set_clock(node, 0);
                Ok(())
            }
            Fault::Zombie => Box::pin(self.make_zombie()).await,
        }
    }

    /// The leader of a random partition.
    pub fn leader(&mut self) -> i32 {
        let place = *self.operator.chance.pick(&PLACES);
        self.leader_of(place)
    }

    fn leader_of(&self, place: PartitionName) -> i32 {
        self.user.partition(place).ok().and_then(|partition| partition.leader).map_or(1, |leader| leader.0)
    }

    pub fn replicas(&self, place: PartitionName) -> Result<Vec<i32>, Failure> {
        let partition = self.user.partition(place).map_err(|why| self.operator.failure("not healthy again", &why))?;
        Ok(partition.replicas.iter().map(|broker| broker.0).collect())
    }

    pub async fn stop_all(&mut self, how: StopMethod) {
        let hosts = &self.operator.hosts;
        self.operator.note(format!("stop of all nodes: {how:?}"), "");

        // A follower that skips records while the store fails keeps its old log until the ISR has confirmed them. A time
        // without a leader before that has the log reported (docs/durability.md).
        let has_old_log = |node: &i32| {
            hosts.disk(*node).files().iter().any(|(path, _)| path.contains("set-aside") && path.ends_with(".log"))
        };
        if hosts.brokers().iter().any(has_old_log) {
            sim_cluster::expect_errors(&["the records of an outdated log are still set aside"]);
        }

        hosts.all().into_iter().for_each(|node| hosts.stop(node, how));
        for node in hosts.all() {
            hosts.until_stopped(node).await;
        }
    }

    pub fn start_all(&self) {
        self.operator.hosts.all().into_iter().for_each(|node| self.operator.restart(node));
    }

    pub async fn assign(&mut self, assignments: &[(PartitionName, Vec<i32>)]) -> Result<(), Failure> {
        let Self { operator, user, .. } = self;
        within!(operator, HEALTHY_MAX, {
            let mut result = Ok(());
            for (place, replicas) in assignments {
                result = result.and(user.assign(*place, replicas).await);
            }
            result
        })
        .map_err(|why| operator.failure("a reassignment does not end", &why))
    }

    /// Makes a broker the leader of all its partitions, and lets the clients use it for a while.
    pub async fn lead_with(&mut self, broker: i32) -> Result<(), Failure> {
        self.operator.note("command: move the leaders", format!("to node {broker}"));
        let mut assignments = Vec::new();
        for place in PLACES {
            let mut replicas = self.replicas(place)?;
            replicas.sort_by_key(|replica| *replica != broker);
            assignments.push((place, replicas));
        }
        self.assign(&assignments).await?;
        self.operator.pause(3_000..6_000).await;
        Ok(())
    }

    pub async fn configure(&mut self, place: PartitionName, configs: &str) -> Result<(), Failure> {
        let Self { operator, user, .. } = self;
        operator.note("command: config set", format!("{} {configs}", place.0));
        within!(operator, HEALTHY_MAX, user.configure_topic(place.0, configs).await)
            .map_err(|why| operator.failure("a command fails", &why))
    }

    async fn crash(&mut self) -> Result<(), Failure> {
        if self.operator.chance.happens(0.4) {
            let how = *self.operator.chance.pick(&[StopMethod::Kill, StopMethod::PowerLoss]);
            self.stop_all(how).await;
            self.start_all();
        } else {
            let node = self.leader();
            self.operator.crash(node).await;
            self.operator.pause(0..15_000).await;
            self.operator.restart(node);
        }
        self.operator.until_healthy().await
    }

    /// A store that hangs keeps most reads pending, so in half of the seeds it refuses the requests instead.
    async fn store_outage(&mut self) -> Result<(), Failure> {
        if self.operator.chance.happens(0.5) {
            self.operator.note("fault: the store refuses all requests", "");
            self.bucket.store.set_faults(Faults { refuses: true, ..Faults::default() });
        } else {
            self.bucket.store.set_down(true);
        }
        self.operator.pause(12_000..24_000).await;
        // New leaders have no remote records in their caches.
        let broker = self.leader();
        self.lead_with(broker).await?;
        self.bucket.store.heal();
        self.operator.pause(0..3_000).await;
        Ok(())
    }

    /// The old leader still reaches the clients, and mostly the store.
    async fn isolate_leader(&mut self) -> Result<(), Failure> {
        let (node, reaches_store) = (self.leader(), self.operator.chance.happens(0.7));
        self.isolate(node, reaches_store);
        self.operator.pause(5_000..20_000).await;
        self.operator.world.heal();
        Ok(())
    }

    pub fn isolate(&self, node: i32, reaches_store: bool) {
        let hosts = &self.operator.hosts;
        let inside = hosts.on_machine_of(node);
        self.operator
            .note("fault: network partition", format!("nodes {inside:?}, which reach the store: {reaches_store}"));
        for one in &inside {
            self.bucket.store.set_reachable(format!("node-{one}"), reaches_store);
            for other in hosts.all().into_iter().filter(|other| !inside.contains(other)) {
                self.operator.world.partition(&hosts.machine(*one), &hosts.machine(other));
            }
        }
    }

    /// The old leader is in the middle of a sweep, an upload or a table's commit, and still has its permit when it goes on.
    async fn make_zombie(&mut self) -> Result<(), Failure> {
        self.bucket.store.heal();
        self.bucket.skip_to_sweep(self.lease);
        self.until_new_tokens(1).await?;
        let (node, endings) = (self.leader_of(BUSY[0]), *self.operator.chance.pick(&ZOMBIE_DELAYS));
        self.operator.note("fault: the store delays requests", format!("of node {node} for {endings:?}"));
        self.bucket.store.delay(format!("node-{node}"), endings);
        // The node learns the store's time with its next read of the token.
        self.operator.world.sleep(self.lease / 3 + Duration::from_secs(1)).await;
        self.isolate(node, true);
        self.operator.pause(11_000..15_000).await;
        self.bucket.store.heal();
        let (since_ms, is_replaced) = (self.bucket.now_ms(), self.leader_of(BUSY[0]) != node);
        self.operator.pause(3_000..6_000).await;
        let (changes, name) = (self.bucket.store.changes(), format!("node-{node}"));
        if is_replaced && changes.iter().any(|change| change.node == name && change.applied_ms >= since_ms) {
            self.operator.note("reached: a replaced leader changes an object", "");
        }
        self.operator.world.heal();
        Ok(())
    }

    /// The writer of the table with schemas keeps its broker, and can read and commit all the while.
    async fn registry_outage(&mut self) -> Result<(), Failure> {
        let (replicas, writer) = (self.replicas(SCHEMAS)?, self.leader_of(BUSY[0]));
        let node = *replicas.iter().find(|node| **node != writer).expect("the topic has three replicas");
        self.operator.hosts.monitor.allow_resizing(SCHEMAS);
        self.assign(&[(SCHEMAS, vec![node])]).await?;
        self.operator.crash(node).await;
        self.operator.pause(15_000..30_000).await;
        self.operator.restart(node);
        self.assign(&[(SCHEMAS, replicas)]).await
    }

    async fn replace_disk(&mut self) -> Result<(), Failure> {
        let (node, starts_before) = (self.leader(), self.count(FOLLOWER_STARTS));
        let disk =
            *self.operator.chance.pick(&[ReturnDisk::Empty, ReturnDisk::Empty, ReturnDisk::Copy(Backup::Running)]);
        if disk != ReturnDisk::Empty {
            self.operator.hosts.back_up(node, true);
            self.operator.pause(6_000..12_000).await;
        }
        self.operator.crash(node).await;
        self.operator.note(format!("return: {disk:?}"), format!("node {node}"));
        self.operator.hosts.change_disk(node, disk);
        self.operator.restart(node);
        self.operator.until_healthy().await?;
        self.lead_with(node).await?;
        if self.has_short_tier_timers && disk == ReturnDisk::Empty && self.replicas(IDLE)?.contains(&node) {
            self.require_count(FOLLOWER_STARTS, starts_before)?;
        }
        Ok(())
    }

    /// Each partition gets a new replica, which then leads it.
    async fn move_replicas(&mut self) -> Result<(), Failure> {
        let hosts = self.operator.hosts.clone();
        if !hosts.brokers().contains(&NEW_BROKER) {
            hosts.install(NEW_BROKER, Hardware::default());
            self.operator.restart(NEW_BROKER);
            self.operator.until_healthy().await?;
        }
        let mut assignments = Vec::new();
        for place in PLACES {
            let mut replicas = self.replicas(place)?;
            let target = hosts.brokers().into_iter().find(|broker| !replicas.contains(broker));
            replicas.remove(self.operator.chance.index(replicas.len()));
            replicas.insert(0, target.expect("one of four brokers has no replica"));
            assignments.push((place, replicas));
        }
        self.assign(&assignments).await?;
        for (place, replicas) in assignments.into_iter().filter(|_| hosts.shape.log_dir_count > 1) {
            let (env, to) = (hosts.client_env(), *self.operator.chance.pick(hosts.shape.log_dirs()));
            let result = move_replica(&env, hosts.address(replicas[0]), (place.0, place.1), to).await;
            self.operator.note("command: move between log directories", format!("{place} to {to}: {result:?}"));
        }
        self.operator.pause(3_000..6_000).await;
        Ok(())
    }

    /// In some seeds a replica is down all the while, and never sees the topic switched off.
    async fn switch_off_and_on(&mut self) -> Result<(), Failure> {
        let replicas = self.replicas(SWITCHED)?;
        let picked = *self.operator.chance.pick(&replicas);
        let absent = self.operator.chance.happens(0.4).then_some(picked);
        if let Some(node) = absent.filter(|_| self.plan.allows(Fault::Crash)) {
            self.operator.stop(node, StopMethod::Sigterm).await;
        }
        self.configure(SWITCHED, "remote.log.copy.disable=true local.retention.ms=-2").await?;
        self.operator.pause(0..4_000).await;
        self.user.model.allow_deletion(SWITCHED, i64::MAX);
        let off = "remote.storage.enable=false remote.log.delete.on.disable=true remote.log.copy.disable=false";
        self.configure(SWITCHED, off).await?;
        self.operator.pause(0..8_000).await;
        let on = format!("remote.storage.enable=true remote.log.delete.on.disable=false {LOCAL_RETENTION}");
        self.configure(SWITCHED, &on).await?;
        self.operator.pause(3_000..8_000).await;
        if let Some(node) = absent.filter(|node| !self.operator.hosts.is_active(*node)) {
            self.operator.restart(node);
            self.operator.until_healthy().await?;
            self.lead_with(node).await?;
        }
        Ok(())
    }

    async fn delete_topic(&mut self) -> Result<(), Failure> {
        // The delete delay begins by the store's clock and must end by the cluster's too. A skip to a sweep has put hours
        // between them.
        let ahead_ms = (self.bucket.now_ms() - self.user.client.wall_ms()).max(0);
        self.bucket.jump_ms(-ahead_ms);
        self.until_new_tokens(2).await?;
        self.pause_clients().await?;
        let Self { operator, user, bucket, workloads, lease, .. } = self;
        let prefix = bucket.untrack(SWITCHED);
        within!(operator, HEALTHY_MAX, user.delete_topic(SWITCHED.0).await)
            .map_err(|why| operator.failure("a command fails", &why))?;
        let is_known =
            |broker| operator.hosts.controller(broker).is_none_or(|it| it.image().topics.by_name(SWITCHED.0).is_some());
        operator
            .until("a topic is not deleted", HEALTHY_MAX, |it| !it.hosts.brokers().into_iter().any(is_known))
            .await?;
        within!(operator, HEALTHY_MAX, create_topic(user, SWITCHED).await)
            .map_err(|why| operator.failure("a command fails", &why))?;
        operator.until("a topic is not created", HEALTHY_MAX, |_| user.partition(SWITCHED).is_ok()).await?;
        bucket.track(&operator.hosts.image());
        user.model.forget(SWITCHED);
        workloads.restart();
        workloads.resume();
        operator.pause(3_000..6_000).await;
        bucket.store.heal();
        within!(operator, HEALTHY_MAX + *lease * 2, bucket.check_removed(&prefix))
            .map_err(|key| operator.failure("the objects of a deleted topic remain", &key))?;
        bucket.jump_ms(ahead_ms);
        Ok(())
    }

    /// The sweep must upload the records again.
    async fn lose_object(&mut self) -> Result<(), Failure> {
        let place = BUSY[0];
        self.bucket.store.heal();
        self.configure(place, "local.retention.ms=3600000").await?;
        self.operator.pause(2_000..3_000).await;
        // The second object from now on has only records that are written after the change of the config.
        for _ in 0..2 {
            let end = self.user.model.end(place);
            self.operator
                .until("the bucket does not catch up", HEALTHY_MAX, |_| self.bucket.tiered_end(place) > end)
                .await?;
        }
        let replicas = self.replicas(place)?;
        let local_start =
            |broker: &i32| Some(self.operator.hosts.monitor.log(BrokerId(*broker), place)?.ends().log_start.0);
        let local_start = replicas.iter().filter_map(local_start).max().unwrap_or(i64::MAX);
        if let Some(key) = self.bucket.lose_last_object(place, local_start) {
            self.operator.note("fault: the store loses an object", key);
            self.bucket.skip_to_sweep(self.lease);
            self.operator.world.sleep(Duration::from_secs(3)).await;
            self.pause_clients().await?;
            Box::pin(self.until_uploaded(false)).await?;
        }
        self.configure(place, LOCAL_RETENTION).await
    }
}
