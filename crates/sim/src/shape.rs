//! The shape of a simulated cluster: where its controllers run, and which log directories, racks and configuration files
//! its nodes have. Each seed draws one with random numbers of its own, so that the plain shape changes no other choice.
use std::fmt;
use std::str::FromStr;

use env::sim::SeededRng;
use sim_cluster::DATA;

/// The first log directory also has the metadata log.
const LOG_DIRS: [&str; 3] = [DATA, "/disk-2", "/disk-3"];

/// Keys on which the nodes of one cluster need not agree, each with the values that a node may have.
const DIFFERING_KEYS: [(&str, [u64; 3]); 5] = [
    ("metadata.log.max.record.bytes.between.snapshots", [4 << 10, 64 << 10, 20 << 20]),
    ("replica.fetch.backoff.ms", [100, 500, 1_000]),
    ("replica.fetch.max.bytes", [16 << 10, 256 << 10, 1 << 20]),
    ("replica.fetch.response.max.bytes", [64 << 10, 1 << 20, 10 << 20]),
    ("replica.fetch.wait.max.ms", [150, 300, 500]),
];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Shape {
    /// `None` leaves the controllers where the simulation has them by itself.
    pub controllers: Option<Controllers>,
    pub log_dir_count: usize,
    pub has_racks: bool,
    /// Whether the nodes' static configs differ.
    pub has_mixed_configs: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Controllers {
    /// In the processes of brokers.
    Combined,
    /// On machines of their own.
    Separate,
    /// In processes of their own, each on the machine of a broker. The two have one address, clock and power supply.
    Colocated,
}

impl Shape {
    /// One log directory, equal files, and none of the faults that other shapes add.
    pub const PLAIN: Self = Self { controllers: None, log_dir_count: 1, has_racks: false, has_mixed_configs: false };

    pub fn of_seed(seed: u64) -> Self {
        use Controllers::{Colocated, Combined, Separate};
        let mut chance = SeededRng::new(seed ^ 0x5eed_0007).fork();
        Self {
            controllers: Some(*chance.pick(&[Combined, Combined, Separate, Colocated])),
            log_dir_count: 1 + chance.index(LOG_DIRS.len()),
            has_racks: chance.happens(0.35),
            has_mixed_configs: chance.happens(0.5),
        }
    }

    pub fn is_plain(self) -> bool {
        self == Self::PLAIN
    }

    pub fn log_dirs(self) -> &'static [&'static str] {
        &LOG_DIRS[..self.log_dir_count]
    }

    /// The lines in which this node's configuration file differs from the others', as `KEY=VALUE`.
    pub fn own_keys(self, seed: u64, node: i32) -> Vec<String> {
        let mut chance = SeededRng::new(seed ^ (node as u64) << 48).fork();
        let keys = DIFFERING_KEYS.iter().filter(|_| self.has_mixed_configs);
        keys.map(|(key, values)| format!("{key}={}", chance.pick(values))).collect()
    }

    /// The words that `--shape` takes for this shape.
    pub fn words(self) -> Vec<&'static str> {
        if self.is_plain() {
            return vec!["plain"];
        }
        let controllers = self.controllers.map(|controllers| match controllers {
            Controllers::Combined => "combined",
            Controllers::Separate => "separate",
            Controllers::Colocated => "colocated",
        });
        let log_dirs = Some(["1-dir", "2-dirs", "3-dirs"][self.log_dir_count - 1]);
        let others = [self.has_racks.then_some("racks"), self.has_mixed_configs.then_some("mixed-configs")];
        [controllers, log_dirs].into_iter().chain(others).flatten().collect()
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.words().join(","))
    }
}

impl FromStr for Shape {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut shape = Self::PLAIN;
        for word in text.split(',') {
            match word {
                "plain" => {}
                "combined" => shape.controllers = Some(Controllers::Combined),
                "separate" => shape.controllers = Some(Controllers::Separate),
                "colocated" => shape.controllers = Some(Controllers::Colocated),
                "1-dir" => shape.log_dir_count = 1,
                "2-dirs" => shape.log_dir_count = 2,
                "3-dirs" => shape.log_dir_count = 3,
                "racks" => shape.has_racks = true,
                "mixed-configs" => shape.has_mixed_configs = true,
                _ => return Err(format!("`{word}` is no word of a shape; --help lists them")),
            }
        }
        Ok(shape)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seeds_draw_every_shape_and_each_can_be_forced_by_its_name() {
        let shapes: Vec<Shape> = (1..=600).map(Shape::of_seed).chain([Shape::PLAIN]).collect();
        assert!(shapes.iter().all(|shape| shape.to_string().parse() == Ok(*shape)));
        assert_eq!(shapes.iter().map(Shape::to_string).collect::<BTreeSet<_>>().len(), 3 * 3 * 2 * 2 + 1);
    }

    #[test]
    fn only_mixed_configs_differ_between_nodes() {
        let mixed: Shape = "mixed-configs".parse().unwrap();
        assert_ne!(mixed.own_keys(1, 1), mixed.own_keys(1, 2));
        assert!(Shape::PLAIN.own_keys(1, 1).is_empty());
    }
}
