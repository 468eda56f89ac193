//! Counts how often a run has reached each rare state, in storage and as seen by clients. A state that no seed reaches
//! is untested.
use std::collections::BTreeMap;

use storage::{RareState, RareStateCounts};

/// The rare states that clients and fault injection report. Those of the storage engine are in `RareState`.
pub const CLIENT_STATES: [&str; 27] = [
    "response: kafka storage error to a fetch",
    "response: kafka storage error to a produce",
    "response: offset out of range",
    "response: out of order sequence number",
    "response: out of order, to a batch that came again late",
    "response: the offset of a batch that came again",
    "crash: killed inside the call",
    "crash: power lost inside the call",
    "crash: inside a start",
    "crash: inside a start, twice in a row",
    "crash: inside a start after a kill",
    "crash: while the disk was full",
    "directory: full",
    "directory: its calls failed",
    "directory: not found at a start",
    "directory: taken away",
    "image: without one of two checkpoints",
    "move: came to its end",
    "move: under way when something happened",
    "spoiled: a range is lost, and said so",
    "spoiled: nothing was lost",
    "spoiled: the start was refused",
    "start: a read failed, and a directory is offline",
    "start: a read failed, and it was refused",
    "start: a read failed, and it went well",
    "producer: restarted",
    "producer: sequence wrapped",
];

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Coverage(BTreeMap<String, u64>);

impl Default for Coverage {
    fn default() -> Self {
        let engine = may_be_met().map(engine_name);
        Self(CLIENT_STATES.iter().map(|name| (*name).to_owned()).chain(engine).map(|name| (name, 0)).collect())
    }
}

impl Coverage {
    pub fn note(&mut self, scene: &str) {
        *self.0.get_mut(scene).unwrap_or_else(|| panic!("{scene} is not in CLIENT_STATES")) += 1;
    }

    pub fn note_engine(&mut self, reached: &RareStateCounts) {
        for rare in may_be_met() {
            *self.0.entry(engine_name(rare)).or_default() += reached.times(rare);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(name, times)| (name.as_str(), *times))
    }
}

/// The storage engine's rare states that a run may reach: all but detected corruption, which fails a normal run.
fn may_be_met() -> impl Iterator<Item = RareState> {
    RareState::ALL.into_iter().filter(|rare| *rare != RareState::DamageFound)
}

/// Formats a storage state's name for the report: `DamageFound` becomes "engine: damage found".
fn engine_name(rare: RareState) -> String {
    let mut name = "engine:".to_owned();
    for letter in format!("{rare:?}").chars() {
        if letter.is_uppercase() {
            name.push(' ');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_never_met_is_there_with_no_times() {
        let mut met = Coverage::default();
        met.note("producer: restarted");
        let times = |wanted: &str| met.iter().find(|(name, _)| *name == wanted).expect("it is there").1;
        assert_eq!((times("producer: restarted"), times("engine: group torn")), (1, 0));
        assert_eq!(met.iter().count(), CLIENT_STATES.len() + RareState::ALL.len() - 1);
    }
}
