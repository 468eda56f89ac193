//! Shows the progress of an operation on stderr, with its rate and an estimate: as a bar on a terminal, and otherwise as
//! an occasional line.
use std::collections::VecDeque;
use std::time::Duration;

use env::Instant;

use crate::standard_streams::Console;
use crate::table_output::{counted, size, time_span};

/// The rate is the average of this long, so that the estimate follows a throttle but does not jump with each report.
const RATE_WINDOW: Duration = Duration::from_secs(20);
/// Without a terminal, a line is written this often. The first one comes sooner.
const LINE_INTERVAL: Duration = Duration::from_secs(30);
const FIRST_LINE_AFTER: Duration = Duration::from_secs(3);
/// With this width the whole line fits into 80 columns.
const BAR_WIDTH: usize = 16;

pub struct ProgressBar {
    /// What is counted, such as "replica".
    noun: &'static str,
    /// The most that was ever left. The controller plans again as it goes, so the work may grow.
    total: Work,
    /// What was left at the times within the last [`RATE_WINDOW`], the oldest first.
    samples: VecDeque<(Instant, Work)>,
    next_line_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Work {
    count: u64,
    bytes: u64,
}

impl ProgressBar {
    pub fn new(noun: &'static str, count: u64, bytes: u64) -> ProgressBar {
        ProgressBar { noun, total: Work { count, bytes }, samples: VecDeque::new(), next_line_at: None }
    }

    pub fn show(&mut self, now: Instant, left: u64, bytes_left: u64, console: &mut Console) {
        let (share, text) = self.advance(now, Work { count: left, bytes: bytes_left });
        let filled = (share * BAR_WIDTH as f64) as usize;
        console.progress(&format!("[{}{}] {text}", "#".repeat(filled), "-".repeat(BAR_WIDTH - filled)));
        if !console.errors_are_terminal && now >= *self.next_line_at.get_or_insert(now + FIRST_LINE_AFTER) {
            console.say(&text);
            self.next_line_at = Some(now + LINE_INTERVAL);
        }
    }

    /// Takes note of what is left. Returns the share that is done, and the text beside the bar.
    fn advance(&mut self, now: Instant, left: Work) -> (f64, String) {
        self.total = Work { count: self.total.count.max(left.count), bytes: self.total.bytes.max(left.bytes) };
        self.samples.retain(|(at, _)| now.since(*at) <= RATE_WINDOW);
        self.samples.push_back((now, left));
        let has_bytes = self.total.bytes > 0;
        let amount = |work: Work| if has_bytes { work.bytes as f64 } else { work.count as f64 };
        // The operation has not ended as long as the bar is shown.
        let share = (1.0 - amount(left) / amount(self.total).max(1.0)).min(0.99);
        let mut text = format!("{}%", (share * 100.0) as u8);
        if has_bytes {
            text += &format!(" of {}", size(self.total.bytes));
        }
        text += &format!(", {} left", counted(left.count, self.noun));
        // The rate counts from the most that was left, since the controller's first figures may be incomplete.
        let peak = self.samples.iter().rev().max_by(|left, right| amount(left.1).total_cmp(&amount(right.1)));
        let (since, before) = *peak.expect("a sample was just added");
        let rate = (amount(before) - amount(left)) / now.since(since).as_secs_f64();
        if rate.is_finite() && rate > 0.0 {
            if has_bytes {
                text += &format!(", {}/s", size(rate as u64));
            }
            text +=
                &format!(", about {}", time_span(Duration::from_secs((amount(left) / rate).ceil().max(1.0) as u64)));
        }
        (share, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn text_at(bar: &mut ProgressBar, seconds: u64, count: u64, bytes: u64) -> String {
        bar.advance(Instant(0) + Duration::from_secs(seconds), Work { count, bytes }).1
    }

    #[test]
    fn the_estimate_follows_the_recent_rate_and_ends_when_nothing_moves() {
        let mut bar = ProgressBar::new("move", 4, 1000 * MIB);
        assert_eq!(text_at(&mut bar, 0, 4, 1000 * MIB), "0% of 1000.0MiB, 4 moves left");
        assert_eq!(text_at(&mut bar, 10, 3, 500 * MIB), "50% of 1000.0MiB, 3 moves left, 50.0MiB/s, about 10s");
        assert_eq!(text_at(&mut bar, 30, 1, 480 * MIB), "52% of 1000.0MiB, 1 move left, 1.0MiB/s, about 8m0s");
        assert_eq!(text_at(&mut bar, 50, 1, 480 * MIB), "52% of 1000.0MiB, 1 move left");
    }

    #[test]
    fn work_without_bytes_is_counted_and_may_grow() {
        let mut bar = ProgressBar::new("leadership", 0, 0);
        assert_eq!(text_at(&mut bar, 0, 100, 0), "0%, 100 leaderships left");
        assert_eq!(text_at(&mut bar, 1, 200, 0), "0%, 200 leaderships left");
        assert_eq!(text_at(&mut bar, 2, 100, 0), "50%, 100 leaderships left, about 1s");
    }
}
