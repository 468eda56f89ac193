//! Starts the automatic creation of client topics, coordinator topics and Kafka Streams internal topics.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_services::Broker;
use broker_services::auto_topic_creation::{Creator, INTERNAL_TOPIC_WAIT};
use broker_services::request_sender::Requester;
use protocol::create_topics_request::CreatableTopic;

/// Creates topics in the background, on behalf of a client or this node. `names` come from `AutoCreation::begin`.
pub fn spawn(broker: &Arc<Broker>, names: Vec<String>, client_id: Option<String>, requester: Requester) {
    let around = broker.clone();
    let create = async move {
        creator(&around).create(&names, client_id.as_deref(), &requester).await;
        around.auto_creation.ended(&names);
    };
    broker.env.spawn.task("auto-creation", Box::pin(create));
}

/// Creates a coordinator's internal topic on behalf of this node, so the client needs no permission. It waits only
/// briefly, and not at all without a controller, because later requests of the connection are blocked meanwhile.
pub async fn create_internal(broker: &Arc<Broker>, name: &str) {
    let (creation, clock) = (&broker.auto_creation, &broker.env.clock);
    let begun = creation.begin([name].into_iter(), clock.now());
    if !begun.is_empty() {
        spawn(broker, begun, None, Requester::local());
    }
    let Some(since) = creation.started_at(name).filter(|_| broker.controller_channel.knows_active()) else { return };
    let names = BTreeSet::from([name]);
    tokio::select! { biased;
        () = creation.until_ended(&names) => {}
        () = clock.sleep_until(since + INTERNAL_TOPIC_WAIT) => {}
    }
}

/// Creates the internal topics of a Kafka Streams application in the background. Members learn the outcome with their
/// next heartbeat. After a failure there is no new attempt for `told_for`.
pub fn create_for_streams(
    broker: &Arc<Broker>,
    topics: &[CreatableTopic],
    client_id: &str,
    requester: Requester,
    told_for: Duration,
) {
    let now = broker.env.clock.now();
    let names = topics.iter().map(|topic| topic.name.as_str());
    let refused = broker.auto_creation.refusals(names.clone(), now);
    let begun = broker.auto_creation.begin(names.filter(|name| !refused.contains_key(name)), now);
    if begun.is_empty() {
        return;
    }
    let topics: Vec<CreatableTopic> = topics.iter().filter(|topic| begun.contains(&topic.name)).cloned().collect();
    let (around, client_id) = (broker.clone(), client_id.to_owned());
    let create = async move {
        for (name, why) in creator(&around).create_these(topics, Some(&client_id), &requester).await {
            let now = around.env.clock.now();
            around.auto_creation.refused(&name, why, now + told_for, now);
        }
        around.auto_creation.ended(&begun);
    };
    broker.env.spawn.task("internal topics of streams", Box::pin(create));
}

fn creator(broker: &Broker) -> Creator<'_> {
    Creator {
        controller_channel: &broker.controller_channel,
        internal: &broker.settings.internal_topics,
        clock: &*broker.env.clock,
        warnings: &broker.auto_creation.warnings,
    }
}
