//! Limits how many segments have open files, closing the oldest first, so that the process does not run out of file
//! descriptors. Kafka keeps all segment files open and needs a limit of about 100,000; here any limit works.
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use env::disk::is_out_of_descriptors;
use env::{Disk, File, OpenOptions};
use parking_lot::Mutex;

use super::Segment;

pub struct OpenFiles {
    pub(super) disk: Arc<dyn Disk>,
    segments_max: usize,
    /// The segments that have open files, oldest first. Each appears at most once.
    opened: Mutex<VecDeque<Weak<Segment>>>,
}

/// How many other segments may be asked to close their files when one is opened. A segment with unsynced writes or a
/// reader stays open.
const ASKED_MAX: usize = 16;

impl OpenFiles {
    pub fn new(disk: Arc<dyn Disk>, segments_max: usize) -> Arc<Self> {
        Arc::new(Self { disk, segments_max, opened: Mutex::default() })
    }

    /// Opens a file. If file descriptors have run out, closes the files of idle segments and retries.
    pub(super) fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        match self.disk.open(path, options) {
            Err(error) if is_out_of_descriptors(&error) => {
                self.close_idle(0, usize::MAX);
                self.disk.open(path, options)
            }
            other => other,
        }
    }

    pub(super) fn note(&self, segment: &Weak<Segment>) {
        self.opened.lock().push_back(segment.clone());
        self.close_idle(self.segments_max, ASKED_MAX);
    }

    /// Closes idle segments until at most `segments_max` are open, or `asked_max` have been tried.
    fn close_idle(&self, segments_max: usize, asked_max: usize) {
        let mut opened = self.opened.lock();
        for _ in 0..asked_max.min(opened.len()) {
            if opened.len() <= segments_max {
                return;
            }
            let Some(oldest) = opened.pop_front() else { return };
            if oldest.upgrade().is_some_and(|segment| !segment.close_if_idle()) {
                opened.push_back(oldest);
            }
        }
    }
}
