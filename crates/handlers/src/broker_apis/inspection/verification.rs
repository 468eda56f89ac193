//! Handles the query that verifies a part of a replica. Its steps take turns with the disk reads of clients.
use std::ops::Range;
use std::time::Duration;

use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use private_api::health::FAULTY_RANGES_MAX;
use private_api::verification::{SPANS_MAX, Span, VerifiedPart, VerifyReplica};
use protocol::{ApiKey, ErrorCode};
use record::Offset;
use replication::background_work;
use storage::{ReadError, VerifiedStep, VerifyCursor};

use super::refusal::Refusal;

/// A query ends with the step that reaches one of these limits, or that finds damage.
const BYTES_MAX: u64 = 32 << 20;
const TIME_MAX: Duration = Duration::from_millis(500);

pub(super) async fn verify_replica(call: &Call, query: VerifyReplica) -> Result<VerifiedPart, Refusal> {
    let refuse = |code| Refusal::new(code, "this needs Alter on the cluster and Read on the topic");
    call.check_as(ApiKey::AlterReplicaLogDirs, On::Cluster).map_err(refuse)?;
    call.check_as(ApiKey::Fetch, On::Topic(&query.topic)).map_err(refuse)?;
    let partition = call.broker.partition(&query.topic, query.partition)?;
    if partition.topic_id().0 != query.topic_id {
        return Err(ErrorCode::UnknownTopicId.into());
    }
    if let Some(differences) = &query.differences {
        call.broker.replicas.note_differences(&partition, differences);
    }

    // The high watermark comes before the reads, since a truncation may replace what lies above it.
    let log = partition.log();
    let high_watermark = log.high_watermark_learned();
    let known_faulty = log.faulty_ranges();
    let mut faulty = known_faulty.clone();
    let clock = &call.broker.env.clock;
    let deadline = clock.now() + TIME_MAX;

    let mut part = VerifiedPart { next_offset: query.offsets.start, ..VerifiedPart::default() };
    let mut cursor = VerifyCursor::at(Offset(query.offsets.start));
    while part.next_offset < query.offsets.end {
        let began = clock.now();
        let step = async { log.verify_later(cursor).await.unwrap_or(Err(ReadError::Offline)) };
        let step = call.broker.replicas.read_timeout().run(&partition.directory(), step).await;
        let step =
            step.ok_or_else(|| Refusal::new(ErrorCode::KafkaStorageError, "its log directory does not respond"))?;
        let step = step.map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, error.to_string()))?;
        background_work::pace(&**clock, &partition.directory(), step.size_bytes, began).await;

        faulty = log.faulty_ranges();
        let is_comparable = |span: &Span| {
            let overlaps = |range: &Range<Offset>| range.start.0 < span.end() && span.start() < range.end.0;
            span.end() <= high_watermark.0 && !faulty.iter().chain(&known_faulty).any(overlaps)
        };
        part.spans.extend(spans_of(&step).into_iter().filter(is_comparable));
        let outcomes = step.batches.iter().filter_map(|batch| Some((batch.offsets.start.0, batch.is_aborted?)));
        part.transaction_outcomes.extend(outcomes);
        if let Some(first_left) = part.spans.get(SPANS_MAX).map(Span::start) {
            let taken = step.batches.partition_point(|batch| batch.offsets.start.0 < first_left);
            part.verified_bytes += step.size_bytes * taken as u64 / step.batches.len().max(1) as u64;
            part.next_offset = first_left;
            part.spans.truncate(SPANS_MAX);
            break;
        }

        let has_log_ended = step.next.offset().0 <= part.next_offset;
        part.next_offset = if has_log_ended { query.offsets.end } else { step.next.offset().0 };
        part.verified_bytes += step.size_bytes;
        cursor = step.next;
        if part.verified_bytes >= BYTES_MAX || clock.now() >= deadline || faulty != known_faulty {
            break;
        }
    }

    let spans = &part.spans;
    part.transaction_outcomes.retain(|(offset, _)| spans.binary_search_by_key(offset, Span::start).is_ok());
    Ok(VerifiedPart {
        log_end: log.ends().log_end.0,
        high_watermark: high_watermark.0,
        size_bytes: log.size_bytes(),
        may_be_compacted: log.may_be_compacted(),
        has_differences: call.broker.replicas.has_differences(&partition),
        faulty_ranges: faulty.iter().take(FAULTY_RANGES_MAX).map(|range| range.start.0..range.end.0).collect(),
        ..part
    })
}

/// The step's batches, and the offsets between them.
fn spans_of(step: &VerifiedStep) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut end = step.offsets.start;
    for batch in &step.batches {
        if end < batch.offsets.start {
            spans.push(Span(end.0, batch.offsets.start.0, None, false));
        }
        end = batch.offsets.end;
        spans.push(replication::span_of(batch));
    }
    if end < step.offsets.end {
        spans.push(Span(end.0, step.offsets.end.0, None, false));
    }
    spans
}
