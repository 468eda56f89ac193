//! One consumer of a load. It reads all partitions from their start without a group, as an application of its own, and
//! measures the time from each record's due time to its arrival.
use std::io;
use std::pin::pin;
use std::sync::Arc;

use client::consumer::RecordSink;
use client::consumer::fetcher::{Fetcher, Flow, Position};
use client::{Error, Session, Topics, partition_name};
use env::Instant;
use env::collections::Collect;
use record::{Record, TopicPartition};

use super::load::Load;
use super::payload::Stamp;
use super::shared_state::SharedState;
use crate::command_error::Failure;

pub struct LoadConsumer {
    session: Session,
    fetcher: Fetcher,
}

/// What one Fetch response has brought.
#[derive(Default)]
struct Arrivals {
    stamps: Vec<(i32, Stamp)>,
    retries: u64,
    /// The place of a record that has no stamp.
    foreign: Option<String>,
}

impl LoadConsumer {
    pub async fn open(session: Session, topic: &str, load: &Load, rack: Option<String>) -> Result<LoadConsumer, Error> {
        session.metadata(Topics::Named { names: &[topic.to_owned()], create: false }).await?;

        let from_start = |index| (TopicPartition::new(topic, index), Position { next: 0, end: None });
        let positions = (0..load.partitions).map(from_start).collect_map();
        let fetcher = Fetcher::with_sessions(positions, load.transaction_records.is_some(), rack);
        Ok(LoadConsumer { session, fetcher })
    }

    /// Consumes until the run is stopped.
    pub async fn run(mut self, shared: Arc<SharedState>, index: usize) -> Result<(), Failure> {
        let clock = &shared.env.clock;
        let mut stopped = pin!(shared.stopped());
        let mut arrivals = Arrivals::default();

        loop {
            let retry_at = self.fetcher.dispatch(&self.session, clock.now());
            let done = tokio::select! {
                biased;
                () = &mut stopped => break,
                done = self.fetcher.completion() => done,
                () = clock.sleep_until(retry_at.unwrap_or(Instant::NEVER)), if retry_at.is_some() => continue,
            };

            let now = clock.now();
            self.fetcher.complete(&self.session, done, &mut arrivals).await?;
            if let Some(place) = arrivals.foreign {
                return Err(Failure::new(format!("the record at {place} was not written by this benchmark")));
            }

            let mut measurement = shared.measurement.lock();
            measurement.retries += std::mem::take(&mut arrivals.retries);
            for (partition, stamp) in arrivals.stamps.drain(..) {
                measurement.record_consumed(index, partition, stamp, now);
            }
        }

        self.fetcher.close(&self.session).await;
        Ok(())
    }
}

impl RecordSink for Arrivals {
    fn write(&mut self, partition: &TopicPartition, record: &Record<'_>) -> io::Result<Flow> {
        let Some(stamp) = record.value.and_then(Stamp::of) else {
            self.foreign = Some(format!("offset {} of {}", record.offset.0, partition_name(partition)));
            return Ok(Flow::Stop);
        };
        self.stamps.push((partition.partition, stamp));
        Ok(Flow::Continue)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn warn(&mut self, _: &str) {
        self.retries += 1;
    }
}
