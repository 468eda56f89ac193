//! Turns a surveyed log directory of Kafka into one of Ottla. Before the commit point it only adds files and renames
//! folders, and the checkpoints record those renames. After it, Kafka's small files are removed.
use std::path::Path;

use env::{Disk, Env};

use super::file_writer::FileWriter;
use super::layout::{self, Folder};
use super::{ConversionError, KafkaSurvey};
use crate::checkpoint::CheckpointEntry;
use crate::log_dir::format_with_logs;
use crate::log_dir_layout::{self, log_dir_name, parse_log_dir};
use crate::offline_inspection::newest_checkpoint;
use crate::segment::{FileKind, parse_file_name};
use crate::{BrokerEpoch, Settings};

/// Adds Ottla's files and renames the partitions' folders. After an error or a crash, call [`undo_adoption`].
pub fn prepare_adoption(env: &Env, mut survey: KafkaSurvey, settings: &Settings) -> Result<(), ConversionError> {
    let (disk, path) = (&*env.disk, &*survey.path);
    if !survey.findings.is_empty() {
        return Err(survey.findings.swap_remove(0).into());
    }
    let checkpoint = survey.checkpoint.ok_or_else(|| ConversionError::new(path, "the logs have not been surveyed"))?;
    format_with_logs(disk, path, settings, &checkpoint, survey.partitions.len() as u64 + 1)
        .map_err(|error| ConversionError::of_log_dir(path, error))?;
    if let Some(epoch) = survey.broker_epoch {
        BrokerEpoch { epoch, has_relaxed_logs: false }.write(disk, path).map_err(ConversionError::at(path))?;
    }
    for (name, log_id) in survey.partitions.iter().zip(1..) {
        let folder = path.join(name.to_string());
        disk.rename(&folder, &path.join(log_dir_name(name, log_id))).map_err(ConversionError::at(&folder))?;
    }
    disk.sync_dir(path).map_err(ConversionError::at(path))
}

/// Restores the directory as Kafka left it, from any point of [`prepare_adoption`] or of this function. It needs no
/// free space.
pub fn undo_adoption(env: &Env, path: &Path) -> Result<(), ConversionError> {
    let mut writer = FileWriter::new(&*env.disk, path);
    let entries = writer.list(path)?;
    let has = |name: &str| entries.iter().any(|entry| entry.name == name);
    if !has(layout::CLEAN_SHUTDOWN) && log_dir_layout::CHECKPOINTS.into_iter().any(has) {
        return Err(ConversionError::new(
            path,
            "the adoption has been finished, so the logs must be given back instead",
        ));
    }
    // The journal goes first, since a rename may need a block of a full disk.
    writer.remove(&path.join(log_dir_layout::JOURNAL))?;
    if entries.iter().any(|entry| entry.is_dir && parse_log_dir(&entry.name).is_some()) {
        for log in adopted_logs(&*env.disk, path)? {
            writer.rename(&path.join(log_dir_name(&log.name, log.log_id)), &path.join(log.name.to_string()))?;
        }
    }
    writer.sync()?;
    for name in log_dir_layout::CHECKPOINTS.into_iter().chain([log_dir_layout::BROKER_EPOCH]) {
        writer.remove(&path.join(name))?;
    }
    writer.remove(&path.join(format!("{}.tmp", log_dir_layout::BROKER_EPOCH)))?;
    writer.sync()
}

/// Removes what only Kafka needs, and moves its stray logs to `set-aside/`. It can be repeated, and must have succeeded
/// before the directory is opened.
pub fn finish_adoption(env: &Env, path: &Path) -> Result<(), ConversionError> {
    let mut writer = FileWriter::new(&*env.disk, path);
    let entries = writer.list(path)?;
    if entries.iter().any(|entry| entry.name == layout::CLEAN_SHUTDOWN) {
        for log in adopted_logs(&*env.disk, path)? {
            remove_kafka_files(&mut writer, &path.join(log_dir_name(&log.name, log.log_id)), &log)?;
        }
        let mut strays = Vec::new();
        for entry in entries {
            let is_checkpoint = layout::OFFSET_CHECKPOINTS.contains(&entry.name.trim_end_matches(".tmp"));
            match entry.is_dir.then(|| Folder::of(&entry.name)) {
                None if is_checkpoint => writer.remove(&path.join(entry.name))?,
                Some(Folder::Deleted | Folder::RemoteIndexCache) => writer.remove(&path.join(entry.name))?,
                Some(Folder::Partition(_)) if is_empty(&mut writer, &path.join(&entry.name))? => {
                    writer.remove(&path.join(entry.name))?;
                }
                // A partition's folder with records that the survey has not seen was put here since.
                Some(Folder::Stray | Folder::Partition(_)) => strays.push(entry.name),
                _ => {}
            }
        }
        // The removals above have freed the space for this folder.
        let set_aside = path.join(log_dir_layout::SET_ASIDE);
        if !strays.is_empty() {
            writer.create_folder(&set_aside)?;
            writer.sync()?;
        }
        for name in strays {
            writer.rename(&path.join(&name), &set_aside.join(&name))?;
        }
        writer.sync()?;
        writer.remove(&path.join(layout::CLEAN_SHUTDOWN))?;
    }
    writer.sync()
}

fn adopted_logs(disk: &dyn Disk, path: &Path) -> Result<Vec<CheckpointEntry>, ConversionError> {
    let found =
        newest_checkpoint(disk, path, &mut Vec::new()).map_err(|error| ConversionError::of_log_dir(path, error))?;
    let (_, logs) = found.ok_or_else(|| ConversionError::new(path, "neither checkpoint of the adoption is valid"))?;
    Ok(logs)
}

fn is_empty(writer: &mut FileWriter<'_>, folder: &Path) -> Result<bool, ConversionError> {
    for entry in writer.list(folder)?.iter().filter(|entry| entry.name.ends_with(FileKind::Log.suffix())) {
        let path = folder.join(&entry.name);
        let file = writer.disk.open(&path, env::OpenOptions::READ);
        if !file.and_then(|file| file.is_empty()).map_err(ConversionError::at(&path))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes the files whose content is in the checkpoint now, and those that Kafka's next start would have removed.
fn remove_kafka_files(
    writer: &mut FileWriter<'_>,
    folder: &Path,
    log: &CheckpointEntry,
) -> Result<(), ConversionError> {
    // Ottla assumes that a log without records has no files, and would not remove them when the log is truncated.
    let has_records = log.segments.iter().any(|summary| summary.size_bytes > 0);
    let is_segment = |base| log.segments.binary_search_by_key(&base, |summary| summary.base_offset).is_ok();
    for entry in writer.list(folder)?.into_iter().filter(|entry| !entry.is_dir) {
        let stays = match parse_file_name(&entry.name) {
            Some((_, _, FileKind::TransactionIndex)) => false,
            Some((end, _, FileKind::ProducerSnapshot)) => has_records && log.log_start < end && end <= log.end,
            Some((base, ..)) => has_records && is_segment(base),
            None => {
                ![layout::PARTITION_METADATA, layout::LEADER_EPOCHS].contains(&&*entry.name)
                    && !layout::LEFTOVERS.iter().any(|suffix| entry.name.ends_with(suffix))
            }
        };
        if !stays {
            writer.remove(&folder.join(entry.name))?;
        }
    }
    Ok(())
}
