//! `ottla cluster` shows a cluster's brokers, controllers, features and APIs, and whether it is healthy.
mod health;
mod partition_counts;
mod voter;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clap::{Args, Subcommand};
use client::{Purpose, Topics};
use env::Env;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::{ApiKey, ErrorCode};
use serde_json::{Value, json};

use crate::connect::{Connect, Session};
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::table::{Output, Table};
use health::Health;
use partition_counts::PartitionCounts;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show brokers, controllers, the state of partitions, and features; with --apis also the requests that all brokers serve
    Info(Info),
    /// Check brokers, controllers and replicas; the exit code is 10 if there is a problem
    Health(Health),
    /// Add and remove voters of the metadata quorum
    #[command(subcommand)]
    Voter(voter::VoterCommand),
}

#[derive(Args, Debug)]
pub struct Info {
    /// Show which APIs all brokers serve, and in which versions
    #[arg(short, long)]
    apis: bool,

    /// Print a table for people or JSON for programs; JSON always has the APIs
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: Connect,
}

pub async fn run(command: ClusterCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        ClusterCommand::Info(info) => info.run(env, console).await,
        ClusterCommand::Health(health) => health.run(env, console).await,
        ClusterCommand::Voter(command) => voter::run(command, env, console).await,
    }
}

/// A voter counts as away if it has not asked the leader for this long.
const VOTER_SILENT_MS: i64 = 5_000;

struct Broker {
    id: i32,
    address: String,
    rack: Option<String>,
    /// A fenced broker is registered but serves nothing.
    is_fenced: bool,
}

/// The quorum of controllers. Only brokers that serve DescribeQuorum (KIP-595) report it.
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    voters: Vec<i32>,
    observers: Vec<i32>,
    /// Voters that the leader has not heard from lately.
    away: Vec<i32>,
    /// The end of the metadata log on each voter that has told the leader.
    log_ends: BTreeMap<i32, i64>,
}

impl Quorum {
    fn role(&self, voter: i32) -> &'static str {
        if voter == self.leader { "leader" } else { "follower" }
    }

    /// How many offsets a voter's metadata log is behind the leader's.
    fn lag(&self, voter: i32) -> Option<i64> {
        Some((self.log_ends.get(&self.leader)? - self.log_ends.get(&voter)?).max(0))
    }

    fn state(&self, voter: i32) -> &'static str {
        if self.away.contains(&voter) { "away" } else { "active" }
    }
}

/// All that `cluster info` shows.
struct Overview {
    id: Option<String>,
    brokers: Vec<Broker>,
    quorum: Option<Quorum>,
    partitions: PartitionCounts,
    features: ApiVersionsResponse,
    apis: BTreeMap<i16, RangeInclusive<i16>>,
}

impl Info {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let cluster = session.client.metadata(Topics::All).await?;
        let brokers = brokers(&session).await?;
        let quorum = quorum(&session).await?;
        let features = features(&session).await?;
        let apis = match self.apis || self.output == Output::Json {
            true => common_apis(&session, cluster.brokers.keys().copied()).await?,
            false => BTreeMap::new(),
        };
        let partitions = PartitionCounts::of(&session, &cluster).await;
        let overview = Overview { id: cluster.id.clone(), brokers, quorum, partitions, features, apis };
        match self.output {
            Output::Json => console.print(&to_json(&overview).to_string()),
            Output::Table => overview.print(console),
        }
    }
}

impl Overview {
    /// The roles of a broker, in the words of `process.roles`.
    fn roles(&self, broker: i32) -> &'static [&'static str] {
        match self.quorum.as_ref().is_some_and(|quorum| quorum.voters.contains(&broker)) {
            true => &["broker", "controller"],
            false => &["broker"],
        }
    }

    fn print(&self, console: &mut Console) -> Result<(), Failure> {
        let Overview { id, brokers, quorum, partitions, features, apis } = self;
        console.print(&format!("cluster {}", id.as_deref().unwrap_or("-")))?;
        if let Some(Quorum { leader, epoch, high_watermark, voters, observers, .. }) = quorum {
            console.print(&format!(
                "controller {leader}  epoch {epoch}  log {high_watermark}  voters {}  observers {}",
                listed(voters),
                listed(observers)
            ))?;
        }
        console.print(&partitions.to_string())?;
        console.print("")?;
        let mut table = Table::new(&["BROKER", "ADDRESS", "RACK", "STATE", "ROLES"]);
        for Broker { id, address, rack, is_fenced } in brokers {
            table.row(vec![json!(id), json!(address), json!(rack), json!(state(*is_fenced)), json!(self.roles(*id))]);
        }
        table.print(Output::Table, console)?;
        if let Some(quorum) = quorum {
            console.print("")?;
            let mut table = Table::new(&["CONTROLLER", "ROLE", "STATE", "END", "LAG"]);
            for &id in &quorum.voters {
                let (end, lag) = (quorum.log_ends.get(&id), quorum.lag(id));
                table.row(vec![json!(id), json!(quorum.role(id)), json!(quorum.state(id)), json!(end), json!(lag)]);
            }
            table.print(Output::Table, console)?;
        }
        if !features.supported_features.is_empty() {
            console.print("")?;
            let mut table = Table::new(&["FEATURE", "LEVEL", "MIN", "MAX"]);
            for feature in &features.supported_features {
                let level = level(features, &feature.name);
                table.row(vec![
                    json!(feature.name),
                    json!(level),
                    json!(feature.min_version),
                    json!(feature.max_version),
                ]);
            }
            table.print(Output::Table, console)?;
        }
        if !apis.is_empty() {
            console.print("")?;
            let mut table = Table::new(&["API", "KEY", "MIN", "MAX"]);
            for (key, versions) in apis {
                table.row(vec![json!(api_name(*key)), json!(key), json!(versions.start()), json!(versions.end())]);
            }
            table.print(Output::Table, console)?;
        }
        Ok(())
    }
}

fn listed(ids: &[i32]) -> String {
    match ids {
        [] => "-".to_owned(),
        ids => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
    }
}

fn state(is_fenced: bool) -> &'static str {
    if is_fenced { "fenced" } else { "active" }
}

fn api_name(key: i16) -> Option<&'static str> {
    ApiKey::from_code(key).map(ApiKey::name)
}

/// The level in force; `None` while the feature is off.
fn level(features: &ApiVersionsResponse, name: &str) -> Option<i16> {
    features.finalized_features.iter().find(|feature| feature.name == name).map(|feature| feature.max_version_level)
}

fn to_json(overview: &Overview) -> Value {
    let Overview { id, brokers, quorum, partitions, features, apis } = overview;
    let broker = |Broker { id, address, rack, is_fenced }: &Broker| json!({"id": id, "address": address, "rack": rack, "state": state(*is_fenced), "roles": overview.roles(*id)});
    let controllers = |quorum: &Quorum| {
        let voter = |&id: &i32| {
            let (end, lag) = (quorum.log_ends.get(&id), quorum.lag(id));
            json!({"id": id, "role": quorum.role(id), "state": quorum.state(id), "log_end": end, "lag": lag})
        };
        json!({
            "leader": quorum.leader,
            "epoch": quorum.epoch,
            "high_watermark": quorum.high_watermark,
            "voters": quorum.voters,
            "observers": quorum.observers,
            "voter_states": quorum.voters.iter().map(voter).collect::<Vec<_>>(),
        })
    };
    let supported = features.supported_features.iter().map(|feature| {
        let level = level(features, &feature.name);
        json!({"feature": feature.name, "level": level, "min": feature.min_version, "max": feature.max_version})
    });
    let apis = apis.iter().map(
        |(key, versions)| json!({"api": api_name(*key), "key": key, "min": versions.start(), "max": versions.end()}),
    );
    json!({
        "cluster": id,
        "brokers": brokers.iter().map(broker).collect::<Vec<_>>(),
        "controllers": quorum.as_ref().map(controllers),
        "partitions": partitions.to_json(),
        "features": supported.collect::<Vec<_>>(),
        "features_epoch": features.finalized_features_epoch,
        "apis": apis.collect::<Vec<_>>(),
    })
}

/// Brokers as DescribeCluster lists them, with fenced ones. If the broker does not serve it, those of Metadata.
async fn brokers(session: &Session) -> Result<Vec<Broker>, Failure> {
    let connection = session.client.any().await?;
    let Ok(version) = connection.version_of(ApiKey::DescribeCluster, 0..=2) else {
        let cluster = session.client.cluster();
        let broker = |(id, broker): (&i32, &client::Broker)| Broker {
            id: *id,
            address: broker.address.to_string(),
            rack: broker.rack.clone(),
            is_fenced: false,
        };
        return Ok(cluster.brokers.iter().map(broker).collect());
    };
    let request = DescribeClusterRequest { include_fenced_brokers: version >= 2, ..Default::default() };
    let response = connection.call_within(&request, version..=version, session.timeout).await?;
    if response.error_code != ErrorCode::None.code() {
        return Err(Failure::of_code("the cluster", response.error_code, response.error_message.as_deref()));
    }
    let broker = |broker: protocol::describe_cluster_response::DescribeClusterBroker| Broker {
        id: broker.broker_id,
        address: format!("{}:{}", broker.host, broker.port),
        rack: broker.rack,
        is_fenced: broker.is_fenced,
    };
    let mut brokers: Vec<Broker> = response.brokers.into_iter().map(broker).collect();
    brokers.sort_by_key(|broker| broker.id);
    Ok(brokers)
}

async fn quorum(session: &Session) -> Result<Option<Quorum>, Failure> {
    let connection = session.client.any().await?;
    if connection.version_of(ApiKey::DescribeQuorum, 0..=2).is_err() {
        return Ok(None);
    }
    let partition = PartitionData::default();
    let topic =
        TopicData { topic_name: "__cluster_metadata".to_owned(), partitions: vec![partition], ..Default::default() };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let deadline = session.deadline();
    let partition = loop {
        let response = connection.call_within(&request, 0..=2, session.timeout).await?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let code = partition.as_ref().map_or(response.error_code, |it| response.error_code + it.error_code);
        if let Some(partition) = partition.filter(|_| code == ErrorCode::None.code()) {
            break partition;
        }
        // A controller that has just lost its majority answers so.
        if code != ErrorCode::NotLeaderOrFollower.code() || !session.pause(deadline).await {
            let failure = Failure::of_code("the controllers", code, response.error_message.as_deref());
            let exit = if code == ErrorCode::NotLeaderOrFollower.code() { Exit::Unreachable } else { failure.exit };
            return Err(Failure { exit, ..failure });
        }
    };
    let ids = |replicas: &[protocol::describe_quorum_response::ReplicaState]| {
        replicas.iter().map(|replica| replica.replica_id).collect()
    };
    // All times are by the leader's clock, and its own entry has the time of the answer.
    let voters = &partition.current_voters;
    let now = voters.iter().find(|voter| voter.replica_id == partition.leader_id).map(|own| own.last_fetch_timestamp);
    let is_away = |fetched_at: i64| now.is_some_and(|now| now > 0 && fetched_at < now - VOTER_SILENT_MS);
    let away = voters.iter().filter(|voter| is_away(voter.last_fetch_timestamp)).map(|voter| voter.replica_id);
    Ok(Some(Quorum {
        leader: partition.leader_id,
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: ids(&partition.current_voters),
        observers: ids(&partition.observers),
        away: away.collect(),
        log_ends: voters
            .iter()
            .map(|voter| (voter.replica_id, voter.log_end_offset))
            .filter(|(_, end)| *end >= 0)
            .collect(),
    }))
}

async fn features(session: &Session) -> Result<ApiVersionsResponse, Failure> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    };
    let connection = session.client.any().await?;
    let version = connection.version_of(ApiKey::ApiVersions, 0..=4)?;
    let request = if version < 3 { ApiVersionsRequest::default() } else { request };
    let mut response = connection.call_within(&request, version..=version, session.timeout).await?;
    response.supported_features.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(response)
}

/// The versions of each API that every broker serves.
async fn common_apis(
    session: &Session,
    brokers: impl Iterator<Item = i32>,
) -> Result<BTreeMap<i16, RangeInclusive<i16>>, Failure> {
    let mut common: Option<BTreeMap<i16, RangeInclusive<i16>>> = None;
    for id in brokers {
        let connection = session.client.broker(id, Purpose::General).await?;
        let served: BTreeMap<i16, RangeInclusive<i16>> = connection.versions().iter().collect();
        common = Some(match common {
            None => served,
            Some(common) => intersection(common, &served),
        });
    }
    Ok(common.unwrap_or_default())
}

fn intersection(
    common: BTreeMap<i16, RangeInclusive<i16>>,
    served: &BTreeMap<i16, RangeInclusive<i16>>,
) -> BTreeMap<i16, RangeInclusive<i16>> {
    let both = |(key, versions): (i16, RangeInclusive<i16>)| {
        let theirs = served.get(&key)?;
        let range = *versions.start().max(theirs.start())..=*versions.end().min(theirs.end());
        (!range.is_empty()).then_some((key, range))
    };
    common.into_iter().filter_map(both).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_have_in_common_what_each_serves() {
        let one = BTreeMap::from([(0, 3..=13), (1, 4..=18), (2, 1..=4), (3, 0..=1)]);
        let other = BTreeMap::from([(0, 0..=9), (1, 4..=18), (2, 5..=9)]);
        assert_eq!(intersection(one, &other), BTreeMap::from([(0, 3..=9), (1, 4..=18)]));
    }
}
