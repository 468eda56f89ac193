//! The integration tests of `storage`. They form one binary, so that shared helpers are compiled and linked once.

// Shared test helpers.
mod consumer;
mod corruption_harness;
mod crash_model;
mod harness;
mod java;
mod kafka_directory;
mod transaction_model;

// The test modules.
mod adoption;
mod checkpoints;
mod compacted_transactions;
mod compaction;
mod concurrency;
mod corruption;
mod crash_enumeration;
mod damaged_truncation;
mod directory_archive;
mod dump_log_segments;
mod engine_black_box;
mod extension;
mod follower;
mod full_disk;
mod fuzz;
mod give_back;
mod holes;
mod journal_bypass;
mod journal_growth;
mod kafka_append;
mod kafka_cleaner;
mod lost_journal_files;
mod lost_segment_files;
mod many_logs;
mod mirroring;
mod mutation_testing;
mod older_journal;
mod orphan_directories;
mod page_cache_release;
mod placeholders;
mod producer_memory;
mod removal_horizons;
mod repair;
mod scrubber;
mod symlinks;
mod tiering;
mod transactions;
mod truncation;
mod write_amplification;
mod writeback;
