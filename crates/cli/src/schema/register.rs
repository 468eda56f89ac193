//! `ottla schema register` and `ottla schema check`, which both send a file to the registry.
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use client::registry::{Compatibility, Definition, Reference, RegistryClient, Version};
use env::Env;
use schemas::Format;
use serde_json::json;

use super::file;
use crate::command_error::{Exit, Failure};
use crate::registry_args::{RegistryArgs, SubjectVersion};
use crate::standard_streams::Console;
use crate::table_output::Output;

#[derive(Args, Debug)]
pub struct Register {
    /// Subject, such as orders-value for the values of the topic orders
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = crate::completions::subjects())]
    subject: String,

    /// Only check the schema, as `ottla schema check` does
    #[arg(short = 'd', long)]
    dry_run: bool,

    #[command(flatten)]
    schema: SchemaArgs,
}

#[derive(Args, Debug)]
pub struct Check {
    /// Subject, and the one version to compare with [default: the versions that its compatibility level names]
    #[arg(value_name = "SUBJECT[:VERSION]", value_parser = SubjectVersion::parse, add = crate::completions::subjects())]
    subject: SubjectVersion,

    #[command(flatten)]
    schema: SchemaArgs,
}

#[derive(Args, Debug)]
struct SchemaArgs {
    /// File with the schema; - is stdin
    file: PathBuf,

    /// Format of the schema: avro, protobuf or json [default: by the extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", value_parser = file::parse_format)]
    format: Option<Format>,

    /// A registered schema that this one refers to by an Avro name, an import or a $ref; may be repeated
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    reference: Vec<Reference>,

    /// Have the registry normalize the schema, so that the order of properties and the like make no new version
    #[arg(long)]
    normalize: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

impl Register {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (registry, schema) = self.schema.read(&self.subject, env, console).await?;
        if self.dry_run {
            return self.schema.check(&registry, &self.subject, &schema, None, console).await;
        }
        match registry.register(&self.subject, &schema, self.schema.normalize).await {
            Ok(entry) => super::table(&[entry]).print(self.schema.output, console),
            Err(error) if matches!(error.code, Some(409 | 40901)) => {
                // The refusal has all reasons in one line, or none at all.
                let verdict = registry.check(&self.subject, &schema, None, self.schema.normalize).await;
                let messages = verdict.map(|it| it.messages).ok().filter(|messages| !messages.is_empty());
                Err(incompatible(&self.subject, &messages.unwrap_or_else(|| vec![error.to_string()])))
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Check {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let SubjectVersion { subject, version } = &self.subject;
        let (registry, schema) = self.schema.read(subject, env, console).await?;
        self.schema.check(&registry, subject, &schema, *version, console).await
    }
}

impl SchemaArgs {
    async fn read(
        &self,
        subject: &str,
        env: &Env,
        console: &mut Console,
    ) -> Result<(RegistryClient, Definition), Failure> {
        let text = match self.file == Path::new("-") {
            true => console.all_input(env, file::BYTES_MAX).await?.replace("\r\n", "\n"),
            false => file::read(env, &self.file)?,
        };
        let format = self.format.or_else(|| file::format_of(&self.file, &text)).ok_or_else(|| {
            Failure::usage(format!("the name {} does not tell the schema's format", self.file.display()))
                .remedy("add --type avro, --type protobuf or --type json")
        })?;
        let registry = self.connect.registry(env, console)?;
        let schema = registry.pinned(subject, Definition { format, text, references: self.reference.clone() }).await?;
        Ok((registry, schema))
    }

    async fn check(
        &self,
        registry: &RegistryClient,
        subject: &str,
        schema: &Definition,
        version: Option<Version>,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let mut verdict = registry.check(subject, schema, version, self.normalize).await?;
        // A schema that the subject has is registered without a check, whatever came after it.
        if !verdict.is_compatible
            && version.is_none()
            && matches!(registry.look_up(subject, schema, self.normalize).await, Ok(Some(_)))
        {
            verdict = Compatibility { is_compatible: true, messages: Vec::new() };
        }
        let Compatibility { is_compatible, messages } = verdict;
        match self.output {
            Output::Json => console.print(&json!({ "compatible": is_compatible, "messages": messages }).to_string())?,
            Output::Table if is_compatible => console.say(&format!("the schema is compatible with {subject}")),
            Output::Table => {}
        }
        if is_compatible { Ok(()) } else { Err(Failure { exit: Exit::Unhealthy, ..incompatible(subject, &messages) }) }
    }
}

/// Lists the registry's messages, except the one that only repeats the old schema.
pub fn incompatible(subject: &str, messages: &[String]) -> Failure {
    let mut what = format!("the schema is incompatible with {subject}:");
    for message in messages.iter().filter(|message| !message.starts_with("{oldSchema:")) {
        what += &format!("\n    {message}");
    }
    Failure::new(what).remedy("change the schema, or the compatibility level, which `ottla schema config` shows")
}

fn parse_reference(text: &str) -> Result<Reference, String> {
    let parts = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, named) = parts.ok_or_else(|| format!("`{text}` is not of the form NAME=SUBJECT[:VERSION]"))?;
    let named = SubjectVersion::parse(named)?;
    Ok(Reference { name: name.to_owned(), version: named.version_or_latest(), subject: named.subject })
}
