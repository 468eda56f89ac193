//! Reads and writes share group state at the share coordinators, on this broker or another (KIP-932), like Kafka's
//! `PersisterStateManager`. Partition leaders and group coordinators use it.
mod bulk_operations;
mod remote_requests;

use std::sync::Arc;
use std::time::Duration;

use controller::ControllerHandle;
pub use coordinator::share_state::{ReadState, StateBatch, StateSummary, WriteState};
use coordinator::share_state::{ShareKey, ShareStateError, ShareStateRequest, ShareStateResponse, StateOperation};
use env::{Backoff, Env};
use metadata::SHARE_GROUP_STATE_TOPIC;
use protocol::ErrorCode;
use record::{BrokerId, Offset, TopicId};
use tokio::sync::Mutex;

use super::coordinator::ShareCoordinators;
use crate::auto_topic_creation::{Creator, INTERNAL_TOPIC_WAIT, InternalTopics};
use crate::channels::broker_channel::BrokerChannel;
use crate::channels::controller_channel::ControllerChannel;
use crate::channels::request_batcher::RequestBatcher;
use crate::logging_rate_limit::LogLimit;
use crate::request_sender::Requester;

/// The client of the share coordinators. Clones share the same request batches.
#[derive(Clone)]
pub struct SharePersister {
    context: Arc<PersisterContext>,
    remote: Arc<RequestBatcher<ShareStateRequest, ShareStateResponse>>,
    /// Locked by the task that creates `__share_group_state`. It also rate-limits the warnings if that fails.
    creation: Arc<Mutex<LogLimit>>,
}

/// The broker services that the persister needs to find and reach the share coordinators.
pub struct PersisterContext {
    pub env: Env,
    pub node_id: BrokerId,
    pub controller: ControllerHandle,
    pub states: ShareCoordinators,
    pub broker_channel: Arc<BrokerChannel>,
    pub controller_channel: Arc<ControllerChannel>,
    pub internal_topics: InternalTopics,
}

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// How long to retry while a share coordinator is moving or loading. Kafka makes five attempts instead.
const RETRY_MAX: Duration = Duration::from_secs(15);

impl SharePersister {
    pub fn new(context: PersisterContext) -> Self {
        let (env, broker_channel) = (context.env.clone(), context.broker_channel.clone());
        let send = move |coordinator: BrokerId,
                         _: usize,
                         requests: Vec<ShareStateRequest>|
              -> env::BoxFuture<Vec<ShareStateResponse>> {
            Box::pin(remote_requests::send_all(broker_channel.clone(), coordinator, requests))
        };
        let remote = RequestBatcher::new(env, "share state requests", 1, Box::new(send));
        Self { context: Arc::new(context), remote, creation: Arc::default() }
    }

    /// Reads the state of a share partition. The coordinator then rejects writes from earlier leader epochs.
    pub async fn read(&self, share: ShareKey, leader_epoch: i32) -> Result<ReadState, ErrorCode> {
        let answer = self.submit(share, StateOperation::Read { leader_epoch }).await;
        answer.into_read().map_err(ShareStateError::error_code)
    }

    /// Writes the state and waits until it is committed. FENCED_LEADER_EPOCH and FENCED_STATE_EPOCH mean that the
    /// caller's state is stale, because leadership has moved or the share partition was initialized again.
    pub async fn write(&self, share: ShareKey, state: WriteState) -> Result<(), ErrorCode> {
        let answer = self.submit(share, StateOperation::Write(state)).await;
        answer.into_done().map_err(ShareStateError::error_code)
    }

    /// Resets a share partition to this start offset. With `None`, the leader chooses one at the first fetch.
    pub async fn initialize(
        &self,
        share: ShareKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        let operation = StateOperation::Initialize { state_epoch, start_offset };
        self.submit(share, operation).await.into_done().map_err(ShareStateError::error_code)
    }

    pub async fn delete(&self, share: ShareKey) -> Result<(), ErrorCode> {
        let answer = self.submit(share, StateOperation::Delete).await;
        answer.into_done().map_err(ShareStateError::error_code)
    }

    /// Reads the state summary without fencing any leader. If there is no state, its offsets are unknown.
    pub async fn read_summary(&self, share: ShareKey) -> Result<StateSummary, ErrorCode> {
        let answer = self.submit(share, StateOperation::ReadSummary).await;
        answer.into_summary().map_err(ShareStateError::error_code)
    }

    async fn submit(&self, share: ShareKey, operation: StateOperation) -> ShareStateResponse {
        let clock = &*self.context.env.clock;
        let mut request = ShareStateRequest { share, is_known: false, operation };
        let give_up_at = clock.now() + RETRY_MAX;
        let mut pause = BACKOFF.first();
        loop {
            let answer = self.submit_once(&mut request).await;
            if !answer.error().is_some_and(is_retriable) || clock.now() + pause >= give_up_at {
                return answer;
            }
            clock.sleep_until(clock.now() + pause).await;
            pause = BACKOFF.after(pause);
        }
    }

    async fn submit_once(&self, request: &mut ShareStateRequest) -> ShareStateResponse {
        let context = &self.context;
        let name = request.share.to_string();
        if context.states.partition_of(&name).is_none() {
            let clock = &context.env.clock;
            tokio::select! { biased;
                () = self.create_topic(&name) => {}
                () = clock.sleep_until(clock.now() + INTERNAL_TOPIC_WAIT) => {}
            }
        }
        let image = context.controller.image();
        let index = context.states.partition_of(&name);
        let leader =
            index.and_then(|index| image.topics.by_name(SHARE_GROUP_STATE_TOPIC)?.partitions.find(index)?.leader);
        match leader {
            None => request.refused(ShareStateError::Coordinator(ErrorCode::CoordinatorNotAvailable)),
            Some(leader) if leader == context.node_id => {
                request.is_known = is_known(&image, &request.share);
                context.states.request(request).await
            }
            Some(leader) => {
                let unanswered = request.refused(ShareStateError::Coordinator(ErrorCode::NetworkException));
                self.remote.submit(leader, request.clone()).await.unwrap_or(unanswered)
            }
        }
    }

    /// Creates `__share_group_state`. The first caller sends the request, and concurrent callers wait for it.
    async fn create_topic(&self, name: &str) {
        let context = &self.context;
        let warnings = self.creation.lock().await;
        if context.states.partition_of(name).is_none() {
            let names = [SHARE_GROUP_STATE_TOPIC.to_owned()];
            let (controller_channel, internal) = (&context.controller_channel, &context.internal_topics);
            let creator = Creator { controller_channel, internal, clock: &*context.env.clock, warnings: &warnings };
            creator.create(&names, None, &Requester::local()).await;
        }
    }
}

/// Whether the topic partition exists in the metadata image.
pub fn is_known(image: &metadata::Image, share: &ShareKey) -> bool {
    let topic = image.topics.by_id(TopicId(share.topic_id.0));
    topic.is_some_and(|topic| topic.partitions.find(share.partition).is_some())
}

/// Whether the error is retriable: the coordinator has moved, is loading, or has older metadata than this broker.
fn is_retriable(error: ShareStateError) -> bool {
    matches!(
        error.error_code(),
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NetworkException
            | ErrorCode::NotCoordinator
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownTopicOrPartition
    )
}
