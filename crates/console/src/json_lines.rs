//! A response that is written while it is sent, such as a tail, a search or an export.
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use env::BoxFuture;
use serde::Serialize;
use tokio::sync::mpsc;

/// An error breaks the response off.
pub type Chunk = Result<Bytes, axum::Error>;

/// A stream with one `T` in each line.
pub struct JsonLines<T>(Body, PhantomData<fn(T)>);

pub struct LineSender<T>(mpsc::Sender<Chunk>, PhantomData<fn(T)>);

impl<T> JsonLines<T> {
    /// `writer` runs only while the client reads, and is dropped when the client goes away.
    pub fn new<F: Future<Output = ()> + Send + 'static>(writer: impl FnOnce(LineSender<T>) -> F) -> JsonLines<T> {
        JsonLines(streamed_body(|chunks| writer(LineSender(chunks, PhantomData))), PhantomData)
    }
}

impl<T: Serialize> LineSender<T> {
    /// Waits until the client has room for the line.
    pub async fn send(&self, line: T) {
        let mut json = serde_json::to_vec(&line).unwrap_or_default();
        json.push(b'\n');
        let _ = self.0.send(Ok(json.into())).await;
    }
}

impl<T> IntoResponse for JsonLines<T> {
    fn into_response(self) -> Response {
        // Without the second header, nginx holds the lines back until its buffer is full.
        ([("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")], self.0).into_response()
    }
}

/// Returns a body of the chunks that `writer` sends. The body drives `writer`, so no task outlives the response.
pub fn streamed_body<F: Future<Output = ()> + Send + 'static>(writer: impl FnOnce(mpsc::Sender<Chunk>) -> F) -> Body {
    let (sender, chunks) = mpsc::channel(1);
    Body::from_stream(Chunks { writer: Some(Box::pin(writer(sender))), chunks })
}

struct Chunks {
    writer: Option<BoxFuture<()>>,
    chunks: mpsc::Receiver<Chunk>,
}

impl futures_core::Stream for Chunks {
    type Item = Chunk;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.writer.as_mut().is_some_and(|writer| writer.as_mut().poll(context).is_ready()) {
            self.writer = None;
        }
        self.chunks.poll_recv(context)
    }
}
