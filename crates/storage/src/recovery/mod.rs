//! Crash recovery. It reads the newest valid checkpoint and the journal (write-ahead log) after it, computes a plan for
//! every log, and repairs the logs. Nothing counts as durable until recovery has written the empty journal commit that
//! marks this startup. Recovery is idempotent: after a crash in it, the next one reaches the same state.
pub(crate) mod checkpoint_loader;
mod error;
mod inode_prefetch;
pub(crate) mod journal_bypass_verification;
mod journal_restart;
mod log_replay;
mod orphan_directories;
pub(crate) mod plan;
mod repair;
mod segment_file_check;
pub(crate) mod unrecorded_batches;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use checkpoint_loader::{open_journal, read_checkpoints};
use env::collections::Collect;
use env::{Disk, Env, OpenOptions};
pub use error::OpenError;
pub(crate) use error::{io_error, journal_error};
use journal_bypass_verification::end_at_torn_direct_write;
pub(crate) use journal_restart::create_journal_file;
use journal_restart::{begin_incarnation, make_durable};
use log_replay::repair_all;
use orphan_directories::set_orphans_aside;
use plan::RecoveryPlans;
use planted_bugs::planted;
use unrecorded_batches::log_ahead_of_journal;

use crate::coverage_counters::RareState;
use crate::flusher::Checkpoints;
use crate::journal::JournalWriter;
use crate::journal::scan::{JournalDamage, JournalScanner, ScannedBody, ScannedRecord};
use crate::last_commit;
use crate::log_dir_layout;
use crate::log_dir_shared_state::LogDirContext;
use crate::log_registry::LogRegistry;
use crate::settings::Settings;

/// A truncated journal goes on after a gap in its commit numbers, so that each recovery finds the loss until a checkpoint
/// has recorded it. A single missing commit would be taken for an opening commit, which has no records.
const SKIPPED_COMMITS: u64 = 2;

pub(crate) struct RecoveredDirectory {
    pub shared: Arc<LogDirContext>,
    pub journal: JournalWriter,
    /// The number of the first commit that the journal did not have.
    pub found_position: u64,
    pub checkpoints: Checkpoints,
    pub registry: LogRegistry,
    pub was_clean: bool,
    /// Whether a checkpoint is due at once: after damage, an invalid checkpoint, or a loss that the operator accepted.
    pub wants_checkpoint: bool,
    /// Whether journal damage may have erased all trace of some logs.
    pub may_lack_logs: bool,
}

pub(crate) fn recover(env: &Env, path: &Path, settings: Settings) -> Result<RecoveredDirectory, OpenError> {
    let found = read_checkpoints(&*env.disk, path, settings.producer_bytes_max)?;
    let header = found.header.clone();
    inode_prefetch::prefetch_inodes(env, path, &found.entries);

    let settings = settings.for_existing_journal(header.journal_file_bytes);
    let shared = &Arc::new(LogDirContext::new(env, path.into(), settings));

    // A journal without its directory has lost all of its files.
    let journal_directory = path.join(log_dir_layout::JOURNAL);
    env::disk::create_dir_all(&*env.disk, &journal_directory).map_err(|error| io_error(&journal_directory, &error))?;
    let journal_files = open_journal(&*env.disk, &shared.path, OpenOptions::WRITE.direct())?;
    let mut scanner = JournalScanner::new(&journal_directory, &journal_files)?;
    scanner.switch = shared.settings.switch();
    let mut scanned = scanner.scan(header.journal_start, header.durable_commit)?;
    let commit_bytes_max = shared.settings.commit_bytes_max as u64;
    let last_commit = last_commit::read(&*env.disk, path);
    scanned.confirm_up_to(last_commit);
    let mut is_truncated = last_commit >= scanned.end.number
        || scanner.may_be_truncated(&scanned, header.journal_file_bytes, commit_bytes_max);
    // A log's entry may have been captured after commits that the journal has lost.
    let lost_commit = found.entries.iter().map(|entry| entry.lsn).fold(scanned.end.number.max(last_commit), u64::max);
    if is_truncated {
        scanned.damage.push(JournalDamage { commit: lost_commit, place: scanned.end.place, is_unattributed: true });
    }
    for damage in &scanned.damage {
        shared.settings.reached(RareState::DamageFound);
        tracing::error!(
            directory = %shared.path.display(), group = damage.commit, file = damage.place.file_number, at = damage.place.at,
            "the journal is damaged; acknowledged records may be lost"
        );
    }
    let discarded = end_at_torn_direct_write(&*env.disk, &shared.path, &mut scanned)?;
    if scanned.is_torn {
        shared.settings.reached(RareState::GroupTorn);
    }
    if !discarded.is_empty() {
        shared.settings.reached(RareState::TornDirectWrite);
    }
    if found.starts.contains(&0) {
        shared.settings.reached(RareState::CheckpointTorn);
    }
    planted!(CutAcknowledgedGroup in shared.settings if scanned.commits.len() > 1 => {
        scanned.end_before(scanned.commits.len() - 1);
    });
    make_durable(shared, &journal_files, &mut scanner, &scanned)?;
    let with_holes = found.entries.iter().filter(|entry| entry.may_have_hole);
    let holes_below = with_holes.map(|entry| (entry.log_id, entry.log_start)).collect_map();
    let mut plans = RecoveryPlans::new(found.entries, header.next_log_id);
    let records = scanned.records.iter().filter(|record| is_replayed(&shared.settings, record));
    plans.replay(records, &scanned.damage).map_err(|error| journal_error(&shared.path, &error))?;
    if let Some(ahead) = log_ahead_of_journal(&env.disk, path, &plans) {
        tracing::error!(
            directory = %shared.path.display(), log = %ahead.name,
            "the journal is older than the segments of this log; acknowledged records may be lost"
        );
        scanned.damage.push(JournalDamage { commit: lost_commit, place: scanned.end.place, is_unattributed: true });
        plans.lose_newest_commits();
        is_truncated = true;
    }
    if !plans.deleted.is_empty() {
        shared.settings.reached(RareState::DeletedLogInJournal);
    }
    if has_accepted_loss(shared)? {
        // The next checkpoint forgets the loss, and the controller may not have learned of it by then.
        crate::BrokerEpoch::revoke(&*shared.env.disk, &shared.path).map_err(|error| io_error(&shared.path, &error))?;
        let count =
            plans.logs.values_mut().map(|plan| plan.accept_loss()).filter(|had_unknown_end| *had_unknown_end).count();
        tracing::warn!(logs = count, "logs go on without records that may be lost, as the file accept-loss asks");
        // The `accept-loss` file is removed once a checkpoint has recorded the loss.
        shared.has_accepted_loss.store(true, Ordering::Relaxed);
    }
    set_orphans_aside(shared, &mut plans, header.next_log_id)?;
    let may_lack_logs = remember_lost_logs(shared, plans.may_lack_logs)?;

    let registry = LogRegistry::new(plans.next_log_id);
    repair_all(shared, plans, &scanned, &discarded, &mut scanner, &registry)?;
    sync_dir(&*env.disk, &shared.path)?;

    let has_damage = !scanned.damage.is_empty() || found.starts.contains(&0);
    let wants_checkpoint = has_damage || shared.has_accepted_loss.load(Ordering::Relaxed);
    // A clean shutdown ends with a checkpoint, so the journal has no newer commit.
    let was_clean = header.is_clean && scanned.end.number == header.durable_commit + 1 && scanned.damage.is_empty();
    let found_position = scanned.end.number;
    if is_truncated {
        scanned.end.number = lost_commit + SKIPPED_COMMITS;
    }
    let oldest = found.starts[0].min(found.starts[1]);
    let journal = begin_incarnation(shared, &journal_files, &scanner.heads(), &scanned, oldest)?;
    let checkpoints = Checkpoints {
        files: found.files,
        starts: found.starts,
        older: 1 - found.newest,
        sequence: header.sequence,
        start: header.journal_start,
        holes_below,
    };
    let shared = shared.clone();
    Ok(RecoveredDirectory {
        shared,
        journal,
        found_position,
        checkpoints,
        registry,
        was_clean,
        wants_checkpoint,
        may_lack_logs,
    })
}

/// Every record of the journal is replayed.
fn is_replayed(settings: &Settings, record: &ScannedRecord) -> bool {
    use ScannedBody::{Create, Delete, LegacyTruncation, Replace, Reset, Truncation};
    planted!(IgnoreCreateInReplay in settings if matches!(record.body, Create { .. }) => return false);
    planted!(IgnoreDeleteInReplay in settings if matches!(record.body, Delete) => return false);
    planted!(IgnoreReplaceInReplay in settings if matches!(record.body, Replace { .. }) => return false);
    planted!(IgnoreTruncateInReplay in settings => {
        return !matches!(record.body, Truncation { .. } | Reset { .. } | LegacyTruncation { .. });
    });
    true
}

/// Returns whether this recovery or an earlier one has found that logs may be lost. The next checkpoint hides the damage,
/// so a marker file remembers it. The caller syncs the directory before the opening commit.
fn remember_lost_logs(shared: &LogDirContext, is_found_now: bool) -> Result<bool, OpenError> {
    let path = shared.path.join(log_dir_layout::MAY_LACK_LOGS);
    let is_marked = shared.has_marker_file(log_dir_layout::MAY_LACK_LOGS).map_err(|error| io_error(&path, &error))?;
    let disk = &*shared.env.disk;
    let spare = shared.path.join(log_dir_layout::JOURNAL).join(log_dir_layout::SPARE_MARKER);
    if is_found_now && !is_marked {
        let marked = match disk.open(&path, OpenOptions::CREATE_NEW) {
            Err(error) if env::disk::is_exhausted(&error) => disk.rename(&spare, &path).map_err(|_| error),
            created => created.and_then(|file| file.sync_data()),
        };
        marked.map_err(|error| io_error(&path, &error))?;
    }

    // If the spare file cannot be made, the next start tries again.
    if disk.real_path(&spare).is_err() && disk.open(&spare, OpenOptions::CREATE_NEW).is_ok() {
        sync_dir(disk, &shared.path.join(log_dir_layout::JOURNAL))?;
    }
    Ok(is_found_now || is_marked)
}

fn has_accepted_loss(shared: &LogDirContext) -> Result<bool, OpenError> {
    shared.has_marker_file(log_dir_layout::ACCEPT_LOSS).map_err(|error| io_error(&shared.path, &error))
}

pub(crate) fn sync_dir(disk: &dyn Disk, path: &Path) -> Result<(), OpenError> {
    disk.sync_dir(path).map_err(|error| io_error(path, &error))
}
