//! Changes the files of a log directory during a conversion, and makes the changes durable together: with one sync of
//! the file system where that is reliable, and otherwise file by file.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::disk::{DirEntry, FileSystem, remove_dir_all};
use env::{Disk, File, OpenOptions};

use super::ConversionError;
use crate::segment::STEP_BYTES;

pub(super) struct FileWriter<'a> {
    pub disk: &'a dyn Disk,
    root: &'a Path,
    file_system: Option<Box<dyn FileSystem>>,
    /// The folders with unsynced changes, and whether a sync of the file system covers them.
    folders: BTreeMap<PathBuf, bool>,
}

impl<'a> FileWriter<'a> {
    pub fn new(disk: &'a dyn Disk, root: &'a Path) -> FileWriter<'a> {
        FileWriter { disk, root, file_system: disk.file_system(root), folders: BTreeMap::new() }
    }

    /// Lists a folder, which the next [`Self::sync`] includes, since an interrupted attempt may have changed it. A
    /// missing folder is empty.
    pub fn list(&mut self, folder: &Path) -> Result<Vec<DirEntry>, ConversionError> {
        self.include(folder);
        Ok(unless_missing(self.disk.read_dir(folder)).map_err(ConversionError::at(folder))?.unwrap_or_default())
    }

    pub fn exists(&self, path: &Path) -> Result<bool, ConversionError> {
        Ok(unless_missing(self.disk.real_path(path)).map_err(ConversionError::at(path))?.is_some())
    }

    /// Creates a folder unless it exists.
    pub fn create_folder(&mut self, path: &Path) -> Result<(), ConversionError> {
        self.include_parent(path);
        match self.disk.create_dir(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => self.disk.inherit_owner(path),
        }
        .map_err(ConversionError::at(path))
    }

    pub fn create(&mut self, path: &Path, content: &[u8]) -> Result<(), ConversionError> {
        let file = self.disk.open(path, OpenOptions::CREATE_NEW).map_err(ConversionError::at(path))?;
        if !content.is_empty() {
            file.write_all_at(&[IoSlice::new(content)], 0).map_err(ConversionError::at(path))?;
        }
        self.disk.inherit_owner(path).map_err(ConversionError::at(path))?;
        self.include_file(path, &*file)
    }

    /// Fills an empty file with these bytes of `source`, and returns it.
    pub fn copy_into(
        &mut self,
        path: &Path,
        source: &dyn File,
        positions: Range<u64>,
    ) -> Result<Arc<dyn File>, ConversionError> {
        let file = self.disk.open(path, OpenOptions::WRITE).map_err(ConversionError::at(path))?;
        let copy_step = |at: u64| {
            let mut bytes = vec![0; STEP_BYTES.min((positions.end - at) as usize)];
            if source.read_at(&mut bytes, at)? < bytes.len() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            file.write_all_at(&[IoSlice::new(&bytes)], at - positions.start)
        };
        positions.clone().step_by(STEP_BYTES).try_for_each(copy_step).map_err(ConversionError::at(path))?;

        self.include_file(path, &*file)?;
        Ok(file)
    }

    /// Makes a file's content durable, now or by the next [`Self::sync`].
    pub fn include_file(&mut self, path: &Path, file: &dyn File) -> Result<(), ConversionError> {
        if self.include_parent(path) { Ok(()) } else { file.sync_data().map_err(ConversionError::at(path)) }
    }

    /// Removes a file, or a folder with its content, if it exists.
    pub fn remove(&mut self, path: &Path) -> Result<(), ConversionError> {
        self.include_parent(path);
        let removed = match self.disk.remove_file(path) {
            Err(_) if self.disk.read_dir(path).is_ok() => remove_dir_all(self.disk, path),
            removed => removed,
        };
        unless_missing(removed).map(drop).map_err(ConversionError::at(path))
    }

    /// Renames a file or folder. Returns false if `from` does not exist.
    pub fn rename(&mut self, from: &Path, to: &Path) -> Result<bool, ConversionError> {
        self.include_parent(from);
        self.include_parent(to);
        Ok(unless_missing(self.disk.rename(from, to)).map_err(ConversionError::at(from))?.is_some())
    }

    /// Makes all changes so far durable.
    pub fn sync(&mut self) -> Result<(), ConversionError> {
        let mut folders = std::mem::take(&mut self.folders);
        if let Some(file_system) = self.file_system.as_ref().filter(|_| folders.values().any(|is_covered| *is_covered))
        {
            file_system.sync().map_err(ConversionError::at(self.root))?;
            folders.retain(|_, is_covered| !*is_covered);
        }
        // A folder comes before its parent in this order. One that is gone was synced before it was renamed, or removed.
        for folder in folders.keys().rev() {
            unless_missing(self.disk.sync_dir(folder)).map_err(ConversionError::at(folder))?;
        }
        Ok(())
    }

    fn include_parent(&mut self, path: &Path) -> bool {
        self.include(path.parent().unwrap_or(self.root))
    }

    /// Notes a folder for the next sync, and returns whether a sync of the file system will cover its files. The log
    /// directory itself is synced alone, which does not wait for the data of other programs.
    fn include(&mut self, folder: &Path) -> bool {
        if let Some(is_covered) = self.folders.get(folder) {
            return *is_covered;
        }
        let is_covered = folder != self.root && self.file_system.as_ref().is_some_and(|it| it.holds(folder));
        self.folders.insert(folder.to_owned(), is_covered);
        is_covered
    }
}

pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
