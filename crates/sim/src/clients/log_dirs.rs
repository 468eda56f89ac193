//! Lists the partitions in each log directory of a broker, with DescribeLogDirs, and moves them between directories.
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use env::Env;
use protocol::ErrorCode;
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use crate::clients::connection::{BrokerConnection, ConnectionError};

const ALTER_REPLICA_LOG_DIRS_VERSION: i16 = 2;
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

/// Sends AlterReplicaLogDirs once, on a connection of its own.
pub async fn move_replica(
    env: &Env,
    broker: SocketAddr,
    (topic, index): (&str, i32),
    to: &str,
) -> Result<(), ErrorCode> {
    let topic = AlterReplicaLogDirTopic { name: topic.to_owned(), partitions: vec![index], ..Default::default() };
    let directory = AlterReplicaLogDir { path: to.to_owned(), topics: vec![topic], ..Default::default() };
    let request = AlterReplicaLogDirsRequest { dirs: vec![directory], ..Default::default() };
    let mut wire = BrokerConnection::connect(env, broker).await.or(Err(ErrorCode::NetworkException))?;
    let response = wire.call(&request, ALTER_REPLICA_LOG_DIRS_VERSION).await.or(Err(ErrorCode::NetworkException))?;
    match ErrorCode::from_code(response.results[0].partitions[0].error_code).expect("a known error code") {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}

/// Succeeds if all log directories of the broker are online, and none gets a copy. The error says what the broker does.
pub async fn at_rest(env: &Env, broker: SocketAddr) -> Result<(), String> {
    let mut wire = BrokerConnection::connect(env, broker).await.or(Err("cannot be reached"))?;
    for (path, content) in describe(&mut wire).await.or(Err("does not describe its log directories"))? {
        let copies = content.map_err(|error| format!("reports {error} for {path}"))?.copies;
        if !copies.is_empty() {
            return Err(format!("still copies {copies:?} to {path}"));
        }
    }
    Ok(())
}
