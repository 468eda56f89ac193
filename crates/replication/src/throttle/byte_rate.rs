//! The mean of a byte rate over the last sample windows.
use std::collections::VecDeque;

use env::Instant;

use super::QuotaWindows;

#[derive(Debug)]
pub(crate) struct ByteRate {
    windows: QuotaWindows,
    /// The start and the bytes of each sample, oldest first. There are at most `windows.count`.
    samples: VecDeque<(Instant, u64)>,
}

impl ByteRate {
    pub fn new(windows: QuotaWindows) -> Self {
        Self { windows, samples: VecDeque::new() }
    }

    pub fn record(&mut self, bytes: u64, now: Instant) {
        match self.samples.back_mut().filter(|(began, _)| now.since(*began) < self.windows.length) {
            Some((_, sum)) => *sum = sum.saturating_add(bytes),
            None => self.samples.push_back((now, bytes)),
        }
        if self.samples.len() > self.windows.count as usize {
            self.samples.pop_front();
        }
    }

    /// As in Kafka's `Rate`, the bytes are spread over all windows but one at least, however recent they are.
    pub fn per_second(&self, now: Instant) -> u64 {
        let QuotaWindows { count, length } = self.windows;
        let recent = || self.samples.iter().filter(|(began, _)| now.since(*began) < self.windows.span());
        let Some((oldest, _)) = recent().next() else { return 0 };
        let elapsed = now.since(*oldest).max(length * count.saturating_sub(1).max(1));
        (recent().map(|(_, bytes)| *bytes as f64).sum::<f64>() / elapsed.as_secs_f64()) as u64
    }
}
