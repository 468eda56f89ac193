//! A `read_committed` consumer of one partition, which keeps its position when it moves to the other cluster. After each
//! change of the leader epoch it looks for a truncation with OffsetForLeaderEpoch, as Kafka's clients do (KIP-320).
use std::ops::Range;

use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::Site;
use super::applications::{Application, Context};
use super::site_client::SiteClient;
use crate::operator::tiering::workloads::Attempt;
use crate::operator::write_history::PartitionName;

const OFFSET_FOR_LEADER_EPOCH_VERSION: i16 = 4;

pub struct Consumer {
    place: PartitionName,
    /// Whether it ignores metadata with a lower leader epoch than it has seen, as Java's consumer does.
    ignores_older_metadata: bool,
    /// The cluster and the leader epoch in which the position was validated.
    validated: Option<(Site, i32)>,
    /// The leader epoch of the last batch below the position.
    last_epoch: Option<i32>,
    has_fetched: bool,
}

impl Application for Consumer {
    fn pause_ms(&self) -> Range<u64> {
        50..500
    }

    fn step<'a>(&'a mut self, context: &'a mut Context) -> Attempt<'a> {
        Box::pin(async move {
            let result = self.poll(context).await;
            self.has_fetched = result.is_ok();
            result
        })
    }

    fn is_finished(&self) -> bool {
        self.has_fetched
    }
}

impl Consumer {
    pub fn new(place: PartitionName, ignores_older_metadata: bool) -> Self {
        Self { place, ignores_older_metadata, validated: None, last_epoch: None, has_fetched: false }
    }

    async fn poll(&mut self, context: &mut Context) -> Result<(), String> {
        let place = self.place;
        let epoch_in = |client: &SiteClient| client.partition(place).map(|it| it.leader_epoch.0);
        let epoch = epoch_in(&context.client).map_err(|error| error.to_string())?;
        if let Some((_, seen)) = self.validated.filter(|(_, seen)| self.ignores_older_metadata && epoch < *seen) {
            return Err(format!("it ignores the leader epoch {epoch} of {place}, since it has seen {seen}"));
        }
        if self.validated != Some((context.client.site, epoch)) {
            self.validate(context, epoch).await?;
            self.validated = Some((context.client.site, epoch));
        }

        let Context { client, history, .. } = context;
        if epoch_in(client) != Ok(epoch) {
            return Err("the leader has changed since the validation".to_owned());
        }
        let position = history.state().consumed.entry(place).or_default().0;
        let fetched = client.fetch(place, position, 8 << 10).await;
        let fetched = fetched.map_err(|error| format!("a fetch of {place} at {position} gets {error}"))?;

        let mut state = history.state();
        let (position, records) = state.consumed.entry(place).or_default();
        *position = fetched.offsets.end;
        records.extend(fetched.records);
        self.last_epoch = fetched.last_epoch.or(self.last_epoch);
        Ok(())
    }

    async fn validate(&mut self, context: &mut Context, current_leader_epoch: i32) -> Result<(), String> {
        let Context { client, history, event_log } = context;
        let place = self.place;
        let Some(leader_epoch) = self.last_epoch else { return Ok(()) };

        let partition =
            OffsetForLeaderPartition { partition: place.1, current_leader_epoch, leader_epoch, ..Default::default() };
        let topic =
            OffsetForLeaderTopic { topic: place.0.to_owned(), partitions: vec![partition], ..Default::default() };
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
        let sent = client.call_newest_leader(place, &request, OFFSET_FOR_LEADER_EPOCH_VERSION, |response| {
            response.topics[0].partitions[0].error_code
        });
        let response = sent.await.map_err(|error| format!("OffsetForLeaderEpoch gets {error}"))?;
        let end = response.topics[0].partitions[0].end_offset;

        let mut state = history.state();
        let (position, records) = state.consumed.entry(place).or_default();
        if end >= *position {
            return Ok(());
        }
        let lost_from = lost_tail_start(client, place)?;
        if lost_from != Some(end) && !diverging_offsets(client, place).contains(&end) {
            let details = format!(
                "in {:?}, the epoch {leader_epoch} of {place} ends at {end}, below the position {position}, and a \
                 failover has lost the records from {lost_from:?} on",
                client.site
            );
            history.fail("a consumer goes back over records that exist", details);
        }

        event_log.count("reached: a consumer goes back to the promotion offset", 1);
        *position = end;
        records.retain(|offset, _| *offset < end);
        Ok(())
    }
}

/// The promotion offset of a partition, if a failover has opened it.
fn lost_tail_start(client: &SiteClient, place: PartitionName) -> Result<Option<i64>, String> {
    let leader = client.partition(place).ok().and_then(|partition| partition.leader);
    let log = leader.and_then(|leader| client.hosts.monitor.log(leader, place)).ok_or("the leader has stopped")?;

    let promotion = client.hosts.image().linked_topic_by_name(place.0).and_then(|(_, linked)| linked.promotion);
    Ok(promotion.filter(|it| it.is_failover).and(log.promotion_offset()).map(|offset| offset.0))
}

/// Where a reversal or a repair has found the clusters to differ. A repair cannot tell the consumers of the mirror from those
/// of the source, and sends both back.
fn diverging_offsets(client: &SiteClient, place: PartitionName) -> Vec<i64> {
    let image = client.hosts.image();
    let Some(id) = image.topics.by_name(place.0).map(|topic| (topic.id, place.1)) else { return Vec::new() };

    let reversed = image.operations.link_divergence(id).map(|it| it.offset);
    let repaired = image.operations.link_repaired_end(id).map(|it| it.equal_end);
    reversed.into_iter().chain(repaired).collect()
}
