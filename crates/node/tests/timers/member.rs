//! A member of a consumer, share or streams group that reads [`TOPIC`]. It sends a heartbeat only when a test says so.
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, Subtopology, Topology};

use crate::network_configs::cluster::TOPIC;
use crate::test_client::TestConnection;

const REBALANCE_TIMEOUT_MS: i32 = 60_000;

pub struct Member {
    kind: GroupKind,
    group: String,
    pub id: String,
    pub epoch: i32,
}

#[derive(Clone, Copy)]
pub enum GroupKind {
    Consumer,
    Share,
    Streams,
}

impl Member {
    pub fn new(kind: GroupKind, group: &str, number: u32) -> Member {
        Member { kind, group: group.to_owned(), id: format!("member{number:015}A"), epoch: 0 }
    }

    /// Returns whether the response assigns the partition. The first heartbeat joins the group.
    pub async fn heartbeat(&mut self, wire: &mut TestConnection) -> bool {
        match self.kind {
            GroupKind::Consumer => self.consumer_heartbeat(wire).await,
            GroupKind::Share => self.share_heartbeat(wire).await,
            GroupKind::Streams => self.streams_heartbeat(wire).await,
        }
    }

    async fn consumer_heartbeat(&mut self, wire: &mut TestConnection) -> bool {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };

        let response = wire.ask(&request, 1).await.unwrap();
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.epoch = response.member_epoch;
        response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    }

    async fn share_heartbeat(&mut self, wire: &mut TestConnection) -> bool {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            ..Default::default()
        };

        let response = wire.ask(&request, 1).await.unwrap();
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.epoch = response.member_epoch;
        response.assignment.is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    }

    async fn streams_heartbeat(&mut self, wire: &mut TestConnection) -> bool {
        let source_topics = vec![TOPIC.to_owned()];
        let subtopologies = vec![Subtopology { subtopology_id: "0".to_owned(), source_topics, ..Default::default() }];
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: (self.epoch == 0).then_some(Topology { subtopologies, ..Default::default() }),
            process_id: Some(self.id.clone()),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };

        let response = wire.ask(&request, 1).await.unwrap();
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        self.epoch = response.member_epoch;
        response.active_tasks.is_some_and(|tasks| !tasks.is_empty())
    }
}
