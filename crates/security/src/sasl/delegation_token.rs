//! The password of a delegation token. The controller issues it, and brokers check it in a SCRAM exchange.
use env::tls::Secret;

use super::scram::ScramHash;

/// The HMAC of a token, which is the password for authenticating as the token's owner.
pub fn token_hmac(key: &Secret, id: &str) -> Vec<u8> {
    ScramHash::Sha512.hmac(key.reveal().as_bytes(), id.as_bytes())
}
