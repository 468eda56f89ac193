//! The server side of SASL/OAUTHBEARER (RFC 7628), following Kafka's `OAuthBearerSaslServer`. The client sends its
//! token in one message, and a second message only to acknowledge a failure.
use super::{Authenticated, AuthenticationAttempt, CredentialProvider};

/// The message with which a client acknowledges that its token was rejected.
pub(super) const ERROR_ACKNOWLEDGEMENT: &[u8] = &[1];
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
const SEPARATOR: char = '\u{1}';
/// The key under which the client sends its token. No SASL extension may use it.
const AUTH: &str = "auth";

#[derive(Debug)]
pub(super) enum OAuthBearerError {
    Token,
    Message,
}

pub(super) fn check(
    message: &[u8],
    provider: &dyn CredentialProvider,
    attempt: &mut AuthenticationAttempt,
) -> Result<Authenticated, OAuthBearerError> {
    let text = std::str::from_utf8(message).map_err(|_| OAuthBearerError::Message)?;
    let (authorized, token) = parse(text).ok_or(OAuthBearerError::Message)?;
    let checked = provider.bearer_token(token);
    let user = checked
        .as_ref()
        .map_or_else(|_| provider.claimed_user(token), |authenticated| Some(authenticated.principal.name.clone()));
    *attempt = AuthenticationAttempt { user, token_error: checked.as_ref().err().cloned() };
    let authenticated = checked.map_err(|_| OAuthBearerError::Token)?;
    if !authorized.is_empty() && authorized != authenticated.principal.name {
        return Err(OAuthBearerError::Message);
    }
    Ok(authenticated)
}

/// Parses the client's initial response: `n,a=NAME,` or `n,,`, then key-value pairs delimited by 0x01, with two
/// delimiters at the end. Returns the authorization id and the token.
fn parse(text: &str) -> Option<(&str, &str)> {
    let (header, pairs) = text.split_once(SEPARATOR)?;
    let authorized = header.strip_prefix("n,")?.strip_suffix(',')?;
    let authorized = if authorized.is_empty() { authorized } else { authorized.strip_prefix("a=")? };
    let mut token = None;
    for pair in pairs.strip_suffix(SEPARATOR)?.split_terminator(SEPARATOR) {
        let (key, value) = pair.split_once('=')?;
        let is_name = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
        match key {
            AUTH if token.is_none() => {
                let (scheme, value) = value.split_once(' ')?;
                token = scheme.eq_ignore_ascii_case("bearer").then(|| value.trim());
                token?;
            }
            // Like Kafka, the server accepts every SASL extension and ignores it.
            _ if is_name && key != AUTH => {}
            _ => return None,
        }
    }
    Some((authorized, token.filter(|token| !token.is_empty())?))
}
