//! Brokers whose process seems to have ended, while the metadata still has them lead. A client that has just lost its
//! leader asks at once who leads now. If it is told of the same leader, librdkafka looks again only a second later, and
//! Java waits as well. So the answer waits for the election, which takes some milliseconds. Decides nothing about
//! brokers.
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::Clock;
use metadata::Image;
use parking_lot::Mutex;
use record::BrokerId;
use tokio::sync::Notify;

/// How long an answer waits: long enough where the controller has died too, and a new one is elected first. Other requests of the
/// connection wait behind the answer.
const ELECTED_WITHIN: Duration = Duration::from_millis(300);

#[derive(Debug, Default)]
pub struct SuspectedBrokers {
    /// Doubted brokers, each with the epoch of the registration that is meant.
    brokers: Mutex<BTreeMap<BrokerId, i64>>,
    changed: Notify,
}

impl SuspectedBrokers {
    /// The connection to this broker's process has ended.
    pub fn begin(&self, broker: BrokerId, epoch: i64) {
        self.brokers.lock().insert(broker, epoch);
    }

    /// The broker answers after all, or the metadata says that it serves no longer.
    pub fn end(&self, broker: BrokerId) {
        if self.brokers.lock().remove(&broker).is_some() {
            self.changed.notify_waiters();
        }
    }

    fn is_suspected(&self, image: &Image, broker: BrokerId) -> bool {
        let epoch = self.brokers.lock().get(&broker).copied();
        epoch.is_some() && image.brokers.find(broker).is_some_and(|known| !known.fenced && Some(known.epoch) == epoch)
    }

    /// The newest metadata, as soon as no doubted broker leads what is asked about, or when the wait has been long enough.
    /// `concerns` is given a function that tells whether a broker is doubted.
    pub async fn settled(
        &self,
        clock: &dyn Clock,
        newest: impl Fn() -> Arc<Image>,
        concerns: impl Fn(&Image, &dyn Fn(BrokerId) -> bool) -> bool,
    ) -> Arc<Image> {
        if self.brokers.lock().is_empty() {
            return newest();
        }
        let late = clock.now() + ELECTED_WITHIN;
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            let image = newest();
            if clock.now() >= late || !concerns(&image, &|leader| self.is_suspected(&image, leader)) {
                return image;
            }
            tokio::select! { biased;
                () = changed => {}
                () = clock.sleep_until(late) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use env::sim::{Settings, simulate};
    use metadata::{Delta, Image};
    use protocol::register_broker_record::RegisterBrokerRecord;

    use super::*;

    fn image(broker: BrokerId, fenced: bool) -> Arc<Image> {
        let record = RegisterBrokerRecord { broker_id: broker.0, broker_epoch: 7, fenced, ..Default::default() };
        let mut image = Image::default();
        image.apply(record.into(), &mut Delta::default()).expect("it fits");
        Arc::new(image)
    }

    #[test]
    fn a_response_waits_until_the_suspected_broker_is_fenced_or_the_timeout() {
        simulate(Settings::seed(1), |world| async move {
            let env = world.machine("broker").env();
            let (dead, suspected_brokers) = (BrokerId(3), Arc::new(SuspectedBrokers::default()));
            let newest = Arc::new(Mutex::new(image(dead, false)));
            let waited = async |is_asked_for: bool| {
                let began = env.clock.now();
                let look = || newest.lock().unwrap().clone();
                suspected_brokers
                    .settled(&*env.clock, look, |_, is_suspected| is_asked_for && is_suspected(dead))
                    .await;
                (env.clock.now() - began).as_millis() // The simulated clock moves a little with each look.
            };
            assert_eq!(waited(true).await, 0, "no broker is suspected");
            suspected_brokers.begin(dead, 6);
            assert_eq!(waited(true).await, 0, "an earlier broker epoch is suspected");
            suspected_brokers.begin(dead, 7);
            assert_eq!(waited(false).await, 0, "the request is for other topics");
            assert_eq!(waited(true).await, ELECTED_WITHIN.as_millis());

            let soon = Duration::from_millis(20);
            let (later, knows, news) = (env.clone(), suspected_brokers.clone(), newest.clone());
            let fenced = async move {
                later.clock.sleep_until(later.clock.now() + soon).await;
                *news.lock().unwrap() = image(dead, true);
                knows.end(dead);
            };
            env.spawn.task("election", Box::pin(fenced));
            assert_eq!(waited(true).await, soon.as_millis());
        });
    }
}
