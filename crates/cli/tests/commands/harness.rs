//! The test harness: it starts one shared broker, and runs commands in this process with captured stdin, stdout and
//! stderr.
use std::io::{self, Cursor, Read, Write};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use clap::Parser;
use cli::Console;
use cli::completions::{self, NameKind};
use env::real::Runtime;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::watched_broker;

/// The keys of the JSON object that the commands print as their plan.
pub const PLAN_KEYS: &str = "action blocked brokers bytes move_count moves refusals steps warnings";

#[derive(Parser)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: cli::Command,
}

/// Returns the address of the shared broker, which is started at the first call and runs until the process ends.
pub fn bootstrap() -> &'static str {
    static BOOTSTRAP: OnceLock<String> = OnceLock::new();
    BOOTSTRAP.get_or_init(|| match std::env::var("OTTLA_TEST_BOOTSTRAP") {
        Ok(bootstrap) => bootstrap,
        Err(_) => {
            let runtime = Box::leak(Box::new(Runtime::new(4).unwrap()));
            let home = unused_home();
            let _ = std::fs::remove_dir_all(&home);
            std::fs::create_dir_all(&home).unwrap();
            let overrides = [
                "listeners=PLAINTEXT://127.0.0.1:0",
                &format!("log.dirs={}", home.display()),
                "ottla.http.listener=",
                "ottla.registry.listener=127.0.0.1:0",
            ]
            .map(str::to_owned);
            let mut config = sim_cluster::load_config(node_config::Profile::Dev, &overrides);
            let access = node_config::AuthorizerConfig { allows_without_acls: true, ..Default::default() };
            config.access = Some(access);
            runtime.block_on(watched_broker::start(runtime.env(), config))
        }
    })
}

/// Returns a data directory that no concurrent test process uses, and locks it until this process ends.
fn unused_home() -> std::path::PathBuf {
    let lock = |number: u32| {
        let home = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("commands-{number}"));
        let lock = std::fs::File::create(home.with_extension("lock")).unwrap();
        lock.try_lock().ok()?;
        std::mem::forget(lock);
        Some(home)
    };
    (0..1000).find_map(lock).expect("a directory that can be locked")
}

pub struct CommandOutput {
    pub code: u8,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    /// Asserts the exit code, and that stdout or stderr has `text`.
    #[track_caller]
    pub fn expect(self, code: u8, text: &str) -> CommandOutput {
        let said = format!("{}{}", self.out, self.err);
        assert!(self.code == code && said.contains(text), "expected {code} and `{text}`, got {}:\n{said}", self.code);
        self
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {}", self.out))
    }
}

/// Returns the keys of a JSON object, sorted and separated by spaces.
pub fn keys(object: &Value) -> String {
    let object = object.as_object().unwrap_or_else(|| panic!("{object} is no object"));
    object.keys().map(String::as_str).collect::<Vec<_>>().join(" ")
}

/// A buffer that captures a command's stdout or stderr.
#[derive(Clone, Default)]
pub struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl CapturedOutput {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap()).into_owned()
    }
}

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A command that runs in a thread of its own until it ends or is interrupted.
pub struct RunningCommand {
    pub out: CapturedOutput,
    pub err: CapturedOutput,
    interrupt: Option<oneshot::Sender<()>>,
    thread: std::thread::JoinHandle<u8>,
}

impl RunningCommand {
    pub fn start(line: &str, stdin: impl Into<Vec<u8>>) -> RunningCommand {
        let mut words: Vec<&str> = std::iter::once("ottla").chain(line.split(' ')).collect();
        let flags_end = words.iter().position(|word| *word == "--").unwrap_or(words.len());
        words.splice(flags_end..flags_end, ["-b", bootstrap()]);
        RunningCommand::with_words(words.into_iter(), stdin)
    }

    /// Starts a command whose queries the broker skips, as one of Kafka does.
    pub fn start_without_queries(line: &str) -> RunningCommand {
        let words = std::iter::once("ottla").chain(line.split(' ')).chain(["-b", bootstrap()]);
        RunningCommand::in_env(words, "", crate::simulated::unknown_tag_net::around)
    }

    /// Starts a command that contacts no cluster.
    pub fn start_alone(line: &str) -> RunningCommand {
        RunningCommand::with_words(std::iter::once("ottla").chain(line.split(' ')), "")
    }

    /// Starts a command whose stdin counts as a terminal, so that it asks for confirmation.
    pub fn start_at_terminal(line: &str, keyboard: impl Read + Send + 'static) -> RunningCommand {
        let words = std::iter::once("ottla").chain(line.split(' ')).chain(["-b", bootstrap()]);
        RunningCommand::with_stdin(words, Box::new(keyboard), true, |env| env)
    }

    fn with_words<'a>(words: impl Iterator<Item = &'a str>, stdin: impl Into<Vec<u8>>) -> RunningCommand {
        RunningCommand::in_env(words, stdin, |env| env)
    }

    fn in_env<'a>(
        words: impl Iterator<Item = &'a str>,
        stdin: impl Into<Vec<u8>>,
        change: fn(env::Env) -> env::Env,
    ) -> RunningCommand {
        RunningCommand::with_stdin(words, Box::new(Cursor::new(stdin.into())), false, change)
    }

    fn with_stdin<'a>(
        words: impl Iterator<Item = &'a str>,
        stdin: Box<dyn Read + Send>,
        is_terminal: bool,
        change: fn(env::Env) -> env::Env,
    ) -> RunningCommand {
        let command = Arguments::try_parse_from(words).unwrap_or_else(|error| panic!("{error}")).command;
        let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
        let (interrupt, interrupted) = oneshot::channel();
        let streams = (out.clone(), err.clone());
        let thread = std::thread::spawn(move || {
            let runtime = Runtime::new(1).unwrap();
            runtime.block_on(async {
                let interrupted = Box::pin(async move {
                    if interrupted.await.is_err() {
                        std::future::pending::<()>().await;
                    }
                });
                let (out, err) = streams;
                let mut console = Console::new(stdin, Box::new(out), Box::new(err), interrupted);
                console.input_is_terminal = is_terminal;
                cli::run(command, change(env::real::env()), console).await
            })
        });
        RunningCommand { out, err, interrupt: Some(interrupt), thread }
    }

    pub fn wait_for(&self, what: &str, holds: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(120);
        while !holds(&self.out.text()) {
            assert!(Instant::now() < deadline, "{what}: {} {}", self.out.text(), self.err.text());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn interrupt(mut self) -> CommandOutput {
        let _ = self.interrupt.take().unwrap().send(());
        self.end()
    }

    pub fn end(self) -> CommandOutput {
        let keep = self.interrupt;
        let code = self.thread.join().unwrap();
        drop(keep);
        watched_broker::check();
        CommandOutput { code, out: self.out.text(), err: self.err.text() }
    }
}

pub fn fed(line: &str, stdin: impl Into<Vec<u8>>) -> CommandOutput {
    RunningCommand::start(line, stdin).end()
}

pub fn ran(line: &str) -> CommandOutput {
    fed(line, "")
}

pub fn ok(line: &str) -> String {
    let CommandOutput { code, out, err } = ran(line);
    assert_eq!(code, 0, "{line}: {out}{err}");
    out
}

/// Runs a command that must succeed, and parses its stdout as JSON.
pub fn parsed(line: &str) -> Value {
    serde_json::from_str(&ok(line)).unwrap()
}

/// Finds the row of a JSON array in which `column` has `value`.
pub fn row(rows: &Value, column: &str, value: impl Into<Value>) -> Value {
    let value = value.into();
    let found = rows.as_array().unwrap().iter().find(|row| row[column] == value);
    found.unwrap_or_else(|| panic!("no {column} {value} in {rows}")).clone()
}

/// Returns the names that shell completion would offer. It offers none if the broker takes more than a second, so an
/// empty list is asked for again.
pub fn live(names: NameKind) -> Vec<String> {
    let runtime = Runtime::new(1).unwrap();
    let (bootstrap, deadline) = (bootstrap(), Instant::now() + Duration::from_secs(120));
    loop {
        let offered = runtime.block_on(async { completions::live(env::real::env(), bootstrap, names).await });
        if !offered.is_empty() {
            return offered;
        }
        assert!(Instant::now() < deadline, "no {names:?} are offered");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Creates a topic for records with old timestamps, which Kafka's next retention check would otherwise delete.
pub fn topic_without_retention(name: &str, options: &str) -> String {
    topic(name, &format!("{options} -c retention.ms=-1"))
}

/// Creates a topic whose name includes the process id, so that it does not collide with topics on an external broker.
pub fn topic(name: &str, options: &str) -> String {
    let topic = format!("{name}-{}", std::process::id());
    ok(format!("topic create {topic} {options}").trim());
    topic
}
