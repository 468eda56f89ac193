//! Takes an authorized write to the leader of the registry's topic, which decides it, reserves its id with the controller,
//! and appends it. A write is repeated only if it surely was not appended. One that is abandoned does no harm, since each
//! decision waits for the whole log, and each append requires that the log has not grown since.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connections::CallError;
use env::Instant;
use planted_bugs::planted;
use private_api::admin_messages::{self, RegistryOperation, Response};
use private_api::links::TopicState;
use private_api::registry::{CallRegistry, RegistryResponse, WriteRegistry};
use record::{BatchBuilder, BrokerId, HEADER_BYTES, Offset, Timestamp};
use registry::{Decision, ErrorCode, Request, WriteConditions};
use replication::Partition;
use replication::delayed_produce::{Outcome, PendingAppend, acknowledged_or_stuck};
use replication::partition::{Acks, AppendError};
use tokio::sync::Mutex;

use super::context::{Leadership, RETRY_BACKOFF, RegistryContext};
use super::follower::{Follower, JOB_FAILED, Position};
use super::topic_reader;
use super::worker::Priority;
use crate::auto_topic_creation::{Creator, creatable_topic};
use crate::channels::{broker_channel, controller_channel};
use crate::error_codes;
use crate::logging_rate_limit::LogLimit;
use crate::request_sender::Requester;

/// How often one write is decided. The second decision knows the controller's highest id, and only a race takes its id too.
const DECISIONS_MAX: usize = 4;
const REPLICAS_MAX: i16 = 3;
/// The `max.message.bytes` of a new topic. It has room for the largest request, and for the records that go with it.
const BATCH_BYTES_MAX: usize = registry::BODY_BYTES_MAX + (1 << 20);
/// How long a forwarded write still waits for a broker that no longer leads.
const FORMER_LEADER_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const MAY_BE_STORED: &str = "The write may still take effect, so look before you repeat it.";

pub(super) struct Writer {
    follower: Arc<Follower>,
    /// The leader takes one write at a time.
    leading: Mutex<()>,
    /// Writes wait here and not in the leader's socket, where they would still be made after their deadline.
    forwarding: Mutex<()>,
    warnings: LogLimit,
}

/// Why a write has no response of its own decision.
pub(super) enum Failure {
    Final(RegistryResponse),
    /// Nothing was appended, and another attempt may succeed.
    Retriable(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Failure {
        Failure::Retriable(reason)
    }
}

fn fail(code: ErrorCode, message: &str) -> Failure {
    Failure::Final(code.response(message))
}

impl Writer {
    pub fn new(follower: Arc<Follower>) -> Writer {
        Writer { follower, leading: Mutex::new(()), forwarding: Mutex::new(()), warnings: LogLimit::default() }
    }

    pub async fn write(&self, call: &CallRegistry, request: &Arc<Request>, deadline: Instant) -> RegistryResponse {
        let context = &*self.follower.context;
        loop {
            match self.attempt(call, request, deadline).await {
                Ok(response) | Err(Failure::Final(response)) => return response,
                Err(Failure::Retriable(reason)) if context.env.clock.now() >= deadline => {
                    return ErrorCode::NoLeader.response(&format!("{reason} Nothing was changed."));
                }
                Err(Failure::Retriable(_)) => context.sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn attempt(
        &self,
        call: &CallRegistry,
        request: &Arc<Request>,
        deadline: Instant,
    ) -> Result<RegistryResponse, Failure> {
        let context = &*self.follower.context;
        check_writable(context)?;
        let Some(leadership) = context.leadership() else { return Err(Box::pin(self.create_topic()).await) };
        match context.leader(leadership)? {
            leader if leader == context.node_id => Box::pin(self.write_as_leader(request, deadline)).await,
            leader => Box::pin(self.forward(leader, leadership, call)).await,
        }
    }

    /// Like the other internal topics, it is not created until there are enough brokers. Fenced ones count.
    async fn create_topic(&self) -> Failure {
        let context = &*self.follower.context;
        let (name, internal) = (&context.settings.topic, &context.settings.internal_topics);
        let registered = context.controller.image().brokers.len().min(REPLICAS_MAX as usize) as i16;
        let replicas = registered.max(internal.offsets_replication_factor).min(REPLICAS_MAX);
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("durability", "flush".to_owned()),
            ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
            ("min.insync.replicas", (replicas - 1).max(1).to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ];
        let (controller_channel, clock) = (&*context.controller_channel, &*context.env.clock);
        let creator = Creator { controller_channel, internal, clock, warnings: &self.warnings };
        let topics = vec![creatable_topic(name, 1, replicas, &configs)];
        let refused = creator.create_these(topics, None, &Requester::local()).await.pop();
        if let Err(reason) = context.catch_up_with_controller().await {
            return reason.into();
        }
        match refused.filter(|_| context.leadership().is_none()) {
            None => format!("The topic '{name}' is being created.").into(),
            Some((_, reason)) => fail(
                ErrorCode::StoreFailed,
                &format!(
                    "The topic '{name}' cannot be created with {replicas} replicas: {reason} If the cluster is to stay \
                     smaller, lower offsets.topic.replication.factor."
                ),
            ),
        }
    }

    async fn forward(
        &self,
        leader: BrokerId,
        leadership: Leadership,
        call: &CallRegistry,
    ) -> Result<RegistryResponse, Failure> {
        let (context, _turn) = (&*self.follower.context, self.forwarding.lock().await);
        let topic = &context.settings.topic;
        if context.leadership() != Some(leadership) {
            return Err(format!("The leader of the topic '{topic}' has changed.").into());
        }
        let not_forwarded = |why: &dyn std::fmt::Display| {
            fail(ErrorCode::ForwardingFailed, &format!("The leader of the topic '{topic}' takes no write: {why}."))
        };
        let query = WriteRegistry { topic: topic.clone(), call: call.clone() };
        let request = connections::queries::request(&query).map_err(|error| not_forwarded(&error.message))?;
        let deposed = async {
            context.until_changed(Some(leadership)).await;
            context.sleep(FORMER_LEADER_TIMEOUT).await;
        };
        let sent = context.broker_channel.call(leader, broker_channel::Purpose::RegistryWrites, &request, 0..=2);
        let reason = tokio::select! { biased;
            sent = sent => match sent {
                Ok(response) => {
                    let result = connections::queries::result::<WriteRegistry>(leader.0, response);
                    return Ok(result.map_err(|error| not_forwarded(&error.message))??);
                }
                Err(error @ CallError::Connect { .. }) => {
                    return Err(topic_reader::unreachable(context, leader, &error).into());
                }
                Err(error) => topic_reader::unreachable(context, leader, &error),
            },
            () = deposed => format!("Broker {leader} has lost the leadership of the topic '{topic}'."),
        };
        Err(fail(ErrorCode::ForwardingFailed, &format!("{reason} {MAY_BE_STORED}")))
    }

    pub async fn write_as_leader(
        &self,
        request: &Arc<Request>,
        deadline: Instant,
    ) -> Result<RegistryResponse, Failure> {
        let (context, _turn) = (&*self.follower.context, self.leading.lock().await);
        check_writable(context)?;
        let leadership = context.leadership().ok_or_else(|| "The leader does not know the topic yet.".to_owned())?;
        let partition = context.own_replica(leadership.log)?;
        // The flag is read first, since until it is set a client may append.
        let is_owned = partition.is_owned_by_registry();
        let ends = partition.ends(Some(leadership.epoch));
        let log_end =
            ends.map_err(|error| context.refused(context.node_id, error_codes::of_read(&error).code()))?.log_end;
        if !is_owned {
            return Err(claim(context, leadership, log_end).await);
        }
        // An earlier write whose outcome is unknown may be in the log, and may still be committed.
        let end = Position { leadership, offset: log_end };
        let decided_at = end;
        planted!(DecideBeforeCaughtUp => let decided_at = Position { offset: Offset::ZERO, ..end });
        let reached = context.within(deadline, Box::pin(self.follower.reach(decided_at))).await;
        reached.ok_or_else(|| {
            format!("Earlier writes to the topic '{}' are not committed yet.", context.settings.topic)
        })??;
        let mut taken = None;
        for _ in 0..DECISIONS_MAX {
            let decision = self.decide(request, decided_at, taken).await?;
            taken = reserve_ids(context, leadership, &decision).await?;
            if taken.is_none() {
                if !decision.records.is_empty() {
                    append(context, partition, end, &decision.records, deadline).await?;
                }
                return Ok(decision.response);
            }
        }
        Err(fail(ErrorCode::StoreFailed, "Another broker keeps taking the next id. Nothing was changed, so try again."))
    }

    /// `taken` is the highest id of a context, if the controller knows a higher one than this broker's metadata.
    async fn decide(
        &self,
        request: &Arc<Request>,
        position: Position,
        taken: Option<(String, i32)>,
    ) -> Result<Decision, Failure> {
        let (follower, request) = (self.follower.clone(), request.clone());
        let decided = self.follower.worker().run(Priority::Request, move || {
            let (context, image) = (&follower.context, follower.context.controller.image());
            let reserved_id = |name: &str| match &taken {
                Some((context, highest)) if context == name => *highest,
                _ => image.operations.highest_schema_id(name),
            };
            let batch_bytes_max = context.topic_configs(&image).number("max.message.bytes").max(0) as usize;
            let conditions = WriteConditions {
                reserved_id: &reserved_id,
                // The rest is for deletions, and for brokers that have a little less memory.
                state_bytes_max: context.settings.state_bytes_max / 4 * 3,
                batch_bytes_max: batch_bytes_max.saturating_sub(HEADER_BYTES),
            };
            follower.read_at(position, |registry| registry.decide(&request, &conditions))
        });
        let decision = decided.await.map_err(|_| fail(ErrorCode::StoreFailed, JOB_FAILED))?;
        Ok(decision.ok_or_else(|| "The leader is loading the topic again.".to_owned())?)
    }
}

fn check_writable(context: &RegistryContext) -> Result<(), Failure> {
    let reason = if context.settings.is_read_only {
        format!("broker {} has ottla.registry.read.only=true. Remove that on all brokers", context.node_id)
    } else if context.controller.image().is_takeover_open() {
        "a takeover from Kafka is open. End it with `ottla takeover finish`".to_owned()
    } else {
        return Ok(());
    };
    Err(fail(ErrorCode::NotPermitted, &format!("The schema registry is read-only, because {reason}.")))
}

/// Claims the topic if nobody has written to it. The write is repeated once the claim has reached the partition.
async fn claim(context: &RegistryContext, leadership: Leadership, log_end: Offset) -> Failure {
    let (name, topic) = (&context.settings.topic, leadership.log.topic);
    if log_end == Offset::ZERO {
        let operation = RegistryOperation::ClaimEmpty { topic_id: topic.to_string(), leader_epoch: leadership.epoch.0 };
        if let Err(failure) = ask_controller(context, operation).await {
            return failure;
        }
    }
    match context.catch_up_with_controller().await {
        Err(reason) => reason.into(),
        Ok(()) if context.controller.image().operations.registry_owner() == Some(topic) => {
            format!("The topic '{name}' is being claimed.").into()
        }
        Ok(())
            if context
                .controller
                .image()
                .operations
                .linked_topic(topic)
                .is_some_and(|it| it.state != TopicState::Promoted) =>
        {
            fail(
                ErrorCode::NotPermitted,
                &format!(
                    "The schema registry is read-only, because '{name}' belongs to a cluster link. Write to the other cluster."
                ),
            )
        }
        Ok(()) => fail(
            ErrorCode::NotPermitted,
            &format!(
                "The schema registry is read-only, because it does not own the topic '{name}'. Stop every other registry \
                 that writes to it, and run `ottla schema claim`."
            ),
        ),
    }
}

/// Stores the ids of a decision in the metadata, where they outlive any loss of the topic. If the new id is taken, this
/// returns its context and the highest id there.
async fn reserve_ids(
    context: &RegistryContext,
    leadership: Leadership,
    decision: &Decision,
) -> Result<Option<(String, i32)>, Failure> {
    planted!(SkipIdReservation => return Ok(None));
    let topic_id = leadership.log.topic.to_string();
    if let Some((name, id)) = &decision.new_id {
        let operation = RegistryOperation::Reserve { topic_id: topic_id.clone(), context: name.clone(), id: *id };
        if let Response::SchemaIdTaken { highest } = ask_controller(context, operation).await? {
            return Ok(Some((name.clone(), highest)));
        }
    }
    if !decision.raised_ids.is_empty() {
        ask_controller(context, RegistryOperation::RaiseMarks { topic_id, marks: decision.raised_ids.clone() }).await?;
    }
    Ok(None)
}

async fn ask_controller(context: &RegistryContext, operation: RegistryOperation) -> Result<Response, Failure> {
    let controller_error =
        |why: &dyn std::fmt::Display| format!("This write needs the active controller, which fails: {why}.");
    let operation = admin_messages::Operation::Registry(operation);
    let outcome = context.controller_channel.run(controller_channel::Purpose::SchemaIds, operation).await;
    let (code, response) = outcome.map_err(|error| controller_error(&error))?;

    let error = protocol::ErrorCode::from_code(code).unwrap_or(protocol::ErrorCode::UnknownServerError);
    match response {
        _ if error.is_retriable() => Err(controller_error(&error.name()).into()),
        Some(Response::Refused { reasons, is_retriable: true }) => Err(reasons.join(" ").into()),
        Some(Response::Refused { reasons, .. }) if !error.is_error() => {
            Err(fail(ErrorCode::NotPermitted, &reasons.join(" ")))
        }
        Some(response @ (Response::Accepted(_) | Response::SchemaIdTaken { .. })) => Ok(response),
        _ if matches!(error, protocol::ErrorCode::None | protocol::ErrorCode::InvalidRequest) => Err(fail(
            ErrorCode::NotPermitted,
            "The schema registry is read-only, because the active controller runs Kafka or an older release. Upgrade it.",
        )),
        _ => Err(fail(ErrorCode::StoreFailed, &controller_error(&error.name()))),
    }
}

/// Appends the records at `end`, and waits until they are committed.
async fn append(
    context: &RegistryContext,
    partition: Arc<Partition>,
    end: Position,
    records: &[registry::Record],
    deadline: Instant,
) -> Result<(), Failure> {
    let (clock, topic, mut batch) = (&*context.env.clock, &context.settings.topic, BatchBuilder::default());
    let now = Timestamp(clock.wall_ms());
    records.iter().for_each(|record| batch.append(now, Some(&record.key[..]), record.value.as_deref()));
    let bytes = Bytes::from(batch.build());
    let failed =
        |error: &AppendError| format!("The topic '{topic}' takes no writes: {}.", error_codes::of_append(error).name());
    let appended = loop {
        let space = partition.wait_for_space_to_produce(&bytes).await;
        match space.and_then(|()| partition.append_as_registry(end.leadership.epoch, end.offset, &bytes, now)) {
            Ok(appended) => break appended,
            Err(error @ (AppendError::NotLeader | AppendError::NotOwnedByRegistry)) => {
                return Err(failed(&error).into());
            }
            // Only the append is repeated, since each new decision would use up an id.
            Err(AppendError::NotEnoughReplicas { .. } | AppendError::Log(storage::AppendError::Paused))
                if clock.now() < deadline =>
            {
                context.sleep(RETRY_BACKOFF).await;
            }
            Err(error) => {
                let message = format!("{} Nothing was changed. `ottla cluster health` says more.", failed(&error));
                return Err(fail(ErrorCode::StoreFailed, &message));
            }
        }
    };
    planted!(AnswerBeforeCommit => return Ok(()));
    let mut pending =
        [PendingAppend { partition, end: appended.end, epoch: appended.epoch, outcome: Outcome::Pending }];
    acknowledged_or_stuck(&mut pending, Acks::All, clock, clock.now(), deadline).await;
    match &pending[0].outcome {
        Outcome::Acknowledged => Ok(()),
        Outcome::Failed(error) => Err(fail(ErrorCode::StoreFailed, &format!("{} {MAY_BE_STORED}", failed(error)))),
        Outcome::Pending => {
            Err(fail(ErrorCode::TimedOut, &format!("The replicas of the topic '{topic}' are slow. {MAY_BE_STORED}")))
        }
    }
}
