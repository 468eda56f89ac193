//! Parses `ottla.registry.*` and `ottla.proxy.*`.
use crate::errors::Problem;
use crate::http_access::HttpAccess;
use crate::http_listener::{HttpListener, http_listener};
use crate::raw_config_values::Settings;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RegistryConfig {
    /// Without a listener, the registry is still reached through the brokers.
    pub listener: Option<HttpListener>,
    pub topic: String,
    pub is_read_only: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RestProxyConfig {
    pub listener: Option<HttpListener>,
    /// It does not end with a slash.
    pub advertised_url: Option<String>,
}

impl RegistryConfig {
    pub(crate) fn of(settings: &Settings, access: &HttpAccess) -> Result<RegistryConfig, Problem> {
        const TOPIC: &str = "ottla.registry.topic";
        let topic = settings.text(TOPIC).unwrap_or_default().to_owned();
        metadata::check_topic_name(&topic).map_err(|reason| Problem {
            subject: settings.subject(TOPIC),
            rule: format!("must be the name of a topic ({reason})"),
            remedy: "write for example _schemas".to_owned(),
        })?;
        let listener = listener(settings, access, "ottla.registry.listener", 8081)?;
        Ok(RegistryConfig { listener, topic, is_read_only: settings.boolean("ottla.registry.read.only") })
    }
}

impl RestProxyConfig {
    pub(crate) fn of(settings: &Settings, access: &HttpAccess) -> Result<RestProxyConfig, Problem> {
        const URL: &str = "ottla.proxy.advertised.url";
        let url = settings.some_text(URL).map(|url| url.trim_end_matches('/'));
        if url.is_some_and(|url| !matches!(url.split_once("://"), Some(("http" | "https", _)))) {
            return Err(Problem {
                subject: settings.subject(URL),
                rule: "must be a URL that begins with http:// or https://".to_owned(),
                remedy: "write for example https://kafka-0.example.com:8082".to_owned(),
            });
        }
        let listener = listener(settings, access, "ottla.proxy.listener", 8082)?;
        Ok(RestProxyConfig { listener, advertised_url: url.map(str::to_owned) })
    }
}

/// A controller-only node has no such listener, so that it can share its settings with the brokers.
fn listener(settings: &Settings, access: &HttpAccess, key: &str, port: u16) -> Result<Option<HttpListener>, Problem> {
    let listener = http_listener(settings, key, &format!("write 127.0.0.1:{port}, or nothing for no listener"))?;
    Ok(listener.filter(|listener| match listener.is_default {
        true => access.allows_default_ports(settings),
        false => access.security_listener.is_some(),
    }))
}
