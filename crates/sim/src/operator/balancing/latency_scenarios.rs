//! Scenarios in which one large partition moves from broker 1 to broker 3, while producers write at a steady rate to it
//! and to partitions on the same disks. All times are simulated, so the measurements repeat exactly.
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Instant;
use tokio::sync::oneshot;

use super::cluster_setup::{Archive, LARGE_VALUE, MIB, broker};
use crate::operator::client::Client;
use crate::operator::hosts::Hardware;
use crate::operator::move_monitor::{partition_in, partitions};
use crate::operator::write_history::{PartitionName, SPECIAL, UNREPLICATED};
use crate::operator::{EFFECT_MAX, Failure, Operator, workload};

/// The partition that moves. It has one replica, so that it costs little to fill.
const MOVING: PartitionName = PartitionName(UNREPLICATED, 0);
/// Partitions that are led by the source and by the target of the move.
const BYSTANDERS: [PartitionName; 2] = [PartitionName(SPECIAL, 0), PartitionName(SPECIAL, 1)];
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const BASELINE: Duration = Duration::from_secs(3);
/// A move copies at least this much more each second than producers add.
const FLOOR_BYTES_PER_SECOND: u64 = MIB;
const THROTTLE_BYTES_PER_SECOND: u64 = 3 * MIB;
/// A request may queue behind a read of the move on a fast disk, but must never wait for the throttle.
const THROTTLED_WAIT_MAX: Duration = Duration::from_millis(10);

/// When each request of the producers was due, and how long after that its response came.
#[derive(Clone, Default)]
struct Latencies(Arc<Mutex<Vec<(Instant, Duration)>>>);

/// A move that is over, and the producers that wrote during it.
struct Measurement {
    moving: Range<Instant>,
    bytes: u64,
    latencies: Latencies,
}

impl Latencies {
    fn samples(&self) -> MutexGuard<'_, Vec<(Instant, Duration)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn percentile(&self, percent: usize, span: Range<Instant>) -> Duration {
        let mut within: Vec<Duration> =
            self.samples().iter().filter(|it| span.contains(&it.0)).map(|it| it.1).collect();
        within.sort_unstable();
        within.get((within.len() * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or(Duration::MAX)
    }
}

impl Operator {
    pub async fn move_beside_producers(&mut self) -> Result<(), Failure> {
        // On a faster disk, even a copy without a limit would delay producers by less than the allowed 10 ms.
        self.prepare_move(100 * MIB, 24 * MIB).await?;
        let measured = self.measure_move(100).await?;
        self.check_p99(&measured)
    }

    /// The seed chooses whether the leader is throttled, the follower, or both.
    pub async fn move_under_throttle(&mut self, seed: u64) -> Result<(), Failure> {
        self.prepare_move(1_000 * MIB, 12 * MIB).await?;
        // The controller refuses a throttle below the mean write rate, which includes the filling.
        self.world.sleep(Duration::from_secs(5)).await;
        let sides: [&[(&str, i32)]; 3] = [&[("leader", 1)], &[("follower", 3)], &[("leader", 1), ("follower", 3)]];
        for (side, broker) in sides[seed as usize % 3] {
            let rate = format!("{side}.replication.throttled.rate={THROTTLE_BYTES_PER_SECOND}");
            self.command(&format!("ottla config set broker {broker} {rate}")).await?;
            let replicas = format!("{side}.replication.throttled.replicas=0:{broker}");
            self.command(&format!("ottla config set topic {UNREPLICATED} {replicas}")).await?;
        }
        let measured = self.measure_move(16 << 10).await?;
        let rate = measured.bytes as f64 / (measured.moving.end - measured.moving.start).as_secs_f64();
        let share = rate / THROTTLE_BYTES_PER_SECOND as f64;
        self.note("rate of a throttled move", format!("{share:.2} times the throttle"));
        if !(0.85..=1.15).contains(&share) {
            return Err(self.failure("the throttle does not hold", &format!("{share:.2} times its rate")));
        }
        // The high watermark waits for the newcomer only at the end of the move, which is too short to show in the p99.
        let longest = measured.latencies.percentile(100, measured.moving.clone());
        self.note("longest wait of a producer", format!("{longest:?}"));
        if longest > THROTTLED_WAIT_MAX {
            return Err(self.failure("a throttle delays producers", &format!("a request has taken {longest:?}")));
        }
        self.check_p99(&measured)
    }

    /// The disks are so slow that any copying delays the producers, and only the floor of the rate lets the move end.
    pub async fn move_huge_partition(&mut self) -> Result<(), Failure> {
        self.prepare_move(6 * MIB, 10 * MIB).await?;
        self.measure_move(16 << 10).await.map(drop)
    }

    async fn prepare_move(&mut self, bytes_per_second: u64, size_bytes: u64) -> Result<(), Failure> {
        let hardware =
            Hardware { disk_bytes_per_second: bytes_per_second, network_bytes_per_second: 1_000 * MIB, ..broker() };
        self.start_cluster(vec![hardware; 3], Archive(0, 0)).await?;
        self.create_assigned(SPECIAL, &[&[1, 2], &[3, 2]]).await?;
        self.create_assigned(UNREPLICATED, &[&[1]]).await?;
        self.command(&format!("ottla config set topic {UNREPLICATED} min.insync.replicas=1")).await?;
        self.fill(UNREPLICATED, size_bytes).await
    }

    /// Moves the partition, which gets records of this size. The move must end in the time that its floor allows.
    async fn measure_move(&mut self, record_bytes: usize) -> Result<Measurement, Failure> {
        let latencies = Latencies::default();
        let producers = [(MOVING, record_bytes), (BYSTANDERS[0], 100), (BYSTANDERS[1], 100)];
        let _running = producers.map(|(place, bytes)| self.start_producer(place, bytes, &latencies));
        self.world.sleep(BASELINE + Duration::from_secs(1)).await;
        let size = |it: &Self, broker| {
            it.hosts.monitor.log(record::BrokerId(broker), MOVING).map_or(0, |log| log.size_bytes())
        };
        let limit = Duration::from_secs(size(self, 1) / FLOOR_BYTES_PER_SECOND) + Duration::from_secs(5);
        let controller = self.active_controller().await?;
        self.reassign(MOVING, &[3]).await?;
        let has_replicas = |it: &Self, brokers: &[i32]| {
            partition_in(&it.hosts.image(), MOVING).is_some_and(|it| it.replicas.iter().map(|id| &id.0).eq(brokers))
        };
        self.until("no move begins", EFFECT_MAX, |it| !has_replicas(it, &[1])).await?;
        let began = self.world.now();
        // Nobody consumes. If the copy counted as load, each move would make its partition look worth moving.
        self.until("a move does not end", limit, |it| has_replicas(it, &[3]) || it.read_rate(controller) > 0).await?;
        if self.read_rate(controller) > 0 {
            return Err(
                self.failure("a move counts as load", &format!("{} bytes a second", self.read_rate(controller)))
            );
        }
        let (moving, bytes) = (began..self.world.now(), size(self, 3));
        self.note("large move", format!("{bytes} bytes in {:?}", moving.end - moving.start));
        // Requests that were due during the move may still be waiting.
        self.pause(1_000..1_001).await;
        Ok(Measurement { moving, bytes, latencies })
    }

    /// What consumers read from the moving partition, according to the reports that the active controller has.
    fn read_rate(&self, controller: i32) -> u64 {
        let controller = self.hosts.controller(controller).expect("the node is a broker too");
        let image = controller.image();
        let (_, topic, partition) = partitions(&image).find(|it| it.0 == MOVING).expect("it was filled");
        let load = controller.loads().partition((topic.id, MOVING.1), partition);
        load.and_then(|load| load.rates).map_or(0, |rates| rates.read)
    }

    fn check_p99(&self, Measurement { moving, latencies, .. }: &Measurement) -> Result<(), Failure> {
        let baseline = Instant(moving.start.0 - BASELINE.as_nanos() as u64)..moving.start;
        let (before, during) = (latencies.percentile(99, baseline), latencies.percentile(99, moving.clone()));
        let details = format!("{before:?} before the move, and {during:?} during it");
        self.note("p99 of producers", &details);
        match during <= 2 * before + Duration::from_millis(10) {
            true => Ok(()),
            false => Err(self.failure("a move delays producers", &details)),
        }
    }

    /// Writes a record at each interval, until the returned value is dropped. A late response delays the next requests,
    /// and counts against them too. A request that fails counts until its error, as when the leader changes.
    fn start_producer(&mut self, place: PartitionName, bytes: usize, latencies: &Latencies) -> oneshot::Receiver<()> {
        let (world, history, latencies) = (self.world.clone(), self.history.clone(), latencies.clone());
        let (mut client, mut chance) = (Client::new(&world, &self.hosts, self.chance.fork()), self.chance.fork());
        let (running, guard) = oneshot::channel();
        let produce = async move {
            let mut due = world.now();
            while !running.is_closed() {
                due = due + WRITE_INTERVAL.mul_f64(chance.in_range(50..150) as f64 / 100.0);
                world.sleep(due.max(world.now()) - world.now()).await;
                workload::write_value(&mut client, &history, place, &LARGE_VALUE[..bytes]).await;
                latencies.samples().push((due, world.now() - due));
            }
        };
        self.world.env().spawn.task("steady producer", Box::pin(produce));
        guard
    }
}
