//! Handles WriteTxnMarkers from transaction coordinators, and from the admin tool that aborts hanging transactions.
use broker_services::future_combinators::{BoxedFuture, join_all};
use broker_services::required_acl_permissions::On;
use broker_services::transaction_marker::Marker;
use broker_services::transactions::same_for_all;
use coordinator::transaction::{Partitions, Producer};
use data_plane::request_context::{Call, RequestResult};
use metadata::Operation;
use protocol::ErrorCode;
use protocol::write_txn_markers_request::{WritableTxnMarkerView, WriteTxnMarkersRequestView};
use protocol::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersResponse,
};
use record::{ProducerEpoch, ProducerId};

pub async fn handle(call: Call) -> RequestResult {
    let request: WriteTxnMarkersRequestView<'_> = call.request()?;
    let allowed = match call.may_to(Operation::Alter, On::Cluster) {
        true => Ok(()),
        false => call.check_to(Operation::ClusterAction, On::Cluster),
    };
    let written =
        request.markers.into_iter().map(|asked| -> BoxedFuture<'_, _> { Box::pin(write(&call, asked, allowed)) });
    let markers = join_all(written.collect()).await;
    // Transaction markers are exempt from request quotas.
    call.reply_at(&WriteTxnMarkersResponse { markers, ..Default::default() }, call.version)
}

async fn write(
    call: &Call,
    asked: WritableTxnMarkerView<'_>,
    allowed: Result<(), ErrorCode>,
) -> WritableTxnMarkerResult {
    let marker = Marker {
        producer: Producer { id: ProducerId(asked.producer_id), epoch: ProducerEpoch(asked.producer_epoch) },
        commits: asked.transaction_result,
        coordinator_epoch: asked.coordinator_epoch,
        version: asked.transaction_version.into(),
    };
    let mut partitions = Partitions::new();
    for topic in asked.topics {
        partitions.entry(topic.name.to_owned()).or_default().extend(topic.partition_indexes.iter());
    }
    let mut topics: Vec<WritableTxnMarkerTopicResult> = Vec::new();
    let written = match allowed {
        Ok(()) => call.broker.marker_writer.write(&marker, &partitions).await,
        Err(error) => same_for_all(&partitions, error),
    };
    for ((name, partition_index), error) in written {
        let result =
            WritableTxnMarkerPartitionResult { partition_index, error_code: error.code(), ..Default::default() };
        match topics.last_mut() {
            Some(last) if last.name == name => last.partitions.push(result),
            _ => topics.push(WritableTxnMarkerTopicResult { name, partitions: vec![result], ..Default::default() }),
        }
    }
    WritableTxnMarkerResult { producer_id: asked.producer_id, topics, ..Default::default() }
}
