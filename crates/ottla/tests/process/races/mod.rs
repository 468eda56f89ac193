//! Searches for races in a real cluster. Its nodes have short timers, and pause at random at their locks and wake-ups
//! (`env/race_search`), while the clients run at full speed. `OTTLA_RACE_SECONDS` sets how long.
mod lock_order;

use sim::clients::streams_groups::SESSION;
use sim::clients::transactions::INTERNAL_PARTITIONS;

use crate::cluster_run::{
    ClusterRun, Fault, HttpClient, NODES, Nodes, Pace, Ports, client_thread, common_settings, seconds_from,
};
use crate::harness::{NodeProcess, NodeSettings, Signal, TestDir, server};

/// The task threads of each node, and at one in how many locks and wake-ups it pauses.
const SHAPES: [(usize, u32); NODES] = [(4, 100), (7, 300), (4, 1000)];
const FAULTS: &[Fault] =
    &[Fault::MoveLeaders, Fault::Restart(Signal::TERM), Fault::MoveLeaders, Fault::Restart(Signal::KILL)];
/// Each of these modules nests locks when it works, so an order that lacks one does not cover it.
const NESTING_MODULES: &[&str] = &["storage::", "coordinator", "replication::tiering::", "table_writer::"];

#[test]
fn a_cluster_that_pauses_at_random_loses_nothing_and_never_stalls() {
    let mut nodes = Nodes::start(TestDir::with_settings("races", NodeSettings::DefaultFiles), spawn);
    client_thread::run(|env| {
        let run = ClusterRun {
            duration: seconds_from("OTTLA_RACE_SECONDS", 20),
            faults: FAULTS,
            pace: Pace::Full,
            record_clients: env.clone(),
            other_clients: env.clone(),
            http: HttpClient { env, login: None },
            root: "/".into(),
        };
        run.run(&mut nodes)
    });

    let logs = nodes.stop();
    let order = lock_order::parse(&logs);
    order.iter().for_each(|(outer, inner)| println!("{outer} -> {inner}"));
    for module in NESTING_MODULES {
        let is_covered = order.iter().any(|(outer, inner)| outer.contains(module) || inner.contains(module));
        assert!(is_covered, "the nodes have reported no lock of {module}");
    }
    let cyclic = lock_order::on_cycles(&order);
    assert!(cyclic.is_empty(), "these locks are taken in both orders, which can deadlock: {cyclic:#?}");
}

fn spawn(home: &TestDir, node: usize, ports: Ports) -> NodeProcess {
    let (threads, pauses_one_in) = SHAPES[node];
    let mut settings = common_settings(home, node, ports);
    settings.extend(SETTINGS.iter().map(|setting| (*setting).to_owned()));
    settings.extend([
        format!("ottla.task.threads={threads}"),
        format!("offsets.topic.num.partitions={INTERNAL_PARTITIONS}"),
        format!("transaction.state.log.num.partitions={INTERNAL_PARTITIONS}"),
        format!("share.coordinator.state.topic.num.partitions={INTERNAL_PARTITIONS}"),
        format!("group.streams.session.timeout.ms={}", SESSION.as_millis()),
    ]);

    let mut command = server(home, &settings);
    command.arg("--ends-with-parent").env("OTTLA_RANDOM_PAUSES", pauses_one_in.to_string());
    NodeProcess::spawn(command)
}

const SETTINGS: &[&str] = &[
    "process.roles=broker,controller",
    "controller.listener.names=CONTROLLERS",
    "inter.broker.listener.name=BROKERS",
    "listener.security.protocol.map=CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLERS:PLAINTEXT",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.initial.rebalance.delay.ms=300",
    "group.streams.min.heartbeat.interval.ms=1",
    "group.streams.min.session.timeout.ms=1",
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.min.session.timeout.ms=1",
    "group.share.record.lock.duration.ms=3000",
    "group.share.session.timeout.ms=3000",
    "share.coordinator.snapshot.update.records.per.snapshot=20",
    "group.initial.rebalance.delay.ms=300",
    "remote.log.manager.task.interval.ms=500",
    "ottla.tier.lag.max.ms=5000",
    "ottla.tier.lease.ms=10000",
];
