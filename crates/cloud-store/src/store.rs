//! Implements `Objects` with a client of the library, and learns from the responses how the store differs from others.
use std::error::Error;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use env::objects::{
    AwsRequest, Condition, ListedObject, Listing, Object, ObjectError, SignedRequest, StoreState, Version, check_key,
};
use env::{BoxFuture, Objects};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt, PutMode, PutPayload, PutResult, UpdateVersion};

use crate::client::Client;
use crate::cloud::Cloud;
use crate::failure::Failure;
use crate::rotation::RotatingClient;
use crate::sigv4;
use crate::transport::RangeNotSatisfiable;

const VERSIONED: &str = "The bucket keeps versions, so neither retention nor `ottla tier purge` removes any bytes from it. \
    Give it a lifecycle rule that expires noncurrent versions and delete markers, and then set \
    ottla.tier.option.versions_expire=true.";

pub struct CloudStore {
    client: Arc<RotatingClient>,
    learned: Arc<Learned>,
}

#[derive(Default)]
struct Learned {
    /// Whether `If-Match` takes an ETag with its quotes. The first such write that succeeds decides it.
    takes_quoted_etags: OnceLock<bool>,
    is_versioned: OnceLock<bool>,
}

/// What one call of the store works with.
struct Call {
    client: Arc<Client>,
    learned: Arc<Learned>,
}

impl CloudStore {
    pub fn new(client: Arc<RotatingClient>) -> Self {
        Self { client, learned: Arc::default() }
    }

    fn call(&self) -> Call {
        Call { client: self.client.current(), learned: self.learned.clone() }
    }

    fn list_page(&self, prefix: &str, options: PaginatedListOptions) -> BoxFuture<Result<Listing, ObjectError>> {
        let call = self.call();
        let directory = prefix.trim_end_matches('/').to_owned();
        Box::pin(async move {
            let root = &call.client.options.prefix;
            let prefix = if directory.is_empty() { root.clone() } else { format!("{}/", call.path(&directory)?) };
            let page = call.client.library.list_paginated(Some(prefix.as_str()).filter(|it| !it.is_empty()), options);
            let page = page.await.map_err(|error| call.unconditional_error(&error))?;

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
        let call = self.call();
        let path = call.path(key);
        Box::pin(async move {
            // HTTP has no empty range, but the caller still learns whether the object exists.
            let is_empty = range.as_ref().is_some_and(Range::is_empty);
            let range = range.map(|range| if is_empty { 0..1 } else { range.start..range.end.min(i64::MAX as u64) });
            let options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
            let result = match call.client.library.get_opts(&path?, options).await {
                Err(error) if cause::<RangeNotSatisfiable>(&error).is_some() => {
                    return Ok(Object { bytes: Bytes::new(), version: Version(String::new()), modified_ms: 0 });
                }
                result => result.map_err(|error| call.error(&error))?,
            };

            let version = call.version(result.meta.e_tag.clone(), result.meta.version.clone())?;
            let modified_ms = result.meta.last_modified.timestamp_millis();
            let bytes = result.bytes().await.map_err(|error| call.error(&error))?;
            Ok(Object { bytes: if is_empty { Bytes::new() } else { bytes }, version, modified_ms })
        })
    }

    fn put(&self, key: &str, body: Vec<Bytes>, condition: Condition) -> BoxFuture<Result<Version, ObjectError>> {
        let call = self.call();
        let path = call.path(key);
        Box::pin(async move {
            let library = &call.client.library;
            let body = body.into_iter().filter(|part| !part.is_empty()).collect();
            let result = match &condition {
                Condition::Always => library.put_opts(&path?, body, PutMode::Overwrite.into()).await,
                Condition::IfAbsent => library.put_opts(&path?, body, PutMode::Create.into()).await,
                // A store would ignore an empty condition.
                Condition::IfVersion(Version(tag)) if unquoted(tag).is_empty() => {
                    return Err(ObjectError::ConditionFailed);
                }
                Condition::IfVersion(Version(tag)) => match call.client.options.cloud {
                    Cloud::Azure => call.replace(&path?, body, tag).await,
                    Cloud::Google => call.replace_in_google(&path?, body, tag).await,
                    Cloud::S3 => call.replace_in_s3(&path?, body, tag).await,
                },
            };

            match result {
                Ok(written) => call.version(written.e_tag, written.version),
                Err(error) if condition == Condition::Always => Err(call.unconditional_error(&error)),
                Err(error) => Err(match call.error(&error) {
                    ObjectError::NotFound => ObjectError::ConditionFailed,
                    error => error,
                }),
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
        let call = self.call();
        let path = call.path(key);
        Box::pin(async move {
            match call.client.library.delete(&path?).await {
                Err(error) if call.error(&error) != ObjectError::NotFound => Err(call.unconditional_error(&error)),
                _ => Ok(()),
            }
        })
    }

    fn state(&self) -> StoreState {
        let is_versioned = self.learned.is_versioned.get() == Some(&true);
        let may_grow = is_versioned && !self.client.current().options.versions_expire;
        StoreState { is_versioned, advice: may_grow.then(|| VERSIONED.to_owned()), problem: self.client.problem() }
    }

    fn sign(&self, request: AwsRequest) -> BoxFuture<Result<SignedRequest, String>> {
        let call = self.call();
        Box::pin(async move {
            let provider = sigv4::credential_provider(&call.client)?;
            let credential = provider.get_credential().await;
            let credential = credential.map_err(|error| call.unconditional_error(&error).to_string())?;
            sigv4::sign(&call.client.options, &credential, request)
        })
    }
}

impl Call {
    async fn replace(&self, path: &Path, body: PutPayload, tag: &str) -> object_store::Result<PutResult> {
        let expected = UpdateVersion { e_tag: Some(tag.to_owned()), version: Some(tag.to_owned()) };
        self.client.library.put_opts(path, body, PutMode::Update(expected).into()).await
    }

    /// Many releases of Ceph compare `If-Match` with the ETag without its quotes. Another store might ignore that
    /// malformed condition, so it is sent only to one that has refused the object's current ETag. The controller's
    /// probe takes this path too, and so tests the form that all nodes arrive at.
    async fn replace_in_s3(&self, path: &Path, body: PutPayload, tag: &str) -> object_store::Result<PutResult> {
        let takes_quotes = &self.learned.takes_quoted_etags;
        if let Some(&takes_quotes) = takes_quotes.get() {
            return self.replace(path, body, if takes_quotes { tag } else { unquoted(tag) }).await;
        }

        let refusal = match self.replace(path, body.clone(), tag).await {
            Err(error) if cause::<Failure>(&error).is_some_and(|failure| failure.status == 412) => error,
            // Some stores send an ETag without quotes in some responses, and a success with that shows nothing.
            result if tag == unquoted(tag) => return result,
            result => return result.inspect(|_| _ = takes_quotes.set(true)),
        };
        if self.client.library.get(path).await?.meta.e_tag.as_deref() != Some(tag) {
            return Err(refusal);
        }

        let written = self.replace(path, body, unquoted(tag)).await?;
        if takes_quotes.set(false).is_ok() {
            tracing::info!("The object store takes the ETag of a conditional write only without quotes.");
        }
        Ok(written)
    }

    /// Google's responses are the same with and without versioning, but only with it does a replaced generation remain.
    async fn replace_in_google(&self, path: &Path, body: PutPayload, tag: &str) -> object_store::Result<PutResult> {
        let written = self.replace(path, body, tag).await?;
        if self.learned.is_versioned.get().is_none() {
            let replaced = GetOptions { version: Some(tag.to_owned()), ..GetOptions::default() };
            match self.client.library.get_opts(path, replaced).await.map_err(|error| self.error(&error)) {
                Err(ObjectError::OutcomeUnknown(_) | ObjectError::Throttled(_)) => {}
                found => self.learn_versioning(found.is_ok()),
            }
        }
        Ok(written)
    }

    fn learn_versioning(&self, is_versioned: bool) {
        let options = &self.client.options;
        if self.learned.is_versioned.set(is_versioned).is_ok() && is_versioned && !options.versions_expire {
            tracing::warn!(bucket = options.bucket, "{VERSIONED}");
        }
    }

    fn path(&self, key: &str) -> Result<Path, ObjectError> {
        check_key(key)?;
        let path = Path::parse(format!("{}{key}", self.client.options.prefix));
        path.map_err(|error| ObjectError::Refused(format!("The key {key:?} is not valid: {error}.")))
    }

    /// Google's conditions take an object's generation, which is its `version_id`, and those of the others its ETag.
    fn version(&self, e_tag: Option<String>, version_id: Option<String>) -> Result<Version, ObjectError> {
        let is_google = self.client.options.cloud == Cloud::Google;
        if !is_google && version_id.as_deref().is_some_and(|id| !matches!(id, "" | "null")) {
            self.learn_versioning(true);
        }

        let version = if is_google { version_id } else { e_tag };
        let missing = "The object store's response has no version of the object. Check the store's endpoint.";
        version.map(Version).ok_or_else(|| ObjectError::OutcomeUnknown(missing.to_owned()))
    }

    fn error(&self, error: &object_store::Error) -> ObjectError {
        let own = cause::<Failure>(error).map(|failure| &failure.error).or_else(|| cause(error));
        own.cloned().unwrap_or_else(|| ObjectError::OutcomeUnknown(self.client.options.redacted(error)))
    }

    /// For a request that has no condition and needs no object, two of the errors would mislead the caller.
    fn unconditional_error(&self, error: &object_store::Error) -> ObjectError {
        match cause(error) {
            Some(Failure { error: ObjectError::ConditionFailed | ObjectError::NotFound, description, .. }) => {
                ObjectError::Refused(format!(
                    "{description} That does not fit the request. Check the store's endpoint."
                ))
            }
            _ => self.error(error),
        }
    }
}

fn unquoted(e_tag: &str) -> &str {
    e_tag.trim_matches('"')
}

pub fn cause<T: Error + 'static>(error: &object_store::Error) -> Option<&T> {
    std::iter::successors(error.source(), |&error| error.source()).find_map(|error| error.downcast_ref())
}
