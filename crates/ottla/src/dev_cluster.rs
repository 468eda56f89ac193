//! `ottla dev --brokers 3`: a development cluster on this machine. Each broker is an `ottla server` process of its own,
//! so that the user can kill any of them. A killed broker is restarted.
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use client::{Address, Client, ConnectionOptions, Topics};
use env::child_process::{self, ChildExit, Handle};
use env::real::Runtime;
use env::{Disk, Env, Instant, OpenOptions};
use node::ApiUrls;
use tokio::sync::mpsc;

use crate::banner::{program, url_lines};
use crate::dev_ports::{DEFAULT_PORT, Ports};
use crate::ready_line::{self, ReadyBroker};
use crate::server_command::{Supervision, remove, temporary_directory};
use crate::signals::Signals;
use crate::{dev_bucket, service_manager};

/// The options of the command line.
pub struct Cluster<'a> {
    /// The ports of each broker.
    pub ports: &'a [Ports],
    pub overrides: Vec<String>,
    pub strict: bool,
    pub ephemeral: bool,
    pub supervision: Supervision,
}

const DIRECTORY: &str = "./ottla-cluster";
/// Each broker has values of its own for these keys, so an override can only switch them off.
const API_KEYS: [&str; 3] = ["ottla.console.listener", "ottla.registry.listener", "ottla.proxy.listener"];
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
const STOP_MAX: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much of a broker's log is read to find its last line.
const LOG_TAIL_BYTES: usize = 4096;

/// One broker of the cluster, whether it runs or not.
struct Broker {
    number: usize,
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
    let is_refused =
        |&(key, value): &(&str, &str)| OWN_KEYS.contains(&key) || (API_KEYS.contains(&key) && !value.is_empty());
    if let Some((key, _)) = cluster.overridden().find(is_refused) {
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
            say(&format!("ottla: {reason}\n"));
            ExitCode::FAILURE
        }
    }
}

/// Writes to stderr. Unlike `eprint!` it does not panic if stderr is closed, so the brokers still get stopped.
fn say(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

fn run_in(directory: &Path, cluster: &Cluster) -> Result<(), String> {
    env::disk::create_dir_all(&env::real::Disk, &directory.join(dev_bucket::DIRECTORY))
        .map_err(|error| format!("{}: {error}", directory.display()))?;
    let runtime = Runtime::new(1).map_err(|error| format!("threads cannot be started: {error}"))?;
    runtime.block_on(supervise(runtime.env(), directory, cluster))
}

/// Starts the brokers, starts killed ones again, and stops all at the end.
async fn supervise(env: Env, directory: &Path, cluster: &Cluster<'_>) -> Result<(), String> {
    let mut signals = Signals::listen(&env).map_err(|error| format!("signal handlers cannot be installed: {error}"))?;
    signals.enable_graceful_stop();
    if cluster.supervision.stop_with_stdin {
        signals.watch_stdin(&env);
    }
    let (ends, mut ended) = mpsc::channel(cluster.ports.len());
    let all = (1..=cluster.ports.len()).map(|number| Broker::new(number, directory, cluster)).collect();
    let mut brokers = Brokers { env: env.clone(), all, ends };
    let mut outcome = brokers.start_all();
    let mut ready = Box::pin(until_all_serve(&env, cluster));
    let mut is_ready = false;
    while outcome.is_ok() {
        let next_start = brokers.next_start();
        tokio::select! { biased;
            () = signals.next() => break,
            Some((place, how)) = ended.recv() => outcome = brokers.ended(place, how),
            () = env.clock.sleep_until(next_start) => outcome = brokers.start_due(),
            cluster_id = &mut ready, if !is_ready => {
                is_ready = true;
                say(&brokers.greeting(directory, cluster));
                if cluster.supervision.ready_json {
                    ready_line::print(&cluster_id, directory, &brokers.described(cluster));
                }
                service_manager::notify_ready();
            }
        }
    }
    if cluster.ephemeral {
        // Nothing is worth a controlled shutdown, since the data is removed next.
        brokers.kill_all();
    }
    // The brokers stop one after the other, so that each can hand over its leaderships.
    for place in (0..brokers.all.len()).rev() {
        let Some(process) = brokers.all[place].process else { continue };
        process.terminate();
        let deadline = env.clock.now() + STOP_MAX;
        while brokers.all[place].process.is_some() {
            tokio::select! { biased;
                Some((place, _)) = ended.recv() => brokers.all[place].process = None,
                () = signals.next() => brokers.kill_all(),
                () = env.clock.sleep_until(deadline) => process.kill(),
            }
        }
    }
    outcome
}

impl Cluster<'_> {
    /// How many brokers are also controllers. A quorum of three survives one failure, and a quorum of two survives
    /// none.
    fn controllers(&self) -> usize {
        if self.ports.len() < 3 { 1 } else { 3 }
    }

    /// The key and the value of each override.
    fn overridden(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.overrides.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
        pairs.map(|(key, value)| (key.trim(), value.trim()))
    }

    /// The addresses of a broker's console, registry and proxy, unless they are switched off.
    fn apis(&self, ports: Ports) -> [Option<SocketAddr>; 3] {
        std::array::from_fn(|place| {
            let is_off = self.overridden().any(|(key, _)| key == API_KEYS[place]);
            (!is_off).then(|| (Ipv4Addr::LOCALHOST, [ports.console, ports.registry, ports.proxy][place]).into())
        })
    }

    fn urls(&self, ports: Ports) -> ApiUrls {
        let [console, registry, proxy] = self.apis(ports).map(|address| Some(format!("http://{}", address?)));
        ApiUrls { console, registry, proxy }
    }
}

impl Broker {
    fn new(number: usize, directory: &Path, cluster: &Cluster) -> Broker {
        let count = cluster.ports.len();
        let (replicas, min_isr) = (count.min(3), count.min(3).div_ceil(2));
        let name = format!("broker-{number}");
        let voter = |number: usize| format!("{number}@localhost:{}", cluster.ports[number - 1].controller);
        let is_controller = number <= cluster.controllers();
        let memory_bytes = (env::process::memory_bytes() / 4).min(1 << 30) / count as u64;
        let settings = [
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", (1..=cluster.controllers()).map(voter).collect::<Vec<_>>().join(",")),
            ("default.replication.factor", replicas.to_string()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("log.dirs", directory.join(&name).display().to_string()),
            ("min.insync.replicas", min_isr.to_string()),
            ("node.id", number.to_string()),
            ("offsets.topic.replication.factor", replicas.to_string()),
            // The brokers share one disk, so no move can relieve it, and a laptop's is often fuller than the default limit.
            ("ottla.balance.disk.percent.max", "100".to_owned()),
            ("ottla.memory.bytes", memory_bytes.to_string()),
            ("process.roles", if is_controller { "broker,controller" } else { "broker" }.to_owned()),
        ];
        let mut settings: Vec<String> = settings.into_iter().map(|(key, value)| format!("{key}={value}")).collect();
        settings.extend(dev_bucket::settings(directory).into_iter().map(|(key, value)| format!("{key}={value}")));
        if replicas < 3 {
            // With Kafka's three replicas, these topics could not be created.
            for topic in ["share.coordinator.state.topic", "transaction.state.log"] {
                settings.push(format!("{topic}.replication.factor={replicas}"));
                settings.push(format!("{topic}.min.isr={min_isr}"));
            }
        }
        settings.extend(cluster.ports[number - 1].settings(is_controller));
        let mut arguments = vec!["server".to_owned(), "--ends-with-parent".to_owned()];
        arguments.extend(cluster.strict.then(|| "--strict".to_owned()));
        // The user's overrides come last, so that they take precedence.
        for setting in settings.into_iter().chain(cluster.overrides.iter().cloned()) {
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

    fn kill_all(&self) {
        self.all.iter().filter_map(|broker| broker.process).for_each(Handle::kill);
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
                say(&format!("Broker {number} starts again, as process {id}.\n"));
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
            say(&format!("Broker {} was killed. It starts again in {} s.\n", broker.number, RESTART_DELAY.as_secs()));
            broker.starts_at = Some(self.env.clock.now() + RESTART_DELAY);
            return Ok(());
        }
        let (number, log) = (broker.number, broker.log.display());
        Err(format!("broker {number} has ended, and so do the others: {} ({log})", broker.log_tail()))
    }

    fn described(&self, cluster: &Cluster) -> Vec<ReadyBroker> {
        let describe = |(broker, ports): (&Broker, &Ports)| ReadyBroker {
            id: broker.number as i32,
            address: Address::new("localhost", ports.kafka),
            urls: cluster.urls(*ports),
            http: Some(format!("http://127.0.0.1:{}", ports.http)),
            pid: broker.process.map_or(0, Handle::id).into(),
        };
        self.all.iter().zip(cluster.ports).map(describe).collect()
    }

    fn greeting(&self, directory: &Path, cluster: &Cluster) -> String {
        let program = program();
        let bootstrap = match cluster.ports[0].kafka {
            DEFAULT_PORT => String::new(),
            port => format!(" --bootstrap localhost:{port}"),
        };
        let count = self.all.len();
        let ports: Vec<String> = cluster.ports.iter().map(|ports| ports.kafka.to_string()).collect();
        let urls = url_lines(&cluster.urls(cluster.ports[0]));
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

{urls}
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

/// Waits until each broker serves clients and HTTP, and knows all others. Returns the id of the cluster.
async fn until_all_serve(env: &Env, cluster: &Cluster<'_>) -> String {
    let mut cluster_id = None;
    for ports in cluster.ports {
        cluster_id = loop {
            // A client that knows the cluster may ask any broker, so each attempt has a new one.
            let bootstrap = vec![Address::new("localhost", ports.kafka)];
            let client = Client::new(env.clone(), bootstrap, ConnectionOptions::default());
            if let Ok(known) = client.metadata(Topics::None).await
                && known.brokers.len() >= cluster.ports.len()
            {
                break known.id.clone();
            }
            env.clock.sleep_until(env.clock.now() + POLL_INTERVAL).await;
        };
        for address in cluster.apis(*ports).into_iter().flatten() {
            while env.net.connect(address).await.is_err() {
                env.clock.sleep_until(env.clock.now() + POLL_INTERVAL).await;
            }
        }
    }
    cluster_id.unwrap_or_default()
}
