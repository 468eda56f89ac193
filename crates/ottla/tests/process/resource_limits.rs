//! Runs brokers on small and full volumes, and under small cgroup memory limits. A mount namespace imitates both.
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, kill_process};

use crate::harness::{
    Broker, NodeSettings, Signal, TIMEOUT, TestDir, address_after, anonymous_memory_bytes, client, free_port, http,
    in_mount_namespace, memory_limit_script, ottla, run, run_with_input, until,
};

const MIB: u64 = 1 << 20;

/// A command that runs `script` in a mount namespace, with `ottla` and these arguments as `"$0" "$@"`.
fn among_mounts(home: &TestDir, script: &str, arguments: &[&str]) -> Option<Command> {
    in_mount_namespace(script, &ottla(home, arguments))
}

const SERVER: &[&str] = &[
    "server",
    "--ends-with-parent",
    "--override",
    "log.dirs=volume/data",
    "--override",
    "ottla.http.listener=",
    "--override",
];

#[test]
fn a_volume_of_100_mib_takes_a_fifth_of_it_and_more() {
    let home = TestDir::with_settings("small-volume", NodeSettings::DefaultFiles);
    std::fs::create_dir(home.join("volume")).unwrap();
    let script = r#"mount -t tmpfs -o size=100m tmpfs volume; exec "$0" "$@""#;
    let arguments = [SERVER, &["listeners=PLAINTEXT://127.0.0.1:0"]].concat();
    let Some(command) = among_mounts(&home, script, &arguments) else { return };
    let broker = Broker::spawn(command);
    let fill = ["bench", "produce", "letters", "-n", "360", "-s", "50000"];
    run(client(&home, broker.address, &fill)).with_code(0);
    // Wait until the broker has written its buffered records to their segments, and has checked the free disk space.
    std::thread::sleep(Duration::from_secs(2));
    crate::harness::produce(&home, broker.address, "hello\n");
    broker.stop(Signal::TERM);
}

#[test]
fn a_start_on_a_full_disk_serves_what_is_there_and_deletes_make_room() {
    let home = TestDir::with_settings("full-disk", NodeSettings::DefaultFiles);
    std::fs::create_dir(home.join("volume")).unwrap();
    // While no broker runs, the script fills the volume to the last byte.
    let script = r#"
        mount -t tmpfs -o size=200m tmpfs volume
        "$0" "$@" & echo $! >first; wait $! || true
        dd if=/dev/zero of=volume/others bs=4k 2>/dev/null || true
        exec "$0" "$@""#;
    let port = free_port();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let Some(command) = among_mounts(&home, script, &[SERVER, &[&listeners]].concat()) else { return };
    let broker = Broker::spawn(command);
    run(client(&home, broker.address, &["bench", "produce", "large", "-n", "300", "-s", "100000"])).with_code(0);
    crate::harness::produce(&home, broker.address, "kept\n");
    run(client(&home, broker.address, &["topic", "create", "many", "-p", "300"])).with_code(0);
    std::thread::sleep(Duration::from_secs(2));
    let first = std::fs::read_to_string(home.join("first")).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(first).unwrap(), Signal::KILL).unwrap();

    let read =
        || run(client(&home, broker.address, &["consume", "letters", "--offset", "start:end", "--timeout", "5s"]));
    until("it serves what it has", || read().out == "kept\n");
    run(client(&home, broker.address, &["topic", "delete", "large", "--yes"])).with_code(0);
    until("the room of what was deleted is used again", || {
        let again = client(&home, broker.address, &["produce", "letters", "--timeout", "2s"]);
        run_with_input(again, "again\n").status.success()
    });
    broker.stop(Signal::TERM);
}

#[test]
fn a_volume_without_free_inodes_is_named_as_such_until_files_are_removed() {
    let home = TestDir::with_settings("no-inodes", NodeSettings::DefaultFiles);
    std::fs::create_dir(home.join("volume")).unwrap();
    let script = r#"mount -t tmpfs -o size=200m,nr_inodes=500 tmpfs volume; exec "$0" "$@""#;
    let settings = ["listeners=PLAINTEXT://127.0.0.1:0", "--override", "ottla.http.listener=127.0.0.1:0"];
    let Some(command) = among_mounts(&home, script, &[SERVER, &settings].concat()) else { return };
    let broker = Broker::spawn(command);
    let address = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    // The broker's working directory leads into its mount namespace.
    let others = PathBuf::from(format!("/proc/{}/cwd/volume/others", broker.pid()));
    std::fs::create_dir(&others).unwrap();
    let refusal = (0..500).find_map(|name| std::fs::write(others.join(name.to_string()), "").err());
    assert_eq!(refusal.map(|error| error.kind()), Some(std::io::ErrorKind::StorageFull));

    // The journal takes the record, but the new partition cannot get its files.
    crate::harness::produce(&home, broker.address, "kept\n");
    let message = "the disk of volume/data has no free inodes: remove other files from it";
    broker.err.wait_for(&format!("writes wait or are refused: {message}"));
    until("the health names the inodes", || {
        let (status, health) = http(address, "/health/ready");
        status == 503 && health.contains(message)
    });
    std::fs::remove_dir_all(&others).unwrap();
    until("the broker is ready again", || http(address, "/health/ready").0 == 200);
    let read = run(client(&home, broker.address, &["consume", "letters", "--offset", "start:end"]));
    assert_eq!(read.out, "kept\n");
    broker.stop(Signal::TERM);
}

/// A command that runs a broker with this memory limit and one more setting.
fn in_container(home: &TestDir, limit_mib: u64, setting: &str) -> Option<Command> {
    let script = format!(r#"{}; exec "$0" "$@""#, memory_limit_script(home, limit_mib * MIB));
    among_mounts(home, &script, &[SERVER, &["listeners=PLAINTEXT://127.0.0.1:0", "--override", setting]].concat())
}

#[test]
fn a_container_refuses_more_partitions_than_it_can_hold_and_starts_with_too_many() {
    let home = TestDir::with_settings("partition-limit", NodeSettings::DefaultFiles);
    let Some(command) = in_container(&home, 128, "num.partitions=900") else { return };
    let broker = Broker::spawn(command);
    let mut created = 0;
    let refusal = loop {
        let topic = format!("topic{created}");
        let result = run(client(&home, broker.address, &["topic", "create", &topic]));
        if !result.status.success() {
            break result.err;
        }
        let fill = ["bench", "produce", &topic, "-n", "900", "-s", "100", "--batch-bytes", "200"];
        run(client(&home, broker.address, &fill)).with_code(0);
        let used = watch(broker.pid(), Duration::from_millis(20));
        assert!(used <= 64 * MIB, "{} MiB leave too little for client data", used / MIB);
        created += 1;
    };
    assert!(
        created >= 2 && refusal.contains("can hold at most") && refusal.contains("ottla.replicas.max"),
        "{refusal}"
    );
    broker.kill();

    let broker = Broker::spawn(in_container(&home, 64, "ottla.http.listener=127.0.0.1:0").unwrap());
    let address = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    let (status, health) = http(address, "/health/ready");
    assert!(
        status == 200 && health.contains("above this node's limit") && health.contains("ottla.replicas.max"),
        "{health}"
    );
    run(client(&home, broker.address, &["bench", "produce", "topic0", "-n", "1"])).with_code(0);
    broker.kill();
}

/// Loads a broker in a container with this memory limit, with six producers of 100 KB records and eight consumers. The
/// process must stay an eighth below the limit, since the kernel's memory counts too.
fn stays_within(limit_mib: u64) {
    let home = TestDir::with_settings("container", NodeSettings::DefaultFiles);
    let Some(command) = in_container(&home, limit_mib, "num.partitions=50") else { return };
    let broker = Broker::spawn(command);
    let topics = ["load0", "load1", "load2", "load3"];
    for topic in topics {
        run(client(&home, broker.address, &["topic", "create", topic])).with_code(0);
    }
    let load = |arguments: &[&str]| -> Child {
        client(&home, broker.address, arguments).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    let produce = ["bench", "produce", "", "-n", "100000000", "-s", "100000", "--batch-bytes", "900000"];
    let mut clients: Vec<Child> =
        (0..6).map(|n| load(&produce.map(|word| if word.is_empty() { topics[n % 4] } else { word }))).collect();
    let pid = broker.pid();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    assert!(!status.contains("THP_enabled:\t1"), "a page of 2 MiB for a few bytes");
    let mut peak = watch(pid, Duration::from_secs(3));
    for reader in ["0", "1", "2", "3", "4", "5", "6", "7"] {
        clients.push(load(&[&["consume"], &topics[..], &["-g", reader, "-f", ""]].concat()));
    }
    peak = peak.max(watch(pid, Duration::from_secs(7)));
    let alive = clients.iter_mut().all(|client| client.try_wait().unwrap().is_none());
    for client in &mut clients {
        client.kill().unwrap();
        client.wait().unwrap();
    }
    println!("{limit_mib} MiB: {} MiB at most", peak / MIB);
    assert!(alive, "a client has ended");
    assert!(peak <= limit_mib * MIB * 7 / 8, "{} of {limit_mib} MiB", peak / MIB);
    broker.stop(Signal::TERM);
}

/// The greatest anonymous memory of the process in this time. The pages of the program itself do not count, as the kernel can drop them.
fn watch(pid: u32, span: Duration) -> u64 {
    let (until, mut peak) = (Instant::now() + span.min(TIMEOUT), 0);
    while Instant::now() < until {
        peak = peak.max(anonymous_memory_bytes(pid).expect("the broker runs"));
        std::thread::sleep(Duration::from_millis(20));
    }
    peak
}

#[test]
fn a_container_of_128_mib_is_enough() {
    stays_within(128);
}

#[test]
fn a_container_of_256_mib_is_enough() {
    stays_within(256);
}
