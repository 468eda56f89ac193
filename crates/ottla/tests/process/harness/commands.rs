//! Builds the commands of `ottla`, and runs those that end by themselves.
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Once;
use std::time::{Duration, Instant};

use super::{NodeProcess, OutputCapture, TIMEOUT, TestDir};

/// The exit status and the output of a process.
#[derive(Debug)]
pub struct ExitResult {
    pub status: ExitStatus,
    pub out: String,
    pub err: String,
}

impl ExitResult {
    #[track_caller]
    pub fn with_code(self, code: i32) -> ExitResult {
        assert_eq!(self.status.code(), Some(code), "signal {:?}: {}{}", self.status.signal(), self.out, self.err);
        self
    }
}

/// Builds a command that runs `ottla` with these arguments in `home`, with no variable of the test's own environment.
pub fn ottla(home: &TestDir, arguments: &[&str]) -> Command {
    stop_ignoring_hangups();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(arguments).current_dir(home.path()).env_clear().env("TMPDIR", home.path());
    command.envs(home.settings.variables());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Under `nohup` the tests ignore SIGHUP. A child would inherit that, but it does not inherit a handler.
fn stop_ignoring_hangups() {
    static HANDLED: Once = Once::new();
    HANDLED.call_once(|| {
        let handle = async { tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).map(drop) };
        env::real::Runtime::new(1).unwrap().block_on(handle).unwrap();
    });
}

/// Builds an `ottla server` command with these settings.
pub fn server(home: &TestDir, settings: &[String]) -> Command {
    let mut command = ottla(home, &["server"]);
    command.args(settings.iter().flat_map(|setting| ["--override", setting]));
    command
}

/// The settings of a combined broker and controller, with its data in `data-{id}`. `controller` is its own controller
/// port, and `first` the controller port of the bootstrap node.
pub fn member(id: u8, controller: u16, first: u16) -> Vec<String> {
    vec![
        format!("node.id={id}"),
        format!("log.dirs=data-{id}"),
        format!("listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{controller}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers=127.0.0.1:{first}"),
    ]
}

/// Builds a client command of `ottla` for the cluster at `bootstrap`.
pub fn client(home: &TestDir, bootstrap: impl ToString, arguments: &[&str]) -> Command {
    let mut command = ottla(home, arguments);
    command.env("KAFKA_BOOTSTRAP_SERVERS", bootstrap.to_string());
    command
}

/// Builds a command that runs `wrapper`, followed by the program and the arguments of `inner`.
pub fn wrapped(wrapper: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(inner.get_program()).args(inner.get_args());
    command.current_dir(inner.get_current_dir().expect("a command runs in its test's directory"));
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Writes each line to the topic `letters`.
#[track_caller]
pub fn produce(home: &TestDir, bootstrap: impl ToString, lines: &str) {
    run_with_input(client(home, bootstrap, &["produce", "letters"]), lines).with_code(0);
}

/// Runs a command to its end. If it does not end, it is killed, and the test fails.
#[track_caller]
pub fn run(mut command: Command) -> ExitResult {
    if starts_a_node(&command) { NodeProcess::spawn(command).ended() } else { ended(command.spawn().unwrap()) }
}

fn starts_a_node(command: &Command) -> bool {
    let first = command.get_args().next().map(|word| word.to_string_lossy());
    let is_node = first.is_none_or(|word| word == "server" || word == "dev" || word.starts_with("--"));
    is_node && command.get_program() == env!("CARGO_BIN_EXE_ottla")
}

#[track_caller]
pub fn run_with_input(mut command: Command, input: &str) -> ExitResult {
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    ended(child)
}

/// Waits for a client to exit, and collects the output streams that the test has not taken.
#[track_caller]
pub fn ended(mut child: Child) -> ExitResult {
    let out = OutputCapture::if_piped(child.stdout.take());
    let err = OutputCapture::if_piped(child.stderr.take());
    let status = wait(&mut child);

    let out = out.text();
    let err = err.text();
    let status = status.unwrap_or_else(|| panic!("it does not end: {out}{err}"));
    assert!(!err.contains("panicked"), "{err}");
    ExitResult { status, out, err }
}

/// The exit status, or `None` if the process had to be killed.
pub fn wait(child: &mut Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        if let Some(status) = child.try_wait().unwrap() {
            return Some(status);
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    let _ = child.kill();
    let _ = child.wait();
    None
}
