//! The model of the crash tests: which operations were requested, and which results the engine has returned.
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::sim::disk::{Call, Fault};
use record::{BatchMut, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use storage::producer_state::{ProducerBatch, ProducerState};
use storage::{AppendedBatch, Durability, Log, LogConfig, Ticket, TieredState};

use crate::harness::{self, Harness, append};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Op {
    Append,
    /// Appends a batch that is larger than a disk block.
    AppendLarge,
    /// Appends a batch that is large enough to be written straight to its segment.
    AppendDirect,
    AppendOther,
    /// Appends to three logs. Each batch is below `direct_bytes`, and bypasses the journal only at a lowered threshold.
    AppendToAll,
    /// The same, but the batches of the two other logs fill the group commit, so that the main log is deferred.
    AppendToAllDeferred,
    Checkpoint,
    /// Rolls a new segment and compacts the older ones.
    Compact,
    Create,
    /// Truncates below the high watermark, which backs up the removed records.
    CutCommitted,
    Delete,
    /// Deletes the committed segments of a tiered log from the disk.
    DeleteLocal,
    /// Lets the second write to a segment from now on find no space, after it has written a part.
    FailSegmentWrite,
    /// Makes the next file sync fail.
    FailSync,
    /// Fills the disk or, if it is already full, frees its space.
    Full,
    /// Resends the last batch, as a producer does after a lost response.
    Duplicate,
    LogStart,
    /// Advances the start of a tiered partition by one, which may leave the local start where it is.
    LogStartByOne,
    Recreate,
    RecreateRelaxed,
    /// Empties the log and restarts it at another offset.
    Reset,
    /// Empties the log and continues it beyond its end, with a transaction that is open there.
    ResetTiered,
    Roll,
    /// Rolls a segment that also takes the later batches, whereas after `Roll` each batch gets a segment of its own.
    RollOnce,
    Switch,
    /// Makes the log tiered or, if it is, no longer tiered.
    Tier,
    /// Advances the clock, so that delayed segment writes become due.
    Wait,
    Truncate,
}

impl Op {
    /// The operations that are combined at the default threshold of the journal bypass.
    pub const ALL: [Op; 19] = [
        Op::Append,
        Op::AppendLarge,
        Op::AppendDirect,
        Op::AppendOther,
        Op::Checkpoint,
        Op::Compact,
        Op::CutCommitted,
        Op::Delete,
        Op::FailSync,
        Op::Full,
        Op::Duplicate,
        Op::LogStart,
        Op::Recreate,
        Op::RecreateRelaxed,
        Op::Reset,
        Op::Roll,
        Op::Switch,
        Op::Wait,
        Op::Truncate,
    ];

    /// The operations that are combined on a tiered log.
    pub const TIERED: [Op; 14] = [
        Op::Append,
        Op::AppendDirect,
        Op::Checkpoint,
        Op::CutCommitted,
        Op::DeleteLocal,
        Op::Full,
        Op::LogStart,
        Op::LogStartByOne,
        Op::Reset,
        Op::ResetTiered,
        Op::Roll,
        Op::Switch,
        Op::Tier,
        Op::Truncate,
    ];
}

/// The expected state of each log, by topic. Most operations apply to the log `main`.
#[derive(Clone, Default)]
pub struct Model {
    pub logs: BTreeMap<String, LogModel>,
    main: String,
    generation: u32,
    tag: u64,
    is_full: bool,
}

#[derive(Clone, Default)]
pub struct LogModel {
    /// The batches as they are stored in the log, in order.
    pub batches: Vec<Bytes>,
    /// The producer sequence number of each batch.
    pub sequences: Vec<i32>,
    /// The end offset of each batch.
    pub ends: Vec<Offset>,
    /// How many batches were acknowledged, and so must survive a kill.
    pub acknowledged: usize,
    /// How many batches must survive a power loss.
    pub durable: usize,
    pub is_relaxed: bool,
    pub log_start: Offset,
    pub tiered: Tiered,
    /// What `tiered` is after the pending `reset` or `log_start_move`.
    pub tiered_after: Tiered,
    /// Compaction may remove all but the last of this many leading batches, since they share one key.
    pub compactable: usize,
    /// Pending acknowledgements: an end offset, and the number of batches below it.
    waits: Vec<(Offset, usize)>,
    pub truncation: Option<PendingRequest<Offset, Result<Offset, storage::TruncateError>>>,
    pub reset: Option<PendingRequest<Offset, Result<Offset, storage::TruncateError>>>,
    /// Batches that must be backed up in `set-aside/`, because a truncation removed committed records.
    pub set_aside: Vec<Bytes>,
    /// Whether the pending partial or full truncation must back up the records that it removes.
    pub sets_aside: bool,
    pub log_start_move: Option<PendingRequest<Offset, Result<Offset, storage::LogStartError>>>,
    pub deletion: Option<PendingRequest<(), Result<(), storage::Offline>>>,
    pub is_deleted: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Tiered {
    /// The start of the partition, if the log is tiered.
    pub start: Option<Offset>,
    /// The first offset of the open transaction that a reset has installed.
    pub unstable: Option<Offset>,
}

/// A request whose result has not arrived yet. Clones of the model do not receive the result.
pub struct PendingRequest<T, A> {
    pub what: T,
    ticket: Option<Ticket<A>>,
}

impl<T: Copy, A> Clone for PendingRequest<T, A> {
    fn clone(&self) -> Self {
        Self { what: self.what, ticket: None }
    }
}

impl<T, A> PendingRequest<T, A> {
    fn new(what: T, ticket: Ticket<A>) -> Option<Self> {
        Some(Self { what, ticket: Some(ticket) })
    }

    fn answer(&mut self) -> Option<A> {
        self.ticket.as_mut()?.try_recv().ok()
    }
}

impl Model {
    pub fn reopened(&mut self, test: &Harness) {
        for (topic, model) in &self.logs {
            assert_eq!(harness::contents(&test.log(topic)), model.all(), "the base is not what it was");
        }
    }

    pub fn apply(&mut self, op: Op, test: &Harness) {
        self.tag += 1;
        match op {
            Op::Append => self.append(test, 40),
            Op::AppendLarge => self.append(test, 5000),
            Op::AppendDirect => self.append(test, 10_000),
            Op::AppendOther => self.append_other(test, "other", 600),
            Op::AppendToAll => self.append_to_all(test, 4700),
            Op::AppendToAllDeferred => self.append_to_all(test, 8300),
            Op::Checkpoint => test.dir.checkpoint(),
            Op::Compact => self.compact(test),
            Op::Create => self.create(test),
            Op::CutCommitted => self.truncate_committed(test),
            Op::Delete => self.delete(test),
            Op::DeleteLocal | Op::LogStartByOne | Op::ResetTiered | Op::Tier => self.with_main(test, |model, log| {
                if !model.is_changing() && model.log_start_move.is_none() {
                    model.change_tiering(op, log, test.dir.is_short_of_space());
                }
            }),
            Op::Full => {
                self.is_full ^= true;
                test.disk.set_free_bytes(if self.is_full { 0 } else { 1 << 30 });
            }
            Op::FailSegmentWrite => test.disk.inject(Fault::no_space(Call::Write).on_path(".log").after(1)),
            Op::FailSync => test.disk.inject(Fault::input_output(Call::SyncData)),
            Op::Duplicate => self.duplicate(test),
            Op::LogStart => self.move_log_start(test),
            Op::Recreate => {
                self.delete(test);
                self.create(test);
                self.append(test, 40);
            }
            Op::RecreateRelaxed => {
                self.delete(test);
                self.create_with(test, Durability::Relaxed);
                for _ in 0..3 {
                    self.append(test, 40);
                }
            }
            Op::Reset => self.reset(test),
            Op::Roll => self.roll(test),
            Op::RollOnce => self.roll_once(test),
            Op::Switch => self.switch(test),
            Op::Wait => test.process.set_now(env::Clock::now(&*test.process) + std::time::Duration::from_secs(1)),
            Op::Truncate => self.truncate(test),
        }
        self.observe(test);
    }

    fn create(&mut self, test: &Harness) {
        self.create_with(test, Durability::Flush);
    }

    fn create_with(&mut self, test: &Harness, durability: Durability) {
        if test.dir.is_offline() {
            return;
        }
        self.generation += 1;
        self.main = format!("a{}", self.generation);
        test.create_with(&self.main, LogConfig { durability, ..LogConfig::default() });
        let is_relaxed = durability == Durability::Relaxed;
        let model = LogModel { is_relaxed, ..LogModel::default() };
        self.logs.insert(self.main.clone(), model);
    }

    fn with_main(&mut self, test: &Harness, act: impl FnOnce(&mut LogModel, &Arc<Log>)) {
        if let (Some(model), Some(log)) =
            (self.logs.get_mut(&self.main), test.dir.log(harness::topic_id(&self.main), 0))
        {
            act(model, &log);
        }
    }

    fn append(&mut self, test: &Harness, value_bytes: usize) {
        let tag = self.tag;
        self.with_main(test, |model, log| model.append(log, tag, value_bytes));
    }

    fn append_to_all(&mut self, test: &Harness, other_value_bytes: usize) {
        self.append_other(test, "other", other_value_bytes);
        self.append_other(test, "third", other_value_bytes);
        self.append(test, 2100);
    }

    fn append_other(&mut self, test: &Harness, name: &str, value_bytes: usize) {
        if !self.logs.contains_key(name) {
            if test.dir.is_offline() {
                return;
            }
            test.create_with(name, LogConfig::default());
            self.logs.insert(name.to_owned(), LogModel::default());
        }
        let model = self.logs.get_mut(name).unwrap();
        model.append(&test.log(name), self.tag, value_bytes);
    }

    fn delete(&mut self, test: &Harness) {
        self.with_main(test, |model, log| model.deletion = PendingRequest::new((), test.dir.delete_log(log)));
    }

    fn duplicate(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            let Some(last) = model.batches.last().cloned() else { return };
            let count = model.batches.len();
            let bytes = as_sent(&last);
            if let Ok(appended) = append(log, &bytes) {
                assert!(appended.is_duplicate, "appended twice");
                model.waits.push((appended.end, count));
            }
        });
    }

    fn move_log_start(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            let to = model.ends.iter().rev().nth(1).copied().unwrap_or(model.log_start);
            if to > model.log_start && model.log_start_move.is_none() && !model.is_changing() {
                model.tiered_after = Tiered { start: model.tiered.start.map(|_| to), ..model.tiered };
                model.log_start_move = PendingRequest::new(to, log.advance_log_start(to));
            }
        });
    }

    fn truncate(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            let to = model.ends.iter().rev().nth(2).copied().unwrap_or(model.log_start);
            // The broker never truncates while a change of the log start offset is pending.
            if !model.is_changing() && model.log_start_move.is_none() && to >= model.log_start {
                model.truncation = PendingRequest::new(to, log.truncate_to(to));
            }
        });
    }

    fn truncate_committed(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            let to = model.ends.iter().rev().nth(1).copied().unwrap_or(model.log_start);
            if !model.is_changing() && model.log_start_move.is_none() && to >= model.log_start {
                log.learn_high_watermark(log.ends().durable_end);
                // A compacted log refuses this truncation, and its cleaner may go on to the new high watermark.
                if model.compactable > 0 {
                    model.compactable = model.compactable.max(model.count_at(log.high_watermark_learned()));
                }
                model.sets_aside = to < log.high_watermark_learned();
                model.truncation = PendingRequest::new(to, log.truncate_committed_to(to));
            }
        });
    }

    /// Empties the log and restarts it beyond its end or within it. In the second case committed batches are backed up.
    fn reset(&mut self, test: &Harness) {
        let tag = self.tag as i64;
        self.with_main(test, |model, log| {
            if !model.is_changing() && model.log_start_move.is_none() {
                log.learn_high_watermark(log.ends().durable_end);
                let end = log.ends().log_end;
                let start = if tag % 2 == 0 { end + 3 } else { Offset(end.0 / 2) };
                model.sets_aside = start < log.high_watermark_learned();
                model.tiered_after = Tiered { start: model.tiered.start.map(|_| start), unstable: None };
                model.reset = PendingRequest::new(start, log.reset_to(start));
            }
        });
    }

    /// Appends a batch that rolls a new segment.
    fn roll(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            let durability = if model.is_relaxed { Durability::Relaxed } else { Durability::Flush };
            log.configure(LogConfig { segment_bytes: 1, durability, ..LogConfig::default() });
        });
        self.append(test, 60);
    }

    fn roll_once(&mut self, test: &Harness) {
        self.roll(test);
        self.with_main(test, |model, log| {
            let durability = if model.is_relaxed { Durability::Relaxed } else { Durability::Flush };
            log.configure(LogConfig { durability, ..LogConfig::default() });
        });
    }

    /// Rolls a segment, advances the high watermark, and enables compaction, which retains only the last record.
    fn compact(&mut self, test: &Harness) {
        self.roll(test);
        self.with_main(test, |model, log| {
            let durability = if model.is_relaxed { Durability::Relaxed } else { Durability::Flush };
            log.configure(LogConfig {
                compacts: true,
                deletes: false,
                dirty_ratio_min: 0.0,
                durability,
                ..LogConfig::default()
            });
            let durable = model.count_at(log.ends().durable_end);
            let Some(last) = durable.checked_sub(1) else { return };
            // The high watermark must not rise above a pending truncation.
            if !model.is_changing() {
                log.learn_high_watermark(model.ends[last]);
                model.compactable = durable;
            }
        });
        test.dir.compact();
    }

    fn switch(&mut self, test: &Harness) {
        self.with_main(test, |model, log| {
            model.is_relaxed = !model.is_relaxed;
            let durability = if model.is_relaxed { Durability::Relaxed } else { Durability::Flush };
            log.configure(LogConfig { durability, ..LogConfig::default() });
        });
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns the model state that the checks after a crash depend on.
    pub fn promises(&self) -> Vec<(usize, usize, usize, bool, bool, bool, Offset)> {
        let of = |log: &LogModel| {
            let asked = (log.is_changing(), log.log_start_move.is_some(), log.deletion.is_some());
            let state = (asked.0, asked.1, asked.2 && !log.is_deleted);
            (log.batches.len(), log.acknowledged, log.durable, state.0, state.1, state.2, log.log_start)
        };
        self.logs.values().map(of).collect()
    }

    /// Updates the model with the acknowledgements and results that have arrived since the last call.
    pub fn observe(&mut self, test: &Harness) {
        for (topic, model) in &mut self.logs {
            model.observe(test.dir.log(harness::topic_id(topic), 0).as_deref());
        }
    }
}

impl LogModel {
    pub fn all(&self) -> Vec<u8> {
        let first = self.ends.partition_point(|end| *end <= self.log_start);
        self.batches[first..].concat()
    }

    /// Whether a partial or full truncation is pending. Another must not begin until it is done.
    fn is_changing(&self) -> bool {
        self.truncation.is_some() || self.reset.is_some()
    }

    fn change_tiering(&mut self, op: Op, log: &Log, is_short_of_space: bool) {
        let (local, end) = (self.log_start, log.ends().log_end);
        let (start, local, ticket) = match (op, self.tiered.start) {
            (Op::DeleteLocal, Some(start)) => {
                log.learn_high_watermark(log.ends().durable_end);
                let bases = log.segment_summaries().into_iter().map(|segment| segment.base_offset);
                let borders = bases.chain(is_short_of_space.then_some(log.high_watermark_learned()));
                let border = borders.filter(|base| *base <= log.high_watermark_learned()).fold(local, Offset::max);
                (Some(start), border, log.delete_local_below(end))
            }
            (Op::LogStartByOne, Some(start)) if start < end => {
                (Some(start + 1), local.max(start + 1), log.advance_log_start(start + 1))
            }
            (Op::ResetTiered, _) => {
                let (start, end) = (self.tiered.start.unwrap_or(local), end + 3);
                let mut state = TieredState { start, end, producers: ProducerState::new(start), ..Default::default() };
                let (id, epoch, sequence) = (ProducerId(8), ProducerEpoch(0), Sequence(0));
                let batch =
                    ProducerBatch { id, epoch, first_sequence: sequence, last_sequence: sequence, transactional: true };
                state.producers.apply_batch(&batch, end - 2, end - 2, harness::NOW);
                state.epochs.assign(LeaderEpoch(0), start);
                self.tiered_after = Tiered { start: Some(start), unstable: Some(end - 2) };
                self.reset = PendingRequest::new(end, log.reset_to_tiered(state, false));
                return;
            }
            (Op::Tier, start) => (start.xor(Some(local)), local, log.set_tiered(start.is_none())),
            _ => return,
        };
        self.tiered_after = Tiered { start, ..self.tiered };
        self.log_start_move = PendingRequest::new(local, ticket);
    }

    /// Applies a completed full truncation to the model.
    fn restart(&mut self, start: Offset) {
        if self.sets_aside {
            // Batches that compaction or a new log start may have removed earlier are not expected in the backup.
            let first = self.compactable.saturating_sub(1).max(self.count_at(self.log_start));
            self.set_aside.extend(self.batches.drain(first..));
        }
        *self = LogModel {
            is_relaxed: self.is_relaxed,
            log_start: start,
            tiered: self.tiered_after,
            set_aside: std::mem::take(&mut self.set_aside),
            deletion: self.deletion.take(),
            is_deleted: self.is_deleted,
            ..LogModel::default()
        };
    }

    /// Returns the model to check a recovered log against. A pending full truncation may have completed before the
    /// crash.
    pub fn as_found(&self, log: &Log) -> LogModel {
        let mut model = self.clone();
        if let Some(start) = self.reset.as_ref().map(|asked| asked.what)
            && log.ends().log_start == start
            && log.ends().log_end == start
        {
            model.restart(start);
        }
        model
    }

    pub fn count_at(&self, end: Offset) -> usize {
        self.ends.partition_point(|batch_end| *batch_end <= end)
    }

    fn next_sequence(&self) -> i32 {
        self.sequences.last().map_or(0, |sequence| sequence + 1)
    }

    fn append(&mut self, log: &Log, tag: u64, value_bytes: usize) {
        let sequence = self.next_sequence();
        let bytes = harness::sized_idempotent_batch(tag, 7, sequence, value_bytes);
        // The append may fail because the log is paused or deleted. The producer then gets an error.
        let Ok(appended) = append(log, &bytes) else { return };
        assert!(!appended.is_duplicate, "never sent before");
        let AppendedBatch { base_offset, end, .. } = appended;
        let mut stored = bytes.to_vec();
        let mut patched = BatchMut::parse(&mut stored).unwrap();
        patched.set_base_offset(base_offset);
        patched.set_partition_leader_epoch(LeaderEpoch(1));
        self.batches.push(stored.into());
        self.sequences.push(sequence);
        self.ends.push(end);
        self.waits.push((end, self.batches.len()));
    }

    fn observe(&mut self, log: Option<&Log>) {
        if self.deletion.as_mut().is_some_and(|asked| asked.answer().is_some()) {
            self.is_deleted = true;
        }
        if let Some(asked) = self.log_start_move.take_if(|asked| matches!(asked.answer(), Some(Ok(_)))) {
            (self.log_start, self.tiered) = (asked.what, self.tiered_after);
        }
        if let Some(answer) = self.truncation.as_mut().and_then(PendingRequest::answer) {
            self.truncation = None;
            if let Ok(end) = answer {
                let count = self.count_at(end);
                if self.sets_aside {
                    self.set_aside.extend_from_slice(&self.batches[count..]);
                }
                self.compactable = self.compactable.min(count);
                self.batches.truncate(count);
                self.sequences.truncate(count);
                self.ends.truncate(count);
                self.acknowledged = self.acknowledged.min(count);
                self.durable = self.durable.min(count);
                self.waits.retain(|(_, waiting)| *waiting <= count);
            }
        }
        self.sets_aside &= self.truncation.is_some() || self.reset.is_some();
        if let Some(Ok(start)) = self.reset.as_mut().and_then(PendingRequest::answer) {
            self.restart(start);
        }
        let Some(log) = log else { return };
        let acknowledged_end = log.acknowledged_end();
        let done = |(end, _): &(Offset, usize)| *end <= acknowledged_end;
        let told = self.waits.iter().filter(|wait| done(wait)).map(|wait| wait.1).max().unwrap_or(0);
        self.acknowledged = self.acknowledged.max(told);
        self.waits.retain(|wait| !done(wait));
        // A `durability=relaxed` log acknowledges before the sync, so its durable end is polled instead.
        let durable = if self.is_relaxed { self.count_at(log.ends().durable_end) } else { told };
        self.durable = self.durable.max(durable);
    }

    /// How many batches must survive a crash.
    pub fn required(&self, keeps_page_cache: bool) -> usize {
        if keeps_page_cache { self.acknowledged.max(self.durable) } else { self.durable }
    }
}

/// Converts a stored batch back to the form in which its producer sent it.
pub fn as_sent(stored: &Bytes) -> Bytes {
    let mut bytes = stored.to_vec();
    let mut patched = BatchMut::parse(&mut bytes).unwrap();
    patched.set_base_offset(Offset(0));
    patched.set_partition_leader_epoch(LeaderEpoch(-1));
    bytes.into()
}
