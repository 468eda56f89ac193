//! Wraps the network so that each outgoing connection does its TLS handshake and SASL authentication before the caller
//! gets it.
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use env::net::{ListenOptions, Listener};
use env::tls::Secret;
use env::{BoxFuture, Env, Net, TlsClient};
use kerberos::{InitiatorExchange, Login};
use protocol::sasl_authenticate_request::SaslAuthenticateRequest;
use protocol::sasl_handshake_request::SaslHandshakeRequest;
use protocol::{ErrorCode, Request, View, decode_response_header};
use security::sasl::{Mechanism, SaslClient};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The TLS and SASL settings of outgoing connections.
#[derive(Clone, Default)]
pub struct SecuritySettings {
    pub tls: Option<Arc<dyn TlsClient>>,
    pub sasl: Option<Credentials>,
}

/// The credentials for SASL authentication.
#[derive(Clone)]
pub enum Credentials {
    Password {
        mechanism: Mechanism,
        user: String,
        password: Secret,
    },
    /// A delegation token, which authenticates with SCRAM.
    DelegationToken {
        mechanism: Mechanism,
        id: String,
        hmac: Secret,
    },
    /// An OAuth token, which authenticates with SASL/OAUTHBEARER.
    Token {
        current: Arc<TokenSupplier>,
        /// The SASL extensions (KIP-342) that are sent with the token.
        extensions: Vec<(String, Secret)>,
    },
    /// A Kerberos login, which authenticates with SASL/GSSAPI.
    Kerberos(Arc<Login>),
}

/// A function that returns the current token for the broker on a host. Its error messages must not contain secrets.
pub type TokenSupplier = dyn Fn(&str) -> BoxFuture<Result<Secret, String>> + Send + Sync;

impl Credentials {
    fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password { mechanism, .. } | Self::DelegationToken { mechanism, .. } => *mechanism,
            Self::Token { .. } => Mechanism::OAuthBearer,
            Self::Kerberos(_) => Mechanism::Gssapi,
        }
    }

    /// Begins an authentication to the broker on `host`, and returns its first message.
    async fn exchange(&self, host: &str, random: [u8; 24]) -> io::Result<(Exchange, Vec<u8>)> {
        let mut client = match self {
            Self::Password { mechanism, user, password } => SaslClient::new(*mechanism, user, password.reveal()),
            Self::DelegationToken { mechanism, id, hmac } => {
                SaslClient::with_delegation_token(*mechanism, id, hmac.reveal())
            }
            Self::Token { current, extensions } => {
                let token = current(host).await.map_err(refused)?;
                SaslClient::with_token(token.reveal(), extensions)
            }
            Self::Kerberos(login) => {
                let (exchange, first) = Box::pin(InitiatorExchange::begin(login, host)).await.map_err(refused)?;
                return Ok((Exchange::Gssapi(exchange), first));
            }
        };
        let first = client.begin(random);
        Ok((Exchange::Other(client), first))
    }
}

enum Exchange {
    Gssapi(InitiatorExchange),
    Other(SaslClient),
}

impl Exchange {
    async fn next(&mut self, response: &[u8]) -> io::Result<Option<Vec<u8>>> {
        match self {
            Self::Gssapi(exchange) => Box::pin(exchange.next(response)).await.map_err(refused),
            Self::Other(client) => client.next(response).map_err(refused),
        }
    }
}

impl SecuritySettings {
    /// Returns a copy of `env` whose outgoing connections use these TLS and SASL settings.
    pub fn secure(self, env: &Env) -> Env {
        if self.tls.is_none() && self.sasl.is_none() {
            return env.clone();
        }
        let net = SecuredNet { env: env.clone(), login: self };
        Env { net: Arc::new(net), ..env.clone() }
    }
}

struct SecuredNet {
    env: Env,
    login: SecuritySettings,
}

/// The size limit of a response during SASL authentication.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
/// Kafka supports SaslAuthenticate version 1 since release 2.2.
const AUTHENTICATE_VERSION: i16 = 1;
const HANDSHAKE_VERSION: i16 = 1;

impl Net for SecuredNet {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.env.net.listen(address, wanted)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<env::Connection>> {
        self.connect_to_host(&address.ip().to_string(), address)
    }

    fn connect_to_host(&self, host: &str, address: SocketAddr) -> BoxFuture<io::Result<env::Connection>> {
        let connecting = self.env.net.connect_to_host(host, address);
        let (host, login) = (host.to_owned(), self.login.clone());
        let (clock, mut random) = (self.env.clock.clone(), [0; 25]);
        self.env.rng.fill(&mut random);
        Box::pin(async move {
            let mut connection = connecting.await?;
            if let Some(tls) = &login.tls {
                connection = tls.connect(connection, &host).await?;
            }
            if let Some(credentials) = &login.sasl {
                let [jitter, random @ ..] = random;
                let (exchange, first) = credentials.exchange(&host, random).await?;
                let lasts = authenticate(&mut connection, exchange, credentials.mechanism(), first).await?;
                // Like Kafka's clients, re-authenticate at a random point between 85 and 95 % of the session lifetime,
                // to spread the load.
                let part = 85 + u32::from(jitter) * 10 / 255;
                connection.renew_at = lasts.map(|lasts| clock.now() + lasts * part / 100);
            }
            Ok(connection)
        })
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        self.env.net.resolve(host, port)
    }
}

/// Runs the SASL handshake and authentication. Returns the session lifetime, if the broker limits it.
async fn authenticate(
    connection: &mut env::Connection,
    mut exchange: Exchange,
    mechanism: Mechanism,
    first: Vec<u8>,
) -> io::Result<Option<Duration>> {
    let handshake = SaslHandshakeRequest { mechanism: mechanism.name().to_owned(), ..Default::default() };
    let response = call_during_setup(connection, &handshake, HANDSHAKE_VERSION).await?;
    if response.error_code != 0 {
        let served = response.mechanisms.join(", ");
        return Err(refused(format!("the server has not enabled the mechanism {mechanism}, only {served}")));
    }
    let mut message = Some(first);
    let mut lasts_ms = 0;
    while let Some(bytes) = message {
        let request = SaslAuthenticateRequest { auth_bytes: bytes.into(), ..Default::default() };
        let response = call_during_setup(connection, &request, AUTHENTICATE_VERSION).await?;
        if response.error_code != 0 {
            if let Exchange::Gssapi(exchange) = &exchange {
                exchange.refused();
            }
            let error = ErrorCode::from_code(response.error_code).map_or_else(String::new, |error| error.to_string());
            return Err(refused(response.error_message.unwrap_or(error)));
        }
        message = exchange.next(&response.auth_bytes).await?;
        lasts_ms = response.session_lifetime_ms;
    }
    Ok(u64::try_from(lasts_ms).ok().filter(|lasts_ms| *lasts_ms > 0).map(Duration::from_millis))
}

fn refused(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("SASL authentication failed: {why}"))
}

/// Sends a request and waits for its response. No other request may be in flight on the connection.
pub async fn call_during_setup<R: Request>(
    connection: &mut env::Connection,
    request: &R,
    version: i16,
) -> io::Result<R::Response> {
    let invalid = |error: &dyn std::fmt::Display| io::Error::new(io::ErrorKind::InvalidData, error.to_string());
    let frame = protocol::encode_request(request, version, 0, Some("ottla")).map_err(|error| invalid(&error))?;
    connection.sender.write_all(&frame).await?;
    connection.sender.flush().await?;
    let length = connection.receiver.read_u32().await? as usize;
    if length > RESPONSE_BYTES_MAX {
        return Err(invalid(&"the server does not speak Kafka's protocol, or expects TLS"));
    }
    let mut response = vec![0; length];
    connection.receiver.read_exact(&mut response).await?;
    let (_, body) = decode_response_header(R::KEY, version, &response).map_err(|error| invalid(&error))?;
    let view = <R::Response as protocol::Message>::View::decode(version, body).map_err(|error| invalid(&error))?;
    Ok(protocol::View::to_message(&view))
}
