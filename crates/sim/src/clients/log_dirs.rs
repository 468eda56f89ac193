//! Lists the partitions in each log directory of a broker, with DescribeLogDirs.
use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use crate::clients::connection::{BrokerConnection, ConnectionError};

const DESCRIBE_LOG_DIRS_VERSION: i16 = 4;

/// The partitions in one log directory, by topic name and index.
#[derive(Debug, Default)]
pub struct LogDirContent {
    pub served: BTreeSet<(String, usize)>,
    /// Replicas that are being moved into this directory.
    pub copies: BTreeSet<(String, usize)>,
}

/// The content or the error code of each log directory, by path.
pub type LogDirDescriptions = BTreeMap<String, Result<LogDirContent, ErrorCode>>;

pub async fn describe(wire: &mut BrokerConnection) -> Result<LogDirDescriptions, ConnectionError> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let response = wire.call(&request, DESCRIBE_LOG_DIRS_VERSION).await?;
    let described = response.results.into_iter().map(|directory| {
        let mut held = LogDirContent::default();
        for topic in &directory.topics {
            for partition in &topic.partitions {
                let place = (topic.name.clone(), partition.partition_index as usize);
                if partition.is_future_key { &mut held.copies } else { &mut held.served }.insert(place);
            }
        }
        match ErrorCode::from_code(directory.error_code).expect("a known error code") {
            ErrorCode::None => (directory.log_dir, Ok(held)),
            error => (directory.log_dir, Err(error)),
        }
    });
    Ok(described.collect())
}
