//! Logins by SASL, with the mechanisms of Kafka. Each login is a state machine that answers one message after the other. A
//! [`CredentialProvider`] knows the users, their passwords and tokens.
mod client;
mod oauthbearer;
mod plain;
pub mod scram;

use std::fmt;
use std::str::FromStr;

pub use client::SaslClient;
pub use scram::{ScramCredential, ScramHash};

use crate::Principal;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Mechanism {
    OAuthBearer,
    Plain,
    Scram(ScramHash),
}

impl Mechanism {
    pub const ALL: [Mechanism; 4] = [
        Mechanism::OAuthBearer,
        Mechanism::Plain,
        Mechanism::Scram(ScramHash::Sha256),
        Mechanism::Scram(ScramHash::Sha512),
    ];

    pub fn name(self) -> &'static str {
        match self {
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

    /// Names must be in upper case, as in Kafka.
    fn from_str(name: &str) -> Result<Self, ()> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name).ok_or(())
    }
}

/// Decides who is let in, and provides random bytes.
pub trait CredentialProvider {
    /// Whether PLAIN lets this user in.
    fn check_password(&self, user: &str, password: &str) -> bool;
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;
    /// The owner and the credential of a delegation token, by its id.
    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential>;
    /// Checks a JSON web token. The error is for the log of this side only.
    fn bearer_token(&self, token: &str) -> Result<Authenticated, String>;
    /// Fills `bytes` with ones that nobody can guess.
    fn random(&self, bytes: &mut [u8]);
    /// The user that a JSON web token names, whether the token is valid or not.
    fn claimed_user(&self, token: &str) -> Option<String>;
    /// The challenge for a SCRAM user, or the id of a delegation token, if there is no such credential.
    fn decoy(&self, hash: ScramHash, user: &str, is_token_authenticated: bool) -> DecoyCredential;
}

/// The public part of a made-up SCRAM credential, with which an unknown user looks like a known one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DecoyCredential {
    pub salt: Vec<u8>,
    pub iterations: u32,
}

/// What logs may say about an authentication that does not succeed. The client is told nothing of it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AuthenticationAttempt {
    /// The user that the client has named, or the id of its delegation token. It is the client's text, and unverified.
    pub user: Option<String>,
    /// Why the client's JSON web token was refused.
    pub token_error: Option<String>,
}

/// A delegation token as SCRAM knows it.
#[derive(Clone, Debug)]
pub struct TokenCredential {
    pub owner: Principal,
    pub credential: ScramCredential,
    pub expires_ms: i64,
}

/// Who has logged in.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Authenticated {
    pub principal: Principal,
    pub is_token_authenticated: bool,
    /// When the credential expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// The answer to a message of the client.
#[derive(Debug)]
pub enum SaslStep {
    /// The client must send another message.
    Challenge(Vec<u8>),
    Authenticated {
        response: Vec<u8>,
        authenticated: Authenticated,
    },
    /// The login has failed, with this text for the client.
    Failed(String),
}

/// One login, on the side of the server.
pub struct SaslServer {
    mechanism: Mechanism,
    state: ServerState,
    attempt: AuthenticationAttempt,
}

enum ServerState {
    First,
    Scram(Box<scram::ScramSession>),
    /// A token was refused, and the client has not confirmed that yet.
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
            // Instead of the confirmation, a client may also send another token.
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
            (ServerState::Over | ServerState::Refused, _) => self.invalid(),
        }
    }

    /// Kafka has the same text for all other errors in a login.
    fn invalid(&self) -> SaslStep {
        let mechanism = self.mechanism;
        SaslStep::Failed(format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
        ))
    }
}

#[cfg(test)]
mod tests;
