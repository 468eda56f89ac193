//! Limits how many files of segments are open, closing the oldest first, so that the process does not run out of file
//! descriptors. Kafka keeps all segment files open and needs a limit of about 100,000; here any limit works.
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use env::disk::is_out_of_descriptors;
use env::sync::Mutex;
use env::{Disk, File, OpenOptions};

use super::Segment;
use crate::dangling_links;

pub struct OpenFiles {
    pub(super) disk: Arc<dyn Disk>,
    files_max: AtomicUsize,
    /// Whether the limit was lowered, and `close_excess` has not run since.
    is_lowered: AtomicBool,
    opened: Mutex<OpenSegments>,
}

/// Both queues have the oldest segment first, and each segment at most once.
#[derive(Default)]
struct OpenSegments {
    with_log: VecDeque<Weak<Segment>>,
    /// Each of these segments counts as two more files.
    with_indexes: VecDeque<Weak<Segment>>,
}

/// How many other segments may be asked to close their files when one is opened. A segment with unsynced writes or a
/// reader stays open.
const ASKED_MAX: usize = 16;
/// A shorter queue keeps its deleted segments.
const SWEPT_MIN: usize = 256;

impl OpenFiles {
    pub fn new(disk: Arc<dyn Disk>, files_max: usize) -> Arc<Self> {
        Arc::new(Self { disk, files_max: files_max.into(), is_lowered: false.into(), opened: Mutex::default() })
    }

    fn files_max(&self) -> usize {
        self.files_max.load(Ordering::Relaxed)
    }

    /// The most segments with unsynced writes, each of which keeps a file open. Any more are synced early.
    pub(crate) fn dirty_segments_max(&self) -> usize {
        self.files_max() / 5 * 4
    }

    /// Changes the limit. Returns whether the caller must have [`Self::close_excess`] called.
    pub(crate) fn set_files_max(&self, files_max: usize) -> bool {
        self.files_max.swap(files_max, Ordering::Relaxed) > files_max && !self.is_lowered.swap(true, Ordering::AcqRel)
    }

    /// Closes the idle files beyond the limit (blocking). Returns whether busy ones still exceed it.
    pub(crate) fn close_excess(&self) -> bool {
        self.is_lowered.swap(false, Ordering::AcqRel);
        self.close_idle(self.files_max(), usize::MAX);
        self.opened.lock().with_log.len() > self.files_max()
    }

    /// Opens a file. If file descriptors have run out, closes the files of idle segments and retries.
    pub(super) fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        let open = || dangling_links::displace(&*self.disk, path, || self.disk.open(path, options));
        match open() {
            Err(error) if is_out_of_descriptors(&error) => {
                self.close_idle(0, usize::MAX);
                open()
            }
            other => other,
        }
    }

    pub(super) fn note_log(&self, segment: &Weak<Segment>) {
        enqueue(&mut self.opened.lock().with_log, segment);
        self.close_idle(self.files_max(), ASKED_MAX);
    }

    pub(super) fn note_indexes(&self, segment: &Weak<Segment>) {
        enqueue(&mut self.opened.lock().with_indexes, segment);
        self.close_idle(self.files_max(), ASKED_MAX);
    }

    /// Closes idle files until at most `files_max` are open, or `asked_max` segments have been tried. Indexes go first
    /// while they have more than a fifth of the files, since segments with unsynced writes may need the rest.
    fn close_idle(&self, files_max: usize, asked_max: usize) {
        let OpenSegments { with_log, with_indexes } = &mut *self.opened.lock();
        let (mut logs_left, mut indexes_left) = (asked_max.min(with_log.len()), asked_max.min(with_indexes.len()));
        while with_log.len() + 2 * with_indexes.len() > files_max {
            if indexes_left > 0 && with_indexes.len() > files_max.div_ceil(10) {
                indexes_left -= 1;
                close_oldest(with_indexes, Segment::close_indexes);
            } else if logs_left > 0 {
                logs_left -= 1;
                close_oldest(with_log, Segment::close_if_idle);
            } else {
                return;
            }
        }
    }
}

/// The entry of a deleted segment keeps that segment's allocation, and with a high limit on files no entry is ever
/// closed. So these entries are removed before the queue grows.
fn enqueue<T>(queue: &mut VecDeque<Weak<T>>, segment: &Weak<T>) {
    if queue.len() >= queue.capacity().max(SWEPT_MIN) {
        queue.retain(|entry| entry.strong_count() > 0);
        // The next sweep comes only after as many new entries, which pay for it.
        queue.reserve(queue.len());
    }
    queue.push_back(segment.clone());
}

fn close_oldest(queue: &mut VecDeque<Weak<Segment>>, close: fn(&Segment) -> bool) {
    if let Some(oldest) = queue.pop_front()
        && oldest.upgrade().is_some_and(|segment| !close(&segment))
    {
        queue.push_back(oldest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_segments_leave_the_queue() {
        let (mut queue, kept) = (VecDeque::new(), Arc::new(0));
        enqueue(&mut queue, &Arc::downgrade(&kept));
        for deleted in 1..10_000 {
            enqueue(&mut queue, &Arc::downgrade(&Arc::new(deleted)));
        }
        assert!(queue.len() <= 2 * SWEPT_MIN);
        assert_eq!(queue[0].upgrade(), Some(kept));
    }
}
