//! Finds the replicas whose log is not in the directory that the metadata names, at startup. The metadata may be an
//! older copy, or may lack or have a report that a crash has overtaken, and earlier releases dropped moves that the
//! controller had accepted. The assigned directory prevails only if it really has the replica.
use std::collections::BTreeSet;

use metadata::log_classifier::MisplacedLogs;
use metadata::{Image, directory_id};
use record::{BrokerId, LeaderEpoch, TopicId};
use storage::LogDir;

use crate::log_dir_placement::{Placement, holds_nothing};
use crate::partition::Location;
use crate::stray_logs::{self, has_other_records};
use crate::waiting_strays::WaitingStrays;

/// Compares the logs on disk with the metadata (blocking).
pub(crate) fn find(image: &Image, node: BrokerId, placement: &Placement, strays: &WaitingStrays) -> MisplacedLogs {
    let directories = placement.directories();
    let mut suspects = BTreeSet::new();
    for directory in directories.online() {
        for log in directory.logs() {
            let (topic_id, index) = (log.topic_id(), log.name().partition);
            let assigned = image.replica_directory(topic_id, index, node).ok();
            suspects.extend(assigned.filter(|it| it.0 != directory.id().0).map(|it| ((topic_id, index), it)));
        }
    }
    let mut misplaced = MisplacedLogs::new();
    for ((topic_id, index), assigned) in suspects {
        let of =
            |directory: &LogDir| Some(Location { log: directory.log(topic_id, index)?, directory: directory.clone() });
        let mut logs: Vec<Location> = directories.online().filter_map(of).collect();
        if !directory_id::is_reserved(assigned) && !placement.is_gone(assigned) {
            let known = directories.by_id(TopicId(assigned.0));
            // A directory that is offline or has a damaged journal may have a newer log than any that was found.
            let Some(known) = known.filter(|known| !known.is_offline() && !known.may_lack_logs()) else { continue };
            if let Some(place) = logs.iter().position(|found| found.directory.id() == known.id()) {
                let own = logs.remove(place);
                if !logs.iter().any(|other| is_outdated_copy(&own, other)) {
                    continue;
                }
                strays.add_duplicate(own, LeaderEpoch::NONE);
            }
            tracing::warn!(
                partition = logs.first().map(|found| found.log.name().to_string()), assigned = %known.path().display(),
                "the replica is not in the log directory that the metadata names; it is served where it is, and the \
                 controller is told"
            );
        }
        misplaced.insert((topic_id, index), choose(&logs, directories.offline_count() > 0));
    }
    misplaced
}

/// Whether `own` is the future log of a move that was abandoned, after which the source `other` has grown.
fn is_outdated_copy(own: &Location, other: &Location) -> bool {
    own.log.ends().log_end < other.log.ends().log_end
        && is_copy(own)
        && !is_copy(other)
        && !has_other_records(&own.log, &other.log)
}

/// Returns the directory of the log that is the replica, if there is exactly one.
fn choose(logs: &[Location], has_offline: bool) -> Option<TopicId> {
    if let ([only], false) = (logs, has_offline) {
        return Some(only.directory.id());
    }
    // A future log is empty until it has its mark.
    let is_source = |found: &Location| !holds_nothing(&found.log) && !is_copy(found);
    if logs.iter().filter(|found| is_source(found)).count() > 1 {
        return None;
    }
    let best = logs.iter().max_by_key(|found| (is_source(found), found.log.ends().log_end, !is_copy(found)))?;
    if has_offline && logs.iter().all(is_copy) {
        let reason = "it is an incomplete copy, and its replica may be in an offline log directory";
        logs.iter().for_each(|found| stray_logs::keep(&found.directory, &found.log, reason));
        return None;
    }
    Some(best.directory.id())
}

fn is_copy(found: &Location) -> bool {
    found.directory.is_copy(&found.log)
}
