//! How commands react to signals and closed pipes.
use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use rustix::process::{Pid, kill_process};

use crate::harness::{Broker, Signal, TestDir, ended, ottla, produce};

#[test]
fn ctrl_c_ends_a_command_that_waits_for_a_broker() {
    let home = TestDir::new("silent");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let bootstrap = silent.local_addr().unwrap().to_string();
    let child = ottla(&home, &["topic", "list", "--timeout", "1h", "-b", &bootstrap]).spawn().unwrap();
    let _connection = silent.accept().unwrap();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    ended(child).with_code(130);
}

#[test]
fn a_consumer_ends_when_nobody_reads_what_it_prints_also_if_nothing_more_comes() {
    let home = TestDir::new("unread");
    let broker = Broker::start(&home);
    let bootstrap = broker.address.to_string();
    produce(&home, &bootstrap, "one\ntwo\n");
    let mut consume = ottla(&home, &["consume", "letters", "-b", &bootstrap]).spawn().unwrap();
    let mut output = BufReader::new(consume.stdout.take().unwrap());
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    assert_eq!(line, "one\n");
    drop(output);
    assert_eq!(ended(consume).with_code(0).err, "");
}

#[test]
fn a_benchmark_deletes_its_topic_after_sigterm_and_sighup() {
    let home = TestDir::new("terminated-bench");
    let broker = Broker::start(&home);
    let bootstrap = broker.address.to_string();

    for signal in [Signal::TERM, Signal::HUP] {
        let arguments = ["bench", "run", "stream", "-r", "10", "-p", "1", "-w", "0s", "-d", "1h", "-b", &bootstrap];
        let mut bench = ottla(&home, &arguments).spawn().unwrap();
        let mut said = BufReader::new(bench.stderr.as_mut().unwrap()).lines();
        assert!(said.any(|line| line.unwrap().starts_with("Measuring")));

        kill_process(Pid::from_child(&bench), signal).unwrap();
        ended(bench).with_code(130);
        let topics = ended(ottla(&home, &["topic", "list", "-o", "json", "-b", &bootstrap]).spawn().unwrap());
        assert_eq!(topics.with_code(0).out.trim(), "[]", "{signal:?}");
    }
}
