//! Each of the teardown's four findings fails a test that would pass otherwise.
use rustix::process::{Pid, kill_process};

use super::log_rules::LogRules;
use super::{Broker, NodeProcess, QUIET, Signal, TestDir, ottla, run, until};

#[test]
#[should_panic(expected = "a panic: thread")]
fn a_panic_fails_the_teardown_even_if_it_is_declared() {
    let home = TestDir::new("teardown");
    let mut command = ottla(&home, QUIET);
    // A test build panics at its first lock if this is not a number.
    command.env("OTTLA_RANDOM_PAUSES", "often");
    let node = NodeProcess::spawn(command);
    node.allow_error("panicked");
    node.ended();
}

#[test]
#[should_panic(expected = "an unexpected exit: signal: 9")]
fn an_exit_that_the_test_has_not_noticed_fails_the_teardown() {
    let home = TestDir::new("teardown");
    let mut node = NodeProcess::spawn(ottla(&home, QUIET));
    kill_process(Pid::from_raw(node.pid() as i32).unwrap(), Signal::KILL).unwrap();
    until("the node has ended", || node.has_exited());
}

#[test]
#[should_panic(expected = "an undeclared ERROR: ")]
fn an_undeclared_error_fails_the_teardown() {
    let home = TestDir::new("teardown");
    std::fs::write(home.join("two"), "not a directory").unwrap();
    let broker = Broker::start_with(&home, &[QUIET, &["--override", "log.dirs=one,two"]].concat());
    broker.allow_error("another error");
    broker.stop(Signal::TERM);
}

#[test]
#[should_panic(expected = "a secret: ")]
fn a_secret_in_the_log_fails_the_teardown() {
    let home = TestDir::new("teardown");
    // The banner names the directory.
    let settings = ["--override", "ottla.http.login=ops:canary", "--override", "log.dirs=canary"];
    Broker::start_with(&home, &[QUIET, &settings].concat()).stop(Signal::TERM);
}

#[test]
fn passwords_and_private_keys_in_files_and_variables_are_secrets() {
    let home = TestDir::new("teardown");
    run(ottla(&home, &["security", "init", "keys"])).with_code(0);
    let mut command = ottla(&home, &["server", "--config", "keys/localhost.properties"]);
    let rules = LogRules::of(command.env("KAFKA_SSL_KEY_PASSWORD", "canary"));

    let has_secret = |file: &str| rules.finding(&std::fs::read_to_string(home.join(file)).unwrap()).is_some();
    assert!(has_secret("keys/librdkafka.conf"));
    assert!(has_secret("keys/localhost.pem"));
    assert!(!has_secret("keys/authority.pem"));
    assert!(rules.finding("canary").is_some());
}
