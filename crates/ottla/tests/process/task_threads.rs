//! `ottla.task.threads` sets how many threads run the tasks of a node.
use crate::harness::{Broker, QUIET, Signal, TestDir, produce, until};

#[test]
fn a_node_runs_as_many_task_threads_as_configured() {
    let by_default = (env::real::cores() - 1).max(1);
    for (setting, expected) in
        [("ottla.task.threads=1", 1), ("ottla.task.threads=7", 7), ("ottla.task.threads=0", by_default)]
    {
        let home = TestDir::new("task-threads");
        // The console would have one more such thread.
        let broker = Broker::start_with(
            &home,
            &[QUIET, &["--override", setting, "--override", "ottla.console.listener="]].concat(),
        );
        produce(&home, broker.address, "hello\n");
        // A lookup of a host name runs on a thread of the same name, which ends soon afterwards.
        until(&format!("{setting} gives {expected} threads"), || task_threads(&broker) == expected);
        broker.stop(Signal::TERM);
    }
}

fn task_threads(broker: &Broker) -> usize {
    let threads = std::fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let names = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.filter(|name| name == "tasks\n").count()
}
