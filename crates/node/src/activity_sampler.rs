//! The task that samples what a broker's clients do, for current rates and history.
use std::sync::Arc;

use broker_services::Broker;
use env::counters::Distribution;
use handlers::broker_apis::SERVED;
use protocol::ApiKey;

/// Starts the task, which ends when the broker is dropped.
pub(crate) fn start(broker: &Arc<Broker>) {
    if !broker.activity.is_enabled() {
        return;
    }
    let produce = SERVED.iter().position(|served| served.key == ApiKey::Produce).expect("a broker serves Produce");
    let (weak, clock, mut next) = (Arc::downgrade(broker), broker.env.clock.clone(), broker.activity.next_sample_at());
    let task = async move {
        loop {
            clock.sleep_until(next).await;
            let Some(broker) = weak.upgrade() else { return };
            let latency = broker.request_times.total(produce).unwrap_or(Distribution::NONE);
            let image = broker.image();
            broker.activity.sample(latency, |topic| image.topics.by_id(topic).is_some()).await;
            next = broker.activity.next_sample_at();
        }
    };
    broker.env.spawn.task("activity sampler", Box::pin(task));
}
