//! What `ottla doctor` reports: the result of each step, and the problems that it can name.
use serde::Serialize;

use crate::command_error::Exit;

/// The result of one step of a connection to one address.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub step: Step,
    /// `None` if the step has succeeded.
    pub problem: Option<Problem>,
    pub message: String,
    pub remedy: Option<String>,
}

impl Finding {
    pub fn passed(step: Step, message: impl Into<String>) -> Finding {
        Finding { step, problem: None, message: message.into(), remedy: None }
    }

    pub fn failed(step: Step, problem: Problem, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { step, problem: Some(problem), message: message.into(), remedy: Some(remedy.into()) }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    Name,
    Port,
    Tls,
    Protocol,
    Sasl,
    Metadata,
    Identity,
}

/// The names of the variants are part of the JSON output.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    ClientCertificateMissing,
    ClientCertificateRefused,
    ConnectionClosed,
    ConnectionRefused,
    ControllerPort,
    CredentialsRefused,
    ExpiredCertificate,
    HttpPort,
    KerberosClock,
    KerberosEncryptionType,
    KerberosKdc,
    KerberosKeytab,
    KerberosLibrary,
    KerberosPrincipal,
    KerberosTicketCache,
    NoBrokers,
    NoResponse,
    NotKafka,
    OtherBroker,
    OtherCluster,
    SaslMissing,
    SaslUnexpected,
    Timeout,
    TlsHandshake,
    TlsMissing,
    TlsUnexpected,
    UnknownName,
    Unreachable,
    UntrustedCertificate,
    WrongHostName,
    WrongMechanism,
}

impl Problem {
    /// The exit code if this problem keeps the client from every bootstrap server.
    pub fn exit(self) -> Exit {
        use Problem::*;
        match self {
            ClientCertificateMissing | ClientCertificateRefused | CredentialsRefused | SaslMissing | WrongMechanism => {
                Exit::NotAuthorized
            }
            KerberosClock | KerberosEncryptionType | KerberosKeytab | KerberosPrincipal | KerberosTicketCache => {
                Exit::NotAuthorized
            }
            _ => Exit::Unreachable,
        }
    }
}
