//! A load generator over plain sockets, which measures the broker and not a client: batches are built once, and one thread
//! keeps a fixed number of requests in flight on each connection. Works with any Kafka. Prints one JSON object.
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

mod blocking_clients;
mod connection;
mod coordinator_requests;
mod create_topic;
mod disk_baseline;
mod event_loop;
mod fetch;
mod idle_consumers;
mod metadata_scale;
mod offset_commits;
mod produce;
mod rebalances;
mod share_groups;
mod socket_baseline;
mod tailing_consumers;
mod transactions;

/// The broker's allocator, so that the memory of metadata is measured as a node would use it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(name = "bench", about = "Raw load for any Kafka broker on this machine")]
struct Arguments {
    /// Address of the broker, which must lead every partition
    #[arg(long, default_value = "127.0.0.1:9092")]
    address: std::net::SocketAddr,
    #[command(subcommand)]
    load: Load,
}

#[derive(Subcommand)]
enum Load {
    /// Write one batch per request, round robin over the partitions
    Produce(produce::Options),
    /// Read a topic from its start, again and again
    Fetch(fetch::Options),
    /// Write at a fixed rate, with readers that wait at the end of the log
    Tail(tailing_consumers::Options),
    /// Wait for records that do not come, until standard input is closed
    Idle(idle_consumers::Options),
    /// Write one transaction after the other, of one batch each
    Transactions(transactions::Options),
    /// Commit one offset after the other
    Commits(offset_commits::Options),
    /// Measure how long a rebalance takes until every member has its new assignment
    Rebalances(rebalances::Options),
    /// Take records in a share group, and acknowledge them
    Shares(share_groups::Options),
    /// Create a topic, and measure the request and the time until every partition has a leader
    Create(create_topic::Options),
    /// Measure the metadata of a very large cluster in a controller of this process, without a broker
    Metadata(metadata_scale::Options),
    /// Write and sync a file of this machine, without a broker
    Disk(disk_baseline::Options),
    /// Send bytes to sockets of this machine, without a broker
    Kernel(socket_baseline::Options),
}

/// The topic of a benchmark, which is created if it is missing.
#[derive(Clone, clap::Args)]
struct Topic {
    #[arg(long)]
    topic: String,
    /// Number of partitions, if the topic must be created
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// Configuration as KEY=VALUE, if the topic must be created; may be repeated
    #[arg(long)]
    config: Vec<String>,
}

/// How long a benchmark runs.
#[derive(Clone, clap::Args)]
struct Span {
    /// Seconds to measure; a warm-up of the same length, but at most two seconds, goes before
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Send this many requests on each connection instead, without a warm-up; for counting instructions
    #[arg(long)]
    requests: Option<u64>,
}

/// The duration that is assumed if a request count is given instead. It is never reached.
const FAR: Duration = Duration::from_secs(3600);

impl Span {
    fn measured(&self) -> Duration {
        if self.requests.is_some() { FAR } else { Duration::from_secs_f64(self.seconds) }
    }

    fn warm_up(&self) -> Duration {
        if self.requests.is_some() { Duration::ZERO } else { self.measured().min(Duration::from_secs(2)) }
    }

    /// How many requests each connection sends.
    fn requests_max(&self) -> u64 {
        self.requests.unwrap_or(u64::MAX)
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let report = match arguments.load {
        Load::Produce(options) => produce::run(arguments.address, &options),
        Load::Fetch(options) => fetch::run(arguments.address, &options),
        Load::Tail(options) => tailing_consumers::run(arguments.address, &options),
        Load::Idle(options) => idle_consumers::run(arguments.address, &options),
        Load::Transactions(options) => transactions::run(arguments.address, &options),
        Load::Commits(options) => offset_commits::run(arguments.address, &options),
        Load::Rebalances(options) => rebalances::run(arguments.address, &options),
        Load::Shares(options) => share_groups::run(arguments.address, &options),
        Load::Create(options) => create_topic::run(arguments.address, &options),
        Load::Metadata(options) => metadata_scale::run(&options),
        Load::Disk(options) => disk_baseline::run(&options),
        Load::Kernel(options) => socket_baseline::run(&options),
    };
    match report {
        Ok(report) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}
