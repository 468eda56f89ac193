//! Handles DescribeLogDirs and AlterReplicaLogDirs, with the rules of Kafka's `ReplicaManager`.
use std::collections::{BTreeMap, BTreeSet};

use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use env::Instant;
use env::collections::ColdSort;
use protocol::ErrorCode;
use protocol::alter_replica_log_dirs_request::AlterReplicaLogDirsRequestView;
use protocol::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use protocol::describe_log_dirs_request::DescribeLogDirsRequestView;
use protocol::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use record::TopicPartition;
use replication::future_replica::MoveError;
use storage::ConfiguredDir;

/// A future replica's directory name, `topic-partition.<32-character id>-future`, must fit into 255 bytes.
const FILE_NAME_BYTES_MAX: usize = 255;
const FUTURE_BYTES: usize = "-.-future".len() + 32;

pub async fn describe(call: Call) -> RequestResult {
    let request: DescribeLogDirsRequestView<'_> = call.request()?;
    if let Err(error) = call.check(On::Cluster) {
        return call.reply(&DescribeLogDirsResponse { error_code: error.code(), ..Default::default() });
    }
    // A null topic list requests all partitions, and an empty list requests none.
    let wanted: Option<BTreeSet<(&str, i32)>> = request.topics.map(|topics| {
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |index| (topic.topic, index))).collect()
    });
    let directories = call.broker.replicas.directories().all();
    let results = directories.iter().map(|directory| describe_one(&call, directory, wanted.as_ref())).collect();
    call.reply(&DescribeLogDirsResponse { results, ..Default::default() })
}

fn describe_one(
    call: &Call,
    configured: &ConfiguredDir,
    wanted: Option<&BTreeSet<(&str, i32)>>,
) -> DescribeLogDirsResult {
    let log_dir = configured.described_path();
    let is_cordoned = call.broker.replicas.placement().is_cordoned(configured.path());
    let Some((directory, space)) = configured.online().and_then(|it| Some((it, it.space()?))) else {
        return DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir,
            is_cordoned,
            ..Default::default()
        };
    };
    let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in directory.logs() {
        let name = log.name();
        if wanted.is_none_or(|wanted| wanted.contains(&(&*name.topic, name.partition))) {
            let partition = call.broker.replicas.partition(&name.topic, name.partition);
            let future_lag = partition.and_then(|partition| partition.future_lag(&log));
            topics.entry(name.topic.to_string()).or_default().push(DescribeLogDirsPartition {
                partition_index: name.partition,
                partition_size: i64::try_from(log.size_bytes()).unwrap_or(i64::MAX),
                offset_lag: future_lag.unwrap_or(0),
                is_future_key: future_lag.is_some(),
                ..Default::default()
            });
        }
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.cold_sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name, partitions, ..Default::default() }
    });
    DescribeLogDirsResult {
        log_dir,
        is_cordoned,
        topics: topics.collect(),
        total_bytes: i64::try_from(space.total_bytes).unwrap_or(i64::MAX),
        usable_bytes: i64::try_from(space.free_bytes).unwrap_or(i64::MAX),
        unknown_tagged_fields: replication::log_dirs_tagged_field::write(
            &call.broker.replicas,
            directory,
            call.version,
        ),
        ..Default::default()
    }
}

pub async fn alter_replicas(call: Call) -> RequestResult {
    let request: AlterReplicaLogDirsRequestView<'_> = call.request()?;
    // If a partition is named twice, its last directory wins.
    let mut wanted: BTreeMap<&str, BTreeMap<i32, &str>> = BTreeMap::new();
    for directory in request.dirs {
        for topic in directory.topics.iter() {
            for index in topic.partitions.iter() {
                wanted.entry(topic.name).or_default().insert(index, directory.path);
            }
        }
    }
    let (allowed, asked_at) = (call.check(On::Cluster), call.broker.env.clock.now());
    let mut results = Vec::new();
    for (topic, paths) in wanted {
        let mut partitions = Vec::new();
        for (index, path) in paths {
            let result = if allowed.is_ok() { move_to(&call, topic, index, path, asked_at).await } else { allowed };
            let error_code = result.err().unwrap_or(ErrorCode::None).code();
            partitions.push(AlterReplicaLogDirPartitionResult {
                partition_index: index,
                error_code,
                ..Default::default()
            });
        }
        results.push(AlterReplicaLogDirTopicResult { topic_name: topic.to_owned(), partitions, ..Default::default() });
    }
    call.broker.replicas.moves().until_durable().await;
    call.reply(&AlterReplicaLogDirsResponse { results, ..Default::default() })
}

async fn move_to(call: &Call, topic: &str, index: i32, path: &str, asked_at: Instant) -> Result<(), ErrorCode> {
    if topic.len() + index.to_string().len() + FUTURE_BYTES > FILE_NAME_BYTES_MAX {
        return Err(ErrorCode::InvalidTopicException);
    }
    let broker = &call.broker;
    let wanted = broker.replicas.directories().find(path).ok_or(ErrorCode::LogDirNotFound)?;
    if broker.replicas.placement().is_cordoned(wanted.path()) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let wanted = wanted.online().ok_or(ErrorCode::KafkaStorageError)?;
    let partition = match broker.partition(topic, index) {
        // For this API only, Kafka still returns the older REPLICA_NOT_AVAILABLE.
        Err(ErrorCode::NotLeaderOrFollower) => return Err(ErrorCode::ReplicaNotAvailable),
        Err(ErrorCode::UnknownTopicOrPartition) => {
            // Remember the directory, in case the replica is created later.
            broker.replicas.placement().prefer(TopicPartition::new(topic, index), wanted);
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        partition => partition?,
    };
    broker.replicas.move_replica(&partition, wanted, asked_at).await.map_err(|error| match error {
        MoveError::Busy | MoveError::Offline => ErrorCode::KafkaStorageError,
    })
}
