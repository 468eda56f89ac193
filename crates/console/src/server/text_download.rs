//! Makes a text file of unknown length show that it has broken off. HTTP/1.1 shows that by a missing last chunk, but
//! HTTP/1.0, which nginx speaks to its upstream by default, ends a complete body and a broken one in the same way.
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_core::Stream;
use tokio::sync::oneshot;

use crate::work_memory::holding;

/// These bytes cover the line break and the closing brace or quote of a record.
const WITHHELD_BYTES: usize = 3;

/// After an error of `body`, the file gets a last line with the reason. If the node dies instead, the file ends within
/// a record, because the end of each chunk is withheld until the next one is there.
pub fn marked_if_incomplete(body: Body) -> Body {
    Body::from_stream(TextDownload { state: State::Sending(body.into_data_stream()), next: None, withheld: Vec::new() })
}

struct TextDownload {
    state: State,
    /// The chunk that follows the bytes which were just released.
    next: Option<Bytes>,
    withheld: Vec<u8>,
}

enum State {
    Sending(BodyDataStream),
    /// The server discards unsent chunks at an error, so the error waits until the last line has been dropped.
    Failing(oneshot::Receiver<()>),
    Ended,
}

impl Stream for TextDownload {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(chunk) = self.next.take() {
            return Poll::Ready(Some(Ok(chunk)));
        }
        let polled = match &mut self.state {
            State::Sending(chunks) => ready!(Pin::new(chunks).poll_next(context)),
            State::Failing(sent) => {
                let _ = ready!(Pin::new(sent).poll(context));
                self.state = State::Ended;
                return Poll::Ready(Some(Err(axum::Error::new("the download is incomplete"))));
            }
            State::Ended => return Poll::Ready(None),
        };
        let released = std::mem::take(&mut self.withheld);
        match polled {
            Some(Ok(mut chunk)) => {
                // The copy lets the chunk's memory go back to the budget, for which the next chunk may wait.
                self.withheld = chunk.split_off(chunk.len().saturating_sub(WITHHELD_BYTES)).to_vec();
                self.next = Some(chunk);
            }
            Some(Err(reason)) => {
                let (unsent, sent) = oneshot::channel();
                let line = format!("ERROR: this export is incomplete: {}\n", reason.to_string().replace('\n', " "));
                (self.next, self.state) = (Some(holding(line.into_bytes(), unsent)), State::Failing(sent));
            }
            None => self.state = State::Ended,
        }
        Poll::Ready(Some(Ok(released.into())))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::json_lines::streamed_body;

    #[tokio::test]
    async fn a_file_ends_within_a_record_until_it_is_complete() {
        let (end, has_ended) = oneshot::channel::<()>();
        let mut body = marked_if_incomplete(streamed_body(async move |chunks| {
            let _ = chunks.send(Ok("{\"a\":1}\n".into())).await;
            let _ = chunks.send(Ok("{\"b\":2}\n".into())).await;
            let _ = has_ended.await;
        }));
        let mut file = Vec::new();
        loop {
            tokio::select! { biased;
                Some(frame) = body.frame() => file.extend(frame.unwrap().into_data().unwrap()),
                () = std::future::ready(()) => break,
            }
        }
        assert_eq!(file, b"{\"a\":1}\n{\"b\":");
        drop(end);
        assert_eq!(body.collect().await.unwrap().to_bytes(), "2}\n");
    }
}
