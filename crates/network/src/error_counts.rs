//! Counts the error codes in responses per API, like `ErrorsPerSec` of Kafka's `RequestMetrics`. A code counts once for
//! each occurrence in a response. An API's counters are allocated with its first response.
use std::sync::OnceLock;

use env::counters::Counter;
use protocol::{ErrorCode, Message};

pub struct ErrorCounts {
    by_api: Box<[OnceLock<Box<Counts>>]>,
}

/// One counter for each error code, in the order of the codes.
type Counts = [Counter; ErrorCode::ALL.len()];

const CODE_MIN: i16 = ErrorCode::ALL[0].code();

impl ErrorCounts {
    pub fn new(apis: usize) -> Self {
        Self { by_api: (0..apis).map(|_| OnceLock::new()).collect() }
    }

    pub fn count<M: Message>(&self, api: usize, version: i16, response: &M) {
        let Some(of_api) = self.of_api(api) else { return };
        response.each_error_code(version, &mut |code| add(of_api, code));
    }

    /// Counts the error codes of a response that is already encoded.
    pub fn count_codes(&self, api: usize, codes: Vec<i16>) {
        let Some(of_api) = self.of_api(api) else { return };
        codes.into_iter().for_each(|code| add(of_api, code));
    }

    #[inline]
    fn of_api(&self, api: usize) -> Option<&Counts> {
        let of_api = self.by_api.get(api)?;
        Some(of_api.get_or_init(|| Box::new([const { Counter::new() }; ErrorCode::ALL.len()])))
    }

    /// Returns the errors that have occurred for an API, with their counts, in the order of their codes.
    pub fn read(&self, api: usize) -> Vec<(ErrorCode, u64)> {
        let Some(of_api) = self.by_api.get(api).and_then(OnceLock::get) else { return Vec::new() };
        let counts = ErrorCode::ALL.iter().zip(of_api.iter());
        counts.map(|(error, count)| (*error, count.value())).filter(|(_, count)| *count > 0).collect()
    }
}

/// Counts one error code. An unknown code, which another node may have sent, is ignored.
#[inline]
fn add(of_api: &Counts, code: i16) {
    let counter = usize::try_from(code - CODE_MIN).ok().and_then(|place| of_api.get(place));
    if let Some(counter) = counter {
        counter.add(1);
    }
}

#[cfg(test)]
mod tests {
    use protocol::metadata_response::{MetadataResponse, MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn each_occurrence_of_a_code_counts() {
        let counts = ErrorCounts::new(2);
        let partition = |error: ErrorCode| MetadataResponsePartition { error_code: error.code(), ..Default::default() };
        let topic = MetadataResponseTopic {
            error_code: ErrorCode::UnknownServerError.code(),
            partitions: vec![partition(ErrorCode::None), partition(ErrorCode::LeaderNotAvailable)],
            ..Default::default()
        };
        let response = MetadataResponse { topics: vec![topic], ..Default::default() };
        counts.count(1, 12, &response);
        counts.count(1, 12, &response);
        let expected = [(ErrorCode::UnknownServerError, 2), (ErrorCode::None, 2), (ErrorCode::LeaderNotAvailable, 2)];
        assert_eq!(counts.read(1), expected);
        counts.count(2, 12, &response); // An API index that is out of range is ignored.
        assert!(counts.read(0).is_empty() && counts.read(2).is_empty());
    }
}
