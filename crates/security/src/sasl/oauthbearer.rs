//! OAUTHBEARER (RFC 7628), by the rules of Kafka's `OAuthBearerSaslServer`: a token in one message, and a second message to end a
//! login that has failed.
use super::{Authenticated, AuthenticationAttempt, CredentialProvider};

/// With this message the client confirms that its token was refused.
pub(super) const ERROR_ACKNOWLEDGEMENT: &[u8] = &[1];
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
const SEPARATOR: char = '\u{1}';
/// The name of the pair with the token. No extension may have it.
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

/// Reads `n,a=NAME,` or `n,,`, then pairs between separators, with two separators at the end. Returns the name and the token.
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
            // Kafka takes every extension, and uses none.
            _ if is_name && key != AUTH => {}
            _ => return None,
        }
    }
    Some((authorized, token.filter(|token| !token.is_empty())?))
}
