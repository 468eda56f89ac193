//! `ottla acl` lists, adds and removes ACLs.
pub(crate) mod filter_options;

use clap::{Args, Subcommand};
use client::admin::acls::{self, AclBinding, AclDescription};
use env::Env;

use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};
use filter_options::AclSelection;

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List ACLs; with --topic or --group, all ACLs that apply to that resource
    List(List),
    /// Add ACLs that allow or deny operations
    Add(Add),
    /// Remove ACLs, after showing them and asking for confirmation. An option that is not given matches every ACL
    Remove(Remove),
}

#[derive(Args, Debug)]
pub struct List {
    #[command(flatten)]
    selection: AclSelection,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
pub struct Add {
    #[command(flatten)]
    selection: AclSelection,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
#[command(mut_arg("dry_run", |arg| arg.help("Only show which ACLs would be removed")))]
pub struct Remove {
    #[command(flatten)]
    selection: AclSelection,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: ConnectionArgs,
}

pub async fn run(command: AclCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        AclCommand::List(list) => list.run(env, console).await,
        AclCommand::Add(add) => add.run(env, console).await,
        AclCommand::Remove(remove) => remove.run(env, console).await,
    }
}

impl List {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let mut entries = acls::describe(&session).await?;
        entries.retain(|entry| self.selection.applies_to(entry));
        table(&entries).print(self.output, console)?;
        if entries.is_empty() {
            console.say("no ACL matches");
        }
        Ok(())
    }
}

impl Add {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let entries = self.selection.entries()?;
        entries.iter().filter_map(acls::warning).for_each(|warning| console.warn_once(warning));
        let session = self.connect.session(&env, console)?;
        let (added, failures) = acls::create(&session, entries).await?;
        table(&added).print(self.output, console)?;
        console.say(&format!("{} in effect", entries_counted(added.len())));
        console.end(failures)
    }
}

impl Remove {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        if self.selection.is_empty() {
            let failure = Failure::usage("this would remove all ACLs");
            return Err(failure.remedy("say which: --allow, --deny, --operation, --topic, --group, ..."));
        }
        let session = self.connect.session(&env, console)?;
        let mut entries = acls::describe(&session).await?;
        entries.retain(|entry| self.selection.names(entry));
        table(&entries).print(self.change.output, console)?;
        console.flush()?;
        let count = entries_counted(entries.len());
        if self.change.dry_run || entries.is_empty() {
            console.say(if entries.is_empty() { "no ACL matches" } else { "nothing was removed" });
            return Ok(());
        }
        console.confirm(&env, self.change.yes, &format!("remove {count}?"), "nothing was removed").await?;
        let failures = acls::delete(&session, &entries).await?;
        if failures.is_empty() {
            console.say(&format!("removed {count}"));
        }
        console.end(failures)
    }
}

fn entries_counted(count: usize) -> String {
    if count == 1 { "1 ACL".to_owned() } else { format!("{count} ACLs") }
}

fn table(entries: &[AclBinding]) -> Table {
    let columns = &["RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "PERMISSION", "OPERATION", "HOST"];
    Table::of(columns, entries.iter().map(AclDescription::from))
}
