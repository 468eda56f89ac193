//! Implements `Objects` with a client of the library.
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::objects::{Condition, ListedObject, Listing, Object, ObjectError, Version, check_key};
use env::{BoxFuture, Objects};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt, PutMode, UpdateVersion};

use crate::builder::Client;
use crate::options::{Cloud, Options};
use crate::transport::RangeNotSatisfiable;

pub struct CloudStore(Arc<Inner>);

struct Inner {
    client: Box<dyn Client>,
    options: Options,
}

impl CloudStore {
    pub fn new(client: Box<dyn Client>, options: Options) -> Self {
        Self(Arc::new(Inner { client, options }))
    }

    fn list_page(&self, prefix: &str, options: PaginatedListOptions) -> BoxFuture<Result<Listing, ObjectError>> {
        let (store, directory) = (self.0.clone(), prefix.trim_end_matches('/').to_owned());
        Box::pin(async move {
            let root = &store.options.prefix;
            let prefix = if directory.is_empty() { root.clone() } else { format!("{}/", store.path(&directory)?) };
            let page = store.client.list_paginated(Some(prefix.as_str()).filter(|prefix| !prefix.is_empty()), options);
            let page = page.await.map_err(|error| unexpected(store.error(&error)))?;
            let mut objects = Vec::new();
            // The marker with which some tools create the directory itself is no object below it.
            for object in page.result.objects.iter().filter(|object| object.location.as_ref().starts_with(&prefix)) {
                let key = object.location.as_ref()[root.len()..].to_owned();
                let modified_ms = object.last_modified.timestamp_millis();
                objects.push(ListedObject { key, size_bytes: object.size, modified_ms });
            }
            for directory in page.result.common_prefixes.iter().filter(|it| it.as_ref().starts_with(&prefix)) {
                let key = format!("{}/", &directory.as_ref()[root.len()..]);
                objects.push(ListedObject { key, size_bytes: 0, modified_ms: 0 });
            }
            Ok(Listing { objects, next: page.page_token.filter(|token| !token.is_empty()) })
        })
    }
}

impl Objects for CloudStore {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> BoxFuture<Result<Object, ObjectError>> {
        let (store, path) = (self.0.clone(), self.0.path(key));
        Box::pin(async move {
            // HTTP has no empty range, but the caller still learns whether the object exists.
            let is_empty = range.as_ref().is_some_and(Range::is_empty);
            let range = range.map(|range| if is_empty { 0..1 } else { range.start..range.end.min(i64::MAX as u64) });
            let options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
            let result = match store.client.get_opts(&path?, options).await {
                Err(error) if cause::<RangeNotSatisfiable>(&error).is_some() => {
                    return Ok(Object { bytes: Bytes::new(), version: Version(String::new()), modified_ms: 0 });
                }
                result => result.map_err(|error| store.error(&error))?,
            };
            let version = store.version(result.meta.e_tag.clone(), result.meta.version.clone())?;
            let modified_ms = result.meta.last_modified.timestamp_millis();
            let bytes = result.bytes().await.map_err(|error| store.error(&error))?;
            Ok(Object { bytes: if is_empty { Bytes::new() } else { bytes }, version, modified_ms })
        })
    }

    fn put(&self, key: &str, body: Vec<Bytes>, condition: Condition) -> BoxFuture<Result<Version, ObjectError>> {
        let (store, path) = (self.0.clone(), self.0.path(key));
        Box::pin(async move {
            let is_conditional = condition != Condition::Always;
            let mode = match condition {
                Condition::Always => PutMode::Overwrite,
                Condition::IfAbsent => PutMode::Create,
                // A store would ignore an empty condition.
                Condition::IfVersion(Version(tag)) if tag.is_empty() => return Err(ObjectError::ConditionFailed),
                Condition::IfVersion(Version(tag)) => {
                    PutMode::Update(UpdateVersion { e_tag: Some(tag.clone()), version: Some(tag) })
                }
            };
            let body = body.into_iter().filter(|part| !part.is_empty()).collect();
            match store.client.put_opts(&path?, body, mode.into()).await.map_err(|error| store.error(&error)) {
                Ok(written) => store.version(written.e_tag, written.version),
                Err(ObjectError::ConditionFailed | ObjectError::NotFound) if is_conditional => {
                    Err(ObjectError::ConditionFailed)
                }
                Err(error) => Err(unexpected(error)),
            }
        })
    }

    fn list(&self, prefix: &str, page_token: Option<String>) -> BoxFuture<Result<Listing, ObjectError>> {
        self.list_page(prefix, PaginatedListOptions { page_token, ..Default::default() })
    }

    fn list_shallow(&self, prefix: &str, page_token: Option<String>) -> BoxFuture<Result<Listing, ObjectError>> {
        self.list_page(prefix, PaginatedListOptions { page_token, delimiter: Some("/".into()), ..Default::default() })
    }

    fn delete(&self, key: &str) -> BoxFuture<Result<(), ObjectError>> {
        let (store, path) = (self.0.clone(), self.0.path(key));
        Box::pin(async move {
            match store.client.delete(&path?).await.map_err(|error| store.error(&error)) {
                Ok(()) | Err(ObjectError::NotFound) => Ok(()),
                Err(error) => Err(unexpected(error)),
            }
        })
    }
}

impl Inner {
    fn path(&self, key: &str) -> Result<Path, ObjectError> {
        check_key(key)?;
        let path = Path::parse(format!("{}{key}", self.options.prefix));
        path.map_err(|error| ObjectError::Refused(format!("The key {key:?} is not valid: {error}.")))
    }

    /// Google's conditions take an object's generation, and those of the others its ETag.
    fn version(&self, e_tag: Option<String>, generation: Option<String>) -> Result<Version, ObjectError> {
        let version = if self.options.cloud == Cloud::Google { generation } else { e_tag };
        let missing = "The object store's response has no version of the object. Check the store's endpoint.";
        version.map(Version).ok_or_else(|| ObjectError::OutcomeUnknown(missing.to_owned()))
    }

    fn error(&self, error: &object_store::Error) -> ObjectError {
        cause::<ObjectError>(error)
            .cloned()
            .unwrap_or_else(|| ObjectError::OutcomeUnknown(self.options.redacted(error)))
    }
}

fn cause<T: Error + 'static>(error: &object_store::Error) -> Option<&T> {
    std::iter::successors(error.source(), |&error| error.source()).find_map(|error| error.downcast_ref())
}

/// For a request that has no condition and needs no object, these two errors would mislead the caller.
fn unexpected(error: ObjectError) -> ObjectError {
    match error {
        ObjectError::ConditionFailed | ObjectError::NotFound => ObjectError::Refused(
            "The object store reported a missing object or a failed condition where neither can occur. Check the \
             store's endpoint, and that the object has no lease."
                .to_owned(),
        ),
        error => error,
    }
}
