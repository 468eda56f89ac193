//! Authenticates a new connection with TLS, SASL or both, within a timeout. Clients get the same errors as from Kafka's
//! `SslTransportLayer` and `SaslServerAuthenticator`.
pub(crate) mod failure;
mod gssapi;
mod sasl_authenticator;
mod sasl_context;
mod sasl_session;
mod scram_decoy;

use std::sync::Arc;
use std::time::Duration;

use env::net::Connection;
use env::{Clock, TlsServer};
use security::Principal;
use security::sasl::Authenticated;

use self::failure::AuthenticationFailure;
pub use self::gssapi::Gssapi;
use self::sasl_authenticator::{NextAction, SaslAuthenticator, Taken};
pub use self::sasl_context::{SaslContext, SaslSettings};
pub(crate) use self::sasl_session::SaslSession;
use crate::connection::{AppliedSignal, Close, ConnectionSettings, Handled, Service};
use crate::frame::{FrameError, FrameReader};
use crate::response_sender::Outgoing;

/// Authenticates the connections of one listener with its TLS and SASL settings.
pub struct Authenticator {
    pub tls: Option<Arc<dyn TlsServer>>,
    /// Maps a certificate's subject to a user name by `ssl.principal.mapping.rules`, or to `None` if no rule matches.
    pub name_of: Box<NameOf>,
    pub sasl: Option<Arc<SaslContext>>,
}

pub type NameOf = dyn Fn(&str) -> Option<String> + Send + Sync;

/// The timeout of a TLS handshake or a SASL authentication. Kafka waits for up to `connections.max.idle.ms`.
const HANDSHAKE_MAX: Duration = Duration::from_secs(30);

/// The reason why a connection was not authenticated.
#[derive(Debug)]
pub(crate) enum AuthenticationError {
    /// The peer has disconnected, or the network has failed.
    Disconnected(FrameError),
    Refused(AuthenticationFailure),
}

/// The mechanism name in the audit log for a client that authenticates with a TLS certificate.
pub(crate) const TLS: &str = "TLS";

/// An authenticated connection with its principal.
pub(crate) struct AuthenticatedConnection {
    pub connection: Connection,
    pub proven: Authenticated,
    /// The SASL session, if the client has authenticated with SASL.
    pub session: Option<SaslSession>,
}

impl Authenticator {
    /// Returns the authenticator of a PLAINTEXT listener, on which all clients are anonymous.
    pub fn plaintext() -> Self {
        Self { tls: None, name_of: Box::new(|subject| Some(subject.to_owned())), sasl: None }
    }

    pub(crate) fn is_plaintext(&self) -> bool {
        self.tls.is_none() && self.sasl.is_none()
    }

    /// Returns the principal of a client without SASL, which has shown a certificate with this subject or none.
    pub fn principal_of(&self, subject: Option<String>) -> Result<Principal, String> {
        let Some(subject) = subject else { return Ok(Principal::anonymous()) };
        let name = (self.name_of)(&subject);
        name.map(Principal::user).ok_or_else(|| format!("no rule of ssl.principal.mapping.rules names {subject}"))
    }

    /// Performs the TLS handshake and SASL authentication. `service` handles an ApiVersions request before SASL.
    pub(crate) async fn authenticate(
        &self,
        connection: Connection,
        service: &dyn Service,
        limits: &ConnectionSettings,
    ) -> Result<AuthenticatedConnection, AuthenticationError> {
        let clock = &*limits.clock;
        let refused =
            |reason| AuthenticationError::Refused(AuthenticationFailure { mechanism: TLS, user: None, reason });
        let (connection, subject) = match &self.tls {
            Some(tls) => {
                let shaken =
                    within(clock, "finished the TLS handshake", tls.accept(connection)).await.map_err(refused)?;
                let shaken = shaken.map_err(|error| refused(format!("the TLS handshake failed: {error}")))?;
                (shaken.connection, shaken.subject)
            }
            None => (connection, None),
        };
        if let Some(sasl) = &self.sasl {
            let mut authenticator = SaslAuthenticator::first();
            let outcome = within(
                clock,
                "completed SASL authentication",
                authenticate_sasl(sasl, &mut authenticator, connection, service, limits),
            )
            .await;
            return outcome.unwrap_or_else(|reason| Err(AuthenticationError::Refused(authenticator.failure(reason))));
        }
        let principal = self.principal_of(subject).map_err(refused)?;
        let proven = Authenticated { principal, is_token_authenticated: false, expires_ms: None };
        Ok(AuthenticatedConnection { connection, proven, session: None })
    }
}

/// Runs `work` with the handshake timeout. `done` completes the error message "the client had not ...".
async fn within<T>(clock: &dyn Clock, done: &str, work: impl Future<Output = T>) -> Result<T, String> {
    let deadline = clock.now() + HANDSHAKE_MAX;
    tokio::select! {
        biased;
        outcome = work => Ok(outcome),
        () = clock.sleep_until(deadline) => {
            Err(format!("the client had not {done} after {} s", HANDSHAKE_MAX.as_secs()))
        }
    }
}

async fn authenticate_sasl(
    sasl: &Arc<SaslContext>,
    authenticator: &mut SaslAuthenticator,
    connection: Connection,
    service: &dyn Service,
    limits: &ConnectionSettings,
) -> Result<AuthenticatedConnection, AuthenticationError> {
    let Connection { receiver, mut sender, peer, local, renew_at } = connection;
    let (memory, clock) = (limits.memory.clone(), limits.clock.clone());
    let mut reader = FrameReader::new(receiver, memory, clock, sasl.settings.message_bytes_max);
    let refused = |authenticator: &SaslAuthenticator, reason: &str| {
        AuthenticationError::Refused(authenticator.failure(reason.to_owned()))
    };
    // A disconnect after sending a user name or a token counts as a failed authentication.
    let left = |authenticator: &SaslAuthenticator, error| match authenticator.has_attempt() {
        true => refused(authenticator, "the connection ended during the authentication"),
        false => AuthenticationError::Disconnected(error),
    };
    loop {
        let frame = reader.next().await.map_err(|error| left(authenticator, error))?;
        let (mut outgoing, mut is_answered) = (Outgoing::default(), true);
        let action = match authenticator.take(&frame.bytes, sasl) {
            Taken::Now(action) => action,
            Taken::Later(verifying) => authenticator.resume(verifying.await, sasl),
        };
        let next = match action {
            NextAction::Versions => {
                let answered = service.begin(frame, AppliedSignal::default()).await;
                let reply = match answered {
                    Ok(Handled::Reply(reply) | Handled::Throttled { reply: Some(reply), .. }) => reply,
                    Ok(_) => return Err(refused(authenticator, "the client's request has no response")),
                    Err(Close(reason)) => return Err(refused(authenticator, &reason)),
                };
                // After an error such as UNSUPPORTED_VERSION, the client may send ApiVersions again.
                authenticator.api_versions_sent(reply.begins_with_error());
                outgoing.push(reply);
                None
            }
            NextAction::Respond(answer) => {
                outgoing.push(answer);
                None
            }
            NextAction::Proven { answer, proven, ends } => {
                is_answered = answer.is_some();
                answer.into_iter().for_each(|answer| outgoing.push(answer));
                Some(Ok((proven, ends)))
            }
            NextAction::Refused { answer, reason } => {
                if let Some(answer) = answer {
                    limits.clock.sleep_until(limits.clock.now() + sasl.settings.failure_delay).await;
                    outgoing.push(answer);
                }
                Some(Err(reason))
            }
        };
        match (next, outgoing.send(&mut *sender).await) {
            (Some(Err(reason)), _) => return Err(refused(authenticator, &reason)),
            (_, Err(error)) => return Err(left(authenticator, FrameError::Io(error))),
            (None, Ok(_)) => {}
            (Some(Ok((proven, ends))), Ok(_)) => {
                let ahead = || refused(authenticator, "the client sent requests before SASL authentication ended");
                // A client that expects no last response sends its first request at once.
                let receiver = match is_answered {
                    true => reader.into_receiver().ok_or_else(ahead)?,
                    false => reader.into_receiver_with_buffer(),
                };
                let connection = Connection { receiver, sender, peer, local, renew_at };
                let session = SaslSession::new(sasl.clone(), authenticator.mechanism(), proven.principal.clone(), ends);
                return Ok(AuthenticatedConnection { connection, proven, session: Some(session) });
            }
        }
    }
}

#[cfg(test)]
mod tests;
