//! Tells people of troubles with other nodes and with files. A request that fails is sent again, so each trouble is
//! told once, however often it comes up, and again only if it comes back after a while.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;

use crate::kraft::state_machine::Surprise;

#[derive(Default)]
pub struct Told {
    /// When each trouble last came up, by its text.
    troubles: BTreeMap<String, Instant>,
    /// The last trouble that keeps a replica from following its leader, and when it came up.
    stall: Option<(String, Instant)>,
}

/// A trouble that did not come up for this time is over. The longest pause between two requests to a node is far
/// shorter.
const OVER_AFTER: Duration = Duration::from_secs(60);
/// A replica that is stalled tries again far more often than this.
const STALL_OVER_AFTER: Duration = Duration::from_secs(10);
/// At most this many troubles are remembered, and further ones are not told: other nodes have a say in their texts.
const TROUBLES_MAX: usize = 1_000;

impl Told {
    pub fn warn(&mut self, trouble: &str, now: Instant) {
        if self.is_news(trouble, now) {
            tracing::warn!("{trouble}");
        }
    }

    pub fn surprised(&mut self, surprise: &Surprise, now: Instant) {
        let trouble = surprise.to_string();
        if let Surprise::CutBelowCommitted { .. }
        | Surprise::FetchRefused { .. }
        | Surprise::FollowerKnowsMore { .. }
        | Surprise::BadBatch { .. }
        | Surprise::TwoLeaders { .. } = surprise
        {
            self.stall = Some((trouble.clone(), now));
        }
        match surprise {
            // These surprises come from somebody's configuration, and end with it.
            Surprise::InvalidRequest { .. }
            | Surprise::OtherVoters { .. }
            | Surprise::VoterHasOtherDisk { .. }
            | Surprise::UnreachableVoter { .. } => self.warn(&trouble, now),
            Surprise::TruncatedAfterAbsence { .. } => self.warn(&trouble, now),
            _ if self.is_news(&trouble, now) => tracing::error!("{trouble}"),
            _ => {}
        }
    }

    /// What keeps a replica from following its leader at present.
    pub fn stall(&self, now: Instant) -> Option<&str> {
        self.stall.as_ref().filter(|(_, at)| now - *at < STALL_OVER_AFTER).map(|(trouble, _)| trouble.as_str())
    }

    /// Whether people are to hear of it now.
    fn is_news(&mut self, trouble: &str, now: Instant) -> bool {
        self.troubles.retain(|_, at| now - *at < OVER_AFTER);
        if let Some(at) = self.troubles.get_mut(trouble) {
            *at = now;
            return false;
        }
        let is_told = self.troubles.len() < TROUBLES_MAX;
        if is_told {
            self.troubles.insert(trouble.to_owned(), now);
        }
        is_told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn a_trouble_is_told_once_until_it_was_over() {
        let mut told = Told::default();
        assert!(told.is_news("node 2 is of another cluster", at(0)));
        assert!((1..200).all(|second| !told.is_news("node 2 is of another cluster", at(second))));
        assert!(told.is_news("node 3 is of another cluster", at(200)), "another node");
        assert!(told.is_news("node 2 is of another cluster", at(300)), "it was over");
    }

    #[test]
    fn ever_new_troubles_cost_no_more_than_so_much_memory() {
        let mut told = Told::default();
        let news = (0..5_000).filter(|number| told.is_news(&number.to_string(), at(0))).count();
        assert_eq!((news, told.troubles.len()), (TROUBLES_MAX, TROUBLES_MAX));
        assert!(told.is_news("later", at(100)));
    }
}
