//! Logins by SASL, with the mechanisms of Kafka. Each login is a state machine that answers one message after the other. A
//! [`Judge`] knows the users, their passwords and tokens.
mod client;
mod oauthbearer;
mod plain;
pub mod scram;

use std::fmt;
use std::str::FromStr;

pub use client::ClientExchange;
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
pub trait Judge {
    /// Whether PLAIN lets this user in.
    fn is_password(&self, user: &str, password: &str) -> bool;
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;
    /// The owner and the credential of a delegation token, by its id.
    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential>;
    /// Checks a JSON web token. The error is for the log of this side only.
    fn bearer_token(&self, token: &str) -> Result<Proven, String>;
    /// Fills `bytes` with ones that nobody can guess.
    fn random(&self, bytes: &mut [u8]);
    /// The user that a JSON web token names, whether the token is valid or not.
    fn claimed_user(&self, token: &str) -> Option<String>;
    /// The challenge for a SCRAM user, or the id of a delegation token, if there is no such credential.
    fn decoy(&self, hash: ScramHash, user: &str, is_by_token: bool) -> Decoy;
}

/// The public part of a made-up SCRAM credential, with which an unknown user looks like a known one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Decoy {
    pub salt: Vec<u8>,
    pub iterations: u32,
}

/// What logs may say about an authentication that does not succeed. The client is told nothing of it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Attempt {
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
pub struct Proven {
    pub principal: Principal,
    pub is_by_token: bool,
    /// When the credential expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// The answer to a message of the client.
#[derive(Debug)]
pub enum Step {
    /// The client must send another message.
    Challenge(Vec<u8>),
    Proven {
        answer: Vec<u8>,
        proven: Proven,
    },
    /// The login has failed, with this text for the client.
    Failed(String),
}

/// One login, on the side of the server.
pub struct Exchange {
    mechanism: Mechanism,
    state: State,
    attempt: Attempt,
}

enum State {
    First,
    Scram(Box<scram::Challenged>),
    /// A token was refused, and the client has not confirmed that yet.
    Refused,
    Over,
}

impl Exchange {
    pub fn new(mechanism: Mechanism) -> Self {
        Self { mechanism, state: State::First, attempt: Attempt::default() }
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    pub fn attempt(&self) -> &Attempt {
        &self.attempt
    }

    pub fn answer(&mut self, message: &[u8], judge: &dyn Judge) -> Step {
        let state = std::mem::replace(&mut self.state, State::Over);
        match (&state, self.mechanism) {
            (State::First, Mechanism::Plain) => self.attempt.user = plain::user(message),
            (State::First, Mechanism::Scram(_)) => self.attempt.user = scram::user(message),
            _ => {}
        }
        match (state, self.mechanism) {
            (State::First, Mechanism::Plain) => match plain::check(message, judge) {
                Ok(proven) => Step::Proven { answer: Vec::new(), proven },
                Err(Some(text)) => Step::Failed(text.to_owned()),
                Err(None) => self.invalid(),
            },
            (State::First, Mechanism::Scram(hash)) => match scram::challenge(hash, message, judge) {
                Some((answer, challenged)) => {
                    self.state = State::Scram(Box::new(challenged));
                    Step::Challenge(answer)
                }
                None => self.invalid(),
            },
            (State::Scram(challenged), _) => match challenged.finish(message) {
                Some((answer, proven)) => Step::Proven { answer, proven },
                None => self.invalid(),
            },
            // Instead of the confirmation, a client may also send another token.
            (State::Refused, _) if message == oauthbearer::NOTED => Step::Failed(oauthbearer::INVALID_TOKEN.to_owned()),
            (State::First | State::Refused, Mechanism::OAuthBearer) => {
                match oauthbearer::check(message, judge, &mut self.attempt) {
                    Ok(proven) => Step::Proven { answer: Vec::new(), proven },
                    Err(oauthbearer::Refused::Token) => {
                        self.state = State::Refused;
                        Step::Challenge(oauthbearer::INVALID_TOKEN.into())
                    }
                    Err(oauthbearer::Refused::Message) => self.invalid(),
                }
            }
            (State::Over | State::Refused, _) => self.invalid(),
        }
    }

    /// Kafka has the same text for all other errors in a login.
    fn invalid(&self) -> Step {
        let mechanism = self.mechanism;
        Step::Failed(format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
        ))
    }
}

#[cfg(test)]
mod tests;
