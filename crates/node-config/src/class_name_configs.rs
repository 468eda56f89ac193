//! Checks the keys that name Java classes. Kafka's own classes are built in, and other classes that would take part in
//! authentication are errors. `authorizer.rs` checks `authorizer.class.name`.
use crate::errors::Problem;
use crate::listeners::{Listener, Listeners};
use crate::raw_config_values::{Settings, Source};

const SECURITY_PACKAGE: &str = "org.apache.kafka.common.security.";
const PRINCIPAL_BUILDER: &str = "principal.builder.class";

/// The keys whose classes take part in authentication, each with the built-in classes below `SECURITY_PACKAGE`.
const AUTHENTICATION: &[(&str, &[&str])] = &[
    (PRINCIPAL_BUILDER, &["authenticator.DefaultKafkaPrincipalBuilder"]),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "kerberos.KerberosClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            // This is Kafka's default. It is rejected elsewhere if the node actually needs an OAuth token.
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &["authenticator.DefaultLogin", "kerberos.KerberosLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin"],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.FileJwtRetriever",
            "oauthbearer.JwtBearerJwtRetriever",
        ],
    ),
    ("sasl.oauthbearer.jwt.validator.class", &["oauthbearer.BrokerJwtValidator", "oauthbearer.DefaultJwtValidator"]),
    (
        "sasl.server.callback.handler.class",
        &[
            "authenticator.SaslServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
        ],
    ),
    ("security.providers", &[]),
    ("ssl.engine.factory.class", &["ssl.CommonNameLoggingSslEngineFactory", "ssl.DefaultSslEngineFactory"]),
];

const ASSIGNOR_PACKAGE: &str = "org.apache.kafka.coordinator.group.";
/// Kafka's built-in assignors: the config key, the class name below `ASSIGNOR_PACKAGE`, and the short name.
const ASSIGNORS: [(&str, &str, &str); 4] = [
    ("group.consumer.assignors", "assignor.RangeAssignor", "range"),
    ("group.consumer.assignors", "assignor.UniformAssignor", "uniform"),
    ("group.share.assignors", "assignor.SimpleAssignor", "simple"),
    ("group.streams.assignors", "streams.assignor.StickyTaskAssignor", "sticky"),
];

/// Replaces the classes of Kafka's assignors by their names. The values of other keys stay as they are.
pub(crate) fn with_assignor_names(key: &str, value: String) -> String {
    let of_key = ASSIGNORS.iter().filter(|(other, ..)| *other == key);
    of_key.fold(value, |value, (_, class, name)| {
        let class = format!("{ASSIGNOR_PACKAGE}{class}");
        value.split(',').map(|element| if element == class { *name } else { element }).collect::<Vec<_>>().join(",")
    })
}

/// Finds a custom `principal.builder.class`. No release has ever started with one, so it stops every node.
pub(crate) fn refused(settings: &Settings) -> Option<Problem> {
    foreign(
        PRINCIPAL_BUILDER,
        PRINCIPAL_BUILDER,
        settings.text(PRINCIPAL_BUILDER)?,
        settings.setting(PRINCIPAL_BUILDER).source,
        settings,
    )
}

/// Finds the other custom authentication classes. Earlier releases ignored them, so they stop only a new node.
pub(crate) fn unsupported(settings: &Settings) -> Vec<Problem> {
    let Ok(all) = Listeners::of(settings) else { return Vec::new() };
    let listeners: Vec<&Listener> = all.listeners.iter().chain(&all.controllers).collect();
    unsupported_by(settings, &listeners, &all.controller_names)
}

/// Finds the custom authentication classes that apply to these listeners, or to connections to the `remote` ones.
pub(crate) fn unsupported_by(settings: &Settings, listeners: &[&Listener], remote: &[String]) -> Vec<Problem> {
    let is_used = |listener: &str| {
        listeners.iter().map(|listener| &listener.name).chain(remote).any(|name| name.to_lowercase() == listener)
    };
    let of_all = settings.iter().filter(|setting| setting.key.name != PRINCIPAL_BUILDER);
    let of_all = of_all
        .filter_map(|setting| foreign(setting.key.name, setting.key.name, setting.value?, setting.source, settings));
    let of_listeners = settings.of_listeners().filter_map(|(name, class, source)| {
        config_keys::split_listener_key(name).filter(|(listener, _)| is_used(listener))?;
        foreign(name, config_keys::listener_override_key(name)?.name, class, source, settings)
    });
    let mut problems: Vec<Problem> = of_all.chain(of_listeners).collect();
    for problem in listeners.iter().flat_map(|listener| foreign_login_modules(settings, listener)) {
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    problems
}

/// Returns an error if `class` is a custom authentication class. `name` is `key`, possibly with a listener prefix.
fn foreign(name: &str, key: &str, class: &str, source: &Source, settings: &Settings) -> Option<Problem> {
    let (_, built_in) = AUTHENTICATION.iter().find(|(other, _)| *other == key)?;
    let is_built_in = class.strip_prefix(SECURITY_PACKAGE).is_some_and(|class| built_in.contains(&class));
    (!class.is_empty() && !is_built_in).then(|| problem(format!("{name}={class} ({})", settings.place(source))))
}

/// Finds custom login modules in the JAAS file, which a listener uses if a mechanism has no `sasl.jaas.config`.
fn foreign_login_modules(settings: &Settings, listener: &Listener) -> Vec<Problem> {
    let Some(file) = settings.jaas_file.as_ref().filter(|_| listener.protocol.has_sasl()) else { return Vec::new() };
    let own = |key: &str| settings.of_listener(&format!("listener.name.{}.{key}", listener.name).to_lowercase());
    let mechanisms = own("sasl.enabled.mechanisms").or(settings.text("sasl.enabled.mechanisms")).unwrap_or_default();
    if mechanisms.split(',').all(|mechanism| own(&format!("{mechanism}.sasl.jaas.config")).is_some()) {
        return Vec::new();
    }
    let section = file.server_section(&listener.name);
    let subject = |class| format!("the login module {class} ({}, section {section})", file.path);
    file.unknown_modules(&section).map(subject).map(problem).collect()
}

fn problem(subject: String) -> Problem {
    Problem {
        subject,
        rule: "is a Java class that would take part in authentication, and Ottla cannot load it".to_owned(),
        remedy: "take it out, and use the built-in authentication of docs/security.md".to_owned(),
    }
}
