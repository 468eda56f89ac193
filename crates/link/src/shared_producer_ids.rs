//! Names the producers in health whose id another producer may have got in another cluster.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::Image;
use private_api::health::Notice;
use private_api::health_codes::Code;
use private_api::links::Phase;
use record::{ProducerId, TopicPartition};

use crate::context::{Context, some_of};

/// How long health names a producer after its last batch.
const NOTICE_TIME: Duration = Duration::from_secs(60);
/// How often a producer's topic and client are looked at.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
const WRITERS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct SharedProducerIds {
    /// The last refusal of a batch, and its time.
    refusal: Mutex<Option<(Instant, String)>>,
    /// The producers that have written with a watched id.
    writers: Mutex<BTreeMap<ProducerId, Writer>>,
}

struct Writer {
    seen_at: Instant,
    /// It is `None` for a producer that may have come from the source itself.
    client: Option<String>,
}

/// The end of the producer ids that are in use here and may still come from a source.
pub(crate) fn watched_end(image: &Image) -> ProducerId {
    match links_before_promotion(image).next() {
        Some(_) => image.operations.retired_producer_ids_end(),
        None => ProducerId(0),
    }
}

fn links_before_promotion(image: &Image) -> impl Iterator<Item = &str> {
    let links = image.operations.links();
    links.filter(|(_, link)| !matches!(link.phase, Phase::Promoted | Phase::Demoted)).map(|(name, _)| name)
}

impl SharedProducerIds {
    pub fn note_refusal(&self, now: Instant, partition: &TopicPartition, client: &str) {
        let text = format!(
            "{partition} refuses batches of {client}, whose producer id another producer has probably got in another \
             cluster; restart that client, which gives it a new id"
        );
        *self.refusal.lock() = Some((now, text));
    }

    pub fn note_writer(&self, context: &Context, id: ProducerId, topic: &str, client: &dyn Fn() -> String) {
        let (mut writers, now) = (self.writers.lock(), context.now());
        let age = writers.get(&id).map(|writer| now.since(writer.seen_at));
        if age.is_some_and(|age| age < LOOKUP_INTERVAL) {
            return;
        }

        // A producer that is named already stays so when it begins to write to a promoted topic.
        let was_named = writers.remove(&id).is_some_and(|it| it.client.is_some()) && age < Some(NOTICE_TIME);
        let image = context.image();
        let own_link = image.linked_topic_by_name(topic).map(|(_, linked)| linked.link);
        let is_named = was_named || links_before_promotion(&image).any(|name| own_link.as_deref() != Some(name));

        if writers.len() >= WRITERS_MAX {
            writers.pop_first();
        }
        writers.insert(id, Writer { seen_at: now, client: is_named.then(|| format!("{} in {topic}", client())) });
    }

    pub fn notices(&self, now: Instant) -> Vec<Notice> {
        let refusal = self.refusal.lock().clone().filter(|(at, _)| now.since(*at) < NOTICE_TIME).map(|(_, text)| text);

        let mut writers = self.writers.lock();
        writers.retain(|_, writer| now.since(writer.seen_at) < NOTICE_TIME);
        let clients = some_of(writers.values().filter_map(|writer| writer.client.as_ref()));
        let writing = (!clients.is_empty()).then(|| {
            format!(
                "producers still write with ids that the source of a link may use too: {clients}; restart them before the \
                 source's producers come here"
            )
        });

        refusal.into_iter().chain(writing).map(|text| Notice::new(Code::ProducerIdShared, text)).collect()
    }
}
