//! Clients of the schema registry, which register, read and delete schemas on random brokers while its topic is
//! compacted. They send each request once, so the [`History`] knows which outcomes are unknown.
mod caller;
mod history;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Env;
use env::sim::SeededRng;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};

use self::caller::Caller;
pub use self::caller::mark_on_disk;
use self::history::History;
pub use self::history::Loss;
use crate::operator::Failure;

/// The config that switches the registry on. A simulated node opens no HTTP listener.
pub const LISTENER: (&str, &str) = ("ottla.registry.listener", "127.0.0.1:8081");
const CLIENTS: usize = 4;
/// Without faults, every broker must take a write, and all must serve the same, within this time.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(200);

/// Returns the addresses of the brokers that clients may try now.
pub type Brokers = Arc<dyn Fn() -> Vec<SocketAddr> + Send + Sync>;
pub type RegistryCounts = BTreeMap<&'static str, u64>;

/// The registry's clients in one cluster. Clones share their state.
#[derive(Clone)]
pub struct RegistryClients {
    env: Env,
    brokers: Brokers,
    history: Arc<Mutex<History>>,
    /// Each client holds this for reading during a round of requests.
    rounds: Arc<RwLock<()>>,
}

/// Repeats `$attempt`, which awaits a `Result`, until it succeeds or [`RECOVERY_MAX`] has passed.
macro_rules! retry {
    ($clients:ident, $kind:literal, $attempt:expr) => {{
        let deadline = $clients.env.clock.now() + RECOVERY_MAX;
        loop {
            match $attempt {
                Ok(value) => break Ok(value),
                Err(why) if $clients.env.clock.now() >= deadline => break Err(Failure::new($kind, why)),
                Err(_) => $clients.sleep(BACKOFF).await,
            }
        }
    }};
}

impl RegistryClients {
    /// Has the registry create its topic, and starts the clients, which wait up to `pause_max` between their rounds.
    pub async fn start(
        env: Env,
        brokers: Brokers,
        pause_max: Duration,
        mut chance: SeededRng,
    ) -> Result<Self, Failure> {
        let clients = Self { env, brokers, history: Arc::default(), rounds: Arc::default() };
        let mut caller = Caller::new(&clients, chance.fork());
        retry!(clients, "the registry does not start", caller.set_up(4 * pause_max).await)?;
        for _ in 0..CLIENTS {
            let (shared, mut chance) = (clients.clone(), chance.fork());
            let mut caller = Caller::new(&clients, chance.fork());
            let run = async move {
                loop {
                    let round = shared.rounds.read().await;
                    caller.run_round().await;
                    drop(round);
                    shared.sleep(Duration::from_millis(chance.in_range(0..pause_max.as_millis() as u64))).await;
                }
            };
            clients.env.spawn.task("registry-client", Box::pin(run));
        }
        Ok(clients)
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn sleep(&self, span: Duration) {
        self.env.clock.sleep_until(self.env.clock.now() + span).await;
    }

    /// The present moment of the history.
    pub fn tick(&self) -> u64 {
        self.history().tick()
    }

    /// How many different schemas were sent. They are numbered from 0.
    pub fn schemas(&self) -> u64 {
        self.history().schemas
    }

    pub fn counts(&self) -> RegistryCounts {
        self.history().counts.clone()
    }

    /// Holds all clients until the guard is dropped.
    pub async fn pause(&self) -> OwnedRwLockWriteGuard<()> {
        self.rounds.clone().write_owned().await
    }

    /// Takes a new id, deletes its schema permanently, and goes on with other writes until compaction has removed it.
    pub async fn compact_highest_id_away(&self, chance: SeededRng) -> Result<(), Failure> {
        let mut caller = Caller::new(self, chance);
        retry!(self, "the registry takes no writes", caller.register_and_delete().await)?;
        for level in ["NONE", "BACKWARD"].repeat(8) {
            retry!(self, "the registry takes no writes", caller.set_compatibility(level).await)?;
            self.sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Checks a cluster whose faults are over, and the history up to now. `loss` says what those faults may have destroyed.
    pub async fn verify(&self, loss: Option<Loss>, chance: SeededRng) -> Result<(), Failure> {
        let _paused = self.pause().await;
        let mut caller = Caller::new(self, chance);
        let served = async {
            for broker in (self.brokers)() {
                retry!(self, "the registry takes no writes", caller.register_new(broker).await)?;
            }
            // A write with an unknown outcome may still take effect between two of these reads.
            let since = self.tick();
            retry!(self, "brokers serve different schemas", caller.compare_brokers().await)?;
            caller.count_compaction().await;
            Ok(since)
        };
        let served: Result<u64, Failure> = served.await;
        // A violation in the history may explain why the brokers do not recover, so it is reported first.
        self.history().verify(loss.as_ref())?;
        let since = served?;
        self.history().settle(since)
    }
}
