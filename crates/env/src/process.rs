//! The process's arguments, environment variables, memory, resource limits and signals. A simulated node gets these
//! from its test scenario instead.
use std::ffi::OsString;
use std::fs;
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::os;

/// The program's name and its arguments.
pub fn arguments() -> Vec<OsString> {
    std::env::args_os().collect()
}

/// The environment variables that are UTF-8, sorted by name.
pub fn variables() -> Vec<(String, String)> {
    let text = |(name, value): (OsString, OsString)| Some((name.into_string().ok()?, value.into_string().ok()?));
    let mut variables: Vec<_> = std::env::vars_os().filter_map(text).collect();
    variables.sort();
    variables
}

pub fn id() -> u32 {
    std::process::id()
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// The id of the user who owns a file, or `None` if the file cannot be found.
pub fn file_owner(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|found| found.uid())
}

/// The fully qualified host name if /etc/hosts has one, as in a Kubernetes pod, and otherwise the plain host name.
pub fn host_name() -> String {
    let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    fully_qualified_name(&hosts, &own).unwrap_or(own)
}

/// The first host name on the line of /etc/hosts that contains this host's plain name, `own`.
fn fully_qualified_name(hosts: &str, own: &str) -> Option<String> {
    let names = hosts.lines().map(|line| line.split('#').next().unwrap_or_default().split_whitespace().skip(1));
    let whole = names.filter(|names| names.clone().any(|name| name == own)).find_map(|mut names| names.next());
    whole.filter(|name| name.starts_with(&format!("{own}."))).map(str::to_owned)
}

/// Whether a panic is unwinding this thread. Another panic would then abort the process.
pub fn is_unwinding() -> bool {
    std::thread::panicking()
}

pub fn exit(code: u8) -> ! {
    std::process::exit(code.into())
}

/// The path of a temporary directory for this process alone. The directory is not created.
pub fn temporary_directory(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("{name}-{}", id()))
}

pub fn stdin_is_terminal() -> bool {
    io::stdin().is_terminal()
}

/// While this value lives, the terminal does not echo what is typed.
pub struct HiddenInput(Termios);

/// Switches off the echo of the terminal on stdin, for a password prompt.
pub fn hide_input() -> io::Result<HiddenInput> {
    let before = tcgetattr(io::stdin())?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden)?;
    Ok(HiddenInput(before))
}

/// Like [`hide_input`], and delivers each key at once. Ctrl-C and Ctrl-Z are keys too, and send no signal.
pub fn read_single_keys() -> io::Result<HiddenInput> {
    let before = tcgetattr(io::stdin())?;
    let mut single = before.clone();
    single.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
    single.special_codes[rustix::termios::SpecialCodeIndex::VMIN] = 1;
    single.special_codes[rustix::termios::SpecialCodeIndex::VTIME] = 0;
    tcsetattr(io::stdin(), OptionalActions::Now, &single)?;
    Ok(HiddenInput(before))
}

/// The columns and rows of the terminal on stdout, if it tells them.
pub fn terminal_size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok()?;
    (size.ws_col > 0 && size.ws_row > 0).then_some((size.ws_col.into(), size.ws_row.into()))
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

pub fn stdout_is_terminal() -> bool {
    io::stdout().is_terminal()
}

pub fn stderr_is_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Whether stderr is the stream to systemd's journal, whose device and inode are in the variable JOURNAL_STREAM.
pub fn stderr_is_journal() -> bool {
    let stream = rustix::fs::fstat(io::stderr()).map(|stream| format!("{}:{}", stream.st_dev, stream.st_ino));
    stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM").is_ok_and(|journal| journal == stream))
}

/// Whether the reader of stdout, such as `head`, has closed the pipe. The check prints nothing.
pub fn stdout_is_closed() -> bool {
    let stdout = io::stdout();
    // macOS reports no event at all unless one is requested.
    let mut watched = [PollFd::new(&stdout, PollFlags::HUP)];
    let now = Timespec { tv_sec: 0, tv_nsec: 0 };
    // Linux reports a closed pipe as an error, and macOS as a hang-up.
    poll(&mut watched, Some(&now)).is_ok() && watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// The memory available to this process: the host's physical memory, or a lower cgroup limit.
pub fn memory_bytes() -> u64 {
    let physical = os::physical_memory_bytes();
    let groups = os::read_kernel_file("/proc/self/cgroup").unwrap_or_default();
    let read = |path: &str| os::read_kernel_file(&format!("/sys/fs/cgroup/{path}")).ok();
    cgroup_memory_limit(&groups, read).map_or(physical, |limit| limit.min(physical))
}

/// Switches transparent huge pages off. With them, a few bytes could take up a page of 2 MiB.
pub fn disable_huge_pages() {
    os::disable_huge_pages();
}

/// The lowest memory limit of this process's cgroup and its ancestors. `groups` is the content of /proc/self/cgroup,
/// and `read` reads a file below /sys/fs/cgroup. In a container the path may be invisible; then the root applies.
fn cgroup_memory_limit(groups: &str, read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let mut least = None;
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let (root, file) = match controllers {
            "" => ("", "memory.max"), // cgroup v2
            v1 if v1.split(',').any(|name| name == "memory") => ("memory/", "memory.limit_in_bytes"), // cgroup v1
            _ => continue,
        };
        let mut group = path.trim_matches('/');
        loop {
            let place = if group.is_empty() { format!("{root}{file}") } else { format!("{root}{group}/{file}") };
            // Without a limit, cgroup v2 reports `max` and v1 a number near 2^63, which exceeds any physical memory.
            if let Some(limit) = read(&place).and_then(|text| text.trim().parse::<u64>().ok()) {
                least = Some(least.map_or(limit, |least: u64| least.min(limit)));
            }
            if group.is_empty() {
                break;
            }
            group = group.rsplit_once('/').map_or("", |(parent, _)| parent);
        }
    }
    least
}

/// Raises the soft limit on open files to the hard limit, and returns it. `None` means unlimited.
pub fn raise_open_files_limit() -> io::Result<Option<u64>> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // On macOS the hard limit is usually unlimited, but a soft limit above OPEN_MAX may be refused.
    const OPEN_MAX: u64 = 10_240;
    let wanted = maximum.or(current.map(|current| current.max(OPEN_MAX)));
    if current != wanted {
        setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum })?;
    }
    Ok(wanted)
}

/// The resource usage of this process.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Usage {
    pub cpu: Duration,
    pub resident_bytes: u64,
    pub virtual_bytes: u64,
    pub threads: u64,
    pub open_files: u64,
    pub open_files_max: u64,
    /// Bytes that this process has read from disk. `None` if the kernel does not report them.
    pub disk_read_bytes: Option<u64>,
    /// Bytes that this process has written to disk. `None` if the kernel does not report them.
    pub disk_written_bytes: Option<u64>,
}

/// It fails on a system without `/proc`.
pub fn usage() -> io::Result<Usage> {
    let cpu = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let status = os::read_kernel_file("/proc/self/status")?;
    let field = |name: &str| {
        number_after(&status, name).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "/proc/self/status"))
    };
    // `read_bytes` and `write_bytes` count only disks, not sockets or the page cache.
    let io = os::read_kernel_file("/proc/self/io").unwrap_or_default();
    Ok(Usage {
        cpu: Duration::new(cpu.tv_sec as u64, cpu.tv_nsec as u32),
        resident_bytes: field("VmRSS:")? * 1024,
        virtual_bytes: field("VmSize:")? * 1024,
        threads: field("Threads:")?,
        open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        disk_read_bytes: number_after(&io, "read_bytes:"),
        disk_written_bytes: number_after(&io, "write_bytes:"),
        // Listing /proc/self/fd opens one more file.
        open_files: (fs::read_dir("/proc/self/fd")?.count() as u64).saturating_sub(1),
    })
}

/// Finds the line that starts with `name`, and parses the number that follows.
fn number_after(lines: &str, name: &str) -> Option<u64> {
    let line = lines.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Listens for signals that ask this process to end: SIGTERM, SIGINT, and SIGHUP, which comes when its terminal is closed.
/// Must be called in a task. From then on these signals no longer kill the process.
pub fn termination() -> io::Result<Termination> {
    let mut signals = vec![signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
    // A process that `nohup` has started must go on ignoring SIGHUP.
    if !os::is_signal_ignored(libc::SIGHUP) {
        signals.push(signal(SignalKind::hangup())?);
    }
    Ok(Termination { signals })
}

pub struct Termination {
    signals: Vec<Signal>,
}

impl Termination {
    /// Completes at the next signal. A second signal asks the process to end at once.
    pub async fn next(&mut self) {
        poll_fn(|context| {
            // Every signal is polled, so that each will wake this task.
            let arrived =
                self.signals.iter_mut().fold(false, |arrived, signal| signal.poll_recv(context).is_ready() | arrived);
            if arrived { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        cgroup_memory_limit(groups, |path| {
            files.iter().find(|(name, _)| *name == path).map(|(_, content)| content.to_string())
        })
    }

    #[test]
    fn the_host_name_is_the_fully_qualified_name_in_the_hosts_file() {
        let pod = "127.0.0.1 localhost\n10.1.2.3\tkafka-0.kafka.default.svc.cluster.local\tkafka-0 # mine\n";
        assert_eq!(fully_qualified_name(pod, "kafka-0").as_deref(), Some("kafka-0.kafka.default.svc.cluster.local"));
        assert_eq!(fully_qualified_name("127.0.0.1 localhost box\n", "box"), None, "nobody else finds it there");
        assert_eq!(fully_qualified_name("10.0.0.1 other.lan other\n", "box"), None);
    }

    #[test]
    fn the_least_limit_of_all_groups_above_counts() {
        let files =
            [("a/b/memory.max", "max\n"), ("a/memory.max", "4096\n"), ("memory.max", "8192\n"), ("x/memory.max", "1")];
        assert_eq!(limit("0::/a/b\n", &files), Some(4096));
        assert_eq!(limit("0::/unseen/by/us\n", &files), Some(8192));
        assert_eq!(limit("0::/\n", &[]), None);
    }

    #[test]
    fn version_1_names_its_controller() {
        let groups = "9:name=systemd:/\n4:cpu,memory:/a:b\n0::/\n";
        let files =
            [("memory/a:b/memory.limit_in_bytes", "77\n"), ("memory/memory.limit_in_bytes", "9223372036854771712")];
        assert_eq!(limit(groups, &files), Some(77));
    }

    #[test]
    fn this_process_knows_its_memory_and_raises_its_limit_of_files() {
        assert!(memory_bytes() > 64 << 20 && !host_name().is_empty());
        let limit = raise_open_files_limit().unwrap();
        assert_eq!(getrlimit(Resource::Nofile).current, limit);
    }

    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn this_process_reports_its_memory_files_and_cpu_time() {
        let before = usage().unwrap();
        let _file = fs::File::open("/proc/self/statm").unwrap();
        let after = usage().unwrap();
        assert!(
            after.resident_bytes > 0 && after.open_files > 0 && after.cpu >= before.cpu && after.cpu > Duration::ZERO
        );
        assert!(after.virtual_bytes >= after.resident_bytes && after.threads > 0);
        assert!(after.open_files_max >= after.open_files);
    }
}
