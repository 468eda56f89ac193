//! What a broker knows about a takeover from Kafka. Kafka's protocol tells neither which program a registered node runs,
//! nor which controllers are registered.
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Query;

/// It needs Describe on the cluster, as DescribeLogDirs does.
#[derive(Deserialize, Serialize)]
pub struct DescribeTakeover {}

impl Query for DescribeTakeover {
    const NAME: &'static str = "DescribeTakeover";
    type Result = TakeoverMetadata;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct TakeoverMetadata {
    pub state: TakeoverState,
    /// All registered brokers, also fenced ones.
    pub brokers: Vec<Registration>,
    pub controllers: Vec<Registration>,
    /// The voters as this broker last knew them, which it tells also without an active controller.
    pub voters: Vec<i32>,
    /// The feature levels of a new cluster, to which `ottla takeover finish` raises this one.
    pub target_levels: Vec<(String, i16)>,
    /// The release of the broker that responds.
    pub release: String,
    /// Whether its metadata log may lack records, so that it would not vote.
    pub withholds_vote: bool,
    /// Its effective `min.insync.replicas`.
    pub min_isr: i32,
    /// The dynamic default of `min.insync.replicas` for all brokers, if one is set.
    pub cluster_min_isr: Option<i32>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum TakeoverState {
    /// The cluster runs Ottla, and no node is taking over from Kafka.
    #[default]
    None,
    /// No node is known to run Ottla.
    NotStarted,
    /// Every node can be given back to Kafka.
    Open,
    /// The way back has ended, but `ottla takeover finish` has not raised the feature levels yet.
    Finishing,
    Finished,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Registration {
    pub id: i32,
    pub is_ottla: bool,
    /// The highest `metadata.version` that the node supports, which tells Kafka's releases apart.
    pub metadata_version_max: Option<i16>,
}
