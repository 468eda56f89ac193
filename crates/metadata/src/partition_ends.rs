//! Stores an offset or an epoch for each of many partitions in the [`OperationState`], as entries `<prefix><topic id>.<run>`.

use std::collections::BTreeMap;

use protocol::config_record::ConfigRecord;

use crate::{OperationState, PartitionId};

/// How many partitions share an entry.
const RUN: i32 = 64;

/// `ends` must be in the order of the partitions.
pub(crate) fn records(prefix: &str, ends: impl Iterator<Item = (PartitionId, i64)>) -> Vec<ConfigRecord> {
    let mut runs: BTreeMap<PartitionId, Vec<String>> = BTreeMap::new();
    for ((topic, index), end) in ends {
        let run = runs.entry((topic, index / RUN)).or_default();
        run.resize((index % RUN) as usize, String::new());
        run.push(end.to_string());
    }

    let entries = runs.iter().map(|((topic, run), ends)| (format!("{prefix}{topic}.{run}"), ends.join(",")));
    entries.map(|(key, value)| OperationState::record(&key, Some(&value))).collect()
}

pub(crate) fn find(operations: &OperationState, prefix: &str, (topic, index): PartitionId) -> Option<i64> {
    let run = operations.get(&format!("{prefix}{topic}.{}", index / RUN))?;
    run.split(',').nth(usize::try_from(index % RUN).ok()?)?.parse().ok()
}
