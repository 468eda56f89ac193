//! Mount namespaces, in which any user can give a node small file systems and the files of a cgroup's memory limit.
use std::process::Command;

use super::{TestDir, wrapped};

const UNSHARE: [&str; 3] = ["unshare", "--map-root-user", "--mount"];

/// Builds a command that runs `script` in a new mount namespace, with `inner` as `"$0" "$@"`. If this machine has no
/// mount namespaces, it says that the test was not run.
pub fn in_mount_namespace(script: &str, inner: &Command) -> Option<Command> {
    if !Command::new(UNSHARE[0]).args(&UNSHARE[1..]).arg("true").status().is_ok_and(|status| status.success()) {
        println!("not run: no mount namespaces here (unshare)");
        return None;
    }
    Some(wrapped(&[UNSHARE, ["sh", "-ec", script]].concat(), inner))
}

/// Returns a line of a script after which a node reads this limit from its cgroup, of version 1 or 2. The kernel does
/// not enforce it, so the test must watch [`anonymous_memory_bytes`].
pub fn memory_limit_script(home: &TestDir, limit_bytes: u64) -> &'static str {
    std::fs::create_dir_all(home.join("groups/memory")).unwrap();
    for file in ["groups/memory.max", "groups/memory/memory.limit_in_bytes"] {
        std::fs::write(home.join(file), limit_bytes.to_string()).unwrap();
    }
    "mount --bind groups /sys/fs/cgroup"
}

/// The memory of a process that the kernel cannot drop, or `None` if the process has ended.
pub fn anonymous_memory_bytes(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"))?;
    Some(kibibytes.trim().parse::<u64>().unwrap() * 1024)
}
