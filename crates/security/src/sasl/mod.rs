//! SASL authentication with Kafka's mechanisms. Each authentication is a state machine that processes one message at a
//! time. A [`CredentialProvider`] supplies the users, passwords and tokens.
mod client;
mod delegation_token;
mod oauthbearer;
mod plain;
pub mod scram;

use std::fmt;
use std::str::FromStr;

pub use client::SaslClient;
pub use delegation_token::token_hmac;
pub use scram::{ScramCredential, ScramHash};

use crate::Principal;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Mechanism {
    /// Kerberos needs I/O, so the crate `kerberos` has its exchanges. The state machines here refuse it.
    Gssapi,
    OAuthBearer,
    Plain,
    Scram(ScramHash),
}

impl Mechanism {
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Gssapi,
        Mechanism::OAuthBearer,
        Mechanism::Plain,
        Mechanism::Scram(ScramHash::Sha256),
        Mechanism::Scram(ScramHash::Sha512),
    ];

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Gssapi => "GSSAPI",
            Mechanism::OAuthBearer => "OAUTHBEARER",
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(ScramHash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(ScramHash::Sha512) => "SCRAM-SHA-512",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mechanism {
    type Err = ();

    /// Parses a SASL mechanism name, which must be in upper case, as in Kafka.
    fn from_str(name: &str) -> Result<Self, ()> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name).ok_or(())
    }
}

/// Gives a SASL server access to credentials, token validation and random bytes.
pub trait CredentialProvider {
    /// Whether the PLAIN mechanism accepts this user and password.
    fn check_password(&self, user: &str, password: &str) -> bool;
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;
    /// Looks up the owner and the SCRAM credential of a delegation token by its id.
    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential>;
    /// Validates a JSON web token. The error is for the server's log, and is not sent to the client.
    fn bearer_token(&self, token: &str) -> Result<Authenticated, String>;
    /// Fills `bytes` with cryptographically secure random data.
    fn random(&self, bytes: &mut [u8]);
    /// Returns the user name in a JSON web token, whether or not the token is valid.
    fn claimed_user(&self, token: &str) -> Option<String>;
    /// Returns the fake salt and iteration count with which an unknown SCRAM user or delegation token is challenged.
    fn decoy(&self, hash: ScramHash, user: &str, is_token_authenticated: bool) -> DecoyCredential;
}

/// The salt and iteration count of a fake SCRAM credential, which make an unknown user look like an existing one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DecoyCredential {
    pub salt: Vec<u8>,
    pub iterations: u32,
}

/// Details of a failed authentication for the server's log. They are never sent to the client.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AuthenticationAttempt {
    /// The user name or delegation token id that the client has sent. It is unverified input.
    pub user: Option<String>,
    /// Why the client's JSON web token was refused.
    pub token_error: Option<String>,
}

/// The owner, SCRAM credential and expiry of a delegation token.
#[derive(Clone, Debug)]
pub struct TokenCredential {
    pub owner: Principal,
    pub credential: ScramCredential,
    pub expires_ms: i64,
}

/// The result of a successful authentication.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Authenticated {
    pub principal: Principal,
    pub is_token_authenticated: bool,
    /// When the credential expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// The outcome of processing one SASL message from the client.
#[derive(Debug)]
pub enum SaslStep {
    /// The server sends this challenge, and the client must reply with another message.
    Challenge(Vec<u8>),
    Authenticated {
        response: Vec<u8>,
        authenticated: Authenticated,
    },
    /// Authentication has failed, with this error message for the client.
    Failed(String),
}

/// The server's state machine for one SASL authentication.
pub struct SaslServer {
    mechanism: Mechanism,
    state: ServerState,
    attempt: AuthenticationAttempt,
}

enum ServerState {
    First,
    Scram(Box<scram::ScramSession>),
    /// An OAUTHBEARER token was rejected, and the client has not acknowledged that yet.
    Refused,
    Over,
}

impl SaslServer {
    pub fn new(mechanism: Mechanism) -> Self {
        Self { mechanism, state: ServerState::First, attempt: AuthenticationAttempt::default() }
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    pub fn attempt(&self) -> &AuthenticationAttempt {
        &self.attempt
    }

    pub fn evaluate(&mut self, message: &[u8], provider: &dyn CredentialProvider) -> SaslStep {
        let state = std::mem::replace(&mut self.state, ServerState::Over);
        match (&state, self.mechanism) {
            (ServerState::First, Mechanism::Plain) => self.attempt.user = plain::user(message),
            (ServerState::First, Mechanism::Scram(_)) => self.attempt.user = scram::user(message),
            _ => {}
        }
        match (state, self.mechanism) {
            (ServerState::First, Mechanism::Plain) => match plain::check(message, provider) {
                Ok(authenticated) => SaslStep::Authenticated { response: Vec::new(), authenticated },
                Err(Some(text)) => SaslStep::Failed(text.to_owned()),
                Err(None) => self.invalid(),
            },
            (ServerState::First, Mechanism::Scram(hash)) => match scram::challenge(hash, message, provider) {
                Some((response, challenged)) => {
                    self.state = ServerState::Scram(Box::new(challenged));
                    SaslStep::Challenge(response)
                }
                None => self.invalid(),
            },
            (ServerState::Scram(challenged), _) => match challenged.finish(message) {
                Some((response, authenticated)) => SaslStep::Authenticated { response, authenticated },
                None => self.invalid(),
            },
            // After a rejection the client sends either this acknowledgement or another token.
            (ServerState::Refused, _) if message == oauthbearer::ERROR_ACKNOWLEDGEMENT => {
                SaslStep::Failed(oauthbearer::INVALID_TOKEN.to_owned())
            }
            (ServerState::First | ServerState::Refused, Mechanism::OAuthBearer) => {
                match oauthbearer::check(message, provider, &mut self.attempt) {
                    Ok(authenticated) => SaslStep::Authenticated { response: Vec::new(), authenticated },
                    Err(oauthbearer::OAuthBearerError::Token) => {
                        self.state = ServerState::Refused;
                        SaslStep::Challenge(oauthbearer::INVALID_TOKEN.into())
                    }
                    Err(oauthbearer::OAuthBearerError::Message) => self.invalid(),
                }
            }
            (ServerState::Over | ServerState::Refused, _) | (ServerState::First, Mechanism::Gssapi) => self.invalid(),
        }
    }

    /// Fails with Kafka's generic error message for invalid credentials.
    fn invalid(&self) -> SaslStep {
        let mechanism = self.mechanism;
        SaslStep::Failed(format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
        ))
    }
}

#[cfg(test)]
mod tests;
