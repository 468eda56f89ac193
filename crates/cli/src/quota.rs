//! `ottla quota` lists, sets and removes the quotas of users, client ids and IP addresses.
use clap::{ArgGroup, Args, Subcommand};
use client::Session;
use client::admin::quotas::{self, Entity, LimitChange};
use env::Env;
use serde_json::{Value, json};

use crate::command_error::Failure;
use crate::completions;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, to_json};

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List quotas; with --user, --client-id or --ip, those that name it
    List(List),
    /// Set limits of a user, a client id, both together, or an IP address; shows what changes
    Set(Set),
    /// Remove limits; shows what changes
    Unset(Unset),
}

#[derive(Args, Debug)]
struct EntityArgs {
    /// User name, without `User:`
    #[arg(short, long, value_name = "NAME", add = completions::users())]
    user: Option<String>,

    /// Every user without a quota of its own
    #[arg(long, alias = "user-defaults", conflicts_with = "user")]
    default_user: bool,

    /// Client id
    #[arg(short, long, value_name = "ID", alias = "client")]
    client_id: Option<String>,

    /// Every client id without a quota of its own
    #[arg(long, alias = "client-defaults", conflicts_with = "client_id")]
    default_client_id: bool,

    /// IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,

    /// Every IP address without a quota of its own
    #[arg(long, alias = "ip-defaults", conflicts_with = "ip")]
    default_ip: bool,
}

/// Requires one of the options of [`EntityArgs`].
fn some_entity() -> ArgGroup {
    let options = ["user", "default_user", "client_id", "default_client_id", "ip", "default_ip"];
    ArgGroup::new("whom").args(options).required(true).multiple(true)
}

#[derive(Args, Debug)]
pub struct List {
    #[command(flatten)]
    entity: EntityArgs,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
#[command(group = some_entity())]
pub struct Set {
    /// Limits for each broker: producer_byte_rate and consumer_byte_rate (such as 10MiB), request_percentage and
    /// controller_mutation_rate; for an IP address connection_creation_rate
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = crate::config::pair)]
    limits: Vec<(String, String)>,

    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args, Debug)]
#[command(group = some_entity())]
pub struct Unset {
    /// Limits to remove [default: all]
    keys: Vec<String>,

    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args, Debug)]
struct ChangeOptions {
    #[command(flatten)]
    entity: EntityArgs,

    /// Only check the change and show it
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl EntityArgs {
    fn entity(&self) -> Entity {
        let EntityArgs { default_user, default_client_id, default_ip, .. } = *self;
        let (user, client_id, ip) = (self.user.clone(), self.client_id.clone(), self.ip.clone());
        Entity { user, default_user, client_id, default_client_id, ip, default_ip }
    }
}

pub async fn run(command: QuotaCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        QuotaCommand::List(list) => list.run(env, console).await,
        QuotaCommand::Set(Set { limits, options }) => {
            let session = options.connect.session(&env, console)?;
            let changes = quotas::plan_set(&session, &options.entity.entity(), &limits).await?;
            options.entity.entity().warning().into_iter().for_each(|warning| console.warn_once(warning));
            options.change(&session, &changes, console).await
        }
        QuotaCommand::Unset(Unset { keys, options }) => {
            let session = options.connect.session(&env, console)?;
            let changes = quotas::plan_unset(&session, &options.entity.entity(), &keys).await?;
            options.change(&session, &changes, console).await
        }
    }
}

impl List {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (mut quotas, wanted) = (quotas::list(&self.connect.session(&env, console)?).await?, self.entity.entity());
        quotas.retain(|entity, _| wanted.parts().iter().all(|part| entity.parts().contains(part)));
        let mut rows = Vec::new();
        for (entity, limits) in &quotas {
            rows.extend(
                limits.iter().map(|(key, value)| (entity, json!({ "key": key, "value": number(Some(*value)) }))),
            );
        }
        print(&["USER", "CLIENT_ID", "IP", "KEY", "VALUE"], rows, self.output, console)?;
        if quotas.is_empty() {
            console.say("no quota matches");
        }
        Ok(())
    }
}

impl ChangeOptions {
    async fn change(&self, session: &Session, changes: &[LimitChange], console: &mut Console) -> Result<(), Failure> {
        let entity = self.entity.entity();
        let row = |it: &LimitChange| (&entity, json!({ "key": it.key, "old": number(it.old), "new": number(it.new) }));
        print(
            &["USER", "CLIENT_ID", "IP", "KEY", "OLD", "NEW"],
            changes.iter().map(row).collect(),
            self.output,
            console,
        )?;
        console.flush()?;
        if changes.is_empty() {
            console.say(&format!("{entity} has no such limit; nothing was changed"));
            return Ok(());
        }
        quotas::alter(session, &entity, changes, self.dry_run).await?;
        if self.dry_run {
            console.say(&format!("the change to the quota of {entity} is valid"));
        } else {
            quotas::await_altered(session, &entity, changes).await;
            console.say(&format!("changed the quota of {entity}"));
        }
        Ok(())
    }
}

/// Converts a limit to JSON. The protocol has only floating-point numbers, but most limits are whole.
fn number(limit: Option<f64>) -> Value {
    match limit {
        Some(limit) if limit.fract() == 0.0 && limit < u64::MAX as f64 => json!(limit as u64),
        other => json!(other),
    }
}

/// Prints rows that each belong to an entity. A table writes a default as Kafka's tools do. JSON has flags for it, since
/// any text may be a name.
fn print(
    columns: &'static [&'static str],
    rows: Vec<(&Entity, Value)>,
    output: Output,
    console: &mut Console,
) -> Result<(), Failure> {
    let rows = rows.into_iter().map(|(entity, own)| {
        let mut row = to_json(entity);
        for (key, value) in own.as_object().into_iter().flatten() {
            row[key] = value.clone();
        }
        for kind in ["user", "client_id", "ip"] {
            if output == Output::Table && row[format!("default_{kind}")] == true {
                row[kind] = json!("<default>");
            }
        }
        row
    });
    match output {
        Output::Table => Table::of(columns, rows).print(output, console),
        Output::Json => console.print(&Value::Array(rows.collect()).to_string()),
    }
}
