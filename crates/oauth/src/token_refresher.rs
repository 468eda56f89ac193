//! Holds the OAuth token with which this process authenticates, and refreshes it before it expires (Kafka's
//! `ExpiringCredentialRefreshingLogin`).
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use connections::Credentials;
use env::sync::Mutex;
use env::tls::Secret;
use env::{Backoff, BoxFuture, Env};
use serde_json::Value;
use tokio::sync::{Notify, oneshot};

use crate::settings::{RefreshSettings, TokenSettings, TokenSource};
use crate::token_request::{self, RetrievalError};

/// The backoff after a token refresh has used up all its retries. Kafka waits equally long.
const BACKOFF_AFTER_FAILURE: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A cloneable handle to the current OAuth token, which a background task refreshes until the last handle is dropped.
#[derive(Clone)]
#[must_use]
pub struct TokenRefresher {
    env: Env,
    shared: Arc<RefresherState>,
    /// Dropping this ends the task.
    _task: Arc<oneshot::Sender<()>>,
}

struct RefresherState {
    latest: Mutex<LatestToken>,
    /// Wakes the callers that wait for a token whenever `latest` changes.
    changed: Notify,
    extensions: Vec<(String, Secret)>,
}

#[derive(Default)]
struct LatestToken {
    token: Option<Token>,
    /// The error of the last refresh, if it failed.
    failure: Option<String>,
}

#[derive(Clone, Debug)]
struct Token {
    text: Secret,
    issued_ms: Option<i64>,
    expires_ms: i64,
}

impl TokenRefresher {
    pub fn start(env: &Env, settings: TokenSettings) -> Self {
        let extensions = settings.extensions.clone();
        let shared = Arc::new(RefresherState { latest: Mutex::default(), changed: Notify::new(), extensions });

        let (task, dropped) = oneshot::channel();
        let refreshing = shared.clone().refresh_loop(env.clone(), settings);
        let until_dropped = async move {
            tokio::select! {
                biased;
                _ = dropped => {}
                () = refreshing => {}
            }
        };
        env.spawn.task("token refresh", Box::pin(until_dropped));
        Self { env: env.clone(), shared, _task: Arc::new(task) }
    }

    /// Returns the current token, waiting for the first fetch. Fails if no token is valid and refreshing failed.
    pub async fn get(&self) -> Result<Secret, String> {
        loop {
            let changed = self.shared.changed.notified();
            {
                let latest = self.shared.latest.lock();
                let token = latest.token.as_ref().filter(|token| token.expires_ms > self.env.clock.wall_ms());
                match (token, &latest.failure) {
                    (Some(token), _) => return Ok(token.text.clone()),
                    (None, Some(failure)) => return Err(failure.clone()),
                    (None, None) => {}
                }
            }
            changed.await;
        }
    }

    /// Returns SASL client credentials that use whichever token is current at each authentication.
    pub fn credentials(&self) -> Credentials {
        let own = self.clone();
        let current = Arc::new(move |_host: &str| {
            let own = own.clone();
            Box::pin(async move { own.get().await }) as BoxFuture<_>
        });
        Credentials::Token { current, extensions: self.shared.extensions.clone() }
    }
}

impl RefresherState {
    async fn refresh_loop(self: Arc<Self>, env: Env, settings: TokenSettings) {
        let clock = env.clock.clone();
        let mut next_warning = clock.now();
        loop {
            let due_ms = match Self::fetch(&env, &settings.source).await {
                Ok(token) => {
                    let mut random = [0; 4];
                    env.rng.fill(&mut random);
                    let random_fraction = f64::from(u32::from_le_bytes(random)) / f64::from(u32::MAX);
                    let now_ms = clock.wall_ms();
                    let due_ms = settings.refresh.due_ms(&token, now_ms, random_fraction);
                    *self.latest.lock() = LatestToken { token: Some(token), failure: None };
                    due_ms.max(now_ms + 1000)
                }
                Err(failure) => {
                    if clock.now() >= next_warning {
                        next_warning = clock.now() + WARNING_INTERVAL;
                        tracing::warn!(reason = failure, "no new OAuth token can be fetched; it is retried every 10 s");
                    }
                    self.latest.lock().failure = Some(failure);
                    clock.wall_ms() + BACKOFF_AFTER_FAILURE.as_millis() as i64
                }
            };
            self.changed.notify_waiters();
            // Tokens expire by the wall clock, which may jump, so the task sleeps in short steps.
            while clock.wall_ms() < due_ms {
                let backoff = Duration::from_millis((due_ms - clock.wall_ms()).max(0) as u64);
                clock.sleep_until(clock.now() + backoff.min(BACKOFF_AFTER_FAILURE)).await;
            }
        }
    }

    /// Fetches a token, and retries retriable errors with exponential backoff until the retry timeout.
    async fn fetch(env: &Env, source: &TokenSource) -> Result<Token, String> {
        let clock = &env.clock;
        let (first_backoff, retry_timeout) = match source {
            TokenSource::File(_) => (Duration::ZERO, Duration::ZERO),
            TokenSource::Provider(endpoint) => (endpoint.backoff, endpoint.retry_timeout),
        };
        let deadline = clock.now() + retry_timeout;
        let mut backoff = first_backoff;
        loop {
            match token_request::token(env, source).await {
                Ok(text) => {
                    return Token::read(text, clock.wall_ms())
                        .map_err(|why| format!("the token of {} {why}", source.redacted()));
                }
                Err(RetrievalError { reason, is_retriable })
                    if !is_retriable || backoff.is_zero() || clock.now() >= deadline =>
                {
                    return Err(reason);
                }
                Err(_) => clock.sleep_until((clock.now() + backoff).min(deadline)).await,
            }
            backoff = Backoff::unbounded(first_backoff).after(backoff);
        }
    }
}

impl Token {
    /// Reads a token's issue and expiry times. Like Kafka's `ClientJwtValidator`, it verifies no signature.
    fn read(text: Secret, now_ms: i64) -> Result<Self, String> {
        let claims =
            text.reveal().split('.').nth(1).and_then(|claims| BASE64.decode(claims.trim_end_matches('=')).ok());
        let claims: Option<Value> = claims.and_then(|claims| serde_json::from_slice(&claims).ok());
        let claims = claims.ok_or("is not a JSON web token")?;
        let time_ms = |name: &str| claims[name].as_f64().map(|seconds| (seconds * 1000.0) as i64);
        let expires_ms = time_ms("exp").ok_or("has no time of expiry (exp)")?;
        match expires_ms > now_ms {
            true => Ok(Self { text, issued_ms: time_ms("iat"), expires_ms }),
            false => Err("has expired; if it is new, the clock of this host is wrong".to_owned()),
        }
    }
}

impl RefreshSettings {
    /// Returns the wall-clock time of the next refresh. `random_fraction`, from 0 to 1, scales the jitter.
    fn due_ms(&self, token: &Token, now_ms: i64, random_fraction: f64) -> i64 {
        let part = self.factor + self.jitter * random_fraction;
        let after = |begin_ms: i64| begin_ms + ((token.expires_ms - begin_ms) as f64 * part) as i64;
        if now_ms + 1000 * (self.min_period_s + self.buffer_s) > token.expires_ms {
            // The token expires too soon to honour the minimum refresh period and the buffer, so both are ignored.
            return after(now_ms);
        }
        let due_ms = after(token.issued_ms.unwrap_or(now_ms));
        due_ms.min(token.expires_ms - 1000 * self.buffer_s).max(now_ms + 1000 * self.min_period_s)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn due_ms(issued_ms: Option<i64>, expires_ms: i64, random_fraction: f64) -> i64 {
        let refresh = RefreshSettings { factor: 0.8, jitter: 0.05, min_period_s: 60, buffer_s: 300 };
        refresh.due_ms(&Token { text: Secret::new(""), issued_ms, expires_ms }, 0, random_fraction)
    }

    #[test]
    fn a_token_is_replaced_in_the_last_fifth_of_its_life() {
        assert_eq!(due_ms(None, 100 * MINUTE_MS, 0.0), 80 * MINUTE_MS);
        assert_eq!(due_ms(None, 100 * MINUTE_MS, 1.0), 85 * MINUTE_MS);
        assert_eq!(
            due_ms(Some(-100 * MINUTE_MS), 100 * MINUTE_MS, 0.0),
            60 * MINUTE_MS,
            "it was issued before it was fetched"
        );
        assert_eq!(due_ms(None, 10 * MINUTE_MS, 1.0), 5 * MINUTE_MS, "five minutes are left");
        assert_eq!(due_ms(Some(-100 * MINUTE_MS), 7 * MINUTE_MS, 0.0), MINUTE_MS, "a minute has passed");
        assert_eq!(due_ms(Some(-100 * MINUTE_MS), 5 * MINUTE_MS, 0.0), 4 * MINUTE_MS, "there is no time for both");
    }
}
