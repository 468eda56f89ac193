//! Takes a recovery point of this cluster for the link of another. All brokers delay the decision of commits, finish
//! those that were decided, read their groups and then their partitions, and let the commits go on. So every transaction
//! has all of its commit markers below the point, or none.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use broker_services::future_combinators::{BoxedFuture, before};
use broker_services::link_queries::Visibility;
use broker_services::transactions::{HOLD_MAX, HOLD_SPACING};
use coordinator::transaction::{Transaction, TransactionState};
use env::Instant;
use env::collections::Collect;
use env::sync::Mutex;
use metadata::links::Selection;
use metadata::{GROUP_METADATA_TOPIC, Image, TRANSACTION_STATE_TOPIC, Topic};
use planted_bugs::planted;
use private_api::links::{
    BrokerReading, Phase, PointStep, SourceGroup, SourcePartition, SourceReading, SourceRole, SourceTopic,
    StepRecoveryPoint, TakeRecoveryPoint, TopicState,
};
use record::BrokerId;
use replication::Partition;
use replication::partition::LinkRole;

use crate::context::Context;
use crate::task::concurrently;

/// The longest wait for the brokers in a step during which no commit is held.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const MARKERS_POLL: Duration = Duration::from_millis(1);
/// No hold begins while a commit has waited this long for its markers, since it would only delay the others.
const STUCK_COMMIT_MS: i64 = 2_000;
/// How many points a broker takes at a time. The oldest gives way.
const POINTS_MAX: usize = 16;

/// Spaces the atomic points that this broker takes. Each broker spaces its own holds too, and if one refused while
/// another held, the two could take turns in refusing for ever.
#[derive(Default)]
pub(crate) struct PointPacing {
    /// It is locked while a point is taken.
    not_before: tokio::sync::Mutex<Option<Instant>>,
}

impl PointPacing {
    pub async fn take(
        &self,
        context: &Context,
        query: TakeRecoveryPoint,
        caller: &dyn Visibility,
    ) -> Result<SourceReading, String> {
        if !query.is_atomic {
            return take(context, query, caller).await;
        }
        let mut not_before = self.not_before.lock().await;
        if let Some(at) = not_before.filter(|_| !is_demoted(context, &query.name)) {
            context.broker.env.clock.sleep_until(at).await;
        }

        let began_at = context.now();
        let reading = take(context, query, caller).await;
        *not_before = Some(context.now() + context.now().since(began_at).min(HOLD_MAX) * (HOLD_SPACING - 1));
        reading
    }
}

/// Writes pause in a demoted cluster until the other has its last point, so that one waits for nothing.
fn is_demoted(context: &Context, link: &str) -> bool {
    context.broker.image().operations.link(link).is_some_and(|link| link.phase == Phase::Demoted)
}

pub(crate) async fn take(
    context: &Context,
    query: TakeRecoveryPoint,
    caller: &dyn Visibility,
) -> Result<SourceReading, String> {
    let brokers: Vec<BrokerId> = context.image().brokers.unfenced().map(|broker| broker.id).collect();
    let id = context.broker.env.rng.next_u64();
    let timeout = if query.is_atomic { HOLD_MAX } else { STEP_TIMEOUT };

    let steps = [PointStep::HoldCommits(query.clone()), PointStep::ReadOffsets, PointStep::ReadEnds];
    let mut outcome = Ok(());
    for step in steps {
        if outcome.is_ok() {
            outcome = step_all(context, &brokers, StepRecoveryPoint { id, step }, timeout).await.map(drop);
        }
    }
    let release = StepRecoveryPoint { id, step: PointStep::ReleaseCommits };
    let readings = step_all(context, &brokers, release, STEP_TIMEOUT).await;
    let readings: BTreeMap<BrokerId, BrokerReading> = brokers.into_iter().zip(outcome.and(readings)?).collect_map();

    let image = context.broker.image();
    if query.is_atomic {
        check_held(&image, &readings)?;
    }
    let mut reading = merge(context, &image, &query, readings)?;

    reading.topics.retain(|name, _| caller.has_topic(name));
    for group in reading.groups.values_mut() {
        group.offsets.retain(|topic, _| reading.topics.contains_key(topic));
    }

    // Nobody would notice that the other cluster lacks such a group until its consumers started over there.
    let hidden = reading.groups.extract_if(.., |id, _| !caller.has_group(id));
    let count = hidden.filter(|(_, group)| group.offsets.values().any(|partitions| !partitions.is_empty())).count();
    if count > 0 {
        return Err(format!(
            "it hides {count} of the groups that have offsets in the link's topics; give the link Describe on them, or \
             leave them out with --exclude-groups (`ottla group list` at the source has their names)"
        ));
    }
    Ok(reading)
}

async fn step_all(
    context: &Context,
    brokers: &[BrokerId],
    query: StepRecoveryPoint,
    timeout: Duration,
) -> Result<Vec<BrokerReading>, String> {
    let (clock, query) = (&*context.broker.env.clock, &query);
    let deadline = clock.now() + timeout;
    let ask = |broker: &BrokerId| -> BoxedFuture<'_, Result<BrokerReading, String>> {
        let broker = *broker;
        Box::pin(async move {
            let response = before(clock, deadline, Box::pin(context.ask(broker, Purpose::LinkPointSteps, query))).await;
            response.unwrap_or_else(|| Err(format!("its broker {broker} does not respond in time")))
        })
    };
    concurrently(brokers.iter().map(ask)).await.into_iter().collect()
}

fn check_held(image: &Image, readings: &BTreeMap<BrokerId, BrokerReading>) -> Result<(), String> {
    for (index, partition) in image.topics.by_name(TRANSACTION_STATE_TOPIC).iter().flat_map(|it| it.partitions.iter()) {
        let of_leader = partition.leader.and_then(|leader| readings.get(&leader));
        if !of_leader.is_some_and(|reading| reading.held_coordinators.contains(&index)) {
            return Err(format!("the commits of its {TRANSACTION_STATE_TOPIC}-{index} could not be held"));
        }
    }
    Ok(())
}

/// Only what a partition's current leader has read in its current epoch counts.
fn merge(
    context: &Context,
    image: &Image,
    query: &TakeRecoveryPoint,
    readings: BTreeMap<BrokerId, BrokerReading>,
) -> Result<SourceReading, String> {
    let is_current =
        |topic: &Topic, index, epoch| topic.partitions.find(index).is_some_and(|it| it.leader_epoch.0 <= epoch);
    let offsets_topic = image.topics.by_name(GROUP_METADATA_TOPIC).filter(|_| !query.groups.included.is_empty());
    let selection = Selection::of(&query.topics);
    let selected = image.topics.iter().filter(|topic| selection.has_topic(&topic.name));

    let mut topics: BTreeMap<String, SourceTopic> =
        selected.map(|it| (it.name.to_string(), describe(image, it))).collect_map();
    let mut groups: BTreeMap<String, SourceGroup> = BTreeMap::new();
    let mut read_shards = BTreeSet::new();
    for reading in readings.into_values() {
        for (index, epoch, of_shard) in reading.groups {
            if offsets_topic.is_some_and(|topic| is_current(topic, index, epoch)) {
                read_shards.insert(index);
                groups.extend(of_shard);
            }
        }
        for (id, partitions) in reading.partitions {
            // A point without a topic or a partition would tear their transactions.
            let has_all =
                |topic: &&Arc<Topic>| partitions.iter().all(|(index, ..)| topic.partitions.find(*index).is_some());
            let topic = id.parse().ok().and_then(|id| image.topics.by_id(id)).filter(has_all);
            let topic = topic.ok_or("its brokers disagree about its topics")?;
            let Some(described) = topics.get_mut(&*topic.name) else { continue };
            for (index, _, ends) in partitions.into_iter().filter(|(index, epoch, _)| is_current(topic, *index, *epoch))
            {
                described.partitions.get_mut(index as usize).into_iter().for_each(|slot| *slot = ends);
            }
        }
    }

    let mut shards = offsets_topic.iter().flat_map(|topic| topic.partitions.iter());
    if let Some((index, _)) = shards.find(|(index, _)| !read_shards.contains(index)) {
        return Err(format!("the groups of its {GROUP_METADATA_TOPIC}-{index} have no coordinator"));
    }
    Ok(SourceReading {
        cluster_id: context.broker.cluster_id.clone(),
        producer_id_ceiling: image.next_producer_id.value(),
        shared_producer_ids_end: image.operations.shared_producer_ids_end().0,
        schema_id_floor: image.operations.schema_id_floor(),
        link: image.operations.link(&query.name),
        topics,
        groups,
    })
}

fn describe(image: &Image, topic: &Topic) -> SourceTopic {
    let linked = image.operations.linked_topic(topic.id);
    let role = match linked.as_ref().map(|linked| &linked.state) {
        None | Some(TopicState::Promoted) => SourceRole::Writable,
        Some(TopicState::Demoted) => SourceRole::Demoted,
        Some(_) => SourceRole::Mirror,
    };

    let has_failed_over = linked.as_ref().and_then(|linked| linked.promotion).is_some_and(|it| it.is_failover);
    let needs_epochs = has_failed_over && image.is_compacted_mirror(&topic.name);

    SourceTopic {
        mirrored_epochs: if needs_epochs { image.operations.link_source_epochs(topic.id) } else { BTreeMap::new() },
        id: Some(topic.id.to_string()),
        replication_factor: topic.partitions.iter().map(|(_, it)| it.replicas.len() as i16).min().unwrap_or(1),
        role,
        promotion: linked.as_ref().and_then(|linked| linked.promotion),
        is_unverified: linked.as_ref().is_some_and(|linked| linked.has_failed_over_unverified()),
        mirrored_id: linked.as_ref().and_then(|linked| linked.source_id.clone()),
        promoted_ms: linked.filter(|linked| linked.state == TopicState::Promoted).map(|linked| linked.since_ms),
        partitions: vec![None; topic.partitions.len()],
    }
}

/// The points in which this broker takes part, the oldest first.
#[derive(Default)]
pub(crate) struct PointSteps(Mutex<Vec<BegunPoint>>);

struct BegunPoint {
    id: u64,
    /// The selected topics are found before the commits are held, since patterns are slow.
    topics: BTreeSet<String>,
    groups: Selection,
    /// The transaction coordinators and their epochs when the hold had taken effect.
    held: Vec<(i32, i32)>,
    reading: BrokerReading,
    has_read_ends: bool,
}

impl PointSteps {
    pub async fn take(&self, context: &Context, query: StepRecoveryPoint) -> Result<BrokerReading, String> {
        let (broker, id) = (&context.broker, query.id);
        let begun = || {
            let mut points = self.0.lock();
            let found = points.iter().position(|point| point.id == id).map(|at| points.remove(at));
            found.ok_or_else(|| "the recovery point has not begun".to_owned())
        };

        let point = match query.step {
            PointStep::HoldCommits(wanted) => begin(context, id, &wanted).await?,
            PointStep::ReadOffsets => {
                let mut point = begun()?;
                point.reading.groups = broker.groups.read_for_link(&|group| point.groups.has_group(group));
                point
            }
            PointStep::ReadEnds => {
                let mut point = begun()?;
                for replica in point.topics.iter().map(|name| broker.replicas.partitions(name)) {
                    let led: Vec<_> = replica.iter().filter_map(|it| read_ends(it)).collect();
                    point.reading.partitions.extend(replica.first().map(|it| (it.topic_id().to_string(), led)));
                }
                BegunPoint { has_read_ends: true, ..point }
            }
            PointStep::ReleaseCommits => {
                let (hold, epochs) = (broker.transactions.commit_hold(), broker.transactions.epochs());
                let has_lasted = hold.is_holding(id, context.now());
                planted!(TakePointWithoutHold => let has_lasted = true);
                let point = begun();
                hold.release(id, point.as_ref().is_ok_and(|point| point.has_read_ends), context.now());

                let BegunPoint { held, reading, .. } = point?;
                let held = held.into_iter().filter(|it| has_lasted && epochs.contains(it));
                return Ok(BrokerReading { held_coordinators: held.map(|(index, _)| index).collect(), ..reading });
            }
        };

        let mut points = self.0.lock();
        if points.len() == POINTS_MAX {
            points.remove(0);
        }
        points.push(point);
        Ok(BrokerReading::default())
    }
}

async fn begin(context: &Context, id: u64, wanted: &TakeRecoveryPoint) -> Result<BegunPoint, String> {
    let (image, selection) = (context.broker.image(), Selection::of(&wanted.topics));
    let topics =
        image.topics.iter().filter(|it| selection.has_topic(&it.name)).map(|it| it.name.to_string()).collect_set();
    let groups = Selection::of(&wanted.groups);

    let held = if wanted.is_atomic {
        hold_commits(context, id, &selection, is_demoted(context, &wanted.name)).await?
    } else {
        Vec::new()
    };
    Ok(BegunPoint { id, topics, groups, held, reading: BrokerReading::default(), has_read_ends: false })
}

/// Returns the coordinators with their epochs, once none has a decided commit that lacks markers in these topics.
async fn hold_commits(
    context: &Context,
    id: u64,
    topics: &Selection,
    is_urgent: bool,
) -> Result<Vec<(i32, i32)>, String> {
    let transactions = &context.broker.transactions;
    planted!(TakePointWithoutHold => return Ok(transactions.epochs()));
    let oldest_commit_ms = || {
        let mut oldest_ms: Option<i64> = None;
        let seen = transactions.each_loaded(|it: &Transaction| {
            let is_linked = |topic: &String| topic == GROUP_METADATA_TOPIC || topics.has_topic(topic);
            if it.state == TransactionState::PrepareCommit && it.partitions.keys().any(is_linked) {
                oldest_ms = Some(oldest_ms.map_or(it.updated_ms, |oldest| oldest.min(it.updated_ms)));
            }
        });
        seen.map(|_| oldest_ms).map_err(|_| "a transaction coordinator is loading".to_owned())
    };
    let unfinished = || "a committed transaction waits for its markers; see `ottla health` at the source".to_owned();

    if oldest_commit_ms()?.is_some_and(|since_ms| context.wall_ms() - since_ms > STUCK_COMMIT_MS) {
        return Err(unfinished());
    }
    let ends_at =
        transactions.commit_hold().begin(id, is_urgent, context.now()).ok_or("it has held its commits too recently")?;

    while context.now() < ends_at {
        let epochs = transactions.epochs();
        if transactions.commit_hold().is_holding(id, context.now()) && oldest_commit_ms()?.is_none() {
            return Ok(epochs);
        }
        context.sleep(MARKERS_POLL).await;
    }
    Err(unfinished())
}

fn read_ends(replica: &Partition) -> Option<(i32, i32, Option<SourcePartition>)> {
    // No producer appends after this role is set, so it is read before the ends.
    let is_demoted = replica.link_role() == LinkRole::Demoted;
    let ends = replica.ends(None).ok()?;
    let log = replica.log();

    let read = ends.is_high_watermark_current().then(|| SourcePartition {
        log_start: ends.log_start.0,
        last_stable_offset: ends.last_stable_offset.0,
        high_watermark: ends.high_watermark.0,
        leader_epoch: ends.epoch.0,
        compacted_end: log.compaction_reach().map(|offset| offset.0),
        promotion_offset: log.promotion_offset().map(|offset| offset.0),
        is_final: is_demoted && ends.last_stable_offset == ends.log_end,
    });
    Some((replica.name().partition, ends.epoch.0, read))
}
