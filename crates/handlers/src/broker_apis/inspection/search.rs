//! Handles the query that searches a part of a partition. It needs the ACL of a Fetch, and counts against its quotas.
use std::time::Duration;

use broker::record_search::{LogScan, ScanError};
use broker::required_acl_permissions::On;
use inspection::search::{ScanRecords, Scanned};
use protocol::ApiKey;

use super::refusal::Refusal;
use crate::broker_apis::request_context::Call;

/// One scan reads at most this part of what the client's quota allows at once, so that throttle times stay short.
const QUOTA_BURST_PARTS: usize = 10;

/// A scan begins only if responses have this much memory left, which is enough for most results.
const RESULT_BYTES: usize = 512 << 10;
const MEMORY_BACKOFF: Duration = Duration::from_millis(100);

pub(super) async fn scan_records(call: &Call, query: ScanRecords) -> Result<Scanned, Refusal> {
    call.check_as(ApiKey::Fetch, On::Topic(&query.topic))?;
    let broker = &call.broker;
    let partition = broker.partition(&query.topic, query.partition)?;
    let mut result = Scanned { next_offset: query.start_offset, ..Scanned::default() };
    // A client that does not wait for its throttle time gets nothing, as from a Fetch.
    let mut throttle = call.search_throttle(0, Duration::ZERO);
    // Responses that their clients have not read yet count against this memory, so they cannot pile up.
    let mut memory = broker.response_memory.reserve();
    if throttle.is_zero() && !memory.take(RESULT_BYTES) {
        throttle = MEMORY_BACKOFF;
    }
    if throttle.is_zero() {
        let scan = LogScan::new(&partition, query, (call.fetch_bytes_max() / QUOTA_BURST_PARTS) as u64)?;
        let search = broker.searches.run(&broker.env, broker.replicas.clone(), scan);
        let outcome = broker.replicas.read_timeout().run(&partition.directory(), Box::pin(search)).await;
        let (scanned, spent) = outcome.unwrap_or_else(|| (Err(ScanError::stuck()), Duration::ZERO));
        throttle = call.search_throttle(scanned.as_ref().map_or(0, |scanned| scanned.scanned_bytes), spent);
        result = scanned.map_err(|ScanError { code, message }| Refusal::new(code, message))?;
    }
    Ok(Scanned { throttle_ms: throttle.as_micros().div_ceil(1000) as u64, ..result })
}
