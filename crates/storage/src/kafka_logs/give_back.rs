//! Turns a log directory of Ottla into one that Kafka has shut down cleanly. Before the commit point the directory stays
//! a valid one of Ottla, and Kafka's files are staged under other names. After it, only steps that need no space are left.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::{Disk, Env};

use super::file_writer::FileWriter;
use super::finding::{ConversionError, Finding};
use super::give_back_plan::{self, Phase};
use super::give_back_survey::{
    DamagedLogs, DamagedRange, REPAIR, check_damage, check_folders, check_log, damaged_ranges,
};
use super::layout::{self, STAGED};
use super::log_staging::stage_log;
use super::text_files::{self, Offsets};
use crate::log_dir_layout::{self, log_dir_name, parse_log_dir};
use crate::log_dir_shared_state::LogDirContext;
use crate::recovery::{RecoveredDirectory, recover};
use crate::{BrokerEpoch, Log, Settings};

/// What Kafka must not find, or what would be stale at the next adoption.
const OTTLA_FILES: [&str; 16] = [
    log_dir_layout::JOURNAL,
    log_dir_layout::CHECKPOINTS[0],
    log_dir_layout::CHECKPOINTS[1],
    log_dir_layout::LAST_COMMIT,
    log_dir_layout::APPLIED_METADATA,
    log_dir_layout::APPLIED_METADATA_NEXT,
    log_dir_layout::BROKER_EPOCH,
    log_dir_layout::ACCEPT_LOSS,
    log_dir_layout::DROP_STRAYS,
    log_dir_layout::KEPT_STRAYS,
    log_dir_layout::MISSING_WRITES,
    log_dir_layout::MISSING_WRITES_NEXT,
    log_dir_layout::REMOVAL_HORIZONS,
    log_dir_layout::REMOVAL_HORIZONS_NEXT,
    log_dir_layout::SCRUB_POSITION,
    log_dir_layout::SET_ASIDE,
];

/// Recovers the directory, writes the journal's records to their segments, completes the indexes, and stages Kafka's
/// files. It can be repeated, and Ottla can still open the directory. Returns the damage that Kafka will get.
///
/// A tiered log keeps its start, so the caller must know that Kafka has the remote records.
pub fn prepare_give_back(
    env: &Env,
    path: &Path,
    settings: &Settings,
    damaged: DamagedLogs,
) -> Result<Vec<DamagedRange>, ConversionError> {
    let disk = &*env.disk;
    // Files that an earlier attempt has staged may describe records that were truncated since.
    undo_give_back(env, path)?;
    let mut writer = FileWriter::new(disk, path);
    // Without memory for tails, recovery writes all records to their segments.
    let recovered = recover(env, path, Settings { memory_bytes_max: 0, ..settings.clone() });
    // Even if the give-back fails, the node's user must be able to write what root has created in the recovery.
    inherit_owners(disk, path)?;
    let recovered = recovered.map_err(|error| ConversionError::of_log_dir(path, error))?;
    let shared = recovered.shared.clone();
    let logs = recovered.registry.after(None, usize::MAX);
    check(&shared, &recovered, &logs, damaged)?;

    let [mut files, mut folders, mut own_files, mut last] = [(); 4].map(|()| Phase::default());
    // A topic that was created again may have left a stray log of the same name, which is the older one.
    let newest: BTreeMap<_, _> = logs.iter().map(|log| (log.name(), log)).collect();
    let mut renamed = BTreeSet::new();
    for log in &logs {
        let folder = log_dir_name(log.name(), log.log_id());
        stage_log(&mut writer, log, &folder, &mut files)?;
        match newest[log.name()].log_id() == log.log_id() {
            true => folders.rename(&folder, &log.name().to_string()),
            false => folders.rename(&folder, &layout::stray_folder(log.name(), log.topic_id(), log.log_id())),
        }
        renamed.insert(folder);
    }
    let is_deleted = |name: &String| parse_log_dir(name).is_some() && !renamed.contains(name);
    let deleted = writer.list(path)?.into_iter().filter(|entry| entry.is_dir && is_deleted(&entry.name));
    deleted.for_each(|entry| files.remove(&entry.name));
    for stray in writer.list(&path.join(log_dir_layout::SET_ASIDE))? {
        folders.rename(&format!("{}/{}", log_dir_layout::SET_ASIDE, stray.name), &stray.name);
    }
    let mut stage = |phase: &mut Phase, name: &str, text: String| {
        phase.rename(&format!("{name}{STAGED}"), name);
        writer.create(&path.join(format!("{name}{STAGED}")), text.as_bytes())
    };
    for (name, offsets) in offset_checkpoints(newest.into_values()) {
        stage(&mut folders, name, text_files::format_offsets(&offsets))?;
    }
    // The broker epoch tells the controller that no acknowledged record was lost, so the replicas stay in the ELR.
    let has_lost_records = shared.has_accepted_loss.load(Ordering::Relaxed);
    let epoch = BrokerEpoch::read(disk, path).filter(|noted| recovered.was_clean || !noted.has_relaxed_logs);
    let epoch = epoch.filter(|_| !has_lost_records).map(|noted| noted.epoch);
    stage(&mut last, layout::CLEAN_SHUTDOWN, text_files::format_broker_epoch(epoch))?;
    OTTLA_FILES.into_iter().for_each(|name| own_files.remove(name));
    writer.sync()?;
    give_back_plan::write(disk, path, &[files, folders, own_files, last])?;
    Ok(logs.iter().flat_map(|log| damaged_ranges(log.name(), &log.faulty_ranges())).collect())
}

/// Removes the files that [`prepare_give_back`] has staged. It must not be called after the commit point.
pub fn undo_give_back(env: &Env, path: &Path) -> Result<(), ConversionError> {
    let mut writer = FileWriter::new(&*env.disk, path);
    writer.remove(&path.join(give_back_plan::FILE))?;
    writer.remove(&path.join(format!("{}.tmp", give_back_plan::FILE)))?;
    writer.sync()?;
    let logs = writer.list(path)?.into_iter().filter(|entry| entry.is_dir && parse_log_dir(&entry.name).is_some());
    for folder in logs.map(|entry| path.join(entry.name)).chain([path.to_owned()]) {
        // The listing is not noted for the sync, so that there is none to wait for if nothing was staged.
        for entry in env.disk.read_dir(&folder).map_err(ConversionError::at(&folder))? {
            if !entry.is_dir && entry.name.ends_with(STAGED) {
                writer.remove(&folder.join(entry.name))?;
            }
        }
    }
    writer.sync()
}

/// Puts Kafka's files and names in place, and removes Ottla's. It can be repeated. Ottla must not have opened the
/// directory since [`prepare_give_back`].
pub fn finish_give_back(env: &Env, path: &Path) -> Result<(), ConversionError> {
    let mut writer = FileWriter::new(&*env.disk, path);
    give_back_plan::run(&mut writer, path)?;
    if !writer.exists(&path.join(layout::CLEAN_SHUTDOWN))? {
        return Err(ConversionError::new(
            path,
            format!("{} is missing, so the logs cannot be given back", give_back_plan::FILE),
        ));
    }
    Ok(())
}

/// Gives the journal, the checkpoints and the logs the owner of the log directory.
fn inherit_owners(disk: &dyn Disk, path: &Path) -> Result<(), ConversionError> {
    let list = |folder: &Path| disk.read_dir(folder).map_err(ConversionError::at(folder));
    let inherit = |path: &Path| disk.inherit_owner(path).map_err(ConversionError::at(path));
    for entry in
        list(path)?.into_iter().filter(|it| OTTLA_FILES.contains(&&*it.name) || parse_log_dir(&it.name).is_some())
    {
        let own = path.join(entry.name);
        inherit(&own)?;
        if entry.is_dir {
            list(&own)?.into_iter().try_for_each(|file| inherit(&own.join(file.name)))?;
        }
    }
    Ok(())
}

/// Repeats the survey's checks on what recovery has found.
fn check(
    shared: &LogDirContext,
    recovered: &RecoveredDirectory,
    logs: &[Arc<Log>],
    damaged: DamagedLogs,
) -> Result<(), Finding> {
    let disk = &*shared.env.disk;
    if recovered.may_lack_logs {
        return Err(Finding::damaged(&shared.path, "the journal is damaged, so logs may be lost", REPAIR));
    }
    let of_log = |log: &Arc<Log>| {
        let folder = log.directory();
        check_damage(&folder, &log.faulty_ranges(), false, damaged).or_else(|| check_log(disk, &folder, log.name()))
    };
    let of_folders = || check_folders(disk, &shared.path, recovered.registry.next_log_id()).pop();
    logs.iter().find_map(of_log).or_else(of_folders).map_or(Ok(()), Err)
}

fn offset_checkpoints<'a>(logs: impl Iterator<Item = &'a Arc<Log>>) -> [(&'static str, Offsets); 4] {
    let [mut log_starts, mut high_watermarks, mut recovery_points, mut cleaner_offsets] =
        [(); 4].map(|()| Offsets::new());
    for log in logs {
        let (name, ends, compacted_end) = (log.name(), log.ends(), log.state().compaction.compacted_end());
        log_starts.insert(name.clone(), ends.tiered_start);
        high_watermarks.insert(name.clone(), log.high_watermark_learned().clamp(ends.log_start, ends.log_end));
        recovery_points.insert(name.clone(), ends.log_end);
        if compacted_end > ends.log_start {
            cleaner_offsets.insert(name.clone(), compacted_end);
        }
    }
    [
        (layout::LOG_STARTS, log_starts),
        (layout::HIGH_WATERMARKS, high_watermarks),
        (layout::RECOVERY_POINTS, recovery_points),
        (layout::CLEANER_OFFSETS, cleaner_offsets),
    ]
}
