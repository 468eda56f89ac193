//! Runs the machine under one lock, and carries out its effects in order. An effect that must be durable first holds
//! back all later ones. Meanwhile the machine goes on deciding, and its effects wait in the queue.
//!
//! Nothing here waits while the lock is held: the disk answers by a callback, and each request to another node is a task.
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::{Env, Instant};
use parking_lot::Mutex;
use record::{LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};
use storage::LogListener;
use tokio::sync::{Notify, oneshot};

use super::fetched_batches::{self, Arrived};
use super::network::{Answered, Network};
use super::problem_log::Told;
use super::queued_effect::{AtHand, Work};
use crate::kraft::message::{QuorumAnswer, QuorumRequest};
use crate::kraft::state_machine::{DIVERGED_REMEDY, Effect, Machine, Surprise, Token, Unanswered};
use crate::kraft::store::{Part, Store};

pub struct Core {
    pub env: Env,
    pub store: Store,
    network: Arc<dyn Network>,
    request_timeout: Duration,
    pub state: Mutex<State>,
    /// Notified (`notify_waiters`) when more is committed or the role has changed. Register before looking.
    pub changed: Notify,
    /// Notified when the machine wants to be woken earlier.
    rearmed: Notify,
    me: Weak<Core>,
}

pub struct State {
    pub machine: Machine,
    queue: VecDeque<Work>,
    /// An effect is on its way to the disk, and holds back the queue.
    is_storing: bool,
    /// Cuts and resets that are done.
    cuts: u64,
    waiting: BTreeMap<Token, oneshot::Sender<QuorumAnswer>>,
    next_token: Token,
    download: Option<Arc<Mutex<Part>>>,
    pub is_snapshotting: bool,
    pub phase: Phase,
    pub told: Told,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Phase {
    Running,
    /// This node takes part no more, for this reason.
    Failed(String),
    Closed,
}

struct Listener {
    core: Weak<Core>,
}

impl LogListener for Listener {
    fn acknowledged_end_advanced(&self, _: Offset) {
        if let Some(core) = self.core.upgrade() {
            core.synced();
        }
    }

    fn went_offline(&self) {
        if let Some(core) = self.core.upgrade() {
            core.fail("the directory of the metadata log is offline".to_owned());
        }
    }
}

impl Core {
    pub fn new(
        env: &Env,
        store: Store,
        network: Arc<dyn Network>,
        request_timeout: Duration,
        machine: Machine,
    ) -> Arc<Core> {
        let core = Arc::new_cyclic(|me| Core {
            env: env.clone(),
            store,
            network,
            request_timeout,
            state: Mutex::new(State {
                machine,
                queue: VecDeque::new(),
                is_storing: false,
                cuts: 0,
                waiting: BTreeMap::new(),
                next_token: 0,
                download: None,
                is_snapshotting: false,
                phase: Phase::Running,
                told: Told::default(),
            }),
            changed: Notify::new(),
            rearmed: Notify::new(),
            me: me.clone(),
        });
        core.store.log().set_listener(core.listener());
        let timer = core.clone();
        env.spawn.task("quorum-timer", Box::pin(async move { timer.keep_time().await }));
        core.event(AtHand::default(), |_, _| {});
        core
    }

    fn listener(&self) -> Arc<dyn LogListener> {
        Arc::new(Listener { core: self.me.clone() })
    }

    fn me(&self) -> Arc<Core> {
        self.me.upgrade().expect("it is being called")
    }

    /// Passes an event to the machine, and carries out the effects.
    pub fn event<T>(&self, at_hand: AtHand, see: impl FnOnce(&mut Machine, Instant) -> T) -> T {
        let now = self.env.clock.now();
        let mut state = self.state.lock();
        let before = state.machine.wake_at();
        let seen = see(&mut state.machine, now);
        self.settle(&mut state, at_hand);
        if state.machine.wake_at() < before {
            self.rearmed.notify_one();
        }
        seen
    }

    async fn keep_time(&self) {
        loop {
            let at = {
                let state = self.state.lock();
                if state.phase != Phase::Running {
                    return;
                }
                state.machine.wake_at()
            };
            tokio::select! {
                biased;
                () = self.rearmed.notified() => {}
                () = self.env.clock.sleep_until(at) => self.event(AtHand::default(), |machine, now| machine.tick(now)),
            }
        }
    }

    /// More of the log is synced. The log itself says how much, since a callback may be late.
    fn synced(&self) {
        let cuts = self.state.lock().cuts;
        let end = self.store.log().ends().durable_end;
        self.event(AtHand::default(), |machine, now| machine.synced(cuts, end, now));
    }

    /// Ends this node's part in the quorum: nothing more is promised, asked or answered.
    pub fn fail(&self, reason: String) {
        let mut state = self.state.lock();
        if state.phase == Phase::Running {
            tracing::error!(%reason, "the metadata quorum goes on without this node");
            state.phase = Phase::Failed(reason);
        }
        state.stop();
        drop(state);
        self.rearmed.notify_one();
        self.changed.notify_waiters();
    }

    pub fn close(&self) {
        let mut state = self.state.lock();
        state.phase = Phase::Closed;
        state.stop();
        drop(state);
        self.rearmed.notify_one();
        self.changed.notify_waiters();
    }

    /// Answers a request of another node. `None` if the quorum ends before the machine has answered.
    pub async fn ask(&self, request: QuorumRequest) -> Option<QuorumAnswer> {
        let (sender, answer) = oneshot::channel();
        let token = {
            let mut state = self.state.lock();
            if state.phase != Phase::Running {
                return None;
            }
            state.next_token += 1;
            let token = state.next_token;
            state.waiting.insert(token, sender);
            token
        };
        self.event(AtHand::default(), |machine, now| machine.request(token, request, now));
        answer.await.ok()
    }

    fn settle(&self, state: &mut State, mut at_hand: AtHand) {
        let wall = Timestamp(self.env.clock.wall_ms());
        if state.phase != Phase::Running {
            return;
        }
        let effects = state.machine.take_effects();
        state.queue.extend(effects.into_iter().map(|effect| Work::of(effect, &mut at_hand, wall)));
        while !state.is_storing
            && let Some(work) = state.queue.pop_front()
        {
            self.carry_out(state, work);
        }
    }

    fn carry_out(&self, state: &mut State, work: Work) {
        match work {
            Work::Append(bytes) => {
                if let Err(error) = self.store.append(&bytes) {
                    self.fail_later(format!("nothing can be appended to the metadata log: {error}"));
                }
            }
            Work::Chunk { snapshot, position, size_bytes, bytes } => {
                self.store_chunk(state, snapshot, position, size_bytes, bytes);
            }
            Work::Effect(effect) => self.carry_out_effect(state, effect),
        }
    }

    fn carry_out_effect(&self, state: &mut State, effect: Effect) {
        let core = self.me();
        match effect {
            Effect::Save(election) => {
                state.is_storing = true;
                self.store.save(&election, move |saved| {
                    core.stored(false, saved.map_err(|error| format!("the vote cannot be written: {error}")));
                });
            }
            // After a restart only the log remembers what is committed.
            Effect::Cut { to } if to < self.store.log().high_watermark_learned() => {
                state.is_storing = true;
                self.fail_later(format!(
                    "the leader's metadata log differs from this node's from offset {to} on, but everything below {} is \
                     committed and must not be truncated. {DIVERGED_REMEDY}",
                    self.store.log().high_watermark_learned()
                ));
            }
            Effect::Cut { to } => {
                state.is_storing = true;
                let cut = async move {
                    let outcome = core.store.cut(to).await;
                    core.stored(true, outcome.map_err(|error| format!("the metadata log cannot be cut: {error}")));
                };
                self.env.spawn.task("quorum-cut", Box::pin(cut));
            }
            Effect::Reset { to } => {
                state.is_storing = true;
                let reset = async move {
                    let outcome = core.store.reset(to, core.listener()).await;
                    core.store.remove_snapshots(move |id| to.is_none_or(|to| id < to));
                    core.stored(true, outcome.map_err(|error| format!("the metadata log cannot begin anew: {error}")));
                };
                self.env.spawn.task("quorum-reset", Box::pin(reset));
            }
            Effect::ForgetBelow { snapshot } => {
                let forget = async move { core.store.forget_below(snapshot).await };
                self.env.spawn.task("quorum-forget", Box::pin(forget));
            }
            Effect::Send { address, correlation, request } => {
                let answer = self.network.ask(address, request, self.request_timeout);
                let wait = async move { core.answered(correlation, answer.await) };
                self.env.spawn.task("quorum-request", Box::pin(wait));
            }
            Effect::Answer { token, answer } => {
                if let Some(waiting) = state.waiting.remove(&token) {
                    let _ = waiting.send(answer); // Whoever asked may be gone.
                }
            }
            Effect::Committed { end } => {
                self.store.log().learn_high_watermark(end);
                self.changed.notify_waiters();
            }
            Effect::RoleChanged => self.changed.notify_waiters(),
            Effect::DropDownload { snapshot } => {
                if let Some(part) = state.download.take() {
                    self.store.hands.give(move || {
                        part.lock().abandon();
                        true
                    });
                }
                self.store.remove_snapshots(move |id| id == snapshot);
            }
            Effect::Surprised(
                surprise @ (Surprise::Displaced { .. }
                | Surprise::LeaderLacksCommitted { .. }
                | Surprise::Recovered
                | Surprise::SecondCluster { .. }),
            ) => self.fail_later(surprise.to_string()),
            // The truncation that this announces is refused above.
            Effect::Surprised(Surprise::TruncatedAfterAbsence { from, .. })
                if from < self.store.log().high_watermark_learned() => {}
            Effect::Surprised(surprise) => state.told.surprised(&surprise, self.env.clock.now()),
            Effect::Append(_) | Effect::StoreChunk { .. } => unreachable!("they were given their bytes"),
        }
    }

    /// Logs a trouble once, although each new try may bring it up again.
    pub fn warn(&self, trouble: &str) {
        self.state.lock().told.warn(trouble, self.env.clock.now());
    }

    /// Calls `fail` from a task of its own, for callers that hold the lock.
    fn fail_later(&self, reason: String) {
        let core = self.me();
        self.env.spawn.task("quorum-fail", Box::pin(async move { core.fail(reason) }));
    }

    /// The effect that held back the queue is durable, or has failed.
    fn stored(&self, is_cut: bool, outcome: Result<(), String>) {
        if let Err(reason) = outcome {
            return self.fail(reason);
        }
        {
            let mut state = self.state.lock();
            assert!(state.is_storing, "one effect after the other goes to the disk");
            state.is_storing = false;
            state.cuts += u64::from(is_cut);
        }
        match is_cut {
            // A sync that was reported before the cut was one of the old log.
            true => self.synced(),
            false => self.event(AtHand::default(), |_, _| {}),
        }
    }

    /// Another node has answered, or not.
    fn answered(&self, correlation: u64, answered: Result<Answered, Unanswered>) {
        let (answer, bytes) = match answered {
            Ok(Answered { answer, bytes }) => (Ok(answer), bytes),
            Err(unanswered) => (Err(unanswered), Bytes::new()),
        };
        let is_fetch =
            matches!(&answer, Ok(QuorumAnswer::Told { reply: crate::kraft::message::AnswerBody::Fetched { .. }, .. }));
        let Arrived { batches, ends, damage } =
            if is_fetch { fetched_batches::read(&bytes) } else { Arrived::default() };
        // An answer that begins with damage counts as a failure, which brings a pause: the next answer would begin in
        // the same way.
        let answer = if damage.is_some() && batches.is_empty() { Err(Unanswered::Failed) } else { answer };
        if let Some(damage) = damage {
            self.warn(&format!(
                "the leader of the metadata log has sent a damaged batch, which is not taken: {damage}"
            ));
        }
        let at_hand = AtHand { bytes, ends, proposed: Bytes::new() };
        self.event(at_hand, |machine, now| machine.answered(correlation, answer, &batches, now));
    }

    fn store_chunk(&self, state: &mut State, id: OffsetAndEpoch, position: u64, size_bytes: u64, bytes: Bytes) {
        if position == 0 {
            state.download = match self.store.snapshots.begin(id) {
                Ok(part) => Some(Arc::new(Mutex::new(part))),
                Err(error) => {
                    let trouble = format!("a snapshot of the metadata log cannot be stored: {error}");
                    state.told.warn(&trouble, self.env.clock.now());
                    None
                }
            };
        }
        let part = state.download.clone();
        let core = self.me();
        self.store.hands.give(move || {
            let stored = part.as_ref().ok_or_else(|| "its file could not be created".to_owned()).and_then(|part| {
                let mut part = part.lock();
                let is_next = part.id() == id && part.size_bytes() == position && !bytes.is_empty();
                if !is_next {
                    return Err("a piece of it is missing".to_owned());
                }
                part.write(&bytes).map_err(|error| error.to_string())?;
                if part.size_bytes() < size_bytes {
                    return Ok(None);
                }
                let voters = part.check().map_err(|error| error.to_string())?;
                part.finish().map_err(|error| error.to_string())?;
                Ok(Some(voters))
            });
            match stored {
                Ok(None) => {
                    let next = (position + bytes.len() as u64) as i64;
                    core.event(AtHand::default(), |machine, now| machine.chunk_stored(id, next, now));
                }
                Ok(Some(voters)) => {
                    core.state.lock().download = None;
                    core.event(AtHand::default(), |machine, now| machine.snapshot_stored(id, Some(voters), now));
                }
                Err(reason) => {
                    core.warn(&format!("the leader's snapshot at offset {} is not taken: {reason}", id.offset));
                    core.event(AtHand::default(), |machine, now| machine.snapshot_stored(id, None, now));
                }
            }
            true
        });
    }

    pub fn is_running(&self) -> bool {
        self.state.lock().phase == Phase::Running
    }

    /// Whether this node still leads in `epoch`. What was read for a follower counts only in that epoch.
    pub fn leads_in(&self, epoch: LeaderEpoch) -> bool {
        let state = self.state.lock();
        state.phase == Phase::Running && state.machine.epoch() == epoch && state.machine.leads_from().is_some()
    }
}

impl State {
    fn stop(&mut self) {
        self.queue.clear();
        self.waiting.clear(); // This tells whoever waits for an answer.
    }
}
