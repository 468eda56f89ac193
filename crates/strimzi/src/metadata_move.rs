//! Moves a node's metadata log to the volume that `kraftMetadata` now names. Strimzi's script deletes the log instead,
//! which makes a voter forget what it has acknowledged. Everything blocks.
//!
//! The log is copied beside the new directory, and renamed into it. The old one goes only after both were compared.
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use env::disk::{create_dir_all, remove_dir_all, replace_file};
use env::{Disk, Env, OpenOptions};
use node_config::Config;
use record::TopicId;
use storage::MetaProperties;
use storage::directory_state::{DirectoryState, KAFKA_METADATA, LOCK, META};

pub(crate) const KEPT_CLAIM: &str = "If a volume was added whose claim is left from earlier, take it out of the node pool \
                                     again, and add one with a new id";

const CHUNK_BYTES: usize = 1 << 20;
/// A directory's name with these endings is that of an unfinished copy of the log, and of the log that was replaced.
const COPY: &str = ".metadata-copy";
const REPLACED: &str = ".metadata-replaced";

/// `target` is the configured metadata directory. Does nothing to Kafka's directories.
pub(crate) fn run(env: &Env, config: &Config, target: &Path) -> Result<(), String> {
    let disk = &*env.disk;
    for directory in config.log_dirs.iter().filter(|directory| *directory != target) {
        let Ok(DirectoryState::Ottla(properties)) = DirectoryState::read(disk, directory) else { continue };
        let failed = |error: io::Error| {
            let (from, to) = (directory.display(), target.display());
            format!("the metadata log cannot be moved from {from} to {to}: {error}")
        };

        if disk.read_dir(&directory.join(quorum::DIRECTORY)).is_ok() {
            // A controller has only one directory, whose properties say whether it can be given back.
            let inherited = (!config.cluster.is_broker).then_some(properties);
            move_log(env, directory, target, inherited).map_err(failed)?;
            tracing::info!(from = %directory.display(), to = %target.display(), "moved the metadata log");
        }
        remove_if_present(disk, &beside(directory, REPLACED)).map_err(failed)?;
        env::disk::sync_parents(disk, directory);
        if !config.cluster.is_broker {
            retire(disk, directory).map_err(failed)?;
        }
    }
    Ok(())
}

fn move_log(env: &Env, source: &Path, target: &Path, inherited: Option<MetaProperties>) -> io::Result<()> {
    let disk = &*env.disk;
    let (old, new) = (source.join(quorum::DIRECTORY), target.join(quorum::DIRECTORY));
    let _lock = disk.lock_existing(&old, LOCK)?;

    let is_unused = match DirectoryState::read(disk, target).map_err(|error| io::Error::other(error.to_string()))? {
        DirectoryState::Empty | DirectoryState::Prepared(_) => true,
        DirectoryState::Ottla(_) => false,
        _ => return Err(io::Error::other("that directory has logs of Kafka's")),
    };
    create_dir_all(disk, target)?;
    if let Some(properties) = inherited.filter(|_| is_unused) {
        let properties = MetaProperties { directory_id: random_id(env), ..properties };
        replace_file(disk, &target.join(META), properties.to_text().as_bytes())?;
    }

    if disk.read_dir(&new).is_err() {
        let staged = beside(target, COPY);
        remove_if_present(disk, &staged)?;
        copy(disk, &old, &staged)?;
        disk.rename(&staged, &new)?;
    }
    // A process that was killed may have left these unsynced.
    disk.sync_dir(target)?;
    env::disk::sync_parents(disk, target);

    if !is_equal(disk, &old, &new)? {
        return Err(io::Error::other(format!("both have a metadata log, and these differ. {KEPT_CLAIM}")));
    }
    remove_if_present(disk, &beside(source, REPLACED))?;
    disk.rename(&old, &beside(source, REPLACED))?;
    disk.sync_dir(source)
}

/// Empties the former directory of a controller, which Kafka would refuse after a give-back. One with logs stays.
fn retire(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    if disk.read_dir(directory)?.iter().any(|entry| entry.is_dir) {
        return Ok(());
    }
    remove_if_present(disk, &directory.join(KAFKA_METADATA))?;
    disk.sync_dir(directory)?;
    disk.remove_file(&directory.join(META))?;
    disk.sync_dir(directory)
}

fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.create_dir(to)?;
    for entry in entries(disk, from)? {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        if entry.is_dir {
            copy(disk, &from, &to)?;
            continue;
        }

        let (source, copied) = (disk.open(&from, OpenOptions::READ)?, disk.open(&to, OpenOptions::CREATE_NEW)?);
        let mut bytes = vec![0; CHUNK_BYTES];
        for at in (0..source.len()?).step_by(CHUNK_BYTES) {
            let read = source.read_at(&mut bytes, at)?;
            copied.write_all_at(&[IoSlice::new(&bytes[..read])], at)?;
        }
        copied.sync_data()?;
    }
    disk.sync_dir(to)
}

fn is_equal(disk: &dyn Disk, one: &Path, other: &Path) -> io::Result<bool> {
    let listed = entries(disk, one)?;
    if listed != entries(disk, other)? {
        return Ok(false);
    }

    for entry in listed {
        let compare = if entry.is_dir { is_equal } else { has_equal_bytes };
        if !compare(disk, &one.join(&entry.name), &other.join(&entry.name))? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn has_equal_bytes(disk: &dyn Disk, one: &Path, other: &Path) -> io::Result<bool> {
    let (one, other) = (disk.open(one, OpenOptions::READ)?, disk.open(other, OpenOptions::READ)?);
    let (mut left, mut right) = (vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]);
    for at in (0..one.len()?.max(other.len()?)).step_by(CHUNK_BYTES) {
        let (left_len, right_len) = (one.read_at(&mut left, at)?, other.read_at(&mut right, at)?);
        if left[..left_len] != right[..right_len] {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The lock file is left out, since closing it may release the lock.
fn entries(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<env::disk::DirEntry>> {
    Ok(disk.read_dir(directory)?.into_iter().filter(|entry| entry.name != LOCK).collect())
}

/// A path on the same volume, where neither Ottla nor Kafka takes it for a log.
fn beside(directory: &Path, ending: &str) -> PathBuf {
    let mut path = directory.as_os_str().to_owned();
    path.push(ending);
    path.into()
}

fn remove_if_present(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match remove_dir_all(disk, path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn random_id(env: &Env) -> TopicId {
    loop {
        let mut bytes = [0; 16];
        env.rng.fill(&mut bytes);
        if let Some(id) = TopicId::from_random(bytes) {
            return id;
        }
    }
}

#[cfg(test)]
mod tests;
