//! One HTTP/1.1 connection. It has no task: the future of a request does the I/O, so dropping it cancels the request.
use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Waker};

use env::{BoxFuture, Connection};
use http_body_util::BodyExt;
use hyper::body::{Body, Bytes};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;

pub(crate) struct HttpConnection<B> {
    sender: http1::SendRequest<B>,
    /// This future does the connection's I/O. It is `None` once the connection has closed.
    driver: Option<BoxFuture<()>>,
}

/// What hyper requires of the body of a request.
pub trait RequestBody: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static {}

impl<B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static> RequestBody for B {}

pub(crate) enum ExchangeError {
    Body(hyper::Error),
    Head(hyper::Error),
    NotHttp,
    TooLarge { bytes_max: usize },
}

impl<B: RequestBody> HttpConnection<B> {
    pub async fn over(connection: Connection, options: &http1::Builder) -> Result<Self, ExchangeError> {
        let stream = TokioIo::new(tokio::io::join(connection.receiver, connection.sender));
        let (sender, driver) = options.handshake(stream).await.map_err(ExchangeError::of_head)?;
        // The driver's errors also reach the request.
        let driver: BoxFuture<()> = Box::pin(async move { driver.await.unwrap_or_default() });
        Ok(Self { sender, driver: Some(driver) })
    }

    /// Sends a request, and reads the whole response.
    pub async fn exchange(
        &mut self,
        request: Request<B>,
        bytes_max: usize,
    ) -> Result<Response<Vec<u8>>, ExchangeError> {
        let response = self.sender.send_request(request);
        let mut receive = pin!(async move {
            let (head, mut body) = response.await.map_err(ExchangeError::of_head)?.into_parts();
            let mut bytes = Vec::with_capacity(body.size_hint().lower().min(bytes_max as u64) as usize);
            while let Some(frame) = body.frame().await {
                let data = frame.map_err(ExchangeError::Body)?.into_data().unwrap_or_default();
                if bytes.len() + data.len() > bytes_max {
                    return Err(ExchangeError::TooLarge { bytes_max });
                }
                bytes.extend_from_slice(&data);
            }
            Ok(Response::from_parts(head, bytes))
        });

        poll_fn(|context| {
            self.drive(context);
            receive.as_mut().poll(context)
        })
        .await
    }

    /// Whether the connection takes another request. This notices if the server has closed it.
    pub fn is_reusable(&mut self) -> bool {
        self.drive(&mut Context::from_waker(Waker::noop()));
        self.driver.is_some() && self.sender.is_ready()
    }

    /// Shuts the connection down in order, which dropping it does not.
    pub async fn close(self) {
        drop(self.sender);
        if let Some(driver) = self.driver {
            driver.await;
        }
    }

    fn drive(&mut self, context: &mut Context<'_>) {
        self.driver.take_if(|driver| driver.as_mut().poll(context).is_ready());
    }
}

impl ExchangeError {
    fn of_head(error: hyper::Error) -> Self {
        if error.is_parse() { Self::NotHttp } else { Self::Head(error) }
    }
}

impl fmt::Display for ExchangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Body(error) | Self::Head(error) => match error.source() {
                Some(cause) => write!(f, "{error}: {cause}"),
                None => write!(f, "{error}"),
            },
            Self::NotHttp => f.write_str("the response is not HTTP"),
            Self::TooLarge { bytes_max } => write!(f, "its response has more than {bytes_max} bytes"),
        }
    }
}
