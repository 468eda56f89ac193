//! The client side of SASL authentication, used between nodes and by the command-line tools. With SCRAM, the client
//! also verifies that the server knows the password.
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::tls::Secret;
use subtle::ConstantTimeEq;

use super::oauthbearer::ERROR_ACKNOWLEDGEMENT;
use super::scram::{ITERATIONS_MIN, attribute, escaped};
use super::{Mechanism, ScramHash};

/// The highest SCRAM iteration count that the client accepts from a server. More would take seconds to compute.
const ITERATIONS_MAX: u32 = 1_000_000;
const HEADER: &str = "n,,";

/// The client's state machine for one SASL authentication.
pub struct SaslClient {
    mechanism: Mechanism,
    user: String,
    /// The password or, with OAUTHBEARER, the token followed by its extensions.
    password: String,
    is_delegated: bool,
    state: ClientState,
}

enum ClientState {
    First,
    /// The SCRAM client-first message was sent. `bare` is that message without its GS2 header.
    ClientFirstSent {
        bare: String,
        nonce: String,
    },
    /// The SCRAM client proof was sent, and the server must respond with this signature.
    ProofSent {
        signature: Vec<u8>,
    },
    /// The client has acknowledged the server's rejection of its OAUTHBEARER token.
    ErrorAcknowledged,
    Over,
}

impl SaslClient {
    /// Creates a client that authenticates with a password, by PLAIN or SCRAM.
    pub fn new(mechanism: Mechanism, user: &str, password: &str) -> Self {
        Self {
            mechanism,
            user: user.to_owned(),
            password: password.to_owned(),
            is_delegated: false,
            state: ClientState::First,
        }
    }

    /// Creates a SCRAM client for a delegation token, with its id as the user and its HMAC as the password.
    pub fn with_delegation_token(mechanism: Mechanism, id: &str, hmac: &str) -> Self {
        Self { is_delegated: true, ..Self::new(mechanism, id, hmac) }
    }

    /// Creates an OAUTHBEARER client that sends the token together with these SASL extensions.
    pub fn with_token(token: &str, extensions: &[(String, Secret)]) -> Self {
        let more: String = extensions.iter().map(|(name, value)| format!("\u{1}{name}={}", value.reveal())).collect();
        Self::new(Mechanism::OAuthBearer, "", &format!("{token}{more}"))
    }

    /// Returns the client's first SASL message. `random` becomes the SCRAM nonce.
    pub fn begin(&mut self, random: [u8; 24]) -> Vec<u8> {
        let Self { user, password, .. } = self;
        let (message, state) = match self.mechanism {
            Mechanism::Gssapi => (String::new(), ClientState::Over),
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

    /// Processes the server's response, and returns the client's next message, or `None` if authentication is complete.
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
            // A non-empty OAUTHBEARER response is a rejection, which the client must acknowledge.
            (_, Mechanism::OAuthBearer) => {
                self.state = ClientState::ErrorAcknowledged;
                Ok(Some(ERROR_ACKNOWLEDGEMENT.to_vec()))
            }
            _ => Err(String::from_utf8_lossy(response).into_owned()),
        }
    }

    /// Returns the SCRAM client-final message, and the server signature that the client expects in response.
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
