//! The state machine for all groups of one `__consumer_offsets` partition: routes requests and timers to their group,
//! and applies records. The handlers are in `classic/`, `consumer/`, `share/`, `streams/` and `offsets/`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, StateMachine, Step, Timers, WriteFailure};
use env::{Instant, Rng};
use metadata::Image;
use metadata::links::Selection;
use private_api::rebalances::CauseKind;
use protocol::ErrorCode;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::heartbeat_response::HeartbeatResponse;
use protocol::join_group_request::JoinGroupRequest;
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::leave_group_response::LeaveGroupResponse;
use protocol::sync_group_request::SyncGroupRequest;
use protocol::sync_group_response::SyncGroupResponse;

use super::classic::{GroupContext, HeartbeatError, MemberError, left};
use super::consumer::cancel_timers;
use super::offsets::kept_offsets::may_return;
use super::offsets::{DeletedTopic, Offsets};
use super::rebalances::{Operation, RebalanceLog};
use super::share::ShareGroups;
use super::{
    Caller, ClassicGroup, ConsumerChange, ConsumerGroup, GroupConfig, GroupRecord, GroupRequest, GroupResponse,
    StreamsChange, StreamsGroups, VisibleTopics,
};

/// Before this version, LeaveGroup has a single member id instead of a list of members.
const LEAVE_SEVERAL_VERSION: i16 = 3;

pub(crate) struct Groups<T> {
    pub(super) config: Arc<GroupConfig>,
    pub(super) rng: Arc<dyn Rng>,
    /// The classic groups. A group id is in at most one of `groups`, `consumers`, `shares` and `streams`.
    pub(super) groups: BTreeMap<Arc<str>, ClassicGroup<T>>,
    pub(super) consumers: BTreeMap<Arc<str>, ConsumerGroup>,
    pub(super) shares: ShareGroups,
    /// The classic group that replaces a consumer group once the current operation's records are applied.
    pub(super) downgraded: Option<ClassicGroup<T>>,
    pub(super) streams: StreamsGroups,
    /// The consumer and streams groups whose metadata hash must be recomputed, because topics may have changed.
    pub(super) stale: BTreeSet<Arc<str>>,
    /// The consumer groups whose regexes have not been resolved since topics last changed.
    pub(super) outdated: BTreeSet<Arc<str>>,
    /// The consumer groups that wait for their regexes to be resolved.
    pub(super) unresolved: BTreeMap<Arc<str>, VisibleTopics>,
    /// When each consumer group last started a resolution of its regexes.
    pub(super) resolved_at: BTreeMap<Arc<str>, Instant>,
    /// The metadata image as of the last change of topics, partitions or group configs.
    pub(super) image: Arc<Image>,
    /// The groups that demoted links hold, as of `image`.
    pub(super) demoted: Vec<Selection>,
    pub(super) offsets: Offsets,
    pub(super) rebalances: RebalanceLog,
    pub(super) operation: Operation,
    pub(super) timers: Timers<Timer>,
    /// The group id after which an interrupted scan for expired offsets continues.
    pub(super) expired_up_to: Option<Arc<str>>,
    /// The longer retention of offsets that applies in place of the configured one.
    pub(super) held_retention: Option<Duration>,
    /// Groups that exist without any record. As in Kafka, they are not listed or described until the next write.
    pub(super) unrecorded: BTreeSet<Arc<str>>,
    // Whether the partition is still loading. During the load, a classic group's record replaces the group; afterwards
    // it only sets the assignment.
    loading: bool,
}

/// The key of a timer: its group id, and its member id if it has one.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Timer {
    ConsumerJoin(Arc<str>, Arc<str>),
    ConsumerRevocation(Arc<str>, Arc<str>),
    ConsumerSession(Arc<str>, Arc<str>),
    ConsumerSync(Arc<str>, Arc<str>),
    Expiry,
    Join(Arc<str>),
    Session(Arc<str>, Arc<str>),
    ShareSession(Arc<str>, Arc<str>),
    /// The initial rebalance delay of a streams group that was empty.
    StreamsDelay(Arc<str>),
    StreamsRevocation(Arc<str>, Arc<str>),
    StreamsSession(Arc<str>, Arc<str>),
    Sync(Arc<str>),
}

impl Timer {
    /// The cause of the rebalance that follows if this timer removes a member.
    fn removal_cause(&self) -> CauseKind {
        match self {
            Timer::ConsumerSession(..) | Timer::Session(..) | Timer::ShareSession(..) | Timer::StreamsSession(..) => {
                CauseKind::SessionTimeout
            }
            _ => CauseKind::RebalanceTimeout,
        }
    }
}

impl<T> StateMachine for Groups<T> {
    type Record = GroupRecord;
    type RequestHandle = T;
    type Response = GroupResponse;

    fn apply(&mut self, record: &GroupRecord) {
        self.unrecorded.clear();
        if !self.loading {
            self.note_record(record);
        }
        match record {
            GroupRecord::Consumer { group_id, change } => self.apply_to_consumers(group_id, change),
            GroupRecord::GroupMetadata { group_id, value: None } => {
                if let Some(group) = self.groups.remove(group_id.as_str()) {
                    group.cancel_timers(&mut self.timers);
                }
                self.keep_for_offsets(group_id);
            }
            GroupRecord::GroupMetadata { group_id, value: Some(value) } => {
                self.consumers.remove(group_id.as_str());
                self.shares.remove(group_id);
                if let Some(group) = self.downgraded.take() {
                    group.members.keys().for_each(|id| cancel_timers(&mut self.timers, group_id, id));
                    self.groups.insert(group.id.clone(), group);
                    return self.note_applied_record(record);
                }
                self.streams.remove(group_id);
                match self.groups.get_mut(group_id.as_str()) {
                    Some(group) if !self.loading => group.confirm(value),
                    _ => {
                        let group_id: Arc<str> = Arc::from(group_id.as_str());
                        self.groups.insert(group_id.clone(), ClassicGroup::from_record(group_id, value));
                    }
                }
            }
            GroupRecord::OffsetCommit { group_id, topic, partition, value } => {
                if let Some(value) = value {
                    self.find_or_create_simple(group_id, value.commit_timestamp);
                }
                self.offsets.apply(group_id, topic, *partition, value.as_ref());
            }
            GroupRecord::Share { group_id, change } => self.apply_to_shares(group_id, change),
            GroupRecord::Streams { group_id, change } => self.apply_to_streams(group_id, change),
            GroupRecord::TransactionEnd { producer_id, committed, .. } => {
                self.offsets.end_transaction(*producer_id, *committed);
            }
            GroupRecord::TransactionalOffsetCommit { producer, group_id, topic, partition, value } => {
                self.apply_in_transaction(producer.id, group_id, topic, *partition, value);
            }
        }
        if !self.loading {
            self.note_applied_record(record);
        }
    }

    fn append_failed(&mut self, records: &[GroupRecord], _: WriteFailure, now: Now, step: &mut Step<Self>) {
        self.downgraded = None;
        for record in records {
            if let GroupRecord::Consumer { group_id, .. } = record {
                let group_id = Arc::from(group_id.as_str());
                self.restart_consumer_timers(&group_id, now);
                self.stale.insert(group_id);
            }
            if let GroupRecord::Share { group_id, .. } = record {
                self.share_group_refused(group_id, now);
            }
            if let GroupRecord::Streams { group_id, .. } = record {
                let group_id = Arc::from(group_id.as_str());
                self.streams.retain_member_offsets(&group_id);
                self.restart_streams_timers(&group_id, now);
                self.stale.insert(group_id);
            }
            if let GroupRecord::GroupMetadata { group_id, value: Some(_) } = record
                && let Some(mut context) = self.context(group_id, now, step)
            {
                context.assignment_refused();
            }
        }
    }

    fn drain(&mut self) -> Vec<(T, GroupResponse)> {
        self.groups.values_mut().flat_map(|group| group.take_waiting(ErrorCode::None)).collect()
    }
}

impl<T> Groups<T> {
    /// Creates an empty state machine, into which the log must then be replayed.
    pub fn new(config: Arc<GroupConfig>, rng: Arc<dyn Rng>, image: Arc<Image>) -> Groups<T> {
        Groups {
            config,
            rng,
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            shares: ShareGroups::default(),
            downgraded: None,
            streams: StreamsGroups::default(),
            stale: BTreeSet::new(),
            outdated: BTreeSet::new(),
            unresolved: BTreeMap::new(),
            resolved_at: BTreeMap::new(),
            rebalances: RebalanceLog::new(&image),
            operation: Operation::default(),
            demoted: image.operations.demoted_groups(),
            image,
            offsets: Offsets::default(),
            timers: Timers::default(),
            expired_up_to: None,
            held_retention: None,
            unrecorded: BTreeSet::new(),
            loading: true,
        }
    }

    /// Finishes the load, and starts the session timers of all members.
    pub fn loaded(&mut self, now: Now, step: &mut Step<Self>) {
        self.loading = false;
        self.begin_operation(now);
        self.rebalances.since_ms = now.wall_ms;
        self.timers.set(Timer::Expiry, now.at + self.config.retention_check_interval);
        for group_id in self.groups.keys().cloned().collect::<Vec<_>>() {
            let mut context = self.context(&group_id, now, step).expect("the key is from this map");
            for member_id in context.group.members.keys().cloned().collect::<Vec<_>>() {
                context.extend_session(&member_id);
            }
            if context.group.members.len() > context.config.members_max {
                context.prepare_rebalance(
                    "the loaded group exceeds group.max.size; rebalancing lets all members commit first",
                );
            }
        }
        self.note_changed_topics();
        for group_id in self.stale.clone() {
            self.restart_consumer_timers(&group_id, now);
            self.restart_streams_timers(&group_id, now);
        }
        self.shares_loaded(now);
    }

    /// Takes a metadata image with changed topics or partitions. Each group checks for changes at its next heartbeat.
    pub fn cluster_changed(&mut self, image: Arc<Image>) {
        self.demoted = image.operations.demoted_groups();
        self.image = image;
        self.note_changed_topics();
        self.shares.topics_changed();
    }

    fn note_changed_topics(&mut self) {
        self.outdated = self.consumers.keys().cloned().collect();
        self.stale = self.outdated.iter().chain(self.streams.ids()).cloned().collect();
    }

    pub fn find(&self, group_id: &str) -> Option<&ClassicGroup<T>> {
        self.groups.get(group_id)
    }

    pub fn find_or_create(&mut self, group_id: &str, now_ms: i64) -> &mut ClassicGroup<T> {
        if !self.groups.contains_key(group_id) {
            let group = ClassicGroup::new(Arc::from(group_id), now_ms);
            self.groups.insert(group.id.clone(), group);
        }
        self.groups.get_mut(group_id).expect("the group exists by now")
    }

    /// Creates a simple classic group for offsets that have no group, as committed by consumers with manual assignment.
    pub fn find_or_create_simple(&mut self, group_id: &str, now_ms: i64) {
        let is_of_members =
            self.consumers.contains_key(group_id) || self.shares.contains(group_id) || self.streams.contains(group_id);
        if !is_of_members {
            self.find_or_create(group_id, now_ms);
        }
    }

    /// Moves the offsets of a deleted group to a simple classic group, so that they survive a change of the group type.
    fn keep_for_offsets(&mut self, group_id: &str) {
        if self.offsets.of_group(group_id).is_some() {
            self.find_or_create_simple(group_id, 0);
        }
    }

    fn apply_to_consumers(&mut self, group_id: &str, change: &ConsumerChange) {
        if let ConsumerChange::Group(None) = change {
            self.consumers.remove(group_id);
            self.stale.remove(group_id);
            self.outdated.remove(group_id);
            self.resolved_at.remove(group_id);
            return self.keep_for_offsets(group_id);
        }
        match self.consumers.get_mut(group_id) {
            Some(group) => group.apply(change),
            None if change.is_tombstone() => {} // The record that this tombstone deletes was compacted away.
            None => {
                let mut group = ConsumerGroup::default();
                group.apply(change);
                self.consumers.insert(Arc::from(group_id), group);
                // Any classic group with this id was empty, or its tombstone would have come first.
                self.groups.remove(group_id);
            }
        }
    }

    fn apply_to_streams(&mut self, group_id: &str, change: &StreamsChange) {
        if self.streams.apply(group_id, change) {
            // Any classic group with this id was empty, or its tombstone would have come first.
            self.groups.remove(group_id);
        }
        if let StreamsChange::Group(None) = change {
            self.stale.remove(group_id);
            self.timers.cancel(&Timer::StreamsDelay(group_id.into()));
            self.keep_for_offsets(group_id);
        }
    }

    pub fn context<'a>(
        &'a mut self,
        group_id: &str,
        now: Now,
        step: &'a mut Step<Self>,
    ) -> Option<GroupContext<'a, T>> {
        let group = self.groups.get_mut(group_id)?;
        let (rebalances, timers) = (&mut self.rebalances, &mut self.timers);
        Some(GroupContext { config: &self.config, group, now, rebalances, rng: &*self.rng, step, timers })
    }

    pub fn decide(&mut self, caller: &Caller, request: GroupRequest, handle: T, now: Now, step: &mut Step<Self>) {
        self.begin_operation(now);
        match request {
            GroupRequest::ConsumerGroupDescribe(groups) => {
                let described = groups.iter().map(|group_id| self.describe_consumer_group(group_id));
                step.respond(handle, GroupResponse::ConsumerGroupDescribe(described.collect()));
            }
            GroupRequest::ConsumerGroupHeartbeat(request) => {
                self.consumer_heartbeat(caller, request, handle, now, step)
            }
            GroupRequest::DeleteGroups(groups) => self.delete_groups(&groups, handle, step),
            GroupRequest::DescribeGroups(groups) => {
                let described = groups.iter().map(|group_id| self.describe(caller, group_id));
                step.respond(handle, GroupResponse::DescribeGroups(described.collect()));
            }
            GroupRequest::EndTransaction { producer_id, producer_epoch, coordinator_epoch, committed, version } => {
                let end =
                    GroupRecord::TransactionEnd { producer_id, producer_epoch, coordinator_epoch, committed, version };
                step.record(end);
                step.respond(handle, GroupResponse::EndTransaction(ErrorCode::None));
            }
            GroupRequest::Heartbeat(request) => self.heartbeat(&request, handle, now, step),
            GroupRequest::JoinGroup(request) => self.join_group(caller, request, handle, now, step),
            GroupRequest::LeaveGroup(request) => self.leave_group(caller, request, handle, now, step),
            GroupRequest::ListGroups(request) => step.respond(handle, GroupResponse::ListGroups(self.list(&request))),
            GroupRequest::OffsetCommit(request) => self.commit_offsets(caller, request, handle, now, step),
            GroupRequest::OffsetDelete(request) => self.delete_offsets(&request, handle, step),
            GroupRequest::OffsetFetch { group, require_stable } => {
                step.respond(handle, GroupResponse::OffsetFetch(self.fetch_offsets(&group, require_stable)));
            }
            GroupRequest::ShareGroup(request) => self.share_request(&request, handle, now, step),
            GroupRequest::ShareGroupDescribe(groups) => {
                let described = groups.iter().map(|group_id| self.describe_share_group(group_id));
                step.respond(handle, GroupResponse::ShareGroupDescribe(described.collect()));
            }
            GroupRequest::ShareGroupHeartbeat(request) => self.share_heartbeat(caller, &request, handle, now, step),
            GroupRequest::StreamsGroupDescribe(groups) => {
                let described = groups.iter().map(|group_id| self.describe_streams_group(group_id));
                step.respond(handle, GroupResponse::StreamsGroupDescribe(described.collect()));
            }
            GroupRequest::StreamsGroupHeartbeat(request) => self.streams_heartbeat(caller, &request, handle, now, step),
            GroupRequest::SyncGroup(request) => self.sync_group(request, handle, now, step),
            GroupRequest::TxnOffsetCommit { request, guard } => {
                self.commit_offsets_in_transaction(caller, request, guard, handle, now, step);
            }
        }
    }

    pub fn timer(&mut self, timer: &Timer, now: Now, step: &mut Step<Self>) {
        self.begin_operation(now);
        self.operation.timeout = Some(timer.removal_cause());
        match timer {
            Timer::ConsumerRevocation(group_id, member_id) => {
                self.consumer_revocation_timer(group_id, member_id, now, step);
            }
            Timer::ConsumerSession(group_id, member_id) => self.consumer_session_timer(group_id, member_id, now, step),
            Timer::ConsumerJoin(group_id, member_id) | Timer::ConsumerSync(group_id, member_id) => {
                self.consumer_rebalance_timer(group_id, member_id, now, step);
            }
            Timer::Expiry => self.expire(now, step),
            Timer::Join(group_id) => {
                if let Some(mut context) = self.context(group_id, now, step) {
                    context.join_timer();
                }
            }
            Timer::Session(group_id, member_id) => {
                if let Some(mut context) = self.context(group_id, now, step) {
                    context.session_timer(member_id);
                }
            }
            Timer::ShareSession(group_id, member_id) => self.share_session_timer(group_id, member_id, step),
            Timer::StreamsDelay(group_id) => self.streams_delay_timer(group_id, now, step),
            Timer::StreamsRevocation(group_id, member_id) => self.streams_revocation_timer(group_id, member_id, step),
            Timer::StreamsSession(group_id, member_id) => self.streams_session_timer(group_id, member_id, step),
            Timer::Sync(group_id) => {
                if let Some(mut context) = self.context(group_id, now, step) {
                    context.sync_timer();
                }
            }
        }
    }

    pub fn delete_topics(&self, topics: &[DeletedTopic], step: &mut Step<Self>) {
        step.set_non_atomic();
        let (kept, gone): (Vec<_>, Vec<_>) = topics.iter().cloned().partition(|it| may_return(it.id, &self.image));
        let with_ids = kept.iter().flat_map(|topic| self.offsets.records_with_id(topic));
        with_ids.chain(self.offsets.tombstones_of_topics(&gone)).for_each(|record| step.record(record));
        self.remove_share_topics(topics, step);
    }

    fn join_group(
        &mut self,
        caller: &Caller,
        mut request: JoinGroupRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        if caller.version == 0 {
            request.rebalance_timeout_ms = request.session_timeout_ms; // JoinGroup version 0 has no rebalance timeout.
        }
        let group_id = request.group_id.clone();
        if let Some(group) = self.consumers.get(group_id.as_str()) {
            if !group.members.is_empty() {
                return self.join_consumer_group(caller, &request, handle, now, step);
            }
            let error = match request.member_id.is_empty() {
                true => ErrorCode::CoordinatorNotAvailable, // The write that deletes the empty group has just failed.
                false => ErrorCode::UnknownMemberId,
            };
            let (error_code, member_id) = (error.code(), request.member_id);
            let answer = JoinGroupResponse { error_code, member_id, ..Default::default() };
            return step.respond(handle, GroupResponse::JoinGroup(answer));
        }
        if self.shares.contains(&group_id) {
            let error_code = ErrorCode::InconsistentGroupProtocol.code();
            return step
                .respond(handle, GroupResponse::JoinGroup(JoinGroupResponse { error_code, ..Default::default() }));
        }
        if let Some(group) = self.streams.get(&group_id) {
            let error = match group.members.is_empty() {
                true => ErrorCode::CoordinatorNotAvailable, // The write that deletes the empty group has just failed.
                false => ErrorCode::InconsistentGroupProtocol,
            };
            let answer = JoinGroupResponse { error_code: error.code(), ..Default::default() };
            return step.respond(handle, GroupResponse::JoinGroup(answer));
        }
        let known = self.groups.contains_key(group_id.as_str());
        if !known && !request.member_id.is_empty() {
            let (error_code, member_id) = (ErrorCode::UnknownMemberId.code(), request.member_id);
            let answer = JoinGroupResponse { error_code, member_id, ..Default::default() };
            return step.respond(handle, GroupResponse::JoinGroup(answer));
        }
        let group = self.find_or_create(&group_id, now.wall_ms);
        if !known {
            // As in Kafka, the new group is written before it has a member.
            step.record(group.to_record(&Default::default()));
        }
        let mut context = self.context(&group_id, now, step).expect("the group exists by now");
        context.join_group(caller, request, handle);
    }

    fn sync_group(&mut self, request: SyncGroupRequest, handle: T, now: Now, step: &mut Step<Self>) {
        let group_id = request.group_id.clone();
        if self.groups.contains_key(group_id.as_str()) {
            let mut context = self.context(&group_id, now, step).expect("it is there");
            return context.sync_group(request, handle);
        }
        if self.consumers.contains_key(group_id.as_str()) {
            return self.sync_consumer_group(&request, handle, now, step);
        }
        let error_code = ErrorCode::UnknownMemberId.code();
        step.respond(handle, GroupResponse::SyncGroup(SyncGroupResponse { error_code, ..Default::default() }));
    }

    fn heartbeat(&mut self, request: &HeartbeatRequest, handle: T, now: Now, step: &mut Step<Self>) {
        let of_consumer = self.classic_heartbeat(request, now);
        let outcome = of_consumer
            .or_else(|| self.context(&request.group_id, now, step).map(|mut context| context.heartbeat(request)));
        let outcome = outcome.unwrap_or(Err(HeartbeatError::Member(MemberError::UnknownMemberId)));
        let error = outcome.err().map_or(ErrorCode::None, HeartbeatError::error_code);
        let answer = HeartbeatResponse { error_code: error.code(), ..Default::default() };
        step.respond(handle, GroupResponse::Heartbeat(answer));
    }

    fn leave_group(&mut self, caller: &Caller, request: LeaveGroupRequest, handle: T, now: Now, step: &mut Step<Self>) {
        let names_one = caller.version < LEAVE_SEVERAL_VERSION && request.members.is_empty();
        let members = match names_one {
            true => vec![MemberIdentity { member_id: request.member_id, ..Default::default() }],
            false => request.members,
        };
        let of_consumers = self.classic_leave(&request.group_id, &members, now, step);
        let gone = of_consumers
            .or_else(|| self.context(&request.group_id, now, step).map(|mut context| context.leave_group(&members)));
        let unknown = || members.iter().map(|member| left(member, Err(MemberError::UnknownMemberId))).collect();
        let left = gone.unwrap_or_else(unknown);
        step.respond(handle, GroupResponse::LeaveGroup(LeaveGroupResponse { members: left, ..Default::default() }));
    }
}
