//! Tells the writers of tables whether the registry has the source's schemas. A mirrored record can arrive before its
//! schema, and its row would then fail for good.
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use broker_services::future_combinators::before;
use env::Instant;
use metadata::Image;
use metadata::links::Selection;
use private_api::links::{Phase, ReadRecoveryPoint, TopicState};

use crate::context::Context;

/// This is longer than the interval of the recovery points.
const WAIT_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the links that may still bring schemas. Fails while the mirror of the registry's topic is incomplete or wrong.
pub(crate) fn links_with_schemas(context: &Context, image: &Image) -> Result<Vec<String>, String> {
    let name = &context.config.registry_topic;
    let Some(topic) = image.topics.by_name(name) else {
        let links = image.operations.links().filter(|(_, link)| link.phase == Phase::Mirroring);
        let selecting = links.filter(|(_, link)| Selection::of(&link.settings.topics).has_topic(name));
        let listed = selecting.map(|(name, link)| match link.has_listed_topics {
            true => Ok(name.to_owned()),
            false => Err(format!("The link {name} has not listed its source's topics yet.")),
        });
        return listed.collect();
    };

    let Some(linked) = image.operations.linked_topic(topic.id) else { return Ok(Vec::new()) };
    match linked.state {
        TopicState::Drill | TopicState::Promoted | TopicState::Demoted => Ok(Vec::new()),
        TopicState::Mirror => Ok(vec![linked.link]),
        state => Err(format!("Its mirror {name} is {}. `ottla link status {}` says more.", state.name(), linked.link)),
    }
}

/// Waits until the registry's topic has all that the sources had at `since`.
pub(crate) async fn pass(context: &Context, since: Instant) -> Result<(), String> {
    let deadline = context.now() + WAIT_MAX;
    loop {
        let check = Box::pin(find_late_link(context, since));
        let late = before(&*context.broker.env.clock, deadline + POLL_INTERVAL, check).await;
        let Some(link) = late.ok_or("The coordinator of a cluster link does not respond.")?? else { return Ok(()) };

        if context.now() >= deadline {
            return Err(format!("The link {link} may yet bring a schema, and waits for its next recovery point."));
        }
        context.sleep(POLL_INTERVAL).await;
    }
}

async fn find_late_link(context: &Context, since: Instant) -> Result<Option<String>, String> {
    for link in links_with_schemas(context, &context.image())? {
        let Some((coordinator, _)) = context.coordinator_of(&context.image(), &link) else { return Ok(Some(link)) };
        let query = ReadRecoveryPoint { name: link.clone(), broker: -1, revision: 0 };
        let asked_at = context.now();
        let point = context.ask(coordinator, Purpose::LinkLimits, &query).await.unwrap_or_default();

        // The clocks of two brokers may differ by seconds, so only spans of time are compared.
        let is_later = point.age_ms.is_some_and(|age_ms| Duration::from_millis(age_ms) < asked_at.since(since));

        // The point may have brought the topic, which this broker's metadata must then have too.
        let image = context.image();
        let copy_id = image.linked_topic_by_name(&context.config.registry_topic).map(|(_, linked)| linked.copy_id);
        let in_point = point.topics.and_then(|topics| Some(topics.get(&context.config.registry_topic)?.copy_id));
        if !is_later || in_point != copy_id || point.lacks_schemas {
            return Ok(Some(link));
        }
    }
    Ok(None)
}
