//! Sends the library's HTTP requests on `env`, over a pool of connections. The future of a request drives its connection,
//! so dropping it closes that. The library passes a `Failure` or an `ObjectError` from here on as its error's source.
use std::error::Error;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use env::objects::ObjectError;
use env::sync::Mutex;
use env::tls::{Store, StoreKind, StoreSource, TlsFailure, TlsFailureCause};
use env::{Env, TlsClient};
use http_client::{Pool, PooledConnection, Proxies};
use hyper::header::{HOST, HeaderValue, RANGE, USER_AGENT};
use hyper::{Response, StatusCode, Uri};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

use crate::failure::Failure;
use crate::options::Options;
use crate::values::Owner;

pub type BoxError = Box<dyn Error + Send + Sync>;

#[derive(Clone)]
pub struct Connector {
    shared: Arc<Shared>,
    is_for_metadata: bool,
}

struct Shared {
    env: Env,
    proxies: Proxies,
    ca_file: Option<String>,
    tls: Mutex<Option<Arc<dyn TlsClient>>>,
    owner: Owner,
    allows_instance_credentials: bool,
    pool: Pool<HttpRequestBody>,
}

/// The object ends before the requested range.
#[derive(Debug)]
pub struct RangeNotSatisfiable;

impl fmt::Display for RangeNotSatisfiable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the object ends before the requested range")
    }
}

impl Error for RangeNotSatisfiable {}

impl Connector {
    pub fn new(env: &Env, options: &Options, proxies: Proxies) -> Result<Self, String> {
        let shared = Shared {
            env: env.clone(),
            proxies,
            ca_file: options.ca_file.clone(),
            tls: Mutex::default(),
            owner: options.owner,
            allows_instance_credentials: options.allows_instance_credentials,
            pool: Pool::new(env),
        };
        if options.ca_file.is_some() {
            shared.tls().map_err(|why| format!("{}'s option ca_file cannot be used: {why}.", options.owner))?;
        }
        Ok(Self { shared: Arc::new(shared), is_for_metadata: false })
    }

    pub async fn send(&self, mut request: HttpRequest) -> Result<Response<Bytes>, BoxError> {
        let (shared, uri) = (&*self.shared, request.uri().clone());
        let server = uri.authority().map_or("", |authority| authority.as_str()).rsplit('@').next().unwrap_or_default();
        if !shared.allows_instance_credentials && (self.is_for_metadata || is_metadata_host(host(&uri))) {
            let key = shared.owner.instance_credentials_key();
            let text = format!("A request to the metadata address {server} needs {key}=true.");
            return Err(ObjectError::Refused(text).into());
        }
        let failed =
            |why: String| ObjectError::OutcomeUnknown(format!("A request to the server {server} failed: {why}."));
        let origin = format!("{}://{server}", uri.scheme_str().unwrap_or_default());
        let mut connection = match shared.pool.take_idle(&origin) {
            Some(connection) => connection,
            None => Box::pin(self.open(origin, host(&uri))).await.map_err(failed)?,
        };
        if let Ok(server) = HeaderValue::from_str(server) {
            request.headers_mut().entry(HOST).or_insert(server);
        }
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(http_client::AGENT));
        let (has_body, has_range) = (request.body().content_length() > 0, request.headers().contains_key(RANGE));
        let response = shared.pool.exchange(&mut connection, request).await.map_err(failed)?;
        // A server that refuses a write may leave its body unread, and close the connection without saying so.
        if response.status().is_success() || !has_body {
            shared.pool.keep_idle(connection);
        }
        // Azurite responds with success to a range that begins at the end of the object.
        let is_empty_range = has_range && response.status().is_success() && response.body().is_empty();
        if is_empty_range || response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            return Err(Box::new(RangeNotSatisfiable));
        }
        let is_batch = uri.query().is_some_and(|query| query.contains("comp=batch"));
        match Failure::of(server, &response, is_batch, shared.env.clock.host_wall_ms()) {
            Some(error) => Err(error.into()),
            None => Ok(response),
        }
    }

    async fn open(&self, origin: String, host: &str) -> Result<PooledConnection<HttpRequestBody>, String> {
        let shared = &*self.shared;
        let none = Proxies::default();
        let proxies = if self.is_for_metadata { &none } else { &shared.proxies };
        let tls_handshake = |connection| async move {
            shared.tls()?.connect(connection, host).await.map_err(|error| shared.handshake_failed(&error))
        };
        shared.pool.open(origin, proxies, tls_handshake).await
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

impl HttpConnector for Connector {
    /// We never allow HTTP in the library's options. It does so itself for exactly the clients of metadata addresses.
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let is_for_metadata = options.get_config_value(&ClientConfigKey::AllowHttp).as_deref() != Some("false");
        Ok(HttpClient::new(Self { shared: self.shared.clone(), is_for_metadata }))
    }
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.send(request).await.map_err(|error| HttpError::new_boxed(HttpErrorKind::Unknown, error))?;
        Ok(response.map(Into::into))
    }
}

impl Shared {
    /// The operating system's CAs are read when they are first needed, since a host may have none.
    fn tls(&self) -> Result<Arc<dyn TlsClient>, String> {
        if let Some(client) = self.tls.lock().clone() {
            return Ok(client);
        }
        let mut settings = http_client::tls_settings(&|_| None).map_err(|(key, why, _)| format!("{key} {why}"))?;
        settings.truststore = self.ca_file.as_ref().map(|path| Store {
            kind: StoreKind::Pem,
            source: StoreSource::File(path.into()),
            password: None,
            key_password: None,
        });
        let client = self.env.tls.as_ref().ok_or("this program was built without TLS")?.client(&settings)?;
        *self.tls.lock() = Some(client.clone());
        Ok(client)
    }

    /// The usual remedy for an unknown CA names Kafka's truststore, which does not apply to an object store.
    fn handshake_failed(&self, error: &std::io::Error) -> String {
        let failure = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsFailure>());
        if !matches!(failure, Some(TlsFailure { cause: TlsFailureCause::PeerCertificateUntrusted, .. })) {
            return error.to_string();
        }

        // Nothing watches the operating system's CAs, so the next connection reads them again.
        if self.ca_file.is_none() {
            *self.tls.lock() = None;
        }
        let setting = match self.owner {
            Owner::KafkaClient => "the variable AWS_CA_BUNDLE",
            Owner::ObjectStore => "the store's option ca_file",
        };
        format!("its certificate is not signed by a trusted CA; add the CA to the PEM file of {setting}")
    }
}

fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// An endpoint or a file of credentials could name a metadata address too.
fn is_metadata_host(host: &str) -> bool {
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.is_link_local(),
        Ok(IpAddr::V6(address)) => matches!(address.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..]),
        Err(_) => matches!(host.to_lowercase().trim_end_matches('.'), "metadata" | "metadata.google.internal"),
    }
}

#[cfg(test)]
mod tests {
    use super::is_metadata_host;

    #[test]
    fn metadata_hosts_are_recognized() {
        for host in ["169.254.0.1", "::ffff:169.254.0.1", "fd00:ec2::1", "Metadata.Google.Internal."] {
            assert!(is_metadata_host(host), "{host}");
        }
        for host in ["127.0.0.1", "fd00::1", "metadata.example"] {
            assert!(!is_metadata_host(host), "{host}");
        }
    }
}
