//! Turns an HTTP response that reports a failure into an `ObjectError`. It goes by the store's error code, since the
//! status does not tell a missing object from a missing bucket. It never quotes the message, which may have secrets.
use env::objects::ObjectError;
use hyper::Response;
use hyper::body::Bytes;

/// The clouds refuse signatures from a clock that is off by 15 minutes, and Google refuses tokens from 5 minutes.
const SKEW_MS_MAX: u64 = 5 * 60 * 1000;
const CODE_BYTES_MAX: usize = 64;

/// `now_ms` is the host's time, with which the request was signed.
pub fn of_response(server: &str, response: &Response<Bytes>, is_batch: bool, now_ms: i64) -> Option<ObjectError> {
    let mut status = response.status().as_u16();
    if status < 300 && !is_batch {
        return None;
    }
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    let body = String::from_utf8_lossy(&response.body()[..response.body().len().min(4096)]);
    if status < 300 {
        // Azure deletes in a batch, whose response has the response to our one request in its body.
        status = word_after(&body, "HTTP/1.1 ")?.parse().ok().filter(|status| *status >= 300)?;
    }
    let in_body = ["<Code>", "x-ms-error-code: ", "\"error\":\""].iter().find_map(|start| word_after(&body, start));
    let code = in_body.or_else(|| word_after(header("x-ms-error-code")?, "")).unwrap_or_default();
    let date = header("date").and_then(|date| chrono::DateTime::parse_from_rfc2822(date).ok());
    let skew_ms = date.map_or(0, |date| now_ms.saturating_sub(date.timestamp_millis()));
    let described = format!("The server {server} responded with the status {}.", format!("{status} {code}").trim_end());
    let remedy = match (status, code) {
        (404, "BlobNotFound" | "NoSuchKey") => return Some(ObjectError::NotFound),
        (304 | 412, _) | (409, "BlobAlreadyExists" | "ConditionalRequestConflict") => {
            return Some(ObjectError::ConditionFailed);
        }
        // Another 503 may come from a proxy, after the store has acted on the request.
        (429, _) | (503, "RequestLimitExceeded" | "ServerBusy" | "SlowDown" | "SlowDownRead" | "SlowDownWrite") => {
            return Some(ObjectError::Throttled);
        }
        (408 | 409 | 499.., _)
        | (_, "BadDigest" | "IncompleteBody" | "RequestTimeout" | "XAmzContentChecksumMismatch") => {
            return Some(ObjectError::OutcomeUnknown(described));
        }
        (400 | 401 | 403, _) if skew_ms.unsigned_abs() > SKEW_MS_MAX => {
            let (seconds, side) = (skew_ms.unsigned_abs() / 1000, if skew_ms > 0 { "ahead of" } else { "behind" });
            format!(
                "The clock of this host is {seconds} s {side} the server's. Correct the clock, for example with NTP."
            )
        }
        (_, "RequestTimeTooSkewed") => "The clock of this host is off. Correct it, for example with NTP.".to_owned(),
        (404, "ContainerNotFound" | "NoSuchBucket") => {
            "The bucket does not exist. Create it, or correct the store's URL.".to_owned()
        }
        (300..400, _) | (_, "AuthorizationHeaderMalformed") => {
            let region = header("x-amz-bucket-region").or_else(|| word_after(&body, "<Region>"));
            match region.and_then(|region| word_after(region, "")) {
                Some(region) => format!("Set the store's option region to {region}."),
                None => "Check the store's options region and endpoint.".to_owned(),
            }
        }
        (401 | 403, _) => "Check the credentials, and that they may read, write, list and delete objects.".to_owned(),
        _ => "Check the store's URL and options.".to_owned(),
    };
    Some(ObjectError::Refused(format!("{described} {remedy}")))
}

fn word_after<'t>(text: &'t str, start: &str) -> Option<&'t str> {
    let rest = text.split_once(start)?.1;
    let word = rest.split(|char: char| !char.is_ascii_alphanumeric() && !matches!(char, '-' | '_')).next()?;
    (1..=CODE_BYTES_MAX).contains(&word.len()).then_some(word)
}
