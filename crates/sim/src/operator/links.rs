//! Simulates two clusters with a link between them. Applications work on one cluster while the operator creates the link,
//! runs drills and changes sides, beside crashes and network faults in and between both. These guarantees are checked:
//!
//! 1. A mirror has the batches of its source at the same offsets, and the same group offsets. It takes no other write.
//! 2. After a failover, and in a drill, each transaction is whole or absent, and a group's offset matches its output.
//! 3. No record that a `read_committed` consumer has read on the standby is undone.
//! 4. A promotion, a switchover and a drill lose nothing that was acknowledged, and no record is written twice.
//! 5. Producers and consumers that move go on, and a consumer goes back only over a lost tail.
//! 6. In the end the link has caught up, `ottla link verify` passes, and both clusters are healthy.
mod applications;
mod checks;
mod commands;
mod consumer;
mod faults;
mod history;
mod log_copy;
mod plan;
mod processor;
mod producer;
mod schema_writer;
mod setup;
mod share_group;
mod site_client;
mod standby_readers;
mod transitions;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::BoxFuture;
use env::sim::{SeededRng, World};
use tier::simulated_store::SimulatedStore;

use self::applications::Applications;
use self::history::History;
pub use self::plan::Options;
use self::plan::Plan;
use self::site_client::SiteClient;
use super::hosts::{Hosts, Layout};
use super::write_history::{ARCHIVE, BUSY, COMPACTED, IDLE, MISHANDLED, PartitionName, SPECIAL, TRANSACTIONAL};
use super::{EventLog, Failure, Operator};
use crate::shape::Shape;

const LINK: &str = "standby";

/// Only idempotent producers write to this partition, so a failover keeps all that its mirror has.
const PLAIN: PartitionName = BUSY[0];
/// Both idempotent and transactional producers write to this partition.
const MIXED: PartitionName = BUSY[1];
/// The input of the first processor, which may purge it as Kafka Streams purges a repartition topic.
const INPUT: PartitionName = PartitionName(ARCHIVE, 0);
const OUTPUTS: [PartitionName; 2] = [PartitionName(MISHANDLED[0], 0), PartitionName(MISHANDLED[0], 1)];
/// Each cluster may have an Iceberg table of this topic.
const TABLE: &str = OUTPUTS[0].0;
/// The topic of this partition is created while the link exists, or never.
const LATE: PartitionName = PartitionName(SPECIAL, 0);
const PLACES: [PartitionName; 9] = [PLAIN, MIXED, INPUT, TRANSACTIONAL, OUTPUTS[0], OUTPUTS[1], COMPACTED, IDLE, LATE];

/// Every wait ends within this time, which covers the faults of a transition and the recovery from them.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// One of the two clusters. East is the first source.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Site {
    East,
    West,
}

struct Scenario {
    world: World,
    chance: SeededRng,
    event_log: EventLog,
    plan: Plan,
    /// The operators of East and of West.
    operators: [Operator; 2],
    stores: Vec<SimulatedStore>,
    history: History,
    applications: Applications,
    /// The cluster whose topics take records.
    active: Site,
    /// The `copy_id` of each topic that the standby was last seen to have in its recovery point.
    copies_in_point: BTreeMap<String, i64>,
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
        let mut chance = SeededRng::new(seed ^ 0x5eed_000d);
        let plan = options.draw(&mut chance);
        shape.words().into_iter().for_each(|word| event_log.note(&world, format!("shape: {word}"), ""));
        plan.features.iter().for_each(|feature| event_log.note(&world, format!("feature: {feature:?}"), ""));

        let operators = Site::BOTH.map(|site| {
            let layout = Layout::random(shape, &mut chance);
            let hosts = Hosts::named(&world, site.name(), layout, shape, &event_log, &mut chance);
            Operator::with_hosts(world.clone(), hosts, chance.fork(), event_log.clone())
        });
        let history = History::default();
        let [east, west] = operators.each_ref().map(|operator| operator.hosts.clone());
        let mut scenario = Scenario {
            applications: Applications::new(&world, [east.clone(), west.clone()], &history, &event_log),
            history: history.clone(),
            stores: Vec::new(),
            active: Site::East,
            copies_in_point: BTreeMap::new(),
            world,
            chance,
            event_log,
            plan,
            operators,
        };

        let result = tokio::select! { biased;
            failure = history.violated() => Err(failure),
            result = east.monitor.guard(west.monitor.guard(Box::pin(scenario.run(seed)))) => result,
        };
        let states = format!("east:\n{}west:\n{}", east.describe(), west.describe());
        result.map_err(|failure| Failure::new(failure.kind, format!("{}\n{states}", failure.details)))
    })
}

impl Site {
    const BOTH: [Self; 2] = [Self::East, Self::West];

    fn other(self) -> Self {
        if self == Self::East { Self::West } else { Self::East }
    }

    fn name(self) -> &'static str {
        if self == Self::East { "east" } else { "west" }
    }
}

impl Scenario {
    async fn run(&mut self, seed: u64) -> Result<(), Failure> {
        Box::pin(self.start(seed)).await?;
        Box::pin(self.create_link()).await?;

        for transition in self.plan.transitions.clone() {
            // Otherwise the next transition meets a link that is still recovering from the last one.
            if self.chance.happens(0.4) {
                Box::pin(self.check_caught_up()).await?;
            }
            self.note(format!("transition: {transition:?}"), "");
            self.make_transition(transition).await?;
        }

        Box::pin(self.check_caught_up()).await?;
        Box::pin(self.check_health()).await
    }

    fn standby(&self) -> Site {
        self.active.other()
    }

    fn hosts(&self, site: Site) -> &Hosts {
        &self.operators[site as usize].hosts
    }

    fn client(&mut self, site: Site) -> SiteClient {
        let chance = self.chance.fork();
        SiteClient::new(&self.world, site, self.hosts(site), chance)
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        self.world.sleep(Duration::from_millis(self.chance.in_range(span_ms))).await;
    }

    fn note(&self, what: impl Into<String>, details: impl AsRef<str>) {
        self.event_log.note(&self.world, what, details.as_ref());
    }
}
