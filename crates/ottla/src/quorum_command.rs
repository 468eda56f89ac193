//! `ottla quorum` repairs the metadata log of a stopped node. It lives here and not among the client commands, because it
//! reads a node's configuration.
use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli::{Console, Failure};
use env::Env;
use node::quorum_recovery::{self, Recovery};
use node_config::{Config, Profile};

use crate::config_loading::ConfigSources;

#[derive(Debug, Subcommand)]
pub enum QuorumCommand {
    /// Make this stopped controller the only voter, after a majority of the voters is lost for good
    ///
    /// Stop all nodes first. Run it with --dry-run on every controller that has its disk, and then without on the one
    /// whose log ends last: on one node only. Metadata changes that this log lacks are lost; no partition is touched.
    Recover(Recover),
    /// Set this stopped node's metadata log aside, so that it fetches the cluster's at its next start
    Rejoin(NodeConfig),
}

#[derive(Args, Debug)]
pub struct Recover {
    #[command(flatten)]
    node: NodeConfig,
    /// Read this copy of another node's directory `metadata`, such as a broker's that ends later
    #[arg(long, value_name = "DIRECTORY")]
    from: Option<PathBuf>,
    /// Show where the log ends and what may be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

#[derive(Args, Clone, Debug)]
pub struct NodeConfig {
    /// The node's server.properties; the KAFKA_* variables count as they do for `ottla server`
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a key of the configuration; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
}

pub async fn run(command: QuorumCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        QuorumCommand::Recover(recover) => recover.run(&env, console).await,
        QuorumCommand::Rejoin(node) => match quorum_recovery::rejoin(&env, &node.load()?).await.map_err(failed)? {
            Some(old) => console.print(&format!(
                "The metadata log is kept in {}. Start the node: it fetches the cluster's metadata and keeps its partitions.",
                old.display()
            )),
            None => console.print("This node has no metadata log. Start it: it fetches the cluster's metadata."),
        },
    }
}

impl Recover {
    async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let (config, from) = (self.node.load()?, self.from.as_deref());
        let found = quorum_recovery::recover(env, &config, from, true).await.map_err(failed)?;
        console.print(&describe(&found, env.clock.wall_ms()))?;
        console.flush()?;
        if self.dry_run {
            return Ok(());
        }
        let question = format!("Are all nodes stopped, and is node {} to become the only voter?", config.node_id);
        console.confirm(env, self.yes, &question, "nothing was changed").await?;
        let done = quorum_recovery::recover(env, &config, from, false).await.map_err(failed)?;
        let kept = done.old_log.map(|old| format!(" Its former metadata log is kept in {}.", old.display()));
        console.print(&format!(
            "\nNode {} is the only voter now.{}\n{NEXT_STEPS}",
            config.node_id,
            kept.unwrap_or_default()
        ))
    }
}

const NEXT_STEPS: &str = "\
1. Run `ottla quorum rejoin --config FILE` on every other node that has its disk, also on one that turns up later.
2. Start this node and all others. Controllers with empty disks become voters again if controller.quorum.voters
   lists them or they have controller.quorum.auto.join.enable=true; otherwise use `ottla cluster voter add`.
3. A partition gets the replica with the best log as its leader once all of its replicas run, also with empty disks.
   If a broker stays away, `ottla partition elect --all --unclean` elects the best log among those that run.
4. Drains and balancing have ended, and healing is off. Once all brokers are back, delete or set ottla.heal.after.ms and
   ottla.balance.after.ms, which are now -1 in the default configuration of all brokers.";

const UPGRADE_NOTICE: &str = "\
The quorum is static, and the recovery raises kraft.version to 1, which cannot be undone. To keep it static with a
single voter, first leave only this node in controller.quorum.voters, on all nodes.\n";

fn describe(found: &Recovery, now_ms: i64) -> String {
    let Recovery { cluster_id, last, topics, partitions, .. } = found;
    let age = found.last_written.map(|time| format!(", written {} s ago", now_ms.saturating_sub(time.0).max(0) / 1000));
    let brokers: Vec<String> = found.brokers.iter().map(ToString::to_string).collect();
    let damage: String = found.damage.iter().map(|damage| format!("Damage: {damage}.\n")).collect();
    let upgrade = if found.raises_kraft_version { UPGRADE_NOTICE } else { "" };
    format!(
        "The metadata log of cluster {cluster_id} ends at epoch {}, offset {}{}.\n\
         It has {topics} topics with {partitions} partitions, and the brokers {}.\n\
         {damage}{upgrade}\
         Recover from the surviving log with the highest epoch, and among those the highest offset.\n\
         What may be lost:\n\
         - Every later change of topics, partitions, replicas, configurations, ACLs, users and quotas. Deleted topics and\n  \
           revoked permissions may come back. Logs of topics that were created later stay on the disks as strays.\n\
         - Records that only the lost disks had.",
        last.epoch,
        last.offset,
        age.unwrap_or_default(),
        brokers.join(", "),
    )
}

impl NodeConfig {
    pub fn has_file(&self) -> bool {
        self.config.is_some()
    }

    /// Also accepts the values that a node loads only with `ottla.takeover=true`, which it may have had as an override.
    pub fn load_of_takeover(mut self) -> Result<Config, Failure> {
        self.clone().load().or_else(|_| {
            self.overrides.push("ottla.takeover=true".to_owned());
            Ok(Config { is_takeover: false, ..self.load()? })
        })
    }

    pub fn load(self) -> Result<Config, Failure> {
        let sources = ConfigSources::read(Profile::Server, self.config.as_deref(), self.overrides);
        sources.and_then(|sources| sources.load()).map_err(Failure::usage)
    }
}

pub fn failed(error: node::StartError) -> Failure {
    Failure::new(error.to_string())
}
