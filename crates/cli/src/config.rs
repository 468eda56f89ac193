//! `ottla config` shows and changes configurations of topics, brokers, their loggers, groups and client metrics.

use clap::{Args, Subcommand};
use client::admin::change_risks;
use client::admin::configs::{self, Change, Resource, ResourceKind};
use env::Env;
use serde_json::json;

use crate::command_error::Failure;
use crate::connection_args::{ConnectionArgs, one_of};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, to_json};

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show configurations, where each value comes from, and which value would apply without it
    Get(Get),
    /// Set configurations; shows what changes
    Set(Set),
    /// Reset configurations to their defaults; shows what changes
    Unset(Unset),
}

#[derive(Args, Debug)]
pub struct Get {
    /// Resource type
    #[arg(value_parser = one_of(ResourceKind::ALL, ResourceKind::name))]
    kind: ResourceKind,

    /// Resource name or broker id; `default` means the cluster-wide broker default
    name: String,

    /// Keys to show [default: all that are set]
    keys: Vec<String>,

    /// Show defaults too
    #[arg(short, long, conflicts_with = "keys")]
    all: bool,

    /// Output format: a table or JSON; JSON also includes documentation and synonyms
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
pub struct Set {
    /// Resource type
    #[arg(value_parser = one_of(ResourceKind::ALL, ResourceKind::name))]
    kind: ResourceKind,

    /// Resource name or broker id; `default` means the cluster-wide broker default
    name: String,

    /// Configurations to set
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = pair)]
    pairs: Vec<(String, String)>,

    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Args, Debug)]
pub struct Unset {
    /// Resource type
    #[arg(value_parser = one_of(ResourceKind::ALL, ResourceKind::name))]
    kind: ResourceKind,

    /// Resource name or broker id; `default` means the cluster-wide broker default
    name: String,

    /// Configurations to reset
    #[arg(required = true)]
    keys: Vec<String>,

    #[command(flatten)]
    options: ChangeOptions,
}

/// Options of every command that changes configurations.
#[derive(Args, Debug)]
pub struct ChangeOptions {
    /// Only check the change and show it
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Do not ask before a backup is given up that may have the only copy
    #[arg(short, long)]
    yes: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// Builds a config resource. The broker name `default` becomes the empty name, which stands for the cluster-wide
/// default.
fn resource(kind: ResourceKind, name: &str) -> Resource {
    let name = if kind == ResourceKind::Broker && name == "default" { "" } else { name };
    Resource { kind, name: name.to_owned() }
}

pub async fn run(command: ConfigCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        ConfigCommand::Get(get) => get.run(env, console).await,
        ConfigCommand::Set(set) => {
            let changes = set.pairs.into_iter().map(|(key, value)| Change { key, value: Some(value) }).collect();
            set.options.change([resource(set.kind, &set.name)], changes, env, console).await
        }
        ConfigCommand::Unset(unset) => {
            let changes = unset.keys.into_iter().map(|key| Change { key, value: None }).collect();
            unset.options.change([resource(unset.kind, &unset.name)], changes, env, console).await
        }
    }
}

impl Get {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let resource = resource(self.kind, &self.name);
        let keys = (!self.keys.is_empty()).then(|| self.keys.clone());
        let mut entries = configs::describe(&session, &resource, keys).await?;
        let mut failures = Vec::new();
        for key in &self.keys {
            if !entries.iter().any(|entry| entry.key == *key) {
                failures.push(Failure::not_found(format!("{resource} has no configuration {key}")));
            }
        }
        entries.retain(|entry| self.all || !self.keys.is_empty() || !entry.is_default());
        match self.output {
            Output::Table => {
                let mut table = Table::new(&["KEY", "VALUE", "ORIGIN", "OTHERWISE"]);
                for entry in &entries {
                    table.row(vec![
                        json!(entry.key),
                        json!(entry.masked_value()),
                        json!(entry.origin()),
                        json!(entry.otherwise().map(|synonym| synonym.to_string())),
                    ]);
                }
                table.print(Output::Table, console)?;
                if entries.is_empty() && self.keys.is_empty() {
                    console.say("nothing is set; --all shows the defaults");
                }
            }
            Output::Json => console.print(&to_json(entries).to_string())?,
        }
        console.end(failures)
    }
}

impl ChangeOptions {
    /// Prints the old and new values of the configs, and then applies the changes. `topic alter` uses this too.
    pub async fn change(
        &self,
        resources: impl IntoIterator<Item = Resource>,
        changes: Vec<Change>,
        env: Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let (mut previews, mut found, mut failures) = (Vec::new(), Vec::new(), Vec::new());
        for resource in resources {
            match configs::preview(&session, &resource, &changes).await {
                Ok(preview) => {
                    let risks = change_risks::of_configs(&session, &resource, &preview, None).await;
                    let must_ask =
                        !self.dry_run && change_risks::may_delete_only_copy(&session, &resource, &preview).await;
                    previews.extend(preview);
                    found.push((resource, risks, must_ask));
                }
                Err(error) => failures.push(error),
            }
        }
        Table::of(&["TYPE", "NAME", "KEY", "OLD", "OLD_ORIGIN", "NEW"], previews).print(self.output, console)?;
        console.flush()?;
        for (resource, risks, must_ask) in found {
            risks.iter().for_each(|risk| console.warn_once(format!("{resource}: {risk}")));
            if must_ask {
                let question = format!("{resource} lacks a leader; give up the records that only its backup has?");
                console.confirm(&env, self.yes, &question, &format!("{resource} was not changed")).await?;
            }

            match configs::alter(&session, &resource, &changes, self.dry_run).await {
                Ok(()) if self.dry_run => console.say(&format!("the change to {resource} is valid")),
                Ok(()) => console.say(&format!("changed {resource}")),
                Err(failure) => failures.push(failure),
            }
        }
        console.end(failures)
    }
}

/// Parses a `KEY=VALUE` argument.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("`{text}` is not of the form KEY=VALUE"))?;
    Ok((name.to_owned(), value.to_owned()))
}
