//! A test model that pairs a segment with a plain list of its batches.

use std::io::IoSlice;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use env::sim::disk::Call;
use env::sim::{Disk, SeededRng};
use record::{BatchBuilder, BatchMut, LeaderEpoch, Offset, Timestamp};

use super::super::*;

pub struct Model {
    pub disk: Disk,
    pub segment: Arc<Segment>,
    pub chance: SeededRng,
    pub batches: Vec<Vec<u8>>,
    pub places: Vec<BatchPosition>,
    // How many batches have been written to the file.
    pub written: usize,
    // Counts removed files. Only an index invalidation removes files of a non-empty segment.
    pub removed_files: Arc<AtomicUsize>,
}

impl Model {
    pub const BASE: Offset = Offset(7000);
    pub const CREATED: Timestamp = Timestamp(1_000_000);
    pub const DIRECTORY: &'static str = "/log";

    pub fn new(seed: u64) -> Model {
        let disk = Disk::new(seed);
        env::Disk::create_dir(&disk, Path::new(Self::DIRECTORY)).unwrap();
        env::Disk::sync_dir(&disk, Path::new("/")).unwrap();
        let removed_files = Arc::new(AtomicUsize::new(0));
        let count = removed_files.clone();
        disk.observe(move |call, _| {
            if call == Call::RemoveFile {
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
        let segment = Self::open(&disk, SegmentSummary::empty(Self::BASE, Self::CREATED));
        Model {
            disk,
            segment,
            chance: SeededRng::new(seed),
            batches: Vec::new(),
            places: Vec::new(),
            written: 0,
            removed_files,
        }
    }

    pub fn open(disk: &Disk, summary: SegmentSummary) -> Arc<Segment> {
        let files = OpenFiles::new(Arc::new(disk.clone()), 100);
        Segment::new(&files, Path::new(Self::DIRECTORY).into(), summary, IndexSettings::default())
    }

    /// Appends a batch of `records` records, padded to `size_bytes`. The last record has `timestamp`.
    pub fn append_sized(&mut self, records: i64, timestamp: Timestamp, size_bytes: usize) {
        let build = |padding: usize| {
            let mut builder = BatchBuilder::default();
            for record in 1..=records {
                let value = vec![b'v'; if record == records { padding } else { 0 }];
                let timestamp = if record == records { timestamp } else { Timestamp(timestamp.0 - 1) };
                builder.append(timestamp, None, Some(&value));
            }
            builder.build()
        };
        let mut padding = size_bytes - build(0).len();
        while build(padding).len() > size_bytes {
            padding -= 1;
        }
        let mut bytes = build(padding);
        assert_eq!(bytes.len(), size_bytes, "no padding makes a batch of this size");
        let mut batch = BatchMut::parse(&mut bytes).unwrap();
        batch.set_base_offset(self.end().offset);
        batch.set_partition_leader_epoch(LeaderEpoch(3));
        let place = BatchPosition::of(&batch.view(), self.end().position);
        self.segment.note(&place);
        self.places.push(place);
        self.batches.push(bytes);
    }

    pub fn append_random(&mut self, timestamp: Timestamp) {
        let records = self.chance.in_range(1..6) as i64;
        let size = 400 + self.chance.in_range(0..40) as usize + if self.chance.happens(0.1) { 9000 } else { 0 };
        self.append_sized(records, timestamp, size);
    }

    pub fn end(&self) -> FilePosition {
        self.end_of(self.batches.len())
    }

    pub fn end_of(&self, batches: usize) -> FilePosition {
        let start = FilePosition { position: 0, offset: Self::BASE };
        batches.checked_sub(1).map_or(start, |last| self.places[last].end())
    }

    /// Keeps only the first `count` batches in the model.
    pub fn truncate(&mut self, count: usize) {
        self.batches.truncate(count);
        self.places.truncate(count);
        self.written = self.written.min(count);
    }

    /// Whether the segment has invalidated its indexes since the last call.
    pub fn has_invalidated_index(&self) -> bool {
        self.removed_files.swap(0, Ordering::Relaxed) > 0
    }

    /// Writes these batches to the segment file in one write.
    pub fn write(&mut self, batches: Range<usize>) {
        self.segment.open_or_create().unwrap();
        let position = self.end_of(batches.start).position;
        let parts: Vec<IoSlice<'_>> = self.batches[batches.clone()].iter().map(|bytes| IoSlice::new(bytes)).collect();
        self.segment.write_at(&parts, position).unwrap();
        if batches.start <= self.written {
            self.written = self.written.max(batches.end);
        }
    }

    pub fn write_all(&mut self) {
        self.write(self.written..self.batches.len());
    }

    pub fn file(&self, kind: FileKind) -> Vec<u8> {
        self.disk.visible(self.segment.path(kind)).unwrap()
    }

    /// Reads from `offset`, relative to the base offset, as if only the first `batches` batches were written.
    pub fn read_at(&self, offset: i64, batches: usize) -> ReadResult {
        let request = ReadRequest {
            from: Self::BASE + offset,
            up_to: Offset(i64::MAX),
            bytes_max: 1 << 20,
            at_least_one: true,
            written: self.end_of(batches),
        };
        self.segment.read(&request, Access::Blocking).unwrap()
    }

    /// Reads from every offset with random limits, and compares the results with the model.
    pub fn check(&mut self) {
        let places = self.places.clone();
        let written = self.end_of(self.written);
        for offset in Self::BASE.0..written.offset.0 + 2 {
            let from = Offset(offset);
            let span = u64::from(written.position) + 1;
            let request = ReadRequest {
                from,
                up_to: Offset(self.chance.in_range(Self::BASE.0 as u64..written.offset.0 as u64 + 3) as i64),
                bytes_max: self.chance.in_range(0..span) as u32,
                at_least_one: self.chance.happens(0.5),
                written,
            };
            let located = self.segment.read(&request, Access::Blocking).unwrap();
            self.check_located(&request, &located, &places);
        }
    }

    pub fn check_located(&self, request: &ReadRequest, located: &ReadResult, places: &[BatchPosition]) {
        let below = |place: &&BatchPosition| place.end().position <= request.written.position;
        let visible: Vec<&BatchPosition> = places
            .iter()
            .filter(below)
            .filter(|place| place.last_offset >= request.from && place.last_offset < request.up_to)
            .collect();
        let visible = if request.from < request.up_to { visible } else { Vec::new() };
        let mut size = 0;
        let fitting = visible.iter().take_while(|place| {
            size += place.size_bytes;
            size <= request.bytes_max
        });
        let fitting = fitting.count().max(usize::from(request.at_least_one)).min(visible.len());
        match located {
            ReadResult::Cold => panic!("a blocking read was cold"),
            ReadResult::End => assert!(visible.is_empty(), "{request:?} found the end instead of {visible:?}"),
            ReadResult::TooLarge => {
                assert!(!visible.is_empty() && fitting == 0, "{request:?} found the first batch too large")
            }
            ReadResult::At(range) => {
                assert!(fitting > 0, "{request:?} found something");
                assert_eq!((range.position, range.base_offset), (visible[0].position, visible[0].base_offset));
                assert_eq!(range.position + range.size_bytes, visible[fitting - 1].end().position, "{request:?}");
                if let Some(next) = visible.get(fitting) {
                    assert!(range.end <= next.base_offset, "{request:?} ends before {next:?}");
                }
            }
        }
    }
}
