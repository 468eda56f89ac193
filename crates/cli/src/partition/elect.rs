//! `ottla partition elect` asks the controller for a preferred or an unclean leader election (ElectLeaders). It shows
//! the partitions first, and asks before an election that may lose records.
use std::collections::BTreeMap;

use clap::{ArgGroup, Args};
use client::{Cluster, Partition, Topics};
use env::Env;
use protocol::ErrorCode;
use protocol::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use serde_json::json;

use crate::connect::{Connect, Session};
use crate::console::Console;
use crate::failure::{Failure, Failures};
use crate::table::{Output, Table, counted};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("which").args(["topics", "all"]).required(true))]
pub struct Elect {
    /// The topics whose partitions get an election
    #[arg(add = crate::completions::topics())]
    topics: Vec<String>,

    /// Elect in all topics
    #[arg(long)]
    all: bool,

    /// Only this partition of the topics; may be repeated
    #[arg(short, long = "partition", value_name = "NUMBER", conflicts_with = "all")]
    partitions: Vec<i32>,

    /// Let the running replica with the most records lead each partition that has no leader, even if it lacks acknowledged
    /// records. Replicas that come back later set those records aside
    #[arg(long)]
    unclean: bool,

    /// Only show which partitions would get an election
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Print a table for people or JSON for programs
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: Connect,
}

/// The indexes of partitions, by topic.
type Wanted = BTreeMap<String, Vec<i32>>;

/// The controller refuses a request with more elections than 10,000.
const PARTITIONS_PER_REQUEST_MAX: usize = 5_000;

impl Elect {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let cluster = session.client.metadata(Topics::All).await?;
        let due = self.due(&cluster)?;
        let mut table = Table::new(&["TOPIC", "PARTITION", "LEADER", "RUNNING", "AWAY"]);
        for (topic, partition) in &due {
            let (running, away): (Vec<i32>, Vec<i32>) =
                partition.replicas.iter().partition(|replica| cluster.brokers.contains_key(replica));
            let leader = Some(partition.leader).filter(|leader| *leader >= 0);
            table.row(vec![json!(topic), json!(partition.index), json!(leader), json!(running), json!(away)]);
        }
        table.print(self.output, console)?;
        console.flush()?;
        if due.is_empty() {
            console.say(if self.unclean { "every partition has a leader" } else { "the preferred leaders lead" });
        }
        if due.is_empty() || self.dry_run {
            return Ok(());
        }
        if self.unclean {
            let partitions = counted(due.len() as u64, "partition");
            let question = format!("give up the records of {partitions} that no running replica has?");
            console.confirm(&env, self.yes, &question, "nobody was elected").await?;
        }
        let mut failures = Failures::default();
        for part in due.chunks(PARTITIONS_PER_REQUEST_MAX) {
            let mut wanted = Wanted::new();
            for (topic, partition) in part {
                wanted.entry((*topic).to_owned()).or_default().push(partition.index);
            }
            self.elect(&session, wanted, &mut failures).await?;
        }
        if failures.len() < due.len() {
            console
                .say(&format!("elected the leader of {}", counted((due.len() - failures.len()) as u64, "partition")));
        }
        console.end(failures)
    }

    /// The named partitions that need this kind of election.
    fn due<'a>(&self, cluster: &'a Cluster) -> Result<Vec<(&'a str, &'a Partition)>, Failure> {
        for name in &self.topics {
            let unknown = |what: &str| Failure::of_code(what, ErrorCode::UnknownTopicOrPartition.code(), None);
            let topic = cluster.topic(name).ok_or_else(|| unknown(name))?;
            if let Some(index) =
                self.partitions.iter().find(|it| topic.partitions.iter().all(|known| known.index != **it))
            {
                return Err(unknown(&format!("{name}-{index}")));
            }
        }
        let is_due = |partition: &Partition| match self.unclean {
            true => partition.leader < 0,
            false => partition.replicas.first() != Some(&partition.leader),
        };
        let is_named = |partition: &Partition| self.partitions.is_empty() || self.partitions.contains(&partition.index);
        let topics = cluster.topics.iter().filter(|topic| self.all || self.topics.contains(&topic.name));
        let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|partition| (&*topic.name, partition)));
        Ok(partitions.filter(|(_, partition)| is_named(partition) && is_due(partition)).collect())
    }

    /// Repeats an unclean election for a while if no replica can lead: a new controller needs a heartbeat of each broker
    /// before it knows their logs.
    async fn elect(&self, session: &Session, mut wanted: Wanted, failures: &mut Failures) -> Result<(), Failure> {
        let deadline = session.deadline();
        while !wanted.is_empty() {
            let topic =
                |(topic, partitions): (String, Vec<i32>)| TopicPartitions { topic, partitions, ..Default::default() };
            let request = ElectLeadersRequest {
                election_type: i8::from(self.unclean),
                topic_partitions: Some(std::mem::take(&mut wanted).into_iter().map(topic).collect()),
                timeout_ms: session.timeout_ms(),
                ..Default::default()
            };
            let response = session.ask_controller(&request, 1..=2, |response| response.error_code).await?;
            if response.error_code != ErrorCode::None.code() {
                return Err(Failure::of_code("the cluster", response.error_code, None));
            }
            let mut may_retry = None;
            for topic in response.replica_election_results {
                for result in topic.partition_result {
                    let place = format!("{}-{}", topic.topic, result.partition_id);
                    let failure = Failure::of_code(&place, result.error_code, result.error_message.as_deref());
                    match ErrorCode::from_code(result.error_code) {
                        Some(ErrorCode::None | ErrorCode::ElectionNotNeeded) => {}
                        Some(ErrorCode::EligibleLeadersNotAvailable) => {
                            if may_retry.is_none() {
                                may_retry = Some(session.pause(deadline).await);
                            }
                            match may_retry {
                                Some(true) => {
                                    wanted.entry(topic.topic.clone()).or_default().push(result.partition_id);
                                }
                                _ => failures.add(failure.remedy("start a broker that has a replica of it")),
                            }
                        }
                        Some(ErrorCode::PreferredLeaderNotAvailable) => {
                            failures.add(failure.remedy("its first replica must run and be in the ISR"));
                        }
                        _ => failures.add(failure),
                    }
                }
            }
        }
        Ok(())
    }
}
