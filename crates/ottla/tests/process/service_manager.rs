//! A node tells systemd when it is ready and when it stops, and gives its journal the priority of each line.
use std::fs::{self, File};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use crate::harness::{Broker, Signal, TIMEOUT, TestDir, ottla, run, server};

fn start(home: &TestDir, socket: &str) -> Broker {
    let mut command = ottla(home, &["dev", "--port", "0"]);
    command.env("NOTIFY_SOCKET", socket);
    Broker::spawn(command)
}

#[test]
fn the_service_manager_is_told_of_start_and_stop_at_an_abstract_socket() {
    let name = format!("ottla-test-{}", std::process::id());
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_read_timeout(Some(TIMEOUT)).unwrap();
    let next = || {
        let mut message = [0; 256];
        let length = manager.recv(&mut message).unwrap();
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let home = TestDir::new("notify");
    let broker = start(&home, &format!("@{name}"));
    assert!(next().starts_with("STATUS=The node recovers"));
    assert_eq!(next(), "READY=1\nSTATUS=");
    broker.stop(Signal::TERM);
    assert_eq!(next(), "STOPPING=1");
}

#[test]
fn a_missing_socket_of_the_service_manager_is_only_a_warning() {
    let home = TestDir::new("notify");
    let broker = start(&home, "./missing");
    broker.err.wait_for("NOTIFY_SOCKET");
    broker.stop(Signal::TERM);
}

#[test]
fn lines_have_priorities_only_if_stderr_is_the_stream_of_the_journal() {
    let home = TestDir::new("journal");
    let refusal = |inode_offset: u64| {
        let file = File::create(home.join("stderr")).unwrap();
        let stream = file.metadata().unwrap();
        let mut command = server(&home, &["num.partitions=six".to_owned(), "log.retention.hours=long".to_owned()]);
        command.env("JOURNAL_STREAM", format!("{}:{}", stream.dev(), stream.ino() + inode_offset)).stderr(file);
        run(command).with_code(2);
        fs::read_to_string(home.join("stderr")).unwrap()
    };
    // A process inherits the variable even if its stderr is redirected.
    let (journal, redirected) = (refusal(0), refusal(1));
    assert!(redirected.lines().count() > 1 && !redirected.contains("<3>"), "{redirected}");
    assert!(journal.lines().map(|line| line.strip_prefix("<3>")).eq(redirected.lines().map(Some)), "{journal}");
}
