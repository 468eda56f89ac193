//! Handles the query that searches a part of a partition. It needs the ACL of a Fetch, and counts against its quotas.
use std::time::Duration;

use broker_services::future_combinators::before;
use broker_services::record_search::{LogScan, SCAN_TIME_MAX, ScanError};
use broker_services::registry::SchemaLookupError;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use protocol::{ApiKey, ErrorCode};
use record::Offset;
use schemas::SchemaId;
use search::{ScanRecords, Scanned, SchemaLookup, SharedBy};

use super::refusal::Refusal;

/// One scan reads at most this part of what the client's quota allows at once, so that throttle times stay short.
const QUOTA_BURST_PARTS: usize = 10;

/// A scan begins only if responses have this much memory left, which is enough for most results.
const RESULT_BYTES: usize = 512 << 10;
const MEMORY_BACKOFF: Duration = Duration::from_millis(100);
/// How long a query waits for its first records to come from the bucket.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn scan_records(call: &Call, query: ScanRecords) -> Result<Scanned, Refusal> {
    call.check_as(ApiKey::Fetch, On::Topic(&query.topic))?;
    let broker = &call.broker;
    let partition = broker.partition(&query.topic, query.partition)?;
    let mut result = Scanned { next_offset: query.start_offset, ..Scanned::default() };
    // A client that does not wait for its throttle time gets nothing, as from a Fetch.
    let mut throttle = call.search_throttle(0, Duration::ZERO);
    let (clock, from) = (&*broker.env.clock, Offset(query.start_offset));
    // The wait comes first, so that a failing store holds neither response memory nor one of the few slots for scans.
    if throttle.is_zero()
        && partition.log().is_tiered()
        && before(clock, clock.now() + DOWNLOAD_TIMEOUT, Box::pin(partition.until_downloaded(from))).await.is_none()
    {
        let message = "the records do not arrive from the object store; `ottla tier status` says why";
        return Err(Refusal::new(ErrorCode::KafkaStorageError, message.to_owned()));
    }
    // Responses that their clients have not read yet count against this memory, so they cannot pile up.
    let mut memory = broker.response_memory.reserve();
    if throttle.is_zero() && !memory.take(RESULT_BYTES) {
        throttle = MEMORY_BACKOFF;
    }
    if throttle.is_zero() {
        let (topic, start_offset) = (query.topic.clone(), query.start_offset);
        let scan = LogScan::new(&partition, query, (call.fetch_bytes_max() / QUOTA_BURST_PARTS) as u64)?;
        let (mut scan, mut slot, mut spent) = (Box::new(scan), None, Duration::ZERO);
        let deadline = broker.env.clock.now() + SCAN_TIME_MAX;
        let scanned = loop {
            let search = broker.searches.run(&broker.env, broker.replicas.clone(), scan, &mut slot);
            let outcome = broker.replicas.read_timeout().run(&partition.directory(), Box::pin(search)).await;
            let (stopped, its_time) = outcome.unwrap_or_else(|| (Err(ScanError::stuck()), Duration::ZERO));
            spent += its_time;
            scan = match stopped {
                Ok(scan) => scan,
                Err(error) => break Err(error),
            };
            // A late scan leaves the lookup to the next query, unless it has made no progress.
            let wanted =
                scan.wanted_schema().filter(|(.., at)| *at == start_offset || broker.env.clock.now() < deadline);
            let Some((part, id, _)) = wanted else { break Ok(scan.into_result()) };
            let (lookup, shared_by) = look_up(call, id, part.subject(&topic)).await;
            scan.learn(lookup, shared_by, broker.env.clock.now());
        };
        throttle = call.search_throttle(scanned.as_ref().map_or(0, |scanned| scanned.scanned_bytes), spent);
        result = scanned.map_err(|ScanError { code, message }| Refusal::new(code, message))?;
    }
    Ok(Scanned { throttle_ms: throttle.as_micros().div_ceil(1000) as u64, ..result })
}

/// The registry calls an id unknown only after it has caught up with its leader. It then has the schemas of all records that
/// the scan can see, so the other ids that it lacks need no lookup. Nor does a scan wait twice for a registry that is down.
async fn look_up(call: &Call, id: SchemaId, subject: String) -> (SchemaLookup, Option<SharedBy>) {
    let (registry, peer) = (call.broker.registry.clone(), &call.peer);
    let (lookup, is_down) = match registry.schema_for_record(&peer.principal, peer.address.ip(), id, &subject).await {
        Ok(schema) => return (SchemaLookup::Found(schema), None),
        // Where nobody has switched the registry on, a search must not depend on it.
        Err(SchemaLookupError::Unavailable(reason)) if !registry.has_listener() => {
            return (SchemaLookup::NoRegistry(reason), Some(Box::new(|_| true)));
        }
        Err(SchemaLookupError::Unavailable(reason)) => (SchemaLookup::Unavailable(reason), true),
        Err(SchemaLookupError::Unknown(_)) => (SchemaLookup::Unknown, false),
    };
    (lookup, Some(Box::new(move |id| registry.lacks_schema(id, &subject).unwrap_or(is_down))))
}
