//! What a node authenticates with and has to renew while it runs: certificates, OAuth signing keys and Kerberos tickets.
//! Each kind renews itself. The health check learns of their problems here.
use std::sync::{Arc, Weak};

use env::sync::Mutex;

use crate::auth::certificates::Certificates;
use crate::auth::jwks::RenewalFailures;

pub(crate) struct RenewableCredentials {
    pub certificates: Arc<Certificates>,
    pub key_sets: RenewalFailures,
    pub kerberos_logins: Mutex<Vec<Weak<kerberos::Login>>>,
}

impl RenewableCredentials {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            certificates: Certificates::new(),
            key_sets: RenewalFailures::default(),
            kerberos_logins: Mutex::default(),
        })
    }

    /// The notices of the health check about credentials that have expired or cannot be renewed.
    pub fn notices(&self, now_ms: i64) -> Vec<String> {
        let mut notices = self.key_sets.notices();
        let logins = self.kerberos_logins.lock().clone();
        notices.extend(logins.iter().filter_map(|login| Some(login.upgrade()?.problem()?.to_string())));
        notices.extend(self.certificates.notices(now_ms));
        notices
    }
}
