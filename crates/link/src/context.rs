//! What all parts of a broker's links share: the broker, the metadata that it has applied, and the way to other nodes.
//!
//! An error in this crate is text for the operator, unless its caller tells it apart. It completes a sentence that ends
//! in "because".
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use broker_services::Broker;
use broker_services::channels::broker_channel::Purpose;
use broker_services::channels::controller_channel;
use connections::describe_error;
use connections::queries::{self, QueryFailure};
use env::Instant;
use env::sync::Mutex;
use metadata::{Image, TRANSACTION_STATE_TOPIC, Update};
use private_api::Query;
use private_api::admin_messages::{Operation, Response};
use private_api::links::{LinkChange, LinkUpdate, RESERVED_PREFIX};
use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch};
use tokio::sync::Notify;

/// The most JSON in one request to another node, unless a single item is larger.
pub(crate) const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The most updates in one request, which the controller decides without a break.
const UPDATES_MAX: usize = 200;

pub struct LinkConfig {
    /// `ottla.link.config.dir`
    pub directory: Option<PathBuf>,
    /// `ottla.registry.topic`
    pub registry_topic: String,
    /// Whether `ottla.registry.listener` is set.
    pub serves_registry: bool,
    /// The memory for the responses of all sources together.
    pub fetch_bytes_max: usize,
}

pub(crate) struct Context {
    pub broker: Arc<Broker>,
    pub config: LinkConfig,
    /// How many fetchers share `fetch_bytes_max`.
    pub fetchers: AtomicUsize,
    /// The broker's replicas and coordinators have applied this image.
    image: Mutex<Arc<Image>>,
    revision: AtomicU64,
    changed: Notify,
}

impl Context {
    pub fn new(broker: Arc<Broker>, config: LinkConfig) -> Self {
        let image = Mutex::new(broker.image());
        Self {
            broker,
            config,
            fetchers: AtomicUsize::new(0),
            image,
            revision: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    pub fn apply(&self, update: &Update) {
        *self.image.lock() = update.image.clone();
        if !update.delta.is_empty() {
            self.revision.fetch_add(1, Ordering::Release);
            self.changed.notify_waiters();
        }
    }

    pub fn image(&self) -> Arc<Image> {
        self.image.lock().clone()
    }

    /// Counts the changes of the metadata. An image that is read afterwards has all of them.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    pub fn now(&self) -> Instant {
        self.broker.env.clock.now()
    }

    pub fn wall_ms(&self) -> i64 {
        self.broker.env.clock.wall_ms()
    }

    pub async fn sleep(&self, duration: Duration) {
        self.broker.env.clock.sleep_until(self.now() + duration).await;
    }

    /// Waits for a notification, but no longer than `timeout`.
    pub async fn sleep_unless(&self, notified: impl Future<Output = ()>, timeout: Duration) {
        tokio::select! { biased;
            () = notified => {}
            () = self.sleep(timeout) => {}
        }
    }

    pub async fn until_changed(&self, seen_revision: u64, timeout: Duration) {
        let mut changed = pin!(self.changed.notified());
        changed.as_mut().enable();
        if self.revision() == seen_revision {
            self.sleep_unless(changed, timeout).await;
        }
    }

    /// Returns whether the metadata has met the condition in time.
    pub async fn until(&self, is_met: impl Fn(&Image) -> bool, timeout: Duration) -> bool {
        let deadline = self.now() + timeout;
        loop {
            let revision = self.revision();
            if is_met(&self.image()) {
                return true;
            }
            if self.now() >= deadline {
                return false;
            }
            self.until_changed(revision, deadline.since(self.now())).await;
        }
    }

    /// A link's coordinator is that of its transactional id.
    pub fn coordinator_of(&self, image: &Image, link: &str) -> Option<(BrokerId, LeaderEpoch)> {
        let index = self.broker.transactions.partition_of(&reserved_id(link))?;
        let partition = image.topics.by_name(TRANSACTION_STATE_TOPIC)?.partitions.find(index)?;
        Some((partition.leader?, partition.leader_epoch))
    }

    /// Sends a query to a broker of this cluster, which may be this one.
    pub async fn ask<Q: Query>(&self, broker: BrokerId, purpose: Purpose, query: &Q) -> Result<Q::Result, String> {
        let request = queries::request(query).map_err(|failure| failure.message)?;
        let channel = &self.broker.latest_offsets.broker_channel;
        let response = channel.call(broker, purpose, &request, 0..=2).await.map_err(|error| error.to_string())?;
        queries::result::<Q>(broker.0, response).map_err(|failure| without_code(&failure).to_owned())
    }

    /// Has the controller apply a coordinator's updates. Returns for each why it was refused, if it was.
    pub async fn update(
        &self,
        link: &str,
        version: i64,
        updates: Vec<LinkUpdate>,
    ) -> Result<Vec<Option<String>>, String> {
        let size_of = |update: &LinkUpdate| {
            let json_bytes = serde_json::to_vec(update).map_or(0, |json| json.len());
            json_bytes.max(REQUEST_BYTES_MAX / UPDATES_MAX)
        };

        let mut refusals = Vec::new();
        for updates in into_requests(updates, size_of) {
            let change = Box::new(LinkChange::Update { version, updates });
            let warnings = self.ask_controller(Operation::Link { name: link.to_owned(), change }).await?;
            refusals.extend(warnings.into_iter().map(|warning| Some(warning).filter(|text| !text.is_empty())));
        }
        Ok(refusals)
    }

    pub async fn ask_controller(&self, operation: Operation) -> Result<Vec<String>, String> {
        let outcome = self.broker.controller_channel.run(controller_channel::Purpose::Links, operation).await;
        let (code, response) = outcome.map_err(|error| format!("the active controller does not respond: {error}"))?;
        check_code("the active controller", code)?;

        match response {
            Some(Response::Accepted(preview)) => Ok(preview.warnings),
            Some(Response::Refused { reasons, .. }) => Err(format!("the controller refuses: {}", reasons.join(" "))),
            _ => Err("the active controller runs a release without links".to_owned()),
        }
    }
}

/// The transactional id of a link, and the group that stores its recovery point.
pub(crate) fn reserved_id(link: &str) -> String {
    format!("{RESERVED_PREFIX}{link}")
}

/// Every failed query of a link has the same code, which tells the operator nothing.
pub(crate) fn without_code(failure: &QueryFailure) -> &str {
    let code = ErrorCode::BrokerNotAvailable;
    failure.message.strip_suffix(&format!(" ({}, {})", code.name(), code.code())).unwrap_or(&failure.message)
}

pub(crate) fn check_code(subject: &str, code: i16) -> Result<(), String> {
    if code == ErrorCode::None.code() { Ok(()) } else { Err(describe_error(subject, code, None)) }
}

/// Divides items among requests of at most [`REQUEST_BYTES_MAX`], in their order.
pub(crate) fn into_requests<T>(items: Vec<T>, size_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut requests: Vec<Vec<T>> = Vec::new();
    let mut last_bytes = 0;
    for item in items {
        let size_bytes = size_of(&item);
        match requests.last_mut().filter(|_| last_bytes + size_bytes <= REQUEST_BYTES_MAX) {
            Some(last) => last.push(item),
            None => {
                requests.push(vec![item]);
                last_bytes = 0;
            }
        }
        last_bytes += size_bytes;
    }
    requests
}

/// Names the first few items, and counts the others.
pub(crate) fn some_of<T: std::fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    const NAMED_MAX: usize = 5;
    let mut items = items.into_iter();
    let named: Vec<String> = items.by_ref().take(NAMED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_keep_the_order_and_a_large_item_goes_alone() {
        let sizes = vec![100 << 10, 100 << 10, 100 << 10, 1 << 20, 1, 2];
        let expected = [vec![100 << 10, 100 << 10], vec![100 << 10], vec![1 << 20], vec![1, 2]];
        assert_eq!(into_requests(sizes, |size| *size), expected);
    }
}
