//! What the operator of the balancing scenarios asks of the cluster.
use private_api::admin_messages::{Request, Response, Status};
use protocol::TaggedField;
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::private_fields::ADMIN_MESSAGE;

use super::final_checks::SETTLED_MAX;
use crate::operator::client::{CREATE_TOPICS_VERSION, Client};
use crate::operator::write_history::PartitionName;
use crate::operator::{EFFECT_MAX, Failure, Operator, cli_commands, within};

impl Client {
    /// Asks the active controller what moves, and why something does not.
    pub async fn status(&mut self) -> Result<Status, String> {
        let unknown_tagged_fields = vec![TaggedField { tag: ADMIN_MESSAGE, value: Request::Status.to_json().into() }];
        let request =
            ListPartitionReassignmentsRequest { topics: Some(Vec::new()), unknown_tagged_fields, ..Default::default() };
        let broker = self.any_broker();
        let fields = self.call(broker, &request, 0).await.map_err(|error| error.to_string())?.unknown_tagged_fields;
        match Response::from_json(
            &fields.iter().find(|field| field.tag == ADMIN_MESSAGE).ok_or("no controller has responded")?.value,
        )? {
            Response::Status(status) => Ok(status),
            other => Err(format!("{other:?}")),
        }
    }
}

impl Operator {
    /// Runs an `ottla` command, which must succeed in time.
    pub async fn command(&self, line: &str) -> Result<(), Failure> {
        self.note(format!("command: {}", line.split(' ').skip(1).take(2).collect::<Vec<_>>().join(" ")), line);
        tokio::select! { biased;
            output = cli_commands::run(&self.world, &self.hosts, line) => {
                output.map(drop).map_err(|output| self.failure("a command fails", &format!("{line}\n{output}")))
            }
            () = self.world.sleep(SETTLED_MAX) => Err(self.failure("a command does not end", line)),
        }
    }

    /// Starts to drain a broker, and does not wait for the moves.
    pub async fn drain(&self, broker: i32, force: bool) -> Result<(), Failure> {
        let option = if force { " --force" } else { "" };
        self.command(&format!("ottla broker drain {broker} --yes --no-wait{option}")).await
    }

    /// Starts to move a partition, and does not wait for it.
    pub async fn reassign(&self, PartitionName(topic, index): PartitionName, replicas: &[i32]) -> Result<(), Failure> {
        let to = listed(replicas);
        self.command(&format!("ottla partition move {topic} --partition {index} --to {to} --yes --no-wait")).await
    }

    /// Creates a topic whose partitions have these replicas.
    pub async fn create_assigned(&mut self, topic: &str, assignments: &[&[i32]]) -> Result<(), Failure> {
        let assignment = |(partition_index, brokers): (i32, &&[i32])| CreatableReplicaAssignment {
            partition_index,
            broker_ids: brokers.to_vec(),
            ..Default::default()
        };
        let (name, assignments) = (topic.to_owned(), (0..).zip(assignments).map(assignment).collect());
        let topic =
            CreatableTopic { name, num_partitions: -1, replication_factor: -1, assignments, ..Default::default() };
        let (broker, request) =
            (self.client.any_broker(), CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        match self.client.call(broker, &request, CREATE_TOPICS_VERSION).await {
            Ok(response) if response.topics[0].error_code == 0 => Ok(()),
            other => Err(self.failure("a command fails", &format!("{other:?}"))),
        }
    }

    pub async fn active_controller(&mut self) -> Result<i32, Failure> {
        let leader = |id: i32| if id < 0 { Err("the quorum has no leader".to_owned()) } else { Ok(id) };
        within!(self, EFFECT_MAX, self.client.describe_quorum().await.and_then(|quorum| leader(quorum.leader_id)))
            .map_err(|why| self.failure("no active controller", &why))
    }
}

pub fn listed(brokers: &[i32]) -> String {
    brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}
