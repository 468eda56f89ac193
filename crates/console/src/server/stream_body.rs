//! The body of a stream or a download, which ends when its caller's login does, and waits while the API's memory is taken.
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::header;
use axum::response::Response;
use bytes::Bytes;
use env::{BoxFuture, Clock};
use futures_core::Stream;
use http_server::Buffers;

use super::concurrency_limit::Permit;
use super::text_download::marked_if_incomplete;

const MEMORY_BACKOFF: Duration = Duration::from_millis(20);

pub fn guarded(
    mut response: Response,
    login_ended: BoxFuture<()>,
    permit: Permit,
    buffers: Arc<Buffers>,
    clock: Arc<dyn Clock>,
) -> Response {
    let is_download = response.headers().get(header::CONTENT_TYPE).is_none_or(|name| name != "application/x-ndjson");
    let length = response.body().size_hint().exact();
    if let Some(length) = length {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }
    response.map(|body| {
        let chunks = body.into_data_stream();
        let body = Body::from_stream(StreamBody {
            chunks,
            login_ended,
            is_download,
            buffers,
            clock,
            backoff: None,
            _permit: permit,
        });
        if is_download && length.is_none() { marked_if_incomplete(body) } else { body }
    })
}

struct StreamBody {
    chunks: BodyDataStream,
    login_ended: BoxFuture<()>,
    is_download: bool,
    buffers: Arc<Buffers>,
    clock: Arc<dyn Clock>,
    backoff: Option<BoxFuture<()>>,
    _permit: Permit,
}

impl Stream for StreamBody {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.login_ended.as_mut().poll(context).is_pending() {
            let StreamBody { buffers, clock, backoff, .. } = &mut *self;
            while buffers.is_over_limit() {
                let sleep = backoff.get_or_insert_with(|| clock.sleep_until(clock.now() + MEMORY_BACKOFF));
                std::task::ready!(sleep.as_mut().poll(context));
                *backoff = None;
            }
            return Pin::new(&mut self.chunks).poll_next(context);
        }
        self.login_ended = Box::pin(std::future::ready(()));
        // The error breaks the connection, so that a part of a file cannot pass for all of it.
        Poll::Ready(self.is_download.then(|| Err(axum::Error::new("the login has ended"))))
    }
}
