//! A worker that reloads keystores and truststores whose files have changed, and logs certificates that expire.
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::spawn::{Next, Worker};
use env::{Clock, Env, Instant};

use crate::certificate_expiry;
use crate::certificates::{Certificates, Listener};

/// How often the files are read. A change is loaded once two readings agree, so not while a file is being written.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often files that were refused are tried again. A certificate that is not valid yet becomes so without a change.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const EXPIRES_SOON_LOG_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
const EXPIRED_LOG_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Starts the worker. It ends with `certificates`.
pub(crate) fn start(env: &Env, certificates: Weak<Certificates>) {
    let watcher = Watcher { clock: env.clock.clone(), certificates, listeners: BTreeMap::new() };
    env.spawn.worker("certificates", Box::new(watcher));
}

struct Watcher {
    clock: Arc<dyn Clock>,
    certificates: Weak<Certificates>,
    listeners: BTreeMap<String, Watched>,
}

#[derive(Default)]
struct Watched {
    /// The fingerprint of the files at the last poll.
    fingerprint: Option<u64>,
    reloaded_at: Option<Instant>,
    /// When a line was last logged, by store and by whether the certificate had expired.
    logged_at: BTreeMap<(&'static str, bool), Instant>,
}

impl Worker for Watcher {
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

impl Watched {
    fn wants_reload(&mut self, listener: &Listener, now: Instant) -> bool {
        let fingerprint = listener.fingerprint();
        let has_settled = self.fingerprint.replace(fingerprint) == Some(fingerprint);
        let is_retry = listener.problem.is_some() && self.reloaded_at.is_none_or(|at| now.since(at) >= RETRY_INTERVAL);
        let wants_reload = has_settled && (fingerprint != listener.read_fingerprint || is_retry);
        if wants_reload {
            self.reloaded_at = Some(now);
        }
        wants_reload
    }

    fn log_expiry(&mut self, name: &str, listener: &Listener, clock: &dyn Clock) {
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
