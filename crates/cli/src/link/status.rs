//! `ottla link status` lists the links, or shows one with its topics, and waits until that one has caught up.
use std::time::Duration;

use clap::Args;
use client::admin::links;
use client::admin::operation_progress::Progress;
use env::Env;
use private_api::links::{LinkStatus, Phase, TopicState, TopicStatus};
use serde_json::{Value, json};

use super::change_dialog::wait_for_link;
use super::{settings_args, some_names};
use crate::command_error::Failure;
use crate::connection_args::{ConnectionArgs, duration};
use crate::operation::Waiter;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, printable, time_span, to_json};

#[derive(Args, Debug)]
pub struct Status {
    /// Link to show with its topics [default: a list of all links]
    #[arg(value_parser = super::link_name)]
    name: Option<String>,

    /// First wait this long at most, until every topic is a mirror inside a new recovery point
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "name")]
    wait: Option<Duration>,

    /// Output format: tables, or JSON with an object for each link
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Status {
    pub(super) async fn run(&self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(env, console)?;
        let Some(name) = &self.name else {
            let statuses = links::describe(&session, None).await?;
            return match self.output {
                Output::Json => console.print(&to_json(statuses).to_string()),
                Output::Table => print_links(&statuses, console),
            };
        };

        if let Some(time_max) = self.wait {
            let mut waiter = Waiter::new(format!("`ottla link status {name}` shows more"), &session, env, console);
            let started_at = env.clock.now();
            let progress = |status| catching_up(status, env.clock.now().since(started_at));
            let late = format!("the link {name} has not caught up");
            wait_for_link(&mut waiter, &session, name, time_max, &late, console, progress).await?;
        }

        let status = links::find(&session, name).await?;
        match self.output {
            Output::Json => console.print(&to_json(status).to_string()),
            Output::Table => print_link(&status, console),
        }
    }
}

/// Only a recovery point that is younger than the wait counts, since it has all that was written before the command.
fn catching_up(status: LinkStatus, waited: Duration) -> Progress {
    let name = &status.name;
    if !status.link.is_fetching() {
        return Progress::Unfinished(format!("the link {name} does not fetch, since it is `{}`", state(&status)));
    }
    if let Some((topic, reason)) = status.topics.iter().find_map(|topic| match &topic.linked.state {
        TopicState::Stopped(reason) => Some((&topic.name, &reason.text)),
        _ => None,
    }) {
        let remedy = format!(
            "`ottla link repair {name} {topic}` mirrors it again. If the source lacks it, `ottla link promote {name} \
             --topic {topic}` keeps it."
        );
        return Progress::Unfinished(format!("the mirror {topic} has stopped\n  {reason} {remedy}"));
    }

    let outside: Vec<&str> = topics_outside_point(&status).map(|topic| topic.name.as_str()).collect();
    let is_point_new = status.recovery_point_age_ms.is_some_and(|age_ms| Duration::from_millis(age_ms) < waited);
    if outside.is_empty() && is_point_new && status.link.has_listed_topics {
        return Progress::Done;
    }
    let copying = format!("These topics are not in the recovery point yet: {}.", some_names(outside.iter().copied()));
    let copying = (!outside.is_empty()).then_some(copying);
    Progress::waiting(status.problems.iter().cloned().chain(copying).collect())
}

/// The topics that are not promoted, and for which a failover has no consistent end.
pub(super) fn topics_outside_point(status: &LinkStatus) -> impl Iterator<Item = &TopicStatus> {
    status.topics.iter().filter(|topic| match topic.linked.state {
        TopicState::Promoted | TopicState::Drill => false,
        TopicState::Mirror => !topic.is_in_point,
        _ => true,
    })
}

fn state(status: &LinkStatus) -> &'static str {
    if status.link.is_paused && status.link.phase == Phase::Mirroring { "paused" } else { status.link.phase.name() }
}

fn print_links(statuses: &[LinkStatus], console: &mut Console) -> Result<(), Failure> {
    let time = |ms: Option<u64>| json!(ms.map(|ms| time_span(Duration::from_millis(ms))));
    let mut table = Table::new(&["LINK", "STATE", "SOURCE", "TOPICS", "GROUPS", "LAG", "TIME_LEFT", "POINT_AGE"]);
    for status in statuses {
        table.row(vec![
            json!(status.name),
            json!(state(status)),
            json!(status.link.source.as_ref().map(|source| &source.id)),
            json!(status.topics.len()),
            json!(status.held_groups + status.open_groups),
            json!(status.lag_records),
            time(status.time_left_ms),
            time(status.recovery_point_age_ms),
        ]);
    }
    table.print(Output::Table, console)?;

    for status in statuses {
        let unmeasured = "Its coordinator has not responded, so its lag and its problems are unknown.".to_owned();
        for problem in status.problems.iter().chain((!status.is_measured).then_some(&unmeasured)) {
            console.print(&printable(&format!("problem of {}: {problem}", status.name)))?;
        }
    }
    Ok(())
}

fn print_link(status: &LinkStatus, console: &mut Console) -> Result<(), Failure> {
    print_links(std::slice::from_ref(status), console)?;
    let settings = settings_args::describe(&status.link.settings, status.link.has_promoted);
    console.print(&printable(&format!("settings: {settings}")))?;
    console.print(&format!("groups: {} held, {} open\n", status.held_groups, status.open_groups))?;

    let mut table = Table::new(&["TOPIC", "STATE", "PARTITIONS", "LAG", "IN_POINT"]);
    for topic in &status.topics {
        let is_known = status.is_measured && topic.linked.promotion.is_none();
        let in_point = if is_known { json!(if topic.is_in_point { "yes" } else { "no" }) } else { Value::Null };
        let state = topic.linked.state.name();
        table.row(vec![json!(topic.name), json!(state), json!(topic.partitions), json!(topic.lag_records), in_point]);
    }
    table.print(Output::Table, console)
}
