//! Encrypted connections as a part of the world. A node says in Kafka's terms which certificate it shows and whom it trusts,
//! and gets connections like all others. Knows no format of keys and no cryptography: the binary brings an implementation,
//! and a simulated world has none.
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::{BoxFuture, Connection};

pub trait Tls: Send + Sync {
    /// Prepares the side that accepts. All files are read now. An error is a sentence that names the file.
    fn server(&self, settings: &TlsSettings) -> Result<Arc<dyn TlsServer>, String>;
    /// Prepares the side that connects.
    fn client(&self, settings: &TlsSettings) -> Result<Arc<dyn TlsClient>, String>;
    /// Makes a new authority, and certificates that it signs.
    fn issue(&self, ca: &str, wanted: &[CertificateRequest]) -> Result<IssuedCertificates, String>;
    /// Whether this key has made the signature of the message, by an algorithm of RFC 7518 such as `RS256`.
    fn is_signed(&self, algorithm: &str, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool;
    /// Signs by `RS256` or `ES256`. The key is PEM text. An error says what is wrong with the key: `has ...`.
    fn sign(
        &self,
        algorithm: &str,
        key: &Secret,
        key_password: Option<&Secret>,
        message: &[u8],
    ) -> Result<Vec<u8>, String>;
}

pub trait TlsServer: TlsStores {
    /// Shakes hands. The caller must limit the time.
    fn accept(&self, connection: Connection) -> BoxFuture<io::Result<Accepted>>;
}

pub trait TlsClient: TlsStores {
    /// Shakes hands with a host that was reached by this name.
    fn connect(&self, connection: Connection, host: &str) -> BoxFuture<io::Result<Connection>>;
}

/// The keystore and the truststore with which a server or a client makes new connections.
pub trait TlsStores: Send + Sync {
    /// Reads the stores again, and checks that they may replace those in force. Nothing changes until the result is called.
    fn prepare_reload(&self, settings: &TlsSettings, trigger: ReloadTrigger) -> Result<Reload<'_>, String>;
    /// The certificates in force, one for each store and subject. The CAs of the operating system are not among them.
    fn lifetimes(&self) -> Vec<CertificateLifetime>;
}

/// Puts stores in force that were read and checked.
pub type Reload<'s> = Box<dyn FnOnce() + 's>;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReloadTrigger {
    /// An operator has altered the broker's configs, and gets the result of the checks.
    AlterConfigs,
    /// A file has changed. Nobody may be watching, so the checks are stricter.
    FileChange,
}

/// When a certificate is valid, in milliseconds since 1970.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateLifetime {
    /// `keystore` or `truststore`
    pub store: &'static str,
    /// The subject as Java writes it (RFC 2253).
    pub subject: String,
    pub begins_ms: i64,
    pub expires_ms: i64,
}

/// A connection after its handshake.
pub struct Accepted {
    pub connection: Connection,
    /// The subject of the client's certificate as Java writes it (RFC 2253); `None` if it has shown none.
    pub subject: Option<String>,
}

/// What one side of a connection shows, and whom it trusts: Kafka's `ssl.*`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TlsSettings {
    /// The own key and certificates. A client may have none.
    pub keystore: Option<Store>,
    /// `None`: the authorities that the system trusts.
    pub truststore: Option<Store>,
    /// `TLSv1.2`, `TLSv1.3`
    pub protocols: Vec<String>,
    /// Java's names of the cipher suites. Empty means the usual ones.
    pub cipher_suites: Vec<String>,
    /// Only for the side that accepts.
    pub client_auth: ClientAuth,
    /// Only for the side that connects: the certificate must name the host.
    pub checks_host: bool,
    /// Only for the side that accepts: nodes of one cluster connect with the same stores, so the truststore must trust the
    /// own certificate.
    pub is_between_nodes: bool,
    pub allowed_changes: AllowedChanges,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum ClientAuth {
    #[default]
    None,
    Requested,
    Required,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Store {
    pub kind: StoreKind,
    pub source: StoreSource,
    pub password: Option<Secret>,
    /// `ssl.key.password`; without it the password of the store opens the key.
    pub key_password: Option<Secret>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StoreKind {
    Jks,
    Pem,
    Pkcs12,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StoreSource {
    File(PathBuf),
    /// PEM text from the configuration itself. A truststore has certificates only.
    Text {
        key: Option<Secret>,
        certificates: String,
    },
}

/// A certificate that is to be made. It is good for both sides of a connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateRequest {
    pub common_name: String,
    /// Names and addresses by which others reach the owner of the certificate.
    pub hosts: Vec<String>,
}

/// A new authority with its certificates, all as PEM.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IssuedCertificates {
    pub ca: String,
    pub ca_key: Secret,
    /// The certificates, each with its key, in the order in which they were wanted.
    pub certificates: Vec<Secret>,
}

/// How a new certificate may differ from the old one: `ssl.allow.dn.changes`, `ssl.allow.san.changes`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct AllowedChanges {
    pub subject: bool,
    pub alternative_names: bool,
}

/// A key that checks signatures, as a JSON web key has it: all numbers big-endian.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// A curve such as `P-256`, and a point on it.
    Ec {
        curve: String,
        x: Vec<u8>,
        y: Vec<u8>,
    },
    /// A key for `EdDSA`, in the encoding of RFC 8032.
    Ed25519(Vec<u8>),
}

/// Text that is never shown.
#[derive(Clone, Eq, PartialEq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text itself, for code that must use it.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
