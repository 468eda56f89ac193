//! Decides whether the configs and the ACLs of a source may be copied after its absence. It may be back from a backup, with
//! revoked ACLs, or with a shorter retention that would delete the only copy of records.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use metadata::Topic;
use private_api::links::{FetchState, LinkedTopic, SourceReading, TopicState};

use super::point::partitions_of;
use super::{Coordinator, Reports};

/// How long a partition that holds back the recovery point delays the ACLs, and the configs of the other topics.
const POINT_WAIT: Duration = Duration::from_secs(30);

pub(super) enum Continuity {
    /// Each mirror has found its source unchanged, or has stopped.
    Checked,
    /// Only the mirrors that these reports show as fetching have.
    PartlyChecked(Arc<Reports>),
    Unchecked,
}

impl Continuity {
    pub fn of(coordinator: &Coordinator, reading: &SourceReading, returned_at: Instant) -> Self {
        let (now, image) = (coordinator.context().now(), coordinator.context().image());
        let topics = coordinator.topics(&image);
        let is_new = !topics.values().any(|(_, it)| matches!(it.state, TopicState::Mirror | TopicState::Stopped(_)));
        let state = coordinator.state.lock();

        let is_shorter = |name: &String, linked: &LinkedTopic| {
            let stored = state.stored.as_ref().and_then(|stored| stored.topic(name, linked));
            stored.zip(reading.topics.get(name)).is_some_and(|(stored, found)| {
                let stored_end = |index| stored.partitions.get(&index).map_or(0, |it| it.high_watermark);
                partitions_of(found).any(|(index, it)| it.high_watermark < stored_end(index))
            })
        };
        let has_later_point = state.committed.as_ref().is_some_and(|it| it.point.began_at >= returned_at);

        if topics.iter().any(|(name, (_, linked))| linked.state.is_fetched() && is_shorter(name, linked)) {
            Self::Unchecked
        } else if is_new || has_later_point {
            Self::Checked
        } else if now.since(returned_at) >= POINT_WAIT {
            Self::PartlyChecked(state.reports.clone())
        } else {
            Self::Unchecked
        }
    }

    pub fn allows_acls(&self) -> bool {
        !matches!(self, Self::Unchecked)
    }

    pub fn allows_configs(&self, topic: &Topic, linked: &LinkedTopic) -> bool {
        match self {
            _ if linked.state == TopicState::Copying => true,
            Self::Checked => true,
            Self::PartlyChecked(reports) => reports.get(&*topic.name).is_some_and(|reports| {
                let is_fetching = |state: &FetchState| matches!(state, FetchState::Ok | FetchState::EndsInGap(_));
                reports.len() == topic.partitions.len() && reports.values().all(|ends| is_fetching(&ends.fetch_state))
            }),
            Self::Unchecked => false,
        }
    }
}
