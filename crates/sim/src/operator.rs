//! Simulates a cluster whose operator, a human administrator, stops nodes, swaps their disks and moves them to other
//! addresses, while clients write. Each seed has a few incidents (sets of faults with their recovery), which begin and
//! end with a healthy cluster. Three guarantees are checked:
//!
//! 1. No acknowledged record is lost if a replica that has it returns before the controller stops waiting for it.
//! 2. Once a majority of the controllers and one replica run, the partition has a leader, or `ottla cluster health`
//!    names the command that elects one.
//! 3. In the end all in-sync replicas have the same committed records.
//!
//! The scenarios of [`balancing`], [`features`], [`links`], [`mistakes`] and [`tiering`] use the same hosts and clients.
pub mod balancing;
mod cli_commands;
mod client;
mod event_log;
pub mod features;
mod hosts;
mod incident_fault_selection;
pub mod links;
pub mod mistakes;
mod move_monitor;
mod schema_registry;
mod scripted_incidents;
mod service_manager;
mod shape_faults;
pub mod tiering;
mod workload;
mod write_history;

use std::time::Duration;

use env::sim::{Disk, SeededRng, World};

use self::client::Client;
pub use self::event_log::{EventLog, Failure};
use self::hosts::{Hosts, Layout};
use self::incident_fault_selection::{Backup, DiskFault, Incident, NodeOutage, Outage, ReturnDisk, StopMethod};
use self::schema_registry::RegistryState;
pub use self::scripted_incidents::ScriptedIncident;
use self::shape_faults::DirectoryMove;
pub(crate) use self::write_history::MARK_PREFIX;
use self::write_history::{ExpectedData, PartitionName, Verdict, WriteHistory};
use crate::clients::registry::{self, RegistryClients};
use crate::invariant_checks::replica_comparison::{self, ReplicaRecords};
use crate::shape::Shape;

/// The cluster must be healthy within this time once all nodes run and all faults have ended.
const HEALTHY_MAX: Duration = Duration::from_secs(90);
/// An election that needs no administrator's command is over after this time: the controllers wait 10 s for each other,
/// a broker's session lasts 9 s, and the controller waits 15 s for absent replicas.
const ELECTION_MAX: Duration = Duration::from_secs(45);
/// An administrator's command must take effect, and a new leader serve its records, within this time.
const EFFECT_MAX: Duration = Duration::from_secs(15);
/// A transaction marker that was sent to a dead host is sent again only after this request timeout, as in Kafka.
const MARKER_TIMEOUT: Duration = Duration::from_secs(30);
/// Two healthy brokers must take over from one with a faulty disk within this time.
const TAKEOVER_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const INCIDENTS: usize = 2;

/// Repeats `$attempt`, which awaits a `Result`, until it succeeds or `$limit` has passed.
macro_rules! within {
    ($operator:ident, $limit:expr, $attempt:expr) => {{
        let deadline = $operator.world.now() + $limit;
        loop {
            let result = $attempt;
            if result.is_ok() || $operator.world.now() >= deadline {
                break result;
            }
            $operator.world.sleep($crate::operator::POLL_INTERVAL).await;
        }
    }};
}
use within;

struct Operator {
    world: World,
    chance: SeededRng,
    hosts: Hosts,
    client: Client,
    history: WriteHistory,
    event_log: EventLog,
    /// Whether the metadata has gone back by itself in the last incident.
    may_need_rejoin: bool,
    directory_moves: Vec<DirectoryMove>,
    registry: RegistryState,
}

/// The incidents of one seed.
#[derive(Clone, Copy)]
pub enum Incidents {
    Random,
    /// The cluster has a fourth broker, and replicas move during each incident.
    RandomWithMoves,
    /// One incident, which also decides where the controllers run.
    Scripted(ScriptedIncident),
}

/// Runs one seed, and writes what happens into `event_log`.
pub async fn run(
    world: World,
    seed: u64,
    shape: Shape,
    incidents: Incidents,
    has_registry: bool,
    event_log: EventLog,
) -> Result<(), Failure> {
    let mut chance = SeededRng::new(seed ^ 0x5eed_0005);
    let layout = Layout::random(shape, &mut chance);
    let layout = if let Incidents::Scripted(incident) = incidents { incident.layout() } else { layout };
    shape.words().into_iter().for_each(|word| event_log.note(&world, format!("shape: {word}"), ""));
    let mut operator = Operator::new(world, layout, shape, chance, event_log);
    if has_registry || matches!(incidents, Incidents::Scripted(incident) if incident.needs_registry()) {
        operator.registry.is_on = true;
        operator.hosts.configure(registry::LISTENER.0, registry::LISTENER.1);
    }
    let monitor = operator.hosts.monitor.clone();
    let result = match incidents {
        Incidents::Random => monitor.guard(Box::pin(operator.run(seed))).await,
        Incidents::RandomWithMoves => monitor.guard(Box::pin(operator.run_with_moves(seed))).await,
        Incidents::Scripted(incident) => monitor.guard(Box::pin(operator.run_scripted(seed, incident))).await,
    };
    for (what, times) in operator.registry.clients.iter().flat_map(RegistryClients::counts) {
        operator.event_log.count(format!("registry: {what}"), times);
    }
    // Nodes with different cluster ids would explain any other failure, so that check is reported first.
    operator.hosts.check_cluster_ids().and(result)
}

impl Operator {
    fn new(world: World, layout: Layout, shape: Shape, mut chance: SeededRng, event_log: EventLog) -> Self {
        let hosts = Hosts::new(&world, layout, shape, &event_log, &mut chance);
        Self::with_hosts(world, hosts, chance, event_log)
    }

    fn with_hosts(world: World, hosts: Hosts, mut chance: SeededRng, event_log: EventLog) -> Self {
        event_log.note(&world, format!("layout: {:?}", hosts.layout), "");
        let client = Client::new(&world, &hosts, chance.fork());
        let (history, directory_moves, registry) = Default::default();
        Self { world, chance, hosts, client, history, event_log, may_need_rejoin: false, directory_moves, registry }
    }

    async fn create_topics(&mut self) -> Result<(), Failure> {
        within!(self, HEALTHY_MAX, self.client.create_topics().await).map_err(|why| self.failure("no start", &why))?;
        self.until_healthy().await?;
        self.start_registry().await
    }

    async fn start_workload(&mut self) -> Result<(), Failure> {
        self.create_topics().await?;
        self.start_writers();
        Ok(())
    }

    fn start_writers(&mut self) {
        workload::start(&self.world, &self.hosts, &self.history, &mut self.chance);
    }

    fn start_all(&mut self, seed: u64) {
        self.mix_configs(seed, true);
        self.hosts.all().into_iter().for_each(|node| self.hosts.start(node));
    }

    async fn run(&mut self, seed: u64) -> Result<(), Failure> {
        self.start_all(seed);
        self.start_workload().await?;
        for _ in 0..INCIDENTS {
            self.pause(500..3_000).await;
            let incident = Incident::random(&self.hosts, &mut self.chance);
            self.take_backups(&incident).await?;
            self.run_incident(&incident).await?;
            self.until_healthy().await?;
            self.check_data().await?;
        }
        Ok(())
    }

    async fn take_backups(&mut self, incident: &Incident) -> Result<(), Failure> {
        for absence in incident.outage.iter().flat_map(|outage| &outage.absences) {
            self.back_up(absence).await?;
        }
        Ok(())
    }

    async fn run_incident(&mut self, incident: &Incident) -> Result<(), Failure> {
        self.note_registry_is_healthy();
        // Write one last record to the otherwise idle partition. The disk backups lack it, and no later write advances
        // the partition's high watermark.
        if self.chance.happens(0.6) {
            workload::write(&mut self.client, &self.history, write_history::IDLE).await;
        }
        if let Some((node, by_ms)) = incident.wrong_clock {
            let what = if by_ms > 0 { "fault: clock ahead" } else { "fault: clock behind" };
            self.note(what, format!("node {node}, by {} s", by_ms.abs() / 1000));
            self.hosts.set_clock(node, by_ms);
            self.pause(1_000..8_000).await;
        }
        if let Some((node, fault)) = incident.disk_fault {
            let is_alone = incident.outage.is_none() || matches!(fault, DiskFault::FailedDirectory(_));
            self.break_disk(node, fault, is_alone).await?;
        }
        self.pause(0..3_000).await;
        if incident.moves_directories {
            self.directory_moves = self.begin_directory_moves(incident).await;
        }
        if let Some(outage) = &incident.outage {
            self.stop_nodes(outage).await;
        }
        if let Some((node, _)) = incident.disk_fault {
            self.note("repair: disk", format!("node {node}"));
            self.hosts.repair_disk(node);
        }
        if let Some(outage) = &incident.outage {
            self.bring_back(outage).await?;
        }
        if let Some((node, _)) = incident.wrong_clock {
            self.note("repair: clock", format!("node {node}"));
            self.hosts.set_clock(node, 0);
        }
        Ok(())
    }

    /// Takes the disk backup from which the node will later be restored.
    async fn back_up(&mut self, absence: &NodeOutage) -> Result<(), Failure> {
        let node = absence.node;
        match absence.disk {
            ReturnDisk::Copy(Backup::Running) => self.hosts.back_up(node, self.chance.happens(0.5)),
            ReturnDisk::Copy(Backup::Stopped) => {
                self.note("maintenance for a backup", format!("node {node}"));
                self.hosts.stop(node, StopMethod::Sigterm);
                self.hosts.until_stopped(node).await;
                self.hosts.back_up(node, false);
                self.hosts.start(node);
                self.until_healthy().await?;
            }
            ReturnDisk::Copy(Backup::Earlier) | ReturnDisk::Empty | ReturnDisk::Own => {}
        }
        Ok(())
    }

    /// Injects a disk fault. If it is the only fault, the other brokers must keep accepting writes.
    async fn break_disk(&mut self, node: i32, fault: DiskFault, is_alone: bool) -> Result<(), Failure> {
        self.note(format!("fault: disk {fault:?}"), format!("node {node}"));
        let in_other_directories = match fault {
            DiskFault::FrozenDirectory(path) | DiskFault::FailedDirectory(path) => self.replicas_outside(node, path),
            DiskFault::Frozen | DiskFault::Full | DiskFault::Slow => Vec::new(),
        };
        self.hosts.break_disk(node, fault);
        self.pause(1_000..8_000).await;
        if is_alone {
            within!(self, TAKEOVER_MAX, self.write_everywhere().await)
                .map_err(|why| self.failure("no writes beside a faulty disk", &why))?;
            if !in_other_directories.is_empty() {
                self.check_other_directories(node, &in_other_directories).await?;
            }
        }
        Ok(())
    }

    async fn write_everywhere(&mut self) -> Result<(), String> {
        for place in write_history::BUSY {
            if !workload::write(&mut self.client, &self.history, place).await {
                return Err(format!("{place} takes no record"));
            }
        }
        Ok(())
    }

    async fn stop_nodes(&mut self, outage: &Outage) {
        for absence in &outage.absences {
            self.note(format!("stop: {:?}", absence.stop), format!("node {}", absence.node));
            self.hosts.stop(absence.node, absence.stop);
            self.world.sleep(absence.pause_after_stop).await;
        }
        for absence in &outage.absences {
            self.hosts.until_stopped(absence.node).await;
        }
        // Let responses that are in flight arrive.
        self.pause(50..2_000).await;
        if !outage.extra_time.is_zero() {
            self.note("fault: only the machine with the wrong clock runs", "");
            self.world.sleep(outage.extra_time).await;
        }
    }

    async fn bring_back(&mut self, outage: &Outage) -> Result<(), Failure> {
        self.change_hardware(outage);
        let (late, prompt): (Vec<&NodeOutage>, Vec<&NodeOutage>) = outage.absences.iter().partition(|one| one.is_late);
        let is_late = |node: &i32| late.iter().any(|absence| absence.node == *node);
        let has_own_disk = |node: &&i32| outage.disk_of(**node) == ReturnDisk::Own;
        let is_voter_still = |node: &&i32| outage.disk_of(**node) != ReturnDisk::Empty;
        let (mut brokers, mut voters) = (self.hosts.brokers(), self.hosts.voters());

        let is_majority_lost = voters.iter().filter(is_voter_still).count() < 2;
        if is_majority_lost {
            let survivor = *voters.iter().find(is_voter_still).expect("one controller keeps its disk");
            let stopped: Vec<i32> = outage.absences.iter().map(|absence| absence.node).collect();
            self.recover_quorum(survivor, &stopped, &|node| outage.disk_of(node) == ReturnDisk::Empty).await?;
        }
        // The controller starts waiting for absent replicas only once a quorum and one replica are running.
        let has_majority = is_majority_lost || voters.iter().filter(is_voter_still).filter(|v| !is_late(v)).count() > 1;
        let wait_runs_out = !late.is_empty() && has_majority && !brokers.iter().all(is_late);
        if wait_runs_out {
            brokers.retain(|node| !is_late(node));
            voters.retain(|node| !is_late(node));
        }
        // With all brokers but one and two of the three voters on their original disks, nothing may be lost: any two
        // replicas include a member of the ISR or ELR, and any two voters have all committed metadata.
        let keeps_metadata = voters.iter().filter(has_own_disk).count() > 1;
        let is_intact = keeps_metadata && brokers.iter().filter(has_own_disk).count() + 1 >= self.hosts.brokers().len();
        let disks: Vec<(i32, Disk)> =
            self.hosts.brokers().into_iter().map(|id| (id, self.hosts.synced_disk(id))).collect();
        // Metadata that goes back may give a replica to the broker that it had before a move. A disk that goes back may
        // have the records of a replica that had moved away only in its journal.
        let goes_back = |broker| !keeps_metadata || !has_own_disk(&&broker);
        let is_replica = |broker, place| self.hosts.monitor.is_replica(broker, place, goes_back(broker));
        self.history.note_holders(&disks, &is_replica, &brokers, is_intact);
        self.hosts.monitor.note_return();
        if !is_intact {
            let counts = |broker: i32| brokers.contains(&broker) && is_replica(broker, write_history::SCHEMAS);
            let disks: Vec<_> = disks.into_iter().filter(|(broker, _)| counts(*broker)).collect();
            self.note_schema_holders(&disks, !keeps_metadata && !is_majority_lost);
        }
        if !keeps_metadata {
            self.hosts.monitor.expect_rollback();
        }
        // After `ottla quorum recover` every election waits for all replicas, also for those that must rejoin first.
        self.hosts.take_rejoined();
        self.may_need_rejoin = !keeps_metadata && !is_majority_lost;

        self.start_nodes(&prompt).await;
        if outage.changes_config && (wait_runs_out || late.is_empty()) {
            self.change_config().await;
        }
        if wait_runs_out {
            self.check_leaders(is_intact).await?;
            self.pause(0..4_000).await;
        } else if !late.is_empty() {
            self.note("wait without a majority or a broker", "");
            self.pause(5_000..25_000).await;
        }
        self.start_nodes(&late).await;
        self.check_leaders(is_intact).await?;
        self.admit_replacements(outage).await
    }

    /// Restarts controllers that came back with an empty disk at a new address. Such a node might be a duplicate of the
    /// old voter, so it replaces that voter only at its second start.
    async fn admit_replacements(&mut self, outage: &Outage) -> Result<(), Failure> {
        for node in self.hosts.voters() {
            if outage.moved.contains(&node) && outage.disk_of(node) == ReturnDisk::Empty {
                within!(self, HEALTHY_MAX, self.hosts.has_started(node).then_some(()).ok_or(()))
                    .map_err(|()| self.failure("not healthy again", &format!("node {node} has not started")))?;
                self.note("second start of a controller with a new disk and address", format!("node {node}"));
                self.hosts.stop(node, StopMethod::Sigterm);
                self.hosts.until_stopped(node).await;
                self.hosts.start(node);
            }
        }
        Ok(())
    }

    /// Follows the documented recovery from a lost controller quorum. Some brokers are skipped on purpose, and must
    /// then log the command that the administrator has to run on them.
    async fn recover_quorum(
        &mut self,
        survivor: i32,
        stopped: &[i32],
        is_empty: &(dyn Fn(i32) -> bool + Sync),
    ) -> Result<(), Failure> {
        let mut running = self.hosts.all();
        running.retain(|node| !stopped.contains(node));
        running.iter().for_each(|node| self.hosts.stop(*node, StopMethod::Sigterm));
        for node in &running {
            self.hosts.until_stopped(*node).await;
        }
        self.note("command: quorum recover", format!("node {survivor}"));
        self.hosts.launch(survivor).recover().await.map_err(|error| self.failure("a command fails", &error.0))?;
        for node in self.hosts.brokers() {
            if node != survivor && !is_empty(node) && self.chance.happens(0.8) {
                self.note("command: quorum rejoin", format!("node {node}"));
                self.hosts.launch(node).rejoin().await.map_err(|error| self.failure("a command fails", &error.0))?;
            }
        }
        self.hosts.correct_files();
        running.into_iter().for_each(|node| self.hosts.start(node));
        Ok(())
    }

    fn change_hardware(&mut self, outage: &Outage) {
        for NodeOutage { node, disk, is_late, .. } in &outage.absences {
            let when = if *is_late { "late" } else { "in time" };
            self.note(format!("return {when}: {disk:?}"), format!("node {node}"));
            self.hosts.change_disk(*node, *disk);
        }
        if !outage.moved.is_empty() {
            let what = if outage.swaps_addresses { "fault: swapped addresses" } else { "fault: new addresses" };
            self.note(what, format!("nodes {:?}", outage.moved));
            self.hosts.move_nodes(&outage.moved, outage.swaps_addresses);
        }
    }

    async fn start_nodes(&mut self, absences: &[&NodeOutage]) {
        let (mut absences, began) = (absences.to_vec(), self.world.now());
        absences.sort_by_key(|absence| absence.starts_after);
        for absence in absences {
            self.world.sleep(began + absence.starts_after - self.world.now()).await;
            self.note("start", format!("node {}", absence.node));
            self.hosts.start(absence.node);
        }
    }

    /// Checks that every partition gets a leader. If enough nodes have kept their disks (`is_intact`), that must happen
    /// without an administrator's command.
    async fn check_leaders(&mut self, is_intact: bool) -> Result<(), Failure> {
        let mut leaders = within!(self, ELECTION_MAX, self.client.check_leaders().await);
        if leaders.is_err() && self.hosts.rejoin_waiting_brokers().await? {
            leaders = within!(self, ELECTION_MAX, self.client.check_leaders().await);
        }
        let Err(leaderless) = leaders else { return Ok(()) };

        let names =
            |places: &[PartitionName]| places.iter().map(PartitionName::to_string).collect::<Vec<_>>().join(", ");
        if self.hosts.serving().is_empty() {
            return Err(self.failure("no broker serves", "a majority of the controllers runs"));
        }
        if is_intact {
            return Err(self.failure("no leader beside two intact replicas", &names(&leaderless)));
        }

        // No command can elect a replica that is late, or that still needs `ottla quorum rejoin`.
        let serving = self.hosts.serving();
        let has_candidate =
            |place: &PartitionName| serving.iter().any(|broker| self.hosts.monitor.is_replica(*broker, *place, false));
        if serving.len() < self.hosts.brokers().len() && !leaderless.iter().any(has_candidate) {
            self.note("wait without a running replica", names(&leaderless));
            return Ok(());
        }

        if !self.hosts.shape.is_plain() {
            self.check_config_elects_nobody(&leaderless).await?;
        }
        let command = cli_commands::advised_election(&self.world, &self.hosts).await;
        let command = command.map_err(|health| self.failure("health names no command", &health))?;
        let output = cli_commands::run(&self.world, &self.hosts, &format!("{command} --yes"))
            .await
            .unwrap_or_else(|output| output);
        self.note("command: partition elect --unclean, as health has advised", format!("{command}\n{output}"));

        // A pass over slow brokers takes seconds, in which a move may change a leader.
        let Err(missed) = within!(self, EFFECT_MAX, self.client.check_leaders().await) else { return Ok(()) };
        let checked = self.client.check_leaders_of(|place| missed.contains(place)).await;
        checked.map_err(|leaderless| self.failure("no leader after the command", &names(&leaderless)))
    }

    /// Waits until all nodes serve, all replicas are in the ISR, and all controllers vote with their present disks.
    async fn until_healthy(&mut self) -> Result<(), Failure> {
        let mut health = within!(self, HEALTHY_MAX, self.client.check_healthy().await);
        if health.is_err() && self.hosts.rejoin_waiting_brokers().await? {
            health = within!(self, HEALTHY_MAX, self.client.check_healthy().await);
        }

        health.map_err(|why| self.failure("not healthy again", &why))?;
        self.note("healthy", "");
        Ok(())
    }

    /// Checks that no acknowledged write is lost. It retries, since a new high watermark or transaction marker may take
    /// a moment.
    async fn check_data(&mut self) -> Result<(), Failure> {
        // A broker that knows newer metadata than the restored controllers serves only after `ottla quorum rejoin`, so
        // elections may take place without it (docs/durability.md).
        let mut rejoined = Vec::new();
        if std::mem::take(&mut self.may_need_rejoin) {
            rejoined = self.hosts.take_rejoined();
            self.history.excuse_rejoined(&rejoined);
        }
        self.history.excuse_removed(&|broker, place| self.hosts.monitor.was_removed_before_return(broker, place));

        let expected = self.history.expected();
        let mut verdict = within!(self, EFFECT_MAX, self.verify(&expected).await);
        if verdict.as_ref().is_err_and(|failure| failure.kind == write_history::WRONG_OUTCOME) {
            verdict = within!(self, MARKER_TIMEOUT, self.verify(&expected).await);
        }
        self.history.settle(verdict?, &self.event_log);
        self.check_registry(&rejoined).await?;
        self.check_directory_moves().await?;
        self.compare_replicas()
    }

    /// Compares the logs of all in-sync replicas, which clients never see unless they lead. What a replica has set aside is
    /// no part of its log.
    fn compare_replicas(&self) -> Result<(), Failure> {
        let (image, serving) = (self.hosts.image(), self.hosts.serving());
        for (place, _, partition) in move_monitor::partitions(&image) {
            let running = partition.isr.iter().filter(|broker| serving.contains(&broker.0));
            let logs: Vec<_> =
                running.filter_map(|broker| Some((*broker, self.hosts.monitor.log(*broker, place)?))).collect();
            let Some(end) = logs.iter().map(|(_, log)| log.high_watermark_learned()).max() else { continue };
            let replicas: Result<Vec<_>, _> =
                logs.iter().map(|(broker, log)| ReplicaRecords::read(*broker, log, end)).collect();
            let replicas =
                replicas.map_err(|error| self.failure("unreadable", &format!("a replica of {place}: {error:?}")))?;
            let is_compacted =
                [write_history::COMPACTED, write_history::SCHEMAS].contains(&place) || metadata::is_internal(place.0);
            replica_comparison::compare(&replicas, is_compacted)
                .map_err(|violation| self.failure("replicas differ", &format!("{place}: {violation}")))?;
            self.event_log.count("replicas compared", replicas.len() as u64);
        }
        Ok(())
    }

    async fn verify(&mut self, expected: &ExpectedData) -> Result<Verdict, Failure> {
        let found = self.client.read_all(expected).await.map_err(|why| self.failure("unreadable", &why))?;
        let is_stray = |node, path: &str| self.hosts.monitor.is_stray(node, path);
        self.history.verify(expected, &found, &|node| self.hosts.disk(node), &is_stray)
    }

    async fn pause(&mut self, span_ms: std::ops::Range<u64>) {
        self.world.sleep(Duration::from_millis(self.chance.in_range(span_ms))).await;
    }

    fn note(&self, what: impl Into<String>, details: impl AsRef<str>) {
        self.event_log.note(&self.world, what, details.as_ref());
    }

    fn failure(&self, kind: &'static str, why: &str) -> Failure {
        Failure::new(kind, format!("{why}\n{}", self.hosts.describe()))
    }
}
