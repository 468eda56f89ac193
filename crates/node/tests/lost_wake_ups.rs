//! Tests that a node recovers by itself when a wake-up of its storage threads is lost.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

use env::{BoxFuture, Env, Spawn, Worker, WorkerHandle};
use node_config::Config;
use sim_cluster::Launch;

use crate::broker_host;
use crate::test_client::records::{batch_of, produce_request};

/// Drops all wake-ups of committers while `loses` is set.
struct LossySpawn {
    real: Arc<dyn Spawn>,
    loses: Arc<AtomicBool>,
}

struct LossyWaker {
    real: WorkerHandle,
    loses: Arc<AtomicBool>,
}

impl Spawn for LossySpawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        self.real.task(name, future);
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        let real = self.real.worker(name, worker);
        if !name.contains("commit") {
            return real;
        }
        WorkerHandle::new(Arc::new(LossyWaker { real, loses: self.loses.clone() }).into()).0
    }
}

impl Wake for LossyWaker {
    fn wake(self: Arc<Self>) {
        if !self.loses.load(Ordering::Relaxed) {
            self.real.wake();
        }
    }
}

#[test]
fn an_append_whose_wake_up_is_lost_is_committed_within_seconds() {
    broker_host::scenario(|home| async move {
        let loses = Arc::<AtomicBool>::default();
        let spawn = Arc::new(LossySpawn { real: home.machine.env().spawn, loses: loses.clone() });
        let mut launch = Launch::new(&home.machine, &Config::for_tests_at("/data", "0.0.0.0", 9092));
        launch.wrap_env = Arc::new(move |env, _| Env { spawn: spawn.clone(), ..env });
        let node = launch.start().await.expect("it starts");
        let mut wire = home.connect().await;
        wire.create("topic", 1, &[]).await;
        home.sleep(Duration::from_secs(5)).await;

        loses.store(true, Ordering::Relaxed);
        let (began, request) = (home.world.now(), produce_request("topic", 0, batch_of("late")));
        let (offset, ()) = tokio::join!(wire.produce(&request), async {
            home.sleep(Duration::from_millis(100)).await;
            loses.store(false, Ordering::Relaxed);
        });
        let took = home.world.now() - began;
        assert_eq!(offset, Ok(0));
        assert!(took > Duration::from_millis(500) && took < Duration::from_secs(3), "{took:?}");
        home.killed(node).await;
    });
}
