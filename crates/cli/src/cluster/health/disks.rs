//! The failing disks of a cluster, as Ottla's brokers add them to DescribeCluster. Kafka's brokers name none.
use metadata::disks::FailingDisk;
use protocol::ApiKey;
use protocol::describe_cluster_request::DescribeClusterRequest;
use serde_json::{Value, json};

use super::Problem;
use crate::connect::Session;
use crate::failure::Failure;

pub(super) async fn failing(session: &Session) -> Result<Problem, Failure> {
    let connection = session.client.any().await?;
    let mut disks = Vec::new();
    if connection.version_of(ApiKey::DescribeCluster, 0..=2).is_ok() {
        let response = connection.call_within(&DescribeClusterRequest::default(), 0..=2, session.timeout).await?;
        disks = FailingDisk::from_fields(&response.unknown_tagged_fields);
    }
    let name = |disk: &FailingDisk| format!("{}:{}({})", disk.broker, disk.path, disk.problem());
    let remedy = "The log and /health/ready of that broker say what to do about its disk.";
    Ok(Problem {
        json: disks.iter().map(to_json).collect(),
        remedy: Some(remedy.to_owned()),
        ..Problem::list("disks_failing", "failing disks", disks.iter().map(name))
    })
}

fn to_json(disk: &FailingDisk) -> Value {
    json!({"broker": disk.broker.0, "directory": disk.path, "problem": disk.problem(), "demoted": disk.is_demoted})
}
