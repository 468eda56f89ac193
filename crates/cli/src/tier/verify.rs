//! `ottla tier verify` compares the heads in the bucket with their objects, and names each gap with its remedy.
use clap::Args;
use client::admin::tier_verification::{self, PartitionVerdict};
use env::Env;
use private_api::tier::HeadState;
use serde_json::json;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, counted, to_json};

#[derive(Args, Debug)]
pub struct Verify {
    /// Verify only this topic
    #[arg(add = crate::completions::topics())]
    topic: Option<String>,

    /// Output format: text, or one JSON object with the keys of the objects
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Verify {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(env, console)?;
        let (verdicts, errors) = tier_verification::verify(&session, self.topic).await?;
        let incomplete = verdicts.iter().filter(|it| !it.found.is_whole()).count() as u64;

        if self.output == Output::Json {
            let is_whole = incomplete == 0 && errors.is_empty();
            console.print(&json!({ "is_whole": is_whole, "partitions": to_json(&verdicts) }).to_string())?;
        } else {
            for verdict in &verdicts {
                let sentences = Vec::from_iter(findings(verdict).into_iter().chain(remedy(verdict)));
                if !sentences.is_empty() {
                    console.print(&format!("{}/{}: {}", verdict.topic, verdict.partition, sentences.join(" ")))?;
                }
            }
            let objects = counted(verdicts.iter().map(|it| it.found.objects).sum(), "object");
            let whole = verdicts.len() as u64 - incomplete;
            console.print(&format!(
                "Whole: {whole} of {}, with {objects} in all.",
                counted(verdicts.len() as u64, "partition")
            ))?;
        }

        let mut failures: Vec<Failure> = errors.into_iter().map(Failure::from).collect();
        if incomplete > 0 {
            let what = format!("the bucket lacks objects of {}", counted(incomplete, "partition"));
            failures.insert(0, Failure { exit: Exit::Unhealthy, ..Failure::new(what) });
        }
        console.end(failures)
    }
}

pub(super) fn findings(PartitionVerdict { found, .. }: &PartitionVerdict) -> Vec<String> {
    let mut sentences = match found.head {
        HeadState::Behind => vec!["Its head has gone back to an older state.".to_owned()],
        HeadState::Damaged => vec!["Its head is damaged.".to_owned()],
        HeadState::Intact => Vec::new(),
        HeadState::Missing => vec!["Its head is missing.".to_owned()],
    };
    if !found.gaps.is_empty() {
        let gaps =
            Vec::from_iter(found.gaps.iter().map(|gap| format!("{} to {}", gap.start, gap.end.saturating_sub(1))));
        sentences.push(format!("The bucket lacks the offsets {}.", gaps.join(" and ")));
    }
    if found.missing_discarded_objects > 0 {
        let objects = counted(found.missing_discarded_objects, "object");
        sentences.push(format!("It lacks {objects} that `ottla topic restore` would need."));
    }
    if found.unnamed_objects > 0 {
        sentences.push(format!("It has {} that no head names.", counted(found.unnamed_objects, "object")));
    }
    sentences
}

fn remedy(PartitionVerdict { topic, partition, has_leader, found }: &PartitionVerdict) -> Option<String> {
    Some(match found.head {
        HeadState::Intact if found.gaps.is_empty() && found.missing_discarded_objects == 0 => return None,
        HeadState::Intact if found.gaps.is_empty() => {
            "The log itself is whole. Put the objects back, or let the delete delay pass.".to_owned()
        }
        HeadState::Intact if *has_leader && found.is_backup => "The leader uploads its log again.".to_owned(),
        HeadState::Intact if *has_leader => format!(
            "The leader uploads what it still has. Put the other objects back, or give them up with `ottla topic repair \
             {topic} --partition {partition} --give-up`."
        ),
        _ => format!("Run `ottla tier resolve {topic} --rebuild-head`."),
    })
}
