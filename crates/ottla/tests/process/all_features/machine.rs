//! A mount namespace that outlives the restarts of the nodes. Each log directory and the bucket is a tmpfs of fixed
//! size. The nodes read their memory limit from their cgroup's files, but the test enforces it: a real cgroup would
//! count the contents of those file systems too.
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use env::Env;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use crate::cluster_run::{ClusterClient, NODES, Ports, addresses, log_dirs_of, require, retry};
use crate::harness::{
    NodeProcess, OutputCapture, TestDir, anonymous_memory_bytes, in_mount_namespace, memory_limit_script, wrapped,
};

const VOLUME_BYTES: i64 = 512 << 20;
const BUCKET_BYTES: i64 = 4 << 30;
const MEMORY_LIMIT_BYTES: u64 = 256 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);

pub struct Machine {
    /// This process keeps the namespace until its stdin closes.
    holder: Child,
    pids: Arc<[AtomicU32; NODES]>,
    peak_memory_bytes: Arc<AtomicU64>,
}

impl Machine {
    /// Returns `None`, and says that the test was not run, where there are no mount namespaces.
    pub fn new(home: &TestDir) -> Option<Self> {
        let mount = |name: &str, bytes: i64| format!("mkdir {name}; mount -t tmpfs -o size={bytes} tmpfs {name}");
        let mut script: Vec<String> = (0..NODES).flat_map(log_dirs_of).map(|name| mount(&name, VOLUME_BYTES)).collect();
        script.push(mount("bucket", BUCKET_BYTES));
        script.push(memory_limit_script(home, MEMORY_LIMIT_BYTES).to_owned());
        script.push(r#"echo mounted >&2; exec "$0""#.to_owned());

        let mut command = in_mount_namespace(&script.join("\n"), Command::new("cat").current_dir(home.path()))?;
        let holder = command.stdin(Stdio::piped()).spawn().unwrap();
        let mut machine = Self { holder, pids: Arc::default(), peak_memory_bytes: Arc::default() };
        OutputCapture::if_piped(machine.holder.stderr.take()).wait_for("mounted\n");
        Some(machine)
    }

    pub fn spawn(&self, node: usize, command: &Command) -> NodeProcess {
        let holder = self.holder.id().to_string();
        let enter = ["nsenter", "--target", &holder, "--user", "--mount", "--preserve-credentials", "--wd"];
        let process = NodeProcess::spawn(wrapped(&enter, command));
        self.pids[node].store(process.pid(), Ordering::Relaxed);
        process
    }

    pub fn root(&self) -> PathBuf {
        format!("/proc/{}/root", self.holder.id()).into()
    }

    /// A node must stay an eighth below its limit, since the kernel's memory counts too.
    pub fn enforce_memory_limit(&self) -> impl Future<Output = ()> + Send + use<> {
        let pids = self.pids.clone();
        let peak = self.peak_memory_bytes.clone();
        async move {
            loop {
                for (node, pid) in pids.iter().enumerate() {
                    let used = anonymous_memory_bytes(pid.load(Ordering::Relaxed)).unwrap_or(0);
                    assert!(used <= MEMORY_LIMIT_BYTES / 8 * 7, "node {} uses {} MiB", node + 1, used >> 20);
                    peak.fetch_max(used, Ordering::Relaxed);
                }
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        }
    }

    pub fn peak_memory_bytes(&self) -> u64 {
        let peak = self.peak_memory_bytes.load(Ordering::Relaxed);
        assert!(peak > 0, "the memory of the nodes was never measured");
        peak
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

/// Checks that the nodes run in the namespace.
pub async fn verify_volumes(env: &Env, ports: Ports) {
    let mut cluster = ClusterClient::new(env.clone(), addresses(ports.clients));
    for node in 0..NODES {
        retry(async || {
            let described = cluster.call(node, &DescribeLogDirsRequest::default(), 4).await?;
            let sizes: Vec<i64> = described.results.iter().map(|directory| directory.total_bytes).collect();
            require(sizes == [VOLUME_BYTES; 2], format!("node {} has volumes of {sizes:?} bytes", node + 1))
        })
        .await;
    }
}
