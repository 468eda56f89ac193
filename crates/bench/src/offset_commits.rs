//! Consumers that each commit one offset after the other, each for a group of its own.
use std::net::SocketAddr;

use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use crate::blocking_clients::{self, Client};
use crate::connection::{Connection, Error};
use crate::coordinator_requests::CoordinatorOf;
use crate::{Span, Topic};

#[derive(Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    topic: Topic,
    #[command(flatten)]
    span: Span,
    #[arg(long, default_value_t = 16)]
    consumers: usize,
}

const VERSION: i16 = 8;

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    Connection::connect(address)?.prepare_topic(&options.topic)?;
    let consumer = |number: usize| {
        let mut wire = Connection::connect(address)?;
        let group_id = format!("{}-{number}", options.topic.topic);
        wire.until_coordinated(CoordinatorOf::Group, &group_id)?;
        let partition = OffsetCommitRequestPartition {
            partition_index: number as i32 % options.topic.partitions,
            committed_leader_epoch: -1,
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: options.topic.topic.clone(),
            partitions: vec![partition],
            ..Default::default()
        };
        let commit = OffsetCommitRequest {
            group_id,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        Ok::<_, Error>(Consumer { wire, commit })
    };
    blocking_clients::report(&options.span, (0..options.consumers).map(consumer).collect::<Result<_, _>>()?)
}

struct Consumer {
    wire: Connection,
    commit: OffsetCommitRequest,
}

impl Client for Consumer {
    fn round_trip(&mut self) -> Result<u64, Error> {
        let commit = &mut self.commit;
        commit.topics[0].partitions[0].committed_offset += 1;
        self.wire.until_accepted("OffsetCommit", |wire| {
            let answer = wire.ask(commit, VERSION)?;
            let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
            Ok((partition.ok_or("OffsetCommit responded without the partition")?.error_code, ()))
        })?;
        Ok(1)
    }
}
