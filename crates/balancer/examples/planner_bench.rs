//! Plans for 1,000 brokers and 1,000,000 partitions, and prints the time and the bytes against the lower bound.
//!
//! `cargo run --release -p balancer --example planner_bench [BROKERS PARTITIONS]`

#[allow(dead_code)] // The tests use the rest.
#[path = "../tests/cluster/mod.rs"]
mod cluster;

use std::time::Instant;

use balancer::plan::Balance;
use cluster::{Cluster, GIB, bytes_of, grown_cluster, lower_bound};

const PARTITIONS_PER_TOPIC: usize = 100;
/// A plan of the size that the controller asks for in each round.
const ROUND_MOVES: usize = 500;

fn main() {
    let mut arguments = std::env::args().skip(1).map(|text| text.parse::<usize>().expect("an argument is a number"));
    let (brokers, partitions) = (arguments.next().unwrap_or(1000), arguments.next().unwrap_or(1_000_000));
    let grown = |skew_percent| {
        grown_cluster(brokers, partitions.div_ceil(PARTITIONS_PER_TOPIC), PARTITIONS_PER_TOPIC, skew_percent, 1)
    };
    println!("{brokers} brokers, {partitions} partitions with 3 replicas");
    println!("scenario           moves       GiB  / bound  seconds (CPU)  round (CPU)  bytes / mean");

    let mut cluster = grown(0);
    for rack in "abc".chars().cycle().skip(brokers).take(brokers.div_ceil(10)) {
        cluster.add_broker().rack = Some(rack.into());
    }
    measure("add a tenth", cluster, Balance::NewBrokers);

    let mut cluster = grown(0);
    cluster.lose(1);
    measure("heal one", cluster, Balance::Off);

    let mut cluster = grown(0);
    (1..=brokers.div_ceil(100)).for_each(|id| cluster.drain(id as i32));
    measure("drain 1 %", cluster, Balance::Off);

    measure("unbalanced", grown(50), Balance::All);

    // Each rack holds everything, so no broker can reach the mean, and the bound is out of reach.
    let mut cluster = grown(0);
    (0..brokers / 5).for_each(|_| cluster.add_broker().rack = Some("a".into()));
    measure("one rack grows", cluster, Balance::All);
}

fn measure(scenario: &str, mut cluster: Cluster, balance: Balance) {
    cluster.goals.balance = balance;
    let bound = lower_bound::bytes_min(&cluster, balance != Balance::Off);
    let (plan, time) = timed(|| cluster.preview());
    cluster.goals.moves_max = ROUND_MOVES;
    let (_, round_time) = timed(|| cluster.plan());

    for planned in &plan.moves {
        let index = cluster.begin(planned);
        cluster.finish(index);
    }
    let targets = cluster.bytes().into_iter().zip(&cluster.model.brokers).filter(|(_, broker)| broker.is_target);
    let mut bytes: Vec<f64> = targets.map(|(bytes, _)| bytes as f64).collect();
    bytes.sort_by(f64::total_cmp);
    let mean = bytes.iter().sum::<f64>() / bytes.len() as f64;
    let moved = bytes_of(&plan.moves);
    println!(
        "{scenario:<14} {:>9} {:>9} {:>8.2}  {time:>13}  {round_time:>11}  {:.2} to {:.2}",
        plan.moves.len(),
        moved / GIB,
        moved as f64 / bound as f64,
        bytes[0] / mean,
        bytes[bytes.len() - 1] / mean,
    );
    plan.blocked.iter().take(3).for_each(|blocked| println!("  {}", blocked.message));
}

/// Returns the result, and the seconds that it took on the clock and on the CPU.
fn timed<T>(work: impl FnOnce() -> T) -> (T, String) {
    let (start, cpu_start) = (Instant::now(), cpu_seconds());
    let result = work();
    let cpu = cpu_seconds().zip(cpu_start).map_or("?".into(), |(end, start)| format!("{:.2}", end - start));
    (result, format!("{:.2} ({cpu})", start.elapsed().as_secs_f64()))
}

/// Linux counts a thread's time on the CPU in nanoseconds.
fn cpu_seconds() -> Option<f64> {
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    Some(statistics.split(' ').next()?.parse::<f64>().ok()? / 1e9)
}
