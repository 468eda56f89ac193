//! The history of a broker, its topics and its groups. The broker's own series has every step that was measured, so a
//! step that only a topic lacks had no traffic, and a step that the broker lacks is a gap.
use env::counters::Distribution;
use env::{Clock, Instant};
use private_api::history::{BrokerHistory, HistoryStep, LagHistory, LagSample, LatencyBuckets, Range};
use record::TopicId;

use super::connection::Amounts;
use super::ring::{Ring, first_step};
use super::series::{SeriesStore, Subject, Values};
use super::timeline::Timeline;

/// The most that the broker's own series takes, which is when every bucket of every histogram is used.
const BROKER_BYTES: usize = 800 << 10;

pub(super) struct History {
    timeline: Timeline,
    broker: [Ring<BrokerStep>; Range::ALL.len()],
    series: SeriesStore,
    sampled: Instant,
    /// A time within the step to which the newest sample belongs.
    sample_ms: u64,
    /// The histograms of Produce and Fetch at the newest sample.
    latencies: [Distribution; 2],
    expired_ms: u64,
}

#[derive(Default)]
pub(super) struct BrokerStep {
    /// How long the step was measured. Rates are divided by it, so a late sample or a begun step shows the true rate.
    pub measured_ms: u64,
    pub amounts: Amounts,
    /// The latencies of Produce and of Fetch.
    pub latencies: [LatencyBuckets; 2],
}

impl BrokerStep {
    pub fn add(&mut self, other: &BrokerStep) {
        self.measured_ms += other.measured_ms;
        self.amounts.add(&other.amounts);
        for (own, other) in self.latencies.iter_mut().zip(&other.latencies).filter(|(_, other)| !other.is_empty()) {
            *own = Distribution::from_buckets(own.iter().chain(other)).buckets();
        }
    }
}

impl History {
    pub fn new(clock: &dyn Clock, bytes_max: usize) -> History {
        let (timeline, now) = (Timeline::new(clock), clock.now());
        History {
            broker: Default::default(),
            series: SeriesStore::new(bytes_max.saturating_sub(BROKER_BYTES)),
            sampled: now,
            sample_ms: timeline.ms(now),
            latencies: [Distribution::NONE; 2],
            expired_ms: timeline.ms(now),
            timeline,
        }
    }

    pub fn bytes(&self) -> usize {
        let buckets = self.broker.iter().flat_map(Ring::values).flat_map(|step| &step.latencies);
        let steps: usize = self.broker.iter().map(Ring::capacity).sum();
        self.series.bytes()
            + steps * size_of::<(u64, BrokerStep)>()
            + buckets.map(|it| size_of_val(&**it)).sum::<usize>()
    }

    pub fn next_sample_at(&self, now: Instant) -> Instant {
        self.timeline.end_of_step(now)
    }

    /// Begins the sample of the step that has just ended. The caller adds the amounts to the result.
    pub fn begin_sample(&mut self, clock: &dyn Clock, latencies: [Distribution; 2]) -> BrokerStep {
        self.timeline.follow_wall_clock(clock);
        let now = clock.now();
        self.sample_ms = self.timeline.ms(now) - Range::Minutes.step_ms();
        let measured_ms = now.since(std::mem::replace(&mut self.sampled, now)).as_millis() as u64;
        let earlier = std::mem::replace(&mut self.latencies, latencies);
        let latencies = [0, 1].map(|kind| self.latencies[kind].since(&earlier[kind]).buckets());
        BrokerStep { measured_ms, amounts: Amounts::default(), latencies }
    }

    pub fn add_topic(&mut self, topic: TopicId, amounts: &Amounts) {
        let added = [amounts.bytes_in, amounts.bytes_out, amounts.records_in, amounts.records_out];
        let add = |values: &mut Values| values.iter_mut().zip(added).for_each(|(sum, more)| *sum += more as f32);
        self.series.update(Subject::Topic(topic), self.sample_ms, &add);
    }

    /// Adds the broker's own sample. Every 10 minutes it also frees what has expired, and then returns true.
    pub fn finish_sample(&mut self, step: &BrokerStep, topic_exists: &dyn Fn(TopicId) -> bool) -> bool {
        for (ring, range) in self.broker.iter_mut().zip(Range::ALL) {
            ring.value_at(range, self.sample_ms, usize::MAX).add(step);
        }
        let is_due = self.sample_ms >= self.expired_ms + Range::Day.step_ms();
        if is_due {
            self.expired_ms = self.sample_ms;
            self.series.expire(self.sample_ms, &|subject| !matches!(subject, Subject::Topic(id) if !topic_exists(*id)));
        }
        is_due
    }

    pub fn traffic(&self, topic: Option<TopicId>, range: Range, now: Instant) -> BrokerHistory {
        let now_ms = self.timeline.ms(now);
        let (ring, complete_from) = topic.map_or((None, 0), |topic| self.series.ring(&Subject::Topic(topic), range));
        let step = |(step, of_broker): &(u64, BrokerStep)| {
            let (amounts, [produce, fetch]) = match topic {
                None => (of_broker.amounts, of_broker.latencies.clone()),
                Some(_) => {
                    let values = ring.and_then(|ring| ring.find(*step)).copied().unwrap_or_default();
                    let [bytes_in, bytes_out, records_in, records_out] = values.map(|value| value as u64);
                    (Amounts { bytes_in, bytes_out, records_in, records_out }, Default::default())
                }
            };
            let rates = amounts.per_second(of_broker.measured_ms);
            HistoryStep { age_ms: now_ms - step * range.step_ms(), rates, produce, fetch }
        };
        let measured = || self.broker[range as usize].steps(range, now_ms);
        BrokerHistory {
            steps: measured().filter(|(step, _)| *step >= complete_from).map(step).collect(),
            truncated: measured().next().is_some_and(|(step, _)| *step < complete_from),
        }
    }

    pub fn set_lag(&mut self, group: &str, records: u64, seconds: Option<f64>, now: Instant) {
        let lag = [records as f32, seconds.map_or(f32::NAN, |seconds| seconds as f32), 0.0, 0.0];
        self.series.update(Subject::Group(group.into()), self.timeline.ms(now), &|values| *values = lag);
    }

    pub fn forget_group(&mut self, group: &str) {
        self.series.remove(&Subject::Group(group.into()));
    }

    pub fn lag(&self, group: &str, range: Range, now: Instant) -> LagHistory {
        let (now_ms, step_ms) = (self.timeline.ms(now), range.step_ms());
        let (ring, complete_from) = self.series.ring(&Subject::Group(group.into()), range);
        let sample = |(step, [records, seconds, ..]): &(u64, Values)| LagSample {
            age_ms: now_ms - step * step_ms,
            records: f64::from(*records),
            seconds: seconds.is_finite().then(|| (f64::from(*seconds) * 1e3).round() / 1e3),
        };
        let samples = ring.into_iter().flat_map(|ring| ring.steps(range, now_ms)).map(sample).collect();
        LagHistory { step_ms, samples, truncated: complete_from > first_step(range, now_ms) }
    }
}
