//! The hashes and signatures with which the library authenticates requests.
use std::fmt;
use std::sync::Arc;

use env::Tls;
use env::tls::Secret;
use hmac::{Hmac, KeyInit, Mac};
use object_store::client::{CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm};
use object_store::{Error, Result};
use sha2::{Digest, Sha256};

pub struct Crypto(pub Option<Arc<dyn Tls>>);

impl fmt::Debug for Crypto {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Crypto")
    }
}

impl CryptoProvider for Crypto {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        require(algorithm == DigestAlgorithm::Sha256)?;
        Ok(Box::new(Hashing { state: Sha256::new(), hash: [0; 32] }))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        require(algorithm == DigestAlgorithm::Sha256)?;
        let state = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC takes a key of any length");
        Ok(Box::new(Hashing { state, hash: [0; 32] }))
    }

    fn sign(&self, algorithm: SigningAlgorithm, pem: &[u8]) -> Result<Box<dyn Signer>> {
        require(algorithm == SigningAlgorithm::RS256)?;
        let tls = self.0.clone().ok_or_else(|| error("This program was built without TLS".to_owned()))?;
        let signer = RsaSigner { tls, key: Secret::new(String::from_utf8_lossy(pem)) };
        // A key that cannot sign is an error in the configuration, and not in the first request.
        signer.sign(b"")?;
        Ok(Box::new(signer))
    }
}

struct Hashing<S> {
    state: S,
    hash: [u8; 32],
}

impl DigestContext for Hashing<Sha256> {
    fn update(&mut self, data: &[u8]) {
        self.state.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.hash = self.state.finalize_reset().into();
        Ok(&self.hash)
    }
}

impl HmacContext for Hashing<Hmac<Sha256>> {
    fn update(&mut self, data: &[u8]) {
        self.state.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        self.hash = self.state.clone().finalize().into_bytes().into();
        Ok(&self.hash)
    }
}

struct RsaSigner {
    tls: Arc<dyn Tls>,
    key: Secret,
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>> {
        let signature = self.tls.sign("RS256", &self.key, None, message);
        signature.map_err(|why| error(format!("The private key of the service account {why}")))
    }
}

fn require(is_supported: bool) -> Result<()> {
    if is_supported { Ok(()) } else { Err(error("The algorithm is not supported".to_owned())) }
}

fn error(text: String) -> Error {
    Error::Generic { store: "signature", source: text.into() }
}
