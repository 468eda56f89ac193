//! SASL/SCRAM (RFC 5802, RFC 7677), following Kafka's `ScramSaslServer`: a client proves that it knows its password
//! without sending it. Delegation tokens also authenticate by SCRAM, with the token id as the user name.
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::digest::KeyInit;
use hmac::{Hmac, Mac};
use sha2::{Digest, Sha256, Sha512};
use subtle::ConstantTimeEq;

use super::{Authenticated, CredentialProvider, DecoyCredential};
use crate::Principal;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ScramHash {
    Sha256,
    Sha512,
}

/// The data that a server stores to verify a SCRAM password. It reveals neither the password nor a client proof.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

/// The lowest iteration count that Kafka allows (`ScramMechanism.minIterations`).
pub const ITERATIONS_MIN: u32 = 4096;
/// The size of the server's random part of a nonce.
const NONCE_BYTES: usize = 24;
/// The prefix of a client-first message without channel binding, which is the only kind that Kafka accepts.
const NO_BINDING: &str = "n,";
const TOKEN_EXTENSION: &str = "tokenauth=true";

impl ScramHash {
    pub fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        match self {
            ScramHash::Sha256 => mac::<Hmac<Sha256>>(key, text),
            ScramHash::Sha512 => mac::<Hmac<Sha512>>(key, text),
        }
    }

    /// The output size of the hash function, in bytes.
    fn bytes(self) -> usize {
        match self {
            ScramHash::Sha256 => 32,
            ScramHash::Sha512 => 64,
        }
    }

    fn hash(self, text: &[u8]) -> Vec<u8> {
        match self {
            ScramHash::Sha256 => Sha256::digest(text).to_vec(),
            ScramHash::Sha512 => Sha512::digest(text).to_vec(),
        }
    }

    /// Computes SCRAM's SaltedPassword by PBKDF2, which is deliberately slow.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
        match self {
            ScramHash::Sha256 => pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password, salt, iterations).to_vec(),
            ScramHash::Sha512 => pbkdf2::pbkdf2_hmac_array::<Sha512, 64>(password, salt, iterations).to_vec(),
        }
    }

    /// Derives StoredKey and ServerKey, which a server keeps instead of the password (RFC 5802, section 3).
    pub fn stored_and_server_key(self, salted: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (self.hash(&self.hmac(salted, b"Client Key")), self.hmac(salted, b"Server Key"))
    }

    /// Computes SCRAM's ClientProof and ServerSignature, by which each side proves that it knows the password.
    pub(super) fn proof(self, salted: &[u8], exchanged: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let client_key = self.hmac(salted, b"Client Key");
        let signature = self.hmac(&self.hash(&client_key), exchanged);
        let proof = client_key.iter().zip(&signature).map(|(key, signature)| key ^ signature).collect();
        (proof, self.hmac(&self.hmac(salted, b"Server Key"), exchanged))
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], text: &[u8]) -> Vec<u8> {
    let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text);
    mac.finalize().into_bytes().to_vec()
}

impl ScramCredential {
    pub fn of_password(hash: ScramHash, password: &str, salt: Vec<u8>, iterations: u32) -> Self {
        let salted = hash.salted(password.as_bytes(), &salt, iterations);
        Self::of_salted_password(hash, &salted, salt, iterations)
    }

    pub fn of_salted_password(hash: ScramHash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Self {
        let (stored_key, server_key) = hash.stored_and_server_key(salted);
        Self { salt, stored_key, server_key, iterations }
    }
}

/// The server's state between sending its SCRAM challenge and verifying the client-final message.
pub(super) struct ScramSession {
    hash: ScramHash,
    /// The result of a valid proof. It is `None` for an unknown user, who fails just like a wrong password.
    authenticated: Option<Authenticated>,
    credential: ScramCredential,
    nonce: String,
    /// The base64-encoded GS2 header of the client-first message, which the client-final message must repeat.
    binding: String,
    /// The start of SCRAM's AuthMessage: the bare client-first message, a comma, and the server-first message.
    exchanged: String,
}

/// A parsed SCRAM client-first message. Its attributes must be in the order that RFC 5802 prescribes.
struct ClientFirstMessage<'m> {
    /// The GS2 header, which precedes the user name.
    header: &'m str,
    bare: &'m str,
    user: String,
    nonce: &'m str,
    is_token_authenticated: bool,
}

impl<'m> ClientFirstMessage<'m> {
    fn parse(message: &'m [u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let authorized = text.strip_prefix(NO_BINDING)?;
        let (authorized, bare) = authorized.split_once(',')?;
        let mut attributes = bare.split(',');
        let user = unescaped(attributes.next()?.strip_prefix("n=")?)?;
        let nonce = attributes.next()?.strip_prefix("r=").filter(|nonce| is_nonce(nonce))?;
        let is_other = |name: &str| !authorized.is_empty() && authorized.strip_prefix("a=") != Some(name);
        if user.is_empty() || is_other(attribute(bare, "n=")?) {
            return None;
        }
        let is_token_authenticated = attributes.any(|extension| extension.eq_ignore_ascii_case(TOKEN_EXTENSION));
        Some(Self { header: &text[..text.len() - bare.len()], bare, user, nonce, is_token_authenticated })
    }
}

pub(super) fn challenge(
    hash: ScramHash,
    message: &[u8],
    provider: &dyn CredentialProvider,
) -> Option<(Vec<u8>, ScramSession)> {
    let ClientFirstMessage { header, bare, user, nonce, is_token_authenticated } = ClientFirstMessage::parse(message)?;
    // The decoy is computed for existing users too, so that response times do not reveal which users exist.
    let DecoyCredential { salt, iterations } = provider.decoy(hash, &user, is_token_authenticated);
    let found = match is_token_authenticated {
        true => provider.delegation_token(hash, &user).map(|token| {
            let expires_ms = Some(token.expires_ms);
            (Authenticated { principal: token.owner, is_token_authenticated, expires_ms }, token.credential)
        }),
        false => provider.scram(hash, &user).map(|credential| {
            (
                Authenticated { principal: Principal::user(user.as_str()), is_token_authenticated, expires_ms: None },
                credential,
            )
        }),
    };
    let (authenticated, credential) = match found.filter(|(_, credential)| credential.iterations >= ITERATIONS_MIN) {
        Some((authenticated, credential)) => (Some(authenticated), credential),
        None => {
            let key = vec![0; hash.bytes()];
            let (stored_key, server_key) = (key.clone(), key);
            (None, ScramCredential { salt, stored_key, server_key, iterations })
        }
    };
    let mut own = [0; NONCE_BYTES];
    provider.random(&mut own);
    let nonce = format!("{nonce}{}", BASE64.encode(own));
    let response = format!("r={nonce},s={},i={}", BASE64.encode(&credential.salt), credential.iterations);
    let (binding, exchanged) = (BASE64.encode(header), format!("{bare},{response}"));
    Some((response.into_bytes(), ScramSession { hash, authenticated, credential, nonce, binding, exchanged }))
}

/// Returns the user name in a SCRAM client-first message.
pub(super) fn user(message: &[u8]) -> Option<String> {
    ClientFirstMessage::parse(message).map(|first| first.user)
}

impl ScramSession {
    pub(super) fn finish(self, message: &[u8]) -> Option<(Vec<u8>, Authenticated)> {
        let Self { hash, authenticated, credential, nonce, binding, exchanged } = self;
        let text = std::str::from_utf8(message).ok()?;
        let (without_proof, proof) = text.rsplit_once(",p=")?;
        let proof = BASE64.decode(proof).ok()?;
        // librdkafka before 2.6.1 sends its own nonce a second time, in front of the combined nonce. This is safe to
        // accept, since the proof still covers the server's nonce.
        let repeats_nonce = |sent: &str| sent.strip_suffix(&nonce).is_some_and(|front| nonce.starts_with(front));
        let is_answer = attribute(without_proof, "c=") == Some(&*binding)
            && attribute(without_proof, "r=").is_some_and(repeats_nonce);
        let exchanged = format!("{exchanged},{without_proof}");
        let signature = hash.hmac(&credential.stored_key, exchanged.as_bytes());
        if !is_answer || proof.len() != signature.len() {
            return None;
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        let is_right: bool = hash.hash(&client_key).ct_eq(&credential.stored_key).into();
        let authenticated = authenticated.filter(|_| is_right)?;
        let signature = hash.hmac(&credential.server_key, exchanged.as_bytes());
        Some((format!("v={}", BASE64.encode(signature)).into_bytes(), authenticated))
    }
}

/// Returns the value of the attribute with the given prefix, such as `r=`, in a SCRAM message.
pub(super) fn attribute<'m>(message: &'m str, name: &str) -> Option<&'m str> {
    message.split(',').find_map(|attribute| attribute.strip_prefix(name))
}

fn is_nonce(nonce: &str) -> bool {
    !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic())
}

fn unescaped(name: &str) -> Option<String> {
    let rest = name.replace("=2C", "").replace("=3D", "");
    (!rest.contains('=')).then(|| name.replace("=2C", ",").replace("=3D", "="))
}

pub(super) fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}
