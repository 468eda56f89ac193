//! A Parquet file in memory, which grows by row groups. The crate `parquet` writes the page headers and the footer.
use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, LogicalType, ZstdLevel};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{SerializedFileWriter, SerializedPageWriter, TrackedWrite};
use parquet::schema::types::TypePtr;

use crate::bounds::Bounds;
use crate::data_file::{ColumnMetrics, DataFile};
use crate::pages::{Layout, Leaf};

/// The size of a row group before compression.
pub(crate) const ROW_GROUP_BYTES: usize = 16 << 20;
/// How the footer's `created_by` begins.
pub(crate) const CREATED_BY: &str = "ottla version ";
const ZSTD_LEVEL: i32 = 1;
/// How many columns a manifest describes, as in Iceberg's own writers.
const METRICS_COLUMNS_MAX: usize = 100;
const CHUNK_BYTES: usize = 1 << 20;

pub(crate) struct ParquetFile {
    writer: SerializedFileWriter<Chunks>,
    /// The layout of each leaf column, and its bounds in the row groups so far.
    bounds: Vec<(Layout, Bounds)>,
}

impl ParquetFile {
    pub(crate) fn new(schema: TypePtr, leaves: &[Leaf]) -> Result<ParquetFile> {
        let properties = WriterProperties::builder()
            .set_created_by(format!("{CREATED_BY}{} (build 0)", env!("CARGO_PKG_VERSION")))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true);
        let writer = SerializedFileWriter::new(Chunks::default(), schema, Arc::new(properties.build()))?;
        Ok(ParquetFile { writer, bounds: leaves.iter().map(|leaf| (leaf.layout, Bounds::default())).collect() })
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.writer.bytes_written()
    }

    pub(crate) fn row_group_count(&self) -> usize {
        self.writer.flushed_row_groups().len()
    }

    /// Writes the rows in `leaves`, if there are any, and empties them.
    pub(crate) fn write_row_group(&mut self, leaves: &mut [Leaf]) -> Result<()> {
        if leaves.iter().all(|leaf| leaf.definitions.is_empty()) {
            return Ok(());
        }
        let descriptors = self.writer.schema_descr().columns().to_vec();
        let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
        let mut group = self.writer.next_row_group()?;
        for ((leaf, descriptor), (_, file_bounds)) in leaves.iter_mut().zip(descriptors).zip(&mut self.bounds) {
            let (chunk, uncompressed_bytes) = compress_pages(leaf, &mut compressor)?;
            let bounds = Bounds::of(leaf);
            let metadata = ColumnChunkMetaData::builder(descriptor)
                .set_compression(Compression::ZSTD(ZstdLevel::default()))
                .set_encodings(vec![Encoding::PLAIN, Encoding::RLE])
                .set_num_values(leaf.definitions.len() as i64)
                .set_total_compressed_size(chunk.len() as i64)
                .set_total_uncompressed_size(uncompressed_bytes as i64)
                .set_data_page_offset(0)
                .set_statistics(bounds.for_parquet(leaf.layout))
                .build()?;
            let closed = ColumnCloseResult {
                bytes_written: chunk.len() as u64,
                rows_written: leaf.repetitions.iter().filter(|level| **level == 0).count() as u64,
                metadata,
                bloom_filter: None,
                column_index: None,
                offset_index: None,
            };
            group.append_column(&chunk, closed)?;
            file_bounds.add(bounds, leaf.layout);
            leaf.truncate(0, 0);
        }
        group.close().map(drop)
    }

    pub(crate) fn finish(mut self, leaves: &mut [Leaf]) -> Result<(Vec<Bytes>, DataFile)> {
        self.write_row_group(leaves)?;
        let groups = self.writer.flushed_row_groups();
        let record_count = groups.iter().map(|group| group.num_rows() as u64).sum();
        let split_offsets = groups.iter().map(|group| group.column(0).data_page_offset() as u64).collect();
        let mut columns = Vec::new();
        for (index, (layout, bounds)) in self.bounds.iter().enumerate() {
            let descriptor = self.writer.schema_descr().column(index);
            let info = descriptor.get_basic_info();
            if descriptor.max_rep_level() > 0 || columns.len() == METRICS_COLUMNS_MAX || !info.has_id() {
                continue;
            }
            let is_decimal = matches!(info.logical_type_ref(), Some(LogicalType::Decimal(_)));
            let [lower_bound, upper_bound] = bounds.for_iceberg(*layout, is_decimal);
            columns.push(ColumnMetrics {
                field_id: info.id(),
                size_bytes: groups.iter().map(|group| group.column(index).compressed_size() as u64).sum(),
                value_count: record_count,
                null_count: bounds.null_count,
                nan_count: matches!(layout, Layout::Float | Layout::Double).then_some(bounds.nan_count),
                lower_bound,
                upper_bound,
            });
        }
        let chunks: Vec<Bytes> = self.writer.into_inner()?.0.into_iter().map(Bytes::from).collect();
        let size_bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        Ok((chunks, DataFile { record_count, size_bytes, columns, split_offsets }))
    }
}

/// Returns the pages of a column chunk with their headers, and their size before compression.
fn compress_pages(leaf: &Leaf, compressor: &mut zstd::bulk::Compressor<'_>) -> Result<(Bytes, usize)> {
    let mut chunk = TrackedWrite::new(Vec::new());
    let (mut next, mut plain, mut uncompressed_bytes) = ((0, 0), Vec::new(), 0);
    while next.0 < leaf.definitions.len() {
        let num_values = leaf.write_page(&mut next, &mut plain) as u32;
        let page = Page::DataPage {
            buf: compressor.compress(&plain)?.into(),
            num_values,
            encoding: Encoding::PLAIN,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        let written = SerializedPageWriter::new(&mut chunk).write_page(CompressedPage::new(page, plain.len()))?;
        uncompressed_bytes += written.uncompressed_size;
    }
    Ok((chunk.into_inner()?.into(), uncompressed_bytes))
}

/// The file in pieces, since one growing buffer would be copied, and could take twice the file's size.
#[derive(Default)]
struct Chunks(Vec<Vec<u8>>);

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut last = self.0.pop_if(|last| last.len() < CHUNK_BYTES).unwrap_or_default();
        if !self.0.is_empty() {
            last.reserve_exact(CHUNK_BYTES - last.len());
        }
        let length = bytes.len().min(CHUNK_BYTES - last.len());
        last.extend_from_slice(&bytes[..length]);
        self.0.push(last);
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
