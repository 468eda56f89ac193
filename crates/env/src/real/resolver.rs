//! Name resolution that survives a slow name server. Every caller starts a lookup, or joins the one that is running for its
//! host, so a host that has moved is found at once. If that lookup is slow, the caller gets the previous result instead. A
//! lookup always runs to its end, also if its callers have given up.
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub(super) struct Resolver {
    tokio: Handle,
    /// The blocking DNS lookup. The ports in its result are ignored.
    look_up: Box<LookUp>,
    slow_after: Duration,
    result_age_max: Duration,
    hosts: Mutex<BTreeMap<String, Host>>,
}

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;
type Outcome = Result<Vec<SocketAddr>, Arc<io::Error>>;

#[derive(Default)]
struct Host {
    /// The result of the last successful lookup, and when it came.
    result: Option<(Vec<SocketAddr>, Instant)>,
    /// The lookup that is running, and when it began.
    running: Option<(watch::Receiver<Option<Outcome>>, Instant)>,
}

/// How long a lookup may run before the previous result is used.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// How long the result of a DNS lookup is kept as a fallback.
const RESULT_AGE_MAX: Duration = Duration::from_secs(300);

impl Resolver {
    pub fn new(tokio: Handle) -> Self {
        let look_up = Box::new(|host: &str| Ok((host, 0).to_socket_addrs()?.collect()));
        Self { tokio, look_up, slow_after: SLOW_AFTER, result_age_max: RESULT_AGE_MAX, hosts: Mutex::default() }
    }

    pub async fn resolve(self: Arc<Self>, host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let (previous, (mut running, began)) = {
            let mut hosts = self.hosts();
            hosts.retain(|_, host| {
                host.result.take_if(|(_, at)| at.elapsed() >= self.result_age_max);
                host.result.is_some() || host.running.is_some()
            });
            let known = hosts.entry(host.clone()).or_default();
            let running = known.running.get_or_insert_with(|| (self.start(host), Instant::now())).clone();
            (known.result.clone(), running)
        };
        let finished = async {
            let outcome = running.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
            outcome.unwrap_or_else(|| Err(Arc::new(io::Error::other("the process is ending"))))
        };
        let outcome = match previous {
            Some((previous, _)) => timeout_at(began + self.slow_after, finished).await.unwrap_or(Ok(previous)),
            None => finished.await,
        };
        let mut addresses = outcome.map_err(|error| io::Error::new(error.kind(), error.to_string()))?;
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    fn start(self: &Arc<Self>, host: String) -> watch::Receiver<Option<Outcome>> {
        let (resolver, (sender, receiver)) = (self.clone(), watch::channel(None));
        self.tokio.spawn_blocking(move || {
            let outcome = (resolver.look_up)(&host).map_err(Arc::new);
            let mut hosts = resolver.hosts();
            let known = hosts.entry(host).or_default();
            known.running = None;
            if let Ok(addresses) = &outcome {
                known.result = Some((addresses.clone(), Instant::now()));
            }
            sender.send_replace(Some(outcome));
        });
        receiver
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Host>> {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::{sleep, timeout};

    use super::*;

    const FOREVER: Duration = Duration::from_secs(3600);
    const MOMENT: Duration = Duration::from_millis(20);

    /// Each lookup waits until the test sends the last byte of an address, or `None` for a failure.
    fn resolver(slow_after: Duration, result_age_max: Duration) -> (Arc<Resolver>, mpsc::Sender<Option<u8>>) {
        let (server, responses) = mpsc::channel();
        let responses = Mutex::new(responses);
        let look_up = Box::new(move |_: &str| match responses.lock().unwrap().recv() {
            Ok(Some(last)) => Ok(vec![SocketAddr::from(([127, 0, 0, last], 0))]),
            _ => Err(io::Error::other("no such name")),
        });
        (Arc::new(Resolver { look_up, slow_after, result_age_max, ..Resolver::new(Handle::current()) }), server)
    }

    async fn resolve(resolver: &Arc<Resolver>) -> String {
        let found = resolver.clone().resolve("kafka-1".to_owned(), 9092).await;
        found.map_or_else(|error| error.to_string(), |found| found[0].to_string())
    }

    async fn until_idle(resolver: &Resolver) {
        while resolver.hosts().values().any(|host| host.running.is_some()) {
            sleep(MOMENT).await;
        }
    }

    #[tokio::test]
    async fn a_fast_name_server_is_always_believed() {
        let (resolver, server) = resolver(FOREVER, FOREVER);
        for (response, expected) in [(Some(1), "127.0.0.1:9092"), (Some(2), "127.0.0.2:9092"), (None, "no such name")] {
            server.send(response).unwrap();
            assert_eq!(resolve(&resolver).await, expected);
        }
    }

    #[tokio::test]
    async fn a_slow_lookup_outlives_its_callers_and_serves_later_ones() {
        let (resolver, server) = resolver(MOMENT, FOREVER);
        for _ in 0..3 {
            assert!(timeout(MOMENT, resolve(&resolver)).await.is_err());
        }
        for (response, expected) in [(Some(1), "127.0.0.1:9092"), (None, "127.0.0.1:9092"), (Some(2), "127.0.0.2:9092")]
        {
            server.send(response).unwrap();
            until_idle(&resolver).await;
            assert_eq!(resolve(&resolver).await, expected);
        }
    }

    #[tokio::test]
    async fn an_old_result_is_not_used() {
        let (resolver, server) = resolver(Duration::ZERO, MOMENT);
        server.send(Some(1)).unwrap();
        assert_eq!(resolve(&resolver).await, "127.0.0.1:9092");
        sleep(MOMENT * 2).await;
        assert!(timeout(MOMENT, resolve(&resolver)).await.is_err());
    }
}
