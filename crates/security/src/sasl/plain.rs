//! The server side of SASL/PLAIN (RFC 4616), following Kafka's `PlainSaslServer`.
use super::{Authenticated, CredentialProvider};
use crate::Principal;

/// Authenticates a PLAIN message. The error is the text for the client, or `None` if the message is malformed.
pub(super) fn check(message: &[u8], provider: &dyn CredentialProvider) -> Result<Authenticated, Option<&'static str>> {
    let [authorized, user, password] = parse(message).ok_or(None)?;
    if user.is_empty() {
        return Err(Some("Authentication failed: username not specified"));
    }
    if password.is_empty() {
        return Err(Some("Authentication failed: password not specified"));
    }
    if !provider.check_password(user, password) {
        return Err(Some("Authentication failed: Invalid username or password"));
    }
    if !authorized.is_empty() && authorized != user {
        return Err(Some(
            "Authentication failed: Client requested an authorization id that is different from username",
        ));
    }
    Ok(Authenticated { principal: Principal::user(user), is_token_authenticated: false, expires_ms: None })
}

/// Returns the user name for logging, or `None` for a malformed message, in which any part could be the password.
pub(super) fn user(message: &[u8]) -> Option<String> {
    parse(message).map(|[_, user, _]| user.to_owned())
}

fn parse(message: &[u8]) -> Option<[&str; 3]> {
    let mut parts = std::str::from_utf8(message).ok()?.split('\0');
    let three = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(three)
}
