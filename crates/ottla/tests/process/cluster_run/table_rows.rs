//! Reads a table as a query engine does, through the catalog and the files in the bucket, and compares it with its log.
use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;

use iceberg_format::{Manifest, TableMetadata};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use record::{Batches, Compression, Records};
use serde_json::Value;

use super::{ClusterRun, require};

/// The cells of each row by their column, and the rows by their partition and offset.
pub struct TableRows(BTreeMap<(i32, i64), BTreeMap<String, Field>>);

impl TableRows {
    /// Returns an error while the table has fewer than `rows_min` rows.
    pub async fn read(run: &ClusterRun, catalog: SocketAddr, topic: &str, rows_min: i64) -> Result<Self, String> {
        let request = format!("GET /iceberg/v1/namespaces/kafka/tables/{topic}");
        let mut response = run.http.call(catalog, &request, Value::Null).await?;
        let table = TableMetadata::from_json(response["metadata"].take()).unwrap();
        let snapshot = table.current_snapshot().ok_or_else(|| format!("the table of {topic} has no snapshot"))?;

        let path = |url: &str| run.root.join(url.strip_prefix("file:///").expect("a file of the bucket"));
        let read = |url: &str| std::fs::read(path(url)).unwrap_or_else(|error| panic!("{url}: {error}"));
        let mut files = Vec::new();
        for manifest in Manifest::read_list(&read(&snapshot.manifest_list)).expect("a valid manifest list") {
            let entries = manifest.read_live_entries(&read(&manifest.path)).expect("a valid manifest");
            files.extend(entries.iter().map(|entry| path(&entry.path)));
        }
        let count: i64 = files.iter().map(|file| open(file).metadata().file_metadata().num_rows()).sum();
        require(count >= rows_min, format!("the table of {topic} has {count} of {rows_min} rows"))?;

        let mut rows = BTreeMap::new();
        for row in files.iter().flat_map(|file| open(file)) {
            let cells = BTreeMap::from_iter(row.unwrap().into_columns());
            let Field::Int(partition) = cells["kafka_partition"] else { panic!("a row of {topic} has no partition") };
            let Field::Long(offset) = cells["kafka_offset"] else { panic!("a row of {topic} has no offset") };
            assert!(rows.insert((partition, offset), cells).is_none(), "{topic}-{partition} has row {offset} twice");
        }
        Ok(Self(rows))
    }

    /// Checks that a raw table has a row for each offset of the log and no other, with the uncompressed batches' values.
    pub fn verify_raw(&self, partition: i32, log: &[u8]) {
        let offsets = self.0.keys().filter(|(of, _)| *of == partition).map(|(_, offset)| *offset);
        assert!(offsets.eq(0..end_of(log)), "the table and partition {partition} have different offsets");

        for batch in
            Batches::new(log).map(Result::unwrap).filter(|batch| batch.compression().unwrap() == Compression::None)
        {
            for record in Records::new(&batch, batch.body()).unwrap().map(Result::unwrap) {
                let cell = &self.0[&(partition, record.offset.0)]["kafka_value"];
                let is_equal = matches!(cell, Field::Bytes(value) if Some(value.data()) == record.value);
                assert!(is_equal, "the table has another value at offset {} of partition {partition}", record.offset.0);
            }
        }
    }

    /// Checks that the table of one partition has no gap, and has decoded these ids at these offsets.
    pub fn verify_decoded(&self, ids: &BTreeMap<i64, i64>) {
        assert!(self.0.keys().map(|(_, offset)| *offset).eq(0..self.0.len() as i64), "the table has a gap");
        for (offset, id) in ids {
            let cell = self.0.get(&(0, *offset)).and_then(|cells| cells.get("id"));
            assert_eq!(cell, Some(&Field::Long(*id)), "the row of offset {offset}");
        }
    }
}

pub fn end_of(log: &[u8]) -> i64 {
    Batches::new(log).last().map_or(0, |batch| batch.unwrap().next_offset().0)
}

fn open(path: &Path) -> SerializedFileReader<File> {
    SerializedFileReader::new(File::open(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))).unwrap()
}
