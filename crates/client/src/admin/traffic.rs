//! The current rates of all brokers and topics, from one query to each broker.
use std::collections::BTreeMap;

use env::collections::ColdSort;
pub use private_api::traffic::{BrokerLoad, Throughput, TopicLoad};
use private_api::traffic::{DescribeTraffic, Topics};
use protocol::ErrorCode;

use super::PartialResult;
use crate::{Error, ErrorKind, Session, inspect};

#[derive(Default)]
pub struct ClusterTraffic {
    /// The brokers that have responded. There are none if the caller may not describe the cluster.
    pub brokers: BTreeMap<i32, BrokerLoad>,
    /// The sums over all brokers, for the topics that the caller may describe.
    pub topics: BTreeMap<String, TopicLoad>,
    /// The brokers that do not respond, or run Kafka or an older release.
    pub failures: BTreeMap<i32, Error>,
}

impl ClusterTraffic {
    /// The sum of the brokers' rates, if any is known.
    pub fn rates(&self) -> Option<Throughput> {
        let mut sum = Throughput::default();
        self.brokers.values().for_each(|broker| sum.add(&broker.rates));
        (!self.brokers.is_empty()).then_some(sum)
    }

    /// The topics that have traffic, the busiest first.
    pub fn busiest_topics(&self) -> Vec<(&str, Throughput)> {
        let busy = self.topics.iter().filter(|(_, load)| !load.rates.is_zero());
        let mut topics: Vec<_> = busy.map(|(name, load)| (name.as_str(), load.rates)).collect();
        topics.cold_sort_by(|a, b| b.1.bytes().total_cmp(&a.1.bytes()).then(a.0.cmp(b.0)));
        topics
    }
}

pub async fn current(session: &Session, topics: Topics) -> Result<ClusterTraffic, Error> {
    let mut traffic = ClusterTraffic::default();
    for (id, response) in inspect::ask_all(session, &DescribeTraffic { topics }).await? {
        match response {
            Ok(of_broker) => {
                traffic.brokers.extend(of_broker.broker.map(|load| (id, load)));
                of_broker
                    .topics
                    .into_iter()
                    .for_each(|(name, load)| traffic.topics.entry(name).or_default().add(&load));
            }
            Err(error) => drop(traffic.failures.insert(id, error)),
        }
    }
    Ok(traffic)
}

/// Separates the brokers' results from their errors. If there is no result, the operation fails.
pub(super) fn some_results<T>(responses: BTreeMap<i32, Result<T, Error>>) -> PartialResult<(i32, T)> {
    let (mut results, mut errors) = (Vec::new(), Vec::new());
    for (id, response) in responses {
        match response {
            Ok(result) => results.push((id, result)),
            Err(error) => errors.push(error),
        }
    }
    // A refusal says more than a broker that does not know the query, and that says more than silence.
    let rank =
        |error: &&Error| (error.kind == ErrorKind::Unreachable, error.code == Some(ErrorCode::UnsupportedVersion));
    if let Some(error) = errors.iter().min_by_key(rank).filter(|_| results.is_empty()) {
        return Err(error.clone());
    }
    Ok((results, errors))
}
