//! Requests to a group or transaction coordinator. They are retried after retriable errors, since the coordinator may
//! still be loading.
use std::time::{Duration, Instant};

use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::{ErrorCode, Uuid};

use crate::connection::{Connection, Error, TIMEOUT};

#[derive(Clone, Copy)]
pub enum CoordinatorOf {
    Group = 0,
    Transaction = 1,
}

/// The backoff before a retry. Real clients wait longer, which would spoil the measurement.
const BACKOFF: Duration = Duration::from_millis(1);

const RETRIABLE: [ErrorCode; 7] = [
    ErrorCode::ConcurrentTransactions, // The markers of the last transaction are still being written.
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::RebalanceInProgress,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

/// In the consumer and share group protocols, members choose their own ids.
pub fn member_id(number: usize) -> String {
    Uuid((u128::from(std::process::id()) << 64 | number as u128).to_be_bytes()).to_string()
}

impl Connection {
    /// Retries until the response has no error. Fails at once on an error that is not in `RETRIABLE`. `ask` returns the
    /// error code and the response.
    pub fn until_accepted<T>(
        &mut self,
        what: &str,
        mut ask: impl FnMut(&mut Self) -> Result<(i16, T), Error>,
    ) -> Result<T, Error> {
        let began = Instant::now();
        loop {
            let (code, answer) = ask(self)?;
            let is_passing = RETRIABLE.iter().any(|error| error.code() == code);
            match code {
                0 => return Ok(answer),
                _ if is_passing && began.elapsed() < TIMEOUT => std::thread::sleep(BACKOFF),
                _ => return Err(format!("{what}: error {code}").into()),
            }
        }
    }

    /// Waits until the key has a coordinator. The first FindCoordinator creates the internal topic.
    pub fn until_coordinated(&mut self, of: CoordinatorOf, key: &str) -> Result<(), Error> {
        let wanted =
            FindCoordinatorRequest { key_type: of as i8, coordinator_keys: vec![key.to_owned()], ..Default::default() };
        self.until_accepted("FindCoordinator", |wire| {
            let found = wire.ask(&wanted, 4)?;
            Ok((found.coordinators.first().ok_or("FindCoordinator responded without the key")?.error_code, ()))
        })
    }
}
