//! Parses the addresses of the HTTP listeners, and `ottla.http.login`.
use env::tls::Secret;

use crate::errors::Problem;
use crate::raw_config_values::Settings;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HttpListener {
    pub host: String,
    pub port: u16,
    /// Whether this is the default address. If so, and the port is in use, the node starts without HTTP.
    pub is_default: bool,
    /// The `name:password` for HTTP Basic authentication, which protects all routes except the health checks.
    pub login: Option<Secret>,
}

pub(crate) fn http(settings: &Settings) -> Result<Option<HttpListener>, Problem> {
    let listener = http_listener(settings, "ottla.http.listener", "write 127.0.0.1:9644, or nothing for no HTTP")?;
    Ok(listener.map(|listener| HttpListener { login: settings.secret("ottla.http.login"), ..listener }))
}

pub(crate) fn http_listener(settings: &Settings, key: &str, remedy: &str) -> Result<Option<HttpListener>, Problem> {
    let text = settings.text(key).unwrap_or_default();
    if text.is_empty() {
        return Ok(None);
    }
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
    match parts {
        Some((host, port)) if !host.is_empty() && !host.contains('/') => {
            let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
            Ok(Some(HttpListener { host, port, is_default: !settings.is_written(key), login: None }))
        }
        _ => Err(Problem {
            subject: settings.subject(key),
            rule: "must be host:port".to_owned(),
            remedy: remedy.to_owned(),
        }),
    }
}
