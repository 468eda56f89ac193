//! The records of the topic that could not be applied as they are. They never stop reads.
use std::collections::BTreeMap;

use crate::state::Id;
use crate::topic_records::Key;

const PROBLEMS_MAX: usize = 1_000;

/// A problem ends when a tombstone or a readable record for its key arrives, or with `DELETE /ottla/problems`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Problem {
    pub offset: i64,
    /// Whole sentences that say what is wrong with the record.
    pub reason: String,
    /// The record may be a schema, whose id and version a write could then give to another.
    pub blocks_writes: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Cause {
    /// The record gave this id another text, and was ignored.
    Conflict(Id),
    /// The record was applied.
    SensitiveMetadata,
    Unreadable,
}

#[derive(Default)]
pub(crate) struct Problems {
    pub by_key: BTreeMap<Key, (Problem, Cause)>,
    /// The first problem that blocks writes and had no room in `by_key`. Only the operator can dismiss it.
    overflow: Option<Problem>,
}

impl Problems {
    pub fn add(&mut self, key: Key, problem: Problem, cause: Cause) {
        if self.by_key.len() < PROBLEMS_MAX || self.by_key.contains_key(&key) {
            self.by_key.insert(key, (problem, cause));
        } else if problem.blocks_writes {
            self.overflow.get_or_insert(problem);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Problem> {
        self.by_key.values().map(|(problem, _)| problem).chain(&self.overflow)
    }

    pub fn first_blocking(&self) -> Option<&Problem> {
        self.iter().filter(|problem| problem.blocks_writes).min_by_key(|problem| problem.offset)
    }
}
