//! Tests of simulated disks and network interfaces that have a limited speed or capacity.
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::time::Duration;

use env::sim::{Disk, Host, Settings, World, simulate};
use env::{Disk as _, ListenOptions, Next, OpenOptions, Worker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::{address, ms};

const MIB: usize = 1 << 20;

/// Runs a closure in its first step, and stops in its second, once the disk has done the work of the first.
struct Once<F>(Option<F>);

impl<F: FnOnce() + Send> Worker for Once<F> {
    fn step(&mut self) -> Next {
        self.0.take().map(|work| work()).map_or(Next::Stop, |()| Next::Again)
    }
}

/// How long one thread takes to write 1 MiB just after another has begun to read 4 MiB.
async fn write_beside_read(world: &World, host: &Host, is_cold: bool) -> Duration {
    let (disk, spawn) = (host.disk(), host.env().spawn);
    let file = disk.open(Path::new("/file"), OpenOptions::CREATE_NEW).unwrap();
    file.write_all_at(&[IoSlice::new(&vec![1; 4 * MIB])], 0).unwrap();
    file.sync_data().unwrap();
    disk.take_work();
    if is_cold {
        disk.evict("/file");
    }
    let read = file.clone();
    spawn.worker("reader", Box::new(Once(Some(move || drop(read.read_at(&mut vec![0; 4 * MIB], 0))))));
    world.sleep(ms(10)).await;
    let began = world.now();
    let write = move || file.write_all_at(&[IoSlice::new(&vec![2; MIB])], 0).unwrap();
    spawn.worker("writer", Box::new(Once(Some(write)))).stopped().await;
    world.now() - began
}

#[test]
fn threads_compete_for_a_limited_disk_unless_they_read_from_the_page_cache() {
    simulate(Settings::seed(1), |world| async move {
        for (limit, is_cold, expected_ms) in [(0, true, 0..20), (MIB, false, 990..1_020), (MIB, true, 4_980..5_020)] {
            let host = world.host("server");
            host.limit_disk(limit as u64);
            let took = write_beside_read(&world, &host, is_cold).await;
            assert!(expected_ms.contains(&took.as_millis()), "{took:?} with the limit {limit}");
        }
    });
}

/// How long it takes until each sender has sent 1 MiB to its receiver, all at the same time.
async fn transfer(world: &World, pairs: &[(&Host, &Host)]) -> Duration {
    let (began, mut receivers) = (world.now(), Vec::new());
    for (sender, receiver) in pairs {
        let mut listener = receiver.env().net.listen(address(receiver), ListenOptions::default()).unwrap();
        let mut connection = sender.env().net.connect(address(receiver)).await.unwrap();
        let mut accepted = std::future::poll_fn(|context| listener.poll_accept(context)).await.unwrap();
        let send = async move { connection.sender.write_all(&vec![1; MIB]).await.unwrap() };
        sender.env().spawn.task("sender", Box::pin(send));
        let (report, received) = tokio::sync::oneshot::channel();
        let receive = async move { drop(report.send(accepted.receiver.read_exact(&mut vec![0; MIB]).await)) };
        receiver.env().spawn.task("receiver", Box::pin(receive));
        receivers.push(received);
    }
    for received in receivers {
        received.await.unwrap().unwrap();
    }
    world.now() - began
}

#[test]
fn connections_share_a_limited_network_interface_in_each_direction() {
    simulate(Settings::seed(2), |world| async move {
        let [limited, one, other] = ["limited", "one", "other"].map(|name| world.host(name));
        limited.limit_network(MIB as u64);
        for (pairs, seconds) in [
            ([(&limited, &one), (&limited, &other)], 2.0),
            ([(&one, &limited), (&other, &limited)], 2.0),
            ([(&one, &limited), (&limited, &other)], 1.0),
            ([(&one, &other), (&limited, &limited)], 0.0),
        ] {
            let took = transfer(&world, &pairs).await.as_secs_f64();
            assert!((seconds..seconds + 0.2).contains(&took), "{took} s instead of {seconds} s");
        }
    });
}

#[test]
fn a_mounted_volume_fills_up_alone_and_keeps_its_use_over_a_restart() {
    let disk = Disk::new(0);
    disk.mount("/small", 3 * MIB as u64, MIB as u64);
    disk.create_dir(Path::new("/small")).unwrap();
    let write = |disk: &Disk, path: &str, len: usize| {
        disk.open(Path::new(path), OpenOptions::CREATE_NEW)?.write_all_at(&[IoSlice::new(&vec![1; len])], 0)
    };
    let free = |disk: &Disk| disk.space(Path::new("/small")).unwrap().free_bytes as usize;
    write(&disk, "/small/first", MIB).unwrap();
    write(&disk, "/smaller", 4 * MIB).unwrap();
    assert_eq!(free(&disk), MIB);
    assert_eq!(write(&disk, "/small/second", 2 * MIB).unwrap_err().kind(), ErrorKind::StorageFull);
    let moved = disk.rename(Path::new("/smaller"), Path::new("/small/third"));
    assert_eq!(moved.unwrap_err().kind(), ErrorKind::CrossesDevices);

    let disk = disk.kill();
    assert_eq!(free(&disk), 0);
    disk.remove_file(Path::new("/small/first")).unwrap();
    assert_eq!(free(&disk), MIB);
    let [small, root] = ["/small", "/"].map(|path| disk.space(Path::new(path)).unwrap());
    assert_eq!((small.total_bytes, root.total_bytes), (3 * MIB as u64, 1 << 40));
    assert_ne!(small.file_system_id, root.file_system_id);
}
