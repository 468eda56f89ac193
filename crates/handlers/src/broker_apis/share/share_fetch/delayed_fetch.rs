//! Reads the records that a member may have of its partitions, and waits while there are too few. The rules are those
//! of Kafka's `DelayedShareFetch`: only one fetch at a time reads a share partition.
use std::sync::Arc;

use broker::error_codes;
use broker::permissions::On;
use broker::share::partitions::{self, Chance, LedSharePartition, ReadRecords, SharePartitionKey, Turn};
use broker::share::sessions::{Answered, AskedSharePartition, SessionKey, SharePartitionId};
use coordinator::share_partition::{AcquireMode, Acquired, Fetched as Read, Rules, Wanted};
use env::Instant;
use network::reply::{Piece, Pieces};
use protocol::ErrorCode;
use record::Offset;
use replication::Partition;
use replication::partition::{Fetch, Fetched, ReadError, Visibility};
use replication::watch::{Registration, Until, Waiting};

use crate::broker_apis::call::Call;

/// At most so many bytes are read for an answer, as they stay in memory until the client has them. The rest comes with
/// the next fetch.
const READ_BYTES_MAX: usize = 4 << 20;

/// How much a member wants.
pub struct Wish {
    pub mode: AcquireMode,
    pub batch_records: i32,
    pub records_max: i64,
    pub bytes_min: usize,
    pub bytes_max: usize,
}

/// The answer for one partition.
pub struct PartitionAnswer {
    pub id: SharePartitionId,
    pub error: ErrorCode,
    pub acquired: Vec<Acquired>,
    pub records: Pieces,
}

impl PartitionAnswer {
    fn of_error(id: SharePartitionId, error: ErrorCode) -> Self {
        Self { id, error, acquired: Vec::new(), records: Pieces::new() }
    }

    pub fn size_bytes(&self) -> u64 {
        self.records.iter().map(Piece::len).sum()
    }

    pub fn answered(&self) -> Answered {
        Answered { id: self.id, has_records: self.size_bytes() > 0, is_error: self.error != ErrorCode::None }
    }
}

/// A share partition that is fetched from, and what the last look at it has shown.
struct Target {
    led: Arc<LedSharePartition>,
    seen: Seen,
}

enum Seen {
    /// Another fetch was reading the partition.
    Busy,
    /// After so many changes, there was nothing to acquire.
    Nothing {
        changes: u64,
    },
    /// The partition was read up to this high watermark, and that was not enough.
    Read {
        changes: u64,
        high_watermark: Offset,
    },
    Failed(ErrorCode),
}

/// A target that was read in its turn.
struct Reading {
    target: usize,
    turn: Turn,
    fetched: Result<Fetched, ReadError>,
}

pub async fn fetch(
    call: &Call,
    session: &SessionKey,
    asked: Vec<AskedSharePartition>,
    wish: &Wish,
    deadline: Instant,
) -> Vec<PartitionAnswer> {
    let (mut answers, mut targets) = (Vec::new(), Vec::new());
    for asked in asked {
        match find(call, session, &asked) {
            Ok(led) => targets.push(Target { led, seen: Seen::Busy }),
            Err(error) => answers.push(PartitionAnswer::of_error(asked.id, error)),
        }
    }
    if targets.is_empty() || wish.bytes_max == 0 || wish.records_max <= 0 {
        return answers;
    }
    let clock = &*call.broker.env.clock;
    loop {
        let is_late = clock.now() >= deadline;
        let image = call.broker.image();
        let rules = call.broker.share_partitions.rules(&image, &session.group_id);
        let visibility = partitions::visibility(&image, &session.group_id);
        let readings = read_all(&mut targets, wish, &rules, visibility).await;
        let bytes: usize =
            readings.iter().filter_map(|reading| reading.fetched.as_ref().ok()).map(|fetched| fetched.size_bytes).sum();
        let is_any_wrong = readings.iter().any(|reading| reading.fetched.is_err());
        if is_late || is_any_wrong || (!readings.is_empty() && bytes >= wish.bytes_min) {
            let taking = Taking { call, session, wish, rules: &rules };
            answers.extend(taking.all(&targets, readings).await);
            answers.extend(targets.iter().filter_map(Target::failure));
            return answers;
        }
        drop(readings);
        let waiting = Waiting::new(1);
        let _registrations: Vec<Registration> = targets.iter().flat_map(|target| target.register(&waiting)).collect();
        // What came between the look and the registration has woken nobody.
        if targets.iter().all(Target::is_as_seen) {
            waiting.until(clock, deadline).await;
        }
    }
}

/// The share partition, if its leader is here.
fn find(call: &Call, session: &SessionKey, asked: &AskedSharePartition) -> Result<Arc<LedSharePartition>, ErrorCode> {
    let AskedSharePartition { id, topic } = asked;
    let topic = topic.as_ref().ok_or(ErrorCode::UnknownTopicId)?;
    call.check(On::Topic(topic))?;
    let image = call.broker.image();
    let found = image.topics.by_id(id.topic).filter(|found| found.name == *topic);
    let found = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition: Arc<Partition> = call.broker.partition_of(found, id.partition)?;
    let key = SharePartitionKey { group_id: session.group_id.clone(), topic: id.topic, partition: id.partition };
    call.broker.share_partitions.find_or_load(key, &partition)
}

/// Reads all targets that can be read now, in their order. Each gets an equal part of the bytes.
async fn read_all(targets: &mut [Target], wish: &Wish, rules: &Rules, visibility: Visibility) -> Vec<Reading> {
    let mut turns = Vec::new();
    for (index, target) in targets.iter_mut().enumerate() {
        let changes = target.led.changes();
        target.seen = match target.led.try_to_read(rules) {
            Chance::Read(turn) => {
                turns.push((index, turn));
                Seen::Read { changes, high_watermark: Offset::default() }
            }
            Chance::Busy => Seen::Busy,
            Chance::Nothing => Seen::Nothing { changes },
            Chance::Failed(error) => Seen::Failed(error),
        };
    }
    let bytes_max = wish.bytes_max.min(READ_BYTES_MAX) / turns.len().max(1);
    let (mut readings, mut minimum_one) = (Vec::with_capacity(turns.len()), true);
    for (index, turn) in turns {
        let target = &mut targets[index];
        let fetch =
            Fetch { from: turn.from, bytes_max, minimum_one, visibility, leader_epoch: None, last_fetched_epoch: None };
        let fetched = target.led.partition.read(&fetch).await;
        if let (Ok(fetched), Seen::Read { high_watermark, .. }) = (&fetched, &mut target.seen) {
            *high_watermark = fetched.high_watermark;
            minimum_one &= fetched.size_bytes == 0;
        }
        readings.push(Reading { target: index, turn, fetched });
    }
    readings
}

impl Target {
    fn id(&self) -> SharePartitionId {
        SharePartitionId { topic: self.led.key.topic, partition: self.led.key.partition }
    }

    fn failure(&self) -> Option<PartitionAnswer> {
        let Seen::Failed(error) = self.seen else { return None };
        Some(PartitionAnswer::of_error(self.id(), error))
    }

    fn register(&self, waiting: &Arc<Waiting>) -> Vec<Registration> {
        match self.seen {
            Seen::Busy => vec![self.led.register_for_turn(waiting)],
            Seen::Nothing { .. } => vec![self.led.register_for_change(waiting)],
            Seen::Read { high_watermark, .. } => vec![
                self.led.register_for_change(waiting),
                self.led.partition.register(Until::Committed(high_watermark.next()), waiting),
            ],
            Seen::Failed(_) => Vec::new(), // Only the next fetch tries it again.
        }
    }

    fn is_as_seen(&self) -> bool {
        match self.seen {
            Seen::Busy => self.led.is_being_read(),
            Seen::Nothing { changes } => self.led.changes() == changes,
            Seen::Read { changes, high_watermark } => {
                let ends = self.led.partition.ends(None);
                self.led.changes() == changes && ends.is_ok_and(|ends| ends.high_watermark == high_watermark)
            }
            Seen::Failed(_) => true,
        }
    }
}

/// Gives a member the records that were read for it.
struct Taking<'a> {
    call: &'a Call,
    session: &'a SessionKey,
    wish: &'a Wish,
    rules: &'a Rules,
}

impl Taking<'_> {
    async fn all(&self, targets: &[Target], readings: Vec<Reading>) -> Vec<PartitionAnswer> {
        let (mut answers, mut records_left) = (Vec::with_capacity(readings.len()), self.wish.records_max);
        for Reading { target, turn, fetched } in readings {
            let target = &targets[target];
            let read = match fetched {
                Ok(fetched) => ReadRecords::of(&target.led.partition, fetched).await,
                Err(ReadError::Log(storage::ReadError::OutOfRange { log_start, .. })) => {
                    target.led.with(|machine| machine.log_start_moved(log_start));
                    Ok(ReadRecords::default())
                }
                Err(error) => Err(error_codes::of_read(&error)),
            };
            answers.push(match read {
                Ok(read) => {
                    let answer = self.one(&target.led, &turn, &read, records_left, target.id());
                    records_left -=
                        answer.acquired.iter().map(|one| one.offsets.end.0 - one.offsets.start.0).sum::<i64>();
                    answer
                }
                Err(error) => PartitionAnswer::of_error(target.id(), error),
            });
        }
        answers
    }

    fn one(
        &self,
        led: &Arc<LedSharePartition>,
        turn: &Turn,
        read: &ReadRecords,
        records_max: i64,
        id: SharePartitionId,
    ) -> PartitionAnswer {
        let Wish { mode, batch_records, .. } = *self.wish;
        let wanted = Wanted { member: &self.session.member, mode, batch_records, records_max };
        let fetched = Read { from: turn.from, batches: &read.batches };
        let acquired = led.acquire(&wanted, &fetched, self.rules, self.call.broker.env.clock.now());
        self.call.broker.share_partitions.look_after(led);
        let records = read.pieces(&acquired);
        led.partition.traffic().bytes_out.add(records.iter().map(Piece::len).sum());
        PartitionAnswer { id, error: ErrorCode::None, acquired, records }
    }
}
