//! The ports of the brokers of `ottla dev --port`: those that follow from the first, or free ones.
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use env::real::Runtime;
use env::{ListenOptions, Listener, Net};

pub const DEFAULT_PORT: u16 = 9092;
/// These offsets from a broker's Kafka port give 9644 and 9680 for 9092, the defaults of a single broker.
const TO_HTTP_PORT: u16 = 552;
const TO_CONSOLE_PORT: u16 = 588;
/// Only the broker on the default port gets these, since the next ports are those of Kafka Connect and other programs.
const REGISTRY_PORT: u16 = 8081;
const PROXY_PORT: u16 = 8082;

/// The ports of one broker.
#[derive(Clone, Copy)]
pub struct Ports {
    pub kafka: u16,
    pub controller: u16,
    pub http: u16,
    pub console: u16,
    pub registry: u16,
    pub proxy: u16,
}

/// The ports of all brokers. The brokers cannot pick free ports themselves: they must know the controllers' ports before
/// they start, and a restarted one needs the same ports again.
pub struct Reservation {
    pub brokers: Vec<Ports>,
    /// These sockets are bound with SO_REUSEADDR, and never listen. So a broker can bind their ports, but the system
    /// gives them to nobody who asks for a free one.
    sockets: Vec<Box<dyn Listener>>,
}

/// Parses `--port`. The upper bound leaves room for the ports that follow from it.
pub fn parse(text: &str) -> Result<u16, String> {
    let port = text.parse().ok().filter(|port| matches!(port, 0 | 1024..=60000));
    port.ok_or_else(|| "write a port from 1024 to 60000, or 0 for free ports".to_owned())
}

impl Reservation {
    /// The brokers get `first` and the next ports, and the controllers the ones after these. With 0, all get free ports.
    pub fn new(first: u16, count: u16) -> io::Result<Reservation> {
        let net = Runtime::new(1)?.env().net;
        let mut this = Reservation { brokers: Vec::new(), sockets: Vec::new() };
        for kafka in first..first + count {
            let mut hold = |port| this.hold(&*net, port);
            let mut usual = |port: u16, service: &str| match kafka {
                DEFAULT_PORT => hold(port).or_else(|_| {
                    eprintln!("ottla: port {port} is taken, so the {service} gets a free one");
                    hold(0)
                }),
                _ => hold(0),
            };
            let (registry, proxy) = (usual(REGISTRY_PORT, "schema registry")?, usual(PROXY_PORT, "REST proxy")?);
            let ports = match first {
                0 => {
                    Ports { kafka: hold(0)?, controller: hold(0)?, http: hold(0)?, console: hold(0)?, registry, proxy }
                }
                _ => Ports {
                    kafka,
                    controller: kafka + count,
                    http: kafka + TO_HTTP_PORT,
                    // Nobody has asked for this very port, so another program on it must not prevent the start.
                    console: hold(kafka + TO_CONSOLE_PORT).or_else(|_| hold(0))?,
                    registry,
                    proxy,
                },
            };
            this.brokers.push(ports);
        }
        Ok(this)
    }

    fn hold(&mut self, net: &dyn Net, port: u16) -> io::Result<u16> {
        let options = ListenOptions { is_deferred: true, ..ListenOptions::default() };
        // The wildcard address covers both 127.0.0.1 and [::1].
        let socket = net
            .listen(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), options)
            .or_else(|_| net.listen(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), options))?;
        let port = socket.local_address().port();
        self.sockets.push(socket);
        Ok(port)
    }
}

impl Ports {
    /// The settings that give these ports to a broker.
    pub fn settings(self, has_controller_listener: bool) -> Vec<String> {
        let mut listeners = format!("listeners=PLAINTEXT://localhost:{}", self.kafka);
        if has_controller_listener {
            listeners += &format!(",CONTROLLER://localhost:{}", self.controller);
        }
        vec![
            listeners,
            format!("ottla.console.listener=127.0.0.1:{}", self.console),
            format!("ottla.http.listener=127.0.0.1:{}", self.http),
            format!("ottla.proxy.listener=127.0.0.1:{}", self.proxy),
            format!("ottla.registry.listener=127.0.0.1:{}", self.registry),
        ]
    }
}
