//! Finds secrets that a slip in a properties file has put into a key's name or into another key's value. Errors and
//! warnings quote both, and a broker writes them to its log.

/// How the keys end whose values are secrets, or may contain some. No message quotes their values.
const SECRET_KEY_ENDINGS: [&str; 10] = [
    ".auth.token",
    ".client.secret",
    ".jaas.config",
    ".keystore.key",
    ".oauthbearer.config",
    ".oauthbearer.extensions",
    ".passphrase",
    ".password",
    ".key.pem",
    ".user.info",
];

/// How the other keys end that may hold PEM text, in which a private key may stand beside the certificates.
const PEM_KEY_ENDINGS: [&str; 3] = [".certificate.chain", ".certificates", ".pem"];

/// Refuses a property that holds the secret of another.
pub fn check(key: &str, value: &str) -> Result<(), String> {
    if SECRET_KEY_ENDINGS.iter().chain(&PEM_KEY_ENDINGS).any(|ending| key.ends_with(ending)) {
        return Ok(());
    }

    // The key in a placeholder such as `${file:/secrets:ssl.key.password}` is followed by neither sign.
    let is_assigned = |ending: &&str| value.split(ending).skip(1).any(|rest| rest.trim_start().starts_with(['=', ':']));
    let (what, remedy) = if SECRET_KEY_ENDINGS.iter().any(is_assigned) {
        ("another property", "put each property on its own line, and remove a backslash at the end of this one")
    } else if value.contains("LoginModule ") {
        ("a JAAS entry", "move it to sasl.jaas.config")
    } else if value.contains("PRIVATE KEY-----") {
        ("a private key", "move it to ssl.keystore.key or ssl.key.pem, or name a file that has it")
    } else {
        return Ok(());
    };
    Err(format!("the value of {} contains {what}; {remedy}", redacted_key(key)))
}

/// Returns a key without the secret that has become a part of it because the `=` between them is missing.
pub fn redacted_key(key: &str) -> String {
    let ends = SECRET_KEY_ENDINGS.iter().filter_map(|ending| Some(key.find(ending)? + ending.len()));
    match ends.min() {
        Some(end) if end < key.len() => format!("{}...", &key[..end]),
        _ => key.to_owned(),
    }
}
