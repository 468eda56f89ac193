//! Brokers that seem to have died while the metadata still lists them as leaders. A client that loses its leader
//! refreshes its metadata at once, and backs off (librdkafka for a second) if it gets the same leader. So Metadata and
//! FindCoordinator responses wait a few milliseconds for the leader election instead.
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::Clock;
use metadata::Image;
use parking_lot::Mutex;
use record::BrokerId;
use tokio::sync::Notify;

/// The maximum delay of a response. It allows for a controller election first, in case the controller died too.
const ELECTED_WITHIN: Duration = Duration::from_millis(300);

#[derive(Debug, Default)]
pub struct SuspectedBrokers {
    /// The suspected brokers, each with the broker epoch under which it is suspected.
    brokers: Mutex<BTreeMap<BrokerId, i64>>,
    changed: Notify,
}

impl SuspectedBrokers {
    /// Marks a broker as suspected, because the liveness connection to it has closed.
    pub fn begin(&self, broker: BrokerId, epoch: i64) {
        self.brokers.lock().insert(broker, epoch);
    }

    /// Clears the suspicion, because the broker has responded after all or has been fenced.
    pub fn end(&self, broker: BrokerId) {
        if self.brokers.lock().remove(&broker).is_some() {
            self.changed.notify_waiters();
        }
    }

    fn is_suspected(&self, image: &Image, broker: BrokerId) -> bool {
        let epoch = self.brokers.lock().get(&broker).copied();
        epoch.is_some() && image.brokers.find(broker).is_some_and(|known| !known.fenced && Some(known.epoch) == epoch)
    }

    /// Returns the latest image once no suspected broker leads the requested partitions, or after the maximum delay.
    /// `concerns` decides that, given a function that tells whether a broker is suspected.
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
            let env = world.host("broker").env();
            let (dead, suspected_brokers) = (BrokerId(3), Arc::new(SuspectedBrokers::default()));
            let newest = Arc::new(Mutex::new(image(dead, false)));
            let waited = async |is_asked_for: bool| {
                let began = env.clock.now();
                let look = || newest.lock().unwrap().clone();
                suspected_brokers
                    .settled(&*env.clock, look, |_, is_suspected| is_asked_for && is_suspected(dead))
                    .await;
                (env.clock.now() - began).as_millis() // The simulated clock advances slightly on every read.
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
