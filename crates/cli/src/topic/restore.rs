//! `ottla topic restore` lists what the bucket can bring back, or restores one topic and waits until it is served.
use std::time::Duration;

use clap::Args;
use client::Session;
use client::admin::balancing::{self, Verdict};
use client::admin::deleted_topics::{self, DeletedState, DeletedTopic, Omissions};
use client::admin::discards::{self, Discards};
use client::admin::operation_progress::Progress;
use client::offset_lookup::OffsetSpec;
use env::Env;
use env::sync::Mutex;
use private_api::admin_messages::Operation;
use private_api::deleted_topics::STILL_READING;
use serde_json::{Value, json};

use super::restore_records::{RecordRestore, discard_rows};
use crate::command_error::Failure;
use crate::offset_syntax::{parse_time, time_ms};
use crate::operation::{PlanArgs, Waiter, settled};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, printable, size, time_span, to_json};

/// The options that apply only to a deleted topic.
const OF_DELETED: [&str; 3] = ["id", "skip_tail", "stop_at_gap"];

#[derive(Args, Debug)]
pub struct Restore {
    /// Topic to restore [default: list what can be restored, and until when]
    topic: Option<String>,

    /// Restore it under this name
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    pub(super) name: Option<String>,

    /// The id of a stray topic, or of one of several deleted topics with this name
    #[arg(long, requires = "topic", allow_hyphen_values = true)]
    id: Option<String>,

    /// Topic configuration in the place of the earlier one; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = crate::config::pair, requires = "topic")]
    pub(super) config: Vec<(String, String)>,

    /// Do not wait for the upload of a deleted topic's last records, and give them up
    #[arg(long, requires = "topic")]
    skip_tail: bool,

    /// End each partition of a deleted topic before its first missing object, and abort the transactions that are cut there
    #[arg(long, requires = "topic")]
    stop_at_gap: bool,

    /// Of a topic that exists, restore what was discarded since this time, such as -2h or 2026-11-26T10:00Z [default: since the first change that can be undone]
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true, requires = "topic", conflicts_with_all = OF_DELETED)]
    since: Option<OffsetSpec>,

    /// Give the new topic only the discarded records, such as those that have lost a conflict
    #[arg(long, requires = "name", conflicts_with_all = OF_DELETED)]
    pub(super) discarded_only: bool,

    /// Restore the records even if deleted keys or replaced records may return
    #[arg(long, requires = "topic", conflicts_with_all = OF_DELETED)]
    pub(super) force: bool,

    /// Give up a restore of discarded records that has not ended
    #[arg(long, requires = "topic", conflicts_with_all = OF_DELETED)]
    pub(super) cancel: bool,

    #[command(flatten)]
    pub(super) plan: PlanArgs,
}

impl Restore {
    pub(super) async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(&env, console)?;
        let Some(topic) = &self.topic else { return self.list(&session, &env, console).await };

        let is_of_deleted = self.id.is_some() || self.skip_tail || self.stop_at_gap;
        let mut existing = if is_of_deleted { None } else { discards::of_existing(&session, topic).await? };
        let is_of_records = self.since.is_some() || self.discarded_only || self.force || self.cancel;
        let records = RecordRestore { args: &self, topic, session: &session, env: &env };
        let has_change = |found: &Discards| found.totals().iter().any(|total| !total.discarded.cause.is_routine());
        if let Some(found) = existing.take_if(|it| is_of_records || it.running.is_some() || has_change(it)) {
            if let Ok(Some(deleted)) = deleted_topics::find(&session, topic, None).await {
                console.warn_once(format!(
                    "This restores the existing {topic}. `--id {}` chooses the deleted one.",
                    deleted.id
                ));
            }
            return Box::pin(records.run(found, console)).await;
        }

        // An application may have created the name of a deleted topic again.
        match (deleted_topics::find(&session, topic, self.id.as_deref()).await?, existing) {
            (Some(_), _) if is_of_records => Err(Failure::usage(format!("{topic} is deleted"))
                .remedy("restore it first, without --since, --discarded-only, --force and --cancel")),
            (Some(deleted), _) => Box::pin(self.restore_deleted(&deleted, &session, &env, console)).await,
            (None, Some(found)) => Box::pin(records.run(found, console)).await,
            (None, None) => Err(deleted_topics::not_found(topic).into()),
        }
    }

    pub(super) fn since_ms(&self, now_ms: i64) -> Option<i64> {
        time_ms(self.since?, now_ms)
    }

    async fn list(&self, session: &Session, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let listed = deleted_topics::list(session).await?;
        listed.obstacle.into_iter().for_each(|obstacle| console.warn_once(obstacle));
        if listed.is_truncated {
            console.warn_once("There are more topics. `ottla topic restore TOPIC --dry-run` finds each.".to_owned());
        }

        let (totals, errors) = discards::undoable(session).await?;
        errors.iter().for_each(|error| console.warn_once(error.to_string()));
        let discarded = discard_rows(&totals, self.plan.output, env);
        if matches!(self.plan.output, Output::Json) {
            return console.print(&Value::from_iter(listed.topics.iter().map(to_json).chain(discarded)).to_string());
        }

        let time_left =
            |ms: i64| time_span(Duration::from_millis(ms.saturating_sub(env.clock.wall_ms()).max(0) as u64));
        let deleted = listed.topics.iter().map(|topic| {
            let mut row = to_json(topic);
            row["time_left"] = json!(topic.until_ms.map(time_left));
            row
        });
        const COLUMNS: &[&str] = &["TOPIC", "ID", "STATE", "PARTITIONS", "SIZE=size_bytes", "TIME_LEFT", "NOTE"];
        Table::of(COLUMNS, deleted.chain(discarded)).with_sizes().print(self.plan.output, console)
    }

    async fn restore_deleted(
        &self,
        deleted: &DeletedTopic,
        session: &Session,
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let name = self.name.as_ref().unwrap_or(&deleted.topic);
        let omissions = Omissions { skips_tail: self.skip_tail, stops_at_gap: self.stop_at_gap };
        let operation = deleted_topics::restore_operation(deleted, name, &self.config, omissions)?;
        let action =
            format!("restore {}{}", deleted.topic, self.name.as_ref().map_or(String::new(), |it| format!(" as {it}")));
        let mut plan = TopicPlan { action, deleted, operation: &operation, warnings: Vec::new() };
        if *name != deleted.topic {
            plan.warnings.push(format!(
                "The topic keeps its id, so a Java producer that has written to {} may stall for minutes if it turns to {name}. \
                 Restart it first.",
                deleted.topic
            ));
        }
        if !plan.approve(&self.plan, session, env, console).await? {
            return Ok(());
        }

        let advice = "nothing was changed; --skip-tail restores the topic without its last records";
        let mut waiter = Waiter::new(advice.to_owned(), session, env, console);
        if !self.skip_tail || deleted.state == DeletedState::Copying {
            waiter.until_done(None, console, || deleted_topics::upload_progress(session, &deleted.id)).await?;
        }

        // The plan was made without the tail.
        let mut warnings = start_restore(&operation, &mut waiter, session, env, console).await?;
        warnings.retain(|warning| !plan.warnings.contains(warning));
        warnings.iter().for_each(|warning| console.warn_once(printable(warning)));

        waiter.advice = format!("the restore goes on in the cluster; `ottla topic describe {name}` shows the leaders");
        waiter.until_done(None, console, || deleted_topics::restore_progress(session, name)).await?;
        console.say(&format!("restored {name}"));
        Ok(())
    }
}

/// Starts the restore of a deleted topic or of a copy once the controller has read its objects, and returns its warnings.
pub(super) async fn start_restore(
    operation: &Operation,
    waiter: &mut Waiter,
    session: &Session,
    env: &Env,
    console: &mut Console,
) -> Result<Vec<String>, Failure> {
    let last_verdict = Mutex::new(None);
    let start = || async {
        let verdict = settled(env, || balancing::run(session, operation)).await?;
        let waits = is_still_reading(&verdict);
        *last_verdict.lock() = Some(verdict);
        Ok(if waits { Progress::waiting(vec![STILL_READING.to_owned()]) } else { Progress::Done })
    };

    "the same command goes on with the restore".clone_into(&mut waiter.advice);
    waiter.until_done(None, console, start).await?;
    Ok(last_verdict.lock().take().transpose()?.unwrap_or_default().warnings)
}

/// The controller's read ends with its result or with the store's timeout, so a command may wait for it.
fn is_still_reading(verdict: &Verdict) -> bool {
    verdict.as_ref().is_err_and(|refusal| refusal.reasons == [STILL_READING])
}

/// The restore or the purge of a deleted topic.
pub(crate) struct TopicPlan<'a> {
    pub action: String,
    pub deleted: &'a DeletedTopic,
    pub operation: &'a Operation,
    pub warnings: Vec<String>,
}

impl TopicPlan<'_> {
    /// Prints the plan with the controller's warnings, and asks. Returns whether to go on, which a dry run does not.
    pub async fn approve(
        &mut self,
        args: &PlanArgs,
        session: &Session,
        env: &Env,
        console: &mut Console,
    ) -> Result<bool, Failure> {
        let Self { action, deleted, operation, warnings } = self;
        let verdict = loop {
            match settled(env, || balancing::preview(session, operation)).await? {
                verdict if is_still_reading(&verdict) => console.warn_once(STILL_READING.to_owned()),
                verdict => break verdict,
            }
        };
        match &verdict {
            Ok(preview) => warnings.extend_from_slice(&preview.warnings),
            Err(_) => warnings.clear(),
        }

        let lines = if matches!(args.output, Output::Json) {
            let mut plan = to_json(*deleted);
            plan["action"] = json!(action);
            plan["warnings"] = json!(warnings);
            plan["refusals"] = json!(verdict.as_ref().err().map_or(&[][..], |refusal| &refusal.reasons));
            vec![plan.to_string()]
        } else {
            let partitions = counted(deleted.partitions as u64, "partition");
            let stored = deleted.size_bytes.map_or(String::new(), |bytes| format!(", {} in the bucket", size(bytes)));
            let tail =
                if deleted.state == DeletedState::UploadingTail { ", and a tail that is being uploaded" } else { "" };
            let summary = format!("{action}: id {}, {partitions}{stored}{tail}", deleted.id);
            let warnings = warnings.iter().map(|warning| format!("warning: {warning}"));
            [summary].into_iter().chain(warnings).map(|line| printable(&line)).collect()
        };
        let printed = lines.iter().try_for_each(|line| console.print(line)).and_then(|()| console.flush());
        verdict?;
        // A closed pipe is no error elsewhere, but here the exit code 0 would say that the operation is done.
        printed.map_err(|failure| Failure::new(format!("{}, so nothing was changed", failure.what)))?;
        args.consents(action, env, console).await
    }
}
