//! Counts what a request names, for any API and without allocating. A handler's memory follows from these counts, and
//! not from the request's bytes: an entry of one byte may become a struct of hundreds.

use crate::ApiKey;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RequestSize {
    /// The innermost array elements, such as partitions or topics without any, and the unknown tagged fields.
    pub entries: usize,
    /// The bytes of the strings around each entry, such as its group id and topic name, added up over all entries.
    pub repeated_bytes: usize,
}

impl RequestSize {
    /// Returns `None` if the body cannot be decoded.
    pub fn of(api_key: ApiKey, version: i16, body: &[u8]) -> Option<Self> {
        let mut size = Self::default();
        generated::measure(api_key, version, body, &mut size).map(|()| size)
    }

    fn add(&mut self, entries: usize, name_bytes: usize) {
        self.entries += entries;
        self.repeated_bytes = self.repeated_bytes.saturating_add(entries.saturating_mul(name_bytes));
    }
}

#[allow(unused, clippy::all)]
mod generated {
    use super::RequestSize;
    use crate::{ApiKey, View};

    include!(concat!(env!("OUT_DIR"), "/request_sizes.rs"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
    use crate::{Message, TaggedField};

    #[test]
    fn partitions_empty_topics_and_unknown_tags_are_entries() {
        let topic = |name: &str, partitions: i32| OffsetFetchRequestTopic {
            name: name.to_owned(),
            partition_indexes: (0..partitions).collect(),
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            group_id: "group".to_owned(),
            topics: Some(vec![topic("abc", 10), topic("empty", 0)]),
            unknown_tagged_fields: vec![TaggedField { tag: 9, value: Default::default() }],
            ..Default::default()
        };
        let mut body = Vec::new();
        request.encode(7, &mut body).expect("a valid request");
        let expected = RequestSize { entries: 12, repeated_bytes: 10 * "groupabc".len() + "group".len() };
        assert_eq!(RequestSize::of(ApiKey::OffsetFetch, 7, &body), Some(expected));
        assert_eq!(RequestSize::of(ApiKey::OffsetFetch, 7, &body[..9]), None);
    }
}
