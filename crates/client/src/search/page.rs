//! One page of records, merged from all partitions by their timestamps. Each partition keeps the order of its offsets.
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use search::FoundRecord;

use super::{Found, Search};
use crate::Error;

/// A page ends early at this size. With as much waiting for its turn, each scan asks for only one more record.
const PAGE_BYTES_MAX: usize = 4 << 20;

impl Search {
    /// Returns the next `limit` records with their partitions, and leaves the cursor after them. After `timeout` it
    /// returns what it has, with a warning. The search itself must not go on afterwards.
    pub async fn page(&mut self, limit: usize, timeout: Duration) -> Result<Vec<(i32, FoundRecord)>, Error> {
        let clock = self.session.env.clock.clone();
        let mut expired = clock.sleep_until(clock.now() + timeout);
        let mut waiting: BTreeMap<i32, VecDeque<FoundRecord>> = BTreeMap::new();
        let (mut page, mut is_waiting) = (Vec::new(), true);
        let (mut page_bytes, mut found_bytes) = (0, 0);
        let open = self.partitions.values().filter(|partition| partition.is_open()).count();
        while page.len() < limit && page_bytes < PAGE_BYTES_MAX {
            let is_missing = |index| !waiting.contains_key(&index);
            let missing: Vec<i32> = self
                .partitions
                .iter()
                .filter(|(index, it)| it.is_open() && is_missing(**index))
                .map(|it| *it.0)
                .collect();
            // The next record is known only when each partition has shown its own next one.
            if is_waiting && (!missing.is_empty() || self.scans_sent == 0) {
                // A partition that needs another scan is ahead of the others, and is asked for more.
                let share = ((2 * limit).div_ceil(open.max(1)) + page.len()).min(limit - page.len());
                let matches_max = if found_bytes - page_bytes < PAGE_BYTES_MAX { share } else { 1 };
                let found = tokio::select! {
                    biased;
                    () = &mut expired => None,
                    found = self.next_of(matches_max, &is_missing) => Some(found?),
                };
                match found {
                    Some(Some(Found { records, .. })) if records.is_empty() => {}
                    Some(Some(Found { partition, records })) => {
                        found_bytes += records.iter().map(FoundRecord::response_bytes).sum::<usize>();
                        waiting.entry(partition).or_default().extend(records);
                    }
                    Some(None) => is_waiting = false,
                    None => {
                        is_waiting = false;
                        self.warnings.push(self.late(&missing));
                    }
                }
                continue;
            }
            let rank = |(_, records): &(&i32, &mut VecDeque<FoundRecord>)| {
                if self.request.newest_first { !records[0].timestamp_ms } else { records[0].timestamp_ms }
            };
            let Some((&partition, records)) = waiting.iter_mut().min_by_key(rank) else { break };
            page_bytes += records[0].response_bytes();
            page.extend(records.pop_front().map(|record| (partition, record)));
            if records.is_empty() {
                waiting.remove(&partition);
            }
        }
        waiting.iter().for_each(|(partition, records)| self.give_back(*partition, &records[0]));
        Ok(page)
    }

    fn late(&self, partitions: &[i32]) -> String {
        let cause = if self.progress.is_throttled { " within the quota" } else { "" };
        let (topic, count) = (&self.topic, partitions.len());
        format!("{topic}: {count} of its partitions could not be read in time{cause}; the next page goes on with them")
    }
}
