//! Compares the last batch of each partition at a former source with the promoted topic. A source that is back from a backup
//! takes new records below the promotion offsets, which no offset shows.
use std::collections::BTreeMap;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use env::collections::ColdSort;
use private_api::links::{Extent, Likeness, MirrorBatches, ReadMirrorBatches, Side, SourceRole, TopicState};
use record::BrokerId;

use super::Coordinator;
use super::point::partitions_of;
use crate::batch_reads;

const INTERVAL: Duration = Duration::from_secs(1);
/// How many partitions are compared in each interval.
const COMPARISONS_MAX: usize = 16;

/// A partition whose end at the source does not lie beyond the promotion offset.
struct Candidate {
    topic: String,
    index: i32,
    leader: BrokerId,
    end: SourceEnd,
    /// Whether the source has fewer records than were mirrored.
    is_shorter: bool,
}

/// The source's high watermark and leader epoch.
type SourceEnd = (i64, i32);

impl Coordinator {
    pub(super) async fn compare_former_source(&self) {
        let mut compared: BTreeMap<(String, i32), SourceEnd> = BTreeMap::new();
        let mut due = Vec::new();
        let mut read_at = None;
        loop {
            self.context().sleep(INTERVAL).await;

            // A source that returns may have been restored.
            if self.state.lock().source_failure.is_some() {
                compared.clear();
                due.clear();
                continue;
            }

            let latest_at = self.state.lock().latest.as_ref().map(|latest| latest.began_at);
            if due.is_empty() && std::mem::replace(&mut read_at, latest_at) != latest_at {
                due = self.candidates();
                due.retain(|it| compared.get(&(it.topic.clone(), it.index)) != Some(&it.end));
                due.cold_sort_by_key(|it| it.is_shorter);
            }

            for candidate in due.split_off(due.len().saturating_sub(COMPARISONS_MAX)) {
                // A partition that cannot be read is tried again after all others.
                let Ok(differs) = Box::pin(self.has_other_last_batch(&candidate)).await else { continue };
                let partition = (candidate.topic, candidate.index);
                compared.insert(partition.clone(), candidate.end);

                let diverged = &mut self.state.lock().diverged_partitions;
                if differs {
                    diverged.insert(partition);
                } else {
                    diverged.remove(&partition);
                }
            }
        }
    }

    fn candidates(&self) -> Vec<Candidate> {
        let topics = self.topics(&self.context().image());
        let state = self.state.lock();

        let mut candidates = Vec::new();
        for (name, (topic, linked)) in topics.iter().filter(|(_, (_, linked))| linked.state == TopicState::Promoted) {
            let found = state.latest.as_ref().and_then(|latest| latest.topic(name, linked));
            let Some(found) = found.filter(|it| it.role == SourceRole::Writable) else { continue };

            candidates.extend(partitions_of(found).filter_map(|(index, source)| {
                let promotion_offset = state.reports.get(name)?.get(&index)?.promotion_offset?;
                let leader = topic.partitions.find(index)?.leader?;
                let (end, is_shorter) =
                    ((source.high_watermark, source.leader_epoch), source.high_watermark < promotion_offset);

                let is_below = (source.log_start + 1..=promotion_offset).contains(&source.high_watermark);
                is_below.then(|| Candidate { topic: name.clone(), index, leader, end, is_shorter })
            }));
        }
        candidates
    }

    async fn has_other_last_batch(&self, candidate: &Candidate) -> Result<bool, String> {
        let (topic, partition, from) = (&candidate.topic, candidate.index, candidate.end.0 - 1);
        let query = |side| ReadMirrorBatches { topic: topic.clone(), partition, side, from, extent: Extent::OneBatch };
        let source = batch_reads::read(&self.source, &query(Side::Source)).await?;
        let local = self.context().ask(candidate.leader, Purpose::LinkCoordinator, &query(Side::Mirror)).await?;

        if local.batches.is_empty() && from >= local.log_start && !local.is_compacted {
            return Err("the bucket has not returned the batch yet".to_owned());
        }

        // Retention or compaction may have removed the batch on either side.
        let batch_of = |read: MirrorBatches| read.batches.into_iter().find(|batch| batch.base_offset <= from);
        let batches = batch_of(source).zip(batch_of(local));
        Ok(batches.is_some_and(|(source, local)| source.compare(&local) == Likeness::Different))
    }
}
