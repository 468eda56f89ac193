//! Keeps the pages of other sites from using the console through a user's browser.
use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;

use crate::ApiError;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Nobody can register a name in these domains in the public DNS.
const PRIVATE_DOMAINS: [&str; 4] = ["*.localhost", "*.svc", "*.cluster.local", "*.internal"];

/// A header that is not ASCII counts as present and empty.
pub fn header_text<'r>(request: &'r Parts, name: &str) -> Option<&'r str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// The path of the API as the browser sees it, which the console's page sends with each request. The page of another
/// origin cannot send this header, because that takes a CORS preflight, and the console grants none.
pub fn api_path_of_page(request: &Parts) -> Option<&str> {
    header_text(request, "ottla-api-path")
}

pub fn require_method(request: &Parts, method: &Method) -> Result<(), ApiError> {
    if request.method == method || (request.method == Method::HEAD && method == Method::GET) {
        return Ok(());
    }
    let message = format!("{} takes {method}, not {}", request.uri.path(), request.method);
    Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message))
}

/// By DNS rebinding, the owner of any public name can make a browser take the console for a part of their site.
pub fn check_host(request: &Parts, allowed: &[String]) -> Result<(), ApiError> {
    match header_text(request, "host") {
        Some(host) if !is_allowed(host, allowed) => {
            let message = format!("this node does not serve the host name {host:?}");
            let remedy = "if that name is yours, add it to ottla.http.hosts without the port; or use an IP address";
            Err(ApiError::new(StatusCode::FORBIDDEN, message).remedy(remedy))
        }
        _ => Ok(()),
    }
}

fn is_allowed(host: &str, allowed: &[String]) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().to_ascii_lowercase();
    let matches = |pattern: &str| match (pattern.strip_prefix('*'), name.strip_suffix('.').unwrap_or(&name)) {
        (Some(domain), name) => name.ends_with(&domain.to_ascii_lowercase()),
        (None, name) => name.eq_ignore_ascii_case(pattern),
    };
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || !name.contains('.')
        || PRIVATE_DOMAINS.into_iter().chain(allowed.iter().map(String::as_str)).any(matches)
}

/// Refuses what a browser sends for a page of another origin. A `SameSite` cookie is not enough: all ports of localhost
/// are one site, and a console may need no cookie at all.
pub fn check_origin(request: &Parts, allowed: &[String]) -> Result<(), ApiError> {
    let is_own = match (header_text(request, "sec-fetch-site"), header_text(request, "origin")) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        // A proxy may replace `Host` or drop its port. Then the origin's name must pass the check against DNS rebinding.
        (None, Some(origin)) => origin.split_once("://").is_some_and(|(_, origin)| {
            header_text(request, "host").is_some_and(|host| origin.eq_ignore_ascii_case(host))
                || (api_path_of_page(request).is_some() && is_allowed(origin, allowed))
        }),
        (None, None) => true,
    };
    is_own.then_some(()).ok_or_else(|| {
        ApiError::new(StatusCode::FORBIDDEN, "the API refuses requests from the pages of other sites")
            .remedy("use the console's own page; behind a proxy, add the proxy's name to ottla.http.hosts")
    })
}

/// The value of `Content-Type`, without its parameters.
pub fn media_type(request: &Parts) -> Option<&str> {
    header_text(request, "content-type").and_then(|text| text.split(';').next()).map(str::trim)
}

/// Another site's form can send any body, but not this content type.
pub fn check_content_type(request: &Parts) -> Result<(), ApiError> {
    media_type(request).is_some_and(|name| name.eq_ignore_ascii_case("application/json")).then_some(()).ok_or_else(
        || {
            ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the body must be JSON")
                .remedy("send the header Content-Type: application/json")
        },
    )
}

pub fn with_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        ("content-security-policy", CONTENT_SECURITY_POLICY),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "no-referrer"),
        ("x-content-type-options", "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}
