//! Reads the JSON body of a request, within limits on its size, its time and the memory of all bodies.
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use env::Clock;
use http_body_util::BodyExt;
use http_server::{Buffers, Charge};

use crate::{ApiError, guards};

const TIME_MAX: Duration = Duration::from_secs(20);
/// A body without a length gets this much room at first, and twice as much whenever it needs more.
const FIRST_ROOM_BYTES: usize = 16 << 10;

/// Reads a body of the type `application/json`.
pub async fn read(
    request: &Parts,
    body: Body,
    bytes_max: usize,
    buffers: Option<&Arc<Buffers>>,
    clock: &dyn Clock,
) -> Result<(Bytes, Option<Charge>), ApiError> {
    guards::check_content_type(request)?;
    read_body(request, body, bytes_max, buffers, clock).await
}

/// Returns the body, whatever its type, and its charge against `buffers`.
pub async fn read_body(
    request: &Parts,
    mut body: Body,
    bytes_max: usize,
    buffers: Option<&Arc<Buffers>>,
    clock: &dyn Clock,
) -> Result<(Bytes, Option<Charge>), ApiError> {
    if guards::header_text(request, "content-encoding").is_some_and(|name| !name.eq_ignore_ascii_case("identity")) {
        let error = ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the API takes no compressed bodies");
        return Err(error.remedy("send the body without Content-Encoding"));
    }
    let too_large = || {
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body has more than {bytes_max} bytes"))
            .remedy("send less in one request")
    };
    let announced = body.size_hint().exact().unwrap_or(FIRST_ROOM_BYTES.min(bytes_max) as u64);
    let mut room = usize::try_from(announced).ok().filter(|bytes| *bytes <= bytes_max).ok_or_else(too_large)?;
    let reserve = |room| buffers.map(|buffers| buffers.reserve(room).ok_or_else(out_of_memory)).transpose();
    let mut charge = reserve(room)?;
    let (mut bytes, mut timeout) = (Vec::with_capacity(room), clock.sleep_until(clock.now() + TIME_MAX));
    loop {
        let frame = tokio::select! { biased;
            () = &mut timeout => {
                let message = format!("the body has not arrived within {} s", TIME_MAX.as_secs());
                return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, message));
            }
            frame = body.frame() => frame,
        };
        let Some(frame) = frame else { return Ok((bytes.into(), charge)) };
        let frame = frame.map_err(|error| ApiError::invalid(format!("the body cannot be read: {error}")))?;
        let chunk = frame.into_data().unwrap_or_default();
        let needed = bytes.len() + chunk.len();
        if needed > bytes_max {
            return Err(too_large());
        }
        if needed > room {
            room = needed.max(2 * room).min(bytes_max);
            drop(charge);
            charge = reserve(room)?;
            bytes.reserve_exact(room - bytes.len());
        }
        bytes.extend_from_slice(&chunk);
    }
}

pub fn out_of_memory() -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "other requests and responses take all the memory of the HTTP API")
        .remedy("try again; the API has a sixteenth of ottla.memory.bytes")
}
