//! What a link says about itself, in `ottla link status` and in health.
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::collections::Collect;
use metadata::Image;
use private_api::health::Notice;
use private_api::health_codes::Code;
use private_api::links::{
    FetchState, Link, LinkStatus, LinkedTopic, MirrorEnds, Phase, SourceRole, SourceTopic, TopicState, TopicStatus,
    TruncationPurpose,
};

use super::point::{Point, partitions_of};
use super::{Coordinator, LinkedTopics, Reports, State};
use crate::context::{Context, some_of};
use crate::source::promotion_order;

/// A recovery point of this age is a problem. The status tells sooner what it waits for.
const POINT_AGE_MAX: Duration = Duration::from_secs(60);
/// Health tells of a failure that has lasted this long, which no election or restart does. The status tells sooner.
const HEALTH_GRACE: Duration = Duration::from_secs(15);
const STATUS_GRACE: Duration = Duration::from_secs(9);
/// The time left is estimated from this many samples of the lag, a second apart.
const LAG_SAMPLES_MAX: usize = 30;
/// How many stopped topics have notices of their own.
const STOPPED_MAX: usize = 10;

/// What any broker knows of a link from the metadata.
pub(crate) fn unmeasured_status(context: &Context, image: &Image, name: &str, link: Link) -> LinkStatus {
    let status_of = |(topic, linked): (&Arc<metadata::Topic>, LinkedTopic)| TopicStatus {
        name: topic.name.to_string(),
        needs_verification: image.needs_verification(&link, topic, &linked),
        is_verifiable: false,
        verification_ends: BTreeMap::new(),
        linked,
        partitions: topic.partitions.len(),
        lag_records: None,
        is_in_point: false,
        promotion_offsets: BTreeMap::new(),
    };
    let topics = image.topics_of_link(name).map(status_of).map(|it| (it.name.clone(), it)).collect_map();
    let groups: Vec<bool> = image.operations.groups_of_link(name).map(|(_, group)| group.state.is_held()).collect();
    let coordinator = context.coordinator_of(image, name).map(|(broker, _)| broker.0);

    LinkStatus {
        name: name.to_owned(),
        link,
        coordinator,
        topics: topics.into_values().collect(),
        held_groups: groups.iter().filter(|is_held| **is_held).count(),
        open_groups: groups.iter().filter(|is_held| !**is_held).count(),
        problems: coordinator.is_none().then(|| no_coordinator(name)).into_iter().collect(),
        ..LinkStatus::default()
    }
}

pub(crate) fn no_coordinator(link: &str) -> String {
    format!(
        "the link {link} has no coordinator, because its partition of __transaction_state is missing or has no leader; \
         start the brokers that are down, or lower transaction.state.log.replication.factor to their number"
    )
}

impl Coordinator {
    pub fn status(&self) -> LinkStatus {
        let image = self.context().image();
        let link = image.operations.link(self.name()).filter(|it| it.version == self.link.version);
        let mut status =
            unmeasured_status(self.context(), &image, self.name(), link.unwrap_or_else(|| self.link.clone()));
        status.problems = self.notices_after(STATUS_GRACE).into_iter().map(|notice| notice.text).collect();

        let (topics, state) = (self.topics(&image), self.state.lock());
        status.switchover_obstacles = state.unmirrored.omissions(self.name());
        status.switchover_obstacles.extend(self.writes_on_both_sides(&state, &topics, SourceRole::Writable));
        status.switchover_obstacles.extend(self.verifications_due(&topics));
        status.switchover_obstacles.extend(self.damaged_mirrors(&state, &topics));

        for topic in &mut status.topics {
            let TopicStatus { name, linked, .. } = &*topic;
            let reports = state.reports.get(name).into_iter().flatten();
            let promotion_offsets =
                reports.filter_map(|(index, ends)| Some((*index, ends.promotion_offset?))).collect_map();
            let lag_records = state.latest.as_ref().and_then(|latest| lag_of(latest, &state.reports, name, linked));
            let in_point = state.stored.as_ref().and_then(|stored| stored.topic(name, linked));
            let is_in_point = in_point.is_some() && linked.state == TopicState::Mirror;

            // A topic that appears later is a mirror from its first batch on, and only a point shows that it has all.
            let taken_ms = state.stored.as_ref().and_then(|stored| stored.taken_ms);
            topic.is_verifiable = is_in_point && taken_ms > linked.unverified.map(|it| it.noted_ms);
            if let Some(in_point) = in_point.filter(|_| topic.needs_verification.is_some()) {
                let ends = in_point.partitions.iter().map(|(index, it)| (*index, it.last_stable_offset));
                topic.verification_ends = ends.collect_map();
            }
            (topic.promotion_offsets, topic.lag_records, topic.is_in_point) =
                (promotion_offsets, lag_records, is_in_point);
        }

        let mut fetched = status.topics.iter().filter(|topic| is_following(&topic.linked));
        status.lag_records =
            state.latest.as_ref().and_then(|_| fetched.try_fold(0, |sum, it| Some(sum + it.lag_records?)));
        status.time_left_ms = status.lag_records.and_then(|lag| time_left(&state, lag)).map(|it| it.as_millis() as u64);
        status.recovery_point_age_ms = self.point_age(&state).map(|age| age.as_millis() as u64);
        status.is_measured = true;
        status
    }

    pub fn notices(&self) -> Vec<Notice> {
        self.notices_after(HEALTH_GRACE)
    }

    /// A point from before the link was created or reversed is not this link's.
    fn point_age(&self, state: &State) -> Option<Duration> {
        let stored = state.stored.as_ref()?;
        let image = self.context().image();
        let is_own = state.committed.is_some()
            || image.topics_of_link(self.name()).any(|(it, linked)| stored.topic(&it.name, &linked).is_some());
        let taken_ms = stored.taken_ms.filter(|_| is_own)?;
        Some(Duration::from_millis((self.context().wall_ms() - taken_ms).max(0) as u64))
    }

    pub(super) fn note_reports(&self, topics: &LinkedTopics, reports: &Arc<Reports>) {
        let now = self.context().now();
        let mut state = self.state.lock();
        state.reports = reports.clone();

        let is_waiting = waiting(&state, topics).next().is_some();
        state.waiting_since = is_waiting.then(|| state.waiting_since.unwrap_or(now));

        let is_copying_again = copying_again(topics).next().is_some();
        state.copying_again_since = is_copying_again.then(|| state.copying_again_since.unwrap_or(now));

        let is_due = state.lags.back().is_none_or(|(at, _)| now.since(*at) >= Duration::from_secs(1));
        if let Some(latest) = state.latest.clone().filter(|_| is_due) {
            let lag = topics.iter().filter_map(|(name, (_, linked))| lag_of(&latest, reports, name, linked)).sum();
            if state.lags.len() == LAG_SAMPLES_MAX {
                state.lags.pop_front();
            }
            state.lags.push_back((now, lag));
        }
    }

    fn notices_after(&self, grace: Duration) -> Vec<Notice> {
        let (name, topics) = (self.name(), self.topics(&self.context().image()));
        let state = self.state.lock();
        let mut notices = Vec::new();

        let idle = |text: &str| {
            Notice::new(Code::LinkNotMirroring, format!("the link {name} mirrors nothing, because {text}"))
        };
        match self.link.phase {
            Phase::Mirroring if self.link.is_paused => {
                notices.push(idle(&format!("it is paused; run `ottla link resume {name}`")))
            }
            Phase::Mirroring => self.note_mirroring(&state, &topics, grace, &mut notices),
            Phase::Drill => notices.push(idle(&format!("it is in a drill; run `ottla link drill stop {name}`"))),
            Phase::Demoted => notices.push(idle(&format!(
                "this cluster is demoted; run `ottla link reverse {name}`, or `ottla link demote {name} --undo`"
            ))),
            Phase::Promoted => self.note_promoted(&state, &topics, grace, &mut notices),
            phase => {
                let obstacle = state.obstacle.as_ref().filter(|_| self.context().now().since(self.started_at) >= grace);
                let escape =
                    if phase == Phase::FailingOver { "; `ottla link failover --latest` does not wait" } else { "" };
                let text =
                    obstacle.map(|obstacle| format!("the link {name} is still {}: {obstacle}{escape}", phase.name()));
                notices.extend(Code::LinkBehind.notices(text));
            }
        }

        let unclaimed = state.claim_failure.as_ref().map(|reason| {
            format!("the schema registry is read-only until `ottla schema claim` succeeds, which has failed: {reason}")
        });
        notices.extend(Code::LinkIncomplete.notices(self.verifications_due(&topics).into_iter().chain(unclaimed)));

        notices.extend(Code::LinkIncomplete.notices(self.damaged_mirrors(&state, &topics)));

        let late = topics.iter().filter(|(_, (_, linked))| linked.state.has_records_of_drill());
        let late = some_of(
            late.map(|(topic, _)| topic).filter(|_| matches!(self.link.phase, Phase::Mirroring | Phase::Promoted)),
        );
        if !late.is_empty() {
            let text = format!(
                "the link {name} has not removed its drill's records from {late}; each partition needs a leader and its min ISR"
            );
            notices.push(Notice::new(Code::LinkBehind, text));
        }

        let stopped = topics.iter().filter_map(|(topic, (_, linked))| match &linked.state {
            // No repair can help a topic that the source lacks, and another notice has its remedy.
            TopicState::Stopped(reason) if !state.unmirrored.deleted_topics.contains(topic) => Some(format!(
                "the mirror {topic} has stopped, and keeps its records. {} `ottla link repair {name} {topic}` follows the \
                 source again. If the source is given up, `ottla link failover {name}` opens the mirrors instead",
                reason.text
            )),
            _ => None,
        });
        notices.extend(Code::MirrorStopped.notices(stopped.take(STOPPED_MAX)));
        notices.extend(Code::LinkWritesOnBothSides.notices(self.writes_on_both_sides(
            &state,
            &topics,
            SourceRole::Writable,
        )));
        notices.extend(Code::LinkWritesOnBothSides.notices(self.writes_below_promotion(&state)));

        let refusing = state.reports.iter().filter(|(topic, partitions)| {
            let is_closed = topics.get(*topic).is_some_and(|(_, it)| !it.state.is_open());
            is_closed && partitions.values().any(|ends| ends.has_waiting_producer)
        });
        let refusing = some_of(refusing.map(|(topic, _)| topic));
        if !refusing.is_empty() {
            let text = format!(
                "producers wait at {refusing}, which the link {name} keeps read-only; move them, or promote it"
            );
            notices.push(Notice::new(Code::MirrorRefusesProducers, text));
        }
        notices
    }

    fn note_mirroring(&self, state: &State, topics: &LinkedTopics, grace: Duration, notices: &mut Vec<Notice>) {
        let (name, now) = (self.name(), self.context().now());
        let failure = state.source_failure.as_ref().filter(|(since, _)| now.since(*since) >= grace);
        let failure = failure.map(|(_, reason)| format!("the link {name} cannot read its source: {reason}"));
        let is_source_failing = failure.is_some();
        notices.extend(Code::LinkSourceFails.notices(failure));

        // A new coordinator needs a moment to find out why the point is old.
        let coordinated_for = now.since(self.started_at);
        let age = self.point_age(state).unwrap_or(coordinated_for);
        let age_max = if grace < HEALTH_GRACE { HEALTH_GRACE } else { POINT_AGE_MAX };
        if age > age_max && coordinated_for >= grace {
            let text =
                format!("the recovery point of the link {name} is {} s old, because {}", age.as_secs(), state.stall());
            notices.push(Notice::new(Code::LinkBehind, text));
        }

        let has_lasted = state.waiting_since.is_some_and(|since| now.since(since) >= grace) && !is_source_failing;
        if let Some((topic, index, reason)) = waiting(state, topics).next().filter(|_| has_lasted) {
            let count = waiting(state, topics).count();
            let text = format!("{count} mirrors of the link {name} wait, such as {topic}-{index}, because {reason}");
            notices.push(Notice::new(Code::LinkBehind, text));
        }

        let near = some_of(
            topics.keys().filter(|topic| age > grace.max(HEALTH_GRACE) && is_near_retention(state, topics, topic)),
        );
        if !near.is_empty() {
            let text = format!(
                "retention at the source of the link {name} is about to overtake {near}; raise it there, or --rate here"
            );
            notices.push(Notice::new(Code::LinkBehind, text));
        }

        let copied = some_of(copying_again(topics));
        if !copied.is_empty() && state.copying_again_since.is_some_and(|since| now.since(since) >= HEALTH_GRACE) {
            let text = format!(
                "the link {name} is copying {copied} again, so a failover would lack records that its groups have made"
            );
            notices.push(Notice::new(Code::LinkBehind, text));
        }

        notices.extend(Code::LinkIncomplete.notices(state.unmirrored.sentences(name)));
    }

    fn note_promoted(&self, state: &State, topics: &LinkedTopics, grace: Duration, notices: &mut Vec<Notice>) {
        let (name, now) = (self.name(), self.context().now());
        let failure = state.source_failure.as_ref().filter(|(since, _)| now.since(*since) >= grace);
        let hidden = (!state.hidden_promoted_topics.is_empty())
            .then(|| format!("it may not describe {}", some_of(&state.hidden_promoted_topics)));
        let unwatched = failure.map(|(_, reason)| reason.clone()).or(hidden).map(|reason| {
            format!(
                "the link {name} cannot tell whether its former source still takes records: {reason}. If that is shut down \
                 for good, run `ottla link delete {name}`"
            )
        });
        notices.extend(Code::LinkSourceFails.notices(unwatched));

        notices.extend(Code::LinkIncomplete.notices(self.unverified_failover(state, topics)));
    }

    /// Returns a sentence for each cause.
    fn verifications_due(&self, topics: &LinkedTopics) -> Vec<String> {
        let image = self.context().image();
        let mut by_cause: BTreeMap<_, Vec<&String>> = BTreeMap::new();
        for (name, (topic, linked)) in topics {
            if let Some(cause) = image.needs_verification(&self.link, topic, linked) {
                by_cause.entry(cause).or_default().push(name);
            }
        }

        let sentences = by_cause.into_iter().map(|(cause, names)| {
            format!(
                "the mirror of {} {}; run `ottla link verify {} --deep`",
                some_of(names),
                cause.predicate(),
                self.name()
            )
        });
        sentences.collect()
    }

    fn damaged_mirrors(&self, state: &State, topics: &LinkedTopics) -> Option<String> {
        let is_mirror = |name: &String| topics.get(name).is_some_and(|(_, linked)| linked.state.is_fetched());
        let damaged = state.reports.iter().filter(|(_, partitions)| partitions.values().any(|ends| ends.is_damaged));
        let names = some_of(damaged.map(|(name, _)| name).filter(|name| is_mirror(name)));

        (!names.is_empty()).then(|| {
            format!(
                "the mirror of {names} has damaged records; unless another replica repairs them, run \
                 `ottla link repair {} TOPIC --copy-again`",
                self.name()
            )
        })
    }

    /// A reversal passes the need for a verification on to the other cluster.
    fn unverified_failover(&self, state: &State, topics: &LinkedTopics) -> Option<String> {
        let is_reversed = |name: &String| {
            let found = state.latest.as_ref().and_then(|latest| latest.reading.topics.get(name));
            found.is_some_and(|it| it.role == SourceRole::Mirror)
        };
        let unverified =
            topics.iter().filter(|(name, (_, linked))| linked.has_failed_over_unverified() && !is_reversed(name));
        let (link, names) = (self.name(), some_of(unverified.map(|(name, _)| name)));

        (!names.is_empty()).then(|| {
            format!(
                "{names} may lack records or still have deleted keys, since the link {link} has failed over before a \
                 verification; run `ottla link verify {link} --deep` once the source is back, or delete the link if it is lost"
            )
        })
    }

    fn writes_below_promotion(&self, state: &State) -> Option<String> {
        let topics = &state.latest.as_ref()?.reading.topics;
        let is_writable = |name: &&String| topics.get(*name).is_some_and(|it| it.role == SourceRole::Writable);
        let diverged = state.diverged_partitions.iter().map(|(name, _)| name).filter(is_writable);
        let (name, written) = (self.name(), some_of(diverged.collect_set()));

        let remedy = match self.link.is_atomic() {
            true => format!("if the clients have moved here, run `ottla link reverse {name}` there"),
            false => "move its producers, copy those records, and delete the link".to_owned(),
        };
        (!written.is_empty()).then(|| {
            format!(
                "the source of the link {name} has other records of {written} below the promotion offsets, as after a \
                 restore; `ottla link verify {name} --deep` shows where they begin; {remedy}"
            )
        })
    }

    /// Looks only at the source's topics that have this role.
    pub(super) fn writes_on_both_sides(
        &self,
        state: &State,
        topics: &LinkedTopics,
        role: SourceRole,
    ) -> Option<String> {
        let latest = state.latest.as_ref()?;
        let image = self.context().image();
        if self.link.phase == Phase::Promoted && promotion_order(&image, &latest.reading).is_some_and(Ordering::is_lt) {
            let name = self.name();
            return Some(format!(
                "the other cluster of the link {name} was promoted after this one, which still accepts writes; run `ottla link reverse {name}` on this cluster"
            ));
        }

        let has_more = |name: &String, found: &SourceTopic| {
            let has_records = || partitions_of(found).any(|(_, it)| it.high_watermark > 0);
            match topics.get(name) {
                Some((_, linked)) if linked.state != TopicState::Promoted => false,
                // A link that still mirrors names such a topic as one that it leaves out.
                Some((_, linked)) if latest.topic(name, linked).is_none() => {
                    self.link.phase == Phase::Promoted && has_records()
                }
                // A source that was restored may take records below the promotion offsets.
                Some(_) if state.grown_topics.contains(name) => true,
                Some((topic, _)) => partitions_of(found).any(|(index, it)| {
                    let reported = ends_of(&state.reports, name, index).and_then(|ends| ends.promotion_offset);
                    let promotion_offset = reported.or(topic.partitions.find(index).is_none().then_some(0));
                    promotion_offset.is_some_and(|offset| it.high_watermark > offset)
                }),
                // A former source that has a link of its own is a standby, which may have topics of its own.
                None if self.link.phase != Phase::Promoted || latest.reading.link.is_some() => false,
                None => has_records() && !image.operations.has_deleted_promoted(self.name(), name, found.id.as_ref()),
            }
        };
        let written = latest.reading.topics.iter().filter(|(name, found)| found.role == role && has_more(name, found));
        let (name, written) = (self.name(), some_of(written.map(|(name, _)| name)));

        let copy =
            format!("move its producers, copy the records from the offsets in `ottla link status {name} -o json` on");
        let remedy = match self.link.phase {
            Phase::Promoted if self.link.is_atomic() => {
                format!("if the clients have moved here, run `ottla link reverse {name}` there, which sets them aside")
            }
            Phase::Promoted => format!("{copy}, and delete the link"),
            _ => format!("{copy}, and leave the topic out with `ottla link alter {name} --exclude-topics`"),
        };
        (!written.is_empty())
            .then(|| format!("the source of the link {name} has records of {written} beyond the promotion; {remedy}"))
    }
}

fn ends_of<'a>(reports: &'a Reports, topic: &str, index: i32) -> Option<&'a MirrorEnds> {
    reports.get(topic)?.get(&index)
}

/// Whether the topic is fetched, or will be once a repair or a reversal has truncated it.
fn is_following(linked: &LinkedTopic) -> bool {
    linked.state.is_fetched() || linked.state == TopicState::Truncating(TruncationPurpose::Repair)
}

/// The mirrors that wait, with the reason. Those of a topic that the source has deleted have a notice of their own.
fn waiting<'a>(state: &'a State, topics: &'a LinkedTopics) -> impl Iterator<Item = (&'a String, i32, &'a String)> {
    let is_fetched = |name: &String| {
        topics.get(name).is_some_and(|(_, linked)| is_following(linked))
            && !state.unmirrored.deleted_topics.contains(name)
    };
    state.reports.iter().filter(move |(name, _)| is_fetched(name)).flat_map(|(name, partitions)| {
        partitions.iter().filter_map(move |(index, ends)| match &ends.fetch_state {
            FetchState::Waiting(reason) => Some((name, *index, reason)),
            _ => None,
        })
    })
}

/// A first copy has the version of its creation.
fn copying_again(topics: &LinkedTopics) -> impl Iterator<Item = &String> {
    let is_repeated = |linked: &LinkedTopic| match linked.state {
        TopicState::Copying => linked.version != linked.copy_id,
        TopicState::Truncating(purpose) => purpose == TruncationPurpose::Repair,
        _ => false,
    };
    topics.iter().filter(move |(_, (_, linked))| is_repeated(linked)).map(|(name, _)| name)
}

fn lag_of(latest: &Point, reports: &Reports, name: &str, linked: &LinkedTopic) -> Option<u64> {
    linked.state.is_fetched().then_some(())?;
    let lags = latest.topic(name, linked).into_iter().flat_map(partitions_of).map(|(index, source)| {
        let mirrored_end = ends_of(reports, name, index)?.high_watermark.max(source.log_start);
        Some((source.high_watermark - mirrored_end).max(0) as u64)
    });
    lags.sum()
}

/// Whether a mirror that had caught up has fallen back into the oldest tenth of its source's records.
fn is_near_retention(state: &State, topics: &LinkedTopics, name: &String) -> bool {
    let linked = &topics[name].1;
    let found = state
        .latest
        .as_ref()
        .and_then(|latest| latest.topic(name, linked))
        .filter(|_| linked.state == TopicState::Mirror);
    found.into_iter().flat_map(partitions_of).any(|(index, source)| {
        let margin = (source.high_watermark - source.log_start) / 10;
        source.log_start > 0
            && ends_of(&state.reports, name, index).is_some_and(|it| it.log_end < source.log_start + margin)
    })
}

fn time_left(state: &State, lag: u64) -> Option<Duration> {
    if lag == 0 {
        return Some(Duration::ZERO);
    }

    // The lag rises at first, as the leaders of new mirrors begin to report.
    let (highest_at, highest) = *state.lags.iter().max_by_key(|(_, lag)| *lag)?;
    let (last_at, last) = *state.lags.back()?;
    let per_second = (highest - last) as f64 / last_at.since(highest_at).as_secs_f64();
    Duration::try_from_secs_f64(lag as f64 / per_second).ok()
}
