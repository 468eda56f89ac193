//! The interface of an object store, such as S3. One call is one attempt: retries and deadlines are the caller's, who
//! cancels a request by dropping its future. A write that was cancelled may still take effect.
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::aws::{AwsIdentity, AwsIdentitySettings};
use crate::tls::Secret;
use crate::{BoxFuture, Env};

/// Opens stores by their URL. The binary provides those of the clouds, and the simulator a faulty one.
pub trait ObjectStores: Send + Sync {
    /// Sends no request. The error says which setting is wrong, and has no secret in it.
    fn open(&self, env: &Env, settings: &StoreSettings) -> Result<Arc<dyn Objects>, String>;
    /// Finds credentials of AWS as for a store in S3. This reads files, and sends no request.
    fn aws_identity(&self, _env: &Env, _settings: AwsIdentitySettings) -> Result<Arc<dyn AwsIdentity>, String> {
        Err(crate::aws::NOT_LINKED.to_owned())
    }
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StoreSettings {
    /// The scheme, the bucket and an optional prefix, such as `s3://logs/production`.
    pub url: String,
    pub options: BTreeMap<String, Secret>,
    /// Whether credentials may be requested from the cloud's instance metadata address.
    pub allows_instance_credentials: bool,
}

/// Keys are relative to the prefix of the store's URL, and have `/` between their parts.
pub trait Objects: Send + Sync {
    /// Reads an object, or the part of `range` that it has, which may be empty.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BoxFuture<Result<Object, ObjectError>>;
    /// Writes the concatenation of `body` atomically and durably.
    fn put(&self, key: &str, body: Vec<Bytes>, condition: Condition) -> BoxFuture<Result<Version, ObjectError>>;
    /// Lists one page of the objects below the directory `prefix`, at any depth, in the order of their keys.
    fn list(&self, prefix: &str, page: Option<String>) -> BoxFuture<Result<Listing, ObjectError>>;
    /// Like `list`, but a store may list a subdirectory as one key that ends with `/`, in place of all objects in it.
    /// The keys of a page are in no particular order.
    fn list_shallow(&self, prefix: &str, page: Option<String>) -> BoxFuture<Result<Listing, ObjectError>> {
        self.list(prefix, page)
    }
    /// Deleting a missing object succeeds.
    fn delete(&self, key: &str) -> BoxFuture<Result<(), ObjectError>>;
    /// Sends no request.
    fn state(&self) -> StoreState {
        StoreState::default()
    }
    /// Signs a request to another service of AWS with the store's current credentials, which it may have to renew first.
    fn sign(&self, _request: AwsRequest) -> BoxFuture<Result<SignedRequest, String>> {
        Box::pin(async { Err(NO_AWS_CREDENTIALS.to_owned()) })
    }
}

pub const NO_AWS_CREDENTIALS: &str = "Only an object store whose URL begins with s3:// has credentials for SigV4.";

/// An HTTP request that needs a signature by AWS Signature Version 4.
pub struct AwsRequest {
    /// The service's signing name, such as `glue`.
    pub service: String,
    /// `None` stands for the store's region.
    pub region: Option<String>,
    pub method: &'static str,
    pub url: String,
    pub headers: Vec<(String, Secret)>,
    pub body: String,
}

#[derive(Debug)]
pub struct SignedRequest {
    /// The spelling of the URL that the signature covers.
    pub url: String,
    /// The request's own headers, and those of the signature.
    pub headers: Vec<(String, Secret)>,
}

/// What the client of a store has noticed so far. Requests may succeed whatever this says.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct StoreState {
    /// Whether the bucket is known to keep the objects that are deleted or replaced.
    pub is_versioned: bool,
    pub advice: Option<String>,
    /// Why the changed files of credentials or CAs cannot be used.
    pub problem: Option<String>,
}

/// Refuses a key that some store would read as another one, or that leads out of the store's prefix.
pub fn check_key(key: &str) -> Result<(), ObjectError> {
    if key.split('/').any(|part| matches!(part, "" | "." | "..")) || key.contains(|char: char| char.is_ascii_control())
    {
        let rule = "No part of a key may be empty, `.` or `..`, or have a control character.";
        return Err(ObjectError::Refused(format!("The key {key:?} is not valid. {rule}")));
    }
    Ok(())
}

#[derive(Clone, Debug)]
pub struct Object {
    pub bytes: Bytes,
    /// Only the version from a read of the whole object is fit for a condition.
    pub version: Version,
    /// When the object was written, by the store's clock.
    pub modified_ms: i64,
}

/// An ETag or generation, which only its store understands.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Version(pub String);

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Condition {
    Always,
    IfAbsent,
    /// Some stores create a missing object instead of refusing the write.
    IfVersion(Version),
}

#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub objects: Vec<ListedObject>,
    /// The token of the next page. A page may be empty and still have one.
    pub next: Option<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ListedObject {
    pub key: String,
    pub size_bytes: u64,
    pub modified_ms: i64,
}

/// Each text is a sentence for an operator, and has no secret in it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ObjectError {
    /// The bucket exists, and has no such object.
    NotFound,
    ConditionFailed,
    Throttled(String),
    /// The request had no effect, and a retry will not help: the credentials are wrong, or the bucket is missing.
    Refused(String),
    /// There was no usable response. A write may have taken effect, or may do so later.
    OutcomeUnknown(String),
}

impl fmt::Display for ObjectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFound => "The object does not exist.",
            Self::ConditionFailed => "Another writer has changed the object.",
            Self::Throttled(response) => return write!(f, "The object store is throttling requests. {response}"),
            Self::Refused(reason) | Self::OutcomeUnknown(reason) => reason,
        })
    }
}

impl std::error::Error for ObjectError {}

/// In the text of an error, this precedes the id that the store has given to the request.
pub const REQUEST_ID_START: &str = " (request id ";

/// Whether two messages that end with a store's error tell of the same failure, perhaps of different requests.
pub fn is_same_failure(one: &str, other: &str) -> bool {
    one.split(REQUEST_ID_START).next() == other.split(REQUEST_ID_START).next()
}
