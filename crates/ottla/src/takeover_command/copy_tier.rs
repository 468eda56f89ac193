//! `ottla takeover copy-tier`: its arguments, and what it prints.
use clap::Args;
use cli::{ConnectionArgs, Console, Failure, Output, counted, printable, size, size_in};
use client::Client;
use env::Env;
use takeover::tiered::{self, CopiedPartition, CopyOptions, CopyReport};

use crate::quorum_command::NodeConfig;

#[derive(Args, Debug)]
pub struct CopyTier {
    #[command(flatten)]
    node: NodeConfig,
    /// The most bytes to copy in a second
    #[arg(long, value_name = "SIZE", default_value = "50MiB", value_parser = size_in(1024..=u32::MAX))]
    rate: u32,
    /// How many partitions are copied at the same time
    #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    parallel: u8,
    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    #[command(flatten)]
    connect: ConnectionArgs,
}

impl CopyTier {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let config = Box::new(self.node.load_of_takeover()?);
        if config.tier.is_none() {
            let remedy = "add it to the file of --config, or give it with --override, as the nodes will have it";
            return Err(Failure::usage("the configuration has no ottla.tier.url").remedy(remedy));
        }
        let settings = self.connect.settings(&env, console)?;
        let (secured, bootstrap, connection) = (settings.security.secure(&env), settings.bootstrap, settings.options);
        let connect = || Client::new(secured.clone(), bootstrap.clone(), connection.clone());
        let options =
            CopyOptions { bytes_per_second_max: self.rate.into(), concurrent_partitions: self.parallel.into() };
        let mut progress = |bytes| console.progress(&format!("copied {}", size(bytes)));
        let report = Box::pin(tiered::copy_tier(&env, &connect, &config, options, &mut progress)).await;
        console.end_progress();
        let report = report.map_err(Failure::new)?;
        match self.output {
            Output::Json => console.print(&serde_json::json!(report).to_string())?,
            Output::Table => describe(&report).iter().try_for_each(|line| console.print(&printable(line)))?,
        }
        console.flush()?;
        match report.partitions.iter().filter(|partition| partition.error.is_some()).count() {
            0 => Ok(()),
            failed => Err(Failure::new(format!("the copy of {} is incomplete", counted(failed as u64, "partition")))
                .remedy("run the command again, which continues where it has stopped")),
        }
    }
}

fn describe(report: &CopyReport) -> Vec<String> {
    let failure = |CopiedPartition { topic, partition, error, .. }: &CopiedPartition| {
        Some(format!("{topic}-{partition}: {}", error.as_ref()?))
    };
    let mut lines: Vec<String> = report.partitions.iter().filter_map(failure).collect();
    let complete = counted((report.partitions.len() - lines.len()) as u64, "partition");
    lines.push(format!("Copied {}. The bucket has the remote records of {complete}.", size(report.copied_bytes)));
    if !report.still_copying.is_empty() {
        lines.push(format!(
            "Kafka still tiers these topics: {}. Just before you replace the first node, set \
             remote.log.copy.disable=true, local.retention.ms=-2 and local.retention.bytes=-2 on each, and run this \
             command once more.",
            report.still_copying.join(", ")
        ));
    }
    lines
}
