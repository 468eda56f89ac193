//! `ottla topic restore` for a topic that still exists: it brings discarded records back to it, or to a copy of it.
use std::ops::Range;
use std::time::Duration;

use client::admin::configs::{self, Change, Resource, ResourceKind};
use client::admin::discards::{self, Cause, Discards, RestoredConfigs, Selection, TopicDiscards};
use client::admin::operation_progress::Progress;
use client::admin::{balancing, deleted_topics, groups};
use client::{ErrorKind, Session, inspect};
use env::Env;
use private_api::admin_messages::Operation;
use private_api::deleted_topics::{Omissions, TopicOperation};
use private_api::discards::DescribeDiscards;
use serde_json::{Value, json};

use super::restore::{Restore, start_restore};
use crate::command_error::Failure;
use crate::operation::{self, Waiter, settled};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, printable, time_span};

/// A warning names so many gaps.
const GAPS_MAX: usize = 5;
/// How often a command that waits asks whether its restore is still under way. Brokers learn of a new one much sooner.
const END_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// A partition and the first offsets that it lacks.
type MissingOffsets = (i32, Range<i64>);

pub(super) struct RecordRestore<'a> {
    pub args: &'a Restore,
    pub topic: &'a str,
    pub session: &'a Session,
    pub env: &'a Env,
}

impl RecordRestore<'_> {
    pub async fn run(&self, found: Discards, console: &mut Console) -> Result<(), Failure> {
        let Self { args, topic, .. } = *self;
        let Some((selection, name)) = &found.running else {
            if args.cancel {
                return Err(Failure::usage(format!("no restore of {topic} is under way")));
            }
            let Some((selection, planned)) = Box::pin(self.begin(&found, console)).await? else { return Ok(()) };
            return Box::pin(self.finish(args.name.as_deref(), selection, &planned, console)).await;
        };

        if args.cancel {
            if name.is_none() {
                console.warn_once(
                    "A partition may discard the records again, unless all its replicas have them.".to_owned(),
                );
            }
            if let Some(name) = name {
                console.warn_once(format!(
                    "What was copied stays for the delete delay, or until `ottla tier purge {name}`."
                ));
            }
            let action = format!("cancel the restore of {topic}");
            return args.plan.run_at_once(&self.end(), action, self.session, self.env, console).await.map(drop);
        }
        if args.name.is_some() && args.name != *name {
            let remedy = format!("`ottla topic restore {topic}` finishes it, and --cancel gives it up");
            return Err(Failure::usage(format!("another restore of {topic} has not ended")).remedy(remedy));
        }

        console.say(&format!("a restore of {topic} is under way, with the options that it began with"));
        if args.plan.dry_run { Ok(()) } else { Box::pin(self.resume(name.as_deref(), *selection, console)).await }
    }

    /// Finishes the restore that another command has begun. Of its plan it is known only that it had some discards.
    async fn resume(&self, name: Option<&str>, selection: Selection, console: &mut Console) -> Result<(), Failure> {
        let Self { topic, session, .. } = *self;
        console.warn_once(
            "Its plan is not stored. If it began near the end of the delete delay, compare the restored offsets with that plan."
                .to_owned(),
        );

        // A copy leaves its discards listed, and holds them beyond the delay.
        let current = discards::describe(session, Some(topic), Some(selection)).await?;
        let has_no_discards = current.require_all(session, topic).await.is_ok() && current.totals().is_empty();
        Box::pin(self.finish(name, selection, &Discards::default(), console)).await?;

        match name.filter(|_| has_no_discards) {
            Some(name) => Err(Failure::unfinished(format!(
                "the restore has ended, but {name} lacks planned offsets: the discarded records had expired when it began"
            ))),
            None => Ok(()),
        }
    }

    /// Shows the plan and asks. Returns the selection and the plan if the restore has begun.
    async fn begin(&self, found: &Discards, console: &mut Console) -> Result<Option<(Selection, Discards)>, Failure> {
        let Self { args, topic, session, env } = *self;
        if let Some(name) = &args.name {
            // Without the permission to describe the new topic, the command could not find its copy later.
            discards::of_existing(session, name).await?;
        }

        if args.since_ms(env.clock.wall_ms()).is_some_and(|since_ms| found.has_change_just_before(since_ms)) {
            console.warn_once(
                "Records were discarded just before the time of --since, or are dated too early. They may not return unless \
                 that time is two minutes earlier."
                    .to_owned(),
            );
        }

        let (selection, planned) = self.select(found).await?;
        if !args.discarded_only && found.totals().iter().any(|total| total.discarded.cause == Cause::Conflict) {
            console.warn_once(
                "Records that were discarded in a conflict return only with `--discarded-only --as NAME`.".to_owned(),
            );
        }

        let totals = planned.totals();
        let first = totals.iter().map(|total| &total.discarded).min_by_key(|it| it.cause.is_routine());
        let mut all = first.cloned();
        if let Some(all) = &mut all {
            totals.iter().for_each(|total| all.add(&total.discarded));
        }
        let restored = RestoredConfigs::plan(session, topic, all.as_ref(), &args.config).await?;

        let configs = args.name.as_ref().map(|_| restored.changes.clone()).unwrap_or_default();
        let begin =
            TopicOperation::RestoreRecords { topic: topic.to_owned(), name: args.name.clone(), configs, selection };
        let begin = Operation::Topic(begin);
        settled(env, || balancing::preview(session, &begin)).await??;
        self.set_configs(&restored, true).await?;

        let action = format!("restore {topic}{}", args.name.as_ref().map_or(String::new(), |it| format!(" as {it}")));
        self.print_plan(&action, &planned, &restored, console)?;
        self.check_gaps(&planned, args.name.is_some())?;
        if !args.plan.consents(&action, env, console).await? {
            return Ok(None);
        }

        self.set_configs(&restored, false).await?;

        if args.name.is_none() && restored.is_backed_up() {
            discards::await_backups(session, topic, planned.partitions.len()).await?;
        }
        if args.name.is_none() && (restored.is_backed_up() || planned.inner_gaps().next().is_some()) {
            Box::pin(discards::await_replicas(session, topic)).await?;
        }

        // The wrong retention has applied after the plan too, and may have made another gap.
        let current = self.plan_again(selection).await?;
        self.check_gaps(&current, args.name.is_some())?;
        let lost = planned.lost_since(&current);
        if !lost.is_empty() {
            let what =
                format!("the restore has not begun, since the bucket has just lost offsets {}", in_partitions(&lost));
            return Err(Failure::new(what).remedy("put their objects back, or repeat the command to restore the rest"));
        }
        operation::start(session, &begin, env).await.map(|()| Some((selection, planned)))
    }

    async fn plan_again(&self, selection: Selection) -> Result<Discards, Failure> {
        let Self { topic, session, .. } = *self;
        let deadline = self.env.clock.now() + session.timeout();
        loop {
            let current = discards::describe(session, Some(topic), Some(selection)).await?;
            match current.require_all(session, topic).await {
                Ok(()) => return Ok(current),
                Err(_) if session.backoff(deadline).await => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn check_gaps(&self, planned: &Discards, is_copy: bool) -> Result<(), Failure> {
        let lacks_name = !is_copy && planned.partitions.iter().any(|it| it.needs_new_name);
        let options = if lacks_name { "--force --as NAME" } else { "--force" };

        let mut risks = Vec::new();
        if lacks_name || planned.partitions.iter().any(|it| it.may_revive_keys) {
            risks.push("tombstones that were never uploaded may be gone, so deleted keys could return");
        }
        if planned.partitions.iter().any(|it| it.may_join_histories) {
            risks.push(
                "the leader may have changed within a gap or while the uploads were off, so after an unclean election or a \
                 rollback of the disks, records could return that the log had replaced",
            );
        }

        match lacks_name || !self.args.force && !risks.is_empty() {
            true => Err(Failure::usage(risks.join("; ")).remedy(format!("add {options} to accept that"))),
            false => Ok(()),
        }
    }

    /// Chooses the discards, and has the leaders check their restore.
    async fn select(&self, found: &Discards) -> Result<(Selection, Discards), Failure> {
        let Self { args, topic, session, env } = *self;
        found.require_all(session, topic).await?;

        let since_ms = args.since_ms(env.clock.wall_ms()).or(found.default_since_ms());
        let selection = Selection { since_ms: since_ms.unwrap_or(i64::MAX), is_discarded_only: args.discarded_only };
        let planned = discards::describe(session, Some(topic), Some(selection)).await?;
        planned.require_all(session, topic).await?;
        if planned.partitions.iter().any(|partition| !partition.discards.is_empty()) {
            return Ok((selection, planned));
        }
        Err(found.nothing_to_restore(topic).into())
    }

    /// A copy gets its configs from the controller, and leaves those of the topic alone.
    async fn set_configs(&self, restored: &RestoredConfigs, is_dry_run: bool) -> Result<(), Failure> {
        if self.args.name.is_some() || restored.changes.is_empty() {
            return Ok(());
        }
        let resource = Resource { kind: ResourceKind::Topic, name: self.topic.to_owned() };
        let changes =
            restored.changes.iter().map(|(key, value)| Change { key: key.clone(), value: Some(value.clone()) });
        Ok(configs::alter(self.session, &resource, &Vec::from_iter(changes), is_dry_run).await?)
    }

    fn print_plan(
        &self,
        action: &str,
        planned: &Discards,
        restored: &RestoredConfigs,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let (output, warnings) = (self.args.plan.output, self.warnings(planned, restored));
        let rows = discard_rows(&planned.totals(), output, self.env);
        if matches!(output, Output::Json) {
            let (configs, partitions) = (&restored.changes, &planned.partitions);
            let plan = json!({"action": action, "discards": rows, "configs": configs, "partitions": partitions, "warnings": warnings});
            console.print(&plan.to_string())?;
            return console.flush();
        }

        let offsets: i64 = planned.partitions.iter().map(|it| it.restored.end - it.restored.start).sum();
        let offsets = planned.inner_gaps().fold(offsets, |offsets, gap| offsets - (gap.end - gap.start));
        console.print(&format!("{action}: {} return", counted(offsets.max(0) as u64, "offset")))?;
        Table::of(DISCARD_COLUMNS, rows).with_sizes().print(output, console)?;
        restored
            .changes
            .iter()
            .try_for_each(|(key, value)| console.print(&printable(&format!("set {key}={value}"))))?;
        warnings.iter().try_for_each(|warning| console.print(&format!("warning: {warning}")))?;
        console.flush()
    }

    fn warnings(&self, planned: &Discards, restored: &RestoredConfigs) -> Vec<String> {
        let mut warnings = Vec::new();
        let gaps = planned.partitions.iter().flat_map(|it| it.gaps.iter().map(move |gap| (it.partition, gap)));
        let named = gaps
            .clone()
            .take(GAPS_MAX)
            .map(|(index, gap)| format!("{} to {} of partition {index}", gap.start, gap.end - 1));
        if let count @ 1.. = gaps.count() {
            let (ranges, named) = (counted(count as u64, "range"), Vec::from_iter(named).join(", "));
            warnings.push(format!("The bucket lacks {ranges} of offsets, which consumers will skip: {named}."));
            warnings.push("A transaction that had any of them may return in part.".to_owned());
        }

        if let Some(since_ms) = planned.partitions.iter().filter_map(|it| it.other_history_ms).min() {
            warnings.push(format!(
                "Records that were discarded later are of another history, and do not return. To get them too, run the \
                 command again with `--since={since_ms}` and another name."
            ));
        }

        let now_ms = self.env.clock.wall_ms();
        let age_ms = planned.partitions.iter().filter_map(|it| it.oldest_ms).min().map(|ms| now_ms.saturating_sub(ms));
        let size_bytes = planned.partitions.iter().map(|it| it.restored_bytes as i64).max();
        for (key, reached) in [("retention.ms", age_ms), ("retention.bytes", size_bytes)] {
            if let Some(limit) = restored.limit(key).filter(|limit| reached > Some(*limit)) {
                warnings.push(format!(
                    "By {key}={limit} the oldest records will expire again. `--config {key}=-1` keeps them."
                ));
            }
        }

        if self.args.name.is_some() && !self.args.discarded_only {
            warnings.push(
                "Each partition of the copy ends on its own. Stop the producers first if it must have all records, or each \
                 transaction in all its partitions."
                    .to_owned(),
            );
        }
        if restored.begins_compaction() {
            warnings.push("Compaction will remove the records that were written without a key.".to_owned());
        }
        warnings
    }

    /// Waits for the replicas, and ends the hold on the topic's log starts.
    async fn finish(
        &self,
        name: Option<&str>,
        selection: Selection,
        planned: &Discards,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let Self { topic, session, env, .. } = *self;
        let advice =
            format!("{topic} deletes no records until `ottla topic restore {topic}` has ended, or got --cancel");
        let mut waiter = Waiter::new(advice, session, env, console);
        tokio::select! { biased;
            waited = waiter.until_done(None, console, || self.progress(selection, name.is_some())) => waited?,
            () = Box::pin(self.until_ended_elsewhere()) => {
                let remedy = format!("`ottla topic describe {}` shows what has returned", name.unwrap_or(topic));
                let what = format!("another command has finished or cancelled the restore of {topic}");
                return Err(Failure::unfinished(what).remedy(remedy));
            }
        }

        let Some(name) = name else {
            let lost = Box::pin(self.lost_since(planned, selection, console)).await;
            let compared = Box::pin(self.compare_with_plan(topic, planned, &lost, console)).await;
            operation::start(session, &self.end(), env).await?;
            compared?;

            // A discard has the time at which its head was written, which may be long after the mistake.
            console.say(&format!(
                "restored {topic}; a group that has skipped these records goes back with `ottla group seek GROUP --topic {topic} \
                 --as-of TIME`, where TIME is before the mistake"
            ));
            return Ok(());
        };

        let copy = deleted_topics::find_copy(session, topic, name).await?;
        waiter.until_done(None, console, || deleted_topics::upload_progress(session, &copy.id)).await?;
        if !self.args.force {
            self.check_gaps(&self.plan_again(selection).await?, true)?;
        }
        let lost = Box::pin(self.lost_since(planned, selection, console)).await;

        waiter.until_done(None, console, || Box::pin(self.coordinator_progress())).await?;
        let restore = deleted_topics::restore_operation(&copy, name, &[], Omissions::default())?;
        start_restore(&restore, &mut waiter, session, env, console).await?;

        waiter.advice = format!("the restore goes on in the cluster; `ottla topic describe {name}` shows the leaders");
        waiter.until_done(None, console, || deleted_topics::restore_progress(session, name)).await?;
        Box::pin(self.compare_with_plan(name, planned, &lost, console)).await?;
        console.say(&format!("restored {name}"));
        Ok(())
    }

    /// Each coordinator copies its groups' offsets while the copy's id is reserved. So none may be away for all that time, or
    /// have metadata from before it.
    async fn coordinator_progress(&self) -> Result<Progress, client::Error> {
        let Self { topic, session, .. } = *self;
        let after_all_partitions = Some((topic.to_owned(), i32::MAX));
        let query = DescribeDiscards { topic: Some(topic.to_owned()), selection: None, after: after_all_partitions };

        let (mut is_running, mut behind) = (false, None);
        for (broker, response) in inspect::ask_all(session, &query).await? {
            match response {
                Ok(response) if response.running.is_some() => is_running = true,
                // A broker without a bucket refuses the query.
                Err(error) if error.kind == ErrorKind::InvalidArgument => {}
                _ => behind = Some(broker),
            }
        }

        if let Some(broker) = behind.filter(|_| is_running) {
            let reason =
                format!("Broker {broker} must learn of the restore, so that its groups get offsets in the copy.");
            return Ok(Progress::waiting(vec![reason]));
        }

        let listed = groups::list(session).await;
        Ok(listed.map_or_else(|error| Progress::waiting(vec![error.message]), |_| Progress::Done))
    }

    /// Returns once all brokers say that no restore of the topic is under way. Its replicas then report no progress.
    async fn until_ended_elsewhere(&self) {
        loop {
            self.env.clock.sleep_until(self.env.clock.now() + END_CHECK_INTERVAL).await;
            let found = discards::describe(self.session, Some(self.topic), None).await;
            if found.is_ok_and(|found| found.errors.is_empty() && found.running.is_none()) {
                return;
            }
        }
    }

    /// The planned offsets whose objects the store has lost during the restore.
    async fn lost_since(&self, planned: &Discards, selection: Selection, console: &mut Console) -> Vec<MissingOffsets> {
        if planned.partitions.is_empty() {
            return Vec::new();
        }

        let Self { topic, session, .. } = *self;
        let (current, completeness) = match discards::describe(session, Some(topic), Some(selection)).await {
            Ok(current) => {
                let completeness = current.require_all(session, topic).await;
                (current, completeness)
            }
            Err(error) => (Discards::default(), Err(error)),
        };

        if let Err(error) = completeness {
            console.warn_once(format!("The result cannot be compared with the plan: {error}"));
        }
        planned.lost_since(&current)
    }

    /// The leaders choose the discards again when the restore begins, and some may have expired or been lost by then.
    async fn compare_with_plan(
        &self,
        restored: &str,
        planned: &Discards,
        lost: &[MissingOffsets],
        console: &mut Console,
    ) -> Result<(), Failure> {
        let missing = planned.missing(self.session, restored).await.unwrap_or_else(|error| {
            console.warn_once(format!("The result cannot be compared with the plan: {error}"));
            Vec::new()
        });

        let what = if !missing.is_empty() {
            format!("{restored} lacks planned offsets {}", in_partitions(&missing))
        } else if !lost.is_empty() {
            format!("the bucket has lost objects meanwhile, so {restored} may lack offsets {}", in_partitions(lost))
        } else {
            return Ok(());
        };
        let failure = Failure::unfinished(format!("the restore has ended, but {what}"));
        Err(failure.remedy("`ottla topic restore` lists what the bucket still has"))
    }

    /// Compaction runs from the change of the configs until the restore begins, so it may still have ruled that out.
    async fn progress(&self, selection: Selection, is_copy: bool) -> Result<Progress, client::Error> {
        let Self { topic, session, .. } = *self;
        let progress = discards::restore_progress(session, topic, is_copy).await?;
        let is_held_up = matches!(&progress, Progress::Running { obstacles, .. } if !obstacles.is_empty());
        if is_copy || !is_held_up || !self.args.force {
            return Ok(progress);
        }

        let current = Box::pin(discards::describe(session, Some(topic), Some(selection))).await;
        Ok(match current.is_ok_and(|current| current.partitions.iter().any(|it| it.needs_new_name)) {
            true => Progress::Unfinished(format!(
                "compaction has removed tombstones after a gap, so {topic} cannot take its records back; give this restore up \
                 with --cancel, and then add --force --as NAME"
            )),
            false => progress,
        })
    }

    fn end(&self) -> Operation {
        Operation::Topic(TopicOperation::EndRestore { topic: self.topic.to_owned() })
    }
}

fn in_partitions(missing: &[MissingOffsets]) -> String {
    let named = missing.iter().take(GAPS_MAX);
    let named = named.map(|(index, gap)| format!("{} to {} of partition {index}", gap.start, gap.end - 1));
    format!("in {}: {}", counted(missing.len() as u64, "partition"), Vec::from_iter(named).join(", "))
}

pub(crate) const DISCARD_COLUMNS: &[&str] = &["STATE", "PARTITIONS", "OFFSETS", "SIZE=size_bytes", "AGE", "TIME_LEFT"];

/// The rows have the keys of those of deleted topics too, so that one table can list both.
pub(crate) fn discard_rows(totals: &[TopicDiscards], output: Output, env: &Env) -> Vec<Value> {
    let now_ms = env.clock.wall_ms();
    let span = |ms: i64| time_span(std::time::Duration::from_millis(ms.max(0) as u64));
    let row = |TopicDiscards { topic, partitions, discarded }: &TopicDiscards| {
        let mut row = json!({
            "topic": topic, "state": discarded.cause, "partitions": partitions, "offsets": discarded.offsets,
            "size_bytes": discarded.size_bytes, "discarded_ms": discarded.discarded_ms, "until_ms": discarded.until_ms,
        });
        if matches!(output, Output::Table) {
            let age = span(now_ms.saturating_sub(discarded.discarded_ms));
            row["note"] = json!(format!("{} left the log {age} ago.", counted(discarded.offsets as u64, "offset")));
            row["id"] = Value::Null;
            row["age"] = json!(age);
            row["time_left"] = json!(span(discarded.until_ms.saturating_sub(now_ms)));
        }
        row
    };
    totals.iter().map(row).collect()
}
