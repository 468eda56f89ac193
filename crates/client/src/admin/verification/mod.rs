//! Has the brokers verify every replica of some partitions on their disks, and compares the in-sync replicas. Partitions
//! take turns, so a broker works on one query at a time.
mod comparison;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::join::{BoxedFuture, join_all};
use private_api::health::FAULTY_RANGES_MAX;
use private_api::verification::{Difference, SPANS_MAX, VerifiedPart, VerifyReplica};
use protocol::ErrorCode;
use record::TopicPartition;
use serde::Serialize;

use self::comparison::Comparison;
use crate::{Error, ErrorKind, Partition, Session, inspect};

#[derive(Debug, Serialize)]
pub struct ReplicaReport {
    pub topic: String,
    pub partition: i32,
    pub broker: i32,
    /// Only in-sync replicas are compared. Another may have records that it has yet to truncate.
    pub in_sync: bool,
    pub verified_bytes: u64,
    pub faulty_ranges: Vec<Range<i64>>,
    pub differences: Vec<Difference>,
    /// Why the replica was not verified to its end.
    pub error: Option<String>,
}

/// Is told how many partitions and bytes are left.
pub type Progress<'a> = dyn FnMut(u64, u64) + Send + 'a;

struct PartitionCheck {
    name: TopicPartition,
    topic_id: [u8; 16],
    leader_epoch: i32,
    replicas: Vec<ReplicaCheck>,
    comparison: Comparison,
}

struct ReplicaCheck {
    report: ReplicaReport,
    /// The offsets that are still to be verified. Records that are appended after the command's start are not.
    left: Range<i64>,
    /// The size and the high watermark at the command's start.
    size_bytes: u64,
    high_watermark: i64,
    /// The log end offset in the last response.
    log_end: i64,
    /// Whether its broker reports the differences of an earlier comparison.
    had_differences: bool,
}

struct Brokers<'a> {
    session: &'a Session,
    /// These are not asked again, since each of their replicas would cost a timeout.
    unreachable: BTreeMap<i32, Error>,
}

const ATTEMPTS_MAX: u32 = 3;
const BACKOFF: Duration = Duration::from_millis(500);

/// Returns a report for each replica. It fails only if the caller lacks a permission, or gets no metadata.
pub async fn verify(
    session: &Session,
    partitions: &[TopicPartition],
    progress: &mut Progress<'_>,
) -> Result<Vec<ReplicaReport>, Error> {
    let cluster = session.topics_of(partitions).await?;
    let mut brokers = Brokers { session, unreachable: BTreeMap::new() };
    let mut checks = Vec::new();
    for name in partitions {
        let deleted = || Error::not_found(format!("{name} does not exist any more"));
        let topic = cluster.topic(&name.topic).ok_or_else(deleted)?;
        let partition = topic.partitions.iter().find(|it| it.index == name.partition).ok_or_else(deleted)?;
        let mut check = PartitionCheck::new(name, topic.id.0, partition);
        check.describe(&mut brokers).await?;
        checks.push(check);
    }

    let mut later_bytes: u64 = checks.iter().map(PartitionCheck::bytes_left).sum();
    let mut reports = Vec::new();
    for (done, mut check) in checks.into_iter().enumerate() {
        later_bytes -= check.bytes_left();
        let mut asked = check.select(|_| true);
        while !asked.is_empty() {
            progress((partitions.len() - done) as u64, later_bytes + check.bytes_left());
            asked = check.advance(&mut brokers, &asked).await?;
        }
        reports.extend(check.finish(&brokers).await?);
    }
    Ok(reports)
}

impl PartitionCheck {
    fn new(name: &TopicPartition, topic_id: [u8; 16], partition: &Partition) -> Self {
        let replica = |broker: &i32| {
            let report = ReplicaReport {
                topic: name.topic.to_string(),
                partition: name.partition,
                broker: *broker,
                in_sync: partition.isr.contains(broker),
                verified_bytes: 0,
                faulty_ranges: Vec::new(),
                differences: Vec::new(),
                error: partition.offline.contains(broker).then(|| "its broker or log directory is offline".to_owned()),
            };
            ReplicaCheck { report, left: 0..0, size_bytes: 0, high_watermark: 0, log_end: 0, had_differences: false }
        };
        Self {
            name: name.clone(),
            topic_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replicas.iter().map(replica).collect(),
            comparison: Comparison::default(),
        }
    }

    async fn describe(&mut self, brokers: &mut Brokers<'_>) -> Result<(), Error> {
        let asked = self.select(|_| true);
        for (index, part) in self.ask(brokers, &asked).await? {
            let replica = &mut self.replicas[index];
            replica.left = 0..part.log_end;
            replica.size_bytes = part.size_bytes;
            replica.high_watermark = part.high_watermark;
            replica.had_differences = part.has_differences;
        }
        Ok(())
    }

    /// Verifies the next part of these replicas. Returns those to ask next.
    async fn advance(&mut self, brokers: &mut Brokers<'_>, asked: &[usize]) -> Result<Vec<usize>, Error> {
        for (index, part) in self.ask(brokers, asked).await? {
            let ReplicaCheck { report, left, log_end, .. } = &mut self.replicas[index];
            if left.start < left.end && part.next_offset <= left.start {
                report.error = Some(format!("the broker does not get past offset {}", left.start));
            }
            left.start = part.next_offset;
            *log_end = part.log_end;
            report.verified_bytes += part.verified_bytes;

            // A range that is repaired while the command runs stays in the report.
            for range in part.faulty_ranges {
                report.faulty_ranges.retain(|known| known.start < range.start || range.end < known.end);
                report.faulty_ranges.push(range);
            }
            report.faulty_ranges.truncate(FAULTY_RANGES_MAX);
            if report.in_sync {
                self.comparison.add(report.broker, part.spans);
                self.comparison.add_transaction_outcomes(report.broker, &part.transaction_outcomes);
            }
        }

        // A replica that is far ahead waits for the slowest, which bounds the spans in memory.
        let unfinished = self.select(|replica| !replica.left.is_empty());
        let slowest = unfinished.iter().map(|index| self.replicas[*index].left.start).min().unwrap_or(i64::MAX);
        self.comparison.forget_below(slowest);
        Ok(self.select(|replica| {
            let has_room = self.comparison.waiting_count(replica.report.broker) < SPANS_MAX;
            !replica.left.is_empty() && (has_room || replica.left.start == slowest)
        }))
    }

    async fn finish(mut self, brokers: &Brokers<'_>) -> Result<Vec<ReplicaReport>, Error> {
        self.compare_ends();
        if !self.comparison.differences.is_empty() {
            let cluster = brokers.session.topics(&[self.name.topic.to_string()]).await?;
            let partitions = cluster.topic(&self.name.topic).map(|topic| &topic.partitions[..]).unwrap_or_default();
            let now =
                partitions.iter().find(|it| it.index == self.name.partition && it.leader_epoch == self.leader_epoch);
            self.report_differences(now.map(|it| &it.isr[..]).unwrap_or_default());
        }
        self.tell_differences(brokers).await;
        Ok(self.replicas.into_iter().map(|replica| replica.report).collect())
    }

    /// Brings differences to the brokers' logs and health. Only a comparison of all replicas withdraws earlier ones.
    async fn tell_differences(&mut self, brokers: &Brokers<'_>) {
        let is_compared = |it: &ReplicaReport| it.in_sync && it.error.is_none() && it.faulty_ranges.is_empty();
        let is_complete = self.replicas.iter().all(|replica| is_compared(&replica.report));
        for index in self.select(|it| !it.report.differences.is_empty() || it.had_differences && is_complete) {
            let report = &self.replicas[index].report;
            let query = VerifyReplica { differences: Some(report.differences.clone()), ..self.query(0..0) };
            let outcome = brokers.ask(report.broker, query).await;
            self.replicas[index].report.error = outcome.err().map(|error| error.message);
        }
    }

    fn query(&self, offsets: Range<i64>) -> VerifyReplica {
        VerifyReplica {
            topic: self.name.topic.to_string(),
            topic_id: self.topic_id,
            partition: self.name.partition,
            offsets,
            differences: None,
        }
    }

    /// An in-sync replica must reach every high watermark that was read before its log end offset.
    fn compare_ends(&mut self) {
        let in_sync = self.replicas.iter().filter(|it| it.report.in_sync && it.report.error.is_none());
        for short in in_sync.clone() {
            for other in in_sync.clone().filter(|it| it.report.broker != short.report.broker) {
                let missing = short.log_end..other.high_watermark;
                if !missing.is_empty() {
                    self.comparison.note_difference(short.report.broker, other.report.broker, missing);
                }
            }
        }
    }

    /// A difference counts only among `stable`, which are still in sync with the same leader. An unclean election or a new
    /// copy can explain any other.
    fn report_differences(&mut self, stable: &[i32]) {
        for (&(one, other), offsets) in &self.comparison.differences {
            let reports = self.replicas.iter_mut().map(|replica| &mut replica.report);
            for report in reports.filter(|report| [one, other].contains(&report.broker)) {
                if stable.contains(&one) && stable.contains(&other) {
                    let broker = if report.broker == one { other } else { one };
                    report.differences.push(Difference { broker, start: offsets.start, end: offsets.end });
                } else {
                    report.error = Some("the leader or the ISR has changed during the comparison".to_owned());
                }
            }
        }
    }

    /// Asks these replicas at once, and returns the results of those that have not failed.
    async fn ask(&mut self, brokers: &mut Brokers<'_>, asked: &[usize]) -> Result<Vec<(usize, VerifiedPart)>, Error> {
        let mut calls: Vec<BoxedFuture<'_, _>> = Vec::new();
        for index in asked {
            let replica = &self.replicas[*index];
            let query = self.query(replica.left.clone());
            calls.push(Box::pin(brokers.ask(replica.report.broker, query)));
        }
        let outcomes = join_all(calls).await;

        let mut parts = Vec::new();
        for (index, outcome) in asked.iter().zip(outcomes) {
            let report = &mut self.replicas[*index].report;
            match outcome {
                Ok(part) => {
                    self.comparison.may_be_compacted |= part.may_be_compacted;
                    parts.push((*index, part));
                }
                Err(error) if error.kind == ErrorKind::NotAuthorized => return Err(error),
                Err(error) => {
                    report.error = Some(error.message.clone());
                    if error.kind == ErrorKind::Unreachable {
                        brokers.unreachable.insert(report.broker, error);
                    }
                }
            }
        }
        Ok(parts)
    }

    /// The indexes of the wanted replicas, without those that have failed.
    fn select(&self, is_wanted: impl Fn(&ReplicaCheck) -> bool) -> Vec<usize> {
        let wanted = self.replicas.iter().enumerate().filter(|(_, it)| it.report.error.is_none() && is_wanted(it));
        wanted.map(|(index, _)| index).collect()
    }

    fn bytes_left(&self) -> u64 {
        self.replicas.iter().map(|replica| replica.size_bytes.saturating_sub(replica.report.verified_bytes)).sum()
    }
}

impl Brokers<'_> {
    async fn ask(&self, broker: i32, query: VerifyReplica) -> Result<VerifiedPart, Error> {
        if let Some(error) = self.unreachable.get(&broker) {
            return Err(error.clone());
        }

        let may_pass = |error: &Error| {
            error.kind == ErrorKind::Unreachable
                || matches!(error.code, Some(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower))
        };
        let clock = &self.session.env.clock;
        let mut attempts = 1;
        loop {
            match inspect::ask(self.session, broker, &query).await {
                Err(error) if may_pass(&error) && attempts < ATTEMPTS_MAX => attempts += 1,
                outcome => return outcome,
            }
            clock.sleep_until(clock.now() + BACKOFF).await;
        }
    }
}
