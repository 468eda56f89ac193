//! Keeps readings of the same counters from the last minutes, one a minute. So quantiles and shares tell of the
//! present, and not of the node's whole life.
use std::collections::VecDeque;

/// With five readings the oldest one is four to five minutes old.
const READINGS_MAX: usize = 5;

#[derive(Debug)]
pub struct RecentReadings<T> {
    readings: VecDeque<T>,
}

impl<T> RecentReadings<T> {
    /// `first` is the reading at the start.
    pub fn new(first: T) -> Self {
        Self { readings: VecDeque::from([first]) }
    }

    pub fn push(&mut self, reading: T) {
        if self.readings.len() == READINGS_MAX {
            self.readings.pop_front();
        }
        self.readings.push_back(reading);
    }

    pub fn oldest(&self) -> &T {
        self.readings.front().expect("there is one from the beginning")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_of_five_is_compared_with() {
        let mut recent = RecentReadings::new(0);
        assert_eq!(*recent.oldest(), 0);
        (1..5).for_each(|minute| recent.push(minute));
        assert_eq!(*recent.oldest(), 0);
        recent.push(5);
        assert_eq!(*recent.oldest(), 1);
    }
}
