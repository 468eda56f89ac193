//! Sends the queries of links to a broker that can respond, and repeats them while leaders or coordinators change.
use std::time::Duration;

use env::Instant;
use private_api::Query;
use protocol::ErrorCode;

use super::status::{no_such_link, stored};
use crate::request_routing::is_coordinator_error;
use crate::{Error, ErrorKind, Session, Topics, inspect};

/// A broker responds with BROKER_NOT_AVAILABLE whenever it cannot read a log or the other cluster. An election ends within
/// this time, and a wrong password does not.
const UNAVAILABLE_RETRY_MAX: Duration = Duration::from_secs(10);

pub(super) async fn ask_any<Q: Query>(session: &Session, query: &Q) -> Result<Q::Result, Error> {
    let retries = Retries::begin(session);
    if session.client.cluster().brokers.is_empty() {
        session.metadata(Topics::None).await?;
    }

    let attempt = || async { inspect::ask_on(&session.client.any().await?, -1, query, session.timeout).await };
    loop {
        match session.across_restarts(attempt).await {
            Ok(result) => return Ok(result),
            Err(error) if error.kind == ErrorKind::Unreachable => return Err(error),
            Err(error) => {
                retries.backoff(Error { message: error.message.replace("broker -1", "a broker"), ..error }).await?
            }
        }
    }
}

pub(super) async fn ask_coordinator<Q: Query>(session: &Session, name: &str, query: &Q) -> Result<Q::Result, Error> {
    let retries = Retries::begin(session);
    loop {
        let status = stored(session, name).await?.ok_or_else(|| no_such_link(name))?;
        let outcome = match status.coordinator {
            Some(coordinator) => inspect::ask(session, coordinator, query).await,
            None => Err(unreachable(format!("the link {name} has no coordinator"))),
        };
        match outcome {
            Ok(result) => return Ok(result),
            Err(error) => retries.backoff(error).await?,
        }
    }
}

pub(super) fn unreachable(message: String) -> Error {
    Error { kind: ErrorKind::Unreachable, ..Error::new(message) }.hint("`ottla cluster health` says why")
}

/// The retries of one query.
pub(super) struct Retries<'a> {
    session: &'a Session,
    deadline: Instant,
    unavailable_deadline: Instant,
}

impl<'a> Retries<'a> {
    pub fn begin(session: &'a Session) -> Self {
        let deadline = session.deadline();
        Retries {
            session,
            deadline,
            unavailable_deadline: deadline.min(session.env.clock.now() + UNAVAILABLE_RETRY_MAX),
        }
    }

    /// Waits for the next attempt, or returns the error if there is none.
    pub async fn backoff(&self, error: Error) -> Result<(), Error> {
        let (deadline, error) = match error.code {
            Some(code @ ErrorCode::BrokerNotAvailable) => {
                // The code is not the cause, which the text names.
                let message = error.message.replace(&format!(" ({code}, {})", code.code()), "");
                (self.unavailable_deadline, Error { message, ..error })
            }
            Some(code) if is_coordinator_error(code.code()) => (self.deadline, unreachable(error.message)),
            _ if error.kind == ErrorKind::Unreachable => (self.deadline, error),
            _ => return Err(error),
        };
        if self.session.backoff(deadline).await { Ok(()) } else { Err(error) }
    }
}
