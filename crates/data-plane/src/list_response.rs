//! Encodes a response whose last field is a list, one element at a time. Only one element exists as a struct, which
//! takes several times its encoded size, and the encoded bytes take their memory from the budget as they grow.
use std::time::Duration;

use network::connection::Close;
use protocol::{ApiKey, EncodeError, Message, Writer};

use crate::admission::Admission;

const CHUNK_BYTES: usize = 64 << 10;
const LENGTH_PREFIX_BYTES: usize = 4;

pub struct ListResponse<'a, M, E> {
    /// Builds the response that has these elements, and defaults in its other fields.
    wrap: fn(Vec<E>) -> M,
    version: i16,
    admission: Option<&'a Admission>,
    full_chunks: Vec<Vec<u8>>,
    full_bytes: usize,
    chunk: Vec<u8>,
    /// Where the elements begin in the encoding of a response that has at most one.
    elements_at: Option<usize>,
    count: usize,
    errors: Vec<i16>,
}

/// A whole response frame, including its length prefix, and its error codes.
pub struct EncodedList {
    pub chunks: Vec<Vec<u8>>,
    pub errors: Vec<i16>,
}

impl<'a, M: Message, E> ListResponse<'a, M, E> {
    pub fn new(version: i16, admission: Option<&'a Admission>, wrap: fn(Vec<E>) -> M) -> Self {
        let (full_chunks, chunk, errors) = Default::default();
        Self { wrap, version, admission, full_chunks, full_bytes: 0, chunk, elements_at: None, count: 0, errors }
    }

    /// Adds an element. After each full chunk it waits for memory, and lets other tasks run.
    pub async fn push(&mut self, element: E) -> Result<(), Close> {
        self.encode(element).map_err(unwritten::<M>)?;
        if self.chunk.len() >= CHUNK_BYTES {
            self.chunk.shrink_to_fit();
            self.full_bytes += self.chunk.len();
            self.full_chunks.push(std::mem::take(&mut self.chunk));
            if let Some(admission) = self.admission {
                admission.grant.grow_to(admission.bytes() + self.full_bytes).await?;
            }
            env::yield_now().await;
        }
        Ok(())
    }

    pub fn finish(mut self, api_key: ApiKey, correlation_id: i32, throttle: Duration) -> Result<EncodedList, Close> {
        let (mut empty, is_flexible) = ((self.wrap)(Vec::new()), M::is_flexible(self.version));
        empty.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
        let head = protocol::encode_response(&empty, api_key, self.version, correlation_id);
        let mut head = head.map_err(unwritten::<M>)?;
        self.chunk.extend(head.drain(head.len() - self.tag_bytes()..));
        head.truncate(head.len() - if is_flexible { 1 } else { size_of::<i32>() });
        Writer::new(&mut head, self.version, is_flexible).length(self.count);
        let length = i32::try_from(head.len() - LENGTH_PREFIX_BYTES + self.full_bytes + self.chunk.len());
        let length = length.map_err(|_| unwritten::<M>(EncodeError::TooLong))?;
        head[..LENGTH_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        let chunks = [head].into_iter().chain(self.full_chunks).chain([self.chunk]).collect();
        Ok(EncodedList { chunks, errors: self.errors })
    }

    /// Encodes a response with this one element, and keeps the element's bytes.
    fn encode(&mut self, element: E) -> Result<(), EncodeError> {
        let (start, tag_bytes) = (self.chunk.len(), self.tag_bytes());
        let elements_at = match self.elements_at {
            Some(at) => at,
            None => {
                (self.wrap)(Vec::new()).encode(self.version, &mut self.chunk)?;
                *self.elements_at.insert(self.chunk.drain(start..).len() - tag_bytes)
            }
        };
        let response = (self.wrap)(vec![element]);
        response.each_error_code(self.version, &mut |code| self.errors.push(code));
        response.encode(self.version, &mut self.chunk)?;
        self.chunk.truncate(self.chunk.len() - tag_bytes);
        self.chunk.drain(start..start + elements_at);
        self.count += 1;
        Ok(())
    }

    /// A flexible response ends with an empty list of tagged fields.
    fn tag_bytes(&self) -> usize {
        M::is_flexible(self.version).into()
    }
}

/// Reports a response that cannot be encoded. That is a bug, because all stored values are bounded to fit.
fn unwritten<M: Message>(error: EncodeError) -> Close {
    tracing::error!(response = M::NAME, %error, "a response cannot be written");
    Close(format!("{} cannot be written: {error}", M::NAME))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use protocol::describe_groups_response::{DescribeGroupsResponse, DescribedGroup};

    use super::*;

    #[test]
    fn the_pieces_are_the_encoding_of_the_whole_response() {
        let wrap = |groups| DescribeGroupsResponse { groups, ..Default::default() };
        let group = |n: i16| DescribedGroup { error_code: n % 3, group_id: format!("{n:0300}"), ..Default::default() };
        for version in DescribeGroupsResponse::VERSIONS {
            for count in [0, 1, 127, 1000] {
                let mut list = ListResponse::new(version, None, wrap);
                for element in (0..count).map(group) {
                    let mut pushing = pin!(list.push(element));
                    while pushing.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {}
                }
                let encoded = list.finish(ApiKey::DescribeGroups, 7, Duration::from_millis(5)).expect("it fits");
                let whole = DescribeGroupsResponse { throttle_time_ms: 5, ..wrap((0..count).map(group).collect()) };
                let expected = protocol::encode_response(&whole, ApiKey::DescribeGroups, version, 7).expect("it fits");
                assert!(encoded.chunks.concat() == expected, "version {version} with {count} groups");
                assert_eq!(encoded.errors, (0..count).map(|n| n % 3).collect::<Vec<_>>());
            }
        }
    }
}
