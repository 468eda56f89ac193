//! Persists the state changes of a share partition, and maps the share coordinator's errors to those for clients.
use coordinator::share_partition::{StateBatch, StateWrite};
use coordinator::share_state::ShareKey;
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::share_partition::LeaderSharePartition;
use crate::share::persister::{self, SharePersister, WriteState};

pub fn key_of(led: &LeaderSharePartition) -> ShareKey {
    ShareKey { group_id: led.key.group_id.clone(), topic_id: Uuid(led.key.topic.0), partition: led.key.partition }
}

pub async fn write(
    persister: &SharePersister,
    led: &LeaderSharePartition,
    write: &StateWrite,
) -> Result<(), ErrorCode> {
    let state = WriteState {
        state_epoch: write.state_epoch,
        leader_epoch: led.leader_epoch.0,
        start_offset: write.start,
        delivery_complete_count: write.delivery_complete_count,
        batches: write.batches.iter().map(to_write).collect(),
    };
    persister.write(key_of(led), state).await.map_err(client_error)
}

fn to_write(batch: &StateBatch) -> persister::StateBatch {
    persister::StateBatch {
        first_offset: batch.offsets.start,
        last_offset: Offset(batch.offsets.end.0 - 1),
        delivery_state: batch.state.code(),
        delivery_count: batch.deliveries,
    }
}

/// Maps a persister error to the error that the client gets, like Kafka's `SharePartition.fetchPersisterError`.
pub fn client_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => ErrorCode::NotLeaderOrFollower,
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error,
        _ => ErrorCode::UnknownServerError,
    }
}

/// Whether this client error means that the broker's cached state of the share partition is stale.
pub fn is_fenced(told: ErrorCode) -> bool {
    matches!(told, ErrorCode::GroupIdNotFound | ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition)
}
