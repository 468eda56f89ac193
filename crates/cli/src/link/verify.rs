//! `ottla link verify` prints how the mirrors differ from their source, and what could not be compared.
use clap::Args;
use client::admin::links::verification::{self, Verification};
use env::Env;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, counted, printable, to_json};

/// The text has this many lines of each kind. JSON has all.
const LINES_MAX: usize = 50;

#[derive(Args, Debug)]
pub struct Verify {
    /// Name of the link
    #[arg(value_parser = super::link_name)]
    name: String,

    /// Compare only the records of this topic; repeatable
    #[arg(long, add = crate::completions::topics())]
    topic: Vec<String>,

    /// Compare all batches instead of a sample, and the last value of each key of compacted topics
    #[arg(long)]
    deep: bool,

    /// Output format: text, or one JSON object
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Verify {
    pub(super) async fn run(&self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(env, console)?;
        let status = verification::read_status(&session, &self.name, self.deep).await?;
        let found = Box::pin(verification::verify(&session, &status, &self.topic, self.deep)).await?;

        match self.output {
            Output::Json => console.print(&to_json(&found).to_string())?,
            Output::Table => print(&found, console)?,
        }
        console.flush()?;

        if !found.differences.is_empty() {
            let differences = counted(found.differences.len() as u64, "difference");
            return Err(Failure::new(format!("the comparison with the source has found {differences}")));
        }
        if !found.errors.is_empty() {
            return Err(Failure::unfinished(
                "no difference was found, but errors have kept a part from being compared",
            ));
        }
        console.say("no difference was found");
        Ok(())
    }
}

fn print(found: &Verification, console: &mut Console) -> Result<(), Failure> {
    let Verification { partitions, equal_batches, keys, groups, .. } = found;
    console
        .print(&format!("partitions: {partitions}, equal batches: {equal_batches}, keys: {keys}, groups: {groups}"))?;

    let kinds = [("difference", &found.differences), ("error", &found.errors), ("not compared", &found.not_compared)];
    for (kind, texts) in kinds {
        texts.iter().take(LINES_MAX).try_for_each(|text| console.print(&printable(&format!("{kind}: {text}"))))?;
        if let hidden @ 1.. = texts.len().saturating_sub(LINES_MAX) {
            console.print(&format!("… and {hidden} more; see -o json"))?;
        }
    }
    Ok(())
}
