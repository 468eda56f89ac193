//! Simulates a cluster in which each seed switches on a subset of all features. Half of the seeds shorten the timers.
//! The others leave every timer and limit of the nodes at its default, and have hours of sparse traffic between their
//! incidents. After each incident, every client checks its guarantees and `ottla cluster health` must pass.
//!
//! A new feature is a variant of [`Feature`], and its clients get a line in `setup`. A client that takes one step at a
//! time implements `Workload`, and clients with tasks of their own implement `Application`. A fault is a row in `faults`.
pub(super) mod access_control;
mod applications;
mod backup_faults;
mod blocked_moves;
mod bucket_faults;
mod choices;
mod coordinator_moves;
mod faults;
mod file_damage;
mod file_faults;
mod full_disks;
mod health_check;
mod last_copies;
mod lost_nodes;
mod node_faults;
mod outdated_replica;
mod plan;
mod questions;
mod quotas;
mod record_census;
mod remedies;
mod remedy_table;
mod replication_factors;
mod restored_metadata;
mod setup;
mod table_faults;
#[cfg(test)]
mod tests;
mod unreadable_files;

use std::pin::Pin;
use std::time::Duration;

use env::sim::{SeededRng, World};
use env::{BoxFuture, Instant};

use self::applications::Application;
use self::choices::Circumstances;
pub use self::faults::Fault;
pub use self::plan::{Feature, Options, Plan, Timers};
use super::hosts::Layout;
use super::tiering::{self, PLACES, Scenario};
use super::{EventLog, Failure, HEALTHY_MAX, Operator, within};
use crate::shape::Shape;

const MINUTE: Duration = Duration::from_secs(60);
/// By default a table commits every 5 minutes, and a record waits 15 minutes for its upload.
const DEFAULT_LAG_MAX: Duration = Duration::from_secs(20 * 60);
/// The clients may always be idle for this long, which is longer than a broker keeps an idle connection.
const IDLE_SPAN: Duration = Duration::from_secs(20 * 60);

/// A part of a run, whose error fails the seed.
type Step<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>>;

struct Run {
    plan: Plan,
    scenario: Scenario,
    applications: Vec<Box<dyn Application>>,
    circumstances: Circumstances,
}

/// Runs one seed, and writes what happens into `event_log`.
pub fn run(world: World, seed: u64, shape: Shape, plan: Plan, event_log: EventLog) -> BoxFuture<Result<(), Failure>> {
    Box::pin(async move {
        event_log.note(&world, format!("timers: {:?}", plan.timers), "");
        plan.features.iter().for_each(|feature| event_log.note(&world, format!("feature: {feature:?}"), ""));

        let mut chance = SeededRng::new(seed ^ 0x5eed_000b);
        let layout = Layout::random(shape, &mut chance);
        let operator = Operator::new(world.clone(), layout, shape, chance, event_log.clone());
        let tiering_plan = tiering::Plan::new(0, &[], &[]).with_tables(plan.has(Feature::Tables));
        let scenario = Scenario::new(operator, tiering_plan, plan.faults.contains(&Fault::Zombie));

        let hosts = scenario.operator.hosts.clone();
        let model = scenario.user.model.clone();
        let mut run = Run { plan, scenario, applications: Vec::new(), circumstances: Circumstances::default() };
        let result = tiering::guard(&hosts, &model, Box::pin(run.run(seed))).await;
        event_log.count("simulated minutes", (world.now() - Instant(0)).as_secs() / 60);
        result
    })
}

impl Run {
    async fn run(&mut self, seed: u64) -> Result<(), Failure> {
        Box::pin(self.start(seed)).await?;

        let faults = self.plan.faults.clone();
        for (round, fault) in (1..).zip(&faults) {
            // The incident comes last in its round, so that it meets what the timers have done.
            let incident_at = Instant(0) + MINUTE * self.plan.minutes * round / faults.len() as u32;
            Box::pin(self.run_sparse_traffic(incident_at)).await?;
            Box::pin(self.run_incident(*fault)).await?;
            Box::pin(self.check()).await?;
        }

        if self.plan.has(Feature::Tiering) {
            Box::pin(self.check_bucket()).await?;
        }
        self.applications.iter().for_each(|application| application.count(&self.scenario.operator.event_log));
        self.plan.features.iter().try_for_each(|feature| self.scenario.require_count(feature.evidence(), 0))
    }

    /// Lets the clients work for a few seconds at a time, with long idle spans in between.
    async fn run_sparse_traffic(&mut self, until: Instant) -> Result<(), Failure> {
        let world = self.scenario.operator.world.clone();
        let idle_max = IDLE_SPAN.max(MINUTE * self.plan.minutes / 10);
        while world.now() < until {
            let idle_ms = self.scenario.operator.chance.in_range(0..idle_max.as_millis() as u64);
            let idle = Duration::from_millis(idle_ms).min(until - world.now());

            self.scenario.workloads.resume();
            self.scenario.operator.pause(4_000..8_000).await;
            self.scenario.pause_clients().await?;

            world.sleep(idle).await;
            self.until_health_passes().await?;
            health_check::check_all_records(&mut self.scenario.user).await;
        }
        Ok(())
    }

    async fn run_incident(&mut self, fault: Fault) -> Result<(), Failure> {
        self.scenario.workloads.resume();
        self.applications.iter_mut().for_each(|application| application.resume());
        if self.plan.has_bucket() {
            self.scenario.run_with_store_errors().await;
        } else {
            self.scenario.operator.pause(4_000..9_000).await;
        }

        self.scenario.operator.note(format!("incident: {fault:?}"), "");
        let lines_before = self.scenario.operator.event_log.len();
        fault.inject(self).await?;

        self.scenario.bucket.store.heal();
        Box::pin(self.restore_replication_factors()).await?;
        self.scenario.operator.until_healthy().await?;

        // A replica that moves away before it has fetched from the first leader after an outage stays as a stray, since
        // that election may have lost records (docs/durability.md). So does an idle one that moves away in a later
        // incident while its broker is down, since its log has no record of a newer leader epoch.
        let event_log = &self.scenario.operator.event_log;
        let has_stray =
            event_log.mentions("stop of all nodes", 0) && event_log.mentions("a stray log is kept", lines_before);
        if self.plan.has(Feature::Moves) && has_stray {
            self.rest().await?;
            Box::pin(self.repair()).await?;
        }
        Ok(())
    }

    /// Ends the load, and lets each application check its guarantees.
    async fn settle_clients(&mut self) -> Result<(), Failure> {
        self.applications.iter_mut().for_each(|application| application.drain());
        self.scenario.pause_clients().await?;
        for application in &mut self.applications {
            application.check().await?;
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<(), Failure> {
        self.settle_clients().await?;
        health_check::check_all_records(&mut self.scenario.user).await;
        self.scenario.check_records().await?;

        let began = self.scenario.operator.world.now();
        while let Err(why) = self.scenario.workloads.check().await {
            self.back_off(began, "a client's check fails", &why).await?;
        }

        self.scenario.operator.compare_replicas()?;
        self.until_health_passes().await
    }

    async fn check_bucket(&mut self) -> Result<(), Failure> {
        let began = self.scenario.operator.world.now();
        for place in PLACES {
            while let Err(why) = self.scenario.check_uploaded(place, false).await {
                self.back_off(began, "the bucket does not catch up", &format!("{place}: {why}")).await?;
            }
        }
        Ok(())
    }

    /// Waits before the next look at a table or the bucket, or fails if that has had enough time since `began`.
    async fn back_off(&mut self, began: Instant, kind: &'static str, why: &str) -> Result<(), Failure> {
        let operator = &self.scenario.operator;
        let waited = operator.world.now() - began;
        let limit = match self.plan.timers {
            Timers::Default => DEFAULT_LAG_MAX,
            Timers::Short => HEALTHY_MAX + self.scenario.lease * 2,
        };
        if waited >= limit {
            return Err(operator.failure(kind, why));
        }
        operator.world.sleep((waited / 10).max(Duration::from_secs(1))).await;
        Ok(())
    }

    /// A health command that always failed would satisfy the check of unreadable records.
    async fn until_health_passes(&mut self) -> Result<(), Failure> {
        let Scenario { operator, user, .. } = &mut self.scenario;
        within!(operator, HEALTHY_MAX, health_check::run_health(user).await)
            .map_err(|output| operator.failure("health fails without a fault", &output))
    }

    async fn command(&mut self, line: &str) -> Result<(), Failure> {
        let operator = &self.scenario.operator;
        within!(operator, HEALTHY_MAX, operator.command(line).await)
    }
}
