//! Parses `ottla.console.*` and `ottla.http.hosts`.
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use metadata::AddressRange;
use oauth::openid::OpenIdSettings;

use crate::authorizer::AuthorizerConfig;
use crate::console_sign_on::sign_on;
use crate::errors::Problem;
use crate::http_listener::{HttpListener, http_listener};
use crate::listener_security::ListenerSecurity;
use crate::listener_warnings::{anonymous_permissions, is_loopback};
use crate::listeners::Listeners;
use crate::raw_config_values::Settings;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConsoleConfig {
    pub cluster_name: Option<String>,
    pub listener: HttpListener,
    /// The Kafka listener whose security the console has. `None` on a controller-only node.
    pub security_listener: Option<String>,
    pub is_read_only: bool,
    pub allows_passwords_without_tls: bool,
    pub session_timeout: Duration,
    /// `ottla.http.hosts`
    pub hosts: Vec<String>,
    pub trusted_proxies: Vec<AddressRange>,
    pub sign_on: Option<OpenIdSettings>,
}

const SECURITY_LISTENER: &str = "ottla.console.security.listener.name";

impl ConsoleConfig {
    pub(crate) fn of(
        settings: &Settings,
        listeners: &Listeners,
        security: &BTreeMap<String, ListenerSecurity>,
    ) -> Result<Option<ConsoleConfig>, Problem> {
        let remedy = "write 127.0.0.1:9680, or nothing for no console";
        let Some(listener) = http_listener(settings, "ottla.console.listener", remedy)? else { return Ok(None) };
        let (security_listener, hosts) = (security_listener(settings, listeners)?, hosts(settings)?);
        // An upgrade must not open a port on a node whose HTTP is switched off, and a controller-only node must not
        // take the port from a broker on its host.
        if listener.is_default && (settings.some_text("ottla.http.listener").is_none() || security_listener.is_none()) {
            return Ok(None);
        }
        let sign_on = match &security_listener {
            Some(name) => sign_on(settings, name, security.get(name))?,
            None => None,
        };
        Ok(Some(ConsoleConfig {
            cluster_name: settings.some_text("ottla.cluster.name").map(str::to_owned),
            listener,
            security_listener,
            is_read_only: settings.boolean("ottla.console.read.only"),
            allows_passwords_without_tls: settings.boolean("ottla.console.allow.passwords.without.tls"),
            session_timeout: settings.ms("ottla.console.session.timeout.ms"),
            hosts,
            trusted_proxies: trusted_proxies(settings)?,
            sign_on,
        }))
    }

    /// Warns if other hosts can use the console without a login.
    pub(crate) fn warning(
        &self,
        security: &BTreeMap<String, ListenerSecurity>,
        access: Option<&AuthorizerConfig>,
    ) -> Option<String> {
        let (HttpListener { host, port, .. }, name) = (&self.listener, self.security_listener.as_ref()?);
        (!security.get(name)?.needs_authentication() && !is_loopback(host)).then(|| {
            format!(
                "the console binds {host} and needs no login, as the listener {name} needs none: whoever reaches port \
                 {port} of this machine {}; name a listener with authentication in {SECURITY_LISTENER}, or set \
                 ottla.console.listener=127.0.0.1:{port}",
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
