//! `ottla doctor` connects as a client does, first to each bootstrap server and then to each address that the brokers
//! advertise. It prints each step, and the remedy for one that fails.
mod advertised_address;
mod connection_steps;
mod finding;
mod probes;

use std::collections::BTreeSet;
use std::sync::Arc;

use clap::Args;
use client::Address;
use env::Env;
use protocol::metadata_response::MetadataResponse;
use serde::Serialize;
use serde_json::json;
use tokio::sync::{Semaphore, oneshot};

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, counted, printable, to_json};
use connection_steps::ConnectionSteps;
use finding::{Finding, Problem, Step};

#[derive(Args, Debug)]
pub struct Doctor {
    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// The most addresses that are checked at the same time.
const CONCURRENT_CHECKS_MAX: usize = 32;

/// The steps of the connection to one address. Only the last one may have failed.
#[derive(Serialize)]
struct AddressReport {
    address: String,
    /// The broker that advertises the address, or `None` for a bootstrap server.
    broker: Option<i32>,
    steps: Vec<Finding>,
}

impl AddressReport {
    fn problem(&self) -> Option<Problem> {
        self.steps.last()?.problem
    }
}

/// What the bootstrap servers have said about their cluster.
#[derive(Default)]
struct Discovered {
    cluster_id: Option<String>,
    brokers: BTreeSet<(i32, Address)>,
}

impl Doctor {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let settings = self.connect.settings(&env, console)?;
        let steps = ConnectionSteps { env: env.clone(), security: settings.security, options: settings.options };
        let (mut reports, mut discovered) = (Vec::new(), Discovered::default());

        let bootstrap = settings.bootstrap.into_iter().map(|address| {
            let steps = steps.clone();
            async move {
                let mut passed = Vec::new();
                let metadata = Box::pin(steps.follow(&address, &mut passed)).await.map(|(_, metadata)| metadata);
                (address, passed, metadata)
            }
        });
        for check in start_all(&env, bootstrap) {
            let (address, mut steps, metadata) = check.await.map_err(|_| Failure::interrupted())?;
            steps.push(metadata.map_or_else(|failure| failure, |metadata| discovered.add(metadata)));
            reports.push(self.show(AddressReport { address: address.to_string(), broker: None, steps }, console)?);
        }

        let advertised = discovered.brokers.into_iter().map(|(id, address)| {
            let (steps, cluster_id) = (steps.clone(), discovered.cluster_id.clone().unwrap_or_default());
            async move {
                let steps = advertised_address::check(&steps, &cluster_id, id, &address).await;
                AddressReport { address: address.to_string(), broker: Some(id), steps }
            }
        });
        for check in start_all(&env, advertised) {
            reports.push(self.show(check.await.map_err(|_| Failure::interrupted())?, console)?);
        }
        self.conclude(&reports, discovered.cluster_id, console)
    }

    /// Prints the steps of an address as soon as they are known. For an advertised address the last step is enough.
    fn show(&self, report: AddressReport, console: &mut Console) -> Result<AddressReport, Failure> {
        if self.output == Output::Json {
            return Ok(report);
        }
        let (title, skipped) = match report.broker {
            Some(id) => (format!("broker {id}, advertised as {}", report.address), report.steps.len() - 1),
            None => (format!("bootstrap server {}", report.address), 0),
        };
        console.print(&printable(&title))?;
        for Finding { step, problem, message, remedy } in &report.steps[skipped..] {
            let (verdict, step) = (if problem.is_some() { "FAILED" } else { "ok" }, to_json(step));
            console.print(&format!(
                "  {verdict:<6}  {:<8}  {}",
                step.as_str().unwrap_or_default(),
                printable(message)
            ))?;
            if let Some(remedy) = remedy {
                console.print(&format!("  {:<6}  {:<8}  {}", "", "remedy", printable(remedy)))?;
            }
        }
        console.flush()?;
        Ok(report)
    }

    fn conclude(
        &self,
        reports: &[AddressReport],
        cluster_id: Option<String>,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let problems: Vec<Problem> = reports.iter().filter_map(AddressReport::problem).collect();
        console.print(&match (self.output, problems.len()) {
            (Output::Json, count) => {
                json!({ "ok": count == 0, "cluster_id": cluster_id, "addresses": reports }).to_string()
            }
            (Output::Table, 0) => "\nA client on this machine can reach every broker.".to_owned(),
            (Output::Table, count) => format!("\n{} found.", counted(count as u64, "problem")),
        })?;
        let Some(first) = problems.first() else { return Ok(()) };
        let exit = if cluster_id.is_some() { Exit::Unhealthy } else { first.exit() };
        // The failure is silent because the output has already named the problems.
        Err(Failure { exit, silent: true, ..Failure::new("a connection has failed") })
    }
}

impl Discovered {
    /// Takes in the response of a bootstrap server, and returns the result of its last step.
    fn add(&mut self, metadata: MetadataResponse) -> Finding {
        let cluster_id = metadata.cluster_id.unwrap_or_default();
        let first = self.cluster_id.get_or_insert_with(|| cluster_id.clone());
        if *first != cluster_id {
            let message = format!("this server is in the cluster {cluster_id}, and an earlier one in {first}");
            let remedy = "list only brokers of one cluster as bootstrap servers";
            return Finding::failed(Step::Metadata, Problem::OtherCluster, message, remedy);
        }
        if metadata.brokers.is_empty() {
            let message = "no running broker advertises this listener";
            let remedy =
                "add the listener to advertised.listeners of every broker, or wait until the brokers are ready";
            return Finding::failed(Step::Metadata, Problem::NoBrokers, message, remedy);
        }
        let count = counted(metadata.brokers.len() as u64, "running broker");
        for broker in metadata.brokers {
            // No connection reaches port 0, so a port that is out of range is reported as unreachable.
            self.brokers.insert((broker.node_id, Address::new(broker.host, broker.port.try_into().unwrap_or(0))));
        }
        Finding::passed(Step::Metadata, format!("the cluster {cluster_id} has {count}"))
    }
}

/// Runs checks side by side, so that the timeouts of unreachable addresses do not add up.
fn start_all<F>(env: &Env, checks: impl Iterator<Item = F>) -> Vec<oneshot::Receiver<F::Output>>
where
    F: Future<Output: Send> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(CONCURRENT_CHECKS_MAX));
    let start = |check: F| {
        let (permits, (sender, receiver)) = (permits.clone(), oneshot::channel());
        let task = async move {
            let _permit = permits.acquire().await;
            drop(sender.send(check.await));
        };
        env.spawn.task("doctor", Box::pin(task));
        receiver
    };
    checks.map(start).collect()
}
