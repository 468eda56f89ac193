//! The arguments of `ottla cluster restore`. The binary runs the command, because it reads a node's configuration.
use std::path::PathBuf;

use clap::Args;
use client::offset_lookup::OffsetSpec;

use crate::offset_syntax::{parse_time, time_ms};
use crate::table_output::Output;

#[derive(Args, Debug)]
pub struct Restore {
    /// The controller's server.properties; the KAFKA_* variables count as they do for `ottla server`
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a key of the configuration; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
    /// The cluster to restore, if the bucket has several
    #[arg(long, value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Restore the metadata as it was at this time, such as -2h or 2026-11-26T10:00Z; records are always the newest
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    at: Option<OffsetSpec>,
    /// Place the replicas on these brokers instead of the original ones; a drill on a single node takes them all
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    pub brokers: Vec<i32>,
    /// Leave the bucket to the original cluster: the new one reads it, and never writes or deletes an object
    #[arg(long)]
    pub read_only: bool,
    /// Give each topic an unlimited retention if any of its records would expire at once
    #[arg(long)]
    pub keep_expired: bool,
    /// End each partition of these topics before its first gap, so that no transaction returns in part there
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    pub stop_at_gap: Vec<String>,
    /// Show what comes back and what is missing, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Output,
}

impl Restore {
    pub fn at_ms(&self, now_ms: i64) -> Option<i64> {
        time_ms(self.at?, now_ms)
    }
}
