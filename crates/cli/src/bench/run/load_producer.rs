//! One producer of a load. At a given rate it works in an open loop: a record's latency counts from the time when it
//! was due, however late it is sent. While the producer's buffer is full, the schedule only falls behind, which takes no memory.
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use client::Error;
use client::producer::{CompletedRequest, Producer};
use env::Instant;

use super::payload::{Payload, Stamp};
use super::precise_timer::Alarm;
use super::random::Random;
use super::schedule::Schedule;
use super::shared_state::SharedState;

/// All producers together buffer about this many bytes at most.
const ALL_BUFFERS_BYTES_MAX: usize = 512 << 20;
/// A producer makes at most this many bytes of records before the other tasks get their turn.
const BURST_BYTES_MAX: usize = 256 << 10;
/// The longest wait for the abort of a transaction that has failed.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

pub struct LoadProducer {
    shared: Arc<SharedState>,
    producer: Producer,
    payload: Payload,
    /// The due times of the records or the transactions, or `None` if they are due as soon as there is room.
    schedule: Option<Schedule>,
    alarm: Alarm,
    /// The records of each partition that are not acknowledged yet. The producer's buffer limits their number.
    unacknowledged: BTreeMap<i32, VecDeque<Stamp>>,
    /// The acknowledged records of the open transaction, with their partitions.
    uncommitted: Vec<(i32, Stamp)>,
    appended: u64,
}

impl LoadProducer {
    pub fn new(
        shared: Arc<SharedState>,
        producer: Producer,
        index: u16,
        text: Arc<[u8]>,
        alarm: Alarm,
    ) -> LoadProducer {
        let load = &shared.load;
        let random = || Random::seeded(&*shared.env.rng);
        let divisor = u64::from(load.producers) * load.transaction_records.unwrap_or(1);
        let schedule = load.rate.map(|rate| Schedule::new(shared.began, rate as f64 / divisor as f64, random()));
        let payload = Payload::new(load, index, text, random());

        let (unacknowledged, uncommitted) = Default::default();
        LoadProducer { shared, producer, payload, schedule, alarm, unacknowledged, uncommitted, appended: 0 }
    }

    /// Produces until the end of the load, and waits for the last acknowledgement.
    pub async fn run(mut self) -> Result<(), Error> {
        let shared = self.shared.clone();
        let outcome = match shared.load.transaction_records {
            Some(records) => self.produce_transactions(records).await,
            None => self.produce_records().await,
        };

        let overdue = self.schedule.as_ref().map_or(0, |schedule| schedule.overdue_at(shared.end));
        {
            let mut measurement = shared.measurement.lock();
            measurement.records_due += self.appended + overdue * shared.load.transaction_records.unwrap_or(1);
            measurement.has_unsent_records |= overdue > 0;
            measurement.retries += self.producer.retried_batches();
        }

        if outcome.is_err() && shared.load.transaction_records.is_some() {
            // If the abort fails too, the coordinator aborts the transaction after its timeout.
            tokio::select! {
                biased;
                _ = self.producer.abort_transaction() => {}
                () = shared.env.clock.sleep_until(shared.env.clock.now() + ABORT_TIMEOUT) => {}
            }
        }
        outcome
    }

    /// Records that were due are still sent after the end, since their latencies are the worst. A producer that is too
    /// far behind drops them, and the rate then counts as not kept.
    fn has_ended(&self, now: Instant) -> bool {
        let end = self.shared.end;
        if now < end {
            return false;
        }

        let lag = self.schedule.as_ref().map_or(Duration::ZERO, |schedule| end.since(schedule.next()));
        lag.is_zero() || lag > self.shared.measurement.lock().lag_max()
    }

    async fn produce_records(&mut self) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut stopped = pin!(shared.stopped());
        let mut has_ended = false;

        loop {
            let now = shared.env.clock.now();
            if !has_ended {
                self.append_due_records(now);
                has_ended = self.has_ended(now);
            }

            let send_at = self.producer.dispatch(now, has_ended).unwrap_or(Instant::NEVER);
            let ends_at = if now < shared.end { shared.end } else { Instant::NEVER };
            let append_at = if has_ended { Instant::NEVER } else { self.next_append_at(now).min(ends_at) };
            if has_ended && self.producer.is_empty() {
                break;
            }

            tokio::select! {
                biased;
                () = &mut stopped => break,
                done = self.producer.completion() => self.complete(done).await?,
                () = self.alarm.wait(send_at.min(append_at), now) => {}
            }
        }
        Ok(())
    }

    fn has_capacity(&self) -> bool {
        let share_bytes = ALL_BUFFERS_BYTES_MAX / usize::from(self.shared.load.producers);
        self.producer.has_capacity() && self.producer.buffered_bytes() < share_bytes
    }

    fn append_due_records(&mut self, now: Instant) {
        let timestamp_ms = self.shared.env.clock.wall_ms();
        for _ in 0..BURST_BYTES_MAX / self.shared.load.value_bytes {
            let due = self.schedule.as_ref().map_or(now, Schedule::next);
            if due > now || due >= self.shared.end || !self.has_capacity() {
                break;
            }
            self.append(due, now, timestamp_ms);
            self.schedule.iter_mut().for_each(Schedule::advance);
        }
    }

    /// Returns when the next records must be appended. A record would only wait in its batch until the linger time ends
    /// or the batch is full, so the producer need not wake up for each one.
    fn next_append_at(&self, now: Instant) -> Instant {
        if !self.has_capacity() {
            return Instant::NEVER;
        }
        let Some(schedule) = &self.schedule else { return now };

        let load = &self.shared.load;
        let open_batches = if load.has_keys { load.partitions as usize } else { 1 };
        let bytes = (load.batch_bytes * open_batches).min(BURST_BYTES_MAX) / 2;
        schedule.next() + load.linger.min(schedule.mean_time_of(bytes / load.value_bytes))
    }

    /// Appends a record as if that had happened at its due time, from which its batch then lingers.
    fn append(&mut self, due: Instant, now: Instant, timestamp_ms: i64) {
        let (record, stamp) = self.payload.next(due, timestamp_ms);
        let partition = self.producer.append_late(record, due, now);
        self.unacknowledged.entry(partition).or_default().push_back(stamp);
        self.appended += 1;
    }

    /// A transaction that has begun is also finished when the run is stopped, so that none stays open.
    async fn produce_transactions(&mut self, records: u64) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut stopped = pin!(shared.stopped());

        loop {
            let now = shared.env.clock.now();
            let due = self.schedule.as_ref().map_or(now, Schedule::next);
            if due >= shared.end || self.has_ended(now) {
                return Ok(());
            }

            tokio::select! {
                biased;
                () = &mut stopped => return Ok(()),
                () = self.alarm.wait(due, now) => {}
            }
            if due <= shared.env.clock.now() {
                self.schedule.iter_mut().for_each(Schedule::advance);
                self.produce_transaction(records, due).await?;
            }
        }
    }

    async fn produce_transaction(&mut self, records: u64, due: Instant) -> Result<(), Error> {
        let clock = self.shared.env.clock.clone();
        let appended_at = clock.now();
        let timestamp_ms = clock.wall_ms();
        (0..records).for_each(|_| self.append(due, appended_at, timestamp_ms));
        self.producer.add_partitions_to_transaction().await?;

        while !self.producer.is_empty() {
            if let Some(retry_at) = self.producer.dispatch(clock.now(), true) {
                clock.sleep_until(retry_at).await;
                continue;
            }
            let done = self.producer.completion().await;
            self.complete(done).await?;
        }

        self.producer.commit_transaction().await?;
        let now = clock.now();
        let mut measurement = self.shared.measurement.lock();
        measurement.transaction_committed(due, now);
        self.uncommitted.drain(..).for_each(|(partition, stamp)| measurement.record_produced(partition, stamp, now));
        Ok(())
    }

    async fn complete(&mut self, done: CompletedRequest) -> Result<(), Error> {
        let now = self.shared.env.clock.now();
        let batches = self.producer.complete(done).await?;

        let mut measurement = self.shared.measurement.lock();
        for batch in batches {
            let stamps = self.unacknowledged.get_mut(&batch.partition).expect("the batch's records were appended");
            for stamp in stamps.drain(..batch.records as usize) {
                measurement.record_acknowledged(stamp, now);
                match self.shared.load.transaction_records {
                    Some(_) => self.uncommitted.push((batch.partition, stamp)),
                    None => measurement.record_produced(batch.partition, stamp, now),
                }
            }
        }
        Ok(())
    }
}
