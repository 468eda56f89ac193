//! The audit event of a request that changes the cluster. It is recorded with the outcome of the request.
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use network::audit_events::{Audit, Event};
use protocol::{ApiKey, ErrorCode};
use security::Principal;

use crate::resource_descriptions::Subjects;

/// A change whose request is still being handled. It is audited when it is dropped, so a client cannot avoid the audit
/// log by closing its connection before the response.
pub struct PendingChange {
    /// The audit log, or `None` if the change has been withdrawn.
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

    /// Stores the outcome of the change. `codes` are all the error codes in the response.
    pub fn answered(&self, codes: &[i16]) {
        let errors = ErrorCode::ALL.iter().filter(|error| error.is_error() && codes.contains(&error.code()));
        self.errors.get_or_init(|| errors.copied().collect());
    }

    /// Discards the change without auditing it, because the request will be retried on another node.
    pub fn withdraw(mut self) {
        self.audit = None;
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        let errors = self.errors.get().map(Vec::as_slice);
        let event = Event::Changed { api: self.api, subjects: &self.subjects.0, errors };
        self.audit.iter().for_each(|audit| audit.record(&self.who, self.address, &event));
    }
}
