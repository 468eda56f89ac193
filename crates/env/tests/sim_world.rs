//! Tests of the simulator itself: a seed determines the whole run, hosts crash and reboot, and different seeds cover
//! the behaviours that a kernel may show.
use std::collections::BTreeSet;
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use env::sim::{Report, Settings, simulate};
use env::{Env, ListenOptions, Next, OpenOptions, Worker};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::{address, ms, round_trip, serve};

/// Simulates four clients and a server that is killed twice. Returns the trace and the report of the run.
fn history(seed: u64) -> (Vec<String>, Report) {
    let lines = Arc::<Mutex<Vec<String>>>::default();
    let trace = lines.clone();
    let trace = move |line: &str| trace.lock().unwrap().push(line.to_owned());
    let settings = Settings { trace: Some(Box::new(trace)), ..Settings::seed(seed) };
    let ((), report) = simulate(settings, |world| async move {
        let server = world.host("server");
        serve(server.env());
        let mut clients = Vec::new();
        for number in 0..4u8 {
            let client = world.host(&format!("client-{number}"));
            let env = client.env();
            let (to, world) = (address(&server), world.clone());
            let (done, finished) = tokio::sync::oneshot::channel();
            client.env().spawn.task(
                "asker",
                Box::pin(async move {
                    let mut answered = 0;
                    while answered < 50 {
                        let Ok(mut connection) = env.net.connect(to).await else { continue };
                        while answered < 50 && round_trip(&mut connection, number).await.is_ok() {
                            answered += 1;
                        }
                        world.note(&format!("client {number}: {answered} at {}", env.clock.wall_ms()));
                    }
                    let _ = done.send(());
                }),
            );
            clients.push(finished);
        }
        for _ in 0..2 {
            world.sleep(ms(5)).await;
            server.kill();
            world.sleep(ms(1)).await;
            serve(server.boot());
        }
        for client in clients {
            client.await.unwrap();
        }
    });
    let lines = std::mem::take(&mut *lines.lock().unwrap());
    (lines, report)
}

#[test]
fn one_seed_is_one_history() {
    let (lines, report) = history(1);
    assert!(report.events > 500 && lines.len() as u64 > report.events, "{report:?}");
    assert!(history(1) == (lines, report), "the second run differs");
    let digests: BTreeSet<u64> = (0..20).map(|seed| history(seed).1.digest).collect();
    assert_eq!(digests.len(), 20, "two seeds have one history");
}

#[test]
fn one_seed_is_one_history_in_another_process() {
    let report = history(3).1;
    let name = "sim_world::one_seed_is_one_history_in_another_process";
    if std::env::var_os("SIM_CHILD").is_some() {
        println!("history {report:?}");
        return;
    }
    let child = std::process::Command::new(std::env::current_exe().unwrap())
        .args([name, "--exact", "--nocapture", "--test-threads=1"])
        .env("SIM_CHILD", "1")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&child.stdout).into_owned();
    assert!(said.contains(&format!("history {report:?}")), "{report:?} here, there:\n{said}");
}

struct SetWhenDropped(Arc<AtomicU64>);

impl Drop for SetWhenDropped {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

struct Beat(Arc<AtomicU64>, #[allow(dead_code, reason = "counts its drop")] SetWhenDropped);

impl Worker for Beat {
    fn step(&mut self) -> Next {
        self.0.fetch_add(1, Ordering::SeqCst);
        Next::Again
    }
}

#[test]
fn a_killed_process_does_nothing_more() {
    simulate(Settings::seed(1), |world| async move {
        let host = world.host("m");
        let old = host.env();
        let (beats, dropped) = (Arc::<AtomicU64>::default(), Arc::<AtomicU64>::default());
        let worker = old.spawn.worker("beat", Box::new(Beat(beats.clone(), SetWhenDropped(dropped.clone()))));
        let held = SetWhenDropped(dropped.clone());
        old.spawn.task(
            "holder",
            Box::pin(async move {
                let _held = held;
                std::future::pending::<()>().await;
            }),
        );
        world.sleep(ms(1)).await;
        assert!(host.is_up() && beats.load(Ordering::SeqCst) > 10);
        host.kill();
        let at_kill = beats.load(Ordering::SeqCst);
        assert_eq!(dropped.load(Ordering::SeqCst), 2);
        worker.wake();
        old.spawn.task("late", Box::pin(async { panic!("a dead process started a task") }));
        world.sleep(ms(10)).await;
        assert_eq!(beats.load(Ordering::SeqCst), at_kill);
        assert!(old.disk.read_dir(Path::new("/")).is_err());
        assert!(old.net.listen(address(&host), ListenOptions::with_backlog(1)).is_err());
        assert!(old.net.connect("10.0.0.1:1".parse().unwrap()).await.is_err());
        host.down().await;
        host.boot();
        assert!(host.is_up() && old.disk.read_dir(Path::new("/")).is_err());
    });
}

fn write(env: &Env, name: &str, sync: bool) {
    let file = env.disk.open(Path::new(name), OpenOptions::CREATE_NEW).unwrap();
    file.write_all_at(&[IoSlice::new(b"content")], 0).unwrap();
    env.disk.sync_dir(Path::new("/")).unwrap();
    if sync {
        file.sync_data().unwrap();
    }
}

fn content(env: &Env, name: &str) -> Vec<u8> {
    env::disk::read_file(&*env.disk, Path::new(name), 100).unwrap()
}

#[test]
fn a_kill_keeps_what_was_written_and_a_power_loss_what_was_synced() {
    let mut survived = BTreeSet::new();
    for seed in 0..60 {
        let (unsynced, _) = simulate(Settings::seed(seed), |world| async move {
            let host = world.host("m");
            write(&host.env(), "/synced", true);
            write(&host.env(), "/written", false);
            host.kill();
            let env = host.boot();
            assert_eq!((content(&env, "/synced"), content(&env, "/written")), (b"content".into(), b"content".into()));
            host.power_loss();
            let env = host.boot();
            assert_eq!(content(&env, "/synced"), b"content");
            content(&env, "/written")
        });
        survived.insert(unsynced);
    }
    assert!(survived.contains(b"content".as_slice()) && survived.contains([].as_slice()), "{survived:?}");
}

#[test]
fn power_fails_inside_a_call_and_nothing_of_that_step_is_seen() {
    simulate(Settings::seed(5), |world| async move {
        let host = world.host("m");
        let env = host.env();
        let mut listener =
            world.env().net.listen("0.0.0.0:7".parse().unwrap(), ListenOptions::with_backlog(1)).unwrap();
        let mut connection = env.net.connect("10.0.0.1:7".parse().unwrap()).await.unwrap();
        let mut accepted = listener.accept().await.unwrap();
        host.power_loss_in(2);
        env.spawn.clone().task(
            "writer",
            Box::pin(async move {
                let file = env.disk.open(Path::new("/a"), OpenOptions::CREATE_NEW).unwrap();
                file.write_all_at(&[IoSlice::new(b"x")], 0).unwrap();
                assert!(file.sync_data().is_err(), "power failed in it");
                connection.sender.write_all(b"synced!").await.unwrap();
            }),
        );
        host.down().await;
        world.sleep(ms(1000)).await;
        let mut byte = [0; 1];
        let read = tokio::select! {
            biased;
            read = accepted.receiver.read(&mut byte) => Some(read),
            () = world.sleep(ms(1000)) => None,
        };
        assert!(read.is_none(), "a host without power sent data: {read:?}");
        host.boot();
        let error = accepted.receiver.read(&mut byte).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
fn the_peers_of_a_killed_process_see_its_connections_close() {
    for seed in 0..20 {
        simulate(Settings::seed(seed), |world| async move {
            let server = world.host("server");
            serve(server.env());
            let mut connection = world.env().net.connect(address(&server)).await.unwrap();
            assert_eq!(round_trip(&mut connection, 7).await.unwrap(), 8);
            server.kill();
            assert!(round_trip(&mut connection, 7).await.is_err());
            let refused = world.env().net.connect(address(&server)).await;
            assert!(matches!(refused.err().unwrap().kind(), ErrorKind::TimedOut | ErrorKind::ConnectionRefused));
            serve(server.boot());
            let mut connection = world.env().net.connect(address(&server)).await.unwrap();
            assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        });
    }
}

#[test]
fn bytes_held_by_a_network_partition_arrive_once_it_heals() {
    simulate(Settings::seed(2), |world| async move {
        let (server, client) = (world.host("server"), world.host("client"));
        serve(server.env());
        let mut connection = client.env().net.connect(address(&server)).await.unwrap();
        world.partition(&client, &server);
        let began = world.now();
        let healer = world.clone();
        world.env().spawn.task(
            "healer",
            Box::pin(async move {
                healer.sleep(ms(3000)).await;
                healer.heal();
            }),
        );
        assert_eq!(round_trip(&mut connection, 1).await.unwrap(), 2);
        assert!(world.now() >= began + ms(3000));
        world.reset_connections(&client);
        while round_trip(&mut connection, 1).await.is_ok() {}
    });
}

#[test]
fn the_wall_clock_jumps_and_the_other_does_not() {
    simulate(Settings::seed(2), |world| async move {
        let host = world.host("m");
        let env = host.env();
        let (now, wall) = (env.clock.now(), env.clock.wall_ms());
        host.jump_wall_ms(-3_600_000);
        assert_eq!((env.clock.now(), env.clock.wall_ms()), (now, wall - 3_600_000));
        env.clock.sleep_until(now + ms(10)).await;
        assert!((10..40).contains(&(env.clock.wall_ms() - wall + 3_600_000)));
    });
}

#[test]
fn nothing_left_to_happen_is_an_error_that_names_who_waits() {
    let waiting = std::panic::catch_unwind(|| {
        simulate(Settings::seed(1), |world| async move {
            let env = world.host("m").env();
            env.spawn.task("patient", Box::pin(std::future::pending()));
            std::future::pending::<()>().await
        })
    });
    let message = *waiting.unwrap_err().downcast::<String>().unwrap();
    assert!(message.contains("m/patient"), "{message}");
}

#[test]
fn random_numbers_differ_between_hosts_and_between_boots() {
    simulate(Settings::seed(1), |world| async move {
        let (one, other) = (world.host("one"), world.host("other"));
        let mut drawn = BTreeSet::from([one.env().rng.next_u64(), other.env().rng.next_u64()]);
        one.kill();
        drawn.insert(one.boot().rng.next_u64());
        assert_eq!(drawn.len(), 3);
    });
}
