//! `ottla schema claim`, `release` and `skip-ids` change what the controller stores for the brokers' own registry: whether it
//! writes to its topic, and which ids it has given out.
use clap::Args;
use client::Session;
use client::admin::{balancing, schema_registry};
use env::Env;
use private_api::admin_messages::{Operation, RegistryOperation};

use crate::command_error::Failure;
use crate::operation::{self, Plan, PlanArgs};
use crate::standard_streams::Console;
use crate::table_output::counted;

/// How many ignored records a refusal lists.
const LISTED_MAX: usize = 10;

#[derive(Args, Debug)]
pub struct Claim {
    /// Accept records that cannot be read, or that give an id a second schema
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

#[derive(Args, Debug)]
pub struct Release {
    #[command(flatten)]
    plan: PlanArgs,
}

#[derive(Args, Debug)]
pub struct SkipIds {
    /// Highest id that may have been given out; new schemas of all contexts get higher ones
    id: i32,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Claim {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(env, console)?;
        let topic = schema_registry::describe_topic(&session).await?;
        let (name, ignored) = (&topic.name, &topic.ignored_records);
        if !ignored.is_empty() && !self.force {
            let (count, listed) = (counted(ignored.len() as u64, "record"), &ignored[..ignored.len().min(LISTED_MAX)]);
            let what = format!("the registry ignores {count}, so nothing was changed:\n  {}", listed.join("\n  "));
            return Err(Failure::new(what).remedy("correct that through the other registry, or add --force"));
        }
        let claim = |marks| RegistryOperation::Claim { topic: name.clone(), marks };
        let (action, effect) = (format!("claim the topic {name}"), "no other registry can write to it any more");
        if run(&self.plan, claim(topic.highest_ids), action, effect, &session, env, console).await? {
            // The other registry may have given out more ids while the question was open.
            let marks = schema_registry::describe_topic(&session).await?.highest_ids;
            operation::start(&session, &Operation::Registry(claim(marks)), env).await?;
            console.say(&format!("the brokers' registry owns the topic {name}"));
        }
        Ok(())
    }
}

impl Release {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (session, action) = (self.plan.connect.session(env, console)?, "release the registry's topic".to_owned());
        let effect = "the registry becomes read-only, and clients may change or delete the topic";
        if run(&self.plan, RegistryOperation::Release, action, effect, &session, env, console).await? {
            console.say("the brokers' registry is read-only until `ottla schema claim`");
        }
        Ok(())
    }
}

impl SkipIds {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (session, id) = (self.plan.connect.session(env, console)?, self.id);
        let (action, effect) = (format!("skip the schema ids up to {id}"), "this cannot be undone");
        if run(&self.plan, RegistryOperation::RaiseFloor { id }, action, effect, &session, env, console).await? {
            console.say(&format!("new schemas get ids above {id}"));
        }
        Ok(())
    }
}

/// Shows the operation, and runs it if it is approved. Returns whether it has run.
async fn run(
    args: &PlanArgs,
    operation: RegistryOperation,
    action: String,
    effect: &str,
    session: &Session,
    env: &Env,
    console: &mut Console,
) -> Result<bool, Failure> {
    let (operation, question) = (Operation::Registry(operation), format!("{action}?"));
    let mut plan = Plan::new(action, balancing::preview(session, &operation).await?);
    effect.clone_into(&mut plan.summary);
    let is_approved = args.approve(&plan, Some(&question), env, console).await?;
    if is_approved {
        operation::start(session, &operation, env).await?;
    }
    Ok(is_approved)
}
