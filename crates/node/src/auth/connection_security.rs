//! Sets up TLS and SASL for each listener and for this node's connections to other nodes. The key files are read before
//! any socket is bound, so that an error in them stops the startup.
use std::collections::BTreeMap;
use std::sync::Arc;

use connections::{Credentials, SecuritySettings};
use env::{Env, TlsServer};
use kerberos::{Acceptor, Login};
use metadata::Image;
use network::authentication::{Authenticator, Gssapi, SaslContext, SaslSettings};
use node_config::{Config, KerberosConfig, ListenerSecurity, OutboundCredentials, OutboundSecurity, SaslConfig};
use oauth::TokenRefresher;
use security::jwt::JwtValidator;

use crate::auth::jwks;
use crate::auth::renewable_credentials::RenewableCredentials;
use crate::start_error::StartError;

pub(crate) struct ListenerSecurities {
    env: Env,
    by_listener: BTreeMap<String, LoadedSecurity>,
}

struct LoadedSecurity {
    security: ListenerSecurity,
    tls: Option<Arc<dyn TlsServer>>,
    tokens: Option<Arc<JwtValidator>>,
    gssapi: Option<Gssapi>,
}

impl ListenerSecurities {
    pub async fn open(env: &Env, config: &Config, renewable: &RenewableCredentials) -> Result<Self, StartError> {
        let mut by_listener = BTreeMap::new();
        for (name, security) in &config.security {
            let failed = |error: String| StartError(format!("the listener {name} cannot be opened: {error}"));
            let tls = match &security.tls {
                Some(settings) => Some(renewable.certificates.server(env, name, settings).map_err(failed)?),
                None => None,
            };
            let tokens = match security.sasl.as_ref().and_then(|sasl| sasl.tokens.as_ref()) {
                Some(tokens) => {
                    Some(jwks::token_rules(env, tokens, &config.proxies, &renewable.key_sets).await.map_err(failed)?)
                }
                None => None,
            };
            let gssapi = match security.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref()) {
                Some(KerberosConfig { principal, keytab, rules }) => {
                    let acceptor = Box::pin(Acceptor::open(env, principal, keytab)).await;
                    Some(Gssapi {
                        acceptor: acceptor.map_err(|error| failed(error.to_string()))?,
                        rules: rules.clone(),
                    })
                }
                None => None,
            };
            by_listener.insert(name.clone(), LoadedSecurity { security: security.clone(), tls, tokens, gssapi });
        }
        Ok(Self { env: env.clone(), by_listener })
    }

    /// Builds a listener's TLS and SASL setup. `image` provides the SCRAM credentials and delegation tokens.
    pub fn of(&self, listener: &str, image: impl Fn() -> Arc<Image> + Send + Sync + 'static) -> Arc<Authenticator> {
        let Some(LoadedSecurity { security, tls, tokens, gssapi }) = self.by_listener.get(listener) else {
            return Arc::new(Authenticator::plaintext());
        };
        let sasl = security.sasl.as_ref().map(|sasl| {
            let settings = settings(sasl, tokens.clone(), gssapi.clone());
            Arc::new(SaslContext::new(self.env.clone(), settings, Box::new(image)))
        });
        let rules = security.principal_rules.clone();
        Arc::new(Authenticator { tls: tls.clone(), name_of: Box::new(move |subject| rules.map(subject)), sasl })
    }
}

fn settings(sasl: &SaslConfig, tokens: Option<Arc<JwtValidator>>, gssapi: Option<Gssapi>) -> SaslSettings {
    SaslSettings {
        mechanisms: sasl.mechanisms.clone(),
        plain_users: sasl.plain_users.clone(),
        tokens,
        gssapi,
        token_key: sasl.token_key.clone(),
        session_max: sasl.session_max.clone(),
        message_bytes_max: sasl.message_bytes_max,
        failure_delay: sasl.failure_delay,
    }
}

/// The I/O environments for connections to other nodes. Their networks apply this node's TLS and SASL credentials.
pub(crate) struct OutboundEnvs {
    pub to_brokers: Env,
    pub to_controllers: Env,
}

impl OutboundEnvs {
    pub async fn open(env: &Env, config: &Config, renewable: &RenewableCredentials) -> Result<Self, StartError> {
        let (brokers, controllers) = (&config.to_brokers_security, &config.to_controllers_security);
        let to_brokers = credentials(env, config, brokers, renewable).await?;
        // Brokers and controllers share one OAuth token or Kerberos ticket if both get it from the same source.
        let is_same = controllers.sasl == brokers.sasl;
        let to_controllers =
            if is_same { to_brokers.clone() } else { credentials(env, config, controllers, renewable).await? };

        let open = |security, credentials| match outbound_env(env, security, credentials, renewable) {
            Err(error) if config.cluster.is_alone(config.node_id) => {
                tracing::warn!("{error}; that matters only once another broker joins");
                Ok(env.clone())
            }
            opened => opened,
        };
        Ok(Self { to_brokers: open(brokers, to_brokers)?, to_controllers: open(controllers, to_controllers)? })
    }
}

fn failed(error: String) -> StartError {
    StartError(format!("this node cannot connect to other nodes: {error}"))
}

async fn credentials(
    env: &Env,
    config: &Config,
    login: &OutboundSecurity,
    renewable: &RenewableCredentials,
) -> Result<Option<Credentials>, StartError> {
    Ok(match &login.sasl {
        Some(OutboundCredentials::Password { mechanism, user, password }) => {
            Some(Credentials::Password { mechanism: *mechanism, user: user.clone(), password: password.clone() })
        }
        Some(OutboundCredentials::Token(settings)) => {
            let token = TokenRefresher::start(env, settings.clone().with_proxies(&config.proxies));
            // A bad OAuth configuration stops the startup, as in Kafka, except on a single node, which needs no token.
            if !config.cluster.is_alone(config.node_id) {
                token.get().await.map_err(failed)?;
            }
            Some(token.credentials())
        }
        Some(OutboundCredentials::Kerberos(settings)) => {
            let own = Login::new(env, settings.clone());
            if !config.cluster.is_alone(config.node_id) {
                own.check().await.map_err(|error| failed(error.to_string()))?;
            }
            renewable.kerberos_logins.lock().push(Arc::downgrade(&own));
            Some(Credentials::Kerberos(own))
        }
        None => None,
    })
}

fn outbound_env(
    env: &Env,
    login: &OutboundSecurity,
    sasl: Option<Credentials>,
    renewable: &RenewableCredentials,
) -> Result<Env, StartError> {
    let tls = match &login.tls {
        Some(settings) => Some(renewable.certificates.client(env, &login.listener, settings).map_err(failed)?),
        None => None,
    };
    Ok(SecuritySettings { tls, sasl }.secure(env))
}
