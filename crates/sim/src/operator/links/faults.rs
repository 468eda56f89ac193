//! The faults that accompany a transition. Each cluster has one fault at a time, and so has the network between them, so
//! that no cluster may lose a record by itself.
use std::time::Duration;

use env::sim::{Host, SeededRng, World};
use tier::simulated_store::{Faults, SimulatedStore};
use tokio::sync::oneshot;

use super::plan::Feature;
use super::site_client::link_coordinator;
use super::{PLACES, Scenario, Site, WAIT_MAX};
use crate::operator::hosts::Hosts;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::move_monitor::partition_in;
use crate::operator::{EventLog, cli_commands};

/// A fault that waits for a change of the metadata strikes after this time at the latest.
const TRIGGER_MAX: Duration = Duration::from_secs(4);

/// Faults that run in the background. Each sender is dropped when its faults are over.
pub struct RunningFaults(Vec<oneshot::Receiver<()>>);

/// The network between the clusters.
#[derive(Clone)]
pub struct Network {
    world: World,
    /// Each pair has a broker of the standby and a broker of the source.
    routes: Vec<(Host, Host)>,
    is_distant: bool,
}

struct Injector {
    world: World,
    event_log: EventLog,
    chance: SeededRng,
    hosts: [Hosts; 2],
}

/// Draws a span of up to 3 s, in which each order of magnitude is as likely as the others.
pub fn short_span(chance: &mut SeededRng) -> Duration {
    let micros_max = *chance.pick(&[3_000, 30_000, 300_000, 3_000_000]);
    Duration::from_micros(chance.in_range(0..micros_max))
}

impl Scenario {
    pub(super) fn network(&self) -> Network {
        let machines = |site| self.hosts(site).brokers().into_iter().map(move |node| self.hosts(site).machine(node));
        let routes = machines(self.standby()).flat_map(|from| machines(self.active).map(move |to| (from.clone(), to)));
        Network { world: self.world.clone(), routes: routes.collect(), is_distant: self.plan.has(Feature::Distance) }
    }

    /// Begins faults in these clusters, and between them if they are both.
    pub(super) fn begin_faults(&mut self, sites: &[Site]) -> RunningFaults {
        let mut running = RunningFaults(Vec::new());
        if self.plan.is_calm {
            return running;
        }

        for &site in sites {
            let store = self.stores.get(site as usize).cloned();
            running.spawn(&self.world.clone(), self.injector().disturb_cluster(site, store));
            if self.plan.has(Feature::Moves) {
                running.spawn(&self.world.clone(), self.injector().move_replica(site));
            }
        }
        if sites.len() == Site::BOTH.len() {
            let network = self.network();
            running.spawn(&self.world.clone(), self.injector().disturb_network(network));
        }
        running
    }

    fn injector(&mut self) -> Injector {
        Injector {
            world: self.world.clone(),
            event_log: self.event_log.clone(),
            chance: self.chance.fork(),
            hosts: Site::BOTH.map(|site| self.hosts(site).clone()),
        }
    }
}

impl RunningFaults {
    fn spawn(&mut self, world: &World, faults: impl Future<Output = ()> + Send + 'static) {
        let (sender, ended) = oneshot::channel();
        self.0.push(ended);
        let run = async move {
            faults.await;
            drop(sender);
        };
        world.env().spawn.task("faults", Box::pin(run));
    }

    pub async fn until_over(self) {
        for ended in self.0 {
            drop(ended.await);
        }
    }
}

impl Network {
    pub fn cut(&self) {
        self.routes.iter().for_each(|(from, to)| self.world.partition(from, to));
    }

    /// Cuts some routes, so that some mirrors fall behind the others.
    pub fn cut_partly(&self, chance: &mut SeededRng) {
        self.routes.iter().filter(|_| chance.happens(0.35)).for_each(|(from, to)| self.world.partition(from, to));
    }

    pub fn heal(&self) {
        for (from, to) in &self.routes {
            self.world.heal_between(from, to);
            if self.is_distant {
                self.world.slow_down(from, to, Duration::from_millis(30)..Duration::from_millis(50));
            }
        }
    }
}

impl Injector {
    /// Waits for a random moment, or for one of the next changes of either cluster's metadata, which are the steps of a
    /// transition.
    async fn until_trigger(&mut self) {
        if self.chance.happens(0.4) {
            return self.world.sleep(short_span(&mut self.chance)).await;
        }

        let deadline = self.world.now() + TRIGGER_MAX;
        let link_state = |hosts: &Hosts| {
            let image = hosts.image();
            image.operations.with_prefix("link.").map(|(_, value)| value.to_owned()).collect::<Vec<_>>()
        };
        for _ in 0..self.chance.in_range(1..5) {
            let before = self.hosts.each_ref().map(link_state);
            while self.hosts.each_ref().map(link_state) == before && self.world.now() < deadline {
                self.world.sleep(Duration::from_millis(3)).await;
            }
        }
    }

    async fn pause(&mut self, span_ms: std::ops::Range<u64>) {
        self.world.sleep(Duration::from_millis(self.chance.in_range(span_ms))).await;
    }

    fn note(&self, what: &str, details: String) {
        self.event_log.note(&self.world, format!("fault: {what}"), &details);
    }

    async fn disturb_network(mut self, network: Network) {
        for _ in 0..self.chance.index(3) {
            self.until_trigger().await;
            let world = self.world.clone();
            let routes = network.routes.iter();
            match self.chance.index(5) {
                0 => {
                    self.note("the clusters are cut off from each other", String::new());
                    network.cut();
                }
                1 | 2 => {
                    self.note("some routes between the clusters are cut", String::new());
                    network.cut_partly(&mut self.chance);
                }
                3 => {
                    self.note("the responses of the source are lost", String::new());
                    routes.for_each(|(standby, source)| world.partition_one_way(source, standby));
                }
                _ => {
                    self.note("the connections between the clusters are lost", String::new());
                    routes.for_each(|(standby, source)| world.lose_connections(source, standby));
                }
            }

            self.pause(0..8_000).await;
            self.event_log.note(&self.world, "repair: the network between the clusters", "");
            network.heal();
        }
    }

    async fn disturb_cluster(mut self, site: Site, store: Option<SimulatedStore>) {
        let hosts = self.hosts[site as usize].clone();
        for _ in 0..self.chance.index(3) {
            self.until_trigger().await;
            let victim = self.pick_victim(&hosts);
            let on_machine = hosts.on_machine_of(victim);
            let details = format!("{site:?}, node {victim}");

            match (self.chance.index(9), &store) {
                (0 | 1, _) => self.restart(&hosts, &[victim], StopMethod::Kill, 12_000, details).await,
                (2, _) => self.restart(&hosts, &on_machine, StopMethod::PowerLoss, 12_000, details).await,
                (3, _) => self.restart(&hosts, &[victim], StopMethod::Sigterm, 3_000, details).await,
                (4, _) => {
                    self.restart(&hosts, &hosts.all(), StopMethod::PowerLoss, 3_000, format!("all of {site:?}")).await;
                }
                (5, _) => {
                    self.note("a machine is paused", details.clone());
                    on_machine.iter().for_each(|node| hosts.machine(*node).pause());
                    self.pause(0..14_000).await;
                    on_machine.iter().for_each(|node| hosts.machine(*node).resume());
                    self.event_log.note(&self.world, "repair: a machine resumes", &details);
                }
                (6, Some(store)) => {
                    self.note("the store has errors", format!("{site:?}"));
                    store.set_faults(Faults::transient(0.1));
                    self.pause(1_000..8_000).await;
                    store.heal();
                }
                (7, _) => {
                    self.note("the connections of a node are reset", details);
                    self.world.reset_connections(&hosts.machine(victim));
                }
                _ => self.isolate(&hosts, &on_machine, details).await,
            }
        }
    }

    /// Takes a replica from a partition, and gives it a new one that must copy the log.
    async fn move_replica(mut self, site: Site) {
        let (hosts, place) = (self.hosts[site as usize].clone(), *self.chance.pick(&PLACES));
        self.until_trigger().await;
        let Some(partition) = partition_in(&hosts.image(), place).cloned() else { return };

        let mut replicas: Vec<String> = partition.replicas.iter().map(ToString::to_string).collect();
        let first = self.chance.index(replicas.len());
        replicas.rotate_left(first);
        self.note("a partition moves", format!("{site:?}, {place}"));
        hosts.monitor.allow_resizing(place);

        for target in [replicas[1..].join(","), replicas.join(",")] {
            let line = format!("ottla partition move {} -p {} --to {target} --force --yes", place.0, place.1);
            let deadline = self.world.now() + WAIT_MAX;
            while self.world.now() < deadline && !self.succeeds(&hosts, &line).await {
                self.pause(200..1_000).await;
            }
        }
    }

    async fn succeeds(&self, hosts: &Hosts, line: &str) -> bool {
        !hosts.bootstrap_servers().is_empty() && cli_commands::run(&self.world, hosts, line).await.is_ok()
    }

    /// Draws any node, and the coordinator of the link more often than the others.
    fn pick_victim(&mut self, hosts: &Hosts) -> i32 {
        let image = hosts.image();
        let coordinator = partition_in(&image, link_coordinator());
        let leader = coordinator.and_then(|partition| partition.leader).filter(|_| self.chance.happens(0.3));
        leader.map_or(*self.chance.pick(&hosts.all()), |leader| leader.0)
    }

    async fn restart(&mut self, hosts: &Hosts, nodes: &[i32], how: StopMethod, down_ms_max: u64, details: String) {
        self.note(
            &format!("{how:?} of {}", if nodes == hosts.all() { "a cluster" } else { "a node" }),
            details.clone(),
        );
        stop_nodes(hosts, nodes, how).await;
        self.pause(0..down_ms_max).await;

        self.event_log.note(&self.world, "repair: start", &details);
        nodes.iter().for_each(|node| hosts.start(*node));
    }

    /// Cuts a machine off from the rest of its cluster. Clients and the other cluster still reach it.
    async fn isolate(&mut self, hosts: &Hosts, on_machine: &[i32], details: String) {
        let others: Vec<i32> = hosts.all().into_iter().filter(|node| !on_machine.contains(node)).collect();
        let routes = on_machine.iter().flat_map(|one| others.iter().map(|other| (*one, *other)));
        let routes: Vec<(Host, Host)> = routes.map(|(one, other)| (hosts.machine(one), hosts.machine(other))).collect();

        self.note("a machine is cut off from its cluster", details.clone());
        routes.iter().for_each(|(one, other)| self.world.partition(one, other));
        self.pause(0..16_000).await;
        routes.iter().for_each(|(one, other)| self.world.heal_between(one, other));
        self.event_log.note(&self.world, "repair: the network of a machine", &details);
    }
}

pub async fn stop_nodes(hosts: &Hosts, nodes: &[i32], how: StopMethod) {
    nodes.iter().for_each(|node| hosts.stop(*node, how));
    for node in nodes {
        hosts.until_stopped(*node).await;
    }
}
