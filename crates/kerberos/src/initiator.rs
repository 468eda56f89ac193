//! The client's side of one SASL/GSSAPI authentication. The server has to prove its identity too.
use std::sync::Arc;

use crate::blocking_calls::SERVICE_TICKETS;
use crate::error::SERVER_UNKNOWN;
use crate::library::{Krb5, SecurityContext, Target};
use crate::{Cause, KerberosError, Login, NO_SECURITY_LAYER};

pub struct InitiatorExchange {
    login: Arc<Login>,
    host: String,
    state: State,
}

enum State {
    AwaitsProof(SecurityContext, Target),
    AwaitsOffer(SecurityContext),
    Over,
}

impl InitiatorExchange {
    /// Gets a ticket for the broker on `host`, and returns the first message.
    pub async fn begin(login: &Arc<Login>, host: &str) -> Result<(Self, Vec<u8>), KerberosError> {
        let tickets = SERVICE_TICKETS.within_timeout(&login.env, login.tickets()).await?;
        let (service, host) = (login.settings.service.clone(), host.trim_end_matches('.').to_lowercase());
        let own_host = host.clone();
        let initiate = move || initiate(&tickets.cache, &service, &own_host);
        let begun = SERVICE_TICKETS.run(&login.env, Some(login.turn_of(&host)), initiate).await;
        let (context, target, token) = begun.inspect_err(|_| login.renew_early())?;
        Ok((Self { login: login.clone(), host, state: State::AwaitsProof(context, target) }, token))
    }

    /// Processes the server's response, and returns the next message, or `None` if the authentication is complete.
    pub async fn next(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, KerberosError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::AwaitsProof(mut context, target) => {
                let proof = response.to_vec();
                let verify = move || context.verify_server(&target, &proof).map(|()| context);
                let verified = SERVICE_TICKETS.run(&self.login.env, Some(self.login.turn_of(&self.host)), verify);
                self.state = State::AwaitsOffer(verified.await?);
                Ok(Some(Vec::new()))
            }
            State::AwaitsOffer(mut context) => match context.unwrap(response)?[..] {
                [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0 => {
                    context.wrap(&[NO_SECURITY_LAYER, 0, 0, 0]).map(Some)
                }
                _ => Err(KerberosError::new(Cause::Other, "the server demands a SASL security layer")),
            },
            State::Over => Ok(None),
        }
    }

    /// Takes note that the server has refused the ticket, which may be for a key that it no longer has.
    pub fn refused(&self) {
        self.login.renew_early();
    }
}

/// Like Java, this takes the host as it is written, and does not follow a CNAME. Only if the KDC does not know that
/// principal may the library look for the host's full name, as `krb5.conf` says.
fn initiate(cache: &str, service: &str, host: &str) -> Result<(SecurityContext, Target, Vec<u8>), KerberosError> {
    let realm = Krb5::new()?.host_realm(host).map(|realm| format!("@{realm}")).unwrap_or_default();
    let principal = format!("{service}/{host}{realm}");
    let attempt = |target| SecurityContext::initiate(cache, &target).map(|(context, token)| (context, target, token));
    let outcome = match attempt(Target::Principal(principal.clone())) {
        Err(error) if error.code == SERVER_UNKNOWN => {
            attempt(Target::Service(format!("{service}@{host}"))).or(Err(error))
        }
        outcome => outcome,
    };
    outcome.map_err(|error| error.during(format!("there is no ticket for {principal}")))
}
