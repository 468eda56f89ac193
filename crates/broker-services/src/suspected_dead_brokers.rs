//! Brokers that seem to have died while the metadata still lists them as leaders. A client that loses its leader
//! refreshes its metadata at once, and backs off (librdkafka for a second) if it gets the same leader. So Metadata and
//! FindCoordinator responses wait for the leader election instead, and so does a Produce that reaches a follower.
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use metadata::Image;
use record::BrokerId;
use tokio::sync::Notify;

/// For how long after the beginning of a suspicion responses are delayed. It allows for a controller election and for
/// many partitions. If no leader is elected by then, the cluster probably has no controller, and waiting helps nobody.
const ELECTED_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct SuspectedBrokers {
    state: Mutex<State>,
    changed: Notify,
    /// The brokers that were fenced while they were suspected, and until when each counts as having just died.
    died: Mutex<BTreeMap<BrokerId, Instant>>,
}

#[derive(Clone, Debug, Default)]
struct State {
    brokers: BTreeMap<BrokerId, Suspicion>,
    /// The last image that has ended a suspicion. Requests see it in the broker only a moment later.
    image: Weak<Image>,
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    broker_epoch: i64,
    delays_until: Instant,
}

impl SuspectedBrokers {
    /// Marks a broker as suspected, because the liveness connection to it has closed.
    pub fn begin(&self, broker: BrokerId, broker_epoch: i64, now: Instant) {
        let brokers = &mut self.state.lock().brokers;
        if brokers.get(&broker).is_none_or(|known| known.broker_epoch != broker_epoch) {
            brokers.insert(broker, Suspicion { broker_epoch, delays_until: now + ELECTED_WITHIN });
        }
    }

    /// Clears the suspicion, because the broker is alive after all.
    pub fn end(&self, broker: BrokerId) {
        if self.state.lock().brokers.remove(&broker).is_some() {
            self.changed.notify_waiters();
        }
    }

    /// Clears the suspicion, because the broker is fenced in this image, which the replicas have applied.
    pub fn end_with(&self, broker: BrokerId, image: &Arc<Image>) {
        let mut state = self.state.lock();
        state.image = Arc::downgrade(image);
        if let Some(suspicion) = state.brokers.get(&broker) {
            self.died.lock().insert(broker, suspicion.delays_until + ELECTED_WITHIN);
        }
        drop(state);
        self.end(broker);
    }

    /// Whether the process of this fenced broker has died within the last two seconds.
    pub fn has_just_died(&self, broker: BrokerId, now: Instant) -> bool {
        self.died.lock().get(&broker).is_some_and(|until| now < *until)
    }

    /// Returns the latest image once no suspected broker leads the requested partitions, or after the maximum delay.
    /// `concerns` decides that, given a function that tells whether a broker is suspected.
    pub async fn settled(
        &self,
        clock: &dyn Clock,
        newest: impl Fn() -> Arc<Image>,
        concerns: impl Fn(&Image, &dyn Fn(BrokerId) -> bool) -> bool,
    ) -> Arc<Image> {
        loop {
            let changed = pin!(self.changed.notified());
            let State { mut brokers, image } = self.state.lock().clone();
            let (applied, published) = (image.upgrade(), newest());
            let image = applied.filter(|it| it.position.offset > published.position.offset).unwrap_or(published);
            brokers.retain(|id, suspicion| {
                let is_listed = |known: &Arc<metadata::Broker>| !known.fenced && known.epoch == suspicion.broker_epoch;
                clock.now() < suspicion.delays_until && image.brokers.find(*id).is_some_and(is_listed)
            });
            let late = brokers.values().map(|suspicion| suspicion.delays_until).min();
            let Some(late) = late.filter(|_| concerns(&image, &|id| brokers.contains_key(&id))) else { return image };
            tokio::select! { biased;
                () = changed => {}
                () = clock.sleep_until(late) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use env::sim::{Settings, simulate};
    use metadata::{Delta, Image};
    use protocol::register_broker_record::RegisterBrokerRecord;

    use super::*;

    fn image(broker: BrokerId, fenced: bool) -> Arc<Image> {
        let record = RegisterBrokerRecord { broker_id: broker.0, broker_epoch: 7, fenced, ..Default::default() };
        let mut image = Image::default();
        image.apply(record.into(), &mut Delta::default()).expect("it fits");
        image.position.offset = record::Offset(fenced.into());
        Arc::new(image)
    }

    #[test]
    fn a_response_waits_until_the_suspected_broker_is_fenced_or_the_timeout() {
        simulate(Settings::seed(1), |world| async move {
            let env = world.host("broker").env();
            let (dead, suspected_brokers) = (BrokerId(3), Arc::new(SuspectedBrokers::default()));
            let published = image(dead, false);
            let waited = async |is_asked_for: bool| {
                let began = env.clock.now();
                let image = suspected_brokers
                    .settled(&*env.clock, || published.clone(), |_, is_suspected| is_asked_for && is_suspected(dead))
                    .await;
                // The simulated clock advances slightly on every read.
                (((env.clock.now() - began).as_secs_f64() * 1000.0).round() as u128, image.brokers.unfenced().count())
            };
            assert_eq!(waited(true).await, (0, 1), "no broker is suspected");
            suspected_brokers.begin(dead, 6, env.clock.now());
            assert_eq!(waited(true).await, (0, 1), "an earlier broker epoch is suspected");
            suspected_brokers.begin(dead, 7, env.clock.now());
            assert_eq!(waited(false).await, (0, 1), "the request is for other topics");
            assert_eq!(waited(true).await, (ELECTED_WITHIN.as_millis(), 1));
            suspected_brokers.begin(dead, 7, env.clock.now());
            assert_eq!(waited(true).await, (0, 1), "a suspicion that lasts delays nothing");

            suspected_brokers.end(dead);
            suspected_brokers.begin(dead, 7, env.clock.now());
            let (soon, fenced) = (Duration::from_millis(20), image(dead, true));
            let (later, knows, applied) = (env.clone(), suspected_brokers.clone(), fenced.clone());
            let election = async move {
                later.clock.sleep_until(later.clock.now() + soon).await;
                knows.end_with(dead, &applied);
            };
            env.spawn.task("election", Box::pin(election));
            assert_eq!(waited(true).await, (soon.as_millis(), 0), "the image is applied, but not published yet");
        });
    }
}
