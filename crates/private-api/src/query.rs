//! How a query travels: as JSON in a private tagged field of DescribeCluster. The response has a field with the same tag
//! and a `Result` of the query's result or a [`QueryError`]. A broker of Kafka or of an older release skips the field,
//! and its response has none. Nodes of different releases exchange these types, so new fields need a default.
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The longest JSON of a request.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;

pub trait Query: Serialize + DeserializeOwned {
    /// The name by which a broker finds the handler. It never changes.
    const NAME: &'static str;
    type Result: Serialize + DeserializeOwned;
}

#[derive(Deserialize, Serialize)]
pub struct Request {
    pub query: String,
    pub arguments: Box<RawValue>,
}

impl Request {
    pub fn of<Q: Query>(query: &Q) -> serde_json::Result<Request> {
        Ok(Request { query: Q::NAME.to_owned(), arguments: serde_json::value::to_raw_value(query)? })
    }
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct QueryError {
    /// One of Kafka's error codes.
    pub code: i16,
    /// It is empty if the code says all.
    pub message: String,
}
