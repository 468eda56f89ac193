//! What a node's log must not contain. The secrets are taken from the node's configuration.
use std::path::Path;
use std::process::Command;

pub struct LogRules {
    pub allowed_errors: Vec<String>,
    pub secrets: Vec<String>,
}

/// The endings of the keys whose whole value is a secret.
const SECRET_KEYS: [&str; 4] = ["password", "secret", ".key", "_key"];
/// A shorter line of a private key could be in a log by chance.
const KEY_LINE_BYTES_MIN: usize = 16;

impl LogRules {
    pub fn of(command: &Command) -> Self {
        let home = command.get_current_dir().expect("a node runs in its test's directory");
        let mut settings: Vec<String> = command.get_args().map(|word| word.to_string_lossy().into_owned()).collect();
        if let Some(file) = command.get_args().skip_while(|word| *word != "--config").nth(1) {
            // A test may name a missing file on purpose.
            let text = std::fs::read_to_string(home.join(file)).unwrap_or_default();
            settings.extend(text.replace("\\\n", "").lines().map(str::to_owned));
        }
        for (name, value) in command.get_envs() {
            let key = name.to_string_lossy().to_lowercase().replace('_', ".");
            settings.push(format!("{key}={}", value.unwrap_or_default().display()));
        }

        let pairs = settings.iter().filter_map(|setting| setting.split_once('='));
        let secrets = pairs.flat_map(|(key, value)| secrets_in(home, key, value)).filter(|secret| !secret.is_empty());
        Self { allowed_errors: Vec::new(), secrets: secrets.collect() }
    }

    /// Says what is wrong with a line. No declaration excuses a panic or a secret.
    pub fn finding(&self, line: &str) -> Option<String> {
        let kind = if line.contains("panicked") {
            "a panic"
        } else if self.secrets.iter().any(|secret| line.contains(secret)) {
            "a secret"
        } else if self.allowed_errors.iter().any(|text| line.contains(text)) {
            return None;
        } else if line.split_whitespace().nth(1) == Some("ERROR") {
            "an undeclared ERROR"
        } else if line.starts_with("Broker ") && line.contains(" was killed.") {
            "an unexpected exit under `ottla dev`"
        } else {
            return None;
        };
        Some(format!("{kind}: {line}"))
    }
}

fn secrets_in(home: &Path, key: &str, value: &str) -> Vec<String> {
    if key.ends_with("sasl.jaas.config") {
        let options = value.split_whitespace().filter(|it| it.starts_with("user_") || it.starts_with("password="));
        options.filter_map(|option| option.split('"').nth(1)).map(str::to_owned).collect()
    } else if key.ends_with("ssl.keystore.location") {
        let pem = std::fs::read_to_string(home.join(value)).unwrap_or_default();
        let lines = pem.lines().skip_while(|line| !line.contains("PRIVATE KEY")).skip(1);
        let lines = lines.take_while(|line| !line.contains("PRIVATE KEY"));
        lines.filter(|line| line.len() >= KEY_LINE_BYTES_MIN).map(str::to_owned).collect()
    } else if key.ends_with("ottla.http.login") {
        Vec::from_iter(value.split_once(':').map(|(_user, password)| password.to_owned()))
    } else if SECRET_KEYS.iter().any(|ending| key.ends_with(ending)) {
        vec![value.to_owned()]
    } else {
        Vec::new()
    }
}
