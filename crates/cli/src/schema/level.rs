//! `ottla schema config` shows and sets compatibility levels.
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use client::registry::LEVELS;
use env::Env;
use serde_json::json;

use crate::command_error::Failure;
use crate::registry_args::RegistryArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Args, Debug)]
pub struct Level {
    /// Subject [default: the global level]
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = crate::completions::subjects())]
    subject: Option<String>,

    /// Set the level: none, backward, forward or full, the last three also with -transitive
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    compatibility: Option<&'static str>,

    /// Delete the subject's own config, so that the global level applies
    #[arg(long, requires = "subject", conflicts_with = "compatibility")]
    reset: bool,

    /// Only show the level that would apply
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: RegistryArgs,
}

impl Level {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (registry, subject) = (self.connect.registry(env, console)?, self.subject.as_deref());
        let changes = self.reset || self.compatibility.is_some();
        if changes && self.dry_run {
            console.say("nothing was changed, as this is a dry run");
        } else if changes {
            registry.set_level(subject, self.compatibility).await?;
        }
        let own = if changes { self.compatibility.map(str::to_owned) } else { registry.level(subject).await? };
        let (is_inherited, level) = match subject.filter(|_| !self.dry_run) {
            _ if own.is_some() => (false, own),
            Some(subject) => (true, registry.effective_level(subject).await?),
            None => (true, registry.level(None).await?),
        };
        let mut table = Table::new(&["SUBJECT", "COMPATIBILITY", "INHERITED"]);
        table.row(vec![json!(subject), json!(level), json!(is_inherited)]);
        table.print(self.output, console)
    }
}

pub fn parse_level(text: &str) -> Result<&'static str, String> {
    let level = LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(&text.replace('-', "_")));
    level.ok_or_else(|| format!("`{text}` is not one of {}", LEVELS.join(", ")))
}
