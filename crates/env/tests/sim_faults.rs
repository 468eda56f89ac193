//! Tests of the simulator's cluster faults: paused hosts, one-way partitions, slow or half-closed connections, and
//! disks that are stalled, wiped, restored or cloned.
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::sim::{Disk, Settings, World, simulate};
use env::{Env, Instant, Next, OpenOptions, Worker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::{address, ms, round_trip, serve};

/// The value of `future`, or `None` if it takes longer than `span`.
async fn within<T>(world: &World, span: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        value = future => Some(value),
        () = world.sleep(span) => None,
    }
}

#[test]
fn a_paused_host_does_nothing_and_then_goes_on_where_it_was() {
    simulate(Settings::seed(1), |world| async move {
        let server = world.host("server");
        let heard = serve(server.env());
        let timed = Arc::<AtomicU64>::default();
        let (env, shown) = (server.env(), timed.clone());
        server.env().spawn.task(
            "timer",
            Box::pin(async move {
                env.clock.sleep_until(env.clock.now() + ms(100)).await;
                shown.store(env.clock.wall_ms() as u64, Ordering::Relaxed);
            }),
        );
        let mut connection = world.env().net.connect(address(&server)).await.unwrap();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        server.pause();
        assert!(server.is_paused() && server.is_up());
        assert!(within(&world, ms(5_000), round_trip(&mut connection, 7)).await.is_none(), "a paused host responded");
        let another = world.env().net.connect(address(&server)).await;
        assert!(another.is_ok(), "its kernel takes connections");
        assert_eq!((&heard.lock().unwrap()[..], timed.load(Ordering::Relaxed)), (&[1][..], 0));
        let resumed_at = server.wall_ms() as u64;
        server.resume();
        assert_eq!(connection.receiver.read_u8().await.unwrap(), 8);
        world.sleep(ms(10)).await;
        assert!((resumed_at..resumed_at + 10).contains(&timed.load(Ordering::Relaxed)), "the timer is late, not lost");
        assert_eq!(round_trip(&mut connection, 9).await.unwrap(), 10);
    });
}

#[test]
fn a_host_that_dies_in_a_pause_is_not_paused_when_it_boots() {
    simulate(Settings::seed(2), |world| async move {
        let server = world.host("server");
        serve(server.env());
        world.sleep(ms(1)).await;
        server.pause();
        let connecting = world.env().net.connect(address(&server)).await;
        server.power_loss();
        server.resume();
        assert!(!server.is_paused());
        serve(server.boot());
        drop(connecting);
        let mut connection = world.env().net.connect(address(&server)).await.unwrap();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
    });
}

#[test]
fn a_one_way_partition_lets_the_other_direction_through() {
    simulate(Settings::seed(3), |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        let heard = serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.partition_one_way(&server, &client);
        assert!(
            within(&world, ms(1_000), round_trip(&mut connection, 7)).await.is_none(),
            "a response crossed the partition"
        );
        assert_eq!(heard.lock().unwrap()[..], [7]);
        assert!(within(&world, ms(1_000), client.env().net.connect(address(&server))).await.is_none());
        world.heal_between(&client, &server);
        assert_eq!(connection.receiver.read_u8().await.unwrap(), 8);
    });
}

#[test]
fn without_acknowledgements_a_sender_fills_its_socket_and_blocks() {
    let settings = Settings { socket_bytes: 1_000..1_001, ..Settings::seed(4) };
    simulate(settings, |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        let heard = serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.partition_one_way(&server, &client);
        let sending = connection.sender.write_all(&[1; 1_500]);
        assert!(within(&world, ms(1_000), sending).await.is_none());
        assert_eq!(heard.lock().unwrap().len(), 1_000);
        world.heal();
        connection.sender.write_all(&[2]).await.unwrap();
        world.sleep(ms(100)).await;
        assert_eq!(heard.lock().unwrap().last(), Some(&2));
    });
}

#[test]
fn refusing_new_connections_keeps_existing_ones() {
    simulate(Settings::seed(9), |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.refuse(&client, &server);
        let refused = client.env().net.connect(address(&server)).await.err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        assert!(world.env().net.connect(address(&server)).await.is_ok(), "another host can still connect");
        world.heal();
        assert!(client.env().net.connect(address(&server)).await.is_ok());
    });
}

#[test]
fn a_slow_route_adds_latency_until_it_is_healed() {
    simulate(Settings::seed(5), |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.slow_down(&client, &server, ms(200)..ms(300));
        let began = world.now();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        assert!((ms(400)..ms(700)).contains(&(world.now() - began)), "{:?}", world.now() - began);
        world.heal();
        let began = world.now();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        assert!(world.now() - began < ms(50));
    });
}

#[test]
fn what_a_lost_connection_had_under_way_arrives_behind_what_came_later() {
    simulate(Settings::seed(6), |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        let heard = serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.slow_down(&client, &server, ms(500)..ms(501));
        connection.sender.write_all(&[1]).await.unwrap();
        world.heal();
        world.lose_connections(&client, &server);
        let error = connection.receiver.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        let mut another = client.env().net.connect(address(&server)).await.unwrap();
        assert_eq!(round_trip(&mut another, 2).await.unwrap(), 3);
        world.sleep(ms(1_000)).await;
        assert_eq!(heard.lock().unwrap()[..], [2, 1]);
    });
}

fn write(env: &Env, name: &str) {
    let file = env.disk.open(Path::new(name), OpenOptions::CREATE_NEW).unwrap();
    file.write_all_at(&[IoSlice::new(name.as_bytes())], 0).unwrap();
    file.sync_data().unwrap();
    env.disk.sync_dir(Path::new("/")).unwrap();
}

fn names(disk: &Disk) -> Vec<String> {
    disk.files().into_iter().map(|(name, _)| name).collect()
}

#[test]
fn a_disk_is_wiped_restored_and_cloned() {
    simulate(Settings::seed(7), |world| async move {
        let (one, other) = (world.host("one"), world.host("other"));
        write(&one.env(), "/old");
        let snapshot = one.disk().fork();
        write(&one.env(), "/new");
        other.power_loss();
        other.replace_disk(one.disk().fork());
        other.boot();
        assert_eq!(names(&other.disk()), ["/new", "/old"], "a clone of a disk in use");
        one.kill();
        one.replace_disk(snapshot.durable_image());
        one.boot();
        assert_eq!(names(&one.disk()), ["/old"]);
        one.power_loss();
        one.replace_disk(Disk::new(1));
        write(&one.boot(), "/first");
        assert_eq!((names(&one.disk()), names(&other.disk()).len()), (vec!["/first".to_owned()], 2));
    });
}

/// A worker that syncs a file in a loop, and records the time of each sync.
struct Syncer(Env, Arc<Mutex<Vec<Instant>>>);

impl Worker for Syncer {
    fn step(&mut self) -> Next {
        let file = self.0.disk.open(Path::new("/file"), OpenOptions::WRITE).unwrap();
        file.write_all_at(&[IoSlice::new(b"x")], 0).unwrap();
        file.sync_data().unwrap();
        self.1.lock().unwrap().push(self.0.clock.now());
        Next::Again
    }
}

#[test]
fn a_stalled_disk_blocks_only_the_workers_that_sync() {
    simulate(Settings::seed(8), |world| async move {
        let host = world.host("m");
        write(&host.env(), "/file");
        serve(host.env());
        let synced = Arc::<Mutex<Vec<Instant>>>::default();
        host.env().spawn.worker("syncer", Box::new(Syncer(host.env(), synced.clone())));
        world.sleep(ms(100)).await;
        host.stall_disk(ms(5_000));
        let stalled_at = host.env().clock.now();
        let mut connection = world.env().net.connect(address(&host)).await.unwrap();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        world.sleep(ms(6_000)).await;
        let synced = synced.lock().unwrap();
        let during = synced.iter().filter(|at| (stalled_at..stalled_at + ms(5_000)).contains(at)).count();
        assert!(during <= 1, "{during} syncs completed on a stalled disk");
        assert!(synced.iter().any(|at| *at < stalled_at) && synced.iter().any(|at| *at > stalled_at + ms(5_000)));
    });
}

#[test]
fn a_frozen_disk_blocks_syncs_until_the_thaw_and_a_slow_one_delays_each_sync() {
    simulate(Settings::seed(9), |world| async move {
        let host = world.host("m");
        write(&host.env(), "/file");
        let synced = Arc::<Mutex<Vec<Instant>>>::default();
        let syncs = || synced.lock().unwrap().len();
        host.freeze_disk();
        let worker = host.env().spawn.worker("syncer", Box::new(Syncer(host.env(), synced.clone())));
        world.sleep(ms(5_000)).await;
        worker.wake();
        world.sleep(ms(5_000)).await;
        assert_eq!(syncs(), 1);
        host.slow_down_disk(ms(1_000));
        host.thaw_disk();
        world.sleep(ms(3_500)).await;
        assert_eq!(syncs(), 5);
    });
}

#[test]
fn a_frozen_directory_blocks_only_the_workers_that_use_it() {
    for (frozen, is_blocked) in [("/file", true), ("/fil", false)] {
        simulate(Settings::seed(10), |world| async move {
            let host = world.host("m");
            write(&host.env(), "/file");
            let synced = Arc::<Mutex<Vec<Instant>>>::default();
            let syncs = || synced.lock().unwrap().len();
            host.freeze_directory(frozen);
            host.env().spawn.worker("syncer", Box::new(Syncer(host.env(), synced.clone())));
            world.sleep(ms(200)).await;
            assert_eq!(syncs() == 1, is_blocked, "{frozen}");
            host.thaw_disk();
            world.sleep(ms(200)).await;
            assert!(syncs() > 1);
        });
    }
}

#[test]
fn the_hosts_of_one_machine_share_their_address_and_clock_but_not_their_process() {
    simulate(Settings::seed(11), |world| async move {
        let first = world.host("first");
        let second = world.host_beside("second", &first);
        serve(second.env());
        first.jump_wall_ms(5_000);
        assert_eq!(second.wall_ms(), world.env().clock.wall_ms() + 5_000);
        first.kill();
        let mut connection = world.env().net.connect(address(&first)).await.unwrap();
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        first.boot();
        second.kill();
        let refused = world.env().net.connect(address(&second)).await.err().map(|error| error.kind());
        assert_eq!(refused, Some(ErrorKind::ConnectionRefused));
    });
}
