//! The features and the transitions of a link, and which of them a seed has.
use std::fmt;

use clap::{Args, ValueEnum};
use env::sim::SeededRng;

#[derive(Args, Clone, Debug)]
#[group(id = "links")]
pub struct Options {
    /// How many transitions follow the creation of the link.
    #[arg(long, default_value_t = 3)]
    transitions: usize,
    /// Draws only these transitions, which are separated by commas.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Transition>,
    /// Switches on exactly these features, which each seed otherwise draws. Without a value there are none.
    #[arg(long, value_delimiter = ',', num_args = 0..=1)]
    features: Option<Vec<Feature>>,
    /// Leaves out the faults that accompany the transitions. The source of a failover still fails.
    #[arg(long)]
    calm: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Feature {
    /// The link authenticates by SASL, and copies ACLs.
    Acls,
    /// Idempotent and transactional producers write to a compacted topic.
    Compaction,
    /// The round trip between the clusters takes up to 100 ms.
    Distance,
    /// The source gets a further topic during a transition, and transactions write to it.
    LateTopic,
    /// Beside the faults, a partition loses a replica and gets it back.
    Moves,
    /// A processor deletes the input that it has committed.
    Purging,
    /// The link has a rate limit.
    Rate,
    Registry,
    /// A share group of the former source is at the end of a lost tail.
    ShareGroups,
    /// With tiering, each cluster has an Iceberg table of one topic.
    Tables,
    /// Each cluster has a bucket, and records leave its disks within seconds.
    Tiering,
}

/// Each change of sides ends with a reversed link.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Transition {
    /// The link goes on mirroring.
    Mirroring,
    /// The link is paused and resumed.
    Pause,
    /// Other applications work on the standby between `drill start` and `drill stop`.
    Drill,
    /// The source is demoted, and that is undone.
    UndoneDemotion,
    Promotion,
    Switchover,
    Failover,
    FailoverToLatest,
    /// All disks of the source go back in time, and it writes other records. The mirrors must stop, and are repaired.
    RestoredSource,
}

pub struct Plan {
    pub features: Vec<Feature>,
    pub transitions: Vec<Transition>,
    pub is_calm: bool,
}

impl Options {
    pub(super) fn draw(&self, chance: &mut SeededRng) -> Plan {
        use Transition::{Drill, Failover, RestoredSource, Switchover};
        let usual = [Transition::value_variants(), &[Drill, Failover, Failover, Switchover]].concat();
        let candidates = if self.only.is_empty() { &usual } else { &self.only };
        let transitions: Vec<Transition> = (0..self.transitions).map(|_| *chance.pick(candidates)).collect();

        let drawn = Feature::value_variants().iter().copied().filter(|_| chance.happens(0.45)).collect();
        let mut features = self.features.clone().unwrap_or(drawn);
        // A link cannot tell that a source has gone back if the last batch of its mirror is compacted or deleted there.
        // A bucket would be ahead of the restored disks.
        if transitions.contains(&RestoredSource) {
            features.retain(|feature| matches!(feature, Feature::Acls | Feature::Distance | Feature::Rate));
        }
        Plan { features, transitions, is_calm: self.calm }
    }
}

impl Plan {
    pub fn has_tables(&self) -> bool {
        self.has(Feature::Tables) && self.has(Feature::Tiering)
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}

/// Writes the options as on the command line.
impl fmt::Display for Options {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "--transitions {}", self.transitions)?;
        if !self.only.is_empty() {
            write!(formatter, " --only {}", names(&self.only))?;
        }
        if let Some(features) = &self.features {
            write!(formatter, " --features {}", names(features))?;
        }
        formatter.write_str(if self.calm { " --calm" } else { "" })
    }
}

fn names(values: &[impl ValueEnum]) -> String {
    let names: Vec<String> = values.iter().filter_map(|it| Some(it.to_possible_value()?.get_name().into())).collect();
    names.join(",")
}
