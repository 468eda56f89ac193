//! `ottla link` mirrors another cluster into this one, and moves the clients' topics and groups between the two.
mod change_dialog;
mod check;
mod demote;
mod drill;
mod failover;
mod lifecycle;
mod promote;
mod registry_claim;
mod repair;
mod reverse;
mod settings_args;
mod status;
mod switchover;
mod verify;

use clap::{Args, Subcommand};
use env::Env;
use env::join::BoxedFuture;
use private_api::links::check_link_name;

use self::change_dialog::ChangeDialog;
use crate::command_error::Failure;
use crate::operation::PlanArgs;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum LinkCommand {
    /// Test that the brokers reach the source, and all else that a link with these settings needs
    Check(check::Check),
    /// Check a link, and begin to mirror the source's topics and group offsets
    Create(lifecycle::Create),
    /// Change a link's settings; each option that is given replaces its earlier value
    Alter(lifecycle::Alter),
    /// Stop fetching from the source until `ottla link resume`
    Pause(LinkArgs),
    /// Fetch from the source again
    Resume(LinkArgs),
    /// Delete a link; its promoted topics stay
    Delete(lifecycle::Delete),
    /// Show the links, or the topics, lag and problems of one
    Status(status::Status),
    /// Compare the mirrors with their source; the exit code is 1 if they differ
    Verify(verify::Verify),
    /// Set aside what a stopped mirror has beyond its source, and mirror it again
    Repair(repair::Repair),
    /// Open mirrors and groups to clients, once the source's have none and all is copied
    Promote(promote::Promote),
    /// Open all mirrors and groups at the last recovery point, without the source
    Failover(failover::Failover),
    /// On the source: refuse records for the link's topics, and hold its groups
    Demote(demote::Demote),
    /// On the former source: set aside what the promoted cluster lacks, and mirror that cluster
    Reverse(reverse::Reverse),
    /// On the standby: demote the source, promote this cluster and reverse the link, without a loss
    Switchover(switchover::Switchover),
    /// Try a failover, and undo it
    #[command(subcommand)]
    Drill(drill::DrillCommand),
}

/// The arguments of every command that changes a link.
#[derive(Args, Debug)]
pub struct LinkArgs {
    /// Name of the link; the brokers read NAME.properties in ottla.link.config.dir
    #[arg(value_parser = link_name)]
    name: String,

    #[command(flatten)]
    plan: PlanArgs,
}

pub async fn run(command: LinkCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    use LinkCommand::*;

    let args = match &command {
        Check(check) => return Box::pin(check.run(&env, console)).await,
        Status(status) => return Box::pin(status.run(&env, console)).await,
        Verify(verify) => return Box::pin(verify.run(&env, console)).await,
        Pause(link) | Resume(link) => link,
        Drill(drill::DrillCommand::Start(link) | drill::DrillCommand::Stop(link)) => link,
        Create(create) => &create.link,
        Alter(alter) => &alter.link,
        Delete(delete) => &delete.link,
        Repair(repair) => &repair.link,
        Promote(promote) => &promote.link,
        Failover(failover) => &failover.link,
        Demote(demote) => &demote.link,
        Reverse(reverse) => &reverse.link,
        Switchover(switchover) => &switchover.link,
    };
    let session = &args.plan.connect.session(&env, console)?;
    let mut dialog = ChangeDialog::new(args, &env, console);

    let change: BoxedFuture<'_, _> = match &command {
        Check(_) | Status(_) | Verify(_) => unreachable!("these commands change nothing, and have returned"),
        Create(create) => Box::pin(create.run(session, &mut dialog)),
        Alter(alter) => Box::pin(alter.run(session, &mut dialog)),
        Pause(_) => Box::pin(lifecycle::set_paused(true, session, &mut dialog)),
        Resume(_) => Box::pin(lifecycle::set_paused(false, session, &mut dialog)),
        Delete(delete) => Box::pin(delete.run(session, &mut dialog)),
        Repair(repair) => Box::pin(repair.run(session, &mut dialog)),
        Promote(promote) => Box::pin(promote.run(session, &mut dialog)),
        Failover(failover) => Box::pin(failover.run(session, &mut dialog)),
        Demote(demote) => Box::pin(demote.run(session, &mut dialog)),
        Reverse(reverse) => Box::pin(reverse.run(session, &mut dialog)),
        Switchover(switchover) => Box::pin(switchover.run(session, &mut dialog)),
        Drill(drill::DrillCommand::Start(_)) => Box::pin(drill::start(session, &mut dialog)),
        Drill(drill::DrillCommand::Stop(_)) => Box::pin(drill::stop(session, &mut dialog)),
    };
    let outcome = change.await;
    dialog.end(outcome)
}

fn link_name(text: &str) -> Result<String, String> {
    check_link_name(text).map(|()| text.to_owned())
}

/// Joins the first few names, and counts the others.
fn some_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const NAMED_MAX: usize = 10;
    let mut names = names.into_iter();
    let named = names.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
