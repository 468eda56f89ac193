//! Parses who may use the console, the schema registry and the REST proxy. All three have the security of one Kafka
//! listener.
use std::collections::BTreeMap;
use std::net::IpAddr;

use metadata::AddressRange;

use crate::authorizer::AuthorizerConfig;
use crate::errors::Problem;
use crate::http_listener::HttpListener;
use crate::listener_security::ListenerSecurity;
use crate::listener_warnings::{anonymous_permissions, is_loopback};
use crate::listeners::Listeners;
use crate::raw_config_values::Settings;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct HttpAccess {
    /// The Kafka listener whose security they have. `None` on a controller-only node.
    pub security_listener: Option<String>,
    pub allows_passwords_without_tls: bool,
    /// `ottla.http.hosts`
    pub hosts: Vec<String>,
    pub trusted_proxies: Vec<AddressRange>,
}

const SECURITY_LISTENER: &str = "ottla.console.security.listener.name";

impl HttpAccess {
    /// A node that has none of the three listeners ignores these settings.
    pub(crate) fn of(settings: &Settings, listeners: &Listeners) -> Result<HttpAccess, Problem> {
        let keys = ["ottla.console.listener", "ottla.proxy.listener", "ottla.registry.listener"];
        if keys.iter().all(|key| settings.some_text(key).is_none()) {
            return Ok(HttpAccess::default());
        }
        Ok(HttpAccess {
            security_listener: security_listener(settings, listeners)?,
            allows_passwords_without_tls: settings.boolean("ottla.console.allow.passwords.without.tls"),
            hosts: hosts(settings)?,
            trusted_proxies: trusted_proxies(settings)?,
        })
    }

    /// An upgrade must not open a port on a node whose HTTP is switched off, and a controller-only node must not take a
    /// port from a broker on its host.
    pub(crate) fn allows_default_ports(&self, settings: &Settings) -> bool {
        settings.some_text("ottla.http.listener").is_some() && self.security_listener.is_some()
    }

    /// Warns if other hosts can use the listener of `ottla.SERVICE.listener` without a login.
    pub(crate) fn warning(
        &self,
        service: &str,
        HttpListener { host, port, .. }: &HttpListener,
        security: &BTreeMap<String, ListenerSecurity>,
        access: Option<&AuthorizerConfig>,
    ) -> Option<String> {
        let name = self.security_listener.as_ref()?;
        (!security.get(name)?.needs_authentication() && !is_loopback(host)).then(|| {
            format!(
                "the {service} binds {host} and needs no login, as the listener {name} needs none: whoever reaches port \
                 {port} of this machine {}; name a listener with authentication in {SECURITY_LISTENER}, or set \
                 ottla.{service}.listener=127.0.0.1:{port}",
                anonymous_permissions(access)
            )
        })
    }
}

/// Only an advertised listener will do, because the metadata has no addresses of the others.
fn security_listener(settings: &Settings, listeners: &Listeners) -> Result<Option<String>, Problem> {
    let is_advertised = |name: &&str| listeners.advertised.iter().any(|endpoint| endpoint.name == *name);
    let names: Vec<&str> = listeners.listeners.iter().map(|listener| &*listener.name).filter(is_advertised).collect();
    let chosen = match settings.some_text(SECURITY_LISTENER) {
        Some(wanted) if !names.is_empty() => {
            Some(names.iter().find(|name| name.eq_ignore_ascii_case(wanted)).ok_or_else(|| Problem {
                subject: settings.subject(SECURITY_LISTENER),
                rule: "must name an advertised listener for clients".to_owned(),
                remedy: format!("write one of {}", names.join(", ")),
            })?)
        }
        _ => names.iter().find(|name| **name != listeners.inter_broker).or(names.first()),
    };
    Ok(chosen.map(|name| (*name).to_owned()))
}

fn trusted_proxies(settings: &Settings) -> Result<Vec<AddressRange>, Problem> {
    const KEY: &str = "ottla.console.trusted.proxies";
    let parse = |entry: &str| {
        let range = match entry.trim().parse::<IpAddr>().map(|address| address.to_canonical()) {
            Ok(address) => format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 }),
            Err(_) => entry.trim().to_owned(),
        };
        AddressRange::parse(&range).map_err(|_| Problem {
            subject: settings.subject(KEY),
            rule: format!("must have IP addresses or CIDR ranges, and {entry} is neither"),
            remedy: "write for example 127.0.0.1,10.4.0.0/16".to_owned(),
        })
    };
    settings.list(KEY).into_iter().map(parse).collect()
}

fn hosts(settings: &Settings) -> Result<Vec<String>, Problem> {
    let hosts: Vec<String> = settings.list("ottla.http.hosts").iter().map(|host| host.trim().to_owned()).collect();
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    match hosts.iter().find(|host| *host != "*" && !is_name(host.strip_prefix("*.").unwrap_or(host))) {
        None => Ok(hosts),
        Some(wrong) => Err(Problem {
            subject: settings.subject("ottla.http.hosts"),
            rule: format!("must have host names without a scheme, a port or a path, and {wrong} is none"),
            remedy: "write for example kafka.example.com,*.example.org".to_owned(),
        }),
    }
}
