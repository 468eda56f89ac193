//! The active controller exists while this node leads the quorum. It decides on the image as it will be once all
//! proposals are committed, proposes the records, and keeps each answer back until its records are committed.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use env::{Env, Instant};
use protocol::no_op_record::NoOpRecord;
use protocol::{ErrorCode, MetadataRecord};
use record::{LeaderEpoch, Offset};

use crate::bootstrap::first_records;
use crate::broker_sessions::Sessions;
use crate::controller_state::{Machine, note_registration};
use crate::decision::{Decision, Draft, Note, RECORDS_MAX};
use crate::handle::Counts;
use crate::log::{MetadataLog, ProposeError};
use crate::metadata_loader::Follower;
use crate::options::Options;
use crate::pending_request::Question;
use crate::periodic_tasks::{Outcome, Periodic, RETRY_PAUSE, Task};
use crate::{brokers, delegation_tokens, partitions};

/// Most proposals that may wait to be committed. While there are as many, nothing new is decided.
const PARKED_MAX: usize = 128;
/// How often a decision is tried, if the quorum writes a record of its own each time before the proposal.
const TRIES_MAX: usize = 8;

pub struct Active {
    epoch: LeaderEpoch,
    clock: Arc<dyn env::Clock>,
    log: Arc<dyn MetadataLog>,
    machine: Machine,
    /// Whether the first records are proposed. Nothing else is decided before them.
    has_begun: bool,
    has_open_transaction: bool,
    /// The proposals that are not committed yet, in the order of the log.
    parked: VecDeque<Parked>,
    periodic: Periodic,
    counts: Arc<Counts>,
}

/// The answers that wait until everything below `end` is committed and published.
struct Parked {
    end: Offset,
    proposed_at: Instant,
    questions: Vec<Box<dyn Question>>,
}

/// Why a decision was not carried out.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Refusal {
    /// The log has grown, and the records name offsets that they would not have.
    Moved,
    Code(ErrorCode),
}

impl Active {
    /// Begins when this node leads in `epoch`, and the follower has applied all records of earlier epochs.
    pub fn begin(
        epoch: LeaderEpoch,
        env: &Env,
        log: Arc<dyn MetadataLog>,
        options: Arc<Options>,
        sessions: Arc<Sessions>,
        follower: &Follower,
        counts: Arc<Counts>,
    ) -> Self {
        let now = env.clock.now();
        let (image, has_open_transaction) = follower.stable();
        sessions.begin(&image, now);
        let machine = Machine {
            image,
            registered_at: follower.registered_at(),
            rng: env.rng.clone(),
            sessions,
            quorum: log.quorum(),
            now,
            wall_ms: env.clock.wall_ms(),
            expiry_ms: env.clock.expiry_ms(),
            next_offset: log.next_offset(),
            heartbeats: Default::default(),
            attempts: Default::default(),
            leaderless: Default::default(),
            options,
        };
        let mut active = Self {
            epoch,
            clock: env.clock.clone(),
            log,
            periodic: Periodic::new(&machine),
            machine,
            has_begun: false,
            has_open_transaction,
            parked: VecDeque::new(),
            counts,
        };
        active.write_first_records();
        active
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Whether another question may be decided now. If not, questions wait.
    pub fn has_room(&self) -> bool {
        self.parked.len() < PARKED_MAX
    }

    pub fn is_at_rest(&self) -> bool {
        self.parked.is_empty()
    }

    fn write_first_records(&mut self) {
        let open = self.has_open_transaction;
        let decide = |machine: &Machine| Decision { draft: first_records(machine, open), answer: (), note: None };
        self.has_begun = self.decide_alone(decide).is_some();
    }

    /// Updates what decisions see beside the image: the time, the end of the log, and the quorum.
    fn look_around(&mut self) {
        (self.machine.now, self.machine.wall_ms) = (self.clock.now(), self.clock.wall_ms());
        self.machine.expiry_ms = self.clock.expiry_ms();
        self.machine.next_offset = self.log.next_offset();
        self.machine.quorum = self.log.quorum();
    }

    pub fn decide(&mut self, mut question: Box<dyn Question>) {
        if !self.has_begun {
            return question.answer(Some(ErrorCode::NotController));
        }
        for _ in 0..TRIES_MAX {
            self.look_around();
            let Some((draft, note)) = question.decide(&self.machine) else {
                return question.answer(Some(ErrorCode::RequestTimedOut));
            };
            match self.carry_out(draft, note) {
                Ok(()) => {
                    return match self.parked.back_mut() {
                        Some(last) => last.questions.push(question),
                        None => question.answer(None),
                    };
                }
                Err(Refusal::Moved) => {}
                Err(Refusal::Code(code)) => return question.answer(Some(code)),
            }
        }
        question.answer(Some(ErrorCode::RequestTimedOut));
    }

    /// Carries out a decision that no client has asked for. Returns `None` if it could not be carried out, and so is due again.
    fn decide_alone<A>(&mut self, decide: impl Fn(&Machine) -> Decision<A>) -> Option<A> {
        for _ in 0..TRIES_MAX {
            self.look_around();
            let Decision { draft, answer, note } = decide(&self.machine);
            match self.carry_out(draft, note) {
                Ok(()) => return Some(answer),
                Err(Refusal::Moved) => {}
                Err(Refusal::Code(_)) => return None,
            }
        }
        None
    }

    fn carry_out(&mut self, draft: Draft, note: Option<Note>) -> Result<(), Refusal> {
        if !draft.records().is_empty() {
            self.propose(draft)?;
        }
        if let Some(note) = note {
            self.machine.note(note, Offset(self.machine.next_offset.value() - 1));
        }
        Ok(())
    }

    fn propose(&mut self, draft: Draft) -> Result<(), Refusal> {
        let mistake = |error: &dyn std::fmt::Display| {
            tracing::error!(%error, "a decision of the controller contradicts itself, and is not written");
            Refusal::Code(ErrorCode::UnknownServerError)
        };
        let (records, image) = draft.finish().map_err(|error| mistake(&error))?;
        let version = self.machine.image.metadata_version();
        let encode = |record: &MetadataRecord| record.encode(version.version_of(record)).map(Bytes::from);
        let values: Result<Vec<Bytes>, _> = records.iter().map(encode).collect();
        let values = values.map_err(|error| mistake(&error))?;
        let mut written = 0;
        let mut refused = None;
        // Only the end of a broker can need more records than one batch holds. Each of these records is right by itself.
        for batch in values.chunks(RECORDS_MAX) {
            refused = self.log.propose(self.epoch, self.machine.next_offset, batch.to_vec()).err();
            if refused.is_some() {
                break;
            }
            for record in &records[written..written + batch.len()] {
                note_registration(&mut self.machine.registered_at, record, self.machine.next_offset);
                self.machine.next_offset = self.machine.next_offset.next();
            }
            written += batch.len();
        }
        self.machine.image = match written == records.len() {
            true => image,
            false => {
                let mut beginning = Draft::of(&self.machine.image);
                records.into_iter().take(written).for_each(|record| beginning.push(record));
                beginning.finish().expect("all records together have fitted").1
            }
        };
        if written > 0 {
            self.counts.records.add(written as u64);
            self.periodic.proposed(self.machine.now);
            let (end, proposed_at) = (self.machine.next_offset, self.machine.now);
            self.parked.push_back(Parked { end, proposed_at, questions: Vec::new() });
        }
        match refused {
            None => Ok(()),
            Some(ProposeError::Moved) if written == 0 => Err(Refusal::Moved),
            Some(error) => Err(Refusal::Code(match error {
                ProposeError::Closed | ProposeError::NotLeader => ErrorCode::NotController,
                ProposeError::Moved => ErrorCode::RequestTimedOut,
                ProposeError::TooLarge => ErrorCode::PolicyViolation,
            })),
        }
    }

    /// Sends the answers that rest on records below `end`, which are committed and published now.
    pub fn published(&mut self, end: Offset) {
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.end <= end) {
            self.counts.commits.record(self.clock.now() - parked.proposed_at);
            parked.questions.into_iter().for_each(|question| question.answer(None));
        }
    }

    /// When [`Self::tick`] has something to do.
    pub fn next_tick(&self) -> Instant {
        match self.has_begun {
            true => self.periodic.next(&self.machine).1,
            false => self.machine.now + RETRY_PAUSE,
        }
    }

    /// Does one periodic task that is due.
    pub fn tick(&mut self) {
        if !self.has_begun {
            return self.write_first_records();
        }
        let now = self.clock.now();
        let (task, due) = self.periodic.next(&self.machine);
        if now < due {
            return;
        }
        self.machine.wall_ms = self.clock.wall_ms();
        self.periodic.forgive_pause(&self.machine.sessions, now - due, now);
        let outcome = self.decide_alone(match task {
            Task::ElectUncleanly => partitions::elect_uncleanly,
            Task::FenceSilent => brokers::sweep,
            Task::ForgetTokens => delegation_tokens::sweep,
            Task::LeadAsPreferred => partitions::lead_as_preferred,
            Task::NoOp => no_op,
        });
        self.periodic.done(task, outcome, &self.machine);
    }

    /// Ends when this node leads no more. Nobody knows whether the last proposals will be committed, so the answers
    /// that may rest on them are errors.
    pub fn end(self) {
        self.machine.sessions.end();
        for question in self.parked.into_iter().flat_map(|parked| parked.questions) {
            question.answer(Some(ErrorCode::NotController));
        }
    }
}

fn no_op(machine: &Machine) -> Decision<Outcome> {
    let mut draft = Draft::of(&machine.image);
    draft.push(NoOpRecord::default());
    Decision { draft, answer: Outcome::Done, note: None }
}
