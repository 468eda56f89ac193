//! Lists the log directories of all brokers with their free space, but without their replicas.
use protocol::ErrorCode;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use super::PartialResult;
use crate::{Connection, Error, ErrorKind, Session, Topics};

pub struct LogDir {
    pub broker: i32,
    pub path: String,
    /// The error of a directory that is offline.
    pub error: Option<ErrorCode>,
    pub total_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
}

pub async fn list(session: &Session) -> PartialResult<LogDir> {
    let (cluster, timeout) = (session.client.metadata(Topics::None).await?, session.timeout);
    let describe = move |connection: Connection| async move {
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
        connection.call_within(&request, 3..=4, timeout).await.ok()
    };
    let mut responses = session.call_each(cluster.brokers.keys().map(|id| (*id, describe)), timeout).await;
    let (mut directories, mut errors) = (Vec::new(), Vec::new());
    for &broker in cluster.brokers.keys() {
        let Some(response) = responses.remove(&broker) else {
            let error = Error::new(format!("broker {broker} does not respond"));
            errors.push(Error { kind: ErrorKind::Unreachable, ..error });
            continue;
        };
        Error::check("the cluster", response.error_code, None)?;
        directories.extend(response.results.into_iter().map(|directory| LogDir {
            broker,
            path: directory.log_dir,
            error: ErrorCode::from_code(directory.error_code).filter(|code| code.is_error()),
            total_bytes: u64::try_from(directory.total_bytes).ok(),
            free_bytes: u64::try_from(directory.usable_bytes).ok(),
        }));
    }
    Ok((directories, errors))
}
