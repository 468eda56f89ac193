//! Measures the metadata of a cluster that is too large to run here: its memory, its snapshot, and what the controller's
//! largest operations take. The controller is the real one. Disk, network and brokers are left out.
//!
//! `cargo run --release -p controller --example metadata_scale` prints one JSON object.
mod cluster;
mod memory_log;

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Parser;
use controller::metadata_log_interface::Event;
use env::Env;
use metadata::Image;
use private_api::admin_messages::{Operation, Request, Response};
use record::{BrokerId, Offset};
use serde_json::{Value, json};

use self::cluster::Cluster;
use self::memory_log::EPOCH;

/// The broker's allocator, so that the memory of metadata is measured as a node would use it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Parser)]
struct Options {
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(i32).range(4..=10_000))]
    brokers: i32,
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    topics: u32,
    /// Number of partitions of each topic; each has three replicas
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..10_000))]
    partitions: u32,
}

/// The broker that fails and returns, and another one.
const FAILING: BrokerId = BrokerId(1);
const HEALTHY: BrokerId = BrokerId(2);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(5);

fn main() -> Result<(), Error> {
    let options = Options::parse();
    let runtime = env::real::Runtime::new(1)?;
    println!("{}", runtime.block_on(measure(&runtime.env(), &options))?);
    Ok(())
}

fn without_error(what: &str, code: i16) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(format!("{what}: error {code}").into()) }
}

async fn measure(env: &Env, options: &Options) -> Result<Value, Error> {
    let cluster = Cluster::start(env, Offset::ZERO, Event::Leading { epoch: EPOCH });
    cluster.published(env).await;
    for broker in (1..=options.brokers).map(BrokerId) {
        cluster.register(broker).await?;
        cluster.heartbeat(broker).await?;
    }
    let (empty_bytes, began) = (resident_bytes()?, Instant::now());
    cluster.create_topics(options.topics as usize, options.partitions as usize).await?;
    let (create_ms, active_bytes) = (ms(began.elapsed()), resident_bytes()?.saturating_sub(empty_bytes));
    let partitions = cluster.controller.image().topics.partitions_count();
    // This is refused while the failed broker is down. An acceptance would wait for heartbeats of all brokers.
    let restart = Request::Preview(Operation::BeginMaintenance { broker: HEALTHY.0, force: true });
    let drain = Request::Preview(Operation::Drain { brokers: vec![FAILING.0], remove: false, force: false });
    Ok(json!({
        "brokers": options.brokers,
        "partitions": partitions,
        "create_ms": create_ms,
        "active_controller_bytes_per_partition": active_bytes / partitions,
        "snapshot": snapshot(env, &cluster.controller.image()).await?,
        "failover": failover(env, &cluster).await?,
        "status": command(env, &cluster, Request::Status).await?,
        "restart_verdict": command(env, &cluster, restart).await?,
        "rejoin": rejoin(&cluster).await?,
        "drain_preview": command(env, &cluster, drain).await?,
    }))
}

/// Writes a snapshot into memory, and has another node load and publish it.
async fn snapshot(env: &Env, image: &Image) -> Result<Value, Error> {
    let began = Instant::now();
    let batches: Vec<Vec<Bytes>> = metadata::batches(image.clone()).collect();
    let (write_ms, bytes) = (ms(began.elapsed()), batches.iter().flatten().map(Bytes::len).sum::<usize>());
    // The records stay allocated until the memory is measured, so that the new image does not reuse their pages.
    let first = Event::Snapshot { id: image.position, batches: Box::new(batches.clone().into_iter()) };
    let (before_bytes, began) = (resident_bytes()?, Instant::now());
    let standby = Cluster::start(env, image.position.offset, first);
    let partitions = standby.published(env).await.topics.partitions_count();
    let (load_ms, image_bytes) = (ms(began.elapsed()), resident_bytes()?.saturating_sub(before_bytes));
    standby.controller.close().await;
    Ok(json!({
        "bytes": bytes,
        "write_ms": write_ms,
        "load_ms": load_ms,
        "image_bytes_per_partition": image_bytes / partitions.max(1),
    }))
}

/// Fences a broker. The active controller decides and encodes; then every node decodes, replays and publishes.
async fn failover(env: &Env, cluster: &Cluster) -> Result<Value, Error> {
    let led = || {
        let topics = &cluster.controller.image().topics;
        let partitions = topics.of_broker(FAILING).filter_map(|(id, _)| topics.partition(id));
        partitions.filter(|partition| partition.leader == Some(FAILING)).count()
    };
    let (led_before, before, began) = (led(), *cluster.log.appended(), Instant::now());
    cluster.controller.suspect(FAILING, cluster.epoch_of(FAILING)).await;
    let (after, ended) = (*cluster.log.appended(), Instant::now());
    let sleep = env.clock.sleep_until(env.clock.now() + Duration::from_millis(300));
    Ok(json!({
        "leaders_moved": led_before - led(),
        "records": after.end.0 - before.end.0,
        "bytes": after.bytes - before.bytes,
        "decide_ms": ms(after.last_at - began),
        "replay_ms": ms(ended - after.last_at),
        "longest_heartbeat_afterwards_ms": beside_heartbeats(env, cluster, sleep).await?.1,
    }))
}

/// Unfences the broker, and lets the leaders add it to all its ISRs.
async fn rejoin(cluster: &Cluster) -> Result<Value, Error> {
    cluster.heartbeat(FAILING).await?;
    let (requests, mut partitions, began) = (cluster.isr_expansions(FAILING), 0, Instant::now());
    for request in requests {
        let response = cluster.controller.alter_partition(request).await;
        without_error("AlterPartition", response.error_code)?;
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            without_error("AlterPartition", partition.error_code)?;
            partitions += 1;
        }
    }
    Ok(json!({ "partitions": partitions, "ms": ms(began.elapsed()) }))
}

/// Measures the request of an `ottla` command, and how long it holds up heartbeats.
async fn command(env: &Env, cluster: &Cluster, request: Request) -> Result<Value, Error> {
    let timed = async {
        let began = Instant::now();
        (cluster.controller.administer(request).await, began.elapsed())
    };
    let ((response, took), heartbeat_ms) = beside_heartbeats(env, cluster, timed).await?;
    let is_refused = matches!(response.map_err(|code| code.name())?, Response::Refused { .. });
    Ok(json!({ "ms": ms(took), "is_refused": is_refused, "longest_heartbeat_ms": heartbeat_ms }))
}

/// Sends heartbeats until `work` has ended, and returns its result and the milliseconds of the slowest heartbeat.
async fn beside_heartbeats<T>(env: &Env, cluster: &Cluster, work: impl Future<Output = T>) -> Result<(T, f64), Error> {
    let (has_ended, mut longest) = (std::cell::Cell::new(false), Duration::ZERO);
    let heartbeats = async {
        while !has_ended.get() {
            let began = Instant::now();
            // A heartbeat that has waited for more than a second fails, and its time still counts.
            let outcome = cluster.heartbeat(HEALTHY).await;
            longest = longest.max(began.elapsed());
            outcome.or_else(|error| if longest > Duration::from_secs(1) { Ok(()) } else { Err(error) })?;
            env.clock.sleep_until(env.clock.now() + HEARTBEAT_INTERVAL).await;
        }
        Ok::<(), Error>(())
    };
    let work = async {
        let done = work.await;
        has_ended.set(true);
        done
    };
    let (done, sent) = tokio::join!(biased; work, heartbeats);
    sent.map(|()| (done, ms(longest)))
}

fn resident_bytes() -> Result<usize, Error> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
    Ok(kib.ok_or("/proc/self/status has no VmRSS")?.parse::<usize>()? * 1024)
}

fn ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e4).round() / 10.0
}
