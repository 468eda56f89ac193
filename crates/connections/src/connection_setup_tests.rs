//! Tests connection setup timeouts and the reporting of failing connections between nodes, in simulated time.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::sim::{Settings, World, simulate};
use env::sync::Mutex;
use env::tls::{CertificateLifetime, Reload, ReloadTrigger, TlsSettings, TlsStores};
use env::{BoxFuture, Env, ListenOptions, Listener, Net, TlsClient};
use protocol::ErrorCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::*;

const SECOND: Duration = Duration::from_secs(1);

/// A simulated network whose DNS resolves every name to the addresses that the test has set.
struct FakeDns {
    net: Arc<dyn Net>,
    addresses: Arc<Mutex<Vec<SocketAddr>>>,
}

impl Net for FakeDns {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.net.listen(address, wanted)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<env::Connection>> {
        self.net.connect(address)
    }

    fn resolve(&self, _: &str, _: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(std::future::ready(Ok(self.addresses.lock().clone())))
    }
}

/// A client host, a listening host and an unreachable host. At first, DNS resolves to the unreachable one.
struct Hosts {
    world: World,
    env: Env,
    name: Address,
    addresses: Arc<Mutex<Vec<SocketAddr>>>,
    alive: SocketAddr,
    dead: SocketAddr,
}

fn with_hosts<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Hosts) -> F + Send + 'static) {
    simulate(Settings::seed(1), |world: World| async move {
        let [client, alive, dead] = ["client", "alive", "dead"].map(|name| world.host(name));
        world.partition(&client, &dead);
        let [alive_at, dead_at] = [&alive, &dead].map(|machine| SocketAddr::new(machine.ip(), 9092));
        let _listener = alive.env().net.listen(alive_at, ListenOptions::with_backlog(16)).unwrap();
        let addresses = Arc::new(Mutex::new(vec![dead_at]));
        let env =
            Env { net: Arc::new(FakeDns { net: client.env().net, addresses: addresses.clone() }), ..client.env() };
        test(Hosts { world, env, name: Address::new("kafka-2", 9092), addresses, alive: alive_at, dead: dead_at })
            .await;
    });
}

#[test]
fn a_dead_first_address_does_not_hold_up_the_second() {
    with_hosts(|hosts| async move {
        *hosts.addresses.lock() = vec![hosts.dead, hosts.alive];
        let began = hosts.world.now();
        assert_eq!(reach(&hosts.env, &hosts.name, SECOND * 10).await.ok().unwrap().peer, hosts.alive);
        assert!(hosts.world.now() - began < SECOND);
    });
}

#[test]
fn a_host_that_moves_during_a_long_setup_is_found() {
    with_hosts(|hosts| async move {
        let began = hosts.world.now();
        let moves = async {
            hosts.world.sleep(SECOND * 15).await;
            *hosts.addresses.lock() = vec![hosts.alive];
        };
        let (connection, ()) = tokio::join!(reach(&hosts.env, &hosts.name, SECOND * 30), moves);
        assert_eq!(connection.ok().unwrap().peer, hosts.alive);
        assert!(hosts.world.now() - began < SECOND * 18);
    });
}

#[test]
fn the_setup_timeout_doubles_up_to_its_limit_until_a_connection_is_made() {
    with_hosts(|hosts| async move {
        let links = Links::new(SetupTimeout { initial: SECOND * 3, max: SECOND * 10 }).unreported();
        let mut seconds = Vec::new();
        for address in [hosts.dead, hosts.dead, hosts.dead, hosts.dead, hosts.alive, hosts.dead] {
            *hosts.addresses.lock() = vec![address];
            let (began, attempt) = (hosts.world.now(), links.attempt(&hosts.env, None, &hosts.name, "test"));
            assert_eq!(attempt.reach(&hosts.env, &hosts.name).await.is_ok(), address == hosts.alive);
            seconds.push((hosts.world.now() - began).as_secs());
        }
        assert_eq!(seconds, [3, 6, 10, 10, 0, 3]);
        assert_eq!(links.problem(hosts.env.clock.now()), None);
    });
}

/// A `tracing` subscriber that counts the logged warnings.
struct WarningCounter(Arc<AtomicUsize>);

impl Subscriber for WarningCounter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

/// No other test may log this warning, because `tracing` caches across threads whether a call site is enabled.
#[test]
fn a_lasting_failure_is_reported_once_a_minute_until_the_link_works_or_is_unused() {
    let warnings = Arc::new(AtomicUsize::new(0));
    let _subscribed = tracing::subscriber::set_default(WarningCounter(warnings.clone()));
    with_hosts(|Hosts { world, env, name, .. }| async move {
        let links = Links::default();
        let attempt = |purpose| links.attempt(&env, Some(2), &name, purpose);
        for second in 0..=130 {
            attempt("markers").failed_because("it is on fire".to_owned());
            attempt("replicas").failed_because("it is on fire".to_owned());
            attempt("clock").succeeded();
            assert_eq!(links.problem(env.clock.now()).is_some(), second >= 5, "after {second} s");
            world.sleep(SECOND).await;
        }
        assert_eq!(warnings.load(Ordering::Relaxed), 3);
        let expected = "requests to node 2 at kafka-2:9092 (markers, replicas) have failed for 131 s: it is on fire";
        assert_eq!(links.problem(env.clock.now()).as_deref(), Some(expected));

        attempt("markers").succeeded();
        let under_way = attempt("replicas");
        world.sleep(SECOND * 30).await;
        assert!(links.problem(env.clock.now()).is_some_and(|problem| problem.contains("(replicas)")));
        drop(under_way);
        assert_eq!(links.problem(env.clock.now()), None);

        let overtaken = attempt("markers");
        world.sleep(SECOND).await;
        attempt("markers").succeeded();
        overtaken.refused(ErrorCode::ClusterAuthorizationFailed);
        assert_eq!(links.problem(env.clock.now()), None);
        attempt("markers").refused(ErrorCode::ClusterAuthorizationFailed);
        assert!(
            links.problem(env.clock.now()).is_some_and(|problem| problem.contains("super.users")),
            "it is told at once"
        );
    });
}

/// A TLS client that sends the server's name in the clear, as SNI does, and encrypts nothing.
struct ServerNameOnly;

impl TlsClient for ServerNameOnly {
    fn connect(&self, mut connection: env::Connection, host: &str) -> BoxFuture<io::Result<env::Connection>> {
        let host = host.to_owned();
        Box::pin(async move { connection.sender.write_all(host.as_bytes()).await.map(|()| connection) })
    }
}

impl TlsStores for ServerNameOnly {
    fn prepare_reload(&self, _: &TlsSettings, _: ReloadTrigger) -> Result<Reload<'_>, String> {
        Ok(Box::new(|| {}))
    }

    fn lifetimes(&self) -> Vec<CertificateLifetime> {
        Vec::new()
    }
}

/// Lets other tasks run between a lookup and its connection, as they do on other threads.
struct PausesAfterLookup(Arc<dyn Net>);

impl Net for PausesAfterLookup {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address, wanted)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<env::Connection>> {
        self.0.connect(address)
    }

    fn connect_to_host(&self, host: &str, address: SocketAddr) -> BoxFuture<io::Result<env::Connection>> {
        self.0.connect_to_host(host, address)
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        let resolving = self.0.resolve(host, port);
        Box::pin(async move {
            let found = resolving.await;
            env::yield_now().await;
            found
        })
    }
}

#[test]
fn brokers_behind_one_proxy_keep_their_names_on_concurrent_connections() {
    with_hosts(|hosts| async move {
        let proxy = hosts.world.host("proxy");
        let address = SocketAddr::new(proxy.ip(), 9092);
        let mut listener = proxy.env().net.listen(address, ListenOptions::with_backlog(2)).unwrap();
        *hosts.addresses.lock() = vec![address];

        let secured = SecuritySettings { tls: Some(Arc::new(ServerNameOnly)), sasl: None }.secure(&hosts.env);
        let env = Env { net: Arc::new(PausesAfterLookup(secured.net.clone())), ..secured };
        let connect = async |host: &'static str| {
            let mut connection = reach(&env, &Address::new(host, 9092), SECOND).await.ok().unwrap();
            connection.sender.write_all(format!(" for {host}").as_bytes()).await.unwrap();
        };
        tokio::join!(connect("kafka-1"), connect("kafka-2"));

        let mut received = [String::new(), String::new()];
        for text in &mut received {
            listener.accept().await.unwrap().receiver.read_to_string(text).await.unwrap();
        }
        received.sort();
        assert_eq!(received, ["kafka-1 for kafka-1", "kafka-2 for kafka-2"]);
    });
}
