//! Test support: runs the built binary in a temporary directory, captures its output, sends signals, and waits for its
//! exit.
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, Once};
use std::time::{Duration, Instant};

use rustix::process::{Pid, kill_process};

pub use rustix::process::Signal;

/// After this time a process counts as hanging.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time that a shutdown may take on a busy machine. It is shorter than the timeouts that a shutdown must
/// not wait for.
pub const STOP_MAX: Duration = Duration::from_secs(15);

/// These make a node independent of the machine's cores, and of how full its disk is. Child processes inherit them.
pub const NODE_VARIABLES: [(&str, &str); 3] = [
    // Servers run many tasks at once, but on two cores a node would by default run one.
    ("KAFKA_OTTLA_TASK_THREADS", "4"),
    ("KAFKA_OTTLA_BALANCE_DISK_PERCENT_MAX", "100"),
    ("KAFKA_OTTLA_DISK_WARNING_FREE_BYTES", "0"),
];

/// The directory of one test, which is removed after it.
pub struct TestDir {
    path: PathBuf,
}

impl TestDir {
    pub fn new(name: &str) -> TestDir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        TestDir { path }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub fn data(&self) -> PathBuf {
        self.join("ottla-data")
    }

    /// The names in the directory, sorted.
    pub fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.path).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.path);
    }
}

/// Builds a command that runs `ottla` with these arguments in `home`, with no variable of the test's own environment.
pub fn ottla(home: &TestDir, arguments: &[&str]) -> Command {
    stop_ignoring_hangups();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla"));
    command.args(arguments).current_dir(home.path()).env_clear().env("TMPDIR", home.path());
    command.envs(NODE_VARIABLES);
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

/// Writes each line to the topic `letters`.
#[track_caller]
pub fn produce(home: &TestDir, bootstrap: impl ToString, lines: &str) {
    let mut producer = client(home, bootstrap, &["produce", "letters"]).stdin(Stdio::piped()).spawn().unwrap();
    producer.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    ended(producer).with_code(0);
}

#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Whether a node's log ends with its clean stop. Only the counts of suppressed lines may follow.
pub fn has_stopped(log: &str) -> bool {
    log.trim_end()
        .lines()
        .rfind(|line| !line.contains(" lines like this one: "))
        .is_some_and(|line| line.ends_with("stopped"))
}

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

/// Runs a command to its end. If it does not end, it is killed, and the test fails.
#[track_caller]
pub fn run(mut command: Command) -> ExitResult {
    ended(command.spawn().unwrap())
}

/// Waits for a process to exit, and collects the output streams that the test has not taken.
#[track_caller]
pub fn ended(mut child: Child) -> ExitResult {
    let out = child.stdout.take().map(OutputCapture::to);
    let err = child.stderr.take().map(OutputCapture::to);
    let status = wait(&mut child, TIMEOUT);
    let text = |stream: Option<OutputCapture>| stream.map(|stream| stream.text()).unwrap_or_default();
    let (out, err) = (text(out), text(err));
    let status = status.unwrap_or_else(|| panic!("it does not end: {out}{err}"));
    ExitResult { status, out, err }
}

/// The exit status, or `None` if the process had to be killed.
fn wait(child: &mut Child, timeout: Duration) -> Option<ExitStatus> {
    let deadline = Instant::now() + timeout;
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

/// Captures the stdout or stderr of a process on a background thread.
#[derive(Clone)]
pub struct OutputCapture {
    heard: Arc<(Mutex<CapturedText>, Condvar)>,
}

#[derive(Default)]
struct CapturedText {
    text: String,
    ended: bool,
}

impl OutputCapture {
    pub fn to(stream: impl Read + Send + 'static) -> OutputCapture {
        let listened = OutputCapture { heard: Arc::default() };
        let heard = listened.heard.clone();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(stream);
            loop {
                let mut line = Vec::new();
                let read = lines.read_until(b'\n', &mut line);
                let mut state = heard.0.lock().unwrap();
                state.text.push_str(&String::from_utf8_lossy(&line));
                state.ended = !matches!(read, Ok(1..));
                heard.1.notify_all();
                if state.ended {
                    return;
                }
            }
        });
        listened
    }

    /// Reads the stream up to the text `what`, and not a byte further, and then closes it.
    pub fn to_line(mut stream: impl Read, what: &str) -> String {
        let mut text = Vec::new();
        let mut byte = [0];
        while !String::from_utf8_lossy(&text).lines().any(|line| line.contains(what)) || !text.ends_with(b"\n") {
            assert_eq!(stream.read(&mut byte).unwrap(), 1, "no {what:?} in:\n{}", String::from_utf8_lossy(&text));
            text.push(byte[0]);
        }
        String::from_utf8(text).unwrap()
    }

    /// The whole text, once the stream has ended.
    pub fn text(&self) -> String {
        let (heard, told) = &*self.heard;
        let heard = heard.lock().unwrap();
        told.wait_timeout_while(heard, TIMEOUT, |heard| !heard.ended).unwrap().0.text.clone()
    }

    /// Waits until the output contains `what`, and returns the output so far.
    #[track_caller]
    pub fn wait_for(&self, what: &str) -> String {
        let (heard, told) = &*self.heard;
        let heard = heard.lock().unwrap();
        let waits = |heard: &mut CapturedText| !heard.ended && !heard.text.contains(what);
        let heard = told.wait_timeout_while(heard, TIMEOUT, waits).unwrap().0;
        assert!(heard.text.contains(what), "no {what:?} in:\n{}", heard.text);
        heard.text.clone()
    }
}

/// A running broker process that has become ready. It is killed when dropped.
pub struct Broker {
    child: Child,
    pub out: OutputCapture,
    pub err: OutputCapture,
    /// The address of the first listener.
    pub address: SocketAddr,
}

/// Arguments of a broker on a free port of 127.0.0.1, without HTTP, with its data in `ottla-data`.
pub const QUIET: &[&str] = &["--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "ottla.http.listener="];

impl Broker {
    #[track_caller]
    pub fn start(home: &TestDir) -> Broker {
        Self::start_with(home, QUIET)
    }

    #[track_caller]
    pub fn start_with(home: &TestDir, arguments: &[&str]) -> Broker {
        Self::spawn(ottla(home, arguments))
    }

    #[track_caller]
    pub fn spawn(command: Command) -> Broker {
        Self::spawn_with(command, "PLAINTEXT")
    }

    /// Starts a broker whose first listener has this name.
    #[track_caller]
    pub fn spawn_with(mut command: Command, listener: &str) -> Broker {
        let mut child = command.spawn().unwrap();
        let out = OutputCapture::to(child.stdout.take().unwrap());
        let err = OutputCapture::to(child.stderr.take().unwrap());
        let mut broker = Broker { child, out, err, address: SocketAddr::from(([0, 0, 0, 0], 0)) };
        let listening = format!("listening on {listener}://");
        let said = broker.err.wait_for(&listening);
        broker.address = address_after(&said, &listening);
        broker
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits until the broker ends by itself.
    #[track_caller]
    pub fn ended(mut self) -> ExitResult {
        let status = wait(&mut self.child, TIMEOUT);
        let (out, err) = (self.out.text(), self.err.text());
        let status = status.unwrap_or_else(|| panic!("it does not end: {out}{err}"));
        ExitResult { status, out, err }
    }

    /// Sends a signal, and checks that the broker shuts down cleanly and in time.
    #[track_caller]
    pub fn stop(self, signal: Signal) -> ExitResult {
        let began = Instant::now();
        self.signal(signal);
        let ended = self.ended().with_code(0);
        let took = began.elapsed();
        assert!(took < STOP_MAX, "{took:?}: {}", ended.err);
        assert!(has_stopped(&ended.err), "{}", ended.err);
        ended
    }

    /// Ends the broker as a power loss does, except that the kernel keeps its page cache.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Parses the socket address that follows `what` in the text.
#[track_caller]
pub fn address_after(text: &str, what: &str) -> SocketAddr {
    let behind = &text[text.find(what).unwrap_or_else(|| panic!("no {what:?} in:\n{text}")) + what.len()..];
    let end = behind.find(|letter: char| letter.is_whitespace() || letter == ',' || letter == '/');
    behind[..end.unwrap_or(behind.len())].parse().unwrap_or_else(|error| panic!("{error}: {behind}"))
}

/// Many containers have no `[::1]`.
pub fn has_ipv6() -> bool {
    TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok()
}

/// A port that is free on both loopback addresses. It is left with a connection in TIME_WAIT, so for a minute a broker
/// can bind it, but the system gives it to nobody who asks for a free one.
pub fn free_port() -> u16 {
    for _ in 0..100 {
        let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = v4.local_addr().unwrap().port();
        if !has_ipv6() || TcpListener::bind((Ipv6Addr::LOCALHOST, port)).is_ok() {
            let _client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
            drop(v4.accept().unwrap());
            return port;
        }
    }
    panic!("no port is free on 127.0.0.1 and on [::1]");
}

/// Sends an HTTP GET, and returns the status and the body.
pub fn http(address: SocketAddr, path: &str) -> (u16, String) {
    let Page { status, body, .. } = http_accepting(address, path, "*/*");
    (status, body)
}

pub struct Page {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// Uses HTTP/1.0, so that the body ends with the connection.
pub fn http_accepting(address: SocketAddr, path: &str, accept: &str) -> Page {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: ottla\r\nAccept: {accept}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no HTTP: {answer}"));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no status: {head}"));
    Page { status, head: head.to_owned(), body: body.to_owned() }
}
