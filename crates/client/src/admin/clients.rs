//! The clients that are connected to a cluster, or have written or read a topic, merged over all brokers.
use std::collections::BTreeMap;

use env::collections::ColdSort;
use private_api::clients::{ClientIdentity, ClientKind, ClientUsage, ListClients, TOPICS_MAX};

use super::PartialResult;
use super::traffic::some_results;
use crate::{Error, Session, inspect};

pub struct ClientListing {
    pub identity: ClientIdentity,
    pub kind: ClientKind,
    /// The brokers that know the client.
    pub brokers: Vec<i32>,
    pub usage: ClientUsage,
}

/// Lists the connected clients, or those that have used `topic` within a day. They are sorted by client id.
pub async fn list(session: &Session, topic: Option<String>) -> PartialResult<ClientListing> {
    let is_of_topic = topic.is_some();
    let (results, mut errors) = some_results(inspect::ask_all(session, &ListClients { topic }).await?)?;
    let mut clients = BTreeMap::<ClientIdentity, (Vec<i32>, ClientUsage)>::new();
    for (broker, result) in results {
        if result.truncated && is_of_topic {
            let message = format!("broker {broker} has reached its memory limit, and has forgotten the oldest clients");
            errors.push(Error::new(message));
        }
        for (identity, usage) in result.clients {
            let none = || (Vec::new(), ClientUsage { seen_age_ms: u64::MAX, ..ClientUsage::default() });
            let (brokers, sum) = clients.entry(identity).or_insert_with(none);
            brokers.push(broker);
            add(sum, usage);
        }
    }
    let listing = |(identity, (brokers, usage)): (ClientIdentity, (Vec<i32>, ClientUsage))| {
        let kind = identity.kind(usage.write_age_ms.or(usage.read_age_ms).is_some());
        ClientListing { identity, kind, brokers, usage }
    };
    Ok((clients.into_iter().map(listing).collect(), errors))
}

fn add(sum: &mut ClientUsage, usage: ClientUsage) {
    let newest = |one: Option<u64>, other: Option<u64>| one.into_iter().chain(other).min();
    sum.connections = sum.connections.saturating_add(usage.connections);
    sum.rates.add(&usage.rates);
    sum.requests += usage.requests;
    sum.throttle_ms = sum.throttle_ms.max(usage.throttle_ms);
    sum.seen_age_ms = sum.seen_age_ms.min(usage.seen_age_ms);
    sum.write_age_ms = newest(sum.write_age_ms, usage.write_age_ms);
    sum.read_age_ms = newest(sum.read_age_ms, usage.read_age_ms);
    sum.topics.extend(usage.topics);
    sum.topics.cold_sort();
    sum.topics.dedup();
    sum.has_more_topics |= usage.has_more_topics || sum.topics.len() > TOPICS_MAX;
    sum.topics.truncate(TOPICS_MAX);
}
