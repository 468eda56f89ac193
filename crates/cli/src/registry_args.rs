//! Chooses a command's schema registry: one that is reached over HTTP, or else that of the brokers.
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use client::registry::{RegistryClient, Transport, Version};
use client::{Error, ErrorKind, Session};
use env::tls::Secret;
use env::{BoxFuture, Env};
use http_client::{HttpRequest, Proxies};
use private_api::registry::{CallRegistry, RegistryResponse};

use crate::command_config::RegistrySettings;
use crate::command_error::Failure;
use crate::connection_args::{ConnectionArgs, ConnectionSettings};
use crate::standard_streams::Console;

pub const URL_VARIABLE: &str = "OTTLA_SCHEMA_REGISTRY";
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const TOO_MANY_REQUESTS: u16 = 429;
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Options of every command that contacts a cluster and may need schemas.
#[derive(Args, Debug)]
pub struct RegistryArgs {
    /// URL of a schema registry [default: OTTLA_SCHEMA_REGISTRY, else schema.registry.url of --command-config, else the brokers' own]
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,

    #[command(flatten)]
    connect: ConnectionArgs,
}

pub struct Connections {
    pub session: Session,
    pub rack: Option<String>,
    /// Wrong settings of the registry matter only to a command that uses it.
    pub registry: Result<RegistryClient, Failure>,
}

impl RegistryArgs {
    pub fn open(&self, env: &Env, console: &mut Console) -> Result<Connections, Failure> {
        let ConnectionSettings { bootstrap, options, security, rack, registry, .. } =
            self.connect.settings(env, console)?;
        let (secured, timeout) = (security.secure(env), options.request_timeout);
        // It has its own connections, so that a registry that hangs holds up no other request.
        let of_brokers = Session::new(secured.clone(), bootstrap.clone(), options.clone());
        let variable = console.variables.iter().find(|(name, _)| name == URL_VARIABLE);
        let urls = self.schema_registry.clone().or_else(|| variable.map(|(_, urls)| urls.clone()));
        let registry = registry.and_then(|settings| over_http(env, urls, settings, &console.variables, timeout));
        let registry = registry.map(|it| it.unwrap_or_else(|| RegistryClient::of_brokers(&of_brokers)));
        Ok(Connections { session: Session::new(secured, bootstrap, options), rack, registry })
    }

    pub fn registry(&self, env: &Env, console: &mut Console) -> Result<RegistryClient, Failure> {
        self.open(env, console)?.registry
    }
}

/// Returns `None` if neither `urls` nor the settings name a registry.
pub fn over_http(
    env: &Env,
    urls: Option<String>,
    mut settings: RegistrySettings,
    variables: &[(String, String)],
    timeout: Duration,
) -> Result<Option<RegistryClient>, Failure> {
    let Some(urls) = urls.or(settings.urls.take()).filter(|urls| !urls.trim().is_empty()) else { return Ok(None) };
    let mut servers = Vec::new();
    for url in urls.split(',').map(|url| url.trim().trim_end_matches('/')) {
        let of_url = http_client::basic_authorization_of(url).map_err(|why| {
            Failure::usage(format!("the URL of the schema registry is wrong: {why}"))
                .remedy("write it like http://localhost:8081, and percent-encode a password in it")
        })?;
        let of_file = settings.user_info.as_ref().map(|it| http_client::basic_authorization(it.reveal().as_bytes()));
        let bearer = settings.token.as_ref().map(|token| Secret::new(format!("Bearer {}", token.reveal())));
        servers.push((url.to_owned(), of_url.or(of_file).or(bearer)));
    }
    let registry = HttpRegistry { env: env.clone(), servers, settings, proxies: Proxies::of(variables), timeout };
    Ok(Some(RegistryClient::new(Arc::new(HttpTransport(Arc::new(registry))))))
}

struct HttpTransport(Arc<HttpRegistry>);

struct HttpRegistry {
    env: Env,
    /// Each URL with the value of its header `Authorization`.
    servers: Vec<(String, Option<Secret>)>,
    settings: RegistrySettings,
    proxies: Proxies,
    timeout: Duration,
}

impl Transport for HttpTransport {
    fn call(&self, request: CallRegistry) -> BoxFuture<Result<RegistryResponse, Error>> {
        let registry = self.0.clone();
        Box::pin(async move {
            let (clock, deadline) = (&registry.env.clock, registry.env.clock.now() + registry.timeout);
            loop {
                let response = registry.call_any(&request).await?;
                let is_retriable = response.status >= 500 || response.status == TOO_MANY_REQUESTS;
                if !is_retriable || clock.now() + RETRY_BACKOFF > deadline {
                    return Ok(response);
                }
                clock.sleep_until(clock.now() + RETRY_BACKOFF).await;
            }
        })
    }
}

impl HttpRegistry {
    /// Tries the servers in their order, until one responds without a failure of its own.
    async fn call_any(&self, request: &CallRegistry) -> Result<RegistryResponse, Error> {
        let (mut failed, mut message) = (None, String::new());
        for (url, authorization) in &self.servers {
            let mut headers = vec![("Content-Type", "application/vnd.schemaregistry.v1+json".to_owned())];
            headers.extend(authorization.as_ref().map(|value| ("Authorization", value.reveal().to_owned())));
            let target = format!("{url}{}", request.target);
            let outgoing = HttpRequest {
                method: &request.method,
                url: &target,
                headers: &headers,
                body: Some(request.body.clone()),
                tls: &self.settings.tls,
                proxies: &self.proxies,
                timeout: self.timeout / self.servers.len() as u32,
                bytes_max: RESPONSE_BYTES_MAX,
            };
            match http_client::send(&self.env, outgoing).await {
                Ok(response) => {
                    let (status, body) = (response.status, String::from_utf8_lossy(&response.body).into_owned());
                    if status < 500 {
                        return Ok(RegistryResponse { status, body });
                    }
                    failed = Some(RegistryResponse { status, body });
                }
                Err(why) => {
                    message = format!("cannot reach the schema registry at {}: {why}", http_client::redacted(url))
                }
            }
        }
        let hint = Some("--schema-registry names another; with an empty URL, the brokers are asked".into());
        failed.ok_or(Error { kind: ErrorKind::Unreachable, message, code: None, hint })
    }
}

/// The argument `SUBJECT[:VERSION]`. A subject may have colons itself, as one in a context does.
#[derive(Clone, Debug)]
pub struct SubjectVersion {
    pub subject: String,
    pub version: Option<Version>,
}

impl SubjectVersion {
    /// The subject may be empty.
    pub fn parse_optional(text: &str) -> Result<SubjectVersion, String> {
        let is_version = |tail: &str| tail == "latest" || tail.parse::<i64>().is_ok();
        Ok(match text.rsplit_once(':').filter(|(_, tail)| is_version(tail)) {
            Some((subject, version)) => SubjectVersion { subject: subject.to_owned(), version: Some(version.parse()?) },
            None => SubjectVersion { subject: text.to_owned(), version: None },
        })
    }

    pub fn parse(text: &str) -> Result<SubjectVersion, String> {
        let parsed = SubjectVersion::parse_optional(text)?;
        if parsed.subject.is_empty() { Err("the subject is empty".to_owned()) } else { Ok(parsed) }
    }

    pub fn version_or_latest(&self) -> Version {
        self.version.unwrap_or(Version::Latest)
    }
}
