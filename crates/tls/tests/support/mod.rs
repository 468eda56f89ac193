//! Test helpers that run TLS handshakes over loopback, with the keystores that `stores/make.sh` has generated.
#![allow(dead_code, reason = "each test uses a part of it")]
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::real::Runtime;
use env::tls::{
    Accepted, AllowedChanges, ClientAuth, ReloadTrigger, Secret, Store, StoreKind, StoreSource, TlsSettings, TlsStores,
};
use env::{Connection, Env, ListenOptions, Tls};

pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores").join(name)
}

pub fn provider() -> Arc<dyn Tls> {
    tls::provider(Arc::new(env::real::Disk))
}

/// Returns the settings for a file in `tests/stores`. The file extension determines the keystore type.
pub fn store(name: &str) -> Store {
    let (kind, password) = match name.rsplit_once('.') {
        Some((_, "pem")) => (StoreKind::Pem, None),
        Some((_, "jks")) => (StoreKind::Jks, Some(Secret::new("storepass"))),
        _ => (StoreKind::Pkcs12, Some(Secret::new("storepass"))),
    };
    Store { kind, source: StoreSource::File(path(name)), password, key_password: None }
}

pub fn server(keystore: &str) -> TlsSettings {
    TlsSettings { keystore: Some(store(keystore)), truststore: Some(store("authority.pem")), ..TlsSettings::default() }
}

pub fn with_client_auth(client_auth: ClientAuth) -> TlsSettings {
    TlsSettings { client_auth, ..server("server.pem") }
}

pub fn client(keystore: Option<&str>) -> TlsSettings {
    TlsSettings {
        keystore: keystore.map(store),
        truststore: Some(store("authority.pem")),
        checks_host: true,
        ..TlsSettings::default()
    }
}

/// Reloads a server with another keystore, as an AlterConfigs request does.
pub fn renew(serving: &dyn TlsStores, keystore: &str, may_differ: AllowedChanges) -> Result<(), String> {
    let settings = TlsSettings { allowed_changes: may_differ, ..server(keystore) };
    serving.prepare_reload(&settings, ReloadTrigger::AlterConfigs).map(|reload| reload())
}

/// Runs an async test with the real clock, disk and network.
pub fn run<T>(test: impl AsyncFnOnce(Env) -> T) -> T {
    let runtime = Runtime::new(2).unwrap();
    runtime.block_on(test(runtime.env()))
}

/// Opens a plaintext connection over loopback, and returns its server end and its client end.
pub async fn plain(env: &Env) -> (Connection, Connection) {
    let mut listener = env.net.listen("127.0.0.1:0".parse().unwrap(), ListenOptions::with_backlog(1)).unwrap();
    let address = listener.local_address();
    let (accepted, connected) = tokio::join!(listener.accept(), env.net.connect(address));
    (accepted.unwrap(), connected.unwrap())
}

pub async fn handshake(
    env: &Env,
    server: &TlsSettings,
    client: &TlsSettings,
    host: &str,
) -> (io::Result<Accepted>, io::Result<Connection>) {
    let (accepted, connected) = plain(env).await;
    let server = provider().server(server).unwrap();
    let client = provider().client(client).unwrap();
    tokio::join!(server.accept(accepted), client.connect(connected, host))
}

/// Connects with the client keystore `shown`. Returns the authenticated subject, or the server's error.
pub async fn authenticated_subject(
    env: &Env,
    truststore: &Store,
    shown: Store,
    version: &str,
) -> Result<String, String> {
    let protocols = vec![version.to_owned()];
    let settings =
        TlsSettings { truststore: Some(truststore.clone()), protocols, ..with_client_auth(ClientAuth::Required) };
    let server = provider().server(&settings).unwrap();
    let client = provider().client(&TlsSettings { keystore: Some(shown), ..client(None) }).unwrap();
    let (accepted, connected) = plain(env).await;
    let (accepted, ()) = tokio::join!(server.accept(accepted), async {
        // The client's result is ignored, because with TLS 1.3 it learns of a rejection only after the handshake.
        drop(client.connect(connected, "localhost").await);
    });
    accepted.map(|accepted| accepted.subject.expect("it is required")).map_err(|error| error.to_string())
}

pub const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
