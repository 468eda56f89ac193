//! The group coordinator for one partition of `__consumer_offsets`, from loading until the leadership is lost. It is
//! the server's entry point to groups.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{
    CoordinatorRuntime, Growth, Now, PartitionWriter, RuntimeLimits, StateMachine, Step, TooManyRequests,
};
use env::{Instant, Rng};
use metadata::Image;
use metadata::restored_ends::RestoredEnds;
use private_api::links::SourceGroup;
use private_api::rebalances::{RebalanceCause, Rebalances};
use protocol::ErrorCode;
use protocol::join_group_response::JoinGroupResponse;
use record::{Offset, ProducerId};

use super::offsets::kept_offsets::{Copies, copies_in};
use super::{
    Caller, DeletedTopic, GroupConfig, GroupRecord, GroupRequest, GroupResponse, GroupSummary, Groups, PatternMatches,
    ReplayError, Replayed, ShareInitialization, SharePartitions, UnresolvedPatterns,
};
use crate::shard_lifecycle::ShardState;

const SYNC_NAMES_PROTOCOL_VERSION: i16 = 5;
/// Producers that use earlier versions can crash on COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const TXN_OFFSET_COMMIT_KNOWS_LOADING_VERSION: i16 = 2;

/// Responses that the caller must send now, in this order.
pub type Responses<T> = Vec<(T, GroupResponse)>;

/// The groups of one partition. `T` is the caller's handle for a request, and comes back with the response.
pub struct GroupShard<T> {
    config: Arc<GroupConfig>,
    state: ShardState<LoadingGroups<T>, Groups<T>>,
    /// Share partition initializations, each with the log end offset that must be committed before it may start.
    initializations: VecDeque<(Offset, ShareInitialization)>,
    /// The groups for which records about deleted or restored topics could not be written, or may become due.
    unsettled: BTreeSet<Arc<str>>,
}

struct LoadingGroups<T> {
    groups: Groups<T>,
    /// The number of skipped records, by unknown record type.
    skipped: BTreeMap<i16, u64>,
    /// Topics that were deleted while the partition loaded.
    deleted: Vec<DeletedTopic>,
    /// The producers whose transactions were open when the cluster was restored.
    lost_producers: Vec<ProducerId>,
}

impl<T> LoadingGroups<T> {
    /// Decodes a record. Returns `None` if its type is unknown.
    fn read(
        &mut self,
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Option<GroupRecord>, ReplayError> {
        let replayed = GroupRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a group record cannot be decoded"))? {
            Replayed::Record(record) => Ok(Some(record)),
            Replayed::Skipped { kind } => {
                *self.skipped.entry(kind).or_default() += 1;
                Ok(None)
            }
        }
    }
}

impl<T> GroupShard<T> {
    /// Creates a shard in the loading state, in which it rejects every request.
    pub fn new(config: Arc<GroupConfig>, rng: Arc<dyn Rng>, image: Arc<Image>) -> GroupShard<T> {
        let groups = Groups::new(config.clone(), rng, image);
        let loading =
            LoadingGroups { groups, skipped: BTreeMap::new(), deleted: Vec::new(), lost_producers: Vec::new() };
        GroupShard {
            config,
            state: ShardState::Loading(loading),
            initializations: VecDeque::new(),
            unsettled: BTreeSet::new(),
        }
    }

    /// Replays one record, in log order. Transactional records and markers have their own functions, and the caller
    /// skips other control records.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let loading = self.state.loading();
        if let Some(record) = loading.read(offset, key, value)? {
            loading.groups.apply(&record);
        }
        Ok(())
    }

    /// Replays one record of a transactional batch.
    pub fn replay_in_transaction(
        &mut self,
        offset: Offset,
        producer_id: ProducerId,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), ReplayError> {
        let loading = self.state.loading();
        match loading.read(offset, key, value)? {
            Some(GroupRecord::OffsetCommit { group_id, topic, partition, value: Some(value) }) => {
                loading.groups.apply_in_transaction(producer_id, &group_id, &topic, partition, &value);
            }
            // Only offset commits are written in transactions. Like Kafka, apply any other record at once.
            Some(record) => loading.groups.apply(&record),
            None => {}
        }
        Ok(())
    }

    /// Replays a transaction marker.
    pub fn replay_end(&mut self, producer_id: ProducerId, committed: bool) {
        self.state.loading().groups.offsets.end_transaction(producer_id, committed);
    }

    /// Replays a restore of the cluster, after the records from before it.
    pub fn replay_restore(&mut self, ends: RestoredEnds<'_>) {
        let loading = self.state.loading();
        loading.lost_producers.extend(loading.groups.offsets.lower_to(ends));
    }

    /// Activates the shard after the whole log has been replayed.
    pub fn loaded(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        log_end: Offset,
        high_watermark: Offset,
        now: Now,
    ) -> Responses<T> {
        let limits = RuntimeLimits {
            pending_requests_max: self.config.pending_requests_max,
            commit_timeout: self.config.commit_timeout,
        };
        let LoadingGroups { mut groups, skipped, deleted, lost_producers } = self.state.end_loading();
        // No coordinator ends these transactions, so their offsets would stay unstable if the log has no marker yet.
        lost_producers.into_iter().for_each(|producer_id| groups.offsets.end_transaction(producer_id, false));
        for (kind, records) in skipped {
            tracing::warn!(kind, records, "skipped records of an unknown type");
        }
        self.state = ShardState::Active(CoordinatorRuntime::new(groups, log_end, high_watermark, limits));
        let mut answers = self.state.step(log, now, |groups, step| {
            groups.loaded(now, step);
            groups.delete_topics(&deleted, step);
        });
        answers.extend(self.settle_offsets(log, now));
        answers
    }

    pub fn request(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        caller: &Caller,
        request: GroupRequest,
        handle: T,
        now: Now,
    ) -> Responses<T> {
        if let Some(answer) = self.refused(caller, &request) {
            return vec![(handle, answer)];
        }
        let mut answers = Vec::new();
        if let Some(group_id) = self.unsettled_group_of(&request)
            && let Some(copies) = self.state.machine().map(|groups| copies_in(&groups.image))
            && let Err(error) = self.settle_group(log, group_id, &copies, now, &mut answers)
        {
            answers.push((handle, request.refused(error)));
            return answers;
        }
        if let GroupRequest::JoinGroup(join) = &request
            && join.member_id.is_empty()
        {
            let make_way = |groups: &mut Groups<T>, step: &mut Step<Groups<T>>| {
                groups.convert_empty_to_classic(&join.group_id, now.wall_ms, step);
            };
            answers = self.state.step(log, now, make_way);
            if self.is_unloaded() {
                answers.push((handle, request.refused(ErrorCode::NotCoordinator)));
                return answers;
            }
        }
        let ShardState::Active(runtime) = &mut self.state else { panic!("only an active shard gets this far") };
        let full = request.overloaded();
        let decided = runtime.request(log, now, handle, |groups, handle, step| {
            groups.decide(caller, request, handle, now, step);
        });
        match decided {
            Ok(decided) => answers.extend(decided),
            Err(TooManyRequests(handle)) => answers.push((handle, full)),
        }
        self.state.check_unloaded();
        self.take_uninitialized(log, now);
        answers.extend(self.tick(log, now)); // The request may have set a timer with no delay.
        answers
    }

    /// Takes a new metadata image after topics, partitions or group configs have changed.
    pub fn cluster_changed(&mut self, image: &Arc<Image>) {
        let groups = match &mut self.state {
            ShardState::Loading(loading) => &mut loading.groups,
            ShardState::Active(runtime) => runtime.machine_mut(),
            ShardState::Unloaded => return,
        };
        groups.cluster_changed(image.clone());
    }

    /// Keeps offsets for this time instead of `offsets.retention.minutes`. `None` ends that.
    pub fn hold_expiry(&mut self, retention: Option<Duration>) {
        match &mut self.state {
            ShardState::Loading(loading) => loading.groups.held_retention = retention,
            ShardState::Active(runtime) => runtime.machine_mut().held_retention = retention,
            ShardState::Unloaded => {}
        }
    }

    /// Takes the changes of [`super::topic_changes`], by which the next rebalances are explained.
    pub fn topics_changed(&mut self, changes: &[RebalanceCause]) {
        if let Some(groups) = self.state.machine_mut() {
            groups.note_topic_changes(changes);
        }
    }

    /// Returns the subscription regexes that the caller must resolve. Each is returned only once.
    pub fn take_unresolved_patterns(&mut self) -> Vec<UnresolvedPatterns> {
        self.state.machine_mut().map(Groups::take_unresolved_patterns).unwrap_or_default()
    }

    /// Estimates what [`Self::patterns_resolved`] would add to [`Self::size_bytes`].
    pub fn pattern_growth(&self, group_id: &str, matched: &PatternMatches) -> Growth {
        self.state.machine().map(|groups| groups.pattern_growth(group_id, matched)).unwrap_or_default()
    }

    pub fn postpone_patterns(&mut self, group_id: &str) {
        if let Some(groups) = self.state.machine_mut() {
            groups.postpone_patterns(group_id);
        }
    }

    pub fn patterns_resolved(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        group_id: &str,
        matched: &PatternMatches,
        now: Now,
    ) -> Responses<T> {
        self.state.step(log, now, |groups, step| groups.patterns_resolved(group_id, matched, now, step))
    }

    /// Returns the share partitions that the caller must now initialize at their share coordinators. It reports each
    /// result to [`GroupShard::partitions_initialized`].
    pub fn take_initializations(&mut self) -> Vec<ShareInitialization> {
        let Some(committed) = self.state.active().map(|runtime| runtime.high_watermark()) else { return Vec::new() };
        let mut begun = Vec::new();
        while let Some((_, initialization)) = self.initializations.pop_front_if(|(end, _)| *end <= committed) {
            begun.push(initialization);
        }
        begun
    }

    /// Records the result of an initialization. `is_done` is true if all share coordinators have succeeded.
    pub fn partitions_initialized(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        group_id: &str,
        partitions: &SharePartitions,
        is_done: bool,
        now: Now,
    ) -> Responses<T> {
        self.state.step(log, now, |groups, step| groups.partitions_initialized(group_id, partitions, is_done, step))
    }

    fn take_uninitialized(&mut self, log: &mut dyn PartitionWriter<GroupRecord>, now: Now) {
        let Some(runtime) = self.state.active().filter(|runtime| runtime.machine().shares.has_uninitialized()) else {
            return;
        };
        let mut begun = Vec::new();
        runtime.step(log, now, |groups, _| begun = groups.shares.take_uninitialized());
        let end = runtime.written();
        self.initializations.extend(begun.into_iter().map(|initialization| (end, initialization)));
    }

    /// Deletes the committed offsets of deleted topics.
    pub fn topics_deleted(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        topics: &[DeletedTopic],
        now: Now,
    ) -> Responses<T> {
        if let ShardState::Loading(loading) = &mut self.state {
            loading.deleted.extend_from_slice(topics);
        }
        self.state.step(log, now, |groups, step| groups.delete_topics(topics, step))
    }

    /// Keeps the offsets of deleted topics that can be restored, gives back those of restored topics, and deletes those of
    /// purged ones.
    pub fn settle_offsets(&mut self, log: &mut dyn PartitionWriter<GroupRecord>, now: Now) -> Responses<T> {
        let Some(groups) = self.state.machine() else { return Vec::new() };
        let copies = copies_in(&groups.image);
        let group_ids: Vec<Arc<str>> = groups.offsets.group_ids().cloned().collect();

        let mut answers = Vec::new();
        self.unsettled.clear();
        for group_id in group_ids {
            // After a failure, the group's next request about offsets tries again.
            _ = self.settle_group(log, group_id, &copies, now, &mut answers);
        }
        answers
    }

    /// Fails if the group lacks offsets of a restored topic, without which its consumers would skip records.
    fn settle_group(
        &mut self,
        log: &mut dyn PartitionWriter<GroupRecord>,
        group_id: Arc<str>,
        copies: &Copies,
        now: Now,
        answers: &mut Responses<T>,
    ) -> Result<(), ErrorCode> {
        let due_in = |shard: &Self| shard.loaded_groups().map(|it| it.offsets.settlement(&group_id, &it.image, copies));
        let mut due = due_in(self)?;
        if !due.records.is_empty() {
            answers.extend(self.state.step(log, now, |_, step| {
                step.set_non_atomic();
                due.records.drain(..).for_each(|record| step.record(record));
            }));
            due = due_in(self)?;
        }

        match due.records.is_empty() && !due.awaits_transaction {
            true => self.unsettled.remove(&group_id),
            false => self.unsettled.insert(group_id),
        };
        if due.restores { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) }
    }

    fn unsettled_group_of(&self, request: &GroupRequest) -> Option<Arc<str>> {
        let group_id = match request {
            GroupRequest::OffsetCommit(request) => &request.group_id,
            GroupRequest::OffsetDelete(request) => &request.group_id,
            GroupRequest::OffsetFetch { group, .. } => &group.group_id,
            GroupRequest::TxnOffsetCommit { request, .. } => &request.group_id,
            _ => return None,
        };
        self.unsettled.get(group_id.as_str()).cloned()
    }

    /// Advances the high watermark, and returns the responses that were waiting for it.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<T> {
        self.state.committed(high_watermark)
    }

    /// When [`GroupShard::tick`] must be called next. Any other call may change this time.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.state.next_deadline(|groups| groups.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails deferred responses that have timed out.
    pub fn tick(&mut self, log: &mut dyn PartitionWriter<GroupRecord>, now: Now) -> Responses<T> {
        let pop_due = |groups: &mut Groups<T>| groups.timers.pop_due(now.at);
        self.state.tick(log, now, pop_due, |groups, timer, step| groups.timer(&timer, now, step))
    }

    /// Whether the shard was unloaded: all requests have their responses, and the partition must be loaded again.
    pub fn is_unloaded(&self) -> bool {
        self.state.is_unloaded()
    }

    /// Builds a summary of each group. The list is empty while the partition loads.
    pub fn summaries(&self) -> Vec<GroupSummary> {
        self.state.machine().map(|groups| groups.summaries().collect()).unwrap_or_default()
    }

    /// Builds the summary of one group. As in a Kafka request, an error says why there is none.
    pub fn summary(&self, group_id: &str) -> Result<GroupSummary, ErrorCode> {
        self.loaded_groups()?.summary(group_id).ok_or(ErrorCode::GroupIdNotFound)
    }

    /// Reads the groups that `is_wanted` selects, for the link of another cluster.
    pub fn read_for_link(&self, is_wanted: &dyn Fn(&str) -> bool) -> Result<BTreeMap<String, SourceGroup>, ErrorCode> {
        Ok(self.loaded_groups()?.read_for_link(is_wanted))
    }

    /// The producers whose open transactions have offsets of groups that a link holds.
    pub fn held_offset_producers(&self) -> Result<Vec<ProducerId>, ErrorCode> {
        let groups = self.loaded_groups()?;
        Ok(groups.offsets.pending_producers(&|group_id| groups.is_held(group_id)))
    }

    /// Lists the rebalances of a group since this shard was loaded.
    pub fn rebalances(&self, group_id: &str, now: Instant) -> Result<Rebalances, ErrorCode> {
        let groups = self.loaded_groups()?;
        let exists = groups.shares.contains(group_id) || groups.is_of_another_type(group_id);
        exists.then(|| groups.rebalances.list(group_id, now)).ok_or(ErrorCode::GroupIdNotFound)
    }

    /// Estimates the memory of the state, also during the load. It visits all of it.
    pub fn size_bytes(&self) -> usize {
        match &self.state {
            ShardState::Loading(loading) => loading.groups.size_bytes(),
            state => state.machine().map_or(0, Groups::size_bytes),
        }
    }

    /// Estimates what a request would add to [`Self::size_bytes`].
    pub fn growth(&self, caller: &Caller, request: &GroupRequest) -> Growth {
        self.state.machine().map(|machine| machine.growth(caller, request)).unwrap_or_default()
    }

    /// The memory that the recorded rebalances take.
    pub fn rebalances_bytes(&self) -> usize {
        self.state.machine().map_or(0, |groups| groups.rebalances.size_bytes())
    }

    /// Whether the partition has been loaded, and the shard serves requests.
    pub fn is_active(&self) -> bool {
        self.state.machine().is_some()
    }

    fn loaded_groups(&self) -> Result<&Groups<T>, ErrorCode> {
        let error = if self.is_unloaded() { ErrorCode::NotCoordinator } else { ErrorCode::CoordinatorLoadInProgress };
        self.state.machine().ok_or(error)
    }

    /// The number of requests that still wait for their response.
    pub fn pending_requests(&self) -> usize {
        match &self.state {
            ShardState::Active(runtime) => runtime.pending_requests(),
            ShardState::Loading(_) | ShardState::Unloaded => 0,
        }
    }

    /// Unloads the shard because this broker no longer leads the partition.
    pub fn resign(mut self) -> Responses<T> {
        self.state.resign()
    }

    /// Rejects a request for reasons independent of its group's state. As in Kafka, validation errors come first.
    fn refused(&self, caller: &Caller, request: &GroupRequest) -> Option<GroupResponse> {
        let invalid = match request {
            GroupRequest::Heartbeat(request) if request.group_id.is_empty() => Some(ErrorCode::InvalidGroupId),
            GroupRequest::LeaveGroup(request) if request.group_id.is_empty() => Some(ErrorCode::InvalidGroupId),
            GroupRequest::OffsetDelete(request) if request.group_id.is_empty() => Some(ErrorCode::InvalidGroupId),
            GroupRequest::TxnOffsetCommit { request, .. } if request.group_id.is_empty() => {
                Some(ErrorCode::InvalidGroupId)
            }
            // From this version on, both the protocol type and the protocol name are required (KIP-559).
            GroupRequest::SyncGroup(request)
                if caller.version >= SYNC_NAMES_PROTOCOL_VERSION
                    && (request.protocol_type.is_none() || request.protocol_name.is_none()) =>
            {
                Some(ErrorCode::InconsistentGroupProtocol)
            }
            GroupRequest::SyncGroup(request) if request.group_id.is_empty() => Some(ErrorCode::InvalidGroupId),
            GroupRequest::JoinGroup(request) => {
                let invalid = match request.group_id.is_empty() {
                    true => Some(ErrorCode::InvalidGroupId),
                    false => self.session_timeout_error(request.session_timeout_ms),
                };
                if let Some(error) = invalid {
                    let (error_code, member_id) = (error.code(), request.member_id.clone());
                    return Some(GroupResponse::JoinGroup(JoinGroupResponse {
                        error_code,
                        member_id,
                        ..Default::default()
                    }));
                }
                None
            }
            _ => None,
        };
        let unavailable = match &self.state {
            ShardState::Active(runtime) => runtime.machine().check_link_hold(request),
            ShardState::Loading(_)
                if matches!(request, GroupRequest::TxnOffsetCommit { .. })
                    && caller.version < TXN_OFFSET_COMMIT_KNOWS_LOADING_VERSION =>
            {
                Some(ErrorCode::CoordinatorNotAvailable)
            }
            ShardState::Loading(_) => Some(ErrorCode::CoordinatorLoadInProgress),
            ShardState::Unloaded => Some(ErrorCode::NotCoordinator),
        };
        invalid.or(unavailable).map(|error| request.refused(error))
    }

    fn session_timeout_error(&self, session_timeout_ms: i32) -> Option<ErrorCode> {
        let range = self.config.session_timeout_min.as_millis()..=self.config.session_timeout_max.as_millis();
        let valid = u128::try_from(session_timeout_ms).is_ok_and(|session_timeout| range.contains(&session_timeout));
        (!valid).then_some(ErrorCode::InvalidSessionTimeout)
    }
}
