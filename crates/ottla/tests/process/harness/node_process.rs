//! The process of a node, or of `ottla dev` with its brokers, and its teardown.
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command};

use rustix::process::{Pid, kill_process};

use super::commands::wait;
use super::log_rules::LogRules;
use super::node_slots::RunningNodes;
use super::{ExitResult, OutputCapture, Signal};

/// How much of each node's log a failed test prints.
const LAST_LINES: usize = 15;

/// The drop is the teardown, however the test ends the node. It kills a node that still runs.
pub struct NodeProcess {
    child: Child,
    pub stdin: Option<ChildStdin>,
    pub out: OutputCapture,
    pub err: OutputCapture,
    /// These files stay open, since `ottla dev --ephemeral` removes them before it exits.
    log_files: Vec<File>,
    rules: RefCell<LogRules>,
    last_signal: Cell<Option<Signal>>,
    /// Whether the test has waited for the exit, and so judges the exit code itself.
    is_exit_expected: bool,
    _running: RunningNodes,
}

impl NodeProcess {
    /// Does not wait until the node is ready.
    pub fn spawn(mut command: Command) -> Self {
        let brokers = command.get_args().skip_while(|word| *word != "--brokers").nth(1);
        let running = RunningNodes::add(brokers.and_then(|count| count.to_str()?.parse().ok()).unwrap_or(1));
        let rules = RefCell::new(LogRules::of(&command));

        let mut child = command.spawn().unwrap();
        Self {
            stdin: child.stdin.take(),
            out: OutputCapture::if_piped(child.stdout.take()),
            err: OutputCapture::if_piped(child.stderr.take()),
            child,
            log_files: Vec::new(),
            rules,
            last_signal: Cell::new(None),
            is_exit_expected: false,
            _running: running,
        }
    }

    /// Declares that the test causes errors whose lines contain `text`.
    pub fn allow_error(&self, text: &str) {
        self.rules.borrow_mut().allowed_errors.push(text.to_owned());
    }

    /// Declares a secret that is not in the node's configuration, such as a SCRAM password.
    pub fn add_secret(&self, secret: &str) {
        self.rules.borrow_mut().secrets.push(secret.to_owned());
    }

    /// Has the teardown also check the logs that `ottla dev --brokers` has created in `directory`.
    pub fn add_broker_logs(&mut self, directory: &Path, brokers: usize) {
        let open = |number| File::open(directory.join(format!("broker-{number}.log"))).unwrap();
        self.log_files.extend((1..=brokers).map(open));
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        self.last_signal.set(Some(signal));
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until the node ends by itself.
    #[track_caller]
    pub fn ended(mut self) -> ExitResult {
        self.is_exit_expected = true;
        let status = wait(&mut self.child).expect("the node does not end");
        ExitResult { status, out: self.out.text(), err: self.err.text() }
    }

    /// Sends a signal, and checks that the node shuts down cleanly.
    #[track_caller]
    pub fn stop(mut self, signal: Signal) -> ExitResult {
        assert!(!self.has_exited(), "an unexpected exit before the stop");
        self.signal(signal);
        let ended = self.ended().with_code(0);
        assert!(has_stopped(&ended.err), "{}", ended.err);
        ended
    }

    /// Ends the node as a power loss does, except that the kernel keeps its page cache.
    pub fn kill(self) {
        drop(self);
    }

    /// Ends the process, and describes its exit unless the test has caused or awaited that.
    fn unexpected_exit(&mut self) -> Option<String> {
        let was_running = !self.has_exited();
        if was_running {
            self.signal(Signal::KILL);
        }

        let status = self.child.wait().unwrap();
        let is_expected = match status.signal() {
            Some(_) if !was_running && !self.is_exit_expected => false,
            Some(signal) => self.last_signal.get().is_some_and(|sent| sent.as_raw() == signal),
            None => self.is_exit_expected,
        };
        (!is_expected).then(|| format!("an unexpected exit: {status}"))
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        let mut findings = Vec::from_iter(self.unexpected_exit());

        // After a failure, a child of the process may still hold the pipes open.
        let has_failed = std::thread::panicking();
        let read = if has_failed { OutputCapture::text_so_far } else { OutputCapture::text };
        let mut logs = vec![read(&self.out), read(&self.err)];
        logs.extend(self.log_files.drain(..).map(|file| OutputCapture::to(file).text()));
        let rules = self.rules.get_mut();
        findings.extend(logs.iter().flat_map(|log| log.lines()).filter_map(|line| rules.finding(line)));
        if findings.is_empty() && !has_failed {
            return;
        }

        for log in logs.iter().filter(|log| !log.is_empty()) {
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
            println!("a log of process {} ends with:\n{last}", self.pid());
        }
        // A second panic would abort the test program.
        assert!(has_failed, "the teardown of process {} has found:\n{}", self.pid(), findings.join("\n"));
        findings.iter().for_each(|finding| println!("{finding}"));
    }
}

/// Whether a node's log ends with its clean stop. Only the counts of suppressed lines may follow.
pub fn has_stopped(log: &str) -> bool {
    log.trim_end()
        .lines()
        .rfind(|line| !line.contains(" lines like this one: "))
        .is_some_and(|line| line.ends_with("stopped"))
}
