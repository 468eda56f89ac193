//! What ShareFetch and ShareAcknowledge share (KIP-932): validating the member, parsing and applying acknowledgements,
//! and closing share sessions. The rules are those of `KafkaApis`.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_services::Broker;
use broker_services::request_sender::Peer;
use broker_services::required_acl_permissions::On;
use broker_services::share::partitions::{Acknowledged, SharePartitionKey};
use broker_services::share::sessions::{ClosedSession, SessionKey, SharePartitionId};
use coordinator::share_partition::{AcknowledgeType, Acknowledgement};
use data_plane::request_context::Call;
use env::collections::Collect;
use protocol::{Array, ErrorCode, Uuid};
use record::{Offset, TopicId};
use tokio::sync::oneshot;

/// The maximum length of a member id: that of a UUID string, counted in UTF-16 code units as in Java.
const MEMBER_ID_MAX: usize = 36;

/// Whether this is a valid id for a share group member (`KafkaApis.isMemberIdValid`).
pub fn is_member_id(id: &str) -> bool {
    (1..=MEMBER_ID_MAX).contains(&id.encode_utf16().count())
}

/// Validates and authorizes the group and member id of a request, and returns the key of their share session.
pub fn share_member(call: &Call, group_id: Option<&str>, member_id: Option<&str>) -> Result<SessionKey, ErrorCode> {
    if !call.serves_share_groups() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group_id = group_id.ok_or(ErrorCode::InvalidRequest)?;
    call.check(On::Group(group_id))?;
    let member = member_id.filter(|id| is_member_id(id)).ok_or(ErrorCode::InvalidRequest)?;
    Ok(SessionKey { group_id: group_id.into(), member: member.into() })
}

/// Applies the acknowledgements of a request. Those of one partition succeed or fail together.
pub fn acknowledge(
    call: &Call,
    session: &SessionKey,
    said: RequestAcknowledgements,
) -> BTreeMap<SharePartitionId, Acknowledged> {
    let image = call.broker.image();
    let check = |(id, said): (SharePartitionId, Result<Vec<Acknowledgement>, ErrorCode>)| {
        let topic = image.topics.by_id(id.topic).ok_or(ErrorCode::UnknownTopicId);
        let said = topic.and_then(|topic| {
            let said = said?;
            call.check(On::Topic(&topic.name))?;
            topic.partitions.find(id.partition).map(|_| said).ok_or(ErrorCode::UnknownTopicOrPartition)
        });
        (id, said)
    };
    let said: Vec<_> = said.partitions.into_iter().map(check).collect();
    let is_nothing_said = |said: &Result<Vec<Acknowledgement>, ErrorCode>| said.as_ref().is_ok_and(Vec::is_empty);
    // Kafka's response lists partitions without acknowledgements only if another partition has some.
    let are_all_named = said.iter().any(|(_, said)| said.is_ok() && !is_nothing_said(said));
    let named = said.into_iter().filter(|(_, said)| are_all_named || !is_nothing_said(said));
    let acknowledge = |(id, said): (SharePartitionId, Result<Vec<Acknowledgement>, ErrorCode>)| {
        let outcome = match said {
            Ok(said) if !said.is_empty() => {
                call.broker.share_partitions.acknowledge(&key_of(session, id), &session.member, &said)
            }
            said => Acknowledged::Now(said.map(drop)),
        };
        (id, outcome)
    };
    named.map(acknowledge).collect_map()
}

/// Closes a share session, and waits until the release of its records is persisted. Kafka responds without waiting.
pub async fn close_share_session(call: &Call, key: &SessionKey) {
    let Some(session) = call.broker.share_sessions.end(key) else { return };
    let (written, (done, is_done)) = (release(&call.broker, session), oneshot::channel());
    // The wait needs its own task, because a request is dropped if the broker closes its connection.
    let wait = async move {
        written.await;
        let _ = done.send(());
    };
    call.broker.env.spawn.task("end of a share session", Box::pin(wait));
    let _ = is_done.await;
}

/// The acknowledgements of a request, by partition. A partition with invalid ones has an error instead.
#[derive(Default)]
pub struct RequestAcknowledgements {
    partitions: BTreeMap<SharePartitionId, Result<Vec<Acknowledgement>, ErrorCode>>,
    /// The number of partitions in the request that have acknowledgements, valid or not.
    count: usize,
}

/// An acknowledgement batch as it appears in a ShareFetch or ShareAcknowledge request.
pub struct Batch<'a> {
    pub first_offset: i64,
    pub last_offset: i64,
    pub kinds: Array<'a, i8>,
}

impl RequestAcknowledgements {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Validates and adds one partition's acknowledgement batches. `renews` is the request's `is_renew_ack` flag.
    pub fn add<'a>(
        &mut self,
        (topic, partition): (Uuid, i32),
        batches: impl Iterator<Item = Batch<'a>>,
        version: i16,
        renews: bool,
    ) {
        let (mut said, mut end_before, mut has_any) = (Ok(Vec::new()), -1, false);
        for batch in batches {
            has_any = true;
            if let Ok(so_far) = &mut said {
                match batch.read(end_before, version, renews) {
                    Some(acknowledgement) => so_far.push(acknowledgement),
                    None => said = Err(ErrorCode::InvalidRequest),
                }
            }
            end_before = batch.last_offset;
        }
        self.count += usize::from(has_any);
        self.partitions.insert(SharePartitionId { topic: TopicId(topic.0), partition }, said);
    }
}

impl Batch<'_> {
    fn read(&self, end_before: i64, version: i16, renews: bool) -> Option<Acknowledgement> {
        let records = self.last_offset.checked_sub(self.first_offset)?.checked_add(1)?;
        let is_in_order = records > 0 && self.first_offset >= end_before;
        let is_complete = self.kinds.len() == 1 || self.kinds.len() as i64 == records;
        if !is_in_order || !is_complete {
            return None;
        }
        let offsets = Offset(self.first_offset)..Offset(self.last_offset.checked_add(1)?);
        let is_known = |kind: &AcknowledgeType| *kind != AcknowledgeType::Renew || (version >= 2 && renews);
        let kinds: Option<Vec<AcknowledgeType>> =
            self.kinds.iter().map(|code| AcknowledgeType::of_code(code).filter(is_known)).collect();
        Some(Acknowledgement { offsets, kinds: kinds? })
    }
}

/// Closes the share sessions of a closed connection. The share partitions of a group without any session left on this
/// broker are unloaded, because its offsets may now be altered. Closing only a session does not unload them.
pub fn connection_ended(broker: &Arc<Broker>, peer: &Arc<Peer>) {
    let mut groups: BTreeSet<Arc<str>> = broker.share_sessions.take_group_of(peer).into_iter().collect_set();
    let mut releases = Vec::new();
    for session in broker.share_sessions.end_all_of(peer) {
        groups.insert(session.key.group_id.clone());
        releases.push(release(broker, session));
    }
    if groups.is_empty() {
        return;
    }
    let (env, broker) = (broker.env.clone(), broker.clone());
    let leave = async move {
        for release in releases {
            release.await;
        }
        for group_id in &groups {
            broker.share_sessions.if_unused(group_id, || broker.share_partitions.group_left(group_id));
        }
    };
    env.spawn.task("end of a connection with share sessions", Box::pin(leave));
}

/// Releases the records of a closed session at once, and returns a future that waits for the state writes. Until then
/// the group stays in use, because unloading its share partitions would lose the delivery counts of these records.
fn release(broker: &Arc<Broker>, session: ClosedSession) -> impl Future<Output = ()> + use<> {
    let key = &session.key;
    let release = |id: &SharePartitionId| broker.share_partitions.release(&key_of(key, *id), &key.member);
    let writes: Vec<Acknowledged> = session.partitions.iter().map(release).collect();
    let (broker, group_id) = (broker.clone(), key.group_id.clone());
    async move {
        for write in writes {
            let _ = write.outcome().await; // After a failed write, the records stay acquired until their locks expire.
        }
        broker.share_sessions.released(session, || broker.share_partitions.group_left(&group_id));
    }
}

pub fn key_of(session: &SessionKey, id: SharePartitionId) -> SharePartitionKey {
    SharePartitionKey { group_id: session.group_id.clone(), topic: id.topic, partition: id.partition }
}

/// Returns the error message for a rejected acknowledgement.
pub fn message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::CoordinatorNotAvailable => "The share coordinator could not be reached.",
        ErrorCode::InvalidRecordState => "The member does not have these records, or has acknowledged them already.",
        ErrorCode::InvalidRequest => "The acknowledgements are not in order, or reach beyond what was acquired.",
        ErrorCode::NotLeaderOrFollower => "Another broker leads the partition.",
        ErrorCode::UnknownTopicId => "There is no topic with this id.",
        ErrorCode::UnknownTopicOrPartition => "Nothing of this partition is acquired here.",
        _ => "The acknowledgement could not be written.",
    }
}
