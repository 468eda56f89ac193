//! Allocates blocks of producer ids (`ProducerIdControlManager`). No block is allocated twice, so two producers never
//! share an id. Ids that a broker does not use are not reclaimed.

use metadata::Image;
use planted_bugs::planted;
use private_api::links::RANDOM_PRODUCER_IDS;
use protocol::ErrorCode;
use protocol::allocate_producer_ids_request::AllocateProducerIdsRequest;
use protocol::allocate_producer_ids_response::AllocateProducerIdsResponse;
use protocol::producer_ids_record::ProducerIdsRecord;
use record::{BrokerId, LeaderEpoch};

use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;

/// Kafka's `ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`.
const BLOCK_IDS: i32 = 1000;
/// The ids stay behind the clock unless more than a hundred blocks are allocated in a second.
const IDS_PER_MS: i64 = 100;
/// Ids that are ahead of the clock follow it at a distance of a multiple of this, which is 127 days.
const PERIOD_IDS: i64 = 1 << 40;
/// A burst of allocations may run this far ahead of the clock, so that it does not skip a period.
const BURST_IDS_MAX: i64 = 10_000 * IDS_PER_MS;
/// A ceiling leaves room for this many ids, which is 12 hours of the clock.
const HEADROOM_IDS: i64 = 1 << 32;
const LINK_GAP_IDS: i64 = 1 << 48;
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch(1);

pub fn allocate_refused(_: &AllocateProducerIdsRequest, code: ErrorCode) -> AllocateProducerIdsResponse {
    AllocateProducerIdsResponse { error_code: code.code(), ..Default::default() }
}

pub fn allocate(
    state: &ControllerState,
    request: &AllocateProducerIdsRequest,
) -> Decision<AllocateProducerIdsResponse> {
    if let Err(error) = state.check_broker_epoch(BrokerId(request.broker_id), request.broker_epoch) {
        return Decision::nothing(allocate_refused(request, error.code));
    }

    let first = first_id_of_block(state);
    let Some(next_producer_id) = first.checked_add(BLOCK_IDS.into()) else {
        return Decision::nothing(allocate_refused(request, ErrorCode::UnknownServerError));
    };
    let mut draft = ImageDraft::of(&state.image);
    draft.push(ProducerIdsRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        next_producer_id,
        ..Default::default()
    });
    let response =
        AllocateProducerIdsResponse { producer_id_start: first, producer_id_len: BLOCK_IDS, ..Default::default() };
    Decision { draft, response, note: None }
}

/// A new cluster that may get a link gives out no id that the other cluster may have too. If two producers with one id meet,
/// nothing can tell their equal batches from a retry.
fn first_id_of_block(state: &ControllerState) -> i64 {
    let first = first_free_id(&state.image, state.wall_ms);
    planted!(ShareProducerIdsWithSource => return first);

    let clock = state.wall_ms.max(0).saturating_mul(IDS_PER_MS);
    match state.options.may_link && state.image.next_producer_id.value() == 0 {
        true => clock.saturating_add(RANDOM_PRODUCER_IDS.start + random_distance(state)),
        false => first,
    }
}

/// Keeps the ids of two clusters apart, although both follow the clock.
fn random_distance(state: &ControllerState) -> i64 {
    let mut random = [0];
    state.rng.fill(&mut random);
    i64::from(random[0]) * PERIOD_IDS
}

/// An id above all that were allocated, and that will be before the bucket is told the next ceiling.
pub fn ceiling(state: &ControllerState) -> i64 {
    first_free_id(&state.image, state.wall_ms).saturating_add(HEADROOM_IDS)
}

/// The id from which a cluster goes on when it links to another, whose ids lie below `other_ceiling`. Those of either may
/// yet jump to the clock. Further links may make the other skip ahead too, which is why the distance is random.
pub fn start_beyond(state: &ControllerState, other_ceiling: i64) -> Option<i64> {
    // The time keeps two clusters apart that have drawn the same distance, and count from there.
    let lowest = RANDOM_PRODUCER_IDS.end.saturating_add(state.wall_ms.max(0).saturating_mul(IDS_PER_MS));
    let start = ceiling(state).max(other_ceiling).max(lowest).checked_add(LINK_GAP_IDS + random_distance(state));
    start.filter(|start| *start < i64::MAX / 2)
}

/// Skips the ids below the ceiling of another history of this cluster, whose clock may have been ahead.
pub fn skip_to(state: &ControllerState, next_producer_id: i64) -> Decision<()> {
    let mut draft = ImageDraft::of(&state.image);
    if next_producer_id > state.image.next_producer_id.value() {
        draft.push(ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id, ..Default::default() });
    }
    Decision { draft, response: (), note: None }
}

/// The ids follow the clock, since controllers that have returned from older copies cannot know which blocks they have
/// forgotten. The logs and the bucket still have the state of those producers, so a new producer with one of their ids
/// would have its batches acknowledged as duplicates, and lost. A quorum in its first epoch has never restarted, and so
/// counts from 0 as Kafka does.
pub fn first_free_id(image: &Image, wall_ms: i64) -> i64 {
    let next = image.next_producer_id.value();
    if image.position.epoch <= FIRST_EPOCH {
        return next;
    }

    let floor = wall_ms.max(0).saturating_mul(IDS_PER_MS);
    // A restore, a quorum recovery or a wrong clock leaves the ids far ahead. They must still advance with the time.
    match next.saturating_sub(floor) % PERIOD_IDS {
        lead if lead > BURST_IDS_MAX => next.saturating_add(PERIOD_IDS - lead),
        _ => next.max(floor),
    }
}

#[cfg(test)]
mod tests {
    use record::ProducerId;

    use super::*;

    #[test]
    fn the_same_metadata_gives_new_ids_at_a_later_time() {
        let (mut image, now_ms) = (Image { next_producer_id: ProducerId(2000), ..Image::default() }, 1 << 40);
        image.position.epoch = FIRST_EPOCH;
        assert_eq!(first_free_id(&image, now_ms), 2000);

        image.position.epoch.0 += 1;
        let end_of_lost_block = first_free_id(&image, now_ms) + i64::from(BLOCK_IDS);
        assert!(first_free_id(&image, now_ms + 1000) >= end_of_lost_block);
        image.next_producer_id = ProducerId(end_of_lost_block);
        assert_eq!(first_free_id(&image, 0), end_of_lost_block, "a clock that goes back repeats no id");
        for gap in [1 << 32, (1 << 40) - 5000, 400 * 86_400_000 * IDS_PER_MS] {
            image.next_producer_id = ProducerId(now_ms * IDS_PER_MS + gap);
            let first = first_free_id(&image, now_ms);
            assert!(first >= image.next_producer_id.value());
            assert_eq!(first_free_id(&image, now_ms + 1000), first + 1000 * IDS_PER_MS, "{gap} ahead of the clock");
            image.next_producer_id = ProducerId(first + i64::from(BLOCK_IDS));
            assert_eq!(first_free_id(&image, now_ms), image.next_producer_id.value(), "a burst skips nothing");
        }
    }
}
