//! The keystore and truststore of each listener, for both inbound and outbound connections. They are reloaded when the
//! broker's configs are altered, even to the same values (as in Kafka's `DynamicBrokerConfig` and `SslFactory`), and
//! when a watcher thread finds that a file has changed. Open connections keep the old certificates.
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use env::spawn::{Next, Worker};
use env::sync::Mutex;
use env::tls::{CertificateLifetime, ClientAuth, Reload, ReloadTrigger, StoreSource, TlsSettings, TlsStores};
use env::{Clock, Disk, Env, Instant, TlsClient, TlsServer};
use security::tls::tls_settings;

use crate::auth::certificate_expiry;

const NO_TLS: &str = "this program was built without TLS";
/// The maximum size of a keystore or truststore file.
const FILE_BYTES_MAX: u64 = 16 << 20;

pub(crate) struct Certificates {
    /// The stores of each listener, by lower-case listener name. The lock is never held while a file is read.
    listeners: Mutex<BTreeMap<String, ListenerStores>>,
    /// Held for every change of `listeners`, so that a reload cannot undo a newer change.
    changing: Mutex<()>,
    /// Starts the file watcher when the first TLS listener is opened, which may happen at runtime.
    watcher: Once,
    this: Weak<Self>,
}

#[derive(Clone)]
pub(crate) struct ListenerStores {
    disk: Arc<dyn Disk>,
    /// The listener's TLS server, this node's TLS client for that listener, or both. They use the same stores.
    sides: Vec<TlsEndpoint>,
    /// A hash of the store files, taken just before they were last loaded.
    pub read_fingerprint: u64,
    /// The error of the last reload, if it failed.
    pub problem: Option<String>,
}

#[derive(Clone)]
struct TlsEndpoint {
    /// The TLS settings to apply. Only their keystore and truststore can change at runtime.
    settings: TlsSettings,
    tls: Arc<dyn TlsStores>,
}

/// Looks up the current value of a config, given a listener name and a key.
pub(crate) type ValueOf<'v> = &'v dyn Fn(&str, &str) -> Option<String>;

impl Certificates {
    pub fn new() -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            listeners: Mutex::default(),
            changing: Mutex::default(),
            watcher: Once::new(),
            this: this.clone(),
        })
    }

    /// Creates the TLS server of a listener.
    pub fn server(&self, env: &Env, listener: &str, settings: &TlsSettings) -> Result<Arc<dyn TlsServer>, String> {
        let fingerprint = fingerprint(&*env.disk, settings);
        let server = env.tls.as_ref().ok_or(NO_TLS)?.server(settings)?;
        self.add(env, listener, fingerprint, TlsEndpoint { settings: settings.clone(), tls: server.clone() });
        Ok(server)
    }

    /// Creates the TLS client with which this node connects to the named listener of other nodes.
    pub fn client(&self, env: &Env, listener: &str, settings: &TlsSettings) -> Result<Arc<dyn TlsClient>, String> {
        let fingerprint = fingerprint(&*env.disk, settings);
        let client = env.tls.as_ref().ok_or(NO_TLS)?.client(settings)?;
        self.add(env, listener, fingerprint, TlsEndpoint { settings: settings.clone(), tls: client.clone() });
        Ok(client)
    }

    fn add(&self, env: &Env, listener: &str, read_fingerprint: u64, side: TlsEndpoint) {
        let _changing = self.changing.lock();
        let first = ListenerStores { disk: env.disk.clone(), sides: Vec::new(), read_fingerprint, problem: None };
        self.listeners.lock().entry(listener.to_lowercase()).or_insert(first).sides.push(side);
        self.watcher.call_once(|| start_watcher(env, self.this.clone()));
    }

    /// Forgets the certificates of a listener that was removed.
    pub fn forget(&self, listener: &str) {
        let _changing = self.changing.lock();
        self.listeners.lock().remove(&listener.to_lowercase());
    }

    pub fn listeners(&self) -> BTreeMap<String, ListenerStores> {
        self.listeners.lock().clone()
    }

    /// Validates a listener's new keystore and truststore configs without applying them.
    pub fn check(&self, name: &str, value_of: ValueOf<'_>) -> Result<(), String> {
        let Some(mut listener) = self.listeners().remove(name) else { return Ok(()) };
        let trigger = listener.configure(name, value_of)?;
        listener.prepare(trigger).map(drop)
    }

    /// Reloads the keystores and truststores of all listeners, after the broker's configs were altered.
    pub fn renew(&self, value_of: ValueOf<'_>) {
        let _changing = self.changing.lock();
        for (name, mut listener) in self.listeners() {
            let outcome = listener.configure(&name, value_of).and_then(|trigger| listener.reload(trigger));
            if let Err(error) = &outcome {
                tracing::error!("{}", keeps_old_stores(&name, error));
            }
            self.listeners.lock().insert(name, ListenerStores { problem: outcome.err(), ..listener });
        }
    }

    /// Reloads the keystore and truststore of one listener, after one of their files has changed.
    pub fn reload_files(&self, name: &str) {
        let _changing = self.changing.lock();
        let Some(mut listener) = self.listeners().remove(name) else { return };
        let outcome = listener.reload(ReloadTrigger::FileChange);
        match &outcome {
            Ok(()) => tracing::info!(listener = name, "new connections use the changed keystore or truststore"),
            Err(error) => tracing::warn!("{}", keeps_old_stores(name, error)),
        }
        self.listeners.lock().insert(name.to_owned(), ListenerStores { problem: outcome.err(), ..listener });
    }

    /// Health check notices about expired certificates and rejected store files. The node stays ready, because its open
    /// connections and other listeners still work, and the certificates of a cluster tend to expire together.
    pub fn notices(&self, now_ms: i64) -> Vec<String> {
        let mut notices = Vec::new();
        for (name, listener) in self.listeners() {
            let findings = certificate_expiry::find(&name, &listener.lifetimes(), now_ms);
            notices.extend(findings.into_iter().filter(|finding| finding.has_expired).map(|finding| finding.text));
            notices.extend(listener.problem.map(|error| keeps_old_stores(&name, &error)));
        }
        notices
    }
}

fn keeps_old_stores(listener: &str, error: &str) -> String {
    format!("the listener {listener} keeps its old keystore and truststore, as the new ones cannot be used: {error}")
}

impl ListenerStores {
    pub fn lifetimes(&self) -> Vec<CertificateLifetime> {
        self.sides[0].tls.lifetimes()
    }

    /// A hash of the current content of the keystore and truststore files.
    pub fn fingerprint(&self) -> u64 {
        fingerprint(&*self.disk, &self.sides[0].settings)
    }

    /// Switches to the stores that the configs name. If the names are unchanged, the reload is treated as a file
    /// change, so that altering an unrelated config cannot load a file that the watcher has rejected.
    fn configure(&mut self, name: &str, value_of: ValueOf<'_>) -> Result<ReloadTrigger, String> {
        let new = tls_settings(&|key| value_of(name, key));
        let new = new.map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
        let old = &self.sides[0].settings;
        if old.client_auth != ClientAuth::None && old.truststore.is_some() && new.truststore.is_none() {
            return Err(
                "without a truststore, every certificate of a public CA would authenticate a client; name another \
                        truststore, or remove the listener first"
                    .to_owned(),
            );
        }
        let is_same = old.keystore == new.keystore && old.truststore == new.truststore;
        for side in &mut self.sides {
            side.settings.keystore.clone_from(&new.keystore);
            side.settings.truststore.clone_from(&new.truststore);
        }
        Ok(if is_same { ReloadTrigger::FileChange } else { ReloadTrigger::AlterConfigs })
    }

    fn prepare(&self, trigger: ReloadTrigger) -> Result<Vec<Reload<'_>>, String> {
        self.sides.iter().map(|side| side.tls.prepare_reload(&side.settings, trigger)).collect()
    }

    /// Reloads the TLS server and client atomically, so a node never presents a certificate its listener rejected.
    fn reload(&mut self, trigger: ReloadTrigger) -> Result<(), String> {
        self.read_fingerprint = self.fingerprint();
        self.prepare(trigger)?.into_iter().for_each(|reload| reload());
        Ok(())
    }
}

/// Hashes the content of the store files. Modification times would miss a swapped symlink or a copy that keeps them.
fn fingerprint(disk: &dyn Disk, settings: &TlsSettings) -> u64 {
    let mut hasher = DefaultHasher::new();
    for store in settings.keystore.iter().chain(&settings.truststore) {
        if let StoreSource::File(path) = &store.source {
            env::disk::read_file(disk, path, FILE_BYTES_MAX).ok().hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// How often the store files are read. A change is loaded only when two reads agree, to skip half-written files.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often rejected store files are retried: a certificate that is not yet valid becomes valid without a file change.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const EXPIRES_SOON_LOG_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
const EXPIRED_LOG_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Starts the thread that reloads changed stores and logs expiring certificates, until `certificates` is dropped.
fn start_watcher(env: &Env, certificates: Weak<Certificates>) {
    let watcher = CertificateWatcher { clock: env.clock.clone(), certificates, listeners: BTreeMap::new() };
    env.spawn.worker("certificates", Box::new(watcher));
}

struct CertificateWatcher {
    clock: Arc<dyn Clock>,
    certificates: Weak<Certificates>,
    listeners: BTreeMap<String, WatchedListener>,
}

#[derive(Default)]
struct WatchedListener {
    /// The hash of the store files at the previous poll.
    fingerprint: Option<u64>,
    reloaded_at: Option<Instant>,
    /// When an expiry warning was last logged, keyed by store and by whether the certificate had already expired.
    logged_at: BTreeMap<(&'static str, bool), Instant>,
}

impl Worker for CertificateWatcher {
    fn step(&mut self) -> Next {
        let Some(certificates) = self.certificates.upgrade() else { return Next::Stop };
        let listeners = certificates.listeners();
        self.listeners.retain(|name, _| listeners.contains_key(name));
        for (name, listener) in listeners {
            let watched = self.listeners.entry(name.clone()).or_default();
            if watched.wants_reload(&listener, self.clock.now()) {
                certificates.reload_files(&name);
            }
            watched.log_expiry(&name, &listener, &*self.clock);
        }
        Next::At(self.clock.now() + POLL_INTERVAL)
    }
}

impl WatchedListener {
    fn wants_reload(&mut self, listener: &ListenerStores, now: Instant) -> bool {
        let fingerprint = listener.fingerprint();
        let has_settled = self.fingerprint.replace(fingerprint) == Some(fingerprint);
        let is_retry = listener.problem.is_some() && self.reloaded_at.is_none_or(|at| now.since(at) >= RETRY_INTERVAL);
        let wants_reload = has_settled && (fingerprint != listener.read_fingerprint || is_retry);
        if wants_reload {
            self.reloaded_at = Some(now);
        }
        wants_reload
    }

    fn log_expiry(&mut self, name: &str, listener: &ListenerStores, clock: &dyn Clock) {
        let now = clock.now();
        for finding in certificate_expiry::find(name, &listener.lifetimes(), clock.wall_ms()) {
            let interval = if finding.has_expired { EXPIRED_LOG_INTERVAL } else { EXPIRES_SOON_LOG_INTERVAL };
            let key = (finding.store, finding.has_expired);
            if self.logged_at.get(&key).is_none_or(|at| now.since(*at) >= interval) {
                self.logged_at.insert(key, now);
                match finding.has_expired {
                    true => tracing::error!("{}", finding.text),
                    false => tracing::warn!("{}", finding.text),
                }
            }
        }
    }
}
