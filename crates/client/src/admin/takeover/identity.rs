//! Finds out from ApiVersions whether a node runs Kafka or Ottla. That works on the listeners of brokers and of
//! controllers, and needs no ACL.
use std::collections::BTreeMap;
use std::time::Duration;

use env::collections::Collect;
use protocol::TaggedField;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::private_fields::CLOCK_REPORT;
use schemars::JsonSchema;
use serde::Serialize;

use super::METADATA_VERSION;
use crate::{Connection, Error};

#[derive(Clone, Copy, Debug, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeKind {
    Kafka,
    Ottla,
    Unknown,
}

#[derive(Clone, Debug)]
pub struct Identity {
    pub kind: NodeKind,
    /// The highest `metadata.version` that the node supports. A broker in ZooKeeper mode names none.
    pub metadata_version_max: Option<i16>,
    /// The offset of the last metadata record that the node has applied.
    pub metadata_offset: i64,
    /// The finalized feature levels at that offset.
    pub levels: BTreeMap<String, i16>,
    /// Whether this is a controller of a migration from ZooKeeper.
    pub is_migrating: bool,
}

pub async fn identify(connection: &Connection, timeout: Duration) -> Result<Identity, Error> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        unknown_tagged_fields: vec![TaggedField { tag: CLOCK_REPORT, value: Default::default() }],
        ..Default::default()
    };
    let response = connection.call_within(&request, 3..=4, timeout).await?;
    Error::check("ApiVersions", response.error_code, None)?;
    let is_ottla = response.unknown_tagged_fields.iter().any(|field| field.tag == CLOCK_REPORT);
    let metadata_version = response.supported_features.iter().find(|feature| feature.name == METADATA_VERSION);
    Ok(Identity {
        kind: if is_ottla { NodeKind::Ottla } else { NodeKind::Kafka },
        metadata_version_max: metadata_version.map(|feature| feature.max_version),
        metadata_offset: response.finalized_features_epoch,
        is_migrating: response.zk_migration_ready,
        levels: response.finalized_features.into_iter().map(|it| (it.name, it.max_version_level)).collect_map(),
    })
}

/// The release of Kafka whose newest `metadata.version` this is. Patch releases add no level, so they look alike.
pub fn kafka_release(metadata_version_max: i16) -> &'static str {
    match metadata_version_max {
        ..=7 => "3.3",
        8 => "3.4",
        9..=11 => "3.5",
        12..=14 => "3.6",
        15..=19 => "3.7",
        20 => "3.8",
        21..=24 => "3.9",
        25..=26 => "4.0",
        27..=28 => "4.1",
        29 => "4.2",
        30 => "4.3",
        31..=33 => "4.4",
        34.. => ">4.4",
    }
}
