//! Finds out who has sent a request: by its connection, its `Authorization` header or its cookie.
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD as BASE64, URL_SAFE_NO_PAD};
use env::Env;
use env::tls::Secret;
use security::Principal;
use security::sasl::ScramHash;
use serde::Serialize;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::backend::{Backend, Credentials, Login, Settings};
use super::guards::{api_path_of_page, header_text};
use super::login_table::{FailureTable, Key, LoginTable};
use crate::ApiError;

/// How long verified credentials of a header need no new hashing, and make no new line in the audit log.
const VERIFIED_LIFETIME: Duration = Duration::from_secs(60);

/// The key of a verified password begins with this much of the hash of its address and user name.
const USER_KEY_BYTES: usize = 16;

/// The other end of an HTTP connection.
#[derive(Clone)]
pub struct Peer {
    pub address: SocketAddr,
    /// `None` if each request must have a login.
    pub principal: Option<Principal>,
}

/// How a request was authenticated.
#[derive(Clone, Copy, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum LoginKind {
    Certificate,
    Form,
    Header,
    None,
}

pub struct Logins {
    env: Env,
    settings: Arc<Settings>,
    backend: Arc<dyn Backend>,
    hash_key: [u8; 32],
    cookies: Arc<LoginTable>,
    verified: LoginTable,
    failures: FailureTable,
    /// One attempt is verified at a time, so that hashing takes at most one core and no attempt escapes its backoff.
    verifying: Semaphore,
}

impl Logins {
    pub fn new(env: Env, settings: Arc<Settings>, backend: Arc<dyn Backend>) -> Logins {
        let mut hash_key = [0; 32];
        env.rng.fill(&mut hash_key);
        let (cookies, verified, failures) = Default::default();
        Logins { env, settings, backend, hash_key, cookies, verified, failures, verifying: Semaphore::new(1) }
    }

    /// Returns `None` if the request needs a login and has none. Wrong credentials are an error.
    pub async fn identify(
        self: &Arc<Self>,
        request: &Parts,
        peer: &Peer,
    ) -> Result<Option<(Login, LoginKind)>, ApiError> {
        if let Some(principal) = peer.principal.clone() {
            let kind = if principal.is_anonymous() { LoginKind::None } else { LoginKind::Certificate };
            return Ok(Some((Login { principal, is_valid: Arc::new(|| true) }, kind)));
        }
        if let Some(login) = self.cookie_keys(request).into_iter().find_map(|key| self.of_cookie(key)) {
            return Ok(Some((login, LoginKind::Form)));
        }
        let Some(header) = header_text(request, "authorization") else { return Ok(None) };
        let credentials = parse_authorization(header).ok_or_else(|| unauthorized("Authorization cannot be read"))?;
        let (address, mut key) = (peer.address.ip(), self.key(peer.address.ip(), header));
        let of_user = self.failure_key(&credentials, address).unwrap_or(key);
        key[..USER_KEY_BYTES].copy_from_slice(&of_user[..USER_KEY_BYTES]);
        // During a backoff the right password is refused too, or the refusals would show which one is right.
        self.check_attempt(&credentials, address)?;
        let login = match self.verified.find(&key, self.env.clock.now()) {
            Some(login) => login,
            None => {
                // Otherwise the quick response to the verified password would tell it from many simultaneous guesses.
                self.verified.remove(&key[..USER_KEY_BYTES]);
                let login = self.verify(credentials, address).await?;
                self.verified.insert(key, login.clone(), self.env.clock.now(), VERIFIED_LIFETIME);
                login
            }
        };
        Ok(Some((login, LoginKind::Header)))
    }

    /// The attempt runs in a task of its own, so that a client cannot keep its failure from counting by disconnecting.
    pub async fn verify(self: &Arc<Self>, credentials: Credentials, address: IpAddr) -> Result<Login, ApiError> {
        let (this, (sender, outcome)) = (self.clone(), tokio::sync::oneshot::channel());
        self.env.spawn.connection(Box::pin(async move {
            let _turn = this.verifying.acquire().await;
            if !sender.is_closed() {
                let _ = sender.send(this.attempt(credentials, address).await);
            }
        }));
        if let Some(login) = outcome.await.unwrap_or(Ok(None))? {
            return Ok(login);
        }
        self.env.clock.sleep_until(self.env.clock.now() + self.settings.failure_delay).await;
        Err(unauthorized("the user name, the password or the token is wrong"))
    }

    async fn attempt(&self, credentials: Credentials, address: IpAddr) -> Result<Option<Login>, ApiError> {
        self.check_attempt(&credentials, address)?;
        let failure_key = self.failure_key(&credentials, address);
        let login = self.backend.clone().log_in(credentials, address).await;
        match (failure_key, &login) {
            (Some(key), Some(_)) => self.failures.clear(&key),
            (Some(key), None) => self.failures.add(key, self.env.clock.now()),
            (None, _) => {}
        }
        Ok(login)
    }

    fn check_attempt(&self, credentials: &Credentials, address: IpAddr) -> Result<(), ApiError> {
        self.check_transport(address)?;
        let key = self.failure_key(credentials, address);
        let backoff = key.map(|key| self.failures.backoff(&key, self.env.clock.now())).unwrap_or_default();
        backoff.is_zero().then_some(()).ok_or_else(|| {
            ApiError::new(
                StatusCode::TOO_MANY_REQUESTS,
                "this user has sent too many wrong passwords from this address",
            )
            .remedy(format!("try again in {} s", backoff.as_secs() + 1))
        })
    }

    /// Tokens have no backoff, because they cannot be guessed.
    fn failure_key(&self, credentials: &Credentials, address: IpAddr) -> Option<Key> {
        match credentials {
            Credentials::Password { user, .. } => Some(self.key(address, user)),
            Credentials::Token(_) => None,
        }
    }

    pub fn check_transport(&self, address: IpAddr) -> Result<(), ApiError> {
        let is_allowed = self.settings.has_tls || address.is_loopback() || self.settings.allows_passwords_without_tls;
        is_allowed.then_some(()).ok_or_else(|| {
            ApiError::new(
                StatusCode::FORBIDDEN,
                "the console takes no passwords or tokens from other hosts without TLS",
            )
            .remedy(
                "name a SASL_SSL listener in ottla.console.security.listener.name; behind a proxy that ends TLS, set \
                     ottla.console.allow.passwords.without.tls=true",
            )
        })
    }

    /// Stores a login, and returns the value of `Set-Cookie` for it.
    pub fn begin_session(&self, request: &Parts, login: Login) -> String {
        self.end_session(request);
        let mut random = [0; 32];
        self.env.rng.fill(&mut random);
        let value = URL_SAFE_NO_PAD.encode(random);
        self.cookies.insert(self.hash(&value), login, self.env.clock.now(), self.settings.session_timeout);
        self.set_cookie(request, &value)
    }

    /// Forgets the login of the request's cookie, and returns the value of `Set-Cookie` that deletes it.
    pub fn end_session(&self, request: &Parts) -> String {
        self.cookie_keys(request).iter().for_each(|key| self.cookies.remove(key));
        self.set_cookie(request, "") + "; Max-Age=0"
    }

    fn set_cookie(&self, request: &Parts, value: &str) -> String {
        let is_behind_tls = header_text(request, "origin").is_some_and(|origin| origin.starts_with("https:"));
        let secure = if self.settings.has_tls || is_behind_tls { "; Secure" } else { "" };
        // Only the page knows a prefix that a proxy has stripped. Its path keeps the cookie from other applications.
        let is_path = |path: &&str| path.starts_with('/') && path.bytes().all(|it| it.is_ascii_graphic() && it != b';');
        let path = api_path_of_page(request).filter(is_path).unwrap_or("/");
        format!("{}{value}; Path={path}; HttpOnly; SameSite=Strict{secure}", self.cookie_prefix())
    }

    /// A browser shares cookies among the ports of a host, so each console needs a name of its own. The cluster id
    /// is hashed, because it may have any character, and a logout shows this name to anybody.
    fn cookie_prefix(&self) -> String {
        let cluster = URL_SAFE_NO_PAD.encode(&Sha256::digest(self.settings.cluster_id.as_bytes())[..6]);
        format!("ottla-session-{cluster}-{}-{}=", self.settings.node_id, self.settings.port)
    }

    fn cookie_keys(&self, request: &Parts) -> Vec<Key> {
        let prefix = self.cookie_prefix();
        // Another program on the host may have set a cookie that is not ASCII.
        let cookies = request.headers.get_all("cookie").iter().flat_map(|all| all.as_bytes().split(|it| *it == b';'));
        let values = cookies.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix));
        values.take(4).map(|value| self.hash(value)).collect()
    }

    fn of_cookie(&self, key: Key) -> Option<Login> {
        let (cookies, clock) = (self.cookies.clone(), self.env.clock.clone());
        let principal = cookies.find(&key, clock.now())?.principal;
        Some(Login { principal, is_valid: Arc::new(move || cookies.find(&key, clock.now()).is_some()) })
    }

    fn key(&self, address: IpAddr, text: &str) -> Key {
        self.hash(&format!("{address} {text}"))
    }

    fn hash(&self, text: &str) -> Key {
        ScramHash::Sha256.hmac(&self.hash_key, text.as_bytes()).try_into().expect("this hash has 32 bytes")
    }
}

pub fn unauthorized(message: &str) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, message)
        .remedy("use the credentials of a Kafka client: a user name and a password (Basic), or a token (Bearer)")
}

fn parse_authorization(header: &str) -> Option<Credentials> {
    let (scheme, value) = header.split_once(' ')?;
    match &*scheme.to_ascii_lowercase() {
        "basic" => {
            let pair = String::from_utf8(BASE64.decode(value.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            Some(Credentials::Password { user: user.to_owned(), password: Secret::new(password) })
        }
        "bearer" => Some(Credentials::Token(Secret::new(value.trim()))),
        _ => None,
    }
}
