//! What an auditor asks for: who has logged in, who was refused what, and who has changed what. Knows no file: `node`
//! writes the events down.
use std::net::IpAddr;
use std::sync::Arc;

use metadata::{Operation, ResourceType};
use protocol::{ApiKey, ErrorCode};
use security::Principal;

use crate::authentication::failure::AuthenticationFailure;

/// Takes note of events. Requests call this on their way, so it must not wait.
pub trait Audit: Send + Sync {
    fn record(&self, who: &Principal, address: IpAddr, event: &Event<'_>);
}

#[derive(Clone, Copy, Debug)]
pub enum Event<'e> {
    /// Somebody has proven who it is, or has failed to. `mechanism` is SASL's, or `TLS`. `user` is the name
    /// that a client has tried without success.
    Authentication { listener: &'e str, mechanism: &'e str, failure: Option<&'e str>, user: Option<&'e str> },
    /// A client lacked a right on a resource that it has named.
    Refused { api: ApiKey, operation: Operation, resource: ResourceType, name: &'e str },
    /// A client has asked for a change of the cluster. `errors` are those in the response. Without a response, as
    /// when the client has left, the change may have been made all the same.
    Changed { api: ApiKey, subjects: &'e [String], errors: Option<&'e [ErrorCode]> },
}

/// Notes the authentications of one connection.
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

/// A subject, or any other text of a client, is truncated to this size.
pub const TEXT_BYTES_MAX: usize = 1024;

/// Bounds a client's text for a log.
pub fn truncated(text: &str) -> String {
    match text.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
