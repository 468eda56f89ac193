//! The file `give-back.plan`: the renames, truncations and removals that turn a prepared log directory into Kafka's. No
//! step removes a name that another step renames to, so the whole plan can be run again from any point.
use std::path::{Component, Path};

use env::disk::{read_file, replace_file};
use env::{Disk, OpenOptions};

use super::ConversionError;
use super::file_writer::{FileWriter, unless_missing};

pub(super) const FILE: &str = "give-back.plan";
const HEADER: &str = "version 1";
const FILE_BYTES_MAX: u64 = 4 << 30;

/// The steps of one phase, as lines of text. They may become durable in any order. Paths are relative to the log directory.
#[derive(Default)]
pub(super) struct Phase(String);

impl Phase {
    pub fn rename(&mut self, from: &str, to: &str) {
        self.0 += &format!("rename\t{from}\t{to}\n");
    }

    pub fn truncate(&mut self, path: &str, size_bytes: u32) {
        self.0 += &format!("truncate\t{path}\t{size_bytes}\n");
    }

    pub fn remove(&mut self, path: &str) {
        self.0 += &format!("remove\t{path}\n");
    }
}

/// Writes the plan. Each phase will be durable before the next begins.
pub(super) fn write(disk: &dyn Disk, root: &Path, phases: &[Phase]) -> Result<(), ConversionError> {
    let steps: String = phases.iter().flat_map(|phase| [&phase.0, "sync\n"]).collect();
    let text = format!("{HEADER} {:08x}\n{steps}", record::crc32c(steps.as_bytes()));
    let path = root.join(FILE);
    replace_file(disk, &path, text.as_bytes()).map_err(ConversionError::at(&path))
}

/// Runs the plan and removes it. Does nothing if there is none.
pub(super) fn run(writer: &mut FileWriter<'_>, root: &Path) -> Result<(), ConversionError> {
    let path = root.join(FILE);
    let bytes = unless_missing(read_file(writer.disk, &path, FILE_BYTES_MAX)).map_err(ConversionError::at(&path))?;
    if let Some(bytes) = bytes {
        let damaged = || ConversionError::new(&path, "the file is damaged, or a newer Ottla has written it");
        let (header, steps) = str::from_utf8(&bytes).ok().and_then(|text| text.split_once('\n')).ok_or_else(damaged)?;
        let is_inside = |name| Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
        let stays_inside =
            steps.lines().flat_map(|line| line.split('\t')).all(|name| !name.is_empty() && is_inside(name));
        if header != format!("{HEADER} {:08x}", record::crc32c(steps.as_bytes())) || !stays_inside {
            return Err(damaged());
        }
        for line in steps.lines() {
            match line.split('\t').collect::<Vec<_>>()[..] {
                ["rename", from, to] => rename(writer, &root.join(from), &root.join(to))?,
                ["remove", name] => writer.remove(&root.join(name))?,
                ["truncate", name, size] => truncate(writer, &root.join(name), size.parse().map_err(|_| damaged())?)?,
                ["sync"] => writer.sync()?,
                _ => return Err(damaged()),
            }
        }
    }
    writer.remove(&path)?;
    writer.sync()
}

/// An earlier attempt may have truncated and renamed the file. The sync comes at once, since a rename may follow.
fn truncate(writer: &FileWriter<'_>, path: &Path, size_bytes: u64) -> Result<(), ConversionError> {
    let file = writer.disk.open(path, OpenOptions::WRITE);
    let truncated = file.and_then(|file| file.set_len(size_bytes).and_then(|()| file.sync_data()));
    unless_missing(truncated).map(drop).map_err(ConversionError::at(path))
}

/// An earlier attempt may have made this rename, and may also have renamed the folder in which it happens.
fn rename(writer: &mut FileWriter<'_>, from: &Path, to: &Path) -> Result<(), ConversionError> {
    if writer.rename(from, to)? || writer.exists(to)? || !writer.exists(to.parent().unwrap_or(to))? {
        return Ok(());
    }
    Err(ConversionError::new(from, "this has disappeared since the logs were prepared for Kafka"))
}
