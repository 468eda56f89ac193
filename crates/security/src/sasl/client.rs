//! The side that logs in: a node at another node, or a command at a cluster. If the mechanism allows it, this side checks that
//! the server knows the password too.
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::tls::Secret;
use subtle::ConstantTimeEq;

use super::oauthbearer::ERROR_ACKNOWLEDGEMENT;
use super::scram::{ITERATIONS_MIN, attribute, escaped};
use super::{Mechanism, ScramHash};

/// Most iterations that a server may ask for. More would take seconds, and no honest server needs them.
const ITERATIONS_MAX: u32 = 1_000_000;
const HEADER: &str = "n,,";

/// One login.
pub struct SaslClient {
    mechanism: Mechanism,
    user: String,
    /// With OAUTHBEARER: the token, and the pairs behind it.
    password: String,
    is_delegated: bool,
    state: ClientState,
}

enum ClientState {
    First,
    /// The first message of SCRAM was sent. `bare` is that message without its header.
    ClientFirstSent {
        bare: String,
        nonce: String,
    },
    /// The proof was sent, and the server must answer with this signature.
    ProofSent {
        signature: Vec<u8>,
    },
    /// The client has confirmed that its token was refused.
    ErrorAcknowledged,
    Over,
}

impl SaslClient {
    /// A login by PLAIN or SCRAM.
    pub fn new(mechanism: Mechanism, user: &str, password: &str) -> Self {
        Self {
            mechanism,
            user: user.to_owned(),
            password: password.to_owned(),
            is_delegated: false,
            state: ClientState::First,
        }
    }

    /// A login by SCRAM with a delegation token: its id, and its HMAC in the place of a password.
    pub fn with_delegation_token(mechanism: Mechanism, id: &str, hmac: &str) -> Self {
        Self { is_delegated: true, ..Self::new(mechanism, id, hmac) }
    }

    /// A login by OAUTHBEARER. `extensions` are pairs that the server gets with the token.
    pub fn with_token(token: &str, extensions: &[(String, Secret)]) -> Self {
        let more: String = extensions.iter().map(|(name, value)| format!("\u{1}{name}={}", value.reveal())).collect();
        Self::new(Mechanism::OAuthBearer, "", &format!("{token}{more}"))
    }

    /// The first message. `random` is for the nonce.
    pub fn begin(&mut self, random: [u8; 24]) -> Vec<u8> {
        let Self { user, password, .. } = self;
        let (message, state) = match self.mechanism {
            Mechanism::Plain => (format!("\0{user}\0{password}"), ClientState::Over),
            Mechanism::OAuthBearer => (format!("{HEADER}\u{1}auth=Bearer {password}\u{1}\u{1}"), ClientState::Over),
            Mechanism::Scram(_) => {
                let nonce = BASE64.encode(random);
                let extension = if self.is_delegated { ",tokenauth=true" } else { "" };
                let bare = format!("n={},r={nonce}{extension}", escaped(user));
                (format!("{HEADER}{bare}"), ClientState::ClientFirstSent { bare, nonce })
            }
        };
        self.state = state;
        message.into_bytes()
    }

    /// The next message, or `None` if the login is complete. An error is a sentence about the server.
    pub fn next(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match (std::mem::replace(&mut self.state, ClientState::Over), self.mechanism) {
            (ClientState::ClientFirstSent { bare, nonce }, Mechanism::Scram(hash)) => {
                let (message, signature) =
                    self.prove(hash, &bare, &nonce, response).ok_or("the server's SCRAM challenge is invalid")?;
                self.state = ClientState::ProofSent { signature };
                Ok(Some(message))
            }
            (ClientState::ProofSent { signature }, _) => {
                let own = std::str::from_utf8(response).ok().and_then(|response| attribute(response, "v="));
                let own = own.and_then(|own| BASE64.decode(own).ok()).unwrap_or_default();
                match own.ct_eq(&signature).into() {
                    true => Ok(None),
                    false => Err("the server does not know the password itself".to_owned()),
                }
            }
            (ClientState::ErrorAcknowledged, _) => {
                Err("the server refused the token, and then did not fail the authentication".to_owned())
            }
            _ if response.is_empty() => Ok(None),
            // The server says why in its next answer.
            (_, Mechanism::OAuthBearer) => {
                self.state = ClientState::ErrorAcknowledged;
                Ok(Some(ERROR_ACKNOWLEDGEMENT.to_vec()))
            }
            _ => Err(String::from_utf8_lossy(response).into_owned()),
        }
    }

    /// The last message, and the signature with which the server must answer it.
    fn prove(&self, hash: ScramHash, bare: &str, nonce: &str, response: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let response = std::str::from_utf8(response).ok()?;
        let combined =
            attribute(response, "r=").filter(|combined| combined.len() > nonce.len() && combined.starts_with(nonce))?;
        let salt = BASE64.decode(attribute(response, "s=")?).ok()?;
        let iterations: u32 = attribute(response, "i=")?.parse().ok()?;
        if !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return None;
        }
        let salted = hash.salted(self.password.as_bytes(), &salt, iterations);
        let without_proof = format!("c={},r={combined}", BASE64.encode(HEADER));
        let exchanged = format!("{bare},{response},{without_proof}");
        let (proof, signature) = hash.proof(&salted, exchanged.as_bytes());
        Some((format!("{without_proof},p={}", BASE64.encode(proof)).into_bytes(), signature))
    }
}
