//! PLAIN (RFC 4616), by the rules of Kafka's `PlainSaslServer`: a name and a password in one message.
use super::{Authenticated, CredentialProvider};
use crate::Principal;

/// An error has a text for the client, or none if the message cannot be read.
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

/// A malformed message names nobody: any of its parts could be the password.
pub(super) fn user(message: &[u8]) -> Option<String> {
    parse(message).map(|[_, user, _]| user.to_owned())
}

fn parse(message: &[u8]) -> Option<[&str; 3]> {
    let mut parts = std::str::from_utf8(message).ok()?.split('\0');
    let three = [parts.next()?, parts.next()?, parts.next()?];
    parts.next().is_none().then_some(three)
}
