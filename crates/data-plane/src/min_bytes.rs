//! Counts the bytes of a partition towards the `min_bytes` of a Fetch or a ShareFetch, as Kafka's `DelayedFetch` does:
//! not those that a read has returned, which are whole batches of one segment, but those that are available.
use record::Offset;
use replication::partition::{Fetch, Fetched, Partition, ReadRole};
use replication::read_timeout::ReadTimeout;

/// Returns how many bytes the reader of `fetch` could get, up to its `bytes_max`, or `usize::MAX` if it must not wait.
/// `fetched` is what it has read. The log is looked at again only if that read has left records behind.
pub async fn available_bytes(
    partition: &Partition,
    role: ReadRole,
    fetch: &Fetch,
    fetched: &Fetched,
    visible_end: Offset,
    timeout: &ReadTimeout,
) -> usize {
    let (mut bytes, mut from) = (fetched.size_bytes, if fetched.size_bytes > 0 { fetched.end } else { fetch.from });
    if from >= visible_end || fetched.has_timed_out || fetched.awaits_download {
        return bytes;
    }
    // Waiting would add nothing to a segment that has been rolled, or to records from the bucket.
    let log = partition.log();
    let active_base_offset = log.active_base_offset();
    if fetch.from < active_base_offset && (active_base_offset < visible_end || fetch.from < log.ends().log_start) {
        return usize::MAX;
    }
    // The active segment's newest batches are in memory, and a read of its file ends before them.
    while from < visible_end {
        let bytes_max = fetch.bytes_max.saturating_sub(bytes);
        let rest = Fetch { from, bytes_max, minimum_one: false, last_fetched_epoch: None, ..*fetch };
        match partition.read_as(role, &rest, Some(timeout)).await {
            Ok(read) if read.size_bytes == 0 => return bytes.max(fetch.bytes_max),
            Ok(read) => (bytes, from) = (bytes + read.size_bytes, read.end),
            Err(_) => return usize::MAX,
        }
    }
    bytes
}
