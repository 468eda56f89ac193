//! The content of a keystore of any format: keys with their certificates, and trusted certificates.
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub enum Entry {
    Key {
        /// The private key, or `None` if no password was given to decrypt it.
        key: Option<PrivateKeyDer<'static>>,
        /// The key's certificate chain, leaf first.
        certificates: Vec<CertificateDer<'static>>,
    },
    Trusted(CertificateDer<'static>),
}

/// Why a keystore cannot be read.
#[derive(Debug, Eq, PartialEq)]
pub enum Error {
    Malformed,
    /// The keystore uses an unsupported encryption scheme, which has this object identifier.
    Unknown(String),
    WrongKeyPassword,
    WrongPassword,
}
