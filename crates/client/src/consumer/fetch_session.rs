//! A consumer's side of a fetch session (KIP-227). After one full request, each Fetch names only the partitions whose
//! offset has changed, and those that the broker should forget.
use std::collections::BTreeMap;

use env::collections::Collect;
use protocol::ErrorCode;
use record::TopicPartition;

/// A request with this epoch closes its session.
pub const FINAL_EPOCH: i32 = -1;
/// A request with this epoch names all partitions, closes the session that it names, and asks for a new one.
const INITIAL_EPOCH: i32 = 0;
const NO_SESSION: i32 = 0;

#[derive(Default)]
pub struct FetchSession {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// The fetch offset that the broker has for each partition of the session.
    offsets: BTreeMap<TopicPartition, i64>,
}

/// What the next Fetch request says about its session.
#[derive(Debug, Eq, PartialEq)]
pub struct SessionRequest<'a> {
    pub id: i32,
    pub epoch: i32,
    pub changed: Vec<&'a TopicPartition>,
    pub forgotten: Vec<TopicPartition>,
}

/// The broker has evicted the session or has missed a request, so its response has no partitions.
#[derive(Debug, Eq, PartialEq)]
pub struct SessionLost;

impl FetchSession {
    pub fn id(&self) -> Option<i32> {
        (self.id != NO_SESSION).then_some(self.id)
    }

    /// Makes `wanted`, which has no duplicates, the partitions of the session.
    pub fn next_request<'a>(
        &mut self,
        wanted: Vec<&'a TopicPartition>,
        offset_of: impl Fn(&TopicPartition) -> i64,
    ) -> SessionRequest<'a> {
        if self.epoch == INITIAL_EPOCH {
            self.offsets.clear();
        }

        let mut changed = Vec::new();
        for &partition in &wanted {
            let offset = offset_of(partition);
            if self.offsets.get(partition) != Some(&offset) {
                self.offsets.insert(partition.clone(), offset);
                changed.push(partition);
            }
        }

        let mut forgotten = Vec::new();
        if self.offsets.len() > wanted.len() {
            let wanted = wanted.into_iter().collect_set();
            forgotten.extend(self.offsets.keys().filter(|partition| !wanted.contains(partition)).cloned());
            self.offsets.retain(|partition, _| wanted.contains(partition));
        }
        SessionRequest { id: self.id, epoch: self.epoch, changed, forgotten }
    }

    pub fn handle_response(&mut self, error_code: i16, session_id: i32) -> Result<(), SessionLost> {
        let error = ErrorCode::from_code(error_code);
        let is_lost = matches!(error, Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch));
        if is_lost && self.id != NO_SESSION {
            *self = FetchSession::default();
            return Err(SessionLost);
        }

        // A broker whose cache is full responds without a session. The epoch wraps around to 1.
        self.id = session_id;
        self.epoch = if session_id == NO_SESSION { INITIAL_EPOCH } else { self.epoch.checked_add(1).unwrap_or(1) };
        Ok(())
    }

    /// Makes the next request a full one, because it is unknown whether the broker has got the last.
    pub fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_sent_while_the_broker_keeps_the_session() {
        let [first, second] = [0, 1].map(|index| TopicPartition::new("letters", index));
        let both = || vec![&first, &second];
        let request = |id, epoch, changed, forgotten| SessionRequest { id, epoch, changed, forgotten };
        let mut session = FetchSession::default();

        assert_eq!(session.next_request(both(), |_| 0), request(0, 0, both(), vec![]));
        assert_eq!(session.handle_response(0, NO_SESSION), Ok(()));
        assert_eq!(session.next_request(both(), |_| 0), request(0, 0, both(), vec![]));

        assert_eq!(session.handle_response(0, 7), Ok(()));
        assert_eq!(session.next_request(both(), |it| it.partition.into()), request(7, 1, vec![&second], vec![]));
        assert_eq!(session.handle_response(0, 7), Ok(()));
        assert_eq!(session.next_request(vec![&first], |_| 0), request(7, 2, vec![], vec![second.clone()]));

        session.restart();
        assert_eq!(session.next_request(both(), |_| 0), request(7, 0, both(), vec![]));
        assert_eq!(session.handle_response(ErrorCode::FetchSessionIdNotFound.code(), 0), Err(SessionLost));
        assert_eq!(session.next_request(both(), |_| 0), request(0, 0, both(), vec![]));
    }
}
