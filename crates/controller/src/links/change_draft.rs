//! The records of one change of a link, and the steps that several changes share.
use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::links::{group_record, link_record, rebootstrap_record, topic_record, truncation_records};
use metadata::schema_registry::floor_record;
use metadata::{Image, Partition, Topic};
use private_api::links::{
    GroupState, Link, LinkedGroup, LinkedTopic, Phase, TopicState, TopicVersion, Truncation, TruncationPurpose,
};
use protocol::begin_transaction_record::BeginTransactionRecord;
use protocol::config_record::ConfigRecord;
use protocol::end_transaction_record::EndTransactionRecord;
use record::{LeaderEpoch, TopicId};

use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;

/// How long a consumer that has read a lost tail or a drill's records may stay away, and still be sent back.
pub(super) const LOST_EPOCHS_MS: i64 = 7 * 24 * 3_600_000;

pub(super) struct ChangeDraft<'a> {
    pub state: &'a ControllerState,
    /// The name of the link.
    pub name: &'a str,
    pub records: ImageDraft,
    pub warnings: Vec<String>,
}

impl<'a> ChangeDraft<'a> {
    pub fn new(state: &'a ControllerState, name: &'a str) -> Self {
        Self { state, name, records: ImageDraft::of(&state.image), warnings: Vec::new() }
    }

    pub fn image(&self) -> &Image {
        self.records.image()
    }

    /// The version that all which this change writes gets.
    pub fn version(&self) -> i64 {
        self.state.next_offset.value()
    }

    pub fn link(&self) -> Result<Link, String> {
        let missing = || format!("There is no link {}. `ottla link status` lists the links.", self.name);
        self.image().operations.link(self.name).ok_or_else(missing)
    }

    /// `action` completes the sentence "The link cannot".
    pub fn link_in(&self, phase: Phase, action: &str) -> Result<Link, String> {
        let link = self.link()?;
        if link.phase == phase { Ok(link) } else { Err(self.wrong_phase(&link, action)) }
    }

    pub fn wrong_phase(&self, link: &Link, action: &str) -> String {
        let name = self.name;
        let why = match link.phase {
            Phase::Mirroring => "it is mirroring".to_owned(),
            Phase::FailingOver | Phase::FailingOverToLatest => "a failover has not ended".to_owned(),
            Phase::StartingDrill | Phase::Drill | Phase::StoppingDrill => {
                format!("it is in a drill, which `ottla link drill stop {name}` ends")
            }
            Phase::Promoted => "it has been promoted".to_owned(),
            Phase::Demoted => {
                format!("this cluster is demoted. Run `ottla link reverse {name}` or `ottla link demote {name} --undo`")
            }
        };
        format!("The link {name} cannot {action}, because {why}.")
    }

    pub fn set_link(&mut self, link: Link) {
        let link = Link { version: self.version(), ..link };
        self.records.push(link_record(self.name, Some(&link)));
    }

    pub fn topics(&self) -> Vec<(Arc<Topic>, LinkedTopic)> {
        self.image().topics_of_link(self.name).map(|(topic, linked)| (topic.clone(), linked)).collect()
    }

    /// Returns the topic if its state is still the one that the sender has seen.
    pub fn topic(&self, wanted: &TopicVersion) -> Result<(Arc<Topic>, LinkedTopic), String> {
        let TopicVersion { name, version } = wanted;
        match self.image().linked_topic_by_name(name).filter(|(_, linked)| linked.link == self.name) {
            Some((topic, linked)) if linked.version == *version => Ok((topic.clone(), linked)),
            Some((_, linked)) => {
                Err(format!("The topic {name} is now in the state {}. Run the command again.", linked.state.name()))
            }
            None => Err(format!("The link {} has no topic {name:.249}.", self.name)),
        }
    }

    /// Changes a topic's state, and ends its truncations.
    pub fn set_topic(&mut self, id: TopicId, linked: LinkedTopic) {
        self.image().operations.forget_link_truncations(id).into_iter().for_each(|record| self.records.push(record));
        self.records.push(topic_record(id, Some(&LinkedTopic { version: self.version(), ..linked })));
    }

    /// Orders truncations. They come with the topic's [`next_epoch`], before which each leader applies its own.
    pub fn truncate(
        &mut self,
        topic: &Topic,
        linked: LinkedTopic,
        purpose: TruncationPurpose,
        truncations: &BTreeMap<i32, Truncation>,
    ) -> Result<(), String> {
        if let Some(index) = truncations.keys().find(|index| topic.partitions.find(**index).is_none()) {
            return Err(format!("The topic {} has no partition {index}.", topic.name));
        }

        self.set_topic(topic.id, LinkedTopic { state: TopicState::Truncating(purpose), ..linked });
        truncation_records(topic.id, truncations).into_iter().for_each(|record| self.records.push(record));

        let epoch = LeaderEpoch(next_epoch(topic));
        for (index, partition) in topic.partitions.iter() {
            if purpose == TruncationPurpose::DrillStop || truncations.contains_key(&index) {
                self.set_leader_epoch(
                    topic.id,
                    index,
                    Partition { lossy_epoch: epoch, ..(**partition).clone() },
                    epoch,
                );
            }
        }
        Ok(())
    }

    /// A change record can raise the epoch only by one, so the whole partition is written.
    pub fn set_leader_epoch(&mut self, topic: TopicId, index: i32, partition: Partition, leader_epoch: LeaderEpoch) {
        let partition_epoch = partition.partition_epoch.saturating_add(1);
        let changed = Partition { leader_epoch, partition_epoch, ..partition };
        self.records.push(changed.to_record(topic, index, self.image().metadata_version()));
    }

    pub fn groups(&self) -> Vec<(String, GroupState)> {
        let groups = self.image().operations.groups_of_link(self.name);
        groups.map(|(id, group)| (id.to_owned(), group.state)).collect()
    }

    pub fn set_group(&mut self, id: &str, state: Option<GroupState>) {
        let group = state.map(|state| LinkedGroup { link: self.name.to_owned(), state, since_ms: self.state.wall_ms });
        self.records.push(group_record(id, group.as_ref()));
    }

    pub fn forget_deleted_promoted(&mut self, is_forgotten: impl Fn(&str) -> bool) {
        let records = self.image().operations.forget_deleted_promoted(self.name, is_forgotten);
        records.into_iter().for_each(|record| self.records.push(record));
    }

    pub fn end_rebootstrap(&mut self) {
        if self.image().operations.rebootstrap_until_ms().is_some() {
            self.records.push(rebootstrap_record(None));
        }
    }

    /// The ids that the source's registry has skipped may be in use, although its topic of schemas does not show them.
    pub fn raise_schema_id_floor(&mut self, id: i32) {
        if id > self.image().operations.schema_id_floor() {
            self.records.push(floor_record(id));
        }
    }

    /// The state for the handler of one of Kafka's requests, with the records so far. In it the topic `unguarded` is an
    /// ordinary one, so that the link may make the changes that clients may not.
    pub fn state_for_request(&self, unguarded: Option<TopicId>) -> Box<ControllerState> {
        self.state_with(unguarded.map(|id| topic_record(id, None)))
    }

    /// Like [`Self::state_for_request`], but without this link, which lets no client change the ACLs that it copies.
    pub fn state_for_acl_request(&self) -> Box<ControllerState> {
        self.state_with(Some(link_record(self.name, None)))
    }

    fn state_with(&self, record: Option<ConfigRecord>) -> Box<ControllerState> {
        let mut image = ImageDraft::of(self.image());
        record.into_iter().for_each(|record| image.push(record));

        let mut state = self.state.copy_for_planner();
        state.image = image.image().clone();
        state
    }

    pub fn adopt(&mut self, other: &ImageDraft) {
        other.records().iter().for_each(|record| self.records.push(record.clone()));
    }

    /// Brokers must see a topic's state and its epochs together, so a change of several batches is a transaction.
    pub fn finish(self) -> Result<(ImageDraft, Vec<String>), String> {
        if self.records.has_capacity_for(0) {
            return Ok((self.records, self.warnings));
        }
        if !self.state.image.metadata_version().has_transactions() {
            return Err("So many partitions need metadata.version 3.6-IV1. Raise it first.".to_owned());
        }

        let mut whole = ImageDraft::of(&self.state.image);
        whole.push(BeginTransactionRecord::default());
        self.records.records().iter().for_each(|record| whole.push(record.clone()));
        whole.push(EndTransactionRecord::default());
        Ok((whole, self.warnings))
    }
}

pub(super) fn next_epoch(topic: &Topic) -> i32 {
    highest_epoch(topic).saturating_add(1)
}

pub(crate) fn highest_epoch(topic: &Topic) -> i32 {
    topic.partitions.iter().map(|(_, partition)| partition.leader_epoch.0).max().unwrap_or(0)
}
