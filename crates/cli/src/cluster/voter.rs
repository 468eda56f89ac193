//! `ottla cluster voter` changes the voters of the metadata quorum, one at a time (KIP-853).
use clap::{Args, Subcommand};
use client::Address;
use env::Env;
use protocol::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use protocol::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::describe_quorum_response::{self, ReplicaState};
use protocol::remove_raft_voter_request::RemoveRaftVoterRequest;
use protocol::{ErrorCode, Request};

use super::listed;
use crate::connect::{Connect, Session};
use crate::console::Console;
use crate::failure::Failure;

#[derive(Debug, Subcommand)]
pub enum VoterCommand {
    /// Make a running controller a voter
    Add(Add),
    /// Remove a voter; it stays removed until it is added again
    Remove(Remove),
}

#[derive(Args, Debug)]
pub struct Add {
    /// The controller's node.id
    id: i32,

    /// The address of its controller listener
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    address: Address,

    /// The name of that listener; by default the one that the voters have
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,

    #[command(flatten)]
    connect: Connect,
}

#[derive(Args, Debug)]
pub struct Remove {
    /// The voter's node.id
    id: i32,

    #[command(flatten)]
    connect: Connect,
}

pub async fn run(command: VoterCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        VoterCommand::Add(add) => add.run(env, console).await,
        VoterCommand::Remove(remove) => remove.run(env, console).await,
    }
}

impl Add {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, id) = (self.connect.session(&env, console)?, self.id);
        let members = Members::describe(&session).await?;
        // The leader accepts any address at which something responds, and a voter that cannot vote there weakens the quorum.
        let cluster = session.client.metadata(client::Topics::None).await?;
        let brokers = cluster.brokers.iter().map(|(id, broker)| (*id, &broker.address, "listener for clients"));
        let voters = members
            .addresses
            .iter()
            .filter(|(voter, _)| *voter != id)
            .map(|(id, address)| (*id, address, "controller listener"));
        if let Some((owner, address, kind)) = brokers.chain(voters).find(|(_, address, _)| **address == self.address) {
            let failure = Failure::usage(format!("{address} is the {kind} of node {owner}"));
            return Err(
                failure.remedy(format!("name the controller listener of node {id}; it needs the role controller"))
            );
        }
        let observer = members.observer(id);
        match (members.voter(id), observer) {
            (Some(voter), Some(observer)) if observer.last_fetch_timestamp > voter.last_fetch_timestamp => {
                let failure = Failure::new(format!("node {id} is a voter with another disk than the one it runs on"));
                return Err(failure.remedy(format!("run `ottla cluster voter remove {id}` first")));
            }
            (Some(_), _) => {
                console.say(&format!("node {id} is a voter already"));
                return Ok(());
            }
            (None, _) => {}
        }
        let observer = observer.ok_or_else(|| {
            Failure::not_found(format!("node {id} does not follow the metadata log")).remedy(
                "start it as a controller of this cluster first; `ottla cluster info` lists it as an observer then",
            )
        })?;
        let name = match (self.listener, &members.listeners[..]) {
            (Some(name), _) => name,
            (None, [only]) => only.clone(),
            (None, all) => {
                let failure = Failure::usage(format!("the voters have the listeners {}", all.join(", ")));
                return Err(failure.remedy("name the first of controller.listener.names with --listener"));
            }
        };
        let Address { host, port } = self.address;
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: session.timeout_ms(),
            voter_id: id,
            voter_directory_id: observer.replica_directory_id,
            listeners: vec![Listener { name, host, port, ..Default::default() }],
            ..Default::default()
        };
        change(&session, id, &request, ErrorCode::DuplicateVoter, |response| {
            (response.error_code, response.error_message)
        })
        .await?;
        let mut voters = members.voter_ids();
        voters.push(id);
        voters.sort_unstable();
        console.say(&format!("added node {id}; the voters are {}", listed(&voters)));
        Ok(())
    }
}

impl Remove {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, id) = (self.connect.session(&env, console)?, self.id);
        let members = Members::describe(&session).await?;
        let mut voters = members.voter_ids();
        let voter = members.voter(id).ok_or_else(|| {
            Failure::not_found(format!("node {id} is not a voter; the voters are {}", listed(&voters)))
        })?;
        if voters.len() == 1 {
            return Err(Failure::new(format!("node {id} is the only voter")).remedy("add another voter first"));
        }
        let voter_directory_id = voter.replica_directory_id;
        let request =
            RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id, ..Default::default() };
        change(&session, id, &request, ErrorCode::VoterNotFound, |response| {
            (response.error_code, response.error_message)
        })
        .await?;
        voters.retain(|voter| *voter != id);
        console.say(&format!("removed node {id}; the voters are {}", listed(&voters)));
        Ok(())
    }
}

/// Repeats a request while the leader changes or is busy with another change. An attempt that has timed out may still
/// have had its effect, which the next one reports as the error `done`.
async fn change<R: Request>(
    session: &Session,
    id: i32,
    request: &R,
    done: ErrorCode,
    error_of: fn(R::Response) -> (i16, Option<String>),
) -> Result<(), Failure> {
    let deadline = session.deadline();
    loop {
        let connection = session.client.any().await?;
        let (code, message) = error_of(connection.call_within(request, R::KEY.versions(), session.timeout).await?);
        let error = ErrorCode::from_code(code);
        if error == Some(ErrorCode::None) || error == Some(done) {
            return Ok(());
        }
        if !is_transient(code) || !session.pause(deadline).await {
            return Err(Failure::of_code(&format!("voter {id}"), code, message.as_deref()));
        }
    }
}

fn is_transient(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(ErrorCode::NotLeaderOrFollower | ErrorCode::NotController | ErrorCode::RequestTimedOut)
    )
}

/// The voters and observers, with the directory ids that a change must name.
struct Members {
    quorum: describe_quorum_response::PartitionData,
    /// The names of the voters' listeners.
    listeners: Vec<String>,
    /// The addresses of these listeners, each with the id of its voter.
    addresses: Vec<(i32, Address)>,
}

impl Members {
    async fn describe(session: &Session) -> Result<Members, Failure> {
        let (topic_name, partitions) = ("__cluster_metadata".to_owned(), vec![PartitionData::default()]);
        let topics = vec![TopicData { topic_name, partitions, ..Default::default() }];
        let (request, deadline) = (DescribeQuorumRequest { topics, ..Default::default() }, session.deadline());
        loop {
            let response = session.client.any().await?.call_within(&request, 2..=2, session.timeout).await?;
            let quorum = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let code = quorum.as_ref().map_or(response.error_code, |quorum| quorum.error_code);
            if let Some(quorum) = quorum.filter(|_| code == ErrorCode::None.code()) {
                let addresses = response.nodes.iter().flat_map(|node| {
                    node.listeners.iter().map(|listener| (node.node_id, Address::new(&listener.host, listener.port)))
                });
                let addresses = addresses.collect();
                let listeners = response.nodes.into_iter().flat_map(|node| node.listeners);
                let mut listeners: Vec<String> = listeners.map(|listener| listener.name).collect();
                listeners.sort_unstable();
                listeners.dedup();
                return Ok(Members { quorum, listeners, addresses });
            }
            if !is_transient(code) || !session.pause(deadline).await {
                return Err(Failure::of_code("the controllers", code, response.error_message.as_deref()));
            }
        }
    }

    fn voter(&self, id: i32) -> Option<&ReplicaState> {
        self.quorum.current_voters.iter().find(|voter| voter.replica_id == id)
    }

    /// The leader remembers a replaced disk for some minutes, so the entry with the latest fetch counts.
    fn observer(&self, id: i32) -> Option<&ReplicaState> {
        let entries = self.quorum.observers.iter().filter(|observer| observer.replica_id == id);
        entries.max_by_key(|observer| observer.last_fetch_timestamp)
    }

    fn voter_ids(&self) -> Vec<i32> {
        self.quorum.current_voters.iter().map(|voter| voter.replica_id).collect()
    }
}

fn address(text: &str) -> Result<Address, String> {
    let parsed =
        text.rsplit_once(':').and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    let parsed = parsed.filter(|(host, _)| !host.is_empty()).map(|(host, port)| Address::new(host, port));
    parsed.ok_or_else(|| format!("`{text}` is not an address such as kafka-4:9093"))
}
