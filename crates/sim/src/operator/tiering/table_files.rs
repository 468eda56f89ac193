//! Reads a table of the embedded catalog directly from the simulated store, so that it sees one moment of it. Each
//! error names a file that is missing or invalid.
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use iceberg_format::{Manifest, Snapshot, TableMetadata};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use tier::simulated_store::SimulatedStore;

use super::log_model::digest;

const STORE_URL: &str = "s3://bucket/";

pub struct TableFiles {
    store: SimulatedStore,
    topic: &'static str,
    /// Files are immutable, so each manifest and each data file is decoded once.
    data_files: BTreeMap<String, Vec<String>>,
    rows: BTreeMap<String, Vec<Row>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Row {
    pub partition: i32,
    pub offset: i64,
    /// The record's id and its transaction come from its headers.
    pub id: u64,
    pub transaction: Option<u64>,
    pub key: u64,
    pub value_digest: Option<u64>,
    /// The record's id as it was decoded from the value.
    pub decoded_id: Option<u64>,
    pub has_error: bool,
}

impl TableFiles {
    pub fn new(store: &SimulatedStore, topic: &'static str) -> Self {
        Self { store: store.clone(), topic, data_files: BTreeMap::new(), rows: BTreeMap::new() }
    }

    fn directory(&self) -> String {
        format!("{STORE_URL}tables/kafka/{}/", self.topic)
    }

    fn file(&self, url: &str) -> Result<Bytes, String> {
        url.strip_prefix(STORE_URL).and_then(|key| self.store.object(key)).ok_or_else(|| format!("{url} is missing"))
    }

    /// The URL of the current metadata file, once the table exists.
    pub fn metadata_url(&self) -> Option<String> {
        let name = self.store.object(&format!("tables/ottla-catalog/kafka/{}/pointer", self.topic))?;
        Some(format!("{}metadata/{}", self.directory(), name.escape_ascii()))
    }

    pub fn metadata(&self, url: &str) -> Result<TableMetadata, String> {
        TableMetadata::from_json(serde_json::from_slice(&self.file(url)?).map_err(|error| format!("{url}: {error}"))?)
    }

    /// Returns the URLs of a snapshot's manifests, whose data files are then known.
    fn manifests(&mut self, Snapshot { manifest_list: list, .. }: &Snapshot) -> Result<Vec<String>, String> {
        let manifests = Manifest::read_list(&self.file(list)?).ok_or_else(|| format!("{list} is invalid"))?;
        for manifest in &manifests {
            let (url, file) = (&manifest.path, self.file(&manifest.path)?);
            if !self.data_files.contains_key(url) {
                let entries = manifest.read_live_entries(&file).ok_or_else(|| format!("{url} is invalid"))?;
                self.data_files.insert(url.clone(), entries.into_iter().map(|entry| entry.path).collect());
            }
        }
        Ok(manifests.into_iter().map(|manifest| manifest.path).collect())
    }

    pub fn rows(&mut self, table: &TableMetadata) -> Result<Vec<Row>, String> {
        let (Some(snapshot), mut rows) = (table.current_snapshot(), Vec::new()) else { return Ok(Vec::new()) };
        for manifest in self.manifests(snapshot)? {
            for url in &self.data_files[&manifest] {
                let file = self.file(url)?;
                if !self.rows.contains_key(url) {
                    self.rows.insert(url.clone(), read_rows(file).map_err(|error| format!("{url}: {error}"))?);
                }
                rows.extend_from_slice(&self.rows[url]);
            }
        }
        Ok(rows)
    }

    /// Checks that all files of all snapshots exist, and returns the other files in the table's directory.
    pub fn orphans(&mut self) -> Result<Vec<String>, String> {
        let (url, directory) = (self.metadata_url().ok_or("the table has no pointer")?, self.directory());
        let (table, mut reached) = (self.metadata(&url)?, BTreeSet::new());
        for snapshot in table.snapshots().values() {
            reached.insert(snapshot.manifest_list.clone());
            for manifest in self.manifests(snapshot)? {
                if reached.insert(manifest.clone()) {
                    reached.extend(self.data_files[&manifest].iter().cloned());
                }
            }
        }
        reached.iter().try_for_each(|url| self.file(url).map(drop))?;
        reached.extend(table.earlier_files().into_iter().map(str::to_owned));
        reached.extend([url, format!("{directory}metadata/version-hint.text")]);
        let urls = self.store.keys().into_iter().map(|key| format!("{STORE_URL}{key}"));
        Ok(urls.filter(|url| url.starts_with(&directory) && !reached.contains(url)).collect())
    }
}

fn read_rows(file: Bytes) -> parquet::errors::Result<Vec<Row>> {
    let number = |cell: &Field| match cell {
        Field::Bytes(bytes) => bytes.data().try_into().ok().map(u64::from_be_bytes),
        _ => None,
    };
    let (reader, mut rows) = (SerializedFileReader::new(file)?, Vec::new());
    for cells in reader.get_row_iter(None)? {
        let (cells, mut row) = (cells?, Row::default());
        for (name, cell) in cells.get_column_iter() {
            match (name.as_str(), cell) {
                ("id", Field::Long(id)) => row.decoded_id = Some(*id as u64),
                ("kafka_error", Field::Str(_)) => row.has_error = true,
                ("kafka_headers", Field::ListInternal(headers)) => {
                    let value = |index: usize| match headers.elements().get(index)? {
                        Field::Group(header) => number(header.get_column_iter().nth(1)?.1),
                        _ => None,
                    };
                    (row.id, row.transaction) = (value(0).unwrap_or_default(), value(1));
                }
                ("kafka_key", _) => row.key = number(cell).unwrap_or(u64::MAX),
                ("kafka_offset", Field::Long(offset)) => row.offset = *offset,
                ("kafka_partition", Field::Int(partition)) => row.partition = *partition,
                ("kafka_value", Field::Bytes(value)) => row.value_digest = Some(digest(value.data())),
                _ => {}
            }
        }
        rows.push(row);
    }
    Ok(rows)
}
