//! Merges small data files and small manifests, in snapshots that change no row. It touches only what brokers wrote.
use std::collections::BTreeSet;

use iceberg_format::{Manifest, ManifestEntry, merge_files};

use super::snapshot::{Draft, MANIFEST_ENTRIES_MAX};
use super::{Attempts, FILE_AGE_MAX, Table, TableError, TableState};
use crate::warehouse::{CHECKED_BYTES_MAX, Content, is_own_file};

/// Files are merged with others of their size class, so that a row is copied only a few times.
const SIZE_CLASSES: [u64; 4] = [0, 64 << 10, 2 << 20, CHECKED_BYTES_MAX];
const FILES_MIN: usize = 32;
const FILES_MAX: usize = 64;
const MANIFESTS_MIN: usize = 40;
/// One step reads the newest manifests that are less than half full, up to these limits.
const MANIFESTS_MAX: usize = 200;
const ENTRIES_MAX: usize = 4 * MANIFEST_ENTRIES_MAX;

/// A manifest's URL and its live entries.
type Source = (String, Vec<ManifestEntry>);

impl Table {
    /// Returns whether it has merged something.
    pub(super) async fn merge(&mut self) -> Result<bool, TableError> {
        let (base, state) = self.load().await?;
        let manifests = self.current_manifests(&base).await?;
        drop(base);
        let (mut sources, mut entry_count) = (Vec::new(), 0);
        for manifest in &manifests {
            let is_small = manifest.live_files() < MANIFEST_ENTRIES_MAX as u64 / 2;
            let has_room = sources.len() < MANIFESTS_MAX && entry_count < ENTRIES_MAX;
            if is_small && has_room && is_own_file(&manifest.path, &state.description.uuid) {
                let file = self.warehouse.read(&manifest.path).await?.into_bytes(&manifest.path)?;
                let entries = self.live_entries(manifest, file).await?;
                entry_count += entries.len();
                sources.push((manifest.path.clone(), entries));
            }
        }
        // A delete file names rows by their file, or applies to older files only, so a merge would bring the rows back.
        if !manifests.iter().any(Manifest::has_delete_files) {
            for class in 1..SIZE_CLASSES.len() {
                let entries = sources.iter().flat_map(|(_, entries)| entries);
                let sizes = SIZE_CLASSES[class - 1]..SIZE_CLASSES[class].min(self.warehouse.file_bytes_max as u64 / 4);
                let small: Vec<_> = entries.filter(|entry| sizes.contains(&entry.size_bytes)).collect();
                if small.len() >= FILES_MIN && self.merge_data_files(&state, &sources, small).await? {
                    return Ok(true);
                }
            }
        }
        if sources.len() < MANIFESTS_MIN {
            return Ok(false);
        }
        let mut draft = Draft::new(&self.warehouse, "replace");
        draft.entries = sources.iter().flat_map(|(_, entries)| entries.iter().cloned()).collect();
        self.replace(draft, &sources.iter().map(|(url, _)| url.as_str()).collect(), false).await
    }

    async fn merge_data_files(
        &mut self,
        state: &TableState,
        sources: &[Source],
        mut small: Vec<&ManifestEntry>,
    ) -> Result<bool, TableError> {
        // The newest come first, so that the leftovers of earlier schemas cannot fill the selection.
        small.sort_by_key(|entry| entry.sequence_numbers);
        let (mut urls, mut files, mut size_bytes) = (Vec::new(), Vec::new(), 0);
        for entry in small.iter().rev().take(FILES_MAX) {
            size_bytes += entry.size_bytes;
            if size_bytes <= self.warehouse.file_bytes_max as u64
                && let Content::Intact(file) = self.warehouse.read(&entry.path).await?
            {
                urls.insert(0, entry.path.as_str());
                files.insert(0, file);
            }
        }
        let Some(merged) = self.in_background(Box::new(move || merge_files(&files))).await?? else { return Ok(false) };
        let inputs: BTreeSet<_> = merged.inputs.iter().map(|index| urls[*index]).collect();
        let written = self.put_data_file(state, merged.chunks, merged.file).await?;
        let (mut draft, mut replaced) = (Draft::new(&self.warehouse, "replace"), BTreeSet::new());
        draft.entries.push(ManifestEntry::added(draft.id, &written.url, &written.file));
        let is_input = |entry: &ManifestEntry| inputs.contains(entry.path.as_str());
        for (url, entries) in sources {
            if entries.iter().any(is_input) {
                replaced.insert(url.as_str());
                for entry in entries.iter().cloned() {
                    draft.entries.push(if is_input(&entry) { entry.into_deleted(draft.id) } else { entry });
                }
            }
        }
        self.replace(draft, &replaced, true).await
    }

    /// Commits the draft in place of these manifests. They are immutable, so while the table has them all, it has all
    /// their files. Returns whether the table has the draft.
    async fn replace(
        &mut self,
        mut draft: Draft,
        replaced: &BTreeSet<&str>,
        has_new_file: bool,
    ) -> Result<bool, TableError> {
        let (mut attempts, clock) = (Attempts::default(), self.warehouse.env().clock.clone());
        let deadline = clock.now() + FILE_AGE_MAX;
        loop {
            let (base, _) = self.load().await?;
            if base.metadata.snapshots().contains_key(&draft.id) {
                return Ok(true);
            }
            let mut kept = self.current_manifests(&base).await?;
            let count = kept.len();
            kept.retain(|manifest| !replaced.contains(manifest.path.as_str()));
            let has_deletes = has_new_file && kept.iter().any(Manifest::has_delete_files);
            if count - kept.len() != replaced.len() || has_deletes || clock.now() > deadline {
                return Ok(false);
            }
            attempts.check()?;
            let commit = self.prepare(&base, &mut draft, kept, None).await?;
            attempts.note(self.catalog.commit(&self.name, &base, &commit).await, &self.warehouse).await?;
        }
    }
}
