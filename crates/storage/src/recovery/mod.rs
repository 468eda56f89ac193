//! Recovery: reads the newest sound checkpoint and the journal behind it, maps every log, and repairs the logs. Then an
//! opening group of a new run is written, and only then is anything said to be durable. After a crash anywhere in here
//! the next recovery comes to the same state.
pub(crate) mod checkpoint_loader;
pub(crate) mod direct_writes;
mod error;
mod journal_restart;
mod log_replay;
mod orphan_directories;
pub(crate) mod plan;
mod repair;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use checkpoint_loader::{open_lane, read_checkpoints};
use direct_writes::end_at_torn_piece;
use env::{Disk, OpenOptions};
pub use error::OpenError;
pub(crate) use error::{io_error, lane_error};
pub(crate) use journal_restart::extra_slot;
use journal_restart::{make_durable, open_run};
use log_replay::repair_all;
use orphan_directories::set_orphans_aside;
use plan::Maps;

use crate::context::Shared;
use crate::flusher::Checkpoints;
use crate::journal::Lane;
use crate::journal::scan::{LaneDamage, WalkedBody, WalkedRecord, Walker};
use crate::layout;
use crate::log_registry::Registry;
use crate::rare_states::Rare;
use crate::settings::Mutant;

pub(crate) struct RecoveredDirectory {
    pub lane: Lane,
    pub checkpoints: Checkpoints,
    pub registry: Registry,
    pub was_clean: bool,
    /// A checkpoint is due at once: damage was found, a checkpoint is not sound, or the operator has accepted a loss.
    pub wants_checkpoint: bool,
    /// Logs may be missing of which the directory has no trace any more.
    pub may_lack_logs: bool,
}

pub(crate) fn recover(shared: &Arc<Shared>) -> Result<RecoveredDirectory, OpenError> {
    let env = &shared.env;
    let found = read_checkpoints(&*env.disk, &shared.path)?;
    let header = found.header.clone();
    let slots = open_lane(&*env.disk, &shared.path, OpenOptions::WRITE.direct())?;
    let mut walker = Walker::new(&shared.path.join(layout::LANE), &slots)?;
    let keeps_torn = shared.settings.has(Mutant::ReplayDiscardedGroup);
    let mut walked = walker.walk(header.lane_start, header.durable_group, keeps_torn)?;
    let file_bytes = header.lane_file_bytes.min(shared.settings.lane_file_bytes);
    if walker.may_be_cut(&walked, file_bytes, shared.settings.group_bytes_max as u64) {
        let (group, place) = (walked.end.number, walked.end.place);
        walked.damage.push(LaneDamage { group, place, is_unattributed: true });
    }
    for damage in &walked.damage {
        shared.settings.reached(Rare::DamageFound);
        tracing::error!(
            directory = %shared.path.display(), group = damage.group, file = damage.place.slot, at = damage.place.at,
            "the journal is damaged; acknowledged records may be lost"
        );
    }
    let discarded = end_at_torn_piece(&*env.disk, &shared.path, &mut walked)?;
    if walked.is_torn {
        shared.settings.reached(Rare::GroupTorn);
    }
    if !discarded.is_empty() {
        shared.settings.reached(Rare::TornDirectPiece);
    }
    if found.starts.contains(&0) {
        shared.settings.reached(Rare::CheckpointTorn);
    }
    if shared.settings.has(Mutant::CutAcknowledgedGroup) && walked.groups.len() > 1 {
        walked.end_before(walked.groups.len() - 1);
    }
    make_durable(shared, &slots, &mut walker, &walked)?;
    let mut maps = Maps::new(found.entries, header.next_log_id);
    let ignored = |record: &&WalkedRecord| match record.body {
        WalkedBody::Create { .. } => shared.settings.has(Mutant::IgnoreCreateInReplay),
        WalkedBody::Delete => shared.settings.has(Mutant::IgnoreDeleteInReplay),
        WalkedBody::Replace { .. } => shared.settings.has(Mutant::IgnoreReplaceInReplay),
        WalkedBody::Cut { .. } | WalkedBody::Reset { .. } | WalkedBody::Truncate { .. } => {
            shared.settings.has(Mutant::IgnoreTruncateInReplay)
        }
        _ => false,
    };
    maps.replay(walked.records.iter().filter(|record| !ignored(record)), &walked.damage)
        .map_err(|error| lane_error(&shared.path, &error))?;
    if !maps.deleted.is_empty() {
        shared.settings.reached(Rare::DeletedLogInLane);
    }
    if has_accepted_loss(shared)? {
        let count = maps.logs.values_mut().map(|map| map.accept_loss()).filter(|was_suspect| *was_suspect).count();
        tracing::warn!(logs = count, "logs go on without records that may be lost, as the file accept-loss asks");
        // The file accept-loss is removed once a checkpoint knows of the loss.
        shared.has_accepted_loss.store(true, Ordering::Relaxed);
    }
    set_orphans_aside(shared, &mut maps, header.next_log_id)?;
    let may_lack_logs = maps.may_lack_logs;

    let registry = Registry::new(maps.next_log_id);
    repair_all(shared, maps, &walked, &discarded, &mut walker, &registry)?;
    sync_dir(&*env.disk, &shared.path)?;

    let has_damage = !walked.damage.is_empty() || found.starts.contains(&0);
    let wants_checkpoint = has_damage || shared.has_accepted_loss.load(Ordering::Relaxed);
    // A clean stop takes a checkpoint last, so the journal has no group that the checkpoint does not know.
    let was_clean = header.is_clean && walked.end.number == header.durable_group + 1 && walked.damage.is_empty();
    let oldest = found.starts[0].min(found.starts[1]);
    let lane = open_run(shared, &slots, &walker.heads(), &walked, oldest)?;
    let checkpoints = Checkpoints {
        files: found.files,
        starts: found.starts,
        older: 1 - found.newest,
        sequence: header.sequence,
        start: header.lane_start,
    };
    Ok(RecoveredDirectory { lane, checkpoints, registry, was_clean, wants_checkpoint, may_lack_logs })
}

fn has_accepted_loss(shared: &Shared) -> Result<bool, OpenError> {
    shared.is_asked(layout::ACCEPT_LOSS).map_err(|error| io_error(&shared.path, &error))
}

pub(crate) fn sync_dir(disk: &dyn Disk, path: &Path) -> Result<(), OpenError> {
    disk.sync_dir(path).map_err(|error| io_error(path, &error))
}
