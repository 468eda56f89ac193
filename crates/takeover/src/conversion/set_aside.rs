//! Moves what Ottla has kept for the operator out of a log directory. Kafka does not start with a subdirectory whose
//! name is not that of a partition.
use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use env::disk::{DirEntry, create_dir_all, remove_dir_all, sync_parents};
use env::{Disk, OpenOptions};
use serde::Serialize;

use super::node_directories::NodeDirectories;
use super::refusal::{At, Refusal};

const COPY_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Move {
    pub from: PathBuf,
    pub to: PathBuf,
}

/// Whether this is a metadata log that is not in use. The folder of a partition has a dash in its name, and these have none.
fn is_unused_metadata_log(entry: &DirEntry) -> bool {
    let is_old = entry.name.strip_prefix("metadata.old.").is_some_and(|number| number.parse::<u64>().is_ok());
    entry.is_dir && (is_old || ["metadata.next", "metadata.recovering"].contains(&entry.name.as_str()))
}

/// Plans to move the unused metadata logs and the folders in `kept` to `<destination>/<directory id>/`.
pub(super) fn plan(
    directories: &NodeDirectories,
    kept: &[PathBuf],
    destination: Option<&Path>,
) -> Result<Vec<Move>, Refusal> {
    let (disk, mut moves) = (&*directories.env.disk, Vec::new());
    let refuse = |path: &Path, problem| {
        let remedy = "name a directory for it with --set-aside, outside all log directories";
        Refusal::new("set-aside", path, problem, remedy)
    };
    for directory in &directories.all {
        for entry in disk.read_dir(&directory.path).at(&directory.path)? {
            let from = directory.path.join(&entry.name);
            if !is_unused_metadata_log(&entry) && !kept.contains(&from) {
                continue;
            }
            let problem = "Ottla has kept records here for the operator, and Kafka does not start beside them";
            let destination = destination.ok_or_else(|| refuse(&from, problem))?;
            let mut existing = destination.ancestors().chain([Path::new(".")]);
            let real = existing.find_map(|path| disk.real_path(path).ok()).unwrap_or_default();
            if directories.all.iter().any(|it| disk.real_path(&it.path).is_ok_and(|inside| real.starts_with(inside))) {
                return Err(refuse(&from, "the directory of --set-aside is inside a log directory"));
            }
            let holder = destination.join(directory.properties()?.directory_id.to_string());
            // An earlier give-back may have used the name.
            let mut to = holder.join(&entry.name);
            for attempt in 1.. {
                if disk.read_dir(&to).is_err() {
                    break;
                }
                to = holder.join(format!("{}.{attempt}", entry.name));
            }
            moves.push(Move { from, to });
        }
    }
    Ok(moves)
}

impl Move {
    /// Renames the directory, or copies it to another file system. The source goes only once the copy is durable.
    pub(super) fn run(&self, disk: &dyn Disk) -> Result<(), Refusal> {
        let parent = |path: &Path| path.parent().expect("both paths end in a name").to_owned();
        let (source, holder) = (parent(&self.from), parent(&self.to));
        create_dir_all(disk, &holder).at(&holder)?;
        sync_parents(disk, &holder);
        match disk.rename(&self.from, &self.to) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                copy(disk, &self.from, &self.to).at(&self.to)?;
                remove_dir_all(disk, &self.from).at(&self.from)?;
            }
            renamed => renamed.and_then(|()| disk.sync_dir(&holder)).at(&self.to)?,
        }
        disk.sync_dir(&source).at(&source)
    }
}

fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    create_dir_all(disk, to)?;
    for entry in disk.read_dir(from)? {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        if entry.is_dir {
            copy(disk, &from, &to)?;
            continue;
        }
        let (source, target) = (disk.open(&from, OpenOptions::READ)?, disk.open(&to, OpenOptions::CREATE_NEW)?);
        let mut bytes = vec![0; COPY_BYTES];
        for at in (0..source.len()?).step_by(COPY_BYTES) {
            let read = source.read_at(&mut bytes, at)?;
            target.write_all_at(&[IoSlice::new(&bytes[..read])], at)?;
        }
        target.sync_data()?;
    }
    disk.sync_dir(to)
}
