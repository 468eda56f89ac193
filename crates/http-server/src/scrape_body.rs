//! The streaming body of a `/metrics` response. Metrics are produced only as fast as the scraper reads them.
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use env::BoxFuture;
use futures_core::Stream;
use tokio::sync::mpsc;

use crate::prometheus_format::{Format, MetricsPage, ScraperGone};

/// A function that writes all selected metrics to a response.
pub type WriteMetrics = Box<dyn FnOnce(MetricsPage) -> BoxFuture<Result<(), ScraperGone>> + Send>;

pub fn body(format: Format, writing: WriteMetrics) -> Body {
    let (page, chunks) = MetricsPage::new(format);
    Body::from_stream(Scrape { writing: Some(writing(page)), chunks })
}

struct Scrape {
    writing: Option<BoxFuture<Result<(), ScraperGone>>>,
    chunks: mpsc::Receiver<Bytes>,
}

impl Stream for Scrape {
    type Item = Result<Bytes, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(writing) = &mut self.writing
            && writing.as_mut().poll(context).is_ready()
        {
            self.writing = None; // This drops the sender too, which ends the stream of chunks.
        }
        self.chunks.poll_recv(context).map(|chunk| chunk.map(Ok))
    }
}
