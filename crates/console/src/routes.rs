//! The table of the API's routes. It reads each handler's arguments, and writes its result as JSON. In tests it also
//! keeps their types, from which `openapi` derives the OpenAPI document.
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use env::BoxFuture;
use gateway::json_response;
#[cfg(test)]
pub use schemars::JsonSchema as Described;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[cfg(test)]
use crate::openapi::Types;
use crate::{ApiError, Caller, JsonLines, Outcome, Page, Paging};

#[cfg(not(test))]
pub trait Described {}
#[cfg(not(test))]
impl<T> Described for T {}

type Reply = BoxFuture<Result<Response, ApiError>>;
/// It takes the query string and the body.
type Handler = Box<dyn Fn(Caller, &str, &[u8]) -> Result<Reply, ApiError> + Send + Sync>;

#[derive(Default)]
pub struct Routes(pub(crate) Vec<Route>);

pub struct Route {
    /// GET changes nothing, and POST writes.
    pub method: Method,
    /// The path below `/api/v1`, such as `/topics`.
    pub path: &'static str,
    /// Whether the response may go on for as long as the client reads it.
    pub is_stream: bool,
    handler: Handler,
    #[cfg(test)]
    pub(crate) summary: &'static str,
    #[cfg(test)]
    pub(crate) types: Types,
}

/// The arguments of a route that takes none.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NoArguments {}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WriteOptions {
    /// Checks the request and says what it would do, but changes nothing.
    #[serde(default)]
    dry_run: bool,
}

/// Arguments of all kinds of routes should have `#[serde(deny_unknown_fields)]`, so that a misspelt one is refused.
impl Routes {
    /// Adds a GET route whose arguments are in the query string.
    pub(crate) fn read<A, T, F>(&mut self, path: &'static str, summary: &'static str, handler: fn(Caller, A) -> F)
    where
        A: DeserializeOwned + Described + 'static,
        T: Serialize + Described,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let handler = move |caller, query: &str, _: &[u8]| Ok(json(handler(caller, arguments(query)?)));
        self.add(Method::GET, path, summary, Box::new(handler)).describe::<A, (), T>("application/json");
    }

    /// Like `read`, for a list, which also takes the arguments of [`Paging`].
    pub(crate) fn list<A, T, F>(
        &mut self,
        path: &'static str,
        summary: &'static str,
        handler: fn(Caller, A, Paging) -> F,
    ) where
        A: DeserializeOwned + Described + 'static,
        T: Serialize + Described,
        F: Future<Output = Result<Page<T>, ApiError>> + Send + 'static,
    {
        let handler = move |caller, query: &str, _: &[u8]| {
            let (paging, own) = split_paging(query);
            Ok(json(handler(caller, arguments(&own)?, arguments(&paging)?)))
        };
        self.add(Method::GET, path, summary, Box::new(handler)).describe::<A, Paging, Page<T>>("application/json");
    }

    /// Adds a POST route whose arguments are a JSON body. The handler must change nothing if `caller.is_dry_run`.
    pub(crate) fn write<A, T, F>(&mut self, path: &'static str, summary: &'static str, handler: fn(Caller, A) -> F)
    where
        A: DeserializeOwned + Described + 'static,
        T: Serialize + Described,
        F: Future<Output = Result<Outcome<T>, ApiError>> + Send + 'static,
    {
        let handler = move |caller, query: &str, body: &[u8]| {
            let caller = Caller { is_dry_run: arguments::<WriteOptions>(query)?.dry_run, ..caller };
            Ok(json(handler(caller, serde_json::from_slice(body).map_err(unreadable_body)?)))
        };
        let route = self.add(Method::POST, path, summary, Box::new(handler));
        route.describe::<A, WriteOptions, Outcome<T>>("application/json");
    }

    /// Adds a GET route that responds with JSON lines. An error of the handler itself still has its own status.
    pub(crate) fn stream<A, T, F>(&mut self, path: &'static str, summary: &'static str, handler: fn(Caller, A) -> F)
    where
        A: DeserializeOwned + Described + 'static,
        T: Described,
        F: Future<Output = Result<JsonLines<T>, ApiError>> + Send + 'static,
    {
        self.add_stream(path, summary, handler).describe::<A, (), T>("application/x-ndjson");
    }

    /// Adds a GET route that responds with a file, and sets its headers itself.
    pub(crate) fn download<A, F>(&mut self, path: &'static str, summary: &'static str, handler: fn(Caller, A) -> F)
    where
        A: DeserializeOwned + Described + 'static,
        F: Future<Output = Result<Response, ApiError>> + Send + 'static,
    {
        self.add_stream(path, summary, handler).describe::<A, (), String>("application/octet-stream");
    }

    /// Adds a route that is served elsewhere, for the OpenAPI document.
    #[cfg(test)]
    pub(crate) fn document<A: Described, T: Described>(
        &mut self,
        method: Method,
        path: &'static str,
        summary: &'static str,
    ) {
        let handler = Box::new(|_, _: &str, _: &[u8]| Err(ApiError::not_found("it is served elsewhere")));
        self.add(method, path, summary, handler).describe::<A, (), T>("application/json");
    }

    /// Finds the route of a path below `/api/v1`.
    pub fn find(&self, method: &Method, path: &str) -> Result<&Route, ApiError> {
        match self.0.iter().find(|route| route.path == path) {
            Some(route) if route.method == method => Ok(route),
            Some(route) => {
                let message = format!("{path} takes {}, not {method}", route.method);
                Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, message))
            }
            None => Err(ApiError::not_found(format!("the API has no route {path}")).remedy(SEE_OPENAPI)),
        }
    }

    fn add_stream<A, R, F>(
        &mut self,
        path: &'static str,
        summary: &'static str,
        handler: fn(Caller, A) -> F,
    ) -> &mut Route
    where
        A: DeserializeOwned + 'static,
        R: IntoResponse,
        F: Future<Output = Result<R, ApiError>> + Send + 'static,
    {
        let handler = move |caller, query: &str, _: &[u8]| -> Result<Reply, ApiError> {
            let response = handler(caller, arguments(query)?);
            Ok(Box::pin(async move { Ok(response.await?.into_response()) }))
        };
        let route = self.add(Method::GET, path, summary, Box::new(handler));
        route.is_stream = true;
        route
    }

    #[cfg_attr(not(test), allow(unused_variables))]
    fn add(&mut self, method: Method, path: &'static str, summary: &'static str, handler: Handler) -> &mut Route {
        assert!(self.0.iter().all(|route| route.path != path), "{path} has two handlers");
        self.0.push_mut(Route {
            method,
            path,
            is_stream: false,
            handler,
            #[cfg(test)]
            summary,
            #[cfg(test)]
            types: Types::of::<(), (), ()>(""),
        })
    }
}

impl Route {
    pub async fn call(&self, caller: Caller, query: &str, body: Bytes) -> Response {
        let response = async { (self.handler)(caller, query, &body)?.await };
        response.await.unwrap_or_else(|error| self.explained(error, query).into_response())
    }

    /// A write that has timed out may still wait in a broker or a controller, and succeed when the cluster recovers.
    fn explained(&self, error: ApiError, query: &str) -> ApiError {
        let is_write = self.method == Method::POST && arguments(query).is_ok_and(|it: WriteOptions| !it.dry_run);
        if !is_write || error.status != StatusCode::SERVICE_UNAVAILABLE {
            return error;
        }
        let further = error.remedy.clone().unwrap_or_else(|| "`ottla cluster health` shows what is down".to_owned());
        error.remedy(format!("the change may still take effect, so check before you repeat it; {further}"))
    }

    /// `A` are the handler's own arguments, `Common` those of all routes of its kind, and `T` is its result.
    #[cfg_attr(not(test), allow(unused_variables, clippy::extra_unused_type_parameters))]
    fn describe<A: Described, Common: Described, T: Described>(&mut self, content_type: &'static str) {
        #[cfg(test)]
        {
            self.types = Types::of::<A, Common, T>(content_type);
        }
    }
}

const SEE_OPENAPI: &str = "/api/v1/openapi.json describes all routes and their arguments";

fn arguments<A: DeserializeOwned>(query: &str) -> Result<A, ApiError> {
    serde_urlencoded::from_str(query).map_err(|error| unreadable_query(query, &error))
}

fn unreadable_query(query: &str, error: &serde_urlencoded::de::Error) -> ApiError {
    ApiError::invalid(format!("the query string {query:?} cannot be read: {error}")).remedy(SEE_OPENAPI)
}

fn unreadable_body(error: serde_json::Error) -> ApiError {
    ApiError::invalid(format!("the JSON body cannot be read: {error}")).remedy(SEE_OPENAPI)
}

/// Splits a query string into the arguments of [`Paging`] and the others.
fn split_paging(query: &str) -> (String, String) {
    let is_paging = |pair: &&str| pair.split('=').next().is_some_and(|name| Paging::NAMES.contains(&name));
    let (paging, own): (Vec<&str>, Vec<&str>) = query.split('&').partition(is_paging);
    (paging.join("&"), own.join("&"))
}

fn json<T: Serialize>(result: impl Future<Output = Result<T, ApiError>> + Send + 'static) -> Reply {
    Box::pin(async move { Ok(json_response(&result.await?)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_without_a_response_may_still_take_effect() {
        let mut routes = Routes::default();
        routes.document::<(), ()>(Method::POST, "/write", "");
        routes.document::<(), ()>(Method::GET, "/read", "");
        let warns = |route: usize, query, status| {
            let error = routes.0[route].explained(ApiError::new(status, ""), query);
            error.remedy.is_some_and(|remedy| remedy.contains("may still take effect"))
        };
        assert!(warns(0, "", StatusCode::SERVICE_UNAVAILABLE));
        assert!(!warns(0, "dry_run=true", StatusCode::SERVICE_UNAVAILABLE));
        assert!(!warns(0, "", StatusCode::CONFLICT));
        assert!(!warns(1, "", StatusCode::SERVICE_UNAVAILABLE));
    }
}
