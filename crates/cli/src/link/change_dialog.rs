//! The steps that all changes of a link share: showing the plan, asking, sending the change, and waiting for its effect.
//! With `-o json` the text goes to stderr, and stdout gets one object when the command ends.
use std::time::Duration;

use client::admin::links::{self, changes};
use client::admin::operation_progress::Progress;
use client::{ErrorKind, Session};
use env::Env;
use private_api::links::{LinkChange, LinkStatus};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::LinkArgs;
use crate::command_error::Failure;
use crate::operation::{PlanArgs, Waiter, settled};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, printable, time_span, to_json};

/// A table shows this many rows. JSON has all.
const ROWS_MAX: usize = 50;

pub struct ChangeDialog<'a> {
    pub name: &'a str,
    pub args: &'a PlanArgs,
    pub env: &'a Env,
    pub console: &'a mut Console,
    notes: Vec<String>,
    warnings: Vec<String>,
    tables: Map<String, Value>,
    /// It is created for the first wait, since it handles Ctrl-C from then on.
    waiter: Option<Waiter>,
}

impl<'a> ChangeDialog<'a> {
    pub fn new(link: &'a LinkArgs, env: &'a Env, console: &'a mut Console) -> Self {
        let (notes, warnings, tables) = Default::default();
        ChangeDialog { name: &link.name, args: &link.plan, env, console, notes, warnings, tables, waiter: None }
    }

    /// Shows a sentence of the plan.
    pub fn note(&mut self, text: impl Into<String>) -> Result<(), Failure> {
        let text = text.into();
        self.show(&text)?;
        self.notes.push(text);
        Ok(())
    }

    pub fn warn(&mut self, warnings: impl IntoIterator<Item = String>) {
        for warning in warnings {
            self.console.warn_once(warning.clone());
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }

    /// Shows the first rows as a table. The JSON object has all of them as `key`.
    pub fn table(
        &mut self,
        key: &str,
        columns: &'static [&'static str],
        rows: &[impl Serialize],
    ) -> Result<(), Failure> {
        self.tables.insert(key.to_owned(), to_json(rows));
        if !rows.is_empty() {
            Table::of(columns, rows.iter().take(ROWS_MAX)).lines().iter().try_for_each(|line| self.show(line))?;
        }
        match rows.len().saturating_sub(ROWS_MAX) {
            0 => Ok(()),
            hidden => self.show(&format!("… and {hidden} more; see -o json")),
        }
    }

    fn show(&mut self, line: &str) -> Result<(), Failure> {
        if self.args.output == Output::Json {
            self.console.say(line);
            return Ok(());
        }
        // A closed pipe is no error elsewhere, but here the exit code 0 would say that the change is made.
        let printed = self.console.print(&printable(line)).and_then(|()| self.console.flush());
        printed.map_err(|failure| Failure::new(format!("{}, so the command has stopped", failure.what)))
    }

    /// Fails if the controller would refuse the change, and shows its warnings. Returns whether it has any.
    pub async fn preview(&mut self, session: &Session, change: &LinkChange) -> Result<bool, Failure> {
        let warnings = settled(self.env, || changes::preview(session, self.name, change)).await??.warnings;
        let has_warnings = !warnings.is_empty();
        self.warn(warnings);
        Ok(has_warnings)
    }

    /// Asks about the action, if `asks`. Returns whether to go on, which a dry run does not.
    pub async fn approve(&mut self, action: &str, asks: bool) -> Result<bool, Failure> {
        if !asks && !self.args.dry_run {
            return Ok(true);
        }
        self.args.consents(action, self.env, self.console).await
    }

    /// Makes the change. Returns whether all brokers have confirmed that they have applied it.
    pub async fn make(&mut self, session: &Session, change: &LinkChange) -> Result<bool, Failure> {
        let accepted = settled(self.env, || changes::run(session, self.name, change)).await??;
        self.warn(accepted.warnings);
        Ok(changes::await_propagation(session, self.name, change).await)
    }

    /// Waits for the end of an operation that the link's coordinator carries out.
    pub async fn wait(
        &mut self,
        session: &Session,
        operation: &str,
        time_max: Duration,
        is_done: impl Fn(&LinkStatus) -> bool,
    ) -> Result<(), Failure> {
        let advice = format!("{operation} goes on in the cluster; `ottla link status {}` shows it", self.name);
        let waiter = self.waiter.get_or_insert_with(|| Waiter::new(String::new(), session, self.env, self.console));
        waiter.advice = advice;

        let progress = |status: LinkStatus| match is_done(&status) {
            true => Progress::Done,
            false => Progress::waiting(status.problems),
        };
        let late = format!("{operation} has not ended");
        wait_for_link(waiter, session, self.name, time_max, &late, self.console, progress).await
    }

    pub fn end(mut self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        if self.args.output == Output::Json {
            let error =
                outcome.as_ref().err().map(|failure| json!({"message": failure.what, "remedy": failure.remedy}));
            let fields = [
                ("link", json!(self.name)),
                ("is_dry_run", json!(self.args.dry_run)),
                ("notes", json!(self.notes)),
                ("warnings", json!(self.warnings)),
                ("error", json!(error)),
            ];
            self.tables.extend(fields.map(|(key, value)| (key.to_owned(), value)));
            let printed = self.console.print(&Value::Object(self.tables).to_string());
            return outcome.and(printed);
        }
        outcome
    }
}

/// Reads the link's status until `progress` ends the wait. After `time_max` it fails with `late` and the obstacles.
pub async fn wait_for_link(
    waiter: &mut Waiter,
    session: &Session,
    name: &str,
    time_max: Duration,
    late: &str,
    console: &mut Console,
    progress: impl Fn(LinkStatus) -> Progress,
) -> Result<(), Failure> {
    let clock = &session.client().env().clock;
    let deadline = clock.now() + time_max;
    let give_up = |obstacles: Vec<String>| {
        let lines: Vec<String> =
            [format!("{late} after {}", time_span(time_max))].into_iter().chain(obstacles).collect();
        Ok(Progress::Unfinished(lines.join("\n  ")))
    };

    let observe = || async {
        let observed = links::find(session, name).await.map(&progress);
        match observed {
            Ok(Progress::Running { obstacles, .. }) if clock.now() >= deadline => give_up(obstacles),
            Err(error) if error.kind == ErrorKind::Unreachable && clock.now() >= deadline => {
                give_up(vec![error.message])
            }
            observed => observed,
        }
    };
    let outcome = waiter.until_done(None, console, observe).await;
    outcome.map_err(|failure| if failure.remedy.is_some() { failure } else { failure.remedy(&waiter.advice) })
}
