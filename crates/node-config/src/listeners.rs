//! Parses and validates `listeners`, `advertised.listeners` and `listener.security.protocol.map`, by Kafka's rules
//! (`SocketServerConfigs.listenerListToEndPoints`, `KafkaConfig.validateValues`).
use connections::Address;

use crate::errors::Problem;
use crate::raw_config_values::Settings;
use crate::voters::own_voter_address;

/// One entry of `listeners`, with its security protocol.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Listener {
    /// The listener name, normalised to upper case as in Kafka.
    pub name: String,
    /// The host to bind, or `None` for all interfaces.
    pub host: Option<String>,
    /// The port to bind, or 0 for any free port.
    pub port: u16,
    pub protocol: SecurityProtocol,
}

/// The advertised address of a listener.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Endpoint {
    pub name: String,
    /// The advertised host, or `None` for this host's own name.
    pub host: Option<String>,
    /// The advertised port, or 0 for the port that the listener is bound to.
    pub port: u16,
}

/// A listener name and its security protocol.
pub(crate) type NamedProtocol = (String, SecurityProtocol);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "PLAINTEXT" => Some(SecurityProtocol::Plaintext),
            "SSL" => Some(SecurityProtocol::Ssl),
            "SASL_PLAINTEXT" => Some(SecurityProtocol::SaslPlaintext),
            "SASL_SSL" => Some(SecurityProtocol::SaslSsl),
            _ => None,
        }
    }

    /// The id of the security protocol in Kafka's metadata records.
    pub fn code(self) -> i16 {
        match self {
            SecurityProtocol::Plaintext => 0,
            SecurityProtocol::Ssl => 1,
            SecurityProtocol::SaslPlaintext => 2,
            SecurityProtocol::SaslSsl => 3,
        }
    }
}

/// All listeners of a node, as defined by the listener configs together.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Listeners {
    pub listeners: Vec<Listener>,
    pub advertised: Vec<Endpoint>,
    pub inter_broker: String,
    /// The controller listeners, if this node is a controller.
    pub controllers: Vec<Listener>,
    pub controllers_advertised: Vec<Endpoint>,
    /// `controller.listener.names`, in upper case.
    pub controller_names: Vec<String>,
    /// The listener at which this node reaches the controllers: the first of `controller_names`.
    pub to_controllers: Option<NamedProtocol>,
}

/// The host names and addresses that refer to the local host.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
pub(crate) const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

impl Listeners {
    pub fn of(settings: &Settings) -> Result<Listeners, Problem> {
        let controllers_named: Vec<String> =
            settings.list("controller.listener.names").into_iter().map(str::to_uppercase).collect();
        let is_controller = |endpoint: &Endpoint| controllers_named.contains(&endpoint.name);
        let mut protocols = protocols(settings)?;

        let mut bound = endpoints(settings, "listeners")?;
        let mut advertised = endpoints(settings, "advertised.listeners")?;
        if !settings.is_written("listeners") && !advertised.is_empty() {
            // As in Kafka's Docker images: if only `advertised.listeners` is set, bind its ports on all interfaces.
            bound = advertised.iter().map(|endpoint| Endpoint { host: None, ..endpoint.clone() }).collect();
        }
        check_bound(settings, &bound)?;
        if !settings.is_written("listener.security.protocol.map") && !bound.iter().any(is_secured) {
            // As in Kafka: if no listener uses SSL or SASL, controller listeners default to PLAINTEXT.
            let unknown = controllers_named.iter().filter(|name| !PROTOCOLS.contains(&name.as_str()));
            protocols.extend(unknown.map(|name| (name.clone(), "PLAINTEXT".to_owned())));
        }
        let of_controllers = bound.extract_if(.., |endpoint| is_controller(endpoint)).collect::<Vec<_>>();
        let mut controllers_advertised =
            advertised.extract_if(.., |endpoint| is_controller(endpoint)).collect::<Vec<_>>();
        let is_broker = settings.list("process.roles").contains(&"broker");
        if let (false, Some(endpoint)) = (is_broker, bound.first()) {
            return Err(Problem {
                subject: settings.subject("listeners"),
                rule: format!("has the listener {} for clients, and this node is a controller only", endpoint.name),
                remedy: "name only listeners of controller.listener.names".to_owned(),
            });
        }
        if is_broker && bound.is_empty() {
            return Err(Problem {
                subject: settings.subject("listeners"),
                rule: "has no listener for clients: all are of the controller".to_owned(),
                remedy: "add one such as PLAINTEXT://:9092".to_owned(),
            });
        }
        let listener = |endpoint: &Endpoint| {
            let protocol = protocol_of(settings, &protocols, &endpoint.name)?;
            let Endpoint { name, host, port } = endpoint.clone();
            Ok(Listener { name, host: host.filter(|host| !is_every_interface(host)), port, protocol })
        };
        let listeners = bound.iter().map(listener).collect::<Result<Vec<_>, Problem>>()?;
        let controllers = of_controllers.iter().map(listener).collect::<Result<Vec<_>, Problem>>()?;
        for bound in &controllers {
            if controllers_advertised.iter().all(|advertised| advertised.name != bound.name) {
                // Advertise the address in the voter list, since others may not resolve this host's name (KAFKA-20380).
                let is_unnamed = bound.host.is_none() && Some(&bound.name) == controllers_named.first();
                controllers_advertised.push(match own_voter_address(settings).filter(|_| is_unnamed) {
                    Some(Address { host, port }) => Endpoint { name: bound.name.clone(), host: Some(host), port },
                    None => bound.endpoint(),
                });
            }
        }
        let advertised = match advertised.is_empty() {
            true => listeners.iter().map(Listener::endpoint).collect(),
            false => check_advertised(settings, &listeners, advertised)?,
        };
        let inter_broker = match is_broker {
            true => inter_broker(settings, &advertised)?,
            false => settings.text("inter.broker.listener.name").unwrap_or("PLAINTEXT").to_uppercase(),
        };
        let to_controllers = match controllers_named.first() {
            Some(name) => Some((name.clone(), protocol_of(settings, &protocols, name)?)),
            None => None,
        };
        Ok(Listeners {
            listeners,
            advertised,
            inter_broker,
            controllers,
            controllers_advertised,
            controller_names: controllers_named,
            to_controllers,
        })
    }
}

impl Listeners {
    /// Whether this address is one of this node's own controller listeners, judged without resolving names. `joins` is
    /// `controller.quorum.auto.join.enable`.
    pub fn is_own_controller(&self, address: &Address, joins: bool) -> bool {
        let bound = self.controllers.iter().map(|listener| &listener.host);
        let mut hosts = bound.chain(self.controllers_advertised.iter().map(|endpoint| &endpoint.host)).flatten();
        let mut on_port = self.controllers.iter().filter(|listener| listener.port == address.port).peekable();
        on_port.peek().is_some()
            && (on_port.any(|listener| listener.is_meant_by(&address.host, joins))
                || hosts.any(|host| *host == address.host))
    }
}

impl Listener {
    /// Whether `host` is a name of the local host that stands for this listener. One that is bound to another address,
    /// such as 127.0.0.2, leaves the same port of 127.0.0.1 to another node. Kafka's example of a single node lists
    /// `localhost`, and keeps working if only its listener is moved to a public address, unless it asks to join.
    fn is_meant_by(&self, host: &str, joins: bool) -> bool {
        let is_meant = |bound: &str| match bound.parse::<std::net::IpAddr>() {
            _ if LOCAL.contains(&bound) => bound == host || [bound, host].contains(&"localhost"),
            Ok(address) if address.is_loopback() => false,
            _ => !joins,
        };
        LOCAL.contains(&host) && self.host.as_deref().is_none_or(is_meant)
    }

    /// The address to advertise for this listener if `advertised.listeners` does not name one.
    fn endpoint(&self) -> Endpoint {
        Endpoint { name: self.name.clone(), host: self.host.clone(), port: self.port }
    }
}

/// Whether the listener is named after a security protocol other than PLAINTEXT.
fn is_secured(endpoint: &Endpoint) -> bool {
    endpoint.name != "PLAINTEXT" && PROTOCOLS.contains(&endpoint.name.as_str())
}

/// Parses `listener.security.protocol.map` into pairs of listener name and protocol, in upper case.
fn protocols(settings: &Settings) -> Result<Vec<(String, String)>, Problem> {
    let key = "listener.security.protocol.map";
    let wrong = |rule: String, remedy: String| Problem { subject: settings.subject(key), rule, remedy };
    let mut pairs: Vec<(String, String)> = Vec::new();
    for pair in settings.list(key) {
        let Some((name, protocol)) = pair.trim().rsplit_once(':') else {
            let rule = format!("must be pairs of listener and protocol, and {pair} is none");
            return Err(wrong(rule, format!("write {pair}:PLAINTEXT")));
        };
        let (name, protocol) = (name.trim().to_uppercase(), protocol.trim().to_uppercase());
        if !PROTOCOLS.contains(&protocol.as_str()) {
            let rule = format!("must map to {}, and {protocol} is none of them", PROTOCOLS.join(", "));
            return Err(wrong(rule, format!("write {name}:PLAINTEXT")));
        }
        pairs.retain(|(earlier, _)| *earlier != name); // The last entry for a name wins, as in Kafka.
        pairs.push((name, protocol));
    }
    Ok(pairs)
}

fn protocol_of(settings: &Settings, protocols: &[(String, String)], name: &str) -> Result<SecurityProtocol, Problem> {
    let protocol = protocols.iter().find(|(listener, _)| listener == name).map(|(_, protocol)| protocol.as_str());
    protocol.and_then(SecurityProtocol::named).ok_or_else(|| Problem {
        subject: settings.subject("listeners"),
        rule: format!("has the listener {name}, for which no protocol is defined"),
        remedy: format!("add {name}:PLAINTEXT to listener.security.protocol.map"),
    })
}

fn endpoints(settings: &Settings, key: &'static str) -> Result<Vec<Endpoint>, Problem> {
    settings
        .list(key)
        .into_iter()
        .map(|text| {
            endpoint(text).ok_or_else(|| Problem {
                subject: settings.subject(key),
                rule: format!("must be listeners of the form NAME://host:port, and {text} is none"),
                remedy: "write PLAINTEXT://localhost:9092, or PLAINTEXT://:9092 for all interfaces".to_owned(),
            })
        })
        .collect()
}

pub(crate) fn endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.trim().split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let is_host = |letter: char| letter.is_ascii_alphanumeric() || "-%._:".contains(letter);
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    if name.is_empty() || !bare.chars().all(is_host) {
        return None;
    }
    let host = (!bare.is_empty()).then(|| bare.to_owned());
    Some(Endpoint { name: name.to_uppercase(), host, port: port.parse().ok()? })
}

fn check_bound(settings: &Settings, bound: &[Endpoint]) -> Result<(), Problem> {
    let wrong = |rule: String, remedy: &str| {
        Err(Problem { subject: settings.subject("listeners"), rule, remedy: remedy.to_owned() })
    };
    for (index, endpoint) in bound.iter().enumerate() {
        let Endpoint { name, port, host } = endpoint;
        for earlier in &bound[..index] {
            if earlier.name == *name {
                return wrong(format!("must not name the listener {name} twice"), "give each its own name");
            }
            if earlier.port == *port && *port != 0 && !is_pair_of_families(&earlier.host, host) {
                return wrong(format!("must not use port {port} twice"), "give each listener its own port");
            }
        }
    }
    Ok(())
}

/// Whether one host is an IPv4 and the other an IPv6 address. Such listeners may share a port (KIP-797).
pub(crate) fn is_pair_of_families(left: &Option<String>, right: &Option<String>) -> bool {
    let family = |host: &Option<String>| {
        let address = host.as_ref()?.parse::<std::net::IpAddr>().ok()?;
        Some(address.is_ipv6())
    };
    matches!((family(left), family(right)), (Some(left), Some(right)) if left != right)
}

pub(crate) fn is_every_interface(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_unspecified())
}

fn check_advertised(
    settings: &Settings,
    listeners: &[Listener],
    advertised: Vec<Endpoint>,
) -> Result<Vec<Endpoint>, Problem> {
    let wrong =
        |rule: String, remedy: String| Err(Problem { subject: settings.subject("advertised.listeners"), rule, remedy });
    for (index, Endpoint { name, host, port }) in advertised.iter().enumerate() {
        if advertised[..index].iter().any(|earlier| earlier.name == *name) {
            return wrong(format!("must not name the listener {name} twice"), "name it once".to_owned());
        }
        if !listeners.iter().any(|listener| listener.name == *name) {
            let names: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
            let rule = format!("must name listeners of `listeners` ({}), and {name} is none of them", names.join(", "));
            return wrong(rule, format!("add {name}://:{port} to listeners"));
        }
        if let Some(host) = host.as_ref().filter(|host| is_every_interface(host)) {
            let rule = format!("must not advertise {host}, to which no client can connect");
            return wrong(rule, "write the name or address of this machine as its clients know it".to_owned());
        }
    }
    Ok(advertised)
}

fn inter_broker(settings: &Settings, advertised: &[Endpoint]) -> Result<String, Problem> {
    let key = "inter.broker.listener.name";
    let written = settings.some_text(key).map(str::to_uppercase);
    if written.is_some() && settings.is_written("security.inter.broker.protocol") {
        return Err(Problem {
            subject: settings.subject(key),
            rule: "must not be set together with security.inter.broker.protocol".to_owned(),
            remedy: "take the latter out".to_owned(),
        });
    }
    match (written, advertised) {
        (None, [only]) => Ok(only.name.clone()), // Unlike Kafka, a single listener need not be named.
        (written, _) => {
            // Without `inter.broker.listener.name`, use the listener named after the inter-broker protocol.
            let protocol = settings.text("security.inter.broker.protocol").unwrap_or("PLAINTEXT");
            let name = written.unwrap_or_else(|| protocol.to_owned());
            let names: Vec<&str> = advertised.iter().map(|endpoint| endpoint.name.as_str()).collect();
            if names.contains(&name.as_str()) {
                return Ok(name);
            }
            Err(Problem {
                subject: settings.subject(key),
                rule: format!("must be one of the advertised listeners, and {name} is not"),
                remedy: format!("set it to {}", names.join(" or ")),
            })
        }
    }
}
