//! `ottla link check` prints what the brokers find when they try a link's source.
use clap::Args;
use client::admin::links::{self, changes, check};
use env::Env;
use private_api::health_codes::Severity;
use private_api::links::LinkCheck;

use super::settings_args::CreationArgs;
use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, counted, printable, size, to_json};

#[derive(Args, Debug)]
pub struct Check {
    /// Name of the link; the brokers read NAME.properties in ottla.link.config.dir
    #[arg(value_parser = super::link_name)]
    name: String,

    #[command(flatten)]
    creation: CreationArgs,

    /// Output format: text, or one JSON object
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Check {
    pub(super) async fn run(&self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(env, console)?;
        let existing = links::stored(&session, &self.name).await?.map(|status| status.link.settings);
        let is_new = existing.is_none();
        let settings = self.creation.settings.applied_to(existing);
        let mut found = check::check(&session, &self.name, Some(&settings)).await?;

        // Only the controller knows the limits of the cluster, and whether all nodes are new enough.
        if let Some(source) = found.source.clone().filter(|_| is_new && check::errors(&found).is_empty())
            && let Err(refusal) =
                changes::preview(&session, &self.name, &self.creation.change(settings, source)).await?
        {
            found.findings.splice(..0, refusal.reasons.into_iter().map(|reason| (Severity::Error, reason)));
        }

        match self.output {
            Output::Json => console.print(&to_json(&found).to_string())?,
            Output::Table => {
                let findings = found.findings.iter().map(|(severity, text)| format!("{}: {text}", label(*severity)));
                summary(&found).into_iter().chain(findings).try_for_each(|line| console.print(&printable(&line)))?;
            }
        }
        console.flush()?;
        match check::errors(&found).len() as u64 {
            0 => console.say("the check has found no error"),
            count => return Err(Failure::new(format!("the check has found {}", counted(count, "error")))),
        }
        Ok(())
    }
}

/// Describes the source, unless no broker has reached it.
pub(super) fn summary(found: &LinkCheck) -> Option<String> {
    let source = found.source.as_ref()?;
    let topics = counted(found.topics as u64, "topic");
    let partitions = counted(found.partitions as u64, "partition");
    let groups = counted(found.groups as u64, "group");
    let bytes = found.size_bytes.map(|bytes| format!(" and {}", size(bytes))).unwrap_or_default();
    Some(format!(
        "The source is the cluster {}. It has {topics} with {partitions}{bytes}, and {groups} to mirror.",
        source.id
    ))
}

fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
        Severity::Info => "info",
    }
}
