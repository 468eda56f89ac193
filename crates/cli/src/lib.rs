//! The `ottla` commands: argument parsing, confirmation prompts and printing. The `client` crate does the work, against
//! any Kafka cluster; only `log` and `security` work on local files. Data goes to stdout, and messages go to stderr.

mod acl;
mod bench;
mod broker;
mod change_args;
mod cluster;
mod command_config;
mod command_error;
pub mod completions;
mod config;
mod connection_args;
mod consume;
mod csv_input;
mod doctor;
mod group;
mod link;
mod log;
mod offset_syntax;
mod operation;
mod partition;
mod plan;
mod produce;
mod quota;
mod record_decoding;
mod record_format;
mod registry_args;
mod schema;
pub mod secured_settings;
mod security;
mod standard_streams;
mod table;
mod table_output;
mod takeover;
mod text_encoding;
mod tier;
mod top;
mod topic;
mod transaction;
mod user;

use clap::Subcommand;
use env::{BoxFuture, Env};

pub use self::takeover::TakeoverProgressCommand;
pub use acl::AclCommand;
pub use bench::BenchCommand;
pub use broker::BrokerCommand;
pub use cluster::{ClusterCommand, ClusterInit, NamedNode, Restore};
pub use command_error::{Exit, Failure};
pub use completions::Completions;
pub use config::ConfigCommand;
pub use connection_args::{ConnectionArgs, size_in};
pub use consume::Consume;
pub use doctor::Doctor;
pub use group::GroupCommand;
pub use link::LinkCommand;
pub use log::LogCommand;
pub use partition::PartitionCommand;
pub use plan::{ApplyCommand, ExportCommand, PlanCommand};
pub use produce::Produce;
pub use quota::QuotaCommand;
pub use schema::SchemaCommand;
pub use security::SecurityCommand;
pub use standard_streams::Console;
pub use table::TableCommand;
pub use table_output::{Output, Table, counted, printable, size, time_span};
pub use tier::TierCommand;
pub use top::Top;
pub use topic::TopicCommand;
pub use transaction::TransactionCommand;
pub use user::UserCommand;

/// The client commands and offline tools of `ottla`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List, add and remove ACLs
    #[command(subcommand)]
    Acl(Box<AclCommand>),
    /// Change topics, configs, ACLs, quotas and schemas to match a YAML file; shows the plan, and asks for confirmation
    Apply(ApplyCommand),
    /// Measure a cluster's produce and consume throughput and latency
    #[command(subcommand)]
    Bench(BenchCommand),
    /// List, drain and remove brokers, and prepare their restart
    #[command(subcommand)]
    Broker(BrokerCommand),
    /// Show the cluster's nodes and features, check its health, and balance it
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Print a shell completion script for commands, topics and groups
    Completions(Completions),
    /// Show and change configurations of topics, brokers, groups and client metrics
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Consume records and print them
    Consume(Consume),
    /// Follow a connection step by step, and name what is wrong with it
    Doctor(Doctor),
    /// Print the topics, configs, ACLs, quotas and schemas as a YAML file for `ottla plan`
    Export(ExportCommand),
    /// Show groups, reset their offsets and delete them
    #[command(subcommand)]
    Group(GroupCommand),
    /// Mirror another cluster with equal offsets, migrate from it, and fail over
    #[command(subcommand)]
    Link(Box<LinkCommand>),
    /// Inspect the data directory of a stopped broker
    #[command(subcommand)]
    Log(LogCommand),
    /// List and move partitions, and elect their leaders
    #[command(subcommand)]
    Partition(PartitionCommand),
    /// Show what `ottla apply` would change
    Plan(PlanCommand),
    /// Produce records from stdin
    Produce(Box<Produce>),
    /// List, set and remove the quotas of users, client ids and IP addresses
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// List, print, register, check and delete the schemas of a schema registry
    #[command(subcommand)]
    Schema(Box<SchemaCommand>),
    /// Create certificates and settings for a secured cluster
    #[command(subcommand)]
    Security(SecurityCommand),
    /// List, describe, flush and reset the Iceberg tables of topics
    #[command(subcommand)]
    Table(TableCommand),
    /// Show the state of tiered storage, claim the bucket, and resolve conflicts with it
    #[command(subcommand)]
    Tier(TierCommand),
    /// Show brokers, topics, groups and clients by rate and lag, live
    Top(Top),
    /// Create, list, describe, change, trim and delete topics
    #[command(subcommand)]
    Topic(TopicCommand),
    /// Show transactions, and abort hanging ones
    #[command(subcommand)]
    Transaction(TransactionCommand),
    /// List, create and delete SCRAM users, and change their passwords
    #[command(subcommand)]
    User(UserCommand),
}

/// Runs a command to its end. Returns the exit code. The future is boxed so that it is compiled in this crate, and not
/// in the one that awaits it.
pub fn run(command: Command, env: Env, console: Console) -> BoxFuture<u8> {
    Box::pin(dispatch(command, env, console))
}

async fn dispatch(command: Command, env: Env, mut console: Console) -> u8 {
    let done = match command {
        Command::Acl(command) => acl::run(*command, env, &mut console).await,
        Command::Apply(apply) => Box::pin(apply.run(env, &mut console)).await,
        Command::Bench(command) => bench::run(command, env, &mut console).await,
        Command::Broker(command) => Box::pin(broker::run(command, env, &mut console)).await,
        Command::Cluster(command) => Box::pin(cluster::run(command, env, &mut console)).await,
        Command::Completions(completions) => completions::run(&completions, &mut console),
        Command::Config(command) => config::run(command, env, &mut console).await,
        Command::Consume(consume) => Box::pin(consume::run(consume, env, &mut console)).await,
        Command::Doctor(doctor) => Box::pin(doctor.run(env, &mut console)).await,
        Command::Export(export) => Box::pin(export.run(env, &mut console)).await,
        Command::Group(command) => group::run(command, env, &mut console).await,
        Command::Link(command) => Box::pin(link::run(*command, env, &mut console)).await,
        Command::Log(command) => log::run(command, env, &mut console).await,
        Command::Partition(command) => Box::pin(partition::run(command, env, &mut console)).await,
        Command::Plan(plan) => Box::pin(plan.run(env, &mut console)).await,
        Command::Produce(produce) => Box::pin(produce::run(*produce, env, &mut console)).await,
        Command::Quota(command) => Box::pin(quota::run(command, env, &mut console)).await,
        Command::Schema(command) => Box::pin(schema::run(*command, env, &mut console)).await,
        Command::Security(command) => security::run(command, &env, &mut console),
        Command::Table(command) => Box::pin(table::run(command, env, &mut console)).await,
        Command::Tier(command) => tier::run(command, env, &mut console).await,
        Command::Top(top) => Box::pin(top.run(env, &mut console)).await,
        Command::Topic(command) => topic::run(command, env, &mut console).await,
        Command::Transaction(command) => transaction::run(command, env, &mut console).await,
        Command::User(command) => Box::pin(user::run(command, env, &mut console)).await,
    };
    finish(done, console)
}

/// Flushes the output, prints the command's failure if there is one, and returns the exit code.
pub fn finish(done: Result<(), Failure>, mut console: Console) -> u8 {
    let flushed = console.flush();
    match done.and(flushed) {
        Ok(()) => Exit::Done as u8,
        Err(failure) => {
            console.report(&failure);
            failure.exit as u8
        }
    }
}
