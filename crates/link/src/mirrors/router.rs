//! Finds the source's leader of each mirror, and divides the mirrors among fetchers. A broker of the source gets one
//! fetcher for the mirrors that have caught up, so that no first copy delays them, and up to three for the others.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Address, Cluster, Topics};
use env::collections::Collect;
use private_api::links::{FetchState, Link, TopicState};
use protocol::ErrorCode;

use super::fetcher::Fetcher;
use super::mirror::Mirror;
use super::session::Target;
use super::{LocalTopics, Mirrors};
use crate::source::{id_text, is_replaced};
use crate::task::Task;

const COPYING_FETCHERS: usize = 3;
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

type FetcherId = (Address, usize);

pub(super) async fn run(mirrors: &Arc<Mirrors>) {
    let context = mirrors.context();
    loop {
        let revision = context.revision();
        let Some(link) = mirrors.link().filter(Link::is_fetching) else {
            context.until_changed(revision, REFRESH_INTERVAL).await;
            continue;
        };

        let is_changed = |image: &metadata::Image| {
            image.operations.link(&mirrors.source.name).is_none_or(|now| {
                (now.is_fetching(), &now.source, &now.settings) != (true, &link.source, &link.settings)
            })
        };
        tokio::select! { biased;
            () = async { while !context.until(is_changed, REFRESH_INTERVAL).await {} } => {}
            () = route(mirrors, &link) => {}
        }
        mirrors
            .topics()
            .values()
            .flat_map(|topic| topic.led.values())
            .for_each(|it| it.set_fetch_state(FetchState::Unchecked));
    }
}

async fn route(mirrors: &Arc<Mirrors>, link: &Link) {
    let context = mirrors.context();
    let cluster_id = link.source.as_ref().map_or("", |source| &source.id);
    mirrors.rate.lock().set_rate(link.settings.bytes_per_second_max, context.now());

    let mut fetchers: BTreeMap<FetcherId, (Arc<Fetcher>, Task)> = BTreeMap::new();
    let mut backoff = BACKOFF_MIN;
    loop {
        let topics = mirrors.topics();
        let names: Vec<String> =
            fetched(&topics).map(|mirror| &mirror.rules.name).collect_set().iter().map(|it| it.to_string()).collect();
        let metadata = match names.is_empty() {
            true => Ok(Arc::default()),
            false => {
                let wanted = Topics::Named { names: &names, create: false };
                mirrors.source.metadata(wanted, Some(cluster_id)).await.map(|(_, cluster)| cluster)
            }
        };

        let is_complete = match metadata {
            Ok(cluster) => {
                let (mut targets, is_complete) = divide(&topics, &cluster);
                fetchers.retain(|id, _| targets.contains_key(id));
                while let Some((id, targets)) = targets.pop_first() {
                    let (fetcher, _) = fetchers.entry(id.clone()).or_insert_with(|| {
                        let fetcher = Arc::new(Fetcher::new(mirrors.clone(), id.0, cluster_id));
                        (fetcher.clone(), Task::spawn(&context.broker.env, "link-fetcher", fetcher.run()))
                    });
                    fetcher.assign(targets);
                }
                is_complete
            }
            // The fetchers go on while their connections last.
            Err(reason) => {
                let unchecked = fetched(&topics)
                    .filter(|it| matches!(it.fetch_state(), FetchState::Unchecked | FetchState::Waiting(_)));
                unchecked.for_each(|mirror| mirror.set_fetch_state(FetchState::Waiting(reason.clone())));
                false
            }
        };

        // The backoff grows while something asks for new metadata again and again.
        let routed_at = context.now();
        context.sleep(backoff).await;
        if is_complete {
            context.sleep_unless(mirrors.reroute.notified(), REFRESH_INTERVAL).await;
        }
        let was_quiet = context.now().since(routed_at) > backoff + BACKOFF_MIN * 4;
        backoff = if was_quiet { BACKOFF_MIN } else { (backoff * 3 / 2).min(BACKOFF_MAX) };
    }
}

fn fetched(topics: &LocalTopics) -> impl Iterator<Item = &Arc<Mirror>> {
    topics.values().filter(|topic| topic.rules.linked.state.is_fetched()).flat_map(|topic| topic.led.values())
}

/// Also returns whether every mirror has found its leader.
fn divide(topics: &LocalTopics, cluster: &Cluster) -> (BTreeMap<FetcherId, Vec<Target>>, bool) {
    let by_name = cluster.topics.iter().map(|topic| (topic.name.as_str(), topic)).collect_map();
    let mut targets: BTreeMap<FetcherId, Vec<Target>> = BTreeMap::new();
    let mut is_complete = true;

    for mirror in fetched(topics) {
        match find_leader(mirror, by_name.get(&*mirror.rules.name).copied(), cluster) {
            Ok((address, target)) => {
                // Both clusters place neighbouring partitions on neighbouring brokers, so the index alone would give
                // all mirrors between two brokers the same fetcher.
                let spread = record::crc32c(format!("{}-{}", mirror.rules.name, mirror.index()).as_bytes()) as usize;
                let slot =
                    if mirror.rules.linked.state == TopicState::Mirror { 0 } else { 1 + spread % COPYING_FETCHERS };
                targets.entry((address, slot)).or_default().push(target);
            }
            Err(reason) => {
                mirror.set_fetch_state(FetchState::Waiting(reason.to_owned()));
                is_complete = false;
            }
        }
    }
    (targets, is_complete)
}

fn find_leader(
    mirror: &Arc<Mirror>,
    topic: Option<&client::Topic>,
    cluster: &Cluster,
) -> Result<(Address, Target), &'static str> {
    let topic = match topic {
        Some(topic) if topic.error == ErrorCode::TopicAuthorizationFailed => {
            return Err("the source does not let the link read the topic; give it Read there");
        }
        Some(topic) if topic.error != ErrorCode::UnknownTopicOrPartition => topic,
        _ => return Err("the source has no such topic"),
    };
    if is_replaced(mirror.rules.linked.source_id.as_ref(), id_text(topic.id).as_ref()) {
        return Err("the source has another topic of this name");
    }

    let at = topic.partitions.binary_search_by_key(&mirror.index(), |partition| partition.index);
    let partition = &topic.partitions[at.map_err(|_| "the source's topic has no such partition; add it there")?];
    let leader = cluster.brokers.get(&partition.leader).ok_or("it has no leader at the source")?;
    let target = Target { mirror: mirror.clone(), topic_id: topic.id, leader_epoch: partition.leader_epoch };
    Ok((leader.address.clone(), target))
}
