//! Handles OffsetForLeaderEpoch, with which consumers detect log truncation (KIP-320).
use broker_services::error_codes;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use protocol::ErrorCode;
use protocol::offset_for_leader_epoch_request::{OffsetForLeaderEpochRequestView, OffsetForLeaderPartitionView};
use protocol::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use record::{LeaderEpoch, Offset};
use replication::Partition;

pub async fn handle(call: Call) -> RequestResult {
    let request: OffsetForLeaderEpochRequestView<'_> = call.request()?;
    let sees_all = call.may(On::Cluster);
    let topics = request.topics.iter().map(|topic| {
        let allowed = if sees_all { Ok(()) } else { call.check(On::Topic(topic.topic)) };
        let partitions = topic.partitions.iter().map(|partition| {
            let unknown = EpochEndOffset { partition: partition.partition, ..Default::default() };
            match allowed.and_then(|()| find(&call, topic.topic, &partition)) {
                Ok(Some((epoch, end))) => EpochEndOffset { leader_epoch: epoch.0, end_offset: end.0, ..unknown },
                Ok(None) => unknown,
                Err(error) => EpochEndOffset { error_code: error.code(), ..unknown },
            }
        });
        OffsetForLeaderTopicResult {
            topic: topic.topic.to_owned(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    call.reply(&OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() })
}

fn find(
    call: &Call,
    topic: &str,
    asked: &OffsetForLeaderPartitionView<'_>,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let partition = call.broker.partition(topic, asked.partition)?;
    let current = Some(LeaderEpoch(asked.current_leader_epoch)).filter(|epoch| *epoch != LeaderEpoch::NONE);
    let epoch = LeaderEpoch(asked.leader_epoch);
    let found = partition.end_offset_for_client_epoch(current, epoch).map_err(|error| error_codes::of_read(&error))?;

    let lost_from = first_lost_offset(call, &partition, epoch);
    Ok(found.map(|(epoch, end)| (epoch, lost_from.map_or(end, |lost_from| lost_from.min(end)))))
}

/// The offset from which a cluster link has replaced records that a client of this epoch may have read.
fn first_lost_offset(call: &Call, partition: &Partition, epoch: LeaderEpoch) -> Option<Offset> {
    // This image is at least as new as the partition's leader epoch.
    let image = call.broker.replicas.image();
    let linked = image.operations.linked_topic(partition.topic_id())?;
    let (id, now_ms) = ((partition.topic_id(), partition.name().partition), call.broker.env.clock.wall_ms());

    let reversed = image.operations.link_divergence(id).filter(|it| it.concerns(epoch.0));
    let repaired = image.operations.link_repaired_end(id).filter(|it| epoch.0 < it.epoch && now_ms < it.until_ms);
    let after_loss = linked.epoch_after_loss(epoch.0, now_ms);
    let kept = after_loss.and_then(|next| partition.log().end_offset_for_epoch(LeaderEpoch(next - 1)));

    let offsets = [reversed.map(|it| it.offset), repaired.map(|it| it.equal_end), kept.map(|(_, end)| end.0)];
    offsets.into_iter().flatten().min().map(Offset)
}
