//! This process's own ticket-granting ticket, and the task that replaces it before it expires (Kafka's
//! `KerberosLogin`). The old ticket stays in use until there is a new one, and the task tries until the login is dropped.
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{Backoff, Env, Instant};
use tokio::sync::{Notify, Semaphore, oneshot};

use crate::blocking_calls::LOGINS;
use crate::keytab::Keytab;
use crate::library::{Krb5, MemoryCache};
use crate::{Cause, Identity, KerberosError, LoginSettings};

pub struct Login {
    pub(crate) env: Env,
    pub(crate) settings: LoginSettings,
    /// The task starts when this is set, and ends when it is dropped.
    task: OnceLock<oneshot::Sender<()>>,
    /// This is closed when the first attempt has ended.
    first_attempt: Semaphore,
    renew_early: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The newest tickets, and when they expire.
    tickets: Option<(Arc<Tickets>, Instant)>,
    /// The error of the last attempt, or the wrong clock that it has found.
    problem: Option<KerberosError>,
    /// One permit for each host, so that the retries for one broker cannot take all threads.
    turns: BTreeMap<String, Arc<Semaphore>>,
}

pub(crate) struct Tickets {
    /// The library's name of the cache that has the tickets.
    pub cache: String,
    principal: String,
    lifetime: Duration,
    /// By how many seconds this host's clock was ahead of the KDC's.
    skew_seconds: i64,
    _own_cache: Option<MemoryCache>,
}

/// This is the default `clockskew` of every implementation.
const SKEW_SECONDS_MAX: i64 = 300;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));
/// A KDC that refuses the login is asked less often, since it may lock the account.
const REFUSED_BACKOFF_MAX: Duration = Duration::from_secs(60);
const TURNS_MAX: usize = 10_000;

impl Login {
    /// The first login happens when a ticket is first needed.
    pub fn new(env: &Env, settings: LoginSettings) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            settings,
            task: OnceLock::new(),
            first_attempt: Semaphore::new(0),
            renew_early: Arc::default(),
            state: Mutex::default(),
        })
    }

    /// Logs in unless that has happened, and fails if there is no valid ticket.
    pub async fn check(self: &Arc<Self>) -> Result<(), KerberosError> {
        self.tickets().await.map(drop)
    }

    /// The principal that has logged in, or else the configured one.
    pub fn principal(&self) -> Option<String> {
        let known = self.state.lock().tickets.as_ref().map(|(tickets, _)| tickets.principal.clone());
        known.or_else(|| self.settings.identity.principal.clone())
    }

    /// Why the last login has failed, or that it has found a wrong clock.
    pub fn problem(&self) -> Option<KerberosError> {
        self.state.lock().problem.clone()
    }

    pub(crate) async fn tickets(self: &Arc<Self>) -> Result<Arc<Tickets>, KerberosError> {
        self.task.get_or_init(|| {
            let (task, dropped) = oneshot::channel();
            self.env.spawn.task("kerberos login", Box::pin(keep_logged_in(Arc::downgrade(self), dropped)));
            task
        });
        drop(self.first_attempt.acquire().await);
        let state = self.state.lock();
        match (&state.tickets, &state.problem) {
            (Some((tickets, expires)), problem) if problem.is_none() || self.env.clock.now() < *expires => {
                Ok(tickets.clone())
            }
            (_, problem) => Err(problem.clone().expect("an attempt leaves tickets or a problem")),
        }
    }

    /// Asks for a new login, which discards the service tickets. It waits for `sasl.kerberos.min.time.before.relogin`.
    pub(crate) fn renew_early(&self) {
        self.renew_early.notify_waiters();
    }

    pub(crate) fn turn_of(&self, host: &str) -> Arc<Semaphore> {
        let turns = &mut self.state.lock().turns;
        if turns.len() >= TURNS_MAX {
            turns.clear();
        }
        turns.entry(host.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
    }

    /// Makes one attempt, and returns the lifetime of the new ticket.
    async fn attempt(&self) -> Result<Duration, Cause> {
        let (env, identity) = (self.env.clone(), self.settings.identity.clone());
        let (began, is_first) = (env.clock.now(), !self.first_attempt.is_closed());
        let outcome = LOGINS.run(&self.env, None, move || log_in(&env, &identity, is_first)).await;
        let mut state = self.state.lock();
        let (result, problem) = match outcome {
            Ok(tickets) => {
                let Tickets { principal, lifetime, .. } = &tickets;
                tracing::info!("{principal} has a Kerberos ticket for {} s", lifetime.as_secs());
                let (lifetime, problem) = (*lifetime, wrong_clock(tickets.skew_seconds));
                state.tickets = Some((Arc::new(tickets), began + lifetime));
                (Ok(lifetime), problem)
            }
            Err(error) => (Err(error.cause), Some(error)),
        };
        // Whoever has asked for the first ticket reports its failure.
        if let Some(problem) = problem.as_ref().filter(|_| !is_first || result.is_ok()) {
            tracing::warn!("{problem}");
        }
        state.problem = problem;
        self.first_attempt.close();
        result
    }
}

async fn keep_logged_in(weak: Weak<Login>, mut dropped: oneshot::Receiver<()>) {
    let mut backoff = Duration::ZERO;
    while let Some(login) = weak.upgrade() {
        let (outcome, renewal) = (login.attempt().await, login.settings.renewal);
        let (env, renew_early, ended) = (login.env.clone(), login.renew_early.clone(), login.env.clock.now());
        drop(login);
        backoff = match outcome {
            Ok(_) => Duration::ZERO,
            Err(Cause::Kdc | Cause::TicketCache) => BACKOFF.after(backoff),
            Err(_) => BACKOFF.with_max(REFUSED_BACKOFF_MAX).after(backoff),
        };
        let random = env.rng.next_u64() as f64 / u64::MAX as f64;
        let delay = outcome.map_or(backoff, |lifetime| renewal.delay(lifetime, random)).max(BACKOFF.first());
        let early = async {
            renew_early.notified().await;
            env.clock.sleep_until(ended + renewal.interval_min.max(backoff).clamp(BACKOFF.first(), delay)).await;
        };
        tokio::select! {
            biased;
            _ = &mut dropped => return,
            () = env.clock.sleep_until(ended + delay) => {}
            () = early => {}
        }
    }
}

/// The library corrects its own requests for the difference, but Java does not, and neither does a listener.
fn wrong_clock(skew_seconds: i64) -> Option<KerberosError> {
    let (seconds, side) = (skew_seconds.abs(), if skew_seconds > 0 { "ahead of" } else { "behind" });
    let detail = format!("the clock of this host is {seconds} s {side} that of the KDC");
    (seconds > SKEW_SECONDS_MAX).then(|| KerberosError::new(Cause::Clock, detail))
}

/// Prefers the keytab. If a ticket cache is configured too, it has the same principal, and serves as a fallback.
fn log_in(env: &Env, identity: &Identity, is_first: bool) -> Result<Tickets, KerberosError> {
    let (krb5, principal) = (Krb5::new()?, identity.principal.as_deref());
    let by_cache = |path: &str| from_ticket_cache(&krb5, path, principal, !is_first);
    match (identity.keytab.as_deref().zip(principal), identity.ticket_cache.as_deref()) {
        (Some((keytab, principal)), cache) => from_keytab(env, &krb5, keytab, principal)
            .or_else(|error| cache.and_then(|path| by_cache(path).ok()).ok_or(error)),
        (None, cache) => by_cache(cache.unwrap_or_default()),
    }
}

fn from_keytab(env: &Env, krb5: &Krb5, path: &str, principal: &str) -> Result<Tickets, KerberosError> {
    let keytab = Keytab::open(krb5, path, principal)?;
    let (cache, validity) = MemoryCache::log_in(&keytab.name, &keytab.principal)
        .map_err(|error| keytab.explain(krb5, error.during(format!("{} cannot log in", keytab.principal))))?;
    Ok(Tickets {
        cache: cache.name.clone(),
        principal: keytab.principal,
        lifetime: Duration::from_secs(validity.end.saturating_sub(validity.start).into()),
        skew_seconds: env.clock.host_wall_ms() / 1000 - i64::from(validity.start),
        _own_cache: Some(cache),
    })
}

/// Connections use the cache itself, so they see at once what `kinit` puts into it.
fn from_ticket_cache(krb5: &Krb5, path: &str, wanted: Option<&str>, renews: bool) -> Result<Tickets, KerberosError> {
    let cache = if path.is_empty() { krb5.default_cache() } else { path.to_owned() };
    let unusable = |error: KerberosError| KerberosError { cause: Cause::TicketCache, ..error.during(&cache) };
    let principal = krb5.cache_principal(&cache).map_err(unusable)?;
    if let Some(wanted) = wanted.map(|wanted| krb5.full_name(wanted)).transpose()?.filter(|it| *it != principal) {
        let detail = format!("the ticket cache {cache} is that of {principal}, and not of {wanted}");
        return Err(KerberosError::new(Cause::Principal, detail));
    }
    if renews && let Err(error) = krb5.renew(&cache) {
        tracing::warn!(
            "the Kerberos ticket in {cache} cannot be renewed, so kinit has to replace it: {}",
            error.detail
        );
    }
    let lifetime = krb5.cache_lifetime(&cache).map_err(unusable)?;
    Ok(Tickets { cache, principal, lifetime, skew_seconds: 0, _own_cache: None })
}
