//! The budget for what handlers build before a byte is sent: the brokers' decoded responses, rows and records. A request
//! takes an estimate before its handler starts, and waits its turn if the budget is exhausted.
//!
//! A permit for a large batch is taken before work memory, and that before a broker's memory. Nothing waits in the
//! opposite order, so the console cannot deadlock with its own broker. The permit for a page's Fetch is taken after
//! work memory, and is held only for one fetch.
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use client::Session;
use client::search::{Leaders, Search, SearchRequest};
use env::Clock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::ApiError;

const KIB: usize = 1 << 10;
const WAIT_MAX: Duration = Duration::from_secs(30);
const REQUEST_BYTES: usize = 64 * KIB;
/// Most routes read the metadata, the sizes or the offsets of all partitions, however small their page is.
const PARTITION_BYTES: usize = 2 * KIB;
/// A JSON body of short strings takes this many times its size as values, requests and changes.
const BODY_FACTOR: usize = 32;
/// A page of records, those that wait for their turn, and their JSON.
const RECORDS_BYTES: usize = 12 << 20;
/// A schema of the largest size as the registry's response, as text, and parsed.
const SCHEMAS_BYTES: usize = 8 << 20;
/// The metadata of an Iceberg table as the broker's response, as text, and in the catalog's response.
const TABLE_METADATA_BYTES: usize = 4 << 20;
/// A search fetches a batch of up to 32 MiB, decompresses it to at most as much, and copies a record out of it.
const LARGE_BATCH_BYTES: usize = 96 << 20;

pub struct WorkMemory {
    /// Each permit is one KiB.
    kib: Arc<Semaphore>,
    kib_max: usize,
    /// A download or an export keeps one of these for as long as it has a large record.
    large_batches: Arc<Semaphore>,
    /// Pages, searches and tails fetch only from brokers that cannot search, and must not wait for a slow download.
    page_fetches: Arc<Semaphore>,
    clock: Arc<dyn Clock>,
}

/// Dropping it returns the memory to the budget.
pub(crate) struct Work(OwnedSemaphorePermit);

impl WorkMemory {
    /// One large batch of each kind is allowed beside `bytes_max`, and more where that is a multiple of their size.
    pub fn new(bytes_max: usize, clock: Arc<dyn Clock>) -> WorkMemory {
        let kib_max = (bytes_max / KIB).min(u32::MAX as usize);
        let batches = || Arc::new(Semaphore::new((bytes_max / LARGE_BATCH_BYTES).max(1)));
        let kib = Arc::new(Semaphore::new(kib_max));
        WorkMemory { kib, kib_max, large_batches: batches(), page_fetches: batches(), clock }
    }

    /// Takes the memory for the handler of a route, in a cluster with this many partitions.
    pub(crate) async fn for_request(&self, path: &str, body_bytes: usize, partitions: usize) -> Result<Work, ApiError> {
        let of_result = match path {
            "/records" | "/records/one" => RECORDS_BYTES,
            "/records/produce" => SCHEMAS_BYTES + partitions * PARTITION_BYTES,
            _ if path.starts_with("/schemas") => SCHEMAS_BYTES,
            _ => partitions * PARTITION_BYTES,
        };
        self.take(REQUEST_BYTES + body_bytes * BODY_FACTOR + of_result).await
    }

    /// Takes the memory for a request to the Iceberg catalog. A list has about one name for each topic.
    pub(crate) async fn for_catalog(&self, is_table: bool, partitions: usize) -> Result<Work, ApiError> {
        self.take(REQUEST_BYTES + if is_table { TABLE_METADATA_BYTES } else { partitions * PARTITION_BYTES }).await
    }

    /// Waits for this much memory, or for the whole budget if that is less.
    pub(crate) async fn take(&self, bytes: usize) -> Result<Work, ApiError> {
        let kib = bytes.div_ceil(KIB).min(self.kib_max) as u32;
        tokio::select! { biased;
            Ok(permit) = self.kib.clone().acquire_many_owned(kib) => Ok(Work(permit)),
            () = self.clock.sleep_until(self.clock.now() + WAIT_MAX) => {
                let message = format!("other requests have taken the API's memory for {} s", WAIT_MAX.as_secs());
                let remedy = "try again, use another broker, or raise ottla.memory.bytes";
                Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message).remedy(remedy))
            }
        }
    }

    /// Opens a search that waits its turn before it fetches a batch and decompresses it in this process.
    pub(crate) async fn open_search(
        &self,
        session: &Session,
        leaders: Leaders,
        request: SearchRequest,
    ) -> Result<Search, ApiError> {
        let permits = if request.payload_bytes_max.is_none() { &self.large_batches } else { &self.page_fetches };
        Ok(Box::pin(Search::open(session, leaders, request)).await?.with_fetch_permits(permits.clone()))
    }
}

impl Work {
    /// Returns all memory but that of the result, which is kept until the socket has taken it.
    pub fn kept_for(mut self, mut result: Vec<u8>) -> Bytes {
        result.shrink_to_fit();
        let kept = self.0.split(result.len().div_ceil(KIB).min(self.0.num_permits()));
        holding(result, kept)
    }
}

/// Returns bytes that keep a guard, such as a permit, for as long as they exist.
pub(crate) fn holding(bytes: Vec<u8>, guard: impl Send + 'static) -> Bytes {
    struct Held<G> {
        bytes: Vec<u8>,
        _guard: G,
    }

    impl<G> AsRef<[u8]> for Held<G> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    Bytes::from_owner(Held { bytes, _guard: guard })
}
