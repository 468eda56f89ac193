//! The TLS interface. It is configured with Kafka's keystores and truststores, and wraps a plain `Connection` in an
//! encrypted one. The crate `tls` implements it; the simulator has no TLS.
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::{BoxFuture, Connection};

pub trait Tls: Send + Sync {
    /// Creates a TLS server, and reads its keystore and truststore. The error message names the faulty file.
    fn server(&self, settings: &TlsSettings) -> Result<Arc<dyn TlsServer>, String>;
    /// Creates a TLS client.
    fn client(&self, settings: &TlsSettings) -> Result<Arc<dyn TlsClient>, String>;
    /// Generates a new CA with the name `ca`, and the requested certificates signed by it.
    fn issue(&self, ca: &str, wanted: &[CertificateRequest]) -> Result<IssuedCertificates, String>;
    /// Verifies the signature of a message, with an algorithm of RFC 7518 such as `RS256`.
    fn is_signed(&self, algorithm: &str, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool;
    /// Signs a message with `RS256` or `ES256`. The key is PEM text. An error message starts with "has", so that the
    /// caller can put the key's name before it.
    fn sign(
        &self,
        algorithm: &str,
        key: &Secret,
        key_password: Option<&Secret>,
        message: &[u8],
    ) -> Result<Vec<u8>, String>;
}

pub trait TlsServer: TlsStores {
    /// Performs the server side of the TLS handshake. The caller must apply a timeout.
    fn accept(&self, connection: Connection) -> BoxFuture<io::Result<Accepted>>;
}

pub trait TlsClient: TlsStores {
    /// Performs the client side of the TLS handshake. `host` is the name that the server's certificate must match.
    fn connect(&self, connection: Connection, host: &str) -> BoxFuture<io::Result<Connection>>;
}

/// The keystore and the truststore with which a server or a client makes new connections.
pub trait TlsStores: Send + Sync {
    /// Reads and validates the keystore and truststore again. They take effect when the returned closure is called.
    fn prepare_reload(&self, settings: &TlsSettings, trigger: ReloadTrigger) -> Result<Reload<'_>, String>;
    /// The validity of the certificates in use, one per store and subject, excluding the operating system's CAs.
    fn lifetimes(&self) -> Vec<CertificateLifetime>;
}

/// A closure that activates a reloaded and validated keystore and truststore.
pub type Reload<'s> = Box<dyn FnOnce() + 's>;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReloadTrigger {
    /// An administrator has altered the broker's configs, and gets the result of the validation in the response.
    AlterConfigs,
    /// A keystore or truststore file has changed. Nobody gets a response, so the new stores are validated more
    /// strictly.
    FileChange,
}

/// The validity period of a certificate, in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateLifetime {
    /// The store that holds the certificate: `keystore` or `truststore`.
    pub store: &'static str,
    /// The certificate's subject, formatted as in Java (RFC 2253).
    pub subject: String,
    pub begins_ms: i64,
    pub expires_ms: i64,
}

/// An accepted connection whose TLS handshake is complete.
pub struct Accepted {
    pub connection: Connection,
    /// The subject of the client's certificate, formatted as in Java (RFC 2253). `None` without a client certificate.
    pub subject: Option<String>,
}

/// The payload of an `io::Error` with which TLS ends a connection, for callers that act on the cause.
#[derive(Debug)]
pub struct TlsFailure {
    pub cause: TlsFailureCause,
    /// The cause in words, with its remedy.
    pub message: String,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TlsFailureCause {
    Other,
    OwnCertificateMissing,
    OwnCertificateRefused,
    /// The peer's certificate has expired, or is not valid yet.
    PeerCertificateExpired,
    PeerCertificateUntrusted,
    WrongHostName,
}

impl fmt::Display for TlsFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for TlsFailure {}

/// The TLS settings of a server or a client: Kafka's `ssl.*` configs.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TlsSettings {
    /// This side's private key and certificate chain. A client does not need them.
    pub keystore: Option<Store>,
    /// The trusted CAs. `None` means the operating system's CAs.
    pub truststore: Option<Store>,
    /// The enabled protocol versions: `TLSv1.2`, `TLSv1.3` or both.
    pub protocols: Vec<String>,
    /// The enabled cipher suites, by their Java names. An empty list selects the defaults.
    pub cipher_suites: Vec<String>,
    /// Whether a server asks for client certificates (`ssl.client.auth`).
    pub client_auth: ClientAuth,
    /// Whether a client verifies that the server's certificate matches the host name.
    pub checks_host: bool,
    /// Whether this server is an inter-broker or controller listener. Other nodes then connect with the same stores, so
    /// the truststore must trust this node's own certificate.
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

/// A certificate to generate. It is valid for both server and client authentication.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateRequest {
    pub common_name: String,
    /// The DNS names and IP addresses for the certificate's subject alternative names.
    pub hosts: Vec<String>,
}

/// A generated CA and the certificates that it has signed, all in PEM format.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IssuedCertificates {
    pub ca: String,
    pub ca_key: Secret,
    /// The certificates, each with its private key, in the order in which they were requested.
    pub certificates: Vec<Secret>,
}

/// How a new certificate may differ from the old one: `ssl.allow.dn.changes`, `ssl.allow.san.changes`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct AllowedChanges {
    pub subject: bool,
    pub alternative_names: bool,
}

/// A public key for verifying signatures, with big-endian numbers as in a JSON Web Key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An elliptic-curve key: the name of the curve, such as `P-256`, and the public point.
    Ec {
        curve: String,
        x: Vec<u8>,
        y: Vec<u8>,
    },
    /// A key for `EdDSA`, in the encoding of RFC 8032.
    Ed25519(Vec<u8>),
}

/// A password or private key, which `Debug` output masks.
#[derive(Clone, Eq, PartialEq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the secret in plain text.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
