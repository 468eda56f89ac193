//! Uses strace to inject the system call results of other kernels, file systems and sandboxes.
use std::process::{Command, Stdio};

use crate::harness::{Broker, NodeSettings, QUIET, Signal, TestDir, client, ottla, run, wrapped};

/// Produces, consumes from the segments, restarts and consumes again, while strace injects these faults.
#[track_caller]
fn lives_with(name: &str, injected: &[&str]) {
    if !Command::new("strace").arg("-V").stdout(Stdio::null()).status().is_ok_and(|status| status.success()) {
        println!("not run: no strace on this machine (Debian: strace)");
        return;
    }
    let home = TestDir::with_settings(name, NodeSettings::DefaultFiles);
    let calls: Vec<&str> = injected.iter().filter_map(|how| how.split(':').next()).collect();
    let mut options = vec![format!("--trace={}", calls.join(","))];
    options.extend(injected.iter().map(|how| format!("--inject={how}")));
    // strace runs as a grandchild of the test, so that signals go to the broker.
    let mut strace = vec!["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null"];
    strace.extend(options.iter().map(String::as_str));

    let start = || Broker::spawn(wrapped(&strace, &ottla(&home, QUIET)));
    let all = |broker: &Broker| {
        let count = ["consume", "letters", "--offset", "start:end", "-f", "x"];
        run(client(&home, broker.address, &count)).with_code(0).out.len()
    };
    let broker = start();
    run(client(&home, broker.address, &["bench", "produce", "letters", "-n", "200", "-s", "50000"])).with_code(0);
    // The broker writes buffered records to their segments after a second.
    std::thread::sleep(std::time::Duration::from_millis(1500));
    assert_eq!(all(&broker), 200);
    broker.stop(Signal::TERM);
    let broker = start();
    assert_eq!(all(&broker), 200);
    broker.stop(Signal::TERM);
}

#[test]
fn a_sandbox_that_forbids_what_is_only_a_hint_costs_nothing_but_speed() {
    lives_with("sandbox", &["preadv2:error=EPERM", "sync_file_range:error=ENOSYS", "fadvise64:error=EPERM"]);
}

#[test]
fn a_cached_read_that_ends_early_is_not_taken_for_the_end_of_the_file() {
    // Linux 5.9 and 5.10 return the first result, and some full file systems the second.
    lives_with("early", &["preadv2:retval=0", "sync_file_range:error=ENOSPC"]);
}
