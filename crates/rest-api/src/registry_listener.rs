//! The schema registry over HTTP: media types and bounds. The broker has the routes and checks the ACLs.
use std::net::IpAddr;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use env::BoxFuture;
use gateway::{ApiError, ClientApi, ClientGateway, Sender, header_text, media_type, out_of_memory, read_body};
use private_api::registry::{CallRegistry, RegistryResponse};
use security::Principal;

use crate::error_body::{refusal, response};

/// A schema of the largest size can take three times as much when it is escaped, and has its references beside it.
pub const REGISTRY_BODY_BYTES_MAX: usize = 4 << 20;
/// A request or response up to this size passes even while others take all the memory, so that serializers keep working.
const SMALL_BYTES: usize = 32 << 10;
/// The first is preferred.
const MEDIA_TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];

/// Calls the broker's registry for a principal at an address. The future is dropped if the client leaves.
pub type CallBackend = Box<dyn Fn(&Principal, IpAddr, CallRegistry) -> BoxFuture<RegistryResponse> + Send + Sync>;

pub struct RegistryListener {
    pub gateway: Arc<ClientGateway>,
    pub call: CallBackend,
}

impl ClientApi for RegistryListener {
    fn respond(self: Arc<Self>, sender: Sender, request: Parts, body: Body) -> BoxFuture<Response> {
        Box::pin(async move {
            let mut response =
                self.forward(sender, &request, body).await.unwrap_or_else(|error| self.refusal(&request, error));
            if !is_known(&request.method) {
                response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, POST, PUT, DELETE"));
            }
            response
        })
    }

    fn refusal(&self, request: &Parts, error: ApiError) -> Response {
        refusal(error, negotiate(header_text(request, "accept")).unwrap_or(MEDIA_TYPES[0]))
    }
}

impl RegistryListener {
    async fn forward(&self, sender: Sender, request: &Parts, body: Body) -> Result<Response, ApiError> {
        let ClientGateway { env, buffers, .. } = &*self.gateway;
        if !is_known(&request.method) {
            let message = format!("the registry has no route with the method {}", request.method);
            return Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message));
        }
        let accepted = negotiate(header_text(request, "accept")).ok_or_else(|| {
            ApiError::new(StatusCode::NOT_ACCEPTABLE, "the header Accept allows none of the registry's media types")
                .remedy(format!("accept one of {}", MEDIA_TYPES.join(", ")))
        })?;
        let is_read = matches!(request.method, Method::GET | Method::HEAD);
        let (body, charge) = match is_read || body.is_end_stream() {
            true => Default::default(),
            false => {
                check_content_type(request)?;
                let is_small = body.size_hint().exact().is_some_and(|bytes| bytes <= SMALL_BYTES as u64);
                read_body(request, body, REGISTRY_BODY_BYTES_MAX, (!is_small).then_some(buffers), &*env.clock).await?
            }
        };
        let body = String::from_utf8(body.into()).map_err(|_| ApiError::invalid("the body must be JSON in UTF-8"))?;
        let call = CallRegistry {
            method: if is_read { "GET" } else { request.method.as_str() }.to_owned(),
            target: request.uri.path_and_query().map_or("/", |target| target.as_str()).to_owned(),
            body: body.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(body),
        };
        let RegistryResponse { status, body } = (self.call)(&sender.principal, sender.address.ip(), call).await;
        drop(charge);
        match body.len() <= SMALL_BYTES {
            true => Ok(response(status, accepted, body)),
            false if is_read && buffers.is_over_limit() => Err(out_of_memory()),
            false => Ok(buffers.charge_response(response(status, accepted, body))),
        }
    }
}

fn is_known(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD | Method::POST | Method::PUT | Method::DELETE)
}

/// Another site's form can send none of these types. Some clients send no type at all.
fn check_content_type(request: &Parts) -> Result<(), ApiError> {
    let Some(given) = media_type(request) else { return Ok(()) };
    let is_json = MEDIA_TYPES.iter().chain(&["application/octet-stream"]).any(|name| given.eq_ignore_ascii_case(name));
    is_json.then_some(()).ok_or_else(|| {
        ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, format!("the body must be JSON, not {given}"))
            .remedy(format!("send the header Content-Type: {}", MEDIA_TYPES[0]))
    })
}

/// Returns the media type that `Accept` gives the highest quality. Among equals, one that it names beats a wildcard.
fn negotiate(accept: Option<&str>) -> Option<&'static str> {
    let Some(accept) = accept.filter(|accept| !accept.is_empty()) else { return Some(MEDIA_TYPES[0]) };
    let ranked = accept.split(',').filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let quality: f32 = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
        let named = MEDIA_TYPES.iter().position(|own| own.eq_ignore_ascii_case(name));
        let place = named.or_else(|| matches!(name, "*" | "*/*" | "application/*").then_some(0))?;
        (quality > 0.0).then_some((-((quality * 1000.0) as i32), named.is_none(), place))
    });
    ranked.min().map(|(.., place)| MEDIA_TYPES[place])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_accepted_media_type_is_chosen() {
        for (accept, place) in [
            ("", Some(0)),
            ("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", Some(0)),
            ("application/json, application/vnd.schemaregistry.v1+json", Some(0)),
            ("application/vnd.schemaregistry.v1+json; q=0.5, application/vnd.schemaregistry+json", Some(1)),
            ("Application/JSON; charset=utf-8, text/plain, */*", Some(2)),
            ("application/json;q=0", None),
            ("text/html", None),
        ] {
            assert_eq!(negotiate(Some(accept)), place.map(|place| MEDIA_TYPES[place]), "{accept}");
        }
    }
}
