//! A real cluster of three nodes under the simulator's clients and checks, while topics, leaders, groups and nodes come
//! and go. The race search and the test of all features differ only in their nodes' settings, their pace and their faults.
pub mod client_thread;
mod cluster_client;
mod deleted_topic_offsets;
mod directory_moves;
mod http_client;
mod nodes;
mod pace;
mod proxy_clients;
mod table_rows;
mod workload;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use env::Env;
use env::sim::SeededRng;

pub use self::cluster_client::ClusterClient;
pub use self::http_client::HttpClient;
pub use self::nodes::{NODES, Nodes, Ports, addresses, common_settings, host_of, log_dirs_of};
pub use self::pace::Pace;
pub use self::workload::LASTING_TOPIC;
use self::workload::Workload;
use crate::harness::{Signal, TIMEOUT};

pub struct ClusterRun {
    /// On a slow machine the faults go on for longer, until each has happened.
    pub duration: Duration,
    pub faults: &'static [Fault],
    pub pace: Pace,
    /// The environment of the idempotent producers and the plain consumers, which keep their connections.
    pub record_clients: Env,
    pub other_clients: Env,
    pub http: HttpClient,
    /// The path at which the test sees the root of the nodes' file systems.
    pub root: PathBuf,
}

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    MoveLeaders,
    /// SIGSTOP, for less than a broker's session.
    PauseBriefly,
    /// SIGSTOP, until the other nodes have taken over.
    PauseUntilFenced,
    Restart(Signal),
}

/// How often a long wait prints its reason.
const REPORT_INTERVAL: Duration = Duration::from_secs(15);
const BRIEF_PAUSE: Duration = Duration::from_secs(2);

impl ClusterRun {
    pub async fn run(self, nodes: &mut Nodes) {
        let mut chance = SeededRng::new(self.other_clients.rng.next_u64());
        let mut workload = Box::pin(Workload::start(&self, nodes.ports, chance.fork())).await;

        let began = Instant::now();
        for (round, fault) in self.faults.iter().cycle().enumerate() {
            // A restart would also end a stall, so the cluster must be whole and make progress before each fault.
            workload.until_whole_and_moving(nodes).await;
            tokio::time::sleep(self.pace.time_between_faults()).await;
            if round >= self.faults.len() && began.elapsed() >= self.duration {
                break;
            }

            let node = chance.index(NODES);
            println!("{:.1?}: {fault:?}, node {}", began.elapsed(), node + 1);
            workload.cluster.move_between_directories(&mut chance).await;
            match fault {
                Fault::MoveLeaders => workload.cluster.move_leaders(node, &mut chance).await,
                Fault::PauseBriefly => nodes.pause(node, tokio::time::sleep(BRIEF_PAUSE)).await,
                Fault::PauseUntilFenced => nodes.pause(node, workload.cluster.until_fenced(node)).await,
                Fault::Restart(signal) => nodes.restart(node, *signal).await,
            }
        }

        println!("{:.1?}: the faults are over", began.elapsed());
        workload.until_all_clients_have_worked(nodes).await;
        Box::pin(workload.finish_and_verify(&self, chance)).await;
    }
}

pub fn seconds_from(variable: &str, by_default: u64) -> Duration {
    Duration::from_secs(std::env::var(variable).map_or(by_default, |text| text.parse().expect("a number of seconds")))
}

pub async fn in_time<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, Box::pin(work)).await;
    done.unwrap_or_else(|_| panic!("the cluster has stalled: {what}"))
}

/// Repeats an attempt until it succeeds. If it never does, the test fails with its last problem.
pub async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    let mut report_at = REPORT_INTERVAL;
    loop {
        let problem = match attempt().await {
            Ok(value) => return value,
            Err(problem) => problem,
        };

        let waited = began.elapsed();
        assert!(waited < TIMEOUT, "the cluster has stalled: {problem}");
        if waited >= report_at {
            println!("after {waited:.0?}: {problem}");
            report_at += REPORT_INTERVAL;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

pub fn require(holds: bool, problem: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(problem.into()) }
}
