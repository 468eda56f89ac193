//! Checks that the member epochs in heartbeat responses never decrease, even when the group coordinator moves.
use std::collections::BTreeMap;

#[derive(Default)]
pub struct GroupEpochs {
    highest: BTreeMap<String, i32>,
}

impl GroupEpochs {
    /// The highest epoch that any member of the group has received. A member that joins now must get at least this one.
    pub fn of(&self, group: &str) -> i32 {
        self.highest.get(group).copied().unwrap_or(0)
    }

    /// Checks that a received member epoch is not below `least`: the member's previous epoch or, for a joining member,
    /// the group's highest epoch.
    pub fn check_epoch(&mut self, group: &str, member: &str, epoch: i32, least: i32) {
        assert!(epoch >= least.max(1), "{member} of {group} gets epoch {epoch}, after epoch {least}");
        let highest = self.highest.entry(group.to_owned()).or_default();
        *highest = epoch.max(*highest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_joins_comes_into_the_latest_epoch() {
        let mut epochs = GroupEpochs::default();
        epochs.check_epoch("g", "a", 2, epochs.of("g"));
        epochs.check_epoch("g", "b", 5, epochs.of("g"));
        epochs.check_epoch("g", "a", 3, 2);
        assert_eq!((epochs.of("g"), epochs.of("h")), (5, 0));
    }

    #[test]
    #[should_panic(expected = "b of g gets epoch 1, after epoch 2")]
    fn an_epoch_that_goes_back_is_noticed() {
        let mut epochs = GroupEpochs::default();
        epochs.check_epoch("g", "a", 2, epochs.of("g"));
        epochs.check_epoch("g", "b", 1, epochs.of("g"));
    }
}
