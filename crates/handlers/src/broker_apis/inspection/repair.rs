//! Handles the queries about the repair of damaged records. To read a replica needs ClusterAction. To list a topic's
//! faulty ranges needs Describe on it, and to give some up needs Delete, as DeleteRecords does.
use std::ops::Range;
use std::time::Duration;

use broker_services::channels::controller_channel::Purpose;
use broker_services::future_combinators::before;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use data_plane::resource_descriptions::Subjects;
use private_api::admin_messages::{Operation, Response};
use private_api::cleanup_holds::HoldCleanupLimits;
use private_api::confirmation::{ConfirmRecords, Confirmed};
use private_api::health::FaultyRange;
use private_api::repair::{RANGES_MAX, ReadReplica, RepairTopic, ReplicaRead};
use protocol::{ApiKey, ErrorCode};
use record::{Offset, TopicId, TopicPartition};
use replication::tiering::Tiering;

use super::audit;
use super::groups::check_is_broker;
use super::refusal::Refusal;

const NOTE_TIMEOUT: Duration = Duration::from_secs(1);
const REQUIRED_NOTE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn confirm_records(call: &Call, query: ConfirmRecords) -> Result<Result<Confirmed, String>, Refusal> {
    check_is_broker(call)?;
    Ok(call.broker.replicas.confirm_records(&query).await)
}

pub(super) async fn hold_cleanup_limits(call: &Call, query: HoldCleanupLimits) -> Result<usize, Refusal> {
    check_is_broker(call)?;
    Ok(call.broker.replicas.hold_cleanup_limits(&query))
}

pub(super) async fn read_replica(call: &Call, query: ReadReplica) -> Result<ReplicaRead, Refusal> {
    check_is_broker(call)?;
    Ok(call.broker.replicas.read_replica(&query).await)
}

pub(super) async fn topic(call: &Call, query: RepairTopic) -> Result<Vec<FaultyRange>, Refusal> {
    let api = if query.give_up.is_empty() { ApiKey::ListOffsets } else { ApiKey::DeleteRecords };
    call.check_as(api, On::Topic(&query.topic))?;
    let topic_id = call.broker.image().topics.by_name(&query.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
    if query.give_up.len().max(query.outcomes.len()) > RANGES_MAX {
        return Err(Refusal::invalid(format!(
            "at most {RANGES_MAX} ranges can be given up, and outcomes stated, at once"
        )));
    }

    let linked = call.broker.image().linked_topic_by_name(&query.topic).map(|(_, linked)| linked);
    let gives_up = query.give_up.iter().any(|(_, offsets)| !offsets.is_empty());
    if let Some(linked) = linked.filter(|linked| gives_up && linked.state.is_fetched()) {
        let (topic, link) = (&query.topic, linked.link);
        let text = format!(
            "{topic} is a mirror, whose source has these records. Run `ottla link repair {link} {topic} --copy-again`, or \
             fail the link over first if the source is gone"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, text));
    }

    let may_have_standby = match call.broker.links().filter(|_| gives_up) {
        Some(links) => links.has_link_file().await,
        None => false,
    };
    if may_have_standby && !query.has_no_standby {
        let text = "this broker has a file in ottla.link.config.dir, so a standby may have these records. Switch over to it, and \
                    run `ottla link repair NAME TOPIC --copy-again` here. If no standby has them, add --no-standby";
        return Err(Refusal::new(ErrorCode::PolicyViolation, text));
    }
    if gives_up && !call.broker.image().operations.has_given_up_offsets(topic_id) {
        note_give_up(call, topic_id, may_have_standby).await?;
    }

    // The command renews its consent twice a second, which is no further change.
    let changed = call.broker.replicas.allow_give_up(&query);
    let allowed = query.give_up.iter().filter(|(index, _)| changed.contains(index));
    audit::record(call, api, allowed.map(|(index, offsets)| describe_consent(&query, *index, offsets)).collect());

    let mut ranges = call.broker.replicas.describe_repairs(&query);
    if let Some(tiering) = &call.broker.tiering {
        give_up_remote(call, tiering, &query).await?;
        ranges.extend(tiering.lost_ranges(&query));
        ranges.truncate(RANGES_MAX);
    }
    Ok(ranges)
}

/// A standby may have the records, which matters once a reversal makes the topic its mirror. Without links, a repair must
/// also work while the quorum is down or runs an earlier release.
async fn note_give_up(call: &Call, topic_id: TopicId, is_required: bool) -> Result<(), Refusal> {
    let timeout = if is_required { REQUIRED_NOTE_TIMEOUT } else { NOTE_TIMEOUT };

    let (clock, operation) = (&*call.broker.env.clock, Operation::NoteGiveUp { topic_id: topic_id.to_string() });
    let noted = Box::pin(call.broker.controller_channel.run(Purpose::Links, operation));
    let reason = match before(clock, clock.now() + timeout, noted).await {
        Some(Ok((_, Some(Response::Accepted(_))))) => return Ok(()),
        Some(Ok((_, Some(Response::Refused { reasons, .. })))) => reasons.join(" "),
        _ => "No active controller of this release has responded.".to_owned(),
    };

    if is_required {
        let text = format!(
            "this broker has a file in ottla.link.config.dir, so the quorum must first store that offsets are given up. {reason} \
             Run the command again when that is over"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, text));
    }
    tracing::warn!(%topic_id, "the metadata does not record this give-up; after a link's reversal run `ottla link verify --deep`");
    Ok(())
}

async fn give_up_remote(call: &Call, tiering: &Tiering, query: &RepairTopic) -> Result<(), Refusal> {
    for FaultyRange { partition, start, end, .. } in tiering.lost_ranges(query) {
        let lost = start..end.unwrap_or(start);
        let covers = |offsets: &Range<i64>| offsets.start <= lost.start && lost.end <= offsets.end;
        if !query.give_up.iter().any(|(index, offsets)| *index == partition && covers(offsets)) {
            continue;
        }

        let name = TopicPartition::new(query.topic.as_str(), partition);
        let give_up = async {
            let result = tiering.give_up(&name, &(Offset(lost.start)..Offset(lost.end))).await;
            result.map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, error.to_string()))
        };
        let subjects = Subjects::one(describe_consent(query, partition, &lost));
        audit::audited(call, ApiKey::DeleteRecords, subjects, give_up).await?;
    }
    Ok(())
}

fn describe_consent(query: &RepairTopic, index: i32, offsets: &Range<i64>) -> String {
    let partition = format!("partition {}-{index}", query.topic);
    if offsets.is_empty() {
        return format!("{partition} gives up nothing more");
    }
    let force = if query.is_forced { " with force" } else { "" };
    let outcomes = query.outcomes.iter().filter(|(place, _)| place.partition == index);
    let outcomes: String =
        outcomes.map(|(place, commits)| format!(", {} {place}", if *commits { "commit" } else { "abort" })).collect();
    format!("{partition} may give up offsets {} to {}{force}{outcomes}", offsets.start, offsets.end - 1)
}
