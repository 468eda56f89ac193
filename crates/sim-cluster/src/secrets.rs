//! Finds the secrets in a node's configuration, which its log must never show.
use node_config::Config;

/// An option of a login module or of an object store is a secret if its name has one of these words.
const SECRET_WORDS: [&str; 4] = ["key", "password", "secret", "user_"];

pub(crate) fn of_config(config: &Config) -> Vec<String> {
    let plain = config.settings.iter().filter_map(|setting| Some((setting.key, setting.value?)));
    let prefixed = config.settings.of_listeners();
    let prefixed = prefixed.filter_map(|(name, value, _)| Some((config_keys::listener_override_key(name)?, value)));

    let mut secrets = Vec::new();
    for (_, value) in plain.chain(prefixed).filter(|(key, _)| key.is_sensitive()) {
        let jaas_options = value.split_whitespace().filter_map(|word| word.split_once('='));
        let passwords = jaas_options.filter(|(name, _)| is_secret(name));
        secrets.extend(passwords.map(|(_, password)| password.trim_matches(['"', ';'])));
        secrets.push(value);
    }

    let store_options = config.tier.iter().flat_map(|tier| &tier.store.options);
    secrets.extend(store_options.filter(|(name, _)| is_secret(name)).map(|(_, value)| value.reveal()));
    secrets.into_iter().filter(|secret| !secret.is_empty()).map(str::to_owned).collect()
}

fn is_secret(option: &str) -> bool {
    SECRET_WORDS.iter().any(|word| option.to_lowercase().contains(word))
}
