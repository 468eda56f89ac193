//! The mistakes and their sequels, and which of them a seed has.
use std::fmt;

use clap::{Args, ValueEnum};
use env::sim::SeededRng;

use crate::operator::write_history::MISHANDLED;

#[derive(Args, Clone, Debug)]
#[group(id = "mistakes")]
pub struct Options {
    /// How many incidents each seed has at most.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=MISHANDLED.len() as i64 / 2))]
    incidents: u8,
    /// Draws only this kind of topic.
    #[arg(long)]
    topic: Option<Kind>,
    /// Draws only these mistakes, which are separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Mistake>,
    /// Draws only these sequels of a mistake.
    #[arg(long, value_delimiter = ',')]
    then: Vec<Sequel>,
    /// Leaves out the crashes, moves, store errors and interruptions that accompany the incidents.
    #[arg(long)]
    pub(super) calm: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Kind {
    Tiered,
    Compacted,
}

/// Two mistakes in a row come in any order, except that nothing follows a deletion.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Mistake {
    /// The topic gets a short `retention.ms` or a small `retention.bytes`.
    TopicRetention,
    /// The brokers get a short `log.retention.ms`.
    BrokerRetention,
    /// Records are deleted up to some offset, or to the end.
    Trim,
    /// Tiering is switched off, or `compact` is removed, or the backup is switched off.
    SwitchOff,
    /// The topic is deleted.
    Deletion,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Sequel {
    /// The operator raises the delete delay, and restores the topic soon.
    EarlyRestore,
    /// The cluster does not own the bucket during the mistakes. Its claim carries them out there, and an early restore
    /// follows. Only `--then` draws this.
    Claim,
    /// The restore begins seconds before the delay is over.
    LateRestore,
    /// All disks are lost. The cluster is restored with other files, and then the topic.
    LostDisks,
    /// In the place of a mistake, the cluster is restored with other files from a copy of the bucket that is behind.
    LostRegion,
    /// Nobody restores anything, and the objects must go after the delay. This ends the seed.
    NoRestore,
}

pub struct Incident {
    pub mistakes: Vec<Mistake>,
    pub sequel: Sequel,
}

impl Options {
    pub(super) fn draw(&self, chance: &mut SeededRng) -> (Kind, Vec<Incident>) {
        use Sequel::{EarlyRestore, LateRestore, LostDisks, LostRegion, NoRestore};
        let usual = [&[EarlyRestore; 5][..], &[LateRestore, LostDisks, LostRegion, LostRegion, NoRestore]].concat();
        let sequels = if self.then.is_empty() { &usual } else { &self.then };
        let candidates = if self.only.is_empty() { Mistake::value_variants() } else { &self.only };
        let kind = self.topic.unwrap_or(*chance.pick(Kind::value_variants()));

        let mut incidents: Vec<Incident> = Vec::new();
        while incidents.len() < self.incidents.into() && incidents.last().is_none_or(|it| it.sequel != NoRestore) {
            let sequel = *chance.pick(sequels);
            let mut mistakes = vec![*chance.pick(candidates), *chance.pick(candidates)];
            let has_second = mistakes[0] != Mistake::Deletion && chance.happens(0.5);
            mistakes.truncate(if sequel == LostRegion { 0 } else { 1 + usize::from(has_second) });
            incidents.push(Incident { mistakes, sequel });
        }
        (kind, incidents)
    }
}

impl Kind {
    pub fn policy(self) -> &'static str {
        if self == Self::Compacted { "compact" } else { "delete" }
    }
}

/// Writes the options as on the command line.
impl fmt::Display for Options {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = option("topic", self.topic.as_slice()) + &option("only", &self.only) + &option("then", &self.then);
        write!(formatter, "--incidents {}{lists}{}", self.incidents, if self.calm { " --calm" } else { "" })
    }
}

fn option(name: &str, values: &[impl ValueEnum]) -> String {
    let names: Vec<String> = values.iter().filter_map(|it| Some(it.to_possible_value()?.get_name().into())).collect();
    if names.is_empty() { String::new() } else { format!(" --{name} {}", names.join(",")) }
}
