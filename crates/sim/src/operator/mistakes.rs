//! Simulates an operator who makes mistakes on one tiered or compacted topic, and undoes them with the real commands.
//! **Whatever was uploaded, and has not expired under the config that it was written with, can be brought back until the
//! delete delay is over.** That is checked in two places:
//!
//! 1. After `ottla topic restore` or `ottla cluster restore`, each replica leads in turn and must serve those records.
//! 2. The store must keep a copy of each of them during the delay, and no discarded object long after it.
mod conflicts;
mod disasters;
mod disturbances;
mod expected_records;
mod plan;
mod reader;
mod restore_command;
mod store_watch;
mod undoing;

use std::time::Duration;

use env::BoxFuture;
use env::sim::{SeededRng, World};
use tier::format::HEAD_ITEMS_MAX;
use tier::simulated_store::HEAD_ITEMS_LIMIT;

use self::expected_records::ExpectedRecords;
pub use self::plan::Options;
use self::plan::{Incident, Kind};
use self::reader::Reader;
use self::store_watch::StoreWatch;
use super::hosts::Layout;
use super::tiering::log_model::Entry;
use super::tiering::producer::Producer;
use super::tiering::{self, Scenario};
use super::write_history::{MISHANDLED, PartitionName};
use super::{EventLog, Failure, HEALTHY_MAX, Operator, within};
use crate::shape::Shape;

/// It is twice the time for which any garbage waits.
const DELETE_DELAY: Duration = Duration::from_secs(60);
const DAY_MS: i64 = 86_400_000;
/// With this retention, records also expire rightly during a run.
const SHORT_RETENTION_MS: i64 = 45_000;
const NOT_RESTORED: &str = "records do not return";

struct Run {
    scenario: Scenario,
    kind: Kind,
    is_calm: bool,
    /// How often the applications have moved to a topic that was restored under a new name.
    renames: usize,
    /// When the last incident ended in which a conflict discarded records.
    recovered_at: Option<env::Instant>,
    expected: ExpectedRecords,
    watch: StoreWatch,
    /// The group's offset in the first partition, unless a disaster may have taken it.
    committed_offset: Option<i64>,
}

/// Runs one seed, and writes what happens into `event_log`.
pub fn run(
    world: World,
    seed: u64,
    shape: Shape,
    options: Options,
    event_log: EventLog,
) -> BoxFuture<Result<(), Failure>> {
    Box::pin(async move {
        let mut chance = SeededRng::new(seed ^ 0x5eed_000d).fork();
        let (kind, incidents) = options.draw(&mut chance.fork());
        let retention_ms = match kind {
            Kind::Tiered => *chance.pick(&[-1, DAY_MS, DAY_MS, SHORT_RETENTION_MS]),
            Kind::Compacted => DAY_MS,
        };
        event_log.note(&world, format!("topic: {kind:?}"), &format!("retention.ms={retention_ms}"));
        HEAD_ITEMS_LIMIT.set(*chance.pick(&[4, 8, HEAD_ITEMS_MAX]));

        let layout = Layout::random(shape, &mut chance);
        let operator = Operator::new(world, layout, shape, chance, event_log);
        let scenario = Scenario::new(operator, tiering::Plan::new(0, &[], &[]), false);
        let hosts = scenario.operator.hosts.clone();
        let model = scenario.user.model.clone();

        let expected = ExpectedRecords::new(&model, kind, retention_ms);
        let watch = StoreWatch::new(&scenario.bucket, &expected);
        let mut run = Run {
            scenario,
            kind,
            is_calm: options.calm,
            renames: 0,
            recovered_at: None,
            expected,
            watch,
            committed_offset: None,
        };
        tiering::guard(&hosts, &model, Box::pin(run.run(seed, &incidents))).await
    })
}

impl Run {
    async fn run(&mut self, seed: u64, incidents: &[Incident]) -> Result<(), Failure> {
        Box::pin(self.start(seed)).await?;
        for incident in incidents {
            self.scenario.workloads.resume();
            self.scenario.operator.pause(8_000..16_000).await;
            self.commit_offset().await?;

            self.scenario.operator.note(format!("incident: {:?}", incident.sequel), format!("{:?}", incident.mistakes));
            Box::pin(self.run_incident(incident)).await?;
        }
        Ok(())
    }

    async fn start(&mut self, seed: u64) -> Result<(), Failure> {
        self.scenario.configure_store();
        self.scenario.shorten_tier_timers();

        // A replica that has missed tombstones keeps its old log if the partition has a gap, or if all nodes crash.
        sim_cluster::expect_errors(&["the records of an outdated log are still set aside"]);

        // The topic takes these from the nodes' files, which a restored cluster may not have.
        let operator = &mut self.scenario.operator;
        operator.hosts.configure("ottla.tier.delete.delay.ms", DELETE_DELAY.as_millis());
        operator.hosts.configure("log.retention.ms", self.expected.retention_ms);
        operator.hosts.configure("log.cleanup.policy", self.kind.policy());
        operator.mix_configs(seed, false);
        operator.hosts.all().into_iter().for_each(|node| operator.hosts.start(node));
        Box::pin(operator.create_topics()).await?;

        let own = match self.kind {
            Kind::Tiered if operator.chance.happens(0.25) => "remote.storage.enable=true",
            Kind::Tiered => "remote.storage.enable=true local.retention.ms=2000",
            Kind::Compacted => "delete.retention.ms=4000 min.cleanable.dirty.ratio=0.01",
        };
        let configs = format!("internal.segment.bytes=4096 segment.ms=3000 {own}");
        let user = &mut self.scenario.user;
        within!(operator, HEALTHY_MAX, user.create_topic(MISHANDLED[0], 2, &configs).await)
            .map_err(|why| operator.failure("no start", &why))?;
        operator.world.env().spawn.task("store watch", Box::pin(self.watch.clone().run(user.another())));

        self.scenario.until_new_tokens(2).await?;
        self.watch.follow(&self.scenario.operator.hosts.image(), self.places());
        self.start_clients();
        Ok(())
    }

    fn topic(&self) -> &'static str {
        MISHANDLED[self.renames]
    }

    fn places(&self) -> [PartitionName; 2] {
        [0, 1].map(|index| PartitionName(self.topic(), index))
    }

    /// The first partition has two transactions at a time, and the second has none.
    fn start_clients(&mut self) {
        let [first, second] = self.places();
        let Scenario { workloads, user, .. } = &mut self.scenario;
        for place in [first, first, second] {
            let producer = Producer::of_kind(place, place == first, self.kind == Kind::Compacted);
            workloads.add(user, Box::new(producer));
        }
        workloads.add(user, Box::new(Reader(first)));
    }

    async fn command(&self, line: &str) -> Result<(), Failure> {
        let operator = &self.scenario.operator;
        within!(operator, HEALTHY_MAX, operator.command(line).await)
    }

    async fn set_delete_delay(&self, delay: Duration) -> Result<(), Failure> {
        let delay_ms = delay.as_millis();
        self.command(&format!("ottla config set broker default ottla.tier.delete.delay.ms={delay_ms} --yes")).await
    }

    /// The offsets that a `read_committed` consumer gets for a timestamp, in both partitions.
    async fn offsets(&mut self, timestamp: i64) -> Result<[i64; 2], Failure> {
        let mut offsets = [0; 2];
        for (place, offset) in self.places().into_iter().zip(&mut offsets) {
            let Scenario { operator, user, .. } = &mut self.scenario;
            *offset = within!(operator, HEALTHY_MAX, user.list_offset(place, timestamp, true).await)
                .map_err(|why| operator.failure("no leader", &why))?;
        }
        Ok(offsets)
    }

    async fn commit_offset(&mut self) -> Result<(), Failure> {
        let [place, _] = self.places();
        let offset = self.expected.uploaded_end(place);
        self.committed_offset = Some(offset);

        let Scenario { operator, user, .. } = &mut self.scenario;
        within!(operator, HEALTHY_MAX, user.commit_offset(place, offset).await)
            .map_err(|why| operator.failure("a command fails", &why))
    }

    /// Finds out where the logs of a restored topic end, which must not be below `ends_min`, and starts the clients again.
    async fn continue_after(&mut self, ends_min: [i64; 2]) -> Result<(), Failure> {
        for (place, end_min) in self.places().into_iter().zip(ends_min) {
            let Scenario { operator, user, .. } = &mut self.scenario;
            let log = within!(operator, HEALTHY_MAX, reader::read_log(user, place, false).await)
                .map_err(|why| operator.failure(NOT_RESTORED, &format!("{place}: {why}")))?;

            // The markers of the transactions that were cut take the offsets of lost records. Those below `end_min` fill a gap,
            // whose records stay in the model and must be excused.
            let known = user.model.records(place, i64::MAX);
            let markers = log.entries.iter().rev().take_while(|(_, entry)| matches!(entry, Entry::Marker { .. }));
            let reused = markers.map(|(offset, _)| *offset).filter(|offset| known.iter().any(|it| it.0 == *offset));
            let end = reused.filter(|offset| *offset >= end_min).min().unwrap_or(log.end);
            if end < end_min {
                return Err(operator.failure(NOT_RESTORED, &format!("{place} ends at {end}, and not at {end_min}")));
            }

            operator.event_log.count("offsets lost at the end", (user.model.end(place) - end).max(0) as u64);
            user.model.allow_aborts(place, end..i64::MAX);
            user.model.truncate(place, end);
        }

        self.watch.follow(&self.scenario.operator.hosts.image(), self.places());
        self.start_clients();
        Ok(())
    }

    /// Reads the topic with each replica as the leader, at both isolation levels.
    async fn check_topic(&mut self) -> Result<(), Failure> {
        // A wrong config that is still in force gets the time to delete the records again.
        self.scenario.operator.pause(4_000..7_000).await;
        if self.scenario.operator.chance.happens(0.3) {
            Box::pin(self.disturb()).await?;
        }
        self.scenario.pause_clients().await?;

        for _ in 0..self.scenario.replicas(self.places()[0])?.len() {
            self.rotate_leaders().await?;
            for (place, is_committed) in self.places().into_iter().flat_map(|it| [(it, true), (it, false)]) {
                let Scenario { operator, user, .. } = &mut self.scenario;
                within!(operator, HEALTHY_MAX, reader::read_log(user, place, is_committed).await)
                    .and_then(|log| self.expected.check(place, &log, user))
                    .map_err(|why| operator.failure(NOT_RESTORED, &format!("{place}: {why}")))?;
            }
        }

        let [place, _] = self.places();
        let Scenario { operator, user, .. } = &mut self.scenario;
        let found = within!(operator, HEALTHY_MAX, user.committed_offset(place).await);
        if found.is_err() || self.committed_offset.is_some() && found != Ok(self.committed_offset) {
            let why = format!("it was {:?} in {place}, and is {found:?}", self.committed_offset);
            return Err(operator.failure("a group's offset does not return", &why));
        }
        self.command("ottla tier verify").await
    }
}
