//! What an auditor asks for: who has logged in, who was refused what, and who has changed what. Knows no file: `node`
//! writes the events down.
mod broker_changes;
mod controller_changes;
mod subjects;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use metadata::{Operation, ResourceType};
use protocol::{ApiKey, ErrorCode};
use security::Principal;

pub(crate) use self::broker_changes::changes_at_broker;
pub(crate) use self::controller_changes::changes_at_controller;
pub(crate) use self::subjects::{Subjects, truncated};
use crate::login::Failure;

/// Takes note of events. Requests call this on their way, so it must not wait.
pub trait Audit: Send + Sync {
    fn note(&self, who: &Principal, address: IpAddr, event: &Event<'_>);
}

#[derive(Clone, Copy, Debug)]
pub enum Event<'e> {
    /// Somebody has proven who it is, or has failed to. `mechanism` is SASL's, or `TLS`. `user` is the name
    /// that a client has tried without success.
    Login { listener: &'e str, mechanism: &'e str, failure: Option<&'e str>, user: Option<&'e str> },
    /// A client lacked a right on a resource that it has named.
    Refused { api: ApiKey, operation: Operation, resource: ResourceType, name: &'e str },
    /// A client has asked for a change of the cluster. `errors` are those in the response. Without a response, as
    /// when the client has left, the change may have been made all the same.
    Changed { api: ApiKey, subjects: &'e [String], errors: Option<&'e [ErrorCode]> },
}

/// Notes the authentications of one connection.
#[derive(Clone)]
pub(crate) struct LoginAudit {
    pub audit: Arc<dyn Audit>,
    pub listener: Arc<str>,
    pub address: IpAddr,
}

impl LoginAudit {
    pub fn succeeded(&self, who: &Principal, mechanism: &str) {
        let event = Event::Login { listener: &self.listener, mechanism, failure: None, user: None };
        self.audit.note(who, self.address, &event);
    }

    /// `who` is anonymous unless the connection has authenticated before.
    pub fn failed(&self, who: &Principal, failure: &Failure) {
        let Failure { mechanism, user, reason } = failure;
        let event = Event::Login { listener: &self.listener, mechanism, failure: Some(reason), user: user.as_deref() };
        self.audit.note(who, self.address, &event);
    }
}

/// A change that is under way. It is noted when it is dropped, so a client cannot avoid the audit log by closing its
/// connection before the response.
pub(crate) struct PendingChange {
    /// `None` once the change is withdrawn.
    audit: Option<Arc<dyn Audit>>,
    who: Arc<Principal>,
    address: IpAddr,
    api: ApiKey,
    subjects: Subjects,
    errors: OnceLock<Vec<ErrorCode>>,
}

impl PendingChange {
    pub fn new(audit: &Arc<dyn Audit>, who: &Arc<Principal>, address: IpAddr, api: ApiKey, subjects: Subjects) -> Self {
        Self { audit: Some(audit.clone()), who: who.clone(), address, api, subjects, errors: OnceLock::new() }
    }

    /// `codes` are all error codes of the response.
    pub fn answered(&self, codes: &[i16]) {
        let errors = ErrorCode::ALL.iter().filter(|error| error.is_error() && codes.contains(&error.code()));
        self.errors.get_or_init(|| errors.copied().collect());
    }

    /// Notes nothing, because another node gets the request.
    pub fn withdraw(mut self) {
        self.audit = None;
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        let errors = self.errors.get().map(Vec::as_slice);
        let event = Event::Changed { api: self.api, subjects: &self.subjects.0, errors };
        self.audit.iter().for_each(|audit| audit.note(&self.who, self.address, &event));
    }
}
