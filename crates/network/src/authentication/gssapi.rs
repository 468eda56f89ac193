//! SASL/GSSAPI on a listener: the crate `kerberos` verifies the client, and the rules turn it into a user.
use std::sync::Arc;

use env::BoxFuture;
use kerberos::{Acceptor, AcceptorExchange, AcceptorStep, Cause, KerberosError};
use security::sasl::Authenticated;
use security::{KerberosRules, Principal};

#[derive(Clone)]
pub struct Gssapi {
    pub acceptor: Acceptor,
    pub rules: Arc<KerberosRules>,
}

pub(crate) enum GssapiStep {
    Challenge(AcceptorExchange, Vec<u8>),
    Authenticated(Authenticated),
    Failed(KerberosError),
}

impl Gssapi {
    /// Processes the client's first message, for which the keytab is read on another thread.
    pub(super) fn begin(&self, token: &[u8]) -> BoxFuture<GssapiStep> {
        let (acceptor, token) = (self.acceptor.clone(), token.to_vec());
        Box::pin(async move {
            match acceptor.accept(token).await {
                Ok((exchange, challenge)) => GssapiStep::Challenge(exchange, challenge),
                Err(error) => GssapiStep::Failed(error),
            }
        })
    }

    pub(super) fn next(&self, mut exchange: AcceptorExchange, message: &[u8]) -> GssapiStep {
        match exchange.next(message) {
            Ok(AcceptorStep::Challenge(challenge)) => GssapiStep::Challenge(exchange, challenge),
            Ok(AcceptorStep::Authenticated) => match self.rules.map(&exchange.client, self.acceptor.default_realm()) {
                // As in Kafka, a session outlives its ticket.
                Ok(user) => GssapiStep::Authenticated(Authenticated {
                    principal: Principal::user(user),
                    is_token_authenticated: false,
                    expires_ms: None,
                }),
                Err(why) => GssapiStep::Failed(KerberosError::new(Cause::Principal, why)),
            },
            Err(error) => GssapiStep::Failed(error),
        }
    }
}

/// Kafka's message, followed by the kind of the cause, which a server of Kerberos tells its clients too.
pub(super) fn message_for_client(error: &KerberosError) -> String {
    let kafkas = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";
    match error.cause {
        Cause::Other => kafkas.to_owned(),
        cause => format!("{kafkas}: the broker finds that {}", cause.summary()),
    }
}
