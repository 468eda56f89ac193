//! Slows the simulator's clients down through their clock. Their pauses and deadlines are meant for simulated time, in
//! which computing costs nothing.
use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, Clock, Env, Instant};
use sim::clients::shared_client_state::{ClientContext, Phase};

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Pace {
    /// The clients run as in a simulation, and the nodes must have short timers.
    Full,
    /// The clients leave most of a core idle, and suit the default timers.
    Gentle,
}

/// The shortest deadline of the simulator's checks is 30 s, which this factor turns into the harness's timeout.
const DEADLINE_FACTOR: u32 = 6;
/// The admin client must outwait a paused node. Otherwise that node could create a topic that was deleted since.
const ADMIN_FACTOR: u32 = 30;
const BURST: Duration = Duration::from_millis(20);
const TIME_BETWEEN_BURSTS: Duration = Duration::from_millis(800);

impl Pace {
    fn millis(self, full: u64, gentle: u64) -> Duration {
        Duration::from_millis(if self == Self::Full { full } else { gentle })
    }

    pub fn time_between_faults(self) -> Duration {
        self.millis(0, 3_000)
    }

    /// The time between two writes to the registry or the REST proxy.
    pub fn request_interval(self) -> Duration {
        self.millis(200, 1_000)
    }

    pub fn table_commit_interval(self) -> Duration {
        self.millis(1_000, 5_000)
    }

    pub fn of_clients(self, env: &Env) -> Env {
        with_longer_sleeps(env, 1, self.millis(0, 500))
    }

    /// A producer commits only while its rival for the transactional id sleeps, so the long sleeps grow the most.
    pub fn of_transactions(self, env: &Env) -> Env {
        with_longer_sleeps(env, if self == Self::Full { 1 } else { 4 }, self.millis(0, 200))
    }

    /// A member may crash at each step, and then keeps its partitions for a session. Few steps keep most members alive.
    pub fn of_members(self, env: &Env) -> Env {
        with_longer_sleeps(env, 1, self.millis(0, 1_500))
    }

    pub fn of_admin(self, env: &Env) -> Env {
        slowed(env, if self == Self::Full { 1 } else { ADMIN_FACTOR })
    }

    /// Lets the idempotent producers and the plain consumers, which hardly sleep, work only in short bursts.
    pub async fn limit_to_bursts(self, shared: ClientContext) {
        while shared.phase() != Phase::Over {
            if self == Self::Gentle || shared.phase() == Phase::Drain {
                shared.idle(TIME_BETWEEN_BURSTS).await;
            }
            tokio::time::sleep(BURST).await;
        }
    }
}

/// Returns an environment in which the simulator's deadlines only catch hangs.
pub fn with_long_deadlines(env: &Env) -> Env {
    slowed(env, DEADLINE_FACTOR)
}

fn slowed(env: &Env, factor: u32) -> Env {
    let clock =
        SlowClock { real: env.clock.clone(), time_factor: factor, sleep_factor: factor, extra_sleep: Duration::ZERO };
    Env { clock: Arc::new(clock), ..env.clone() }
}

/// The time stays real, so that a client can compare it with a broker's timeouts.
fn with_longer_sleeps(env: &Env, sleep_factor: u32, extra_sleep: Duration) -> Env {
    let clock = SlowClock { real: env.clock.clone(), time_factor: 1, sleep_factor, extra_sleep };
    Env { clock: Arc::new(clock), ..env.clone() }
}

struct SlowClock {
    real: Arc<dyn Clock>,
    // time_factor <= sleep_factor
    time_factor: u32,
    sleep_factor: u32,
    extra_sleep: Duration,
}

impl Clock for SlowClock {
    fn now(&self) -> Instant {
        Instant(self.real.now().0 / u64::from(self.time_factor))
    }

    fn wall_ms(&self) -> i64 {
        self.real.wall_ms()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<()> {
        let span = Duration::from_nanos(at.0.saturating_sub(self.now().0));
        self.real.sleep_until(self.real.now() + span * self.sleep_factor + self.extra_sleep)
    }
}
