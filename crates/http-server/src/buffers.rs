//! Counts the memory of request bodies and unsent responses. It is charged to a budget of the node, and has a limit of
//! its own, so that HTTP clients cannot take all of that budget.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::{Body, HttpBody};
use axum::http::header;
use axum::response::Response;
use bytes::Bytes;
use http_body_util::BodyExt;
use tokio::sync::{Mutex, Notify};

/// Charges bytes to the node's budget, until the result is dropped.
pub type ChargeMemory = Box<dyn Fn(usize) -> Box<dyn Send + Sync> + Send + Sync>;

pub struct Buffers {
    bytes: AtomicUsize,
    bytes_max: usize,
    charge: ChargeMemory,
    /// Only the request that holds this lock waits for `freed`, so a large body is not overtaken for ever.
    queue: Mutex<()>,
    freed: Notify,
}

/// Dropping it frees the memory.
pub struct Charge {
    buffers: Arc<Buffers>,
    bytes: usize,
    _of_node: Box<dyn Send + Sync>,
}

struct ChargedChunk {
    chunk: Bytes,
    _charge: Charge,
}

impl Buffers {
    pub fn new(bytes_max: usize, charge: ChargeMemory) -> Arc<Buffers> {
        Arc::new(Buffers { bytes: AtomicUsize::new(0), bytes_max, charge, queue: Mutex::new(()), freed: Notify::new() })
    }

    /// Charges the room for a request body, unless that would exceed the limit.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        let charge = self.charge(bytes);
        (!self.is_over_limit()).then_some(charge)
    }

    /// Waits until the limit has room for `bytes`, behind those who began to wait earlier, and charges them. The caller
    /// limits the time.
    pub async fn wait_for_room(self: &Arc<Self>, bytes: usize) -> Charge {
        let _turn = self.queue.lock().await;
        while self.bytes.load(Ordering::Relaxed) > self.bytes_max.saturating_sub(bytes) {
            self.freed.notified().await;
        }
        self.charge(bytes)
    }

    /// While this is true, no further response or chunk should be made.
    pub fn is_over_limit(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > self.bytes_max
    }

    /// Charges each chunk until the socket has taken it. That may exceed the limit, since the work is done already.
    pub fn charge_response(self: &Arc<Self>, mut response: Response) -> Response {
        if let Some(length) = response.body().size_hint().exact() {
            response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        }
        let buffers = self.clone();
        let charged =
            move |chunk: Bytes| Bytes::from_owner(ChargedChunk { _charge: buffers.charge(chunk.len()), chunk });
        response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&charged))))
    }

    fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        // What exceeds the limit is not charged to the node, where it would hold up Fetch responses.
        let left = self.bytes_max.saturating_sub(self.bytes.fetch_add(bytes, Ordering::Relaxed));
        Charge { buffers: self.clone(), bytes, _of_node: (self.charge)(bytes.min(left)) }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.buffers.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.buffers.freed.notify_one();
    }
}

impl AsRef<[u8]> for ChargedChunk {
    fn as_ref(&self) -> &[u8] {
        &self.chunk
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn bodies_get_their_room_in_the_order_of_their_arrival() {
        let buffers = Buffers::new(100, Box::new(|_| Box::new(())));
        let context = &mut Context::from_waker(Waker::noop());
        let held = buffers.reserve(60);
        let [mut large, mut abandoned, mut small] = [80, 100, 30].map(|bytes| Box::pin(buffers.wait_for_room(bytes)));
        assert!([&mut large, &mut abandoned, &mut small].iter_mut().all(|it| it.as_mut().poll(context).is_pending()));

        drop(held);
        let Poll::Ready(of_large) = large.as_mut().poll(context) else { panic!("there is room") };
        drop(abandoned);
        assert!(small.as_mut().poll(context).is_pending());

        drop(of_large);
        assert!(small.as_mut().poll(context).is_ready());
    }

    #[tokio::test]
    async fn an_unsent_response_keeps_out_requests_until_it_is_gone() {
        let charges = Arc::new(());
        let held = charges.clone();
        let buffers = Buffers::new(100, Box::new(move |bytes| Box::new(vec![held.clone(); bytes])));
        let mut response = buffers.charge_response(Response::new(Body::from(vec![0; 150])));
        assert_eq!(response.headers()[header::CONTENT_LENGTH], "150");
        let chunk = response.body_mut().frame().await;
        assert!(buffers.reserve(0).is_none());
        assert_eq!(Arc::strong_count(&charges), 2 + 100, "the node is charged up to the limit");
        drop(chunk);
        assert!(buffers.reserve(100).is_some() && buffers.reserve(101).is_none());
        assert_eq!(Arc::strong_count(&charges), 2);
    }
}
