//! What the operator does to the link and to the applications, and the checks that belong to each transition.
use std::time::Duration;

use env::BoxFuture;
use private_api::links::{Phase, TopicState};

use super::faults::{short_span, stop_nodes};
use super::history::Survival;
use super::plan::{Feature, Transition};
use super::{LATE, LINK, Scenario, Site, TABLE, WAIT_MAX};
use crate::operator::incident_fault_selection::{Backup, ReturnDisk, StopMethod};
use crate::operator::{Failure, within};

impl Scenario {
    pub(super) async fn create_link(&mut self) -> Result<(), Failure> {
        // The first copy then has segments that are closed, compacted or uploaded.
        self.pause(0..10_000).await;

        let mut line = format!("link create {LINK} --accept-shared-producer-ids");
        line.extend(self.tier_configs().iter().map(|config| format!(" --set {config}")));
        line.extend(self.plan.has(Feature::ShareGroups).then_some(" --exclude-groups workers"));
        line.extend(self.plan.has(Feature::Acls).then_some(" --acls"));
        line.extend(self.plan.has(Feature::Rate).then_some(" --rate 32KiB"));

        let faults = self.begin_faults(&Site::BOTH);
        self.history.state().standby = Some(self.standby());
        self.change(self.standby(), &line).await?;
        faults.until_over().await;
        self.until_in_point().await?;

        for site in Site::BOTH.into_iter().filter(|_| self.plan.has_tables()) {
            self.command(site, &format!("config set topic {TABLE} ottla.table=raw ottla.table.commit.ms=2000 --yes"))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn make_transition(&mut self, transition: Transition) -> Result<(), Failure> {
        self.applications.hurry(Duration::from_secs(4));
        self.pause(0..3_000).await;
        match transition {
            Transition::Mirroring => Box::pin(self.mirror()).await,
            Transition::Pause => Box::pin(self.pause_link()).await,
            Transition::Drill => Box::pin(self.drill()).await,
            Transition::UndoneDemotion => Box::pin(self.demote_and_undo()).await,
            Transition::Promotion => Box::pin(self.promote()).await,
            Transition::Switchover => Box::pin(self.switch_over()).await,
            Transition::Failover => Box::pin(self.fail_over(false)).await,
            Transition::FailoverToLatest => Box::pin(self.fail_over(true)).await,
            Transition::RestoredSource => Box::pin(self.restore_source()).await,
        }
    }

    async fn mirror(&mut self) -> Result<(), Failure> {
        self.create_late_topic().await?;
        for _ in 0..2 {
            self.begin_faults(&Site::BOTH).until_over().await;
        }
        Ok(())
    }

    async fn pause_link(&mut self) -> Result<(), Failure> {
        let faults = self.begin_faults(&Site::BOTH);
        self.change(self.standby(), &format!("link pause {LINK}")).await?;
        self.pause(0..8_000).await;
        self.change(self.standby(), &format!("link resume {LINK}")).await?;
        faults.until_over().await;
        Ok(())
    }

    async fn drill(&mut self) -> Result<(), Failure> {
        let standby = self.standby();
        self.until_in_point().await?;
        self.create_late_topic().await?;

        let faults = self.begin_faults(&Site::BOTH);
        self.history.state().closed_span = None;
        self.change(standby, &format!("link drill start {LINK} --yes")).await?;
        self.check_cluster(standby, Survival::Mirrored).await?;
        faults.until_over().await;

        let applications = self.applications.another(&self.history.of_drill());
        self.start_writers(&applications, standby, false);
        within!(self, WAIT_MAX, applications.check_worked())
            .map_err(|why| Failure::new("an application does not work in a drill", why))?;
        self.pause(0..6_000).await;

        // The drill's applications are still at work when it ends, and the source need not be reachable.
        let is_cut_off = self.chance.happens(0.3);
        let faults = self.begin_faults(if is_cut_off { std::slice::from_ref(&standby) } else { &Site::BOTH });
        if is_cut_off {
            self.network().cut();
        }
        self.change(standby, &format!("link drill stop {LINK} --yes")).await?;
        self.pause(0..3_000).await;
        applications.stop();
        faults.until_over().await;
        self.network().heal();
        Ok(())
    }

    async fn demote_and_undo(&mut self) -> Result<(), Failure> {
        let source = self.active;
        let faults = self.begin_faults(&Site::BOTH);
        self.change(source, &format!("link demote {LINK} --topics .* --groups .* --yes")).await?;
        self.pause(0..6_000).await;
        faults.until_over().await;

        // An attempt without a response may have succeeded, and the command then refuses its repetition.
        let faults = self.begin_faults(&Site::BOTH);
        let line = format!("link demote {LINK} --undo --yes");
        within!(self, WAIT_MAX, self.attempt(source, &line).await.or_else(|output| self.unless_open(source, output)))
            .map_err(|output| Failure::new("a command fails", format!("{line}\n{output}")))?;
        faults.until_over().await;

        if self.plan.has(Feature::Registry) {
            self.command(source, "schema claim --yes").await?;
        }
        Ok(())
    }

    fn unless_open(&self, site: Site, output: String) -> Result<(), String> {
        let image = self.hosts(site).image();
        let is_demoted = image.operations.link(LINK).is_some_and(|link| link.phase == Phase::Demoted);
        if is_demoted || self.hosts(site).serving().is_empty() { Err(output) } else { Ok(()) }
    }

    /// All applications move first, and wait at the mirrors.
    async fn promote(&mut self) -> Result<(), Failure> {
        let standby = self.standby();
        self.until_in_point().await?;
        self.create_late_topic().await?;

        let faults = self.begin_faults(&Site::BOTH);
        self.applications.point_all(standby);
        within!(self, WAIT_MAX, self.applications.check_moved())
            .map_err(|why| Failure::new("an application does not finish", why))?;
        self.history.state().closed_span = None;
        self.change(standby, &format!("link promote {LINK} --yes")).await?;
        faults.until_over().await;

        self.end_change_of_sides().await?;
        self.reverse().await
    }

    async fn switch_over(&mut self) -> Result<(), Failure> {
        let standby = self.standby();
        self.until_in_point().await?;
        self.create_late_topic().await?;

        let faults = self.begin_faults(&Site::BOTH);
        self.move_some_applications();
        self.history.state().closed_span = None;
        let source = self.hosts(self.active).all_addresses();
        self.change(standby, &format!("link switchover {LINK} --source-bootstrap-server {source} --yes")).await?;
        self.applications.point_all(standby);
        faults.until_over().await;

        self.end_change_of_sides().await
    }

    async fn fail_over(&mut self, keeps_latest: bool) -> Result<(), Failure> {
        let (source, standby) = (self.hosts(self.active).clone(), self.standby());
        self.note_copies_in_point().await;
        self.create_late_topic().await?;
        if self.chance.happens(0.6) {
            self.note("fault: some routes between the clusters are cut", "");
            self.network().cut_partly(&mut self.chance);
            self.applications.hurry(Duration::from_secs(4));
            self.pause(0..4_000).await;
        }

        // A source that is only cut off goes on acknowledging records.
        self.history.lose(self.active);
        let has_power = self.chance.happens(0.5);
        self.note(if has_power { "disaster: the source is cut off" } else { "disaster: the source loses power" }, "");
        self.network().cut();
        if !has_power {
            stop_nodes(&source, &source.all(), StopMethod::PowerLoss).await;
        }

        let faults = self.begin_faults(&[standby]);
        let has_early_arrivals = self.chance.happens(0.5);
        if has_early_arrivals {
            self.move_some_applications();
        }
        self.world.sleep(short_span(&mut self.chance)).await;
        self.history.state().closed_span = None;
        self.change(standby, &format!("link failover {LINK} --yes{}", if keeps_latest { " --latest" } else { "" }))
            .await?;

        if keeps_latest || !self.had_all_in_point() {
            self.note("reached: a failover may tear transactions", "");
            self.history.excuse_torn_transactions();
        }
        if !has_early_arrivals {
            self.check_cluster(standby, Survival::Mirrored).await?;
        }
        self.applications.point_all(standby);
        faults.until_over().await;
        self.end_change_of_sides().await?;

        self.note("repair: the former source", "");
        self.network().heal();
        source.all().into_iter().filter(|_| !has_power).for_each(|node| source.start(node));
        self.delete_unmirrored_topic().await?;
        self.reverse().await
    }

    /// Whether the standby's last recovery point had all topics. A new topic belongs to it from the start.
    fn had_all_in_point(&self) -> bool {
        self.hosts(self.standby()).image().linked_topics().all(|(topic, linked)| {
            let known = self.copies_in_point.get(&*topic.name);
            known.map_or(&*topic.name == LATE.0 && !self.copies_in_point.is_empty(), |id| *id == linked.copy_id)
        })
    }

    /// Moves each application with some probability, at a random time in the next seconds.
    fn move_some_applications(&mut self) {
        let standby = self.standby();
        for index in 0..self.applications.count() {
            if self.chance.happens(0.5) {
                let (applications, sleep) = (self.applications.clone(), self.world.sleep(short_span(&mut self.chance)));
                let moving: BoxFuture<()> = Box::pin(async move {
                    sleep.await;
                    applications.point(index, standby);
                });
                self.world.env().spawn.task("moving application", moving);
            }
        }
    }

    /// Checks the cluster that has become the active one. Until the link is reversed, only that has the records.
    async fn end_change_of_sides(&mut self) -> Result<(), Failure> {
        self.active = self.standby();
        self.copies_in_point.clear();
        self.history.state().standby = None;
        self.check_applications().await?;

        self.history.state().change_survival(Survival::Mirrored, Survival::Acknowledged);
        self.applications.resume();
        Ok(())
    }

    async fn reverse(&mut self) -> Result<(), Failure> {
        let has_share_group = self.plan.has(Feature::ShareGroups);
        if has_share_group {
            self.acknowledge_all().await?;
        }

        let faults = self.begin_faults(&Site::BOTH);
        self.change(self.standby(), &format!("link reverse {LINK} --accept-unverified --yes")).await?;
        faults.until_over().await;
        self.history.state().lost_site = None;
        if has_share_group { self.check_share_group().await } else { Ok(()) }
    }

    async fn create_late_topic(&mut self) -> Result<(), Failure> {
        let exists = self.hosts(self.active).image().topics.by_name(LATE.0).is_some();
        if self.plan.has(Feature::LateTopic) && !exists && !self.copies_in_point.is_empty() {
            self.command(self.active, &self.topic_creation(LATE)).await?;
        }
        Ok(())
    }

    /// A topic that the standby has never heard of is lost in a failover, and the operator deletes what is left of it.
    async fn delete_unmirrored_topic(&mut self) -> Result<(), Failure> {
        let former_source = self.standby();
        self.operators[former_source as usize].until_healthy().await?;

        let has_topic = |site| self.hosts(site).image().topics.by_name(LATE.0).is_some();
        if has_topic(former_source) && !has_topic(self.active) {
            self.command(former_source, &format!("topic delete {} --if-exists --yes", LATE.0)).await?;
        }
        Ok(())
    }

    /// The source goes back to a snapshot of all its disks, and has written more than it has lost before the standby
    /// reaches it again. Its leader epochs and its producer ids repeat, so only its batches differ from the mirrored ones.
    async fn restore_source(&mut self) -> Result<(), Failure> {
        let (source, standby) = (self.hosts(self.active).clone(), self.standby());
        self.check_caught_up().await?;
        source.all().into_iter().for_each(|node| source.back_up(node, true));
        self.pause(1_000..3_000).await;
        self.check_caught_up().await?;
        self.pause_applications().await?;
        self.applications.stop();

        self.note("disaster: the source is restored from older disks", "");
        self.network().cut();
        self.history.forget_all();
        stop_nodes(&source, &source.all(), StopMethod::Kill).await;
        source.monitor.expect_rollback();
        for node in source.all() {
            source.change_disk(node, ReturnDisk::Copy(Backup::Running));
            source.start(node);
        }
        self.operators[self.active as usize].until_healthy().await?;
        self.applications = self.applications.another(&self.history);
        self.start_applications();
        self.applications.hurry(Duration::from_secs(8));
        self.pause(0..12_000).await;

        let faults = self.begin_faults(&[standby]);
        self.network().heal();
        faults.until_over().await;
        within!(self, WAIT_MAX, self.repair_stopped_topics().await)
            .map_err(|why| Failure::new("a mirror does not notice that its source has gone back", why))?;
        self.check_caught_up().await
    }

    /// Repairs each stopped topic, and succeeds once all mirrors equal their sources.
    async fn repair_stopped_topics(&mut self) -> Result<(), String> {
        let image = self.hosts(self.standby()).image();
        for (topic, linked) in image.linked_topics() {
            if matches!(linked.state, TopicState::Stopped(_)) {
                self.attempt(self.standby(), &format!("link repair {LINK} {} --yes", topic.name)).await?;
            }
        }

        self.pause_applications().await.map_err(|failure| failure.to_string())?;
        self.compare_clusters().await
    }
}
