//! The events of the audit log: authentications, denied requests, and changes to the cluster.
use std::net::IpAddr;
use std::sync::Arc;

use metadata::{Operation, ResourceType};
use protocol::{ApiKey, ErrorCode};
use security::Principal;

use crate::authentication::failure::AuthenticationFailure;

/// Receives audit events. It is called on the request path, so it must not block.
pub trait Audit: Send + Sync {
    fn record(&self, who: &Principal, address: IpAddr, event: &Event<'_>);
}

#[derive(Clone, Copy, Debug)]
pub enum Event<'e> {
    /// An authentication has succeeded, or has failed for `user`. `mechanism` is the SASL mechanism, or `TLS`.
    Authentication { listener: &'e str, mechanism: &'e str, failure: Option<&'e str>, user: Option<&'e str> },
    /// The authorizer has denied an operation on a resource that the client named in its request.
    Refused { api: ApiKey, operation: Operation, resource: ResourceType, name: &'e str },
    /// A client has requested a change to the cluster. `errors` are the error codes of the response. If there was no
    /// response, for example because the client disconnected, the change may still have been made.
    Changed { api: ApiKey, subjects: &'e [String], errors: Option<&'e [ErrorCode]> },
}

/// Records the authentications of one connection in the audit log.
#[derive(Clone)]
pub(crate) struct AuthenticationAudit {
    pub audit: Arc<dyn Audit>,
    pub listener: Arc<str>,
    pub address: IpAddr,
}

impl AuthenticationAudit {
    pub fn succeeded(&self, who: &Principal, mechanism: &str) {
        let event = Event::Authentication { listener: &self.listener, mechanism, failure: None, user: None };
        self.audit.record(who, self.address, &event);
    }

    /// `who` is anonymous unless the connection has authenticated before.
    pub fn failed(&self, who: &Principal, failure: &AuthenticationFailure) {
        let AuthenticationFailure { mechanism, user, reason } = failure;
        let event =
            Event::Authentication { listener: &self.listener, mechanism, failure: Some(reason), user: user.as_deref() };
        self.audit.record(who, self.address, &event);
    }
}

/// A text that a client has supplied is truncated to this size before it is logged.
pub const TEXT_BYTES_MAX: usize = 1024;

/// Truncates a text that a client has supplied, so that it can be logged.
pub fn truncated(text: &str) -> String {
    match text.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
