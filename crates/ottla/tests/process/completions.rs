//! Runs `ottla completions bash` in a real bash, and checks that it offers the names of existing topics and groups.
use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::{Broker, TestDir, ottla, run, until};

/// Returns the completions that bash offers after these words.
#[track_caller]
fn offered(home: &TestDir, broker: &Broker, words: &str) -> Vec<String> {
    let folder = Path::new(env!("CARGO_BIN_EXE_ottla")).parent().unwrap();
    let script = format!(
        r#"source <(ottla completions bash) && COMP_WORDS=({words} "") && COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)) \
           && COMP_TYPE=9 && _clap_complete_ottla ottla "" "${{COMP_WORDS[-2]}}" && printf '%s\n' "${{COMPREPLY[@]}}""#
    );
    let mut command = Command::new("bash");
    command.args(["-c", &script]).current_dir(home.path()).env_clear();
    command.env("PATH", format!("{}:/usr/bin:/bin", folder.display()));
    command.env("KAFKA_BOOTSTRAP_SERVERS", broker.address.to_string());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let ended = run(command).with_code(0);
    ended.out.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn bash_offers_commands_and_the_names_that_are_there() {
    let home = TestDir::new("completions");
    let broker = Broker::start(&home);
    let address = broker.address.to_string();
    run(ottla(&home, &["topic", "create", "letters", "numbers", "-b", &address])).with_code(0);
    run(ottla(&home, &["group", "seek", "readers", "--to", "start", "-t", "letters", "-b", &address])).with_code(0);

    assert!(offered(&home, &broker, "ottla topic").contains(&"describe".to_owned()));
    // Completion offers nothing if the broker takes more than a second.
    let once_offered = |words: &str, name: &str| {
        let mut names = Vec::new();
        until(words, || {
            names = offered(&home, &broker, words);
            names.iter().any(|it| it == name)
        });
        names
    };
    let topics = once_offered("ottla topic describe", "letters");
    assert!(topics.iter().any(|topic| topic == "numbers"), "{topics:?}");
    let groups = once_offered("ottla group describe", "readers");
    assert!(!groups.iter().any(|group| group == "letters"), "{groups:?}");
    // A `-b` option on the command line takes precedence over the environment variable.
    let elsewhere = offered(&home, &broker, "ottla topic describe -b 127.0.0.1:1");
    assert!(!elsewhere.iter().any(|topic| topic == "letters"), "{elsewhere:?}");
}
