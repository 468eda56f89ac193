//! The catalog that needs nothing but the bucket. Metadata files are immutable, and each table has one pointer object,
//! which names the current file and changes only by a conditional write.
use bytes::Bytes;
use env::objects::{ObjectError, Version};
use env::sync::Mutex;
use iceberg_format::{Commit, CommitError, TableMetadata, TableSchema};
use serde_json::Value;

use super::{Catalog, CatalogError, CatalogFuture, LoadedTable};
use crate::warehouse::{Content, Warehouse, catalog_key, file_name, is_own_file, split_name, table_directory};

const ATTEMPTS_MAX: usize = 5;
/// The pointer has no checksum, so a table counts as dropped only once so many reads have named the same missing file.
const DANGLING_READS_MIN: usize = 3;
const CACHED_BYTES_MAX: usize = 1 << 20;
const POINTER: &str = "pointer";
const SUFFIX: &str = ".metadata.json";

pub struct EmbeddedCatalog {
    warehouse: Warehouse,
    /// The metadata file that was last read or written. A writer loads its table twice before a commit and once after
    /// it, and parsing hundreds of snapshots each time would be most of the cost of that commit.
    cached: Mutex<Option<(Bytes, TableMetadata)>>,
}

impl EmbeddedCatalog {
    pub fn new(warehouse: Warehouse) -> EmbeddedCatalog {
        EmbeddedCatalog { warehouse, cached: Mutex::default() }
    }

    fn parse(&self, url: &str, file: Bytes) -> Result<TableMetadata, String> {
        let cached = self.cached.lock().clone();
        if let Some((_, metadata)) = cached.filter(|(cached, _)| *cached == file) {
            return Ok(metadata);
        }
        let json = serde_json::from_slice(&file).map_err(|error| format!("{url} is not valid JSON: {error}."))?;
        TableMetadata::from_json(json).inspect(|metadata| self.remember(file, metadata))
    }

    fn remember(&self, file: Bytes, metadata: &TableMetadata) {
        let entry = (file.len() <= CACHED_BYTES_MAX).then(|| (file, metadata.clone()));
        // The earlier entry is freed after the lock is released.
        let _earlier = std::mem::replace(&mut *self.cached.lock(), entry);
    }

    /// Returns the table, and the pointer's version. A user drops a table by deleting its directory, and that leaves a
    /// pointer to a missing file.
    async fn read(&self, name: &str) -> Result<(Option<LoadedTable>, Option<Version>), String> {
        let (key, mut dangling) = (catalog_key(name, POINTER), Vec::<String>::new());
        for _ in 0..=ATTEMPTS_MAX {
            let Some(pointer) = self.warehouse.object(&key).await? else { return Ok((None, None)) };
            let Some(file) = str::from_utf8(&pointer.bytes).ok().filter(|file| file.ends_with(SUFFIX)) else {
                continue;
            };
            let version = Some(pointer.version.clone());
            if dangling.iter().filter(|earlier| *earlier == file).count() + 1 >= DANGLING_READS_MIN {
                return Ok((None, version));
            }
            let metadata_location = self.warehouse.url_of(&format!("{}/metadata/{file}", table_directory(name)));
            match self.warehouse.read(&metadata_location).await? {
                // Later commits may have deleted the file since the pointer was read.
                Content::Missing => dangling.push(file.to_owned()),
                content => {
                    let bytes = content.into_bytes(&metadata_location)?;
                    let (size_bytes, metadata) = (bytes.len(), self.parse(&metadata_location, bytes)?);
                    let table = LoadedTable { metadata, metadata_location, size_bytes, version: version.clone() };
                    return Ok((Some(table), version));
                }
            }
        }
        Err(format!(
            "{} does not name a metadata file. Write the newest one's name into it.",
            self.warehouse.url_of(&key)
        ))
    }

    async fn write(
        &self,
        name: &str,
        metadata: &TableMetadata,
        number: u64,
        expected: Option<&Version>,
    ) -> Result<(), CatalogError> {
        let prefix = format!("{}/metadata/{number:010}-", table_directory(name));
        let file = Bytes::from(metadata.json().to_string());
        let url = self.warehouse.write(&prefix, metadata.uuid(), SUFFIX, vec![file.clone()]).await?;
        self.remember(file, metadata);
        self.warehouse.swap(&catalog_key(name, POINTER), file_name(&url), expected).await.map_err(catalog_error)
    }
}

impl Catalog for EmbeddedCatalog {
    fn load<'a>(&'a self, name: &'a str) -> CatalogFuture<'a, Option<LoadedTable>> {
        Box::pin(async move { Ok(if split_name(name).is_some() { self.read(name).await?.0 } else { None }) })
    }

    fn create<'a>(&'a self, name: &'a str, schema: &'a TableSchema, properties: &'a Value) -> CatalogFuture<'a, ()> {
        Box::pin(async move {
            split_name(name).ok_or_else(|| format!("{name} is not a valid name of a table."))?;
            let (None, version) = self.read(name).await? else { return Err(CatalogError::Conflict) };
            let hex = self.warehouse.random_hex();
            let uuid = format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]);
            let location = self.warehouse.url_of(&table_directory(name));
            let metadata = TableMetadata::new(&uuid, &location, schema, properties, self.warehouse.store_time_ms()?);
            self.write(name, &metadata, 0, version.as_ref()).await
        })
    }

    fn commit<'a>(&'a self, name: &'a str, base: &'a LoadedTable, commit: &'a Commit) -> CatalogFuture<'a, ()> {
        Box::pin(async move {
            let next = match commit.apply(&base.metadata, &base.metadata_location, self.warehouse.store_time_ms()?) {
                Ok(next) => next,
                Err(CommitError::Invalid(reason)) => return Err(CatalogError::Failed(reason)),
                Err(CommitError::RequirementFailed) => return Err(CatalogError::Conflict),
            };
            let number = number_of(file_name(&base.metadata_location)).saturating_add(1);
            self.write(name, &next, number, base.version.as_ref()).await?;
            let kept = next.earlier_files();
            for url in base.metadata.earlier_files().into_iter().take_while(|url| !kept.contains(url)) {
                // The sweep deletes what is left here.
                let _ = self.warehouse.delete(url).await;
            }
            Ok(())
        })
    }

    fn write_version_hint<'a>(&'a self, table: &'a LoadedTable) -> CatalogFuture<'a, ()> {
        Box::pin(async move {
            let key = format!("{}/metadata/version-hint.text", self.warehouse.key_of(table.metadata.location())?);
            let own = file_name(&table.metadata_location).trim_end_matches(SUFFIX);
            let mut failure = CatalogError::Conflict;
            for _ in 0..ATTEMPTS_MAX {
                let hint = self.warehouse.object(&key).await?;
                let text = hint.as_ref().and_then(|hint| str::from_utf8(&hint.bytes).ok()).unwrap_or_default();
                if text == own || is_own_file(text, table.metadata.uuid()) && number_of(text) > number_of(own) {
                    return Ok(());
                }
                // The condition keeps a slow writer from taking the hint back.
                match self.warehouse.swap(&key, own, hint.as_ref().map(|hint| &hint.version)).await {
                    Ok(()) => return Ok(()),
                    Err(error) => failure = catalog_error(error),
                }
            }
            Err(failure)
        })
    }

    fn is_embedded(&self) -> bool {
        true
    }
}

/// How many commits came before the metadata file with this name.
fn number_of(file: &str) -> u64 {
    file.split('-').next().and_then(|number| number.parse().ok()).unwrap_or(0)
}

fn catalog_error(error: ObjectError) -> CatalogError {
    match error {
        ObjectError::ConditionFailed | ObjectError::NotFound => CatalogError::Conflict,
        ObjectError::OutcomeUnknown(reason) => CatalogError::OutcomeUnknown(reason),
        ObjectError::Refused(_) | ObjectError::Throttled(_) => CatalogError::Failed(error.to_string()),
    }
}
