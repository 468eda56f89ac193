//! Maps the logger names of `OTTLA_LOG` and of dynamic log levels to the crates that log under them. The names are a
//! stable interface, so they do not follow the names of crates.

/// The loggers that stand for other crates than the one of their own name.
const CRATES: &[(&str, &[&str])] = &[
    ("admin", &["console", "gateway", "http_server", "rest_api"]),
    ("client", &["connections"]),
    ("node", &["cluster_bucket", "kerberos", "legacy_metadata", "metrics", "node_config", "strimzi", "takeover"]),
    ("oauth", &["http_client"]),
    ("server", &["broker_services", "data_plane", "handlers", "network"]),
];

/// Adds the directives for crates to directives such as `info,server=debug`.
pub fn with_crates(directives: &str) -> String {
    let mut all = directives.to_owned();
    for directive in directives.split(',') {
        let (logger, level) = directive.split_once('=').unwrap_or((directive, "trace"));
        for name in CRATES.iter().filter(|(name, _)| *name == logger).flat_map(|(_, crates)| *crates) {
            all += &format!(",{name}={level}");
        }
    }
    all
}
