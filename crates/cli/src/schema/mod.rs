//! `ottla schema` lists, prints, registers, checks and deletes the schemas of any registry that has Confluent's API.
mod copy;
mod delete;
pub mod file;
mod infer;
mod inferred_schema;
mod level;
mod ownership;
mod register;

use clap::{Args, Subcommand};
use client::registry::{Entry, Version, found};
use env::Env;
use schemas::{Guid, SchemaId};
use serde_json::json;

use crate::command_error::Failure;
use crate::record_format::put_text;
use crate::registry_args::{RegistryArgs, SubjectVersion};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};
pub use level::parse_level;
pub use register::incompatible;

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects with their latest versions, or all versions of one subject
    List(List),
    /// Print a schema
    Get(Get),
    /// Add a schema to a subject as its next version, unless the subject has it already
    Register(register::Register),
    /// Check whether a schema could be registered; exits with 10 if it is incompatible
    Check(register::Check),
    /// Propose a JSON Schema for the JSON records of a topic
    Infer(infer::Infer),
    /// Delete a subject or one of its versions
    Delete(delete::Delete),
    /// Show or set the compatibility level of a subject, or the global one
    Config(level::Level),
    /// Copy the schemas and settings of another registry into the brokers' own, with equal ids; a second run copies what is new
    Copy(copy::Copy),
    /// Make the brokers' registry the only writer of a topic that another registry has written; --dry-run names what would not carry over
    Claim(ownership::Claim),
    /// Make the brokers' registry read-only, so that another registry can write to its topic
    Release(ownership::Release),
    /// Keep the brokers' registry from giving out the ids up to a number, as after restoring all disks from a backup
    SkipIds(ownership::SkipIds),
}

#[derive(Args, Debug)]
pub struct List {
    /// Subject whose versions to list
    #[arg(add = crate::completions::subjects())]
    subject: Option<String>,

    /// Also list what is soft-deleted
    #[arg(long)]
    deleted: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

#[derive(Args, Debug)]
pub struct Get {
    /// Subject, and a version other than the latest
    #[arg(value_name = "SUBJECT[:VERSION]", required_unless_present = "id", value_parser = SubjectVersion::parse)]
    #[arg(add = crate::completions::subjects())]
    subject: Option<SubjectVersion>,

    /// Id or GUID of the schema, as a record has it
    #[arg(long, conflicts_with = "subject", value_parser = parse_id)]
    id: Option<SchemaId>,

    /// Also find a soft-deleted version
    #[arg(long)]
    deleted: bool,

    /// Output format: the schema's text (table), or a JSON object that also has its id and references
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

pub async fn run(command: SchemaCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        SchemaCommand::List(list) => list.run(&env, console).await,
        SchemaCommand::Get(get) => get.run(&env, console).await,
        SchemaCommand::Register(register) => register.run(&env, console).await,
        SchemaCommand::Check(check) => check.run(&env, console).await,
        SchemaCommand::Infer(infer) => infer.run(&env, console).await,
        SchemaCommand::Delete(delete) => delete.run(&env, console).await,
        SchemaCommand::Config(level) => level.run(&env, console).await,
        SchemaCommand::Copy(copy) => copy.run(&env, console).await,
        SchemaCommand::Claim(claim) => claim.run(&env, console).await,
        SchemaCommand::Release(release) => release.run(&env, console).await,
        SchemaCommand::SkipIds(skip) => skip.run(&env, console).await,
    }
}

impl List {
    async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (registry, mut entries) = (self.connect.registry(env, console)?, Vec::new());
        match &self.subject {
            None => entries = registry.latest(&registry.subjects(self.deleted).await?, self.deleted).await?,
            Some(subject) => {
                for version in registry.versions(subject, self.deleted).await? {
                    entries.extend(found(registry.version(subject, Version::Number(version), self.deleted).await)?);
                }
            }
        }
        table(&entries).print(self.output, console)
    }
}

impl Get {
    async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let registry = self.connect.registry(env, console)?;
        let entry = match (&self.subject, self.id) {
            (Some(named), _) => registry.version(&named.subject, named.version_or_latest(), self.deleted).await?,
            (None, id) => registry.schema(id.expect("clap requires a subject or an id"), None).await?,
        };
        let mut text = entry.definition.text.trim_end().to_owned();
        if self.output == Output::Json {
            let known = |number: i32| Some(number).filter(|number| *number > 0);
            let object = json!({
                "subject": Some(&entry.subject).filter(|subject| !subject.is_empty()),
                "version": known(entry.version),
                "id": known(entry.id),
                "guid": entry.guid,
                "type": entry.definition.format.name(),
                "references": entry.definition.json()["references"],
                "schema": entry.definition.text,
            });
            text = object.to_string();
        }
        let mut out = Vec::new();
        put_text((text + "\n").as_bytes(), console.output_is_terminal, &mut out);
        console.write(&out)
    }
}

fn table(entries: &[Entry]) -> Table {
    let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "TYPE", "DELETED"]);
    for Entry { subject, version, id, definition, is_deleted, .. } in entries {
        table.row(vec![json!(subject), json!(version), json!(id), json!(definition.format.name()), json!(is_deleted)]);
    }
    table
}

fn parse_id(text: &str) -> Result<SchemaId, String> {
    let id = text.parse().ok().map(SchemaId::Number).or_else(|| Guid::parse(text).map(SchemaId::Guid));
    id.ok_or_else(|| format!("`{text}` is neither a number nor a GUID"))
}
