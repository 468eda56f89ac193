//! Writes the refusal of a guard or a limit as Confluent's clients expect an error.
use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use gateway::ApiError;

pub fn refusal(error: ApiError, media_type: &'static str) -> Response {
    let code = match u32::from(error.status) {
        status @ (401 | 403) => status * 100 + 1,
        status => status,
    };
    let message = match error.remedy {
        Some(remedy) => format!("{}; {remedy}", error.message),
        None => error.message,
    };
    let body = format!(r#"{{"error_code":{code},"message":{}}}"#, serde_json::Value::String(message));
    response(error.status, media_type, body)
}

pub fn response(status: u16, media_type: &'static str, body: String) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
