//! Compares mirrors with their sources: the ends and batches of each partition, and what the link's coordinator compares.
//! Lag is no difference, so only the offsets that both sides have are read.
use std::collections::BTreeSet;
use std::ops::Range;

use env::collections::ColdSort;
use env::join::{BoxedFuture, join_all};
use private_api::links::{
    CompareLink, Extent, LinkChange, LinkStatus, MirrorBatches, Phase, Side, TopicState, TopicStatus, TopicVersion,
    VerifiedTopic,
};
use protocol::ErrorCode;
use serde::Serialize;

use super::batch_comparison::{BatchComparison, compare_from};
use super::mirror_reader::MirrorReader;
use super::query_routing::ask_coordinator;
use super::{changes, key_comparison};
use crate::{Error, ErrorKind, Session, Topics};

/// How many partitions are read at once.
const READERS: usize = 8;
/// How many batches of a partition are compared, unless all are. The first and the last are among them.
const SAMPLES: i64 = 8;
/// A reader gives up after this many errors, since each may have taken the whole timeout.
const READER_ERRORS_MAX: usize = 3;
/// How many verified topics one request names.
const NOTED_TOPICS_MAX: usize = 100;
const PROMOTED_KEYS_REMEDY: &str = "If the source is right, and they were not deleted here since the promotion, produce its values or tombstones here.";

#[derive(Default, Serialize)]
pub struct Verification {
    pub partitions: u64,
    pub equal_batches: u64,
    pub keys: u64,
    pub groups: u64,
    pub differences: Vec<String>,
    /// What no comparison can tell, such as records that one side has deleted.
    pub not_compared: Vec<String>,
    /// What was not compared because a request has failed.
    pub errors: Vec<String>,
    /// The topics whose records differ.
    #[serde(skip)]
    different_topics: BTreeSet<String>,
    /// The promoted topics of which the source no longer has all mirrored records.
    #[serde(skip)]
    unverifiable_topics: BTreeSet<String>,
}

/// A partition to compare. `promotion_offset` is where its own records begin, if it is open to producers.
struct Target<'a> {
    topic: &'a TopicStatus,
    index: i32,
    promotion_offset: Option<i64>,
}

/// A deep verification of a mirror that has just been marked counts only after the next recovery point, so it waits for that.
pub async fn read_status(session: &Session, link: &str, is_deep: bool) -> Result<LinkStatus, Error> {
    let deadline = session.deadline();
    loop {
        let status = super::find_with_promotion_offsets(session, link).await?;
        let is_early = status.topics.iter().any(|topic| topic.needs_verification.is_some() && !topic.is_verifiable);
        if !(is_deep && is_early && session.backoff(deadline).await) {
            return Ok(status);
        }
    }
}

/// Verifies the named topics, or else the whole link. `is_deep` compares all batches, and the keys of compacted topics.
pub async fn verify(
    session: &Session,
    status: &LinkStatus,
    names: &[String],
    is_deep: bool,
) -> Result<Verification, Error> {
    let link = &status.name;
    if let Some(name) = names.iter().find(|name| status.topics.iter().all(|topic| topic.name != **name)) {
        return Err(Error::not_found(format!("the link {link} has no topic {name}")));
    }

    let mut found = Verification::default();
    if names.is_empty() && status.link.phase == Phase::Mirroring {
        match ask_coordinator(session, link, &CompareLink { name: link.clone() }).await {
            Ok(compared) => {
                (found.differences, found.not_compared) = (compared.differences, compared.not_compared);
                found.groups = compared.groups as u64;
            }
            Err(error) if error.kind == ErrorKind::NotAuthorized => return Err(error),
            Err(error) => found.errors.push(format!("Configs, group offsets and ACLs cannot be compared: {error}.")),
        }
    } else {
        let scope =
            "Partition counts, configs, group offsets and ACLs are compared only for a whole link that mirrors.";
        found.not_compared.push(scope.to_owned());
    }

    let topics = status.topics.iter().filter(|topic| names.is_empty() || names.contains(&topic.name));
    let targets: Vec<Target<'_>> = topics.flat_map(|topic| found.select_partitions(link, topic)).collect();
    let verified = targets.iter().filter(|target| target.index == 0).map(|target| target.topic.name.clone());
    super::check_topics_visible(session, verified.collect()).await?;
    session.metadata(Topics::All).await?;
    let read = |first: usize| -> BoxedFuture<'_, _> {
        Box::pin(compare_all(session, targets.iter().skip(first).step_by(READERS).collect(), is_deep))
    };

    // The keys of only one partition are in memory at a time.
    for (of_reader, compacted) in join_all((0..READERS).map(read).collect()).await {
        found.add(of_reader);
        for (target, offsets) in compacted {
            found.compare_keys(session, target, offsets).await;
        }
    }
    [&mut found.differences, &mut found.not_compared, &mut found.errors].into_iter().for_each(|it| it.cold_sort());

    found.note_different(session, status).await;
    if is_deep && found.errors.is_empty() {
        found.note_verified(session, status, names).await;
    }
    Ok(found)
}

async fn store(session: &Session, link: &str, change: &LinkChange) -> Result<(), Error> {
    changes::run(session, link, change).await?.map_err(|refusal| Error::new(refusal.reasons.join(" ")))?;
    changes::await_propagation(session, link, change).await;
    Ok(())
}

fn is_failed_over_unverified(topic: &TopicStatus) -> bool {
    topic.linked.state == TopicState::Promoted && topic.linked.has_failed_over_unverified()
}

fn version_of(topic: &TopicStatus) -> TopicVersion {
    TopicVersion { name: topic.name.clone(), version: topic.linked.version }
}

/// Also returns the partitions whose keys are still to be compared, with the stable offsets that both sides have.
async fn compare_all<'a>(
    session: &Session,
    targets: Vec<&'a Target<'a>>,
    is_deep: bool,
) -> (Verification, Vec<(&'a Target<'a>, Range<i64>)>) {
    let (mut found, mut compacted) = (Verification::default(), Vec::new());
    for (position, target) in targets.iter().enumerate() {
        if found.errors.len() >= READER_ERRORS_MAX {
            let (first, count) = (target.name(), targets.len() - position);
            found.errors.push(format!("After these errors, {count} partitions from {first} on were not read."));
            break;
        }
        match found.compare_partition(session, target, is_deep).await {
            Ok(offsets) => compacted.extend(offsets.map(|offsets| (*target, offsets))),
            Err(error) if error.code == Some(ErrorCode::ResourceNotFound) => {
                found.not_compared.push(format!("The source lacks {}, which is promoted here.", target.name()));
                found.unverifiable_topics.insert(target.topic.name.clone());
            }
            Err(error) => found.errors.push(format!("{} cannot be read: {error}.", target.name())),
        }
    }
    (found, compacted)
}

/// Waits until both sides are stable up to `stable_end_min`, since a mirror's leader hears late of a recovery point.
async fn read_both_offsets(
    session: &Session,
    reader: &mut MirrorReader<'_>,
    stable_end_min: i64,
) -> Result<(MirrorBatches, MirrorBatches), Error> {
    let deadline = session.deadline();
    loop {
        // The mirror is read first, so that it cannot be ahead of what is read from the source.
        let mirror = reader.read_offsets(Side::Mirror).await?;
        let source = reader.read_offsets(Side::Source).await?;

        // A point may have passed a gap at the end of the source, and a source may have lost records.
        let wanted = stable_end_min.min(mirror.high_watermark).min(source.high_watermark);
        if mirror.last_stable_offset.min(source.last_stable_offset) >= wanted {
            return Ok((mirror, source));
        }
        if !session.backoff(deadline).await {
            return Err(Error::new(format!("its last stable offset has not reached the recovery point at {wanted}")));
        }
    }
}

impl Verification {
    fn select_partitions<'a>(&mut self, link: &str, topic: &'a TopicStatus) -> Vec<Target<'a>> {
        let (name, state) = (&topic.name, &topic.linked.state);
        match state {
            TopicState::Truncating(_) | TopicState::Demoted => {
                self.not_compared.push(format!("The topic {name} is {}.", state.name()));
                return Vec::new();
            }
            TopicState::Stopped(reason) => self.differences.push(format!(
                "The mirror {name} has stopped. {} `ottla link repair {link} {name}` mirrors it again. If the source \
                 lacks it, `ottla link promote {link} --topic {name}` keeps it.",
                reason.text
            )),
            TopicState::Copying => self.differences.push(format!(
                "The mirror {name} has not caught up yet. `ottla link status {link} --wait 1h` waits for that."
            )),
            TopicState::Mirror | TopicState::Drill | TopicState::Promoted => {}
        }

        let is_open = state.is_open();
        let mut targets = Vec::new();
        for index in 0..topic.partitions as i32 {
            let promotion_offset = topic.promotion_offsets.get(&index).copied().filter(|_| is_open);
            match is_open && promotion_offset.is_none() {
                true => self.errors.push(format!("The leader of {name}/{index} has not told its promotion offset.")),
                false => targets.push(Target { topic, index, promotion_offset }),
            }
        }
        targets
    }

    /// Returns the offsets in which the keys are to be compared, if they are.
    async fn compare_partition(
        &mut self,
        session: &Session,
        target: &Target<'_>,
        is_deep: bool,
    ) -> Result<Option<Range<i64>>, Error> {
        let mut reader = MirrorReader::new(session, &target.topic.name, target.index);
        let stable_end_min = target.topic.verification_ends.get(&target.index).copied().filter(|_| is_deep);
        let (mirror, source) = read_both_offsets(session, &mut reader, stable_end_min.unwrap_or(0)).await?;
        self.partitions += 1;

        let name = target.name();
        if let Some((known, id)) = target.topic.linked.source_id.as_ref().zip(source.topic_id.as_ref())
            && known != id
        {
            let text = format!("{name} mirrors the topic id {known}, but the source now has {id}.");
            match target.topic.linked.state {
                TopicState::Promoted => {
                    self.not_compared.push(text);
                    self.unverifiable_topics.insert(target.topic.name.clone());
                }
                _ => self.add_difference(target, text),
            }
            return Ok(None);
        }
        let offsets = self.compare_ends(target, &mirror, &source);

        // Local retention may be ahead of the source's, but what a repair has skipped is missing for good.
        let skipped = source.log_start..mirror.log_start.min(source.high_watermark);
        if !skipped.is_empty() && reader.read(Side::Source, skipped.end - 1, Extent::OneBatch).await?.has_old_format {
            let Range { start, end } = skipped;
            self.differences
                .push(format!("{name} lacks the offsets {start} to {end}, which end in Kafka's format v0 or v1."));
        }

        let (extent, mut from, mut compacted_count) =
            (if is_deep { Extent::Batches } else { Extent::OneBatch }, offsets.start, 0);
        while from < offsets.end {
            let BatchComparison { equal_count, different_at, unread, next_offset, compacted_count: compacted, .. } =
                compare_from(&mut reader, from..offsets.end, extent).await?;
            self.equal_batches += equal_count;
            compacted_count += compacted;

            if let Some(offset) = different_at {
                let remedy = target.remedy().unwrap_or_default();
                let text = format!("{name} has another batch than its source at offset {offset}. {remedy}");
                self.add_difference(target, text.trim_end().to_owned());
                return Ok(None);
            }
            if let Some(Range { start, end }) = unread {
                // Only a compacted log can end with a gap. Another may have had no response from its bucket.
                let is_needed = target.topic.needs_verification.is_some() || is_failed_over_unverified(target.topic);
                let list = if is_needed && !mirror.is_compacted { &mut self.errors } else { &mut self.not_compared };
                list.push(format!("One side has returned no batch of {name} from {start} to {end}."));
            }
            from = if is_deep { next_offset } else { next_sample(&offsets, next_offset) };
        }

        // The topic may have been compacted under an earlier cleanup policy.
        let compares_keys = is_deep && (mirror.is_compacted || compacted_count > 0);
        if compacted_count > 0 && !compares_keys {
            self.not_compared
                .push(format!("Compaction has changed {compacted_count} of the batches read from {name}."));
        }
        let stable_end = offsets.end.min(mirror.last_stable_offset).min(source.last_stable_offset);
        Ok(compares_keys.then_some(offsets.start..stable_end))
    }

    /// Returns the offsets that both sides have.
    fn compare_ends(&mut self, target: &Target<'_>, mirror: &MirrorBatches, source: &MirrorBatches) -> Range<i64> {
        let name = target.name();
        let (end, source_end) = (target.promotion_offset.unwrap_or(mirror.high_watermark), source.high_watermark);

        // The promotion offset is a guess once the records below it are deleted.
        let is_end_known = target.promotion_offset.is_none_or(|offset| offset > mirror.log_start);
        if end > source_end && is_end_known {
            self.add_difference(
                target,
                format!("{name} is mirrored up to offset {end}, but its source ends at {source_end}."),
            );
        }
        if end < source_end && target.promotion_offset.is_some() {
            let text = format!("The source has the offsets {end} to {source_end} of {name}, which were not mirrored.");
            self.not_compared.push(text);
        }
        if source.log_start < mirror.log_start {
            self.not_compared.push(format!("Only the source has {name} below offset {}.", mirror.log_start));
        }
        if mirror.log_start < source.log_start.min(end) {
            self.not_compared.push(format!("Only this cluster has {name} below offset {}.", source.log_start.min(end)));
            if target.topic.linked.state == TopicState::Promoted {
                self.unverifiable_topics.insert(target.topic.name.clone());
            }
        }
        mirror.log_start.max(source.log_start)..end.min(source_end)
    }

    async fn compare_keys(&mut self, session: &Session, target: &Target<'_>, offsets: Range<i64>) {
        let name = target.name();
        let mut reader = MirrorReader::new(session, &target.topic.name, target.index);
        let waits = target.topic.needs_verification.is_some() && target.topic.linked.state.is_fetched();
        match key_comparison::compare(&mut reader, offsets, waits).await {
            Ok(compared) => {
                self.keys += compared.key_count;
                self.note_undecided(target, compared.undecided_count);

                if compared.different_count > 0 {
                    let offsets: Vec<String> = compared.example_offsets.iter().map(i64::to_string).collect();
                    let (count, offsets) = (compared.different_count, offsets.join(", "));
                    let remedy = target.remedy().unwrap_or_else(|| PROMOTED_KEYS_REMEDY.to_owned());
                    let text = format!(
                        "In {name} the last value differs for {count} of the keys, such as that of offset {offsets}. {remedy}"
                    );
                    self.add_difference(target, text);
                }
            }
            Err(error) => self.errors.push(format!("The keys of {name} cannot be read: {error}.")),
        }
    }

    /// Only a mirror that needs a verification can have missed a tombstone.
    fn note_undecided(&mut self, target: &Target<'_>, count: u64) {
        if count == 0 {
            return;
        }

        let (name, TopicStatus { linked, needs_verification, .. }) = (target.name(), target.topic);
        let text = format!(
            "In {name} the last value differs for {count} of the keys, which the source has written again in records that \
             were not mirrored."
        );
        if linked.has_failed_over_unverified() {
            self.add_difference(target, format!("{text} {PROMOTED_KEYS_REMEDY}"));
        } else if needs_verification.is_some() {
            self.errors.push(format!("{text} Run the command again when the link copies."));
        } else {
            self.not_compared.push(text);
        }
    }

    fn add_difference(&mut self, target: &Target<'_>, text: String) {
        self.differences.push(text);
        self.different_topics.insert(target.topic.name.clone());
    }

    /// Keeps the mirrors that differ in health, and from a promotion.
    async fn note_different(&mut self, session: &Session, status: &LinkStatus) {
        let is_different = |it: &&TopicStatus| self.different_topics.contains(&it.name) && it.linked.state.is_fetched();
        let topics: Vec<_> = status.topics.iter().filter(is_different).map(version_of).collect();

        for topics in topics.chunks(NOTED_TOPICS_MAX) {
            let stored = store(session, &status.name, &LinkChange::NoteDifferent(topics.to_vec())).await;
            self.errors.extend(stored.err().map(|error| format!("Health will not show these differences: {error}")));
        }
    }

    /// Allows the promotion of the mirrors that have needed this verification, or the reversal after their failover.
    async fn note_verified(&mut self, session: &Session, status: &LinkStatus, names: &[String]) {
        let is_compared =
            |name: &String| (names.is_empty() || names.contains(name)) && !self.unverifiable_topics.contains(name);
        let equal =
            status.topics.iter().filter(|it| is_compared(&it.name) && !self.different_topics.contains(&it.name));

        let due = equal.filter(|it| it.needs_verification.is_some() || is_failed_over_unverified(it));
        let (ready, behind): (Vec<_>, Vec<_>) = due.partition(|it| it.is_verifiable || is_failed_over_unverified(it));

        self.errors.extend(behind.iter().map(|TopicStatus { name, .. }| {
            format!("The mirror {name} had not caught up, so it still needs a verification. Run the command again.")
        }));
        for topics in ready.chunks(NOTED_TOPICS_MAX) {
            let topics =
                topics.iter().map(|it| VerifiedTopic { topic: version_of(it), unverified: it.linked.unverified });
            let stored = store(session, &status.name, &LinkChange::NoteVerified(topics.collect())).await;
            self.errors.extend(stored.err().map(|error| format!("The verification is not stored: {error}")));
        }
    }

    fn add(&mut self, other: Verification) {
        self.different_topics.extend(other.different_topics);
        self.unverifiable_topics.extend(other.unverifiable_topics);
        self.partitions += other.partitions;
        self.equal_batches += other.equal_batches;
        self.differences.extend(other.differences);
        self.not_compared.extend(other.not_compared);
        self.errors.extend(other.errors);
    }
}

impl Target<'_> {
    fn name(&self) -> String {
        format!("{}/{}", self.topic.name, self.index)
    }

    /// What to do about a difference in a topic that is not promoted.
    fn remedy(&self) -> Option<String> {
        let (link, topic) = (&self.topic.linked.link, &self.topic.name);
        let repair = format!(
            "If the source is right, run `ottla link repair {link} {topic} --copy-again`. If it has given up offsets, or was \
             failed over before a verification, this mirror may be the only good copy: fail over to it, or produce the right \
             values or tombstones there first."
        );

        match self.topic.linked.state {
            TopicState::Promoted => None,
            TopicState::Drill => Some(format!("Stop the drill. {repair}")),
            _ => Some(repair),
        }
    }
}

/// Returns the first sampled offset from `from` on, or the end of the offsets.
fn next_sample(offsets: &Range<i64>, from: i64) -> i64 {
    let last = offsets.end - 1;
    let step = (last - offsets.start) / (SAMPLES - 1);
    let samples = (1..SAMPLES - 1).map(|index| offsets.start + index * step).chain([last]);
    samples.into_iter().find(|offset| *offset >= from).unwrap_or(offsets.end)
}
