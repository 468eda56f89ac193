//! `ottla link switchover` swaps the roles of two running clusters: it demotes the source, promotes the standby, and
//! reverses the link. Each step is stored in its cluster, so the same command finishes an interrupted run.
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use client::admin::balancing::Refusal;
use client::admin::links::{self, changes, check};
use client::{Address, Session, Topics};
use private_api::links::{LinkChange, LinkStatus, Phase, PlanPromotion, TopicState};

use super::reverse::Consent;
use super::{ChangeDialog, LinkArgs, promote, reverse, settings_args, some_names};
use crate::command_error::Failure;
use crate::connection_args::duration;
use crate::operation::settled;

#[derive(Args, Debug)]
pub struct Switchover {
    /// Bootstrap servers of the source, as comma-separated host:port
    #[arg(long, value_name = "HOST:PORT")]
    source_bootstrap_server: String,

    /// File of client properties for the source; --command-config applies only to this cluster
    #[arg(long, value_name = "FILE")]
    source_command_config: Option<PathBuf>,

    /// For five minutes, the source tells clients to resolve their bootstrap servers again
    #[arg(long)]
    rebootstrap: bool,

    /// Longest pause of writes; after it the source is opened again
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    wait: Duration,

    #[command(flatten)]
    pub(super) link: LinkArgs,
}

impl Switchover {
    pub(super) async fn run(&self, standby: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
        let bootstrap = Address::parse_list(&self.source_bootstrap_server);
        let bootstrap = bootstrap.map_err(|bad| Failure::usage(format!("--source-bootstrap-server: {bad}")))?;
        let config = self.source_command_config.as_deref();
        let source = &dialog.args.connect.other_session(bootstrap, config, dialog.env, dialog.console)?;

        let name = dialog.name;
        let status = links::find(standby, name).await?;
        let is_promoted = status.link.phase == Phase::Promoted;
        if !is_promoted {
            dialog.preview(standby, &LinkChange::Promote { topics: vec![], groups: vec![], is_whole: false }).await?;
            check_mirrors(&status)?;
        }
        check_source(standby, source, &status).await?;

        if is_promoted {
            dialog.note("This cluster is promoted already, so only the reversal is left.")?;
        } else if !self.change_sides(standby, source, &status, dialog).await? {
            return Ok(());
        }
        super::registry_claim::after_promotion(standby, &[], dialog).await?;

        // After a failover the reversal sets records aside, to which the operator has not agreed yet.
        let consent = if is_promoted { Consent::None } else { Consent::Switchover };
        let reversed = Box::pin(reverse::reverse(source, consent, &[], dialog)).await;
        if reversed
            .map_err(|failure| with_advice(failure, "this cluster is promoted; the same command finishes the rest"))?
        {
            dialog.console.say("the switchover is done: this cluster accepts writes, and the former source mirrors it");
        }
        Ok(())
    }

    /// Demotes the source and promotes the standby. Returns whether that is done, which it is not in a dry run.
    async fn change_sides(
        &self,
        standby: &Session,
        source: &Session,
        status: &LinkStatus,
        dialog: &mut ChangeDialog<'_>,
    ) -> Result<bool, Failure> {
        let (name, settings) = (dialog.name, &status.link.settings);
        let demote = LinkChange::Demote { settings: Some(settings.clone()), rebootstraps: self.rebootstrap };
        dialog.preview(source, &demote).await?;

        let selection = settings_args::describe_selection(settings);
        dialog
            .note(format!("The source closes {selection}. This cluster opens them, and the source then mirrors it."))?;
        if let Some(lag) = status.lag_records {
            dialog.note(format!(
                "Writes pause until the lag is copied, which is now {}.",
                crate::counted(lag, "record")
            ))?;
        }
        dialog.warn(status.problems.iter().cloned());
        if !dialog.approve(&format!("switch the link {name} over"), true).await? {
            return Ok(false);
        }

        // The write pause begins with the demotion, so nothing but the promotion may follow it.
        dialog.console.say("demoting the source; if this command is interrupted, run it again");
        let started_at = dialog.env.clock.now();
        settled(dialog.env, || changes::run(source, name, &demote)).await??;

        let query = PlanPromotion {
            name: name.to_owned(),
            topics: vec![],
            groups: vec![],
            accepts_gap: false,
            previews_gap: false,
        };
        let promotion = promote::await_promotion(standby, &query, self.wait, dialog).await?;
        let pause_ms = dialog.env.clock.now().since(started_at).as_millis();
        match promote::made(promotion, dialog) {
            Ok(change) => {
                changes::await_propagation(standby, name, &change).await;
                dialog.note(format!("This cluster is promoted, {pause_ms} ms after the source was demoted."))?;
                Ok(true)
            }
            Err(failure) => match reopen_source(standby, source, dialog).await {
                Ok(()) => Err(with_advice(failure, "The source accepts writes again.")),
                Err(cause) => {
                    dialog.console.report(&failure);
                    let undo = format!("`ottla link demote {name} --undo` on the source opens it again");
                    let what = format!("the source is still demoted: {}", cause.what);
                    Err(Failure::unfinished(what).remedy(format!("the same command tries again, and {undo}")))
                }
            },
        }
    }
}

/// Refuses a switchover that would pause the writes in vain.
fn check_mirrors(status: &LinkStatus) -> Result<(), Refusal> {
    let name = &status.name;
    let unready =
        status.topics.iter().filter(|it| !matches!(it.linked.state, TopicState::Mirror | TopicState::Promoted));
    let unready = some_names(unready.map(|topic| topic.name.as_str()));
    let obstacles = status.switchover_obstacles.join("; ");

    let reason = match () {
        () if !obstacles.is_empty() => format!("The switchover would leave something behind: {obstacles}."),
        () if status.link.is_paused => format!("The link is paused. Run `ottla link resume {name}` first."),
        () if !unready.is_empty() => {
            format!("These topics are no mirrors yet: {unready}. See `ottla link status {name}`.")
        }
        () => return Ok(()),
    };
    Err(Refusal { reasons: vec![reason], is_retriable: true })
}

/// Checks that the other cluster is the link's source, and that each of its brokers could mirror the standby.
async fn check_source(standby: &Session, source: &Session, status: &LinkStatus) -> Result<(), Failure> {
    let name = &status.name;
    let refuse = |reasons| Err(Refusal { reasons, is_retriable: false }.into());
    let in_source = |error| with_advice(Failure::from(error), "this concerns the cluster of --source-bootstrap-server");

    let id = source.metadata(Topics::None).await.map_err(in_source)?.id.clone().unwrap_or_default();
    let known_id = status.link.source.as_ref().map_or("", |source| &source.id);
    if id != known_id {
        return refuse(vec![format!(
            "--source-bootstrap-server names the cluster {id}, but the source is {known_id}."
        )]);
    }
    if !status.link.is_atomic() {
        return refuse(vec![format!(
            "The source cannot be demoted. Stop its clients, and run `ottla link promote {name}`."
        )]);
    }

    let names = status.topics.iter().map(|topic| topic.name.clone()).collect();
    links::check_topics_visible(source, names).await.map_err(in_source)?;

    let found = check::check(source, name, None).await.map_err(in_source)?;
    let errors = check::errors(&found);
    if !errors.is_empty() {
        let heading = format!("The source's brokers could not mirror this cluster with their {name}.properties.");
        return refuse([heading].into_iter().chain(errors).collect());
    }

    let standby_id = standby.metadata(Topics::None).await?.id.clone().unwrap_or_default();
    match found.source.map(|reached| reached.id).filter(|id| *id != standby_id) {
        Some(id) => refuse(vec![format!("The source's {name}.properties names the cluster {id}, and not this one.")]),
        None => Ok(()),
    }
}

async fn reopen_source(standby: &Session, source: &Session, dialog: &mut ChangeDialog<'_>) -> Result<(), Failure> {
    // Another command may have promoted the standby. Its controller would pause the link only while it mirrors.
    if changes::preview(standby, dialog.name, &LinkChange::Pause).await?.is_err() {
        return Err(Failure::new("this cluster no longer mirrors it"));
    }
    dialog.make(source, &LinkChange::UndoDemotion).await?;
    Ok(())
}

fn with_advice(failure: Failure, advice: &str) -> Failure {
    let lines: Vec<&str> = failure.remedy.as_deref().into_iter().chain([advice]).collect();
    let remedy = lines.join("\n  ");
    failure.remedy(remedy)
}
