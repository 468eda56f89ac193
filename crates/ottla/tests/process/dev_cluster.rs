//! `ottla dev --brokers 3`: three processes, any of which may die.
use std::time::{Duration, Instant};

use rustix::process::{Pid, kill_process};

use crate::harness::{ExitResult, NodeProcess, Signal, TIMEOUT, TestDir, client, has_stopped, ottla, produce, run};

/// Chooses a port below the ephemeral range. Each test process gets ports of its own.
fn first_port() -> u16 {
    20_000 + (std::process::id() % 1_000) as u16 * 10
}

struct Cluster {
    home: TestDir,
    bootstrap: String,
}

impl Cluster {
    fn run(&self, arguments: &[&str]) -> ExitResult {
        run(client(&self.home, &self.bootstrap, arguments))
    }

    fn produce(&self, lines: &str) {
        produce(&self.home, &self.bootstrap, lines);
    }
}

/// Finds the process id of the first broker in the printed banner.
fn first(said: &str) -> Pid {
    let behind = said.split("of the processes ").nth(1).expect("whom one may kill");
    Pid::from_raw(behind.split(',').next().unwrap().parse().unwrap()).unwrap()
}

#[test]
fn a_cluster_loses_a_broker_and_nothing_else() {
    let home = TestDir::new("several");
    let port = first_port();
    let bootstrap = format!("localhost:{port},localhost:{},localhost:{}", port + 1, port + 2);
    // These timeouts are so long that the test fails if the failover waits for them instead of noticing the closed
    // connection.
    let settings =
        ["--override", "broker.session.timeout.ms=600000", "--override", "controller.quorum.fetch.timeout.ms=600000"];
    let mut command = ottla(&home, &["dev", "--brokers", "3", "--port", &port.to_string()]);
    command.args(settings);
    let mut supervisor = NodeProcess::spawn(command);
    let greeting = supervisor.err.wait_for("topic describe letters");
    supervisor.add_broker_logs(&home.join("ottla-cluster"), 3);
    let cluster = Cluster { home, bootstrap };
    // The brokers share one disk, so its use must hold up no move.
    let configs = cluster.run(&["config", "get", "broker", "1"]).with_code(0).out;
    let limit = configs.lines().find_map(|line| line.strip_prefix("ottla.balance.disk.percent.max"));
    assert_eq!(limit.and_then(|rest| rest.split_whitespace().next()), Some("100"), "{configs}");
    cluster.run(&["topic", "create", "letters", "-p", "6"]).with_code(0);
    cluster.produce("before\n");
    supervisor.allow_error("Broker 1 was killed");
    kill_process(first(&greeting), Signal::KILL).unwrap();
    // The killed broker was also the active controller. The client waits until a new controller has elected new
    // leaders.
    cluster.produce("while it is away\n");
    supervisor.err.wait_for("Broker 1 starts again");
    let in_sync = "1,2,3";
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let described = cluster.run(&["topic", "describe", "letters"]).with_code(0).out;
        let is_whole = |line: &str| {
            let mut isr: Vec<&str> = line.split_whitespace().nth(4).unwrap_or_default().split(',').collect();
            isr.sort_unstable();
            isr.join(",") == in_sync
        };
        if described.lines().filter(|line| is_whole(line)).count() == 6 {
            break;
        }
        assert!(Instant::now() < deadline, "the broker does not come back into sync:\n{described}");
        std::thread::sleep(Duration::from_millis(100));
    }
    cluster.produce("afterwards\n");
    let read = cluster.run(&["consume", "letters", "--offset", "start:end"]).with_code(0).out;
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["afterwards", "before", "while it is away"]);
    supervisor.signal(Signal::TERM);
    supervisor.ended().with_code(0);
    for number in 1..=3 {
        let log = std::fs::read_to_string(cluster.home.join(&format!("ottla-cluster/broker-{number}.log"))).unwrap();
        assert!(has_stopped(&log), "{log}");
    }
}

#[test]
fn what_each_broker_has_for_itself_cannot_be_overridden_for_all() {
    let home = TestDir::new("several");
    for (key, value) in
        [("node.id", "7"), ("ottla.console.listener", "127.0.0.1:0"), ("ottla.registry.listener", "[::1]:0")]
    {
        let setting = format!("{key}={value}");
        let ended = run(ottla(&home, &["dev", "--brokers", "3", "--port", "0", "--override", &setting])).with_code(2);
        assert!(ended.err.contains(key), "{}", ended.err);
    }
    assert!(home.names().is_empty());
}
