//! Polls the link's coordinator for the committed recovery point, and applies it to this broker's replicas: it limits the
//! last stable offset on all, and leaders delete what the source had deleted before it.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use broker_services::future_combinators::{BoxedFuture, before, join_all};
use env::sync::Mutex;
use planted_bugs::planted;
use private_api::links::{Link, Phase, PointLimits, ReadRecoveryPoint, TopicLimits, TopicState};
use record::Offset;
use replication::partition::LinkRole;

use super::mirror::Mirror;
use super::{LocalTopic, Mirrors, QUIET_AFTER, QUIET_FACTOR};
use crate::context::Context;
use crate::task::concurrently;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Every so many polls the limits are applied again, since a replica may have got a new log.
const REAPPLY_EVERY: u64 = 10;
const DELETION_INTERVAL: Duration = Duration::from_secs(1);
/// This many deletions share a commit of the journal.
const DELETIONS_MAX: usize = 256;
const UPLOAD_WAIT: Duration = Duration::from_secs(5);

type Limits = Mutex<Arc<BTreeMap<String, TopicLimits>>>;

pub(super) async fn run(mirrors: &Mirrors) {
    let limits = Limits::default();
    let parts: Vec<BoxedFuture<'_, ()>> =
        vec![Box::pin(poll(mirrors, &limits)), Box::pin(follow_log_starts(mirrors, &limits))];
    join_all(parts).await;
}

async fn poll(mirrors: &Mirrors, limits: &Limits) {
    let context = mirrors.context();
    let (mut revision, mut metadata_revision, mut taken_ms) = (0, 0, None);
    let mut changed_at = context.now();
    for round in 0_u64..=u64::MAX {
        context.sleep(POLL_INTERVAL).await;
        if mirrors.link().is_none_or(|link| matches!(link.phase, Phase::Promoted | Phase::Demoted)) {
            continue;
        }
        // The limits name only the partitions that this broker had when it asked.
        if std::mem::replace(&mut metadata_revision, context.revision()) != metadata_revision {
            (revision, changed_at) = (0, context.now());
        }
        let factor = if context.now().since(changed_at) < QUIET_AFTER { 1 } else { QUIET_FACTOR };

        let response = ask(mirrors, revision).await;
        let has_response = response.is_some();
        let is_new = response.as_ref().is_some_and(|it| it.topics.is_some());
        if let Some(response) = response {
            (revision, taken_ms) = (response.revision, response.taken_ms);
            response.topics.into_iter().for_each(|topics| *limits.lock() = Arc::new(topics));
        }

        if is_new || has_response && round % (REAPPLY_EVERY * u64::from(factor)) == 0 {
            let limits = limits.lock().clone();
            for topic in mirrors.topics().values() {
                limits_of(&limits, topic).into_iter().for_each(|of_topic| apply(topic, of_topic, taken_ms));
                topic.led.values().for_each(|mirror| mirror.progress.lock().has_heard_of_point = true);
            }
        }
    }
}

async fn ask(mirrors: &Mirrors, revision: u64) -> Option<PointLimits> {
    let (context, name) = (mirrors.context(), &mirrors.source.name);
    let (coordinator, _) = context.coordinator_of(&context.image(), name)?;
    let query = ReadRecoveryPoint { name: name.clone(), broker: context.broker.node_id.0, revision };

    let response = Box::pin(context.ask(coordinator, Purpose::LinkLimits, &query));
    before(&*context.broker.env.clock, context.now() + POLL_TIMEOUT, response).await?.ok()
}

fn limits_of<'a>(limits: &'a BTreeMap<String, TopicLimits>, topic: &LocalTopic) -> Option<&'a TopicLimits> {
    limits.get(&*topic.rules.name).filter(|limits| limits.copy_id == topic.rules.linked.copy_id)
}

fn apply(topic: &LocalTopic, limits: &TopicLimits, taken_ms: Option<i64>) {
    for (index, _, last_stable_offset) in &limits.partitions {
        let Ok(at) = topic.replicas.binary_search_by_key(index, |replica| replica.name().partition) else { continue };
        let replica = &topic.replicas[at];

        // A coordinator that has been replaced may still tell an older point.
        let known = replica.log().provisional_from().unwrap_or(Offset::ZERO);
        replica.set_recovery_point(Offset(*last_stable_offset).max(known));
        if let Some((mirror, taken_ms)) = topic.led.get(index).zip(taken_ms) {
            mirror.note_caught_up(taken_ms);
            mirror.progress.lock().point_offset = Offset(*last_stable_offset);
        }
    }
}

async fn follow_log_starts(mirrors: &Mirrors, limits: &Limits) {
    let context = mirrors.context();
    loop {
        context.sleep(DELETION_INTERVAL).await;
        if !mirrors.link().as_ref().is_some_and(Link::is_fetching) {
            continue;
        }

        let (topics, limits) = (mirrors.topics(), limits.lock().clone());
        let mut due: Vec<(&Arc<Mirror>, Offset)> = Vec::new();
        for topic in topics.values() {
            let is_outside = topic.rules.linked.state == TopicState::Copying;
            planted!(FollowLogStartAtOnce => let is_outside = true);
            if is_outside {
                due.extend(topic.led.values().map(|mirror| (mirror, mirror.progress.lock().source_log_start)));
            } else if let Some(limits) = limits_of(&limits, topic) {
                due.extend(
                    limits
                        .partitions
                        .iter()
                        .filter_map(|(index, start, _)| Some((topic.led.get(index)?, Offset(*start)))),
                );
            }
        }

        due.retain(|(mirror, start)| *start > Offset::ZERO && *start > mirror.replica.log().ends().tiered_start);
        for due in due.chunks(DELETIONS_MAX) {
            concurrently(due.iter().map(|(it, start)| delete(context, it, *start))).await;
        }
    }
}

/// After a failure, the next round tries again.
async fn delete(context: &Context, mirror: &Mirror, start: Offset) -> Option<Offset> {
    let replica = &mirror.replica;
    let ends = replica.ends(Some(mirror.epoch)).ok()?;
    let held_from = replica.log().held_from();
    planted!(FollowLogStartAtOnce => let held_from = held_from.filter(|_| false));

    // The source may have got records back since the point was taken.
    let source_start = mirror.progress.lock().source_log_start;
    let start = start.min(source_start).min(ends.high_watermark).min(held_from.unwrap_or(start));
    if start <= ends.log_start {
        return None;
    }

    if let Some(tiering) = &context.broker.tiering {
        tiering.upload_before_trim(replica, start, context.now() + UPLOAD_WAIT).await.then_some(())?;
    }
    let is_still_mirror = replica.link_role() == LinkRole::Mirror && replica.led_epoch() == Some(mirror.epoch);
    is_still_mirror.then_some(())?;
    replica.delete_records(start).await.ok()
}
