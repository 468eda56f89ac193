//! Logs a user in by OpenID Connect. The provider's token is validated as that of any Kafka client, and refreshed for
//! as long as the login lasts. It never leaves the node, so the cookie stays small.
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::tls::Secret;
use env::{Env, Instant};
use gateway::{AuthorizationCode, AuthorizationRequest, Login, SignOnError};
use network::authentication::SaslContext;
use oauth::RetrievalError;
use oauth::openid::{OpenIdClient, Tokens};
use security::jwt::UNKNOWN_KEY;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::credentials::by_token;

/// Anybody can begin a login, and each one may wait for the provider.
const PROVIDER_REQUESTS_MAX: usize = 16;
/// A token with an unknown key makes the listener fetch the provider's keys, which a login waits for.
const NEW_KEY_WAIT_MAX: Duration = Duration::from_secs(3);
const NEW_KEY_BACKOFF: Duration = Duration::from_millis(100);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);

pub(super) struct SingleSignOn {
    env: Env,
    client: OpenIdClient,
    sasl: Arc<SaslContext>,
    session_timeout: Duration,
    provider_requests: Semaphore,
}

impl SingleSignOn {
    pub fn new(env: Env, client: OpenIdClient, sasl: Arc<SaslContext>, session_timeout: Duration) -> SingleSignOn {
        SingleSignOn { env, client, sasl, session_timeout, provider_requests: Semaphore::new(PROVIDER_REQUESTS_MAX) }
    }

    pub async fn begin(&self, redirect_uri: &str) -> Result<AuthorizationRequest, SignOnError> {
        let _permit = self.permit()?;
        let request = self.client.authorization_request(redirect_uri).await.map_err(of_provider)?;
        Ok(AuthorizationRequest { url: request.url, state: request.state, verifier: request.verifier })
    }

    pub async fn finish(self: Arc<Self>, given: AuthorizationCode) -> Result<Login, SignOnError> {
        let _permit = self.permit()?;
        let redeemed = self.client.redeem(&given.code, &given.verifier, &given.redirect_uri).await;
        let Tokens { bearer, refresh, logout } = redeemed.map_err(of_provider)?;
        let (first, expires) = self.accept(bearer).await.map_err(SignOnError::TokenRefused)?;
        // The listener may accept the ID token too, as when the console's client id is among its audiences.
        let is_credential = |token: &Secret| by_token(&self.sasl, token.clone()).is_ok();
        let logout_url = logout.map(|logout| logout.into_url(is_credential));
        let principal = first.principal.clone();
        let (latest, (mut login_in_use, held_by_login)) = (Arc::new(Mutex::new(first)), oneshot::channel::<()>());
        if let Some(refresh) = refresh {
            let (this, timeout) =
                (self.clone(), self.env.clock.sleep_until(self.env.clock.now() + self.session_timeout));
            let (latest, name) = (latest.clone(), principal.to_string());
            self.env.spawn.connection(Box::pin(async move {
                tokio::select! { biased;
                    () = login_in_use.closed() => {}
                    () = timeout => {}
                    reason = Box::pin(this.keep_refreshing(&latest, refresh, expires)) => {
                        tracing::info!(principal = name, reason, "a console login will end: its token cannot be refreshed");
                    }
                }
            }));
        }
        let is_valid = Arc::new(move || {
            // The refreshes stop when this function is dropped, as at a logout.
            let _held = &held_by_login;
            let is_valid = latest.lock().is_valid.clone();
            is_valid()
        });
        Ok(Login { principal, is_valid, provider_logout_url: logout_url })
    }

    /// Returns why it has stopped. Only this task uses the refresh token, since a provider may accept each one once.
    async fn keep_refreshing(&self, latest: &Mutex<Login>, mut token: Secret, mut expires: Instant) -> String {
        let (clock, principal) = (&self.env.clock, latest.lock().principal.clone());
        loop {
            clock.sleep_until(clock.now() + (expires.since(clock.now()) / 2).max(REFRESH_INTERVAL_MIN)).await;
            let Tokens { bearer, refresh, .. } = match self.client.refresh(&token).await {
                Ok(tokens) => tokens,
                Err(error) if error.is_retriable && clock.now() < expires => continue,
                Err(error) => return error.reason,
            };
            token = refresh.unwrap_or(token);
            match self.accept(bearer).await {
                Ok((login, new_expiry)) if login.principal == principal => {
                    *latest.lock() = login;
                    expires = new_expiry;
                }
                Ok((login, _)) => return format!("the new token names {}", login.principal),
                Err(reason) => return format!("the new token is refused: {reason}"),
            }
        }
    }

    async fn accept(&self, token: Secret) -> Result<(Login, Instant), String> {
        let clock = &self.env.clock;
        let deadline = clock.now() + NEW_KEY_WAIT_MAX;
        loop {
            match by_token(&self.sasl, token.clone()) {
                Err(reason) if reason == UNKNOWN_KEY && clock.now() < deadline => {}
                outcome => return outcome,
            }
            clock.sleep_until(clock.now() + NEW_KEY_BACKOFF).await;
        }
    }

    fn permit(&self) -> Result<SemaphorePermit<'_>, SignOnError> {
        let busy = format!("{PROVIDER_REQUESTS_MAX} other logins are waiting for the identity provider");
        self.provider_requests.try_acquire().map_err(|_| SignOnError::ProviderUnavailable(busy))
    }
}

fn of_provider(RetrievalError { reason, is_retriable }: RetrievalError) -> SignOnError {
    if is_retriable { SignOnError::ProviderUnavailable(reason) } else { SignOnError::CodeRefused(reason) }
}
