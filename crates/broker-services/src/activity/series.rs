//! The series of all topics and groups, within one bound on memory. At the bound, the longest series lose their oldest
//! values first. Only when all are as short as they may be, new topics and groups get no series.
use std::collections::BTreeMap;

use private_api::history::Range;

use super::ring::Ring;

/// The amounts of a topic, or the lag of a group. Seven digits are enough for a chart.
pub(super) type Values = [f32; 4];

/// Every series may have this many values in each range, and is charged for them from its start.
const LEN_MIN: usize = 8;
const VALUE_BYTES: usize = size_of::<(u64, Values)>();
/// A series, its entry in a B-tree whose nodes may be less than half full, and the allocator's rounding.
const SERIES_BYTES: usize = size_of::<Series>() + 3 * size_of::<(Subject, Box<Series>)>() + 64;

#[derive(Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Subject {
    Group(Box<str>),
    Topic(record::TopicId),
}

/// One ring for each of [`Range::ALL`].
type Series = [Ring<Values>; Range::ALL.len()];

pub(super) struct SeriesStore {
    series: BTreeMap<Subject, Box<Series>>,
    bytes: usize,
    bytes_max: usize,
    /// The most values that a ring may have now.
    len_max: usize,
    /// When a subject last got no series. Nothing is known before then about a subject that had none.
    refused_ms: Option<u64>,
}

impl SeriesStore {
    pub fn new(bytes_max: usize) -> SeriesStore {
        SeriesStore { series: BTreeMap::new(), bytes: 0, bytes_max, len_max: usize::MAX, refused_ms: None }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Applies `change` to the values of the step at `at_ms` in each range.
    pub fn update(&mut self, subject: Subject, at_ms: u64, change: &dyn Fn(&mut Values)) {
        let name_bytes = subject.name_bytes();
        let series = match self.series.get_mut(&subject) {
            Some(series) => series,
            None => {
                let mut series = Box::<Series>::default();
                let bytes = name_bytes + bytes_of(&series);
                if !self.make_room(bytes, at_ms) {
                    self.refused_ms = Some(at_ms);
                    return;
                }
                for (ring, range) in series.iter_mut().zip(Range::ALL) {
                    ring.complete_from = self.complete_from(range);
                }
                self.bytes += bytes;
                self.series.entry(subject).or_insert(series)
            }
        };
        self.bytes -= bytes_of(series);
        for (ring, range) in series.iter_mut().zip(Range::ALL) {
            change(ring.value_at(range, at_ms, self.len_max));
        }
        self.bytes += bytes_of(series);
        self.make_room(0, at_ms);
    }

    /// Returns the subject's ring if it has one, and the first step from which nothing of it has been dropped.
    pub fn ring(&self, subject: &Subject, range: Range) -> (Option<&Ring<Values>>, u64) {
        let ring = self.series.get(subject).map(|series| &series[range as usize]);
        (ring, ring.map_or_else(|| self.complete_from(range), |ring| ring.complete_from))
    }

    pub fn remove(&mut self, subject: &Subject) {
        self.bytes -= self.series.remove(subject).map_or(0, |series| subject.name_bytes() + bytes_of(&series));
    }

    /// Frees expired values and the series of deleted subjects. If that leaves much room, the others may grow again.
    pub fn expire(&mut self, now_ms: u64, exists: &dyn Fn(&Subject) -> bool) {
        self.bytes = 0;
        self.series.retain(|subject, series| {
            series.iter_mut().zip(Range::ALL).for_each(|(ring, range)| ring.shrink(range, now_ms, self.len_max));
            let is_kept = series.iter().any(|ring| ring.capacity() > 0) && exists(subject);
            self.bytes += if is_kept { subject.name_bytes() + bytes_of(series) } else { 0 };
            is_kept
        });
        if self.bytes < self.bytes_max / 2 {
            self.len_max = usize::MAX;
        }
    }

    /// Shortens the longest rings by a quarter at a time, until `bytes` more fit. Returns false if they never do.
    fn make_room(&mut self, bytes: usize, now_ms: u64) -> bool {
        while self.bytes + bytes > self.bytes_max && self.len_max > LEN_MIN {
            let longest = self.series.values().flat_map(|series| series.iter()).map(Ring::capacity).max();
            let len_max = (longest.unwrap_or(0).min(self.len_max) * 3 / 4).max(LEN_MIN);
            self.len_max = len_max;
            for series in self.series.values_mut() {
                self.bytes -= bytes_of(series);
                series.iter_mut().zip(Range::ALL).for_each(|(ring, range)| ring.shrink(range, now_ms, len_max));
                self.bytes += bytes_of(series);
            }
        }
        self.bytes + bytes <= self.bytes_max
    }

    fn complete_from(&self, range: Range) -> u64 {
        self.refused_ms.map_or(0, |refused_ms| refused_ms / range.step_ms() + 1)
    }
}

impl Subject {
    fn name_bytes(&self) -> usize {
        if let Subject::Group(name) = self { name.len() } else { 0 }
    }
}

fn bytes_of(series: &Series) -> usize {
    SERIES_BYTES + series.iter().map(|ring| ring.capacity().max(LEN_MIN) * VALUE_BYTES).sum::<usize>()
}
