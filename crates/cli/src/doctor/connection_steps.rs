//! Follows a connection to one address step by step, from the name to the first Metadata response, and explains the first
//! step that fails.
use std::io;

use client::{Address, CallError, ConnectFailure, Connection, ConnectionOptions, Credentials, SecuritySettings};
use env::Env;
use env::tls::TlsFailureCause;
use kerberos::Cause;
use protocol::metadata_request::MetadataRequest;
use protocol::metadata_response::MetadataResponse;
use protocol::{ApiKey, ErrorCode};

use super::finding::{Finding, Problem, Step};
use super::probes::{self, ProbeError, Protocol, within};

const USE_CLIENT_PORT: &str = "use the port of a listener for clients, from the broker's `listeners`: usually 9092";

/// The client's settings. `env` has neither TLS nor SASL, so that each can be tried by itself.
#[derive(Clone)]
pub struct ConnectionSteps {
    pub env: Env,
    pub security: SecuritySettings,
    pub options: ConnectionOptions,
}

impl ConnectionSteps {
    /// Adds each step that succeeds to `passed`. The error is the step that has failed.
    pub async fn follow(
        &self,
        address: &Address,
        passed: &mut Vec<Finding>,
    ) -> Result<(Connection, MetadataResponse), Finding> {
        let mut bare = self.connect(address, passed).await?;
        if let Some(tls) = &self.security.tls {
            let handshake = within(&self.env, self.options.connect_timeout, tls.connect(bare, &address.host)).await;
            bare = match handshake.flatten() {
                Ok(encrypted) => encrypted,
                Err(error) => return Err(self.failed_handshake(address, &error).await),
            };
        }
        self.check_protocol(address, &mut bare, passed).await?;

        // From here on the client library connects, as it does for every other command. The bare connection stays
        // unauthenticated, so that it can ask for the listener's SASL mechanisms if that fails.
        let secured = self.security.clone().secure(&self.env);
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let served = async {
            let connection = Connection::open(&secured, address, &self.options).await?;
            passed.extend(self.login().map(|(_, login)| Finding::passed(Step::Sasl, format!("{login} is accepted"))));
            let metadata = connection.call(&request).await?;
            Ok((connection, metadata))
        };
        match Box::pin(served).await {
            // The library of Kerberos makes up for a wrong clock, which fails Java's clients on this machine.
            Ok(served) => match &self.security.sasl {
                Some(Credentials::Kerberos(login)) if let Some(problem) = login.problem() => {
                    Err(refused_by_kerberos(&problem.to_string()))
                }
                _ => Ok(served),
            },
            Err(error) => Err(self.failed_request(&mut bare, &error).await),
        }
    }

    async fn connect(&self, address: &Address, passed: &mut Vec<Finding>) -> Result<env::Connection, Finding> {
        let Address { host, port } = address;
        let timeout = self.options.connect_timeout;
        let unknown = |why: &dyn std::fmt::Display| {
            let remedy = "check its spelling and this machine's DNS; the name of a container or a pod is known only in \
                          its own network";
            Finding::failed(Step::Name, Problem::UnknownName, format!("{host} does not resolve: {why}"), remedy)
        };
        let sockets = within(&self.env, timeout, self.env.net.resolve(host, *port)).await;
        let sockets = sockets.flatten().map_err(|error| unknown(&error))?;
        let ips = sockets.iter().map(|socket| socket.ip().to_string()).collect::<Vec<_>>().join(", ");
        if ips != *host {
            passed.push(Finding::passed(Step::Name, format!("{host} resolves to {ips}")));
        }
        let (reason, kind) = match connections::reach(&self.env, address, timeout).await {
            Ok(connection) => {
                passed.push(Finding::passed(Step::Port, format!("{} accepts connections", connection.peer)));
                return Ok(connection);
            }
            Err(CallError::Connect { reason, kind, .. }) => (reason, kind),
            Err(other) => (other.to_string(), ConnectFailure::Network),
        };
        let (problem, remedy) = match kind {
            ConnectFailure::Lookup => return Err(unknown(&reason)),
            ConnectFailure::Refused => (
                Problem::ConnectionRefused,
                "start the broker, or compare the port with its `listeners`; one on localhost cannot be reached from \
                 other hosts, and a container must publish its port",
            ),
            ConnectFailure::Timeout => {
                (Problem::Timeout, "check that the host is up, and that no firewall drops packets to this port")
            }
            _ => (Problem::Unreachable, "check that the broker runs, and the routes and firewalls to its host"),
        };
        Err(Finding::failed(Step::Port, problem, format!("cannot connect to {address}: {reason}"), remedy))
    }

    async fn failed_handshake(&self, address: &Address, error: &io::Error) -> Finding {
        if let Some(finding) = refused_by_tls(error) {
            return finding;
        }
        match self.first_spoken(address, [Protocol::Kafka, Protocol::Http]).await {
            Some(Protocol::Kafka) => Finding::failed(
                Step::Tls,
                Problem::TlsUnexpected,
                "the client uses TLS, and this listener does not",
                format!("set security.protocol={}, or use the port of a listener with TLS", self.protocol_with(false)),
            ),
            Some(_) => http_port(Step::Tls),
            None => Finding::failed(Step::Tls, Problem::TlsHandshake, error.to_string(), USE_CLIENT_PORT),
        }
    }

    async fn check_protocol(
        &self,
        address: &Address,
        bare: &mut env::Connection,
        passed: &mut Vec<Finding>,
    ) -> Result<(), Finding> {
        let response = within(&self.env, self.options.connect_timeout, probes::api_versions(bare)).await;
        let response = response.map_err(ProbeError::Io).flatten();
        // With TLS 1.3 a client learns only from its first read that the server has refused its certificate.
        if let Err(ProbeError::Io(error)) = &response
            && let Some(finding) = refused_by_tls(error)
        {
            return Err(finding);
        }
        if self.security.tls.is_some() {
            passed.push(Finding::passed(Step::Tls, "the handshake succeeds, and the certificate is trusted"));
        }
        match response {
            Ok(versions) if versions.api_keys.iter().any(|api| api.api_key == ApiKey::Metadata.code()) => {
                passed.push(Finding::passed(Step::Protocol, "a broker responds in Kafka's protocol"));
                Ok(())
            }
            Ok(_) => {
                let message = "this is a controller listener, which serves no clients";
                Err(Finding::failed(Step::Protocol, Problem::ControllerPort, message, USE_CLIENT_PORT))
            }
            Err(error) => Err(self.not_kafka(address, error).await),
        }
    }

    async fn not_kafka(&self, address: &Address, error: ProbeError) -> Finding {
        let spoken = match &error {
            ProbeError::OtherBytes([b'H', b'T', b'T', b'P']) => Some(Protocol::Http),
            _ if self.security.tls.is_some() => None,
            // Many HTTP servers wait for the end of a line, and many TLS servers close without an alert.
            _ => self.first_spoken(address, [Protocol::Tls, Protocol::Http]).await,
        };
        let (problem, message, remedy) = match (spoken, error) {
            (Some(Protocol::Tls), _) => {
                let message = "this listener uses TLS, and the client does not";
                let remedy = format!(
                    "give --command-config a file with security.protocol={}, and with ssl.truststore.location for a \
                     private CA",
                    self.protocol_with(true)
                );
                return Finding::failed(Step::Tls, Problem::TlsMissing, message, remedy);
            }
            (Some(_), _) => return http_port(Step::Protocol),
            (None, ProbeError::OtherBytes(bytes)) => {
                let message = format!("another protocol responds, beginning with \"{}\"", bytes.escape_ascii());
                (Problem::NotKafka, message, USE_CLIENT_PORT)
            }
            (None, ProbeError::Io(error)) if error.kind() == io::ErrorKind::TimedOut => (
                Problem::NoResponse,
                format!("the server accepts the connection, but sends {error}"),
                "check that this is a broker's port; the broker may be frozen, or at its max.connections",
            ),
            (None, ProbeError::Io(_)) => (
                Problem::ConnectionClosed,
                "the server closes the connection without a response".to_owned(),
                "a proxy or a container's published port may have no broker behind it; otherwise the broker's log says \
                 why, such as max.connections.per.ip",
            ),
        };
        Finding::failed(Step::Protocol, problem, message, remedy)
    }

    /// Explains why a broker that responds to ApiVersions does not serve this client.
    async fn failed_request(&self, bare: &mut env::Connection, error: &CallError) -> Finding {
        let login = self.login();
        let handshake = probes::sasl_handshake(bare, login.as_ref().map_or("", |(mechanism, _)| *mechanism));
        let handshake = within(&self.env, self.options.connect_timeout, handshake).await.ok().flatten();
        let code = handshake.as_ref().and_then(|response| ErrorCode::from_code(response.error_code));
        let offered = handshake.map(|response| response.mechanisms.join(", ")).unwrap_or_default();
        let transport = if self.security.tls.is_some() { "SSL" } else { "PLAINTEXT" };
        let (problem, message, remedy) = match (login, code, error) {
            (None, Some(ErrorCode::UnsupportedSaslMechanism), _) => (
                Problem::SaslMissing,
                format!("this listener requires SASL authentication by one of: {offered}"),
                format!(
                    "give --command-config a file with security.protocol=SASL_{transport}, sasl.mechanism and the \
                     credentials"
                ),
            ),
            (Some((mechanism, _)), Some(ErrorCode::UnsupportedSaslMechanism), _) => (
                Problem::WrongMechanism,
                format!("this listener does not offer {mechanism}"),
                format!("set sasl.mechanism to one of: {offered}"),
            ),
            (Some(_), Some(ErrorCode::IllegalSaslState), _) => (
                Problem::SaslUnexpected,
                "the client uses SASL, and this listener does not".to_owned(),
                format!("set security.protocol={transport}, or use the port of a listener with SASL"),
            ),
            (Some((mechanism, login)), _, CallError::Connect { kind: ConnectFailure::Authentication, reason, .. }) => {
                let remedy = match mechanism {
                    "GSSAPI" => return refused_by_kerberos(&format!("{login} is refused: {reason}")),
                    "OAUTHBEARER" => {
                        "check the OAuth provider's settings, and the token's issuer, audience and expiry; for Amazon \
                         MSK, the IAM policy and the region"
                    }
                    "PLAIN" => "compare the user name and the password with the listener's sasl.jaas.config",
                    _ => "check the user name and the password; each SCRAM mechanism has credentials of its own",
                };
                (Problem::CredentialsRefused, format!("{login} is refused: {reason}"), remedy.to_owned())
            }
            _ => {
                let remedy = "the broker may be starting, stopping or overloaded; its log says why";
                return Finding::failed(Step::Metadata, Problem::NoResponse, error.to_string(), remedy);
            }
        };
        Finding::failed(Step::Sasl, problem, message, remedy)
    }

    async fn first_spoken(&self, address: &Address, [first, second]: [Protocol; 2]) -> Option<Protocol> {
        let speaks = |protocol| probes::speaks(&self.env, address, protocol, self.options.connect_timeout);
        match tokio::join!(speaks(first), speaks(second)) {
            (true, _) => Some(first),
            (false, is_second) => is_second.then_some(second),
        }
    }

    /// The SASL mechanism, and a description of the credentials that has no secret.
    fn login(&self) -> Option<(&'static str, String)> {
        let (mechanism, who) = match self.security.sasl.as_ref()? {
            Credentials::Password { mechanism, user, .. } => (mechanism.name(), format!("the user {user}")),
            Credentials::DelegationToken { mechanism, .. } => (mechanism.name(), "the delegation token".to_owned()),
            Credentials::Token { .. } => ("OAUTHBEARER", "the token".to_owned()),
            Credentials::Kerberos(login) => ("GSSAPI", login.principal().unwrap_or_else(|| "the ticket cache".into())),
        };
        Some((mechanism, format!("{who} ({mechanism})")))
    }

    /// The value of `security.protocol` that keeps the client's SASL setting.
    fn protocol_with(&self, has_tls: bool) -> String {
        let sasl = if self.security.sasl.is_some() { "SASL_" } else { "" };
        format!("{sasl}{}", if has_tls { "SSL" } else { "PLAINTEXT" })
    }
}

/// The message is this client's or the broker's. Apache Kafka names no cause.
fn refused_by_kerberos(message: &str) -> Finding {
    let cause = Cause::named_in(message);
    let problem = match cause {
        Some(Cause::Clock) => Problem::KerberosClock,
        Some(Cause::EncryptionType) => Problem::KerberosEncryptionType,
        Some(Cause::Kdc) => Problem::KerberosKdc,
        Some(Cause::Keytab) => Problem::KerberosKeytab,
        Some(Cause::Library) => Problem::KerberosLibrary,
        Some(Cause::Principal | Cause::TrustPath) => Problem::KerberosPrincipal,
        Some(Cause::TicketCache) => Problem::KerberosTicketCache,
        Some(Cause::Other | Cause::Replay) | None => Problem::CredentialsRefused,
    };
    let remedy = cause.map_or("the broker's log says why", Cause::remedy);
    Finding::failed(Step::Sasl, problem, message.replace(&format!("; {remedy}"), ""), remedy)
}

fn http_port(step: Step) -> Finding {
    Finding::failed(step, Problem::HttpPort, "this port serves HTTP, not Kafka's protocol", USE_CLIENT_PORT)
}

/// Explains an error if it comes from a check or an alert of TLS, rather than from the socket.
fn refused_by_tls(error: &io::Error) -> Option<Finding> {
    let failure = probes::tls_failure(error)?;
    let (problem, remedy) = match failure.cause {
        TlsFailureCause::Other => {
            (Problem::TlsHandshake, "compare the ssl.* settings of the client with those of the listener")
        }
        TlsFailureCause::OwnCertificateMissing => (
            Problem::ClientCertificateMissing,
            "set ssl.keystore.location in --command-config, or ssl.certificate.location and ssl.key.location",
        ),
        TlsFailureCause::OwnCertificateRefused => {
            (Problem::ClientCertificateRefused, "use a valid certificate from a CA that the listener's truststore has")
        }
        TlsFailureCause::PeerCertificateExpired => (
            Problem::ExpiredCertificate,
            "replace the listener's keystore file, which Ottla reads again by itself, or set this machine's clock",
        ),
        TlsFailureCause::PeerCertificateUntrusted => (
            Problem::UntrustedCertificate,
            "name the cluster's CA in --command-config, as ssl.truststore.location or ssl.ca.location",
        ),
        TlsFailureCause::WrongHostName => (
            Problem::WrongHostName,
            "the certificate needs the names of the bootstrap servers and those in advertised.listeners",
        ),
    };
    Some(Finding::failed(Step::Tls, problem, &failure.message, remedy))
}
