//! Consumers of one share group, which take records and acknowledge them with their next request.
use std::net::SocketAddr;
use std::time::Instant;

use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;

use crate::blocking_clients::{self, Client};
use crate::connection::{Connection, Error, TIMEOUT, without_error};
use crate::coordinator_requests::{CoordinatorOf, member_id};
use crate::{Span, Topic};

#[derive(Clone, clap::Args)]
pub struct Options {
    /// The topic must have records.
    #[command(flatten)]
    topic: Topic,
    #[command(flatten)]
    span: Span,
    #[arg(long, default_value_t = 16)]
    consumers: usize,
}

const VERSION: i16 = 1;
const ACCEPT: i8 = 1;
const GROUP: i8 = 32;
const SET: i8 = 0;

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    let mut wire = Connection::connect(address)?;
    let group_id = format!("{}-{}", options.topic.topic, std::process::id());
    wire.until_coordinated(CoordinatorOf::Group, &group_id)?;
    from_the_beginning(&mut wire, &group_id)?;
    let consumer = |number| Consumer::new(Connection::connect(address)?, &group_id, number);
    let mut consumers: Vec<Consumer> = (0..options.consumers).map(consumer).collect::<Result<_, Error>>()?;
    assign(&mut consumers, &options.topic)?;
    blocking_clients::report(&options.span, consumers)
}

fn from_the_beginning(wire: &mut Connection, group_id: &str) -> Result<(), Error> {
    let config = AlterableConfig {
        name: "share.auto.offset.reset".to_owned(),
        config_operation: SET,
        value: Some("earliest".to_owned()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: GROUP,
        resource_name: group_id.to_owned(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let altered = wire.ask(&request, 1)?;
    let of_group = altered.responses.first().ok_or("IncrementalAlterConfigs responded without the group")?;
    without_error("IncrementalAlterConfigs", of_group.error_code)
}

/// Sends heartbeats until every partition has an owner and every consumer a partition.
fn assign(consumers: &mut [Consumer], topic: &Topic) -> Result<(), Error> {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT {
        for consumer in consumers.iter_mut() {
            consumer.heartbeat(&topic.topic)?;
        }
        let mut assigned: Vec<i32> = consumers
            .iter()
            .flat_map(|consumer| consumer.wanted.partitions.iter().map(|one| one.partition_index))
            .collect();
        assigned.sort_unstable();
        assigned.dedup();
        let is_settled = assigned.len() == topic.partitions as usize
            && consumers
                .iter()
                .all(|consumer| !consumer.wanted.partitions.is_empty() && consumer.epoch == consumers[0].epoch);
        if is_settled {
            return Ok(());
        }
    }
    Err(format!("the share group does not settle in {TIMEOUT:?}").into())
}

struct Consumer {
    wire: Connection,
    group_id: String,
    id: String,
    epoch: i32,
    session_epoch: i32,
    /// The assigned partitions, each with the records that the next request will acknowledge.
    wanted: FetchTopic,
}

impl Consumer {
    fn new(wire: Connection, group_id: &str, number: usize) -> Result<Self, Error> {
        let id = member_id(number);
        Ok(Self { wire, group_id: group_id.to_owned(), id, epoch: 0, session_epoch: 0, wanted: FetchTopic::default() })
    }

    fn heartbeat(&mut self, topic: &str) -> Result<(), Error> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group_id.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscribed_topic_names: (self.epoch == 0).then(|| vec![topic.to_owned()]),
            ..Default::default()
        };
        let answer = self.wire.ask(&request, VERSION)?;
        without_error("ShareGroupHeartbeat", answer.error_code)?;
        self.epoch = answer.member_epoch;
        if let Some(assigned) = answer.assignment.and_then(|mut assignment| assignment.topic_partitions.pop()) {
            let partition = |partition_index| FetchPartition { partition_index, ..Default::default() };
            let partitions = assigned.partitions.into_iter().map(partition).collect();
            self.wanted = FetchTopic { topic_id: assigned.topic_id, partitions, ..Default::default() };
        }
        Ok(())
    }
}

impl Client for Consumer {
    fn round_trip(&mut self) -> Result<u64, Error> {
        let request = ShareFetchRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_records: 500,
            batch_size: 500,
            topics: vec![self.wanted.clone()],
            ..Default::default()
        };
        let answer = self.wire.ask(&request, VERSION)?;
        without_error("ShareFetch", answer.error_code)?;
        self.session_epoch += 1;
        let mut taken = 0;
        for partition in &mut self.wanted.partitions {
            partition.acknowledgement_batches.clear();
        }
        for on_response in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            let of_partition = format!("ShareFetch of partition {}", on_response.partition_index);
            without_error(&of_partition, on_response.error_code)?;
            without_error(&of_partition, on_response.acknowledge_error_code)?;
            let wanted =
                self.wanted.partitions.iter_mut().find(|one| one.partition_index == on_response.partition_index);
            let wanted = wanted.ok_or("ShareFetch responded with a partition that was not asked for")?;
            for records in &on_response.acquired_records {
                taken += (records.last_offset - records.first_offset + 1) as u64;
                wanted.acknowledgement_batches.push(AcknowledgementBatch {
                    first_offset: records.first_offset,
                    last_offset: records.last_offset,
                    acknowledge_types: vec![ACCEPT],
                    ..Default::default()
                });
            }
        }
        Ok(taken)
    }
}
