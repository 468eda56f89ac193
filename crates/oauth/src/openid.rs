//! A client of OpenID Connect's code flow with PKCE (RFC 7636). It keeps nothing between the two steps of a login, so
//! they may run on different nodes. It does not say who the user is: the caller validates the token that it returns.
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD as BASE64, URL_SAFE_NO_PAD};
use env::sync::Mutex;
use env::tls::{Secret, TlsSettings};
use env::{Env, Instant};
use form_urlencoded::{Serializer, byte_serialize};
use http_client::{HttpRequest, Proxies, Url};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::token_request::{RetrievalError, token_response};

const METADATA_LIFETIME: Duration = Duration::from_secs(60);
const TOKEN_BYTES_MAX: usize = 64 << 10;
/// Web servers refuse URLs of 8 KiB, and an ID token with many groups is longer.
const LOGOUT_HINT_BYTES_MAX: usize = 4 << 10;

pub struct OpenIdClient {
    env: Env,
    settings: OpenIdSettings,
    proxies: Proxies,
    /// The provider's metadata, and when it was fetched.
    metadata: Mutex<Option<(Arc<ProviderMetadata>, Instant)>>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OpenIdSettings {
    pub discovery_url: String,
    pub client_id: String,
    pub client_secret: Option<Secret>,
    pub scope: String,
    /// Further parameters of the authorization request, as a query string.
    pub parameters: String,
    /// Whether the ID token names the user, instead of the access token.
    pub uses_id_token: bool,
    pub tls: TlsSettings,
    pub clock_skew: Duration,
}

/// The browser keeps `state` and `verifier` while it is at `url`.
pub struct AuthorizationRequest {
    pub url: String,
    pub state: String,
    pub verifier: String,
}

pub struct Tokens {
    /// The token that names the user. It is not validated yet.
    pub bearer: Secret,
    pub refresh: Option<Secret>,
    pub logout: Option<ProviderLogout>,
}

/// Where the browser can end the user's session at the provider.
pub struct ProviderLogout {
    url: String,
    id_token: Secret,
}

impl ProviderLogout {
    /// The URL gets into the browser's history, so it has the ID token as a hint only if nobody can log in with that.
    pub fn into_url(self, is_credential: impl FnOnce(&Secret) -> bool) -> String {
        if self.id_token.reveal().len() > LOGOUT_HINT_BYTES_MAX || is_credential(&self.id_token) {
            return self.url;
        }
        let hint = Serializer::new(String::new()).append_pair("id_token_hint", self.id_token.reveal()).finish();
        with_query(&self.url, &hint)
    }
}

impl OpenIdClient {
    pub fn new(env: Env, settings: OpenIdSettings, proxies: Proxies) -> OpenIdClient {
        OpenIdClient { env, settings, proxies, metadata: Mutex::default() }
    }

    pub async fn authorization_request(&self, redirect_uri: &str) -> Result<AuthorizationRequest, RetrievalError> {
        let (metadata, settings) = (self.metadata().await?, &self.settings);
        let (state, verifier) = (self.random_text(), self.random_text());
        let query = Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &settings.client_id)
            .append_pair("redirect_uri", redirect_uri)
            .append_pair("scope", &settings.scope)
            .append_pair("state", &state)
            .append_pair("nonce", &nonce_of(&verifier))
            .append_pair("code_challenge", &hash(&verifier))
            .append_pair("code_challenge_method", "S256")
            .extend_pairs(form_urlencoded::parse(settings.parameters.as_bytes()))
            .finish();
        Ok(AuthorizationRequest { url: with_query(&metadata.authorization_endpoint, &query), state, verifier })
    }

    /// Exchanges the code with which the browser has returned.
    pub async fn redeem(&self, code: &str, verifier: &str, redirect_uri: &str) -> Result<Tokens, RetrievalError> {
        let (metadata, settings) = (self.metadata().await?, &self.settings);
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("code_verifier", verifier),
            ("redirect_uri", redirect_uri),
        ];
        let response = self.request_tokens(&metadata, &grant).await?;
        let id_token = required_token(&response, "id_token")?;
        let now_ms = self.env.clock.wall_ms() - settings.clock_skew.as_millis() as i64;
        check_id_token(id_token.reveal(), &metadata.issuer, &settings.client_id, &nonce_of(verifier), now_ms)
            .map_err(|why| format!("the provider's ID token {why}"))?;
        let logout = metadata.end_session_endpoint.as_ref().map(|endpoint| {
            let query = Serializer::new(String::new()).append_pair("client_id", &settings.client_id).finish();
            ProviderLogout { url: with_query(endpoint, &query), id_token }
        });
        Ok(Tokens { logout, ..self.tokens(&response)? })
    }

    pub async fn refresh(&self, token: &Secret) -> Result<Tokens, RetrievalError> {
        let metadata = self.metadata().await?;
        let grant = [("grant_type", "refresh_token"), ("refresh_token", token.reveal())];
        let response = self.request_tokens(&metadata, &grant).await?;
        self.tokens(&response)
    }

    fn tokens(&self, response: &Value) -> Result<Tokens, RetrievalError> {
        let bearer = required_token(response, if self.settings.uses_id_token { "id_token" } else { "access_token" })?;
        Ok(Tokens { bearer, refresh: required_token(response, "refresh_token").ok(), logout: None })
    }

    async fn request_tokens(
        &self,
        metadata: &ProviderMetadata,
        grant: &[(&str, &str)],
    ) -> Result<Value, RetrievalError> {
        let OpenIdSettings { client_id, client_secret, .. } = &self.settings;
        let mut headers = vec![("Content-Type", "application/x-www-form-urlencoded".to_owned())];
        let mut fields = grant.to_vec();
        match client_secret {
            Some(secret) if metadata.takes_basic_authentication => {
                let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
                let proof = BASE64.encode(format!("{}:{}", encoded(client_id), encoded(secret.reveal())));
                headers.push(("Authorization", format!("Basic {proof}")));
            }
            Some(secret) => fields.extend([("client_id", client_id.as_str()), ("client_secret", secret.reveal())]),
            None => fields.push(("client_id", client_id.as_str())),
        }
        let form = Serializer::new(String::new()).extend_pairs(fields).finish();
        token_response(&self.env, self.request(&metadata.token_endpoint, &headers, Some(form))).await
    }

    /// The metadata is fetched when a login needs it, so a provider that is down does not keep a node from starting.
    async fn metadata(&self) -> Result<Arc<ProviderMetadata>, RetrievalError> {
        let (known, now) = (self.metadata.lock().clone(), self.env.clock.now());
        if let Some((metadata, _)) = known.filter(|(_, fetched)| now.since(*fetched) < METADATA_LIFETIME) {
            return Ok(metadata);
        }
        let url = &self.settings.discovery_url;
        let response = http_client::send(&self.env, self.request(url, &[], None)).await;
        let parsed = response.and_then(|response| match response.status {
            200 => ProviderMetadata::parse(&response.body, url.starts_with("https:")),
            status => Err(format!("the response has the HTTP status {status}")),
        });
        let metadata = Arc::new(parsed.map_err(|why| RetrievalError {
            reason: format!("the provider's metadata at {} cannot be read: {why}", http_client::redacted(url)),
            is_retriable: true,
        })?);
        *self.metadata.lock() = Some((metadata.clone(), now));
        Ok(metadata)
    }

    fn request<'q>(
        &'q self,
        url: &'q str,
        headers: &'q [(&'static str, String)],
        form: Option<String>,
    ) -> HttpRequest<'q> {
        HttpRequest {
            method: if form.is_some() { "POST" } else { "GET" },
            url,
            headers,
            body: form,
            tls: &self.settings.tls,
            proxies: &self.proxies,
            timeout: http_client::DEFAULT_TIMEOUT,
            bytes_max: http_client::BYTES_MAX,
        }
    }

    fn random_text(&self) -> String {
        let mut bytes = [0; 32];
        self.env.rng.fill(&mut bytes);
        URL_SAFE_NO_PAD.encode(bytes)
    }
}

/// What this client needs of the document of OpenID Connect Discovery.
#[derive(Debug)]
struct ProviderMetadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    end_session_endpoint: Option<String>,
    takes_basic_authentication: bool,
}

impl ProviderMetadata {
    fn parse(text: &[u8], needs_tls: bool) -> Result<ProviderMetadata, String> {
        let document: Value = serde_json::from_slice(text).map_err(|_| "it is not JSON")?;
        // The browser opens some of these, so other schemes such as `javascript:` must not pass.
        let endpoint = |name: &str| -> Result<String, String> {
            let text = document[name].as_str().ok_or_else(|| format!("it has no {name}"))?;
            let url = Url::parse(text).map_err(|why| format!("its {name} cannot be used: {why}"))?;
            if needs_tls && !url.is_https { Err(format!("its {name} has no TLS")) } else { Ok(text.to_owned()) }
        };
        let methods = document["token_endpoint_auth_methods_supported"].as_array();
        Ok(ProviderMetadata {
            issuer: document["issuer"].as_str().ok_or("it has no issuer")?.to_owned(),
            authorization_endpoint: endpoint("authorization_endpoint")?,
            token_endpoint: endpoint("token_endpoint")?,
            end_session_endpoint: endpoint("end_session_endpoint").ok(),
            takes_basic_authentication: methods.is_none_or(|all| all.contains(&Value::from("client_secret_basic"))),
        })
    }
}

/// Checks that the tokens are the result of this browser's request. The signature need not be verified here, because
/// the token comes straight from the token endpoint (OpenID Connect Core, 3.1.3.7).
fn check_id_token(token: &str, issuer: &str, client_id: &str, nonce: &str, now_ms: i64) -> Result<(), String> {
    let payload = token.split('.').nth(1).and_then(|part| URL_SAFE_NO_PAD.decode(part).ok());
    let claims: Value = payload.and_then(|json| serde_json::from_slice(&json).ok()).ok_or("cannot be read")?;
    let is = |value: &Value, text: &str| value.as_str() == Some(text);
    let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    let is_of_other_client = !claims["azp"].is_null() && !is(&claims["azp"], client_id);
    if !is(&claims["iss"], issuer) {
        Err(format!("has the issuer {}, but the provider's metadata has \"{issuer}\"", claims["iss"]))
    } else if is_of_other_client || !audiences.iter().any(|audience| is(audience, client_id)) {
        Err(format!("is not for the client {client_id}"))
    } else if !is(&claims["nonce"], nonce) {
        Err("has the nonce of another login".to_owned())
    } else if claims["exp"].as_f64().is_none_or(|seconds| seconds * 1000.0 <= now_ms as f64) {
        Err("has expired; compare the clocks of the node and the provider".to_owned())
    } else {
        Ok(())
    }
}

fn required_token(response: &Value, name: &str) -> Result<Secret, String> {
    match response[name].as_str().unwrap_or_default() {
        "" => Err(format!("the provider's response has no {name}")),
        token if token.len() > TOKEN_BYTES_MAX => {
            Err(format!("the provider's {name} has more than {TOKEN_BYTES_MAX} bytes"))
        }
        token => Ok(Secret::new(token)),
    }
}

/// The nonce follows from the verifier, so a stolen code is useless even if the provider ignores PKCE.
fn nonce_of(verifier: &str) -> String {
    hash(&format!("nonce {verifier}"))
}

fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(text.as_bytes()))
}

fn with_query(endpoint: &str, query: &str) -> String {
    format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_challenge_is_that_of_the_example_in_rfc_7636() {
        assert_eq!(hash("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"), "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
    }

    #[test]
    fn an_id_token_must_be_the_result_of_this_login() {
        let check = |name: &str, value: Value| {
            let mut claims = json!({"iss": "https://id", "aud": "console", "nonce": "once", "exp": 11});
            claims[name] = value;
            let token = format!("e30.{}.", URL_SAFE_NO_PAD.encode(claims.to_string()));
            check_id_token(&token, "https://id", "console", "once", 10_000)
        };
        assert_eq!(check("aud", json!(["kafka", "console"])), Ok(()));
        assert_eq!(check("azp", json!("console")), Ok(()));
        for (name, value, why) in [
            ("iss", json!("https://id/"), "has the issuer \"https://id/\""),
            ("aud", json!(["kafka"]), "is not for"),
            ("azp", json!("wiki"), "is not for"),
            ("nonce", json!("twice"), "nonce"),
            ("nonce", Value::Null, "nonce"),
            ("exp", json!(10), "expired"),
            ("exp", Value::Null, "expired"),
        ] {
            assert!(check(name, value).is_err_and(|error| error.contains(why)), "{name}");
        }
        assert!(["", "opaque", "e30.W10."].iter().all(|token| check_id_token(token, "", "", "", 0).is_err()));
    }

    #[test]
    fn the_url_of_a_logout_has_no_token_with_which_one_can_log_in() {
        let url = |token: &str, is_credential: bool| {
            let logout = ProviderLogout { url: "https://id/end?client_id=c".to_owned(), id_token: Secret::new(token) };
            logout.into_url(|_| is_credential)
        };
        assert_eq!(url("a.b.c", false), "https://id/end?client_id=c&id_token_hint=a.b.c");
        assert_eq!(url("a.b.c", true), "https://id/end?client_id=c");
        assert_eq!(url(&"a".repeat(LOGOUT_HINT_BYTES_MAX + 1), false), "https://id/end?client_id=c");
    }

    #[test]
    fn endpoints_are_web_addresses_and_keep_tls() {
        let parse = |name: &str, value: Value| {
            let mut document =
                json!({"issuer": "id", "authorization_endpoint": "https://id/a", "token_endpoint": "https://id/t"});
            document[name] = value;
            ProviderMetadata::parse(document.to_string().as_bytes(), true)
        };
        assert!(parse("authorization_endpoint", json!("javascript:alert(1)")).is_err());
        assert_eq!(parse("token_endpoint", json!("http://id/t")).unwrap_err(), "its token_endpoint has no TLS");
        let usable = parse("end_session_endpoint", json!("javascript:alert(1)")).unwrap();
        assert!(usable.end_session_endpoint.is_none() && usable.takes_basic_authentication);
        let by_form = parse("token_endpoint_auth_methods_supported", json!(["client_secret_post"])).unwrap();
        assert!(!by_form.takes_basic_authentication);
        assert_eq!(with_query("https://id/a?policy=b2c", "state=1"), "https://id/a?policy=b2c&state=1");
    }
}
