//! `ottla dev --brokers 3`: a development cluster on this machine. Each broker is an `ottla server` process of its own,
//! so that the user can kill any of them. A killed broker is restarted.
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use client::{Address, Client, ConnectionOptions, Topics};
use env::child_process::{self, ChildExit, Handle};
use env::real::Runtime;
use env::{Disk, Env, Instant, OpenOptions};
use tokio::sync::mpsc;

use crate::banner::program;
use crate::server_command::{remove, temporary_directory};

/// The options of the command line.
pub struct Cluster {
    pub brokers: u16,
    /// The port of the first broker. The other brokers have the next ports, and the controllers the ones after these.
    pub port: u16,
    pub overrides: Vec<String>,
    pub strict: bool,
    pub ephemeral: bool,
}

pub const DEFAULT_PORT: u16 = 9092;
const DIRECTORY: &str = "./ottla-cluster";
/// The offset from a broker's Kafka port to its HTTP port. It gives 9644 for 9092, the default of a single broker.
const TO_HTTP_PORT: u16 = 552;
/// Each broker has values of its own for these keys, so an override cannot set them.
const OWN_KEYS: [&str; 8] = [
    "advertised.listeners",
    "broker.id",
    "controller.quorum.voters",
    "listeners",
    "log.dirs",
    "node.id",
    "ottla.http.listener",
    "process.roles",
];
/// How long a killed broker stays down, so that the user can watch the failover.
const RESTART_DELAY: Duration = Duration::from_secs(10);
/// How long the shutdown of the cluster waits for one broker.
const STOP_MAX: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much of a broker's log is read to find its last line.
const LOG_TAIL_BYTES: usize = 4096;

/// One broker of the cluster, whether it runs or not.
struct Broker {
    number: u16,
    arguments: Vec<String>,
    log: PathBuf,
    process: Option<Handle>,
    starts_at: Option<Instant>,
}

struct Brokers {
    env: Env,
    all: Vec<Broker>,
    /// Receives the index in `all` and the exit status of each broker process that has exited.
    ends: mpsc::Sender<(usize, ChildExit)>,
}

pub fn run(cluster: Cluster) -> ExitCode {
    let key_of = |text: &String| text.split('=').next().unwrap_or_default().trim().to_owned();
    if let Some(key) = cluster.overrides.iter().map(key_of).find(|key| OWN_KEYS.contains(&key.as_str())) {
        eprintln!("--override {key} cannot be the same for all brokers of `ottla dev --brokers`; take it out");
        return ExitCode::from(2);
    }
    let ended = match cluster.ephemeral {
        true => temporary_directory().and_then(|directory| {
            let ended = run_in(&directory, &cluster);
            remove(&directory);
            ended
        }),
        false => run_in(Path::new(DIRECTORY), &cluster),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("ottla: {reason}");
            ExitCode::FAILURE
        }
    }
}

fn run_in(directory: &Path, cluster: &Cluster) -> Result<(), String> {
    env::disk::create_dir_all(&env::real::Disk, directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?;
    let runtime = Runtime::new(1).map_err(|error| format!("threads cannot be started: {error}"))?;
    runtime.block_on(supervise(runtime.env(), directory, cluster))
}

/// Starts the brokers, starts killed ones again, and stops all at the end.
async fn supervise(env: Env, directory: &Path, cluster: &Cluster) -> Result<(), String> {
    let mut wish =
        env::process::termination().map_err(|error| format!("signal handlers cannot be installed: {error}"))?;
    let (ends, mut ended) = mpsc::channel(usize::from(cluster.brokers));
    let all = (1..=cluster.brokers).map(|number| Broker::new(number, directory, cluster)).collect();
    let mut brokers = Brokers { env: env.clone(), all, ends };
    let mut outcome = brokers.start_all();
    let mut ready = Box::pin(until_all_serve(env.clone(), cluster.brokers, cluster.port));
    let mut is_ready = false;
    while outcome.is_ok() {
        let next_start = brokers.next_start();
        tokio::select! { biased;
            () = wish.next() => break,
            Some((place, how)) = ended.recv() => outcome = brokers.ended(place, how),
            () = env.clock.sleep_until(next_start) => outcome = brokers.start_due(),
            () = &mut ready, if !is_ready => {
                is_ready = true;
                eprint!("{}", brokers.greeting(directory, cluster));
            }
        }
    }
    // The brokers stop one after the other, so that each can hand over its leaderships.
    for place in (0..brokers.all.len()).rev() {
        let Some(process) = brokers.all[place].process else { continue };
        process.terminate();
        let deadline = env.clock.now() + STOP_MAX;
        while brokers.all[place].process.is_some() {
            tokio::select! { biased;
                Some((place, _)) = ended.recv() => brokers.all[place].process = None,
                () = wish.next() => brokers.all.iter().filter_map(|broker| broker.process).for_each(Handle::kill),
                () = env.clock.sleep_until(deadline) => process.kill(),
            }
        }
    }
    outcome
}

impl Cluster {
    /// How many brokers are also controllers. A quorum of three survives one failure, and a quorum of two survives
    /// none.
    fn controllers(&self) -> u16 {
        if self.brokers < 3 { 1 } else { 3 }
    }
}

impl Broker {
    fn new(number: u16, directory: &Path, cluster: &Cluster) -> Broker {
        let port = cluster.port + number - 1;
        let controller_port = |number: u16| cluster.port + cluster.brokers + number - 1;
        let replicas = cluster.brokers.min(3);
        let name = format!("broker-{number}");
        let voter = |number: u16| format!("{number}@localhost:{}", controller_port(number));
        let clients = format!("PLAINTEXT://localhost:{port}");
        let (roles, listeners) = match number <= cluster.controllers() {
            true => ("broker,controller", format!("{clients},CONTROLLER://localhost:{}", controller_port(number))),
            false => ("broker", clients),
        };
        let memory_bytes = (env::process::memory_bytes() / 4).min(1 << 30) / u64::from(cluster.brokers);
        let settings = [
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", (1..=cluster.controllers()).map(voter).collect::<Vec<_>>().join(",")),
            ("default.replication.factor", replicas.to_string()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("listeners", listeners),
            ("log.dirs", directory.join(&name).display().to_string()),
            ("min.insync.replicas", replicas.div_ceil(2).to_string()),
            ("node.id", number.to_string()),
            ("offsets.topic.replication.factor", replicas.to_string()),
            ("ottla.http.listener", format!("127.0.0.1:{}", port + TO_HTTP_PORT)),
            ("ottla.memory.bytes", memory_bytes.to_string()),
            ("process.roles", roles.to_owned()),
        ];
        let settings = settings.into_iter().map(|(key, value)| format!("{key}={value}"));
        let mut arguments = vec!["server".to_owned(), "--ends-with-parent".to_owned()];
        arguments.extend(cluster.strict.then(|| "--strict".to_owned()));
        // The user's overrides come last, so that they take precedence.
        for setting in settings.chain(cluster.overrides.iter().cloned()) {
            arguments.extend(["--override".to_owned(), setting]);
        }
        Broker { number, arguments, log: directory.join(format!("{name}.log")), process: None, starts_at: None }
    }

    /// Returns the last line of the broker's log, which gives the reason if the broker has exited by itself.
    fn log_tail(&self) -> String {
        let read = || {
            let file = env::real::Disk.open(&self.log, OpenOptions::READ)?;
            let mut tail = [0; LOG_TAIL_BYTES];
            let from = file.len()?.saturating_sub(LOG_TAIL_BYTES as u64);
            let read = file.read_at(&mut tail, from)?;
            std::io::Result::Ok(String::from_utf8_lossy(&tail[..read]).into_owned())
        };
        read().unwrap_or_default().lines().last().unwrap_or_default().to_owned()
    }
}

impl Brokers {
    fn start_all(&mut self) -> Result<(), String> {
        (0..self.all.len()).try_for_each(|place| self.start(place))
    }

    fn start(&mut self, place: usize) -> Result<(), String> {
        let broker = &mut self.all[place];
        let child = child_process::start(&broker.arguments, &broker.log)
            .map_err(|error| format!("broker {} cannot be started: {error}", broker.number))?;
        broker.process = Some(child.handle());
        broker.starts_at = None;
        let ends = self.ends.clone();
        let wait = async move {
            let how = child.ended().await.unwrap_or(ChildExit::Killed);
            let _ = ends.send((place, how)).await; // The receiver is gone only after all brokers have been stopped.
        };
        self.env.spawn.task("broker", Box::pin(wait));
        Ok(())
    }

    fn next_start(&self) -> Instant {
        self.all.iter().filter_map(|broker| broker.starts_at).min().unwrap_or(Instant::NEVER)
    }

    fn start_due(&mut self) -> Result<(), String> {
        let now = self.env.clock.now();
        let due = |broker: &Broker| broker.starts_at.is_some_and(|at| at <= now);
        for place in 0..self.all.len() {
            if due(&self.all[place]) {
                self.start(place)?;
                let Broker { number, process, .. } = &self.all[place];
                let id = process.map_or(0, Handle::id);
                eprintln!("Broker {number} starts again, as process {id}.");
            }
        }
        Ok(())
    }

    /// Handles the exit of a broker. A killed one is restarted later; one that has failed by itself ends the whole
    /// cluster.
    fn ended(&mut self, place: usize, how: ChildExit) -> Result<(), String> {
        let broker = &mut self.all[place];
        broker.process = None;
        if how == ChildExit::Killed {
            eprintln!("Broker {} was killed. It starts again in {} s.", broker.number, RESTART_DELAY.as_secs());
            broker.starts_at = Some(self.env.clock.now() + RESTART_DELAY);
            return Ok(());
        }
        let (number, log) = (broker.number, broker.log.display());
        Err(format!("broker {number} has ended, and so do the others: {} ({log})", broker.log_tail()))
    }

    fn greeting(&self, directory: &Path, cluster: &Cluster) -> String {
        let program = program();
        let bootstrap = match cluster.port {
            DEFAULT_PORT => String::new(),
            port => format!(" --bootstrap localhost:{port}"),
        };
        let count = self.all.len();
        let ports: Vec<String> = (0..cluster.brokers).map(|place| (cluster.port + place).to_string()).collect();
        let kept = if cluster.ephemeral { "removed at the end" } else { "kept" };
        let who = match cluster.controllers() {
            1 => "Any broker but the first, which is the controller,",
            _ => "Any broker",
        };
        let ids: Vec<i32> = self.all.iter().filter_map(|broker| Some(broker.process?.id())).collect();
        let processes = ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
        // Suggest killing the last broker, since the printed commands bootstrap from the first.
        let victim = ids.last().copied().unwrap_or_default();
        format!(
            "
Ottla is ready: {count} brokers on the ports {} of localhost. Data and logs: {} ({kept}). Ctrl-C stops them.

  echo 'hello' | {program} produce letters{bootstrap}
  {program} consume letters --offset start{bootstrap}

{who} may die. Try it, and look who leads then:

  kill -9 {victim}   # of the processes {processes}; it starts again {} s later
  {program} topic describe letters{bootstrap}

",
            ports.join(", "),
            directory.display(),
            RESTART_DELAY.as_secs(),
        )
    }
}

/// Returns when all brokers serve clients.
async fn until_all_serve(env: Env, count: u16, port: u16) {
    let options = ConnectionOptions::default();
    let client = Client::new(env.clone(), vec![Address::new("localhost", port)], options);
    loop {
        let known = client.metadata(Topics::None).await.map_or(0, |cluster| cluster.brokers.len());
        if known >= usize::from(count) {
            return;
        }
        env.clock.sleep_until(env.clock.now() + POLL_INTERVAL).await;
    }
}
