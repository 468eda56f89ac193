//! Makes the mistakes of an incident, and undoes them or lets the delete delay pass.
use std::collections::BTreeSet;
use std::time::Duration;

use env::Instant;

use super::plan::{Incident, Kind, Mistake, Sequel};
use super::reader::read_log;
use super::restore_command::{Outcome, RestoreCommand};
use super::{DELETE_DELAY, NOT_RESTORED, Run};
use crate::operator::tiering::Scenario;
use crate::operator::tiering::user::{EARLIEST, LATEST};
use crate::operator::write_history::MISHANDLED;
use crate::operator::{Failure, HEALTHY_MAX, Operator, within};

const RAISED_DELAY: Duration = Duration::from_secs(3_600);
const WRONG_RETENTION: &str = "retention.ms=2000";
/// A late restore has this much of the delay left for each command that it needs.
const COMMAND_TIME: Duration = Duration::from_secs(6);

/// What the operator knows while the mistakes of an incident are undone.
struct Recovery {
    /// The end of the first mistake's delay.
    deadline: Instant,
    is_late: bool,
    /// Where the logs must end at least, if they may have lost their ends. The clients are stopped then.
    ends_min: Option<[i64; 2]>,
    /// Whether the topic has lost its logs while it was not uploaded, and so begins again at offset 0.
    has_other_history: bool,
    follows_claim: bool,
    /// How many conflicts had discarded records before this incident.
    earlier_conflicts: usize,
}

impl Run {
    pub(super) async fn run_incident(&mut self, Incident { mistakes, sequel }: &Incident) -> Result<(), Failure> {
        let earlier_conflicts = self.watch.conflict_count();
        match sequel {
            Sequel::LostRegion => Box::pin(self.lose_region()).await?,
            Sequel::NoRestore => return Box::pin(self.let_delay_pass(mistakes)).await,
            _ => Box::pin(self.make_and_undo(mistakes, *sequel)).await?,
        }
        Box::pin(self.check_topic()).await?;
        if self.watch.conflict_count() > earlier_conflicts {
            self.recovered_at = Some(self.scenario.operator.world.now());
        }

        self.correct_configs().await?;
        self.set_delete_delay(DELETE_DELAY).await
    }

    async fn make_and_undo(&mut self, mistakes: &[Mistake], sequel: Sequel) -> Result<(), Failure> {
        let world = self.scenario.operator.world.clone();
        let is_early = matches!(sequel, Sequel::EarlyRestore | Sequel::Claim);
        let earlier_conflicts = self.watch.conflict_count();
        if sequel == Sequel::Claim {
            self.lose_ownership().await?;
        }
        let has_absent_broker = is_early && self.draw_absent_broker().await;
        let mut deadline = world.now() + DELETE_DELAY;

        self.draw_store_errors();
        for mistake in mistakes {
            self.make(*mistake).await?;
            if is_early {
                self.set_delete_delay(RAISED_DELAY).await?;
                deadline = Instant::NEVER;
            }
            if is_early && !has_absent_broker && self.scenario.operator.chance.happens(0.3) {
                Box::pin(self.disturb()).await?;
            }
            self.scenario.operator.pause(200..9_000).await;
        }
        if sequel == Sequel::Claim {
            self.command("ottla tier claim --yes").await?;
            self.scenario.until_new_tokens(1).await?;
        }

        let is_deleted = mistakes.contains(&Mistake::Deletion);
        let has_lost_disks = sequel == Sequel::LostDisks;
        let has_other_history = mistakes.contains(&Mistake::SwitchOff) && (is_deleted || has_lost_disks);
        let (is_late, follows_claim) = (sequel == Sequel::LateRestore, sequel == Sequel::Claim);
        let mut recovery =
            Recovery { deadline, is_late, ends_min: None, has_other_history, follows_claim, earlier_conflicts };

        // A topic that is not uploaded loses its groups' offsets at its deletion, as in Kafka.
        self.committed_offset.take_if(|_| is_deleted && has_other_history);
        if has_lost_disks {
            Box::pin(self.lose_disks()).await?;
            self.set_delete_delay(RAISED_DELAY).await?;
        }
        if has_lost_disks || has_other_history {
            recovery.ends_min = Some(self.uploaded_ends());
        }

        let has_discards = mistakes[0] != Mistake::Deletion;
        if recovery.is_late {
            self.scenario.bucket.store.heal();
            let commands = u32::from(is_deleted) + u32::from(has_discards);
            world.sleep((deadline - world.now()).saturating_sub(COMMAND_TIME * commands)).await;
        }
        if is_deleted {
            Box::pin(self.restore_deleted(&mut recovery, has_discards)).await?;
        }
        if has_discards {
            Box::pin(self.restore_records(&mut recovery)).await?;
        }

        for place in self.places() {
            let count = self.expected.excuse_unsaved(place, self.watch.take_highest_start(place));
            self.scenario.operator.event_log.count("records deleted before their upload", count);
        }
        match recovery.ends_min {
            Some(ends_min) => self.continue_after(ends_min).await,
            None => Ok(()),
        }
    }

    async fn make(&mut self, mistake: Mistake) -> Result<(), Failure> {
        let topic = self.topic();
        let [first, _] = self.places();
        self.scenario.operator.note(format!("mistake: {mistake:?}"), "");

        // A topic that is only compacted has no retention, and refuses a trim.
        let image = self.scenario.operator.hosts.image();
        let deletes = image.effective_config(topic, &image.effective_defaults()).cleanup.delete;
        if !deletes && ![Mistake::SwitchOff, Mistake::Deletion].contains(&mistake) {
            self.scenario.configure(first, "cleanup.policy=compact,delete").await?;
        }

        let is_variant = self.scenario.operator.chance.happens(0.3);
        let ends_backup = is_variant && mistake == Mistake::SwitchOff && self.scenario.operator.chance.happens(0.5);
        let configs = match (mistake, self.kind) {
            (Mistake::SwitchOff, Kind::Compacted) if ends_backup => "ottla.backup=false",
            (Mistake::TopicRetention, _) if is_variant => "retention.bytes=3000",
            (Mistake::TopicRetention, _) => WRONG_RETENTION,
            (Mistake::SwitchOff, Kind::Tiered) => "remote.storage.enable=false remote.log.delete.on.disable=true",
            (Mistake::SwitchOff, Kind::Compacted) if is_variant => "cleanup.policy=delete",
            (Mistake::SwitchOff, Kind::Compacted) => &format!("cleanup.policy=delete {WRONG_RETENTION}"),
            (Mistake::BrokerRetention, _) => {
                return self.command(&format!("ottla config set broker default log.{WRONG_RETENTION} --yes")).await;
            }
            (Mistake::Trim, _) => {
                let end = self.offsets(LATEST).await?.into_iter().min().unwrap_or(0) as u64;
                let offset = self.scenario.operator.chance.in_range(end / 2..end + 1);
                let to = if is_variant { "end".to_owned() } else { offset.to_string() };
                return self.command(&format!("ottla topic trim {topic} --to {to} --yes")).await;
            }
            (Mistake::Deletion, _) => return self.delete_under_load().await,
        };
        self.scenario.configure(first, configs).await
    }

    async fn delete_under_load(&mut self) -> Result<(), Failure> {
        let [stable_end, _] = self.offsets(LATEST).await?;
        self.delete(self.topic()).await?;
        self.scenario.operator.pause(0..1_000).await;
        self.scenario.workloads.kill().await;

        // A transaction that was open is aborted in this topic if faults keep its commit from all replicas.
        if !self.is_calm {
            self.scenario.user.model.allow_aborts(self.places()[0], stable_end..i64::MAX);
        }
        Ok(())
    }

    pub(super) async fn delete(&mut self, topic: &str) -> Result<(), Failure> {
        let Scenario { operator, user, .. } = &mut self.scenario;
        within!(operator, HEALTHY_MAX, user.delete_topic(topic).await)
            .map_err(|why| operator.failure("a command fails", &why))
    }

    async fn restore_deleted(&mut self, recovery: &mut Recovery, has_discards: bool) -> Result<(), Failure> {
        let chance = &mut self.scenario.operator.chance;
        let is_renamed = chance.happens(0.4);
        let skips_tail = chance.happens(0.2);
        let ends = self.places().map(|place| self.scenario.user.model.end(place));
        recovery.ends_min.get_or_insert(if skips_tail { self.uploaded_ends() } else { ends });

        let name = MISHANDLED[self.renames + usize::from(is_renamed)];
        let mut command = self.restore_command(Some(name), if skips_tail { " --skip-tail" } else { "" }, recovery);
        match recovery.is_late && has_discards {
            // The second command must begin in time too.
            true => command.run().await?,
            false => self.run_disturbed(&mut command, recovery).await?,
        };
        if is_renamed {
            self.rename();
        }
        Ok(())
    }

    async fn restore_records(&mut self, recovery: &mut Recovery) -> Result<(), Failure> {
        let next_name = MISHANDLED[self.renames + 1];
        let name = self.scenario.operator.chance.happens(0.35).then_some(next_name);
        let stable_ends = self.offsets(LATEST).await?;
        if name.is_some() {
            self.watch.protect_until(recovery.deadline);
        }

        let mut command = self.restore_command(name, "", recovery);
        let mut outcome = self.run_disturbed(&mut command, recovery).await?;
        if outcome == Outcome::NothingToRestore {
            // The mistake may take effect until its config is corrected.
            self.correct_configs().await?;
            self.scenario.operator.pause(3_000..4_000).await;
            outcome = command.run().await?;
        }

        let is_other_history = outcome == Outcome::OtherHistory && recovery.has_other_history;
        if is_other_history || outcome == Outcome::NeedsNewName {
            self.watch.protect_until(recovery.deadline);
            self.committed_offset.take_if(|_| is_other_history);
            if is_other_history {
                self.check_whole_partitions(recovery).await?;
            }
            let option = if is_other_history { " --discarded-only" } else { "" };
            command = self.restore_command(Some(next_name), option, recovery);
            outcome = self.run_disturbed(&mut command, recovery).await?;
        }

        // A conflict ends without `ottla tier resolve` if the log start passes the backup. Then the restore only warns.
        let has_new_conflict = command.has_conflict_warning && self.watch.conflict_count() > recovery.earlier_conflicts;
        if outcome == Outcome::Restored && command.expects_conflict && has_new_conflict {
            match command.new_topic {
                Some(copy) => Box::pin(self.give_up_copy(copy)).await?,
                None if command.is_forced() => self.excuse_tombstones(),
                None => {}
            }
            outcome = Outcome::Conflict;
        }

        self.scenario.operator.note(format!("outcome: {outcome:?}"), "");
        if outcome == Outcome::Conflict {
            self.correct_configs().await?;
            if command.new_topic.is_none() {
                // Until then the mistake may have discarded more records, which have lost no conflict.
                self.scenario.operator.pause(3_000..4_000).await;
                command.run().await?;
            }
            return Box::pin(self.recover_from_conflict(recovery.earlier_conflicts)).await;
        }
        if outcome == Outcome::OtherHistory {
            return Err(self.scenario.operator.failure(NOT_RESTORED, "the command says that the histories differ"));
        }
        if outcome == Outcome::Restored && command.new_topic.is_some() {
            self.scenario.workloads.kill().await;
            recovery.ends_min.get_or_insert(stable_ends);
            self.delete(self.topic()).await?;
            self.rename();
        }
        if command.is_forced() {
            self.excuse_tombstones();
        }
        Ok(())
    }

    fn excuse_tombstones(&self) {
        self.places().into_iter().for_each(|place| self.expected.excuse_tombstones(place));
    }

    /// A partition whose leader had not ended its uploads has returned whole, so it has nothing for a topic of discards.
    async fn check_whole_partitions(&mut self, recovery: &mut Recovery) -> Result<(), Failure> {
        for (place, end_min) in self.places().into_iter().zip(recovery.ends_min.iter_mut().flatten()) {
            let Scenario { operator, user, .. } = &mut self.scenario;

            // This waits for the marker of a transaction that the restore has cut.
            let log = within!(operator, HEALTHY_MAX, read_log(user, place, false).await)
                .map_err(|why| operator.failure(NOT_RESTORED, &format!("{place}: {why}")))?;

            if log.end >= *end_min {
                let found = BTreeSet::from_iter(log.records());
                let required = self.expected.required(place, i64::MAX, user.client.wall_ms());
                if let Some((offset, _)) = required.difference(&found).find(|it| (log.start..*end_min).contains(&it.0))
                {
                    return Err(operator.failure(NOT_RESTORED, &format!("{place}: the log lacks offset {offset}")));
                }
                *end_min = log.start.min(*end_min);
            }
        }
        Ok(())
    }

    fn restore_command(
        &mut self,
        new_topic: Option<&'static str>,
        option: &str,
        recovery: &Recovery,
    ) -> RestoreCommand {
        let topic = self.topic();
        let name = new_topic.filter(|name| *name != topic).map_or(String::new(), |name| format!(" --as {name}"));
        let line = format!("ottla topic restore {topic}{name}{option} --yes");

        let mut user = self.scenario.user.another();
        let interruptions = if self.is_calm || recovery.is_late { 0 } else { user.chance.in_range(0..3) };
        RestoreCommand {
            user,
            line,
            new_topic,
            interruptions,
            expects_conflict: recovery.follows_claim && self.kind == Kind::Compacted,
            has_conflict_warning: false,
        }
    }

    /// A late restore is disturbed only once it has begun, and then outlasts the delay.
    async fn run_disturbed(&mut self, command: &mut RestoreCommand, recovery: &Recovery) -> Result<Outcome, Failure> {
        let new_topic = command.new_topic;
        let has_begun = |operator: &Operator| {
            let image = operator.hosts.image();
            image.operations.restoring_topics().next().is_some()
                || new_topic.is_some_and(|name| image.topics.by_name(name).is_some())
        };
        let disturbances = async {
            if recovery.is_late && self.scenario.operator.until("", COMMAND_TIME / 3, has_begun).await.is_err() {
                return Ok(());
            }
            Box::pin(self.disturb_restore()).await
        };
        tokio::try_join!(command.run(), disturbances).map(|(outcome, ())| outcome)
    }

    fn uploaded_ends(&self) -> [i64; 2] {
        self.places().map(|place| self.expected.uploaded_end(place))
    }

    fn rename(&mut self) {
        let before = self.places();
        self.renames += 1;
        self.scenario.operator.note("reached: a topic returns under a new name", self.topic());
        before.into_iter().zip(self.places()).for_each(|(from, to)| self.scenario.user.model.copy(from, to));
    }

    /// Lets the topic follow the brokers' retention again, as the next mistake may need.
    async fn correct_configs(&mut self) -> Result<(), Failure> {
        let retention_ms = self.expected.retention_ms;
        self.command(&format!("ottla config set broker default log.retention.ms={retention_ms} --yes")).await?;
        self.command(&format!("ottla config unset topic {} retention.ms retention.bytes --yes", self.topic())).await?;

        let configs = match self.kind {
            Kind::Tiered => "remote.storage.enable=true remote.log.delete.on.disable=false",
            Kind::Compacted => "cleanup.policy=compact ottla.backup=true",
        };
        self.scenario.configure(self.places()[0], configs).await
    }

    async fn let_delay_pass(&mut self, mistakes: &[Mistake]) -> Result<(), Failure> {
        let objects = self.places().map(|place| self.watch.objects(place));
        self.watch.protect_until(self.scenario.operator.world.now() + DELETE_DELAY);
        for mistake in mistakes {
            self.make(*mistake).await?;
            self.scenario.operator.pause(200..6_000).await;
        }
        self.scenario.pause_clients().await?;
        Box::pin(self.disturb()).await?;

        let takes_all = mistakes.iter().any(|mistake| [Mistake::SwitchOff, Mistake::Deletion].contains(mistake));
        let starts = if takes_all { [i64::MAX; 2] } else { self.offsets(EARLIEST).await? };
        let mut discarded = Vec::new();
        for (objects, start) in objects.iter().zip(starts) {
            discarded.extend(objects.iter().filter(|(_, it)| it.is_live && it.offsets.end <= start).map(|it| it.0));
        }

        let Scenario { operator, bucket, .. } = &self.scenario;
        operator.event_log.count("objects that must go after the delay", discarded.len() as u64);

        // A write whose outcome was unknown may arrive after the deletion. It leaves an orphan, which is the sweep's task.
        let mut remaining = || {
            discarded.retain(|path| bucket.store.object(path).is_some());
            discarded.first().map(|path| (*path).clone())
        };
        within!(operator, DELETE_DELAY * 2, remaining().map_or(Ok(()), Err))
            .map_err(|path| operator.failure("a discarded object remains", &path))
    }
}
