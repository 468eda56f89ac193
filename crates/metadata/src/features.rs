//! The cluster's finalized feature levels (KIP-584).

use std::collections::BTreeMap;

use crate::MetadataVersion;

/// Each feature level, with the `metadata.version` from which on it is the default.
const DEFAULT_LEVELS: [(&str, i16, i16); 6] = [
    ("eligible.leader.replicas.version", 1, 26),
    ("group.version", 1, 22),
    ("share.version", 1, 28),
    ("share.version", 2, 31),
    ("streams.version", 1, 29),
    ("transaction.version", 2, 24),
];

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Features(BTreeMap<String, i16>);

impl Features {
    /// The levels that a new cluster with this `metadata.version` finalizes, as Kafka's format tool chooses them.
    pub fn of_new_cluster(version: MetadataVersion) -> Vec<(&'static str, i16)> {
        let mut levels = vec![(MetadataVersion::FEATURE, version.level())];
        for (name, level, _) in DEFAULT_LEVELS.into_iter().filter(|(.., since)| *since <= version.level()) {
            levels.retain(|(lower, _)| *lower != name);
            levels.push((name, level));
        }
        levels
    }

    pub fn level(&self, name: &str) -> Option<i16> {
        self.0.get(name).copied()
    }

    /// All finalized features with their levels, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16)> {
        self.0.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Level 0 switches a feature off: it is not listed any more.
    pub fn set(&mut self, name: String, level: i16) {
        match level {
            0 => drop(self.0.remove(&name)),
            level => drop(self.0.insert(name, level)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_has_the_levels_of_its_release() {
        let levels = |name| {
            let all = Features::of_new_cluster(MetadataVersion::of_name(name)?);
            Some(all.iter().map(|(name, level)| format!("{}={level}", &name[..2])).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(levels("3.9").as_deref(), Some("me=21"));
        assert_eq!(levels("4.0-IV1").as_deref(), Some("me=23 gr=1"));
        assert_eq!(levels("4.2.1").as_deref(), Some("me=29 el=1 gr=1 sh=1 st=1 tr=2"));
        assert_eq!(levels("4.3-IV0").as_deref(), Some("me=30 el=1 gr=1 sh=1 st=1 tr=2"));
        assert_eq!(levels("4.4").as_deref(), Some("me=33 el=1 gr=1 sh=2 st=1 tr=2"));
        assert_eq!(MetadataVersion::of_name("4.4"), Some(MetadataVersion::NEWEST));
        assert_eq!(["3.8", "4.3-IV1", "4.5", "4", "30", ""].map(levels), [const { None }; 6]);
    }
}
