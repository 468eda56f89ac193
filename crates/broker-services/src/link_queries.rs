//! How request handlers, health and metrics reach the cluster links of their broker. The crate `link`, which is a higher
//! layer, implements this.
use env::Instant;
use private_api::health::Notice;
use private_api::links::LinkStatus;
use private_api::{QueryError, Request};
use record::{ProducerId, TopicPartition};

use crate::future_combinators::BoxedFuture;

pub trait LinkQueries: Send + Sync {
    /// Responds with the JSON of the result to a query of [`private_api::links`], which the handler has authorized.
    fn respond<'a>(
        &'a self,
        request: &'a Request,
        caller: &'a dyn Visibility,
    ) -> BoxedFuture<'a, Result<Vec<u8>, QueryError>>;

    /// Whether this broker has the file of a link, whose other cluster may be a standby of this one.
    fn has_link_file(&self) -> BoxedFuture<'_, bool>;

    /// Whether a link may still bring schemas. Fails while the mirror of the registry's topic is incomplete or wrong.
    fn may_bring_schemas(&self) -> Result<bool, String>;

    /// Waits for some seconds until the registry's topic has all that the sources had at this time.
    fn await_schemas(&self, since: Instant) -> BoxedFuture<'_, Result<(), String>>;

    /// Lets health name a client whose batch was refused as if another producer had its id.
    fn note_shared_producer_id(&self, partition: &TopicPartition, client: String);

    /// Lets health name a client that has written with a producer id which a link's source may use too.
    fn note_watched_producer_id(&self, id: ProducerId, topic: &str, client: &dyn Fn() -> String);

    fn notices(&self) -> Vec<Notice>;

    /// The links that this broker coordinates.
    fn coordinated(&self) -> Vec<LinkStatus>;

    /// How many bytes of batches this broker has mirrored, for each link.
    fn mirrored_bytes(&self) -> Vec<(String, u64)>;
}

/// What the sender of a query may describe.
pub trait Visibility: Sync {
    fn has_topic(&self, name: &str) -> bool;
    fn has_group(&self, id: &str) -> bool;
}
