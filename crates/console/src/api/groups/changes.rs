//! Resets the offsets of a group, and deletes a group. A reset returns exact requests that apply and undo its diff, and
//! both are refused once the group's offsets differ from those of the diff.
use std::fmt::Write as _;

use client::admin::committed_offsets;
use client::admin::groups::{self, Group};
use client::admin::offset_reset::{self, OffsetChange, ResetPosition, ResetTarget, TargetOffsets};
use client::offset_lookup::OffsetSpec;
use client::shell_words::quoted;
use record::TopicPartition;
use serde::{Deserialize, Serialize};

use super::OneGroup;
use super::detail::MemberName;
use crate::{ApiError, Caller, Change, Command, Int64, Outcome};

/// The most members that are listed as blockers.
const BLOCKERS_MAX: usize = 100;

/// It has either `to` or `offsets`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct OffsetReset {
    group: String,
    to: Option<ResetTo>,
    /// With `to`: only these topics, also ones that the group has not read yet. By default, all with offsets.
    #[serde(default)]
    topics: Vec<String>,
    /// With `topics`: only these partitions.
    #[serde(default)]
    partitions: Vec<i32>,
    /// Exact changes, as in the `details` of a dry run. To undo a reset, send them with `old` and `new` swapped.
    offsets: Option<Vec<OffsetMove>>,
}

#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum ResetTo {
    Earliest,
    Latest,
    /// The first record at or after this time, in milliseconds since 1970.
    TimeMs(Int64),
    Offset(Int64),
    /// This many offsets forward, or back if it is negative, but not beyond the log.
    Shift(Int64),
}

/// Null means that the group has no offset in the partition.
#[derive(Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct OffsetMove {
    topic: String,
    partition: i32,
    /// The offset that the group must have, or else nothing is changed. It must be given, even if it is null.
    #[serde(deserialize_with = "Option::deserialize")]
    old: Option<Int64>,
    #[serde(deserialize_with = "Option::deserialize")]
    new: Option<Int64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ResetDetails {
    /// All partitions that the reset changes.
    offsets: Vec<OffsetMove>,
    /// How many offsets the group goes back, and so reads again.
    rewound: Int64,
    /// How many offsets the group skips.
    skipped: Int64,
    /// The first 100 members that must stop before the reset can be applied.
    blockers: Vec<MemberName>,
}

pub(super) async fn reset(caller: Caller, request: OffsetReset) -> Result<Outcome<ResetDetails>, ApiError> {
    let (session, name) = (&caller.session, request.group.as_str());
    let (target, command) = match (request.to, &request.offsets) {
        (Some(to), None) if request.partitions.is_empty() || !request.topics.is_empty() => to_position(&request, to)?,
        (Some(_), None) => {
            return Err(ApiError::invalid("partitions are named without a topic").remedy("name their topics too"));
        }
        (None, Some(moves)) if request.topics.is_empty() && request.partitions.is_empty() => to_offsets(name, moves)?,
        _ => {
            return Err(ApiError::invalid(
                "a reset has either `to`, with `topics` and `partitions` if needed, or only `offsets`",
            ));
        }
    };
    let may_create = !request.topics.is_empty() || request.offsets.is_some();
    let group = offset_reset::check_group(session, name, may_create, caller.is_dry_run).await?;
    let plan = offset_reset::plan(session, name, group.as_ref().map(|group| group.kind), target).await?;
    if !caller.is_dry_run && !plan.goals.is_empty() {
        offset_reset::execute(session, &plan).await?;
    }
    let is_changed =
        |change: &&OffsetChange| plan.goals.contains_key(&TopicPartition::new(change.topic.as_str(), change.partition));
    let changes: Vec<&OffsetChange> = plan.changes.iter().filter(is_changed).collect();
    let details = details_of(&changes, group.as_ref());
    let summary = match changes.len() {
        0 => format!("Leave the offsets of {name} as they are, since none would move."),
        1 => format!("Move the offset of {name} in 1 partition."),
        count => format!("Move the offsets of {name} in {count} partitions."),
    };
    let warnings = [
        group.as_ref().and_then(blocker_warning),
        group.is_none().then(|| "the group does not exist, so the reset creates it".to_owned()),
        group.as_ref().filter(|group| group.kind == "share").map(|_| SHARE_WARNING.to_owned()),
    ];
    let outcome = Outcome::new(&caller, summary, Command::new("")).warnings(warnings.into_iter().flatten());
    let changes = changes.iter().map(|change| Change {
        subject: format!("{}/{}", change.topic, change.partition),
        before: change.old.map(|offset| offset.to_string()),
        after: change.new.map(|offset| offset.to_string()),
    });
    Ok(Outcome { command, ..outcome.changes(changes) }.details(details))
}

const SHARE_WARNING: &str =
    "a share group forgets which later records it has acknowledged, and an undo does not bring that back";

fn to_position(request: &OffsetReset, to: ResetTo) -> Result<(ResetTarget<'_>, String), ApiError> {
    let (to, flag, value) = match to {
        ResetTo::Earliest => (ResetPosition::At(OffsetSpec::Start), "--to", "start".to_owned()),
        ResetTo::Latest => (ResetPosition::At(OffsetSpec::End), "--to", "end".to_owned()),
        ResetTo::Offset(Int64(number)) | ResetTo::TimeMs(Int64(number)) if number < 0 => {
            return Err(ApiError::invalid(format!("an offset or a time cannot be negative, but it is {number}")));
        }
        ResetTo::Offset(Int64(offset)) => (ResetPosition::At(OffsetSpec::Offset(offset)), "--to", offset.to_string()),
        // The command reads a number of up to ten digits as seconds.
        ResetTo::TimeMs(Int64(ms)) => (ResetPosition::At(OffsetSpec::Time(ms)), "--to", format!("@{ms:011}")),
        ResetTo::Shift(Int64(distance)) => (ResetPosition::Shift(distance), "--shift", distance.to_string()),
    };
    let mut command = Command::new("group seek").flag(flag, value);
    if !request.topics.is_empty() {
        command = command.flag("--topic", request.topics.join(","));
    }
    if !request.partitions.is_empty() {
        command =
            command.flag("--partition", request.partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(","));
    }
    let target = ResetTarget::Position { to, topics: &request.topics, partitions: &request.partitions };
    Ok((target, command.arguments([&request.group]).into_string()))
}

fn to_offsets(group: &str, moves: &[OffsetMove]) -> Result<(ResetTarget<'static>, String), ApiError> {
    let (mut goals, mut expected, mut lines) = (TargetOffsets::new(), TargetOffsets::new(), String::new());
    for OffsetMove { topic, partition, old, new } in moves {
        let key = TopicPartition::new(topic.as_str(), *partition);
        if new.is_some_and(|new| new.0 < 0) || goals.insert(key.clone(), new.map(|new| new.0)).is_some() {
            return Err(ApiError::invalid(format!("{topic}/{partition} has a negative offset, or is named twice")));
        }
        expected.insert(key, old.map(|old| old.0));
        let [old, new] = [old, new].map(|offset| offset.map_or("-".to_owned(), |offset| offset.to_string()));
        let _ = write!(lines, " {}", quoted(&format!("{topic},{partition},{new},{old}")));
    }
    let seek = Command::new("group seek").switch("--yes", true).flag("--from-file", "-").arguments([group]);
    Ok((ResetTarget::Offsets { goals, expected }, format!("printf '%s\\n'{lines} | {}", seek.into_string())))
}

fn details_of(changes: &[&OffsetChange], group: Option<&Group>) -> ResetDetails {
    let sum = |sign: i64| {
        let distances = changes.iter().filter_map(|change| change.distance);
        Int64(distances.fold(0, |sum: i64, distance| sum.saturating_add(distance.saturating_mul(sign).max(0))))
    };
    let offsets = changes.iter().map(|change| OffsetMove {
        topic: change.topic.clone(),
        partition: change.partition,
        old: change.old.map(Int64),
        new: change.new.map(Int64),
    });
    let blockers =
        group.into_iter().flat_map(|group| &group.members).take(BLOCKERS_MAX).map(MemberName::from).collect();
    ResetDetails { offsets: offsets.collect(), rewound: sum(-1), skipped: sum(1), blockers }
}

fn blocker_warning(group: &Group) -> Option<String> {
    (!group.members.is_empty())
        .then(|| format!("this is refused while the group has members; {}", groups::members_to_stop(group)))
}

pub(super) async fn delete(caller: Caller, OneGroup { group: name }: OneGroup) -> Result<Outcome, ApiError> {
    let outcome = Outcome::new(
        &caller,
        format!("Delete the group {name} with its offsets."),
        Command::new("group delete").arguments([&name]),
    );
    let lost = "consumers that use this group id again will start where their auto.offset.reset says".to_owned();
    if !caller.is_dry_run {
        groups::delete(&caller.session, &name).await??;
        return Ok(outcome.warnings([lost]));
    }
    let group = groups::describe(&caller.session, &name).await?;
    Ok(outcome.warnings(blocker_warning(&group).into_iter().chain([lost])))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicOffsets {
    group: String,
    topic: String,
}

/// Unlike a reset, this works while the group has members. The coordinator refuses it if one subscribes to the topic.
pub(super) async fn delete_offsets(caller: Caller, request: TopicOffsets) -> Result<Outcome, ApiError> {
    let (session, TopicOffsets { group: name, topic }) = (&caller.session, request);
    let offsets = committed_offsets::of_unread_topic(session, &name, &topic).await?;
    if !caller.is_dry_run {
        committed_offsets::delete(session, &name, &offsets.keys().cloned().collect::<Vec<_>>()).await?;
    }
    let changes = offsets.iter().map(|(partition, offset)| Change {
        subject: client::partition_name(partition),
        before: Some(offset.to_string()),
        after: None,
    });
    let command = Command::new("group delete-offsets").flag("--topic", &topic).arguments([&name]);
    let outcome = Outcome::new(&caller, format!("Delete the offsets of {name} in {topic}."), command);
    Ok(outcome.changes(changes).warnings([committed_offsets::DELETION_WARNING.to_owned()]))
}
