//! Runs a node as a process, for `ottla server` and `ottla dev`: configuration, logging, shutdown and exit code.
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use env::real::Runtime;
use env::{Disk, Env, Rng};
use node::{ApiListeners, ControllerOnlyNode, Node, Resources, STOP_MAX};
use node_config::{Config, Profile};
use strimzi::BrokerState;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::config_loading::{ConfigSources, TAKEOVER};
use crate::log_output::LogOutput;
use crate::logging_rate_limiter::{self, LogLimiter};
use crate::signals::Signals;
use crate::{allocator, banner, logger_names, ready_line, service_manager, strimzi_start};

/// The options of the command line.
pub struct ServerOptions {
    pub profile: Profile,
    pub file: Option<PathBuf>,
    pub overrides: Vec<String>,
    pub strict: bool,
    pub ephemeral: bool,
    pub supervision: Supervision,
}

/// What the program that has started this process asks of it.
#[derive(Clone, Copy, Default)]
pub struct Supervision {
    /// The process ends when its parent does.
    pub ends_with_parent: bool,
    pub ready_json: bool,
    pub stop_with_stdin: bool,
}

/// The limit on open files that is assumed if the system does not report one.
const OPEN_FILES_AT_LEAST: u64 = 1024;
/// How often removing the temporary directory is attempted, since worker threads may still create files in it.
const REMOVALS_MAX: usize = 100;

/// Why the process ends with an error.
enum Failure {
    Config(String),
    Start(String),
    /// The node did not shut down cleanly, so the next start recovers the log.
    Unsealed,
}

pub fn run(start: ServerOptions) -> ExitCode {
    let log = start_log();
    if start.supervision.ends_with_parent
        && let Err(error) = env::child_process::end_with_parent()
    {
        tracing::warn!(%error, "this process may outlive the one that has started it");
    }
    let ended = match start.ephemeral {
        true => temporary_directory().map_err(Failure::Start).and_then(|directory| {
            let ended = run_in(start, log, Some(&directory));
            remove(&directory);
            ended
        }),
        false => run_in(start, log, None),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        // Exit code 2 is the convention for wrong usage.
        Err(Failure::Config(reason)) => {
            LogOutput::stderr().print_error(&reason);
            ExitCode::from(2)
        }
        Err(Failure::Start(reason)) => {
            LogOutput::stderr().print_error(&format!("ottla: {reason}"));
            ExitCode::FAILURE
        }
        Err(Failure::Unsealed) => ExitCode::FAILURE,
    }
}

fn run_in(start: ServerOptions, log: Log, ephemeral: Option<&Path>) -> Result<(), Failure> {
    let supervision = start.supervision;
    let mut sources = read_sources(start, ephemeral).map_err(Failure::Config)?;
    let mut config = sources.load_before_start().map_err(Failure::Config)?;
    // By default one core is left to the thread that syncs the journal: most of a commit's latency is the hand-over
    // between busy threads.
    let runtime = start_threads(config.task_threads.unwrap_or_else(|| env::real::cores() - 1))?;
    let (env, state) = (with_providers(runtime.env()), BrokerState::default());

    if config.profile == Profile::Strimzi {
        let takes_over = runtime.block_on(strimzi_start::prepare(&env, &sources, &config, &state));
        sources.overrides.extend(takes_over.map_err(Failure::Start)?.then(|| TAKEOVER.to_owned()));
        config = sources.load().map_err(Failure::Config)?;
    }
    crate::takeover_command::refuse_adoption_by_root(&config).map_err(Failure::Start)?;

    // The console, the registry and the proxy have a thread of their own, so that they do not hold up Produce requests.
    let api_runtime = ApiListeners::are_wanted(&config).then(|| start_threads(1)).transpose()?;
    let apis = api_runtime.as_ref().map(|own| own.block_on(ApiListeners::bind(own.env(), &config)));
    let apis = apis.transpose().map_err(|error| Failure::Start(error.to_string()))?;
    let limiter = log.limiter.clone();
    env.spawn
        .task("log limiter", Box::pin(logging_rate_limiter::report_every_minute(limiter.clone(), env.clock.clone())));
    env.spawn.task("allocator purge", Box::pin(allocator::purge_when_idle(env.clone())));
    service_manager::notify_starting();
    let ended = match config.cluster.is_broker {
        true => runtime.block_on(serve(env, &config, apis, log, supervision, &state)),
        false => runtime.block_on(serve_controller(env, &config, apis, log, &state)),
    };

    // The runtimes now drop their tasks in any order, and those that are left would report that as a failure.
    limiter.close();
    ended.map_err(|failure| match failure {
        Failure::Start(reason) => Failure::Start(strimzi_start::with_way_back(&runtime.env(), &config, reason)),
        other => other,
    })
}

fn start_threads(count: usize) -> Result<Runtime, Failure> {
    Runtime::new(count).map_err(|error| Failure::Start(format!("threads cannot be started: {error}")))
}

/// Adds what only the binary links to the environment of a runtime: TLS and the clouds' object stores.
pub fn with_providers(env: Env) -> Env {
    let stores = cloud_store::provider(env::process::variables());
    Env { tls: Some(tls::provider(env.disk.clone())), stores: Some(stores), ..env }
}

/// The log levels in the syntax of OTTLA_LOG, and a function that changes them at runtime.
struct Log {
    directives: String,
    change: Box<dyn Fn(&str) + Send>,
    limiter: LogLimiter,
}

fn start_log() -> Log {
    let filter = EnvFilter::try_from_env("OTTLA_LOG").unwrap_or_else(|_| EnvFilter::new("info"));
    let directives = filter.to_string();
    let log = tracing_subscriber::fmt()
        .with_writer(LogOutput::stderr())
        .with_ansi(env::process::stderr_is_terminal())
        .with_target(false)
        // Reporting a write error would panic if stderr is closed, and a broker must outlive the reader of its log.
        .log_internal_errors(false)
        .with_env_filter(EnvFilter::new(logger_names::with_crates(&directives)))
        .with_filter_reloading();
    let handle = log.reload_handle();
    let limiter = LogLimiter::default();
    log.finish().with(limiter.clone()).init();
    let change = move |directives: &str| {
        // This cannot fail: the broker itself makes the directives, and the handle lives as long as the process.
        let changed = EnvFilter::try_new(logger_names::with_crates(directives)).map(|filter| handle.reload(filter));
        if !matches!(changed, Ok(Ok(()))) {
            tracing::error!(directives, "the log levels could not be changed");
        }
    };
    Log { directives, change: Box::new(change), limiter }
}

fn read_sources(start: ServerOptions, ephemeral: Option<&Path>) -> Result<ConfigSources, String> {
    let mut sources = ConfigSources::read(start.profile, start.file.as_deref(), start.overrides)?;
    (sources.strict, sources.ephemeral) = (start.strict, start.ephemeral);
    // This override comes last, so that it takes precedence.
    sources.overrides.extend(ephemeral.map(|directory| format!("log.dirs={}", directory.display())));
    Ok(sources)
}

/// The memory and the open files that this process may use.
pub fn resources() -> Resources {
    let open_files_max = env::process::raise_open_files_limit().unwrap_or_else(|error| {
        tracing::warn!(%error, "the limit on open files could not be raised");
        Some(OPEN_FILES_AT_LEAST)
    });
    let memory_bytes = env::process::memory_bytes();
    allocator::configure(memory_bytes);
    Resources { memory_bytes, open_files_max: open_files_max.unwrap_or(u64::MAX) }
}

/// Runs a controller-only node. It needs no controlled shutdown, since all that it has acknowledged is on disk.
async fn serve_controller(
    env: Env,
    config: &Config,
    apis: Option<ApiListeners>,
    log: Log,
    state: &BrokerState,
) -> Result<(), Failure> {
    let mut signals = Signals::listen(&env)
        .map_err(|error| Failure::Start(format!("signal handlers cannot be installed: {error}")))?;
    let started = ControllerOnlyNode::start(env.clone(), config, resources()).await;
    signals.enable_graceful_stop();
    let node = started.map_err(|error| Failure::Start(error.to_string()))?;
    apis.into_iter().for_each(|listeners| node.serve_console(listeners));
    node.loggers().connect(&log.directives, log.change);
    tracing::info!(cluster_id = node.cluster_id(), node_id = config.node_id, "started as a controller");
    banner::log_addresses(node.addresses(), node.http());
    service_manager::notify_ready();
    state.note_start(&env, node.quorum());
    tokio::select! {
        biased;
        () = signals.next() => {}
        () = node.failed() => {
            tracing::error!("the metadata log has failed: the controller stops");
            return Err(Failure::Unsealed);
        }
    }
    tracing::info!("stopping; a second signal ends the process at once");
    service_manager::notify_stopping();
    stop_in_time(&env, &mut signals, node.stop()).await
}

async fn serve(
    env: Env,
    config: &Config,
    apis: Option<ApiListeners>,
    log: Log,
    supervision: Supervision,
    state: &BrokerState,
) -> Result<(), Failure> {
    let mut signals = Signals::listen(&env)
        .map_err(|error| Failure::Start(format!("signal handlers cannot be installed: {error}")))?;
    if config.ephemeral {
        // An ephemeral node must remove its directory, so even a signal during startup leads to a graceful stop.
        signals.enable_graceful_stop();
    }
    if supervision.stop_with_stdin {
        signals.watch_stdin(&env);
    }
    let began = env.clock.now();
    let started = Node::start_observed(env.clone(), config, resources(), state.is_recovering.clone()).await;
    signals.enable_graceful_stop();
    let mut node = started.map_err(|error| Failure::Start(error.to_string()))?;
    apis.into_iter().for_each(|listeners| node.serve_apis(listeners));
    node.broker().loggers.connect(&log.directives, log.change);
    tracing::info!(
        cluster_id = node.broker().cluster_id,
        node_id = node.broker().node_id.0,
        took_ms = (env.clock.now() - began).as_millis() as u64,
        "started; {}",
        if node.was_clean() { "nothing had to be recovered" } else { "recovered: the last process was not stopped" }
    );
    banner::print(&node, config);
    if supervision.ready_json {
        ready_line::print_for_node(&node, config);
    }
    service_manager::notify_ready();
    state.note_start(&env, &node.broker().quorum);
    tokio::select! {
        biased;
        () = signals.next() => {}
        reason = node.failed() => {
            tracing::error!("{reason}: the broker stops");
            return Err(Failure::Unsealed);
        }
    }
    tracing::info!("stopping; a second signal ends the process at once");
    service_manager::notify_stopping();
    tokio::select! {
        biased;
        () = node.leave() => {}
        () = signals.next() => {
            tracing::warn!("ended at once; the next start recovers the log");
            return Err(Failure::Unsealed);
        }
    }
    stop_in_time(&env, &mut signals, node.stop()).await
}

/// Waits for `stop` to finish. Fails on a second signal, or after `STOP_MAX`.
async fn stop_in_time(env: &Env, signals: &mut Signals, stop: impl Future<Output = ()>) -> Result<(), Failure> {
    let deadline = env.clock.sleep_until(env.clock.now() + STOP_MAX);
    tokio::select! {
        biased;
        () = stop => {
            tracing::info!("stopped");
            return Ok(());
        }
        () = signals.next() => tracing::warn!("ended at once; the next start recovers the log"),
        () = deadline => tracing::warn!("stopping took too long; the next start recovers the log"),
    }
    Err(Failure::Unsealed)
}

/// Makes a new temporary directory.
pub fn temporary_directory() -> Result<PathBuf, String> {
    let mut random = [0; 8];
    env::real::Rng.fill(&mut random);
    let name = format!("ottla-{:016x}", u64::from_be_bytes(random));
    let path = env::process::temporary_directory(&name);
    env::real::Disk.create_dir(&path).map_err(|error| format!("{} cannot be created: {error}", path.display()))?;
    Ok(path)
}

pub fn remove(directory: &Path) {
    let mut attempts = 0;
    while let Err(error) = env::disk::remove_dir_all(&env::real::Disk, directory) {
        attempts += 1;
        // After an unclean shutdown, worker threads may still create files in the directory.
        if attempts == REMOVALS_MAX {
            LogOutput::stderr().print_error(&format!("ottla: {} could not be removed: {error}", directory.display()));
            return;
        }
    }
}
