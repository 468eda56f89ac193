//! `ottla schema delete` soft-deletes a subject or a version, or deletes it for good.
use clap::Args;
use client::registry::Version;
use env::Env;

use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::registry_args::{RegistryArgs, SubjectVersion};
use crate::standard_streams::Console;
use crate::table_output::counted;

#[derive(Args, Debug)]
pub struct Delete {
    /// Subject to delete with all its versions, or one version of it
    #[arg(value_name = "SUBJECT[:VERSION]", value_parser = SubjectVersion::parse, add = crate::completions::subjects())]
    subject: SubjectVersion,

    /// Also give up the schemas' ids, so that records with them can no longer be read
    #[arg(long)]
    permanent: bool,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: RegistryArgs,
}

impl Delete {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (registry, subject) = (self.connect.registry(env, console)?, &self.subject.subject);
        let versions = match self.subject.version {
            Some(version) => vec![version],
            None => registry.versions(subject, self.permanent).await?.into_iter().map(Version::Number).collect(),
        };
        let mut entries = Vec::new();
        for version in versions {
            entries.push(registry.version(subject, version, self.permanent).await?);
        }
        super::table(&entries).print(self.change.output, console)?;
        console.flush()?;
        if self.change.dry_run {
            console.say("nothing was deleted, as this is a dry run");
            return Ok(());
        }
        let what = format!("{} of {subject}", counted(entries.len() as u64, "version"));
        let question = match self.permanent {
            true => format!("delete {what} for good, so that records with their ids may become unreadable?"),
            false => format!("delete {what}?"),
        };
        console.confirm(env, self.change.yes, &question, "nothing was deleted").await?;
        let version = self.subject.version.map(|_| entries[0].version);
        match registry.delete(subject, version, false).await {
            // It is soft-deleted already.
            Err(error) if matches!(error.code, Some(40404 | 40406)) || self.permanent && error.is_not_found() => {}
            deleted => _ = deleted?,
        }
        if self.permanent {
            registry.delete(subject, version, true).await?;
        }
        console.say(&format!("deleted {what}{}", if self.permanent { "" } else { "; their ids can still be read" }));
        Ok(())
    }
}
