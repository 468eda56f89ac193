//! Checks the rules between keys (`KafkaConfig.validateValues`, and Ottla's own), and warns about risky valid settings.
use std::path::Path;

use metadata::MetadataVersion;
use metadata::configs::{TIER_URL, TIERING_ENABLE};

use crate::errors::Problem;
use crate::http_listener::{HttpListener, http};
use crate::per_ip_overrides::per_ip_overrides;
use crate::raw_config_values::{Settings, log_dirs, without_duplicates};

/// The only value of `replica.selector.class` that has an effect.
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The bounded share group configs. Each entry has the keys of the default, the minimum and the maximum.
pub const SHARE_GROUP_BOUNDS: [[&str; 3]; 3] = [
    [
        "group.share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ],
    [
        "group.share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ],
    [
        "group.share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ],
];

/// Finds values that contradict each other, or that Ottla cannot honour.
pub(crate) fn contradictions(settings: &Settings) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut check = |holds: bool, name: &str, rule: &str, remedy: &str| {
        if !holds {
            let (rule, remedy) = (rule.to_owned(), remedy.to_owned());
            problems.push(Problem { subject: settings.subject(name), rule, remedy });
        }
    };
    let number = |name| settings.number(name);
    let both = settings.is_written("node.id") && number("broker.id") >= 0;
    check(
        !both || number("node.id") == number("broker.id"),
        "broker.id",
        "must be as node.id where both are set",
        "take broker.id out",
    );
    check(
        settings.some_text(MetadataVersion::CONFIG).is_none_or(|name| MetadataVersion::of_name(name).is_some()),
        MetadataVersion::CONFIG,
        "must be a metadata.version from 3.9-IV0 to 4.4-IV2",
        "write one such as 4.3-IV0, or use a release of Ottla that knows this one",
    );
    check(!log_dirs(settings).is_empty(), "log.dirs", "must name a directory", "write log.dirs=/var/lib/ottla");
    if let Some((outer, inner)) = nested(&log_dirs(settings)) {
        let rule = format!("must not name {inner}, which is within {outer}");
        check(false, "log.dirs", &rule, "give each log directory a place of its own");
    }
    let cordoned = settings.list("cordoned.log.dirs");
    let unknown = cordoned.iter().find(|path| **path != "*" && !log_dirs(settings).contains(*path));
    if let Some(unknown) = unknown {
        let rule = format!("must name log directories, and {unknown} is none of log.dirs");
        check(false, "cordoned.log.dirs", &rule, "write it as in log.dirs, or take it out");
    }
    check(
        !cordoned.contains(&"*") || cordoned.len() == 1,
        "cordoned.log.dirs",
        "must be * alone, or name log directories",
        "write * for all of them",
    );
    check(
        !settings.boolean(TIERING_ENABLE) || settings.some_text(TIER_URL).is_some(),
        TIERING_ENABLE,
        "needs an object store for tiered storage, and Ottla has no plugins",
        "write ottla.tier.url=s3://BUCKET/PREFIX on every broker and controller, or take it out",
    );
    for [name, least, most] in SHARE_GROUP_BOUNDS {
        let holds = number(least) <= number(name) && number(name) <= number(most);
        let (rule, remedy) =
            (format!("must lie between {least} and {most}"), format!("change one of the three, {name} first"));
        check(holds, name, &rule, &remedy);
    }
    check(
        number("group.share.max.share.sessions") >= number("group.share.max.size"),
        "group.share.max.share.sessions",
        "must be at least group.share.max.size",
        "raise it: each member of a share group has a session",
    );
    // The class names of Kafka's built-in assignors have already been replaced by their short names.
    let known = settings.list("group.consumer.assignors").iter().all(|name| ["uniform", "range"].contains(name));
    check(
        known,
        "group.consumer.assignors",
        "must be of uniform and range",
        "take the others out: Ottla loads no class",
    );
    check(
        settings.list("group.share.assignors").iter().all(|name| *name == "simple"),
        "group.share.assignors",
        "must be simple",
        "take the others out: Ottla loads no class",
    );
    check(
        settings.list("group.streams.assignors").iter().all(|name| *name == "sticky"),
        "group.streams.assignors",
        "must be sticky",
        "take the others out: Ottla loads no class",
    );
    for name in ["log.retention.ms", "log.retention.minutes", "log.retention.hours"] {
        // Kafka's rule: "log.retention.ms must be unlimited (-1) or, equal or greater than 1".
        let value = settings.optional_number(name).unwrap_or(1);
        check(value == -1 || value >= 1, name, "must be -1 (no limit) or at least 1", "write -1 to keep data for ever");
    }
    let factor = number("default.replication.factor");
    check(factor <= i64::from(i16::MAX), "default.replication.factor", "must be at most 32767", "write 1");
    let idle = number("connections.max.idle.ms");
    check(
        idle < 0 || idle > number("connection.failed.authentication.delay.ms"),
        "connections.max.idle.ms",
        "must be above connection.failed.authentication.delay.ms",
        "raise it, or write -1 for no limit",
    );
    check(
        number("max.connections.per.ip") > 0 || settings.is_written("max.connections.per.ip.overrides"),
        "max.connections.per.ip",
        "must not be 0 without max.connections.per.ip.overrides: nobody could connect",
        "raise it",
    );
    check(
        per_ip_overrides(settings.text("max.connections.per.ip.overrides").unwrap_or_default()).is_some(),
        "max.connections.per.ip.overrides",
        "must be host:number, separated by commas",
        "write it so, or take it out",
    );
    let jitter = settings.optional_number("log.roll.jitter.ms").unwrap_or(0);
    check(jitter >= 0, "log.roll.jitter.ms", "must be at least 0", "take it out");
    let roll = settings.optional_number("log.roll.ms").unwrap_or(1);
    check(roll >= 1, "log.roll.ms", "must be at least 1", "take it out");
    let codec = number("offsets.topic.compression.codec");
    check((0..=4).contains(&codec), "offsets.topic.compression.codec", "must be a codec, from 0 to 4", "take it out");
    let least = number("queued.max.request.bytes");
    check(
        least <= 0 || least >= number("socket.request.max.bytes"),
        "queued.max.request.bytes",
        "must not be below socket.request.max.bytes",
        "raise it, or write -1",
    );
    problems
}

/// Returns warnings about settings that are valid but probably unintended.
pub(crate) fn warnings(settings: &Settings, stays_alone: bool, is_ephemeral: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let factor = settings.number("offsets.topic.replication.factor");
    if factor > 1 && stays_alone {
        notes.push(format!(
            "offsets.topic.replication.factor is {factor} and there is one node: consumer groups will not work until it \
             is 1"
        ));
    }
    if let Ok(Some(HttpListener { host, port, login: None, is_default: false })) = http(settings)
        && !["localhost", "127.0.0.1", "::1"].contains(&host.as_str())
    {
        notes.push(format!(
            "whoever reaches port {port} of {host} reads the names of all topics and groups at /metrics; \
             ottla.http.login=NAME:PASSWORD requires a password"
        ));
    }
    if settings.is_written("sasl.jaas.config") {
        let form = "listener.name.LISTENER.MECHANISM.sasl.jaas.config, in lower case";
        notes.push(format!("sasl.jaas.config has no effect on a server, as in Kafka; write {form}"));
    }
    // Another class is only warned about, since earlier releases started with it.
    if let Some(class) = settings.some_text("replica.selector.class").filter(|class| *class != RACK_AWARE_SELECTOR) {
        notes.push(format!(
            "replica.selector.class names the Java class {class}, which Ottla cannot load, so this broker sends no \
             consumer to a follower; write {RACK_AWARE_SELECTOR}, or take it out"
        ));
    }
    let dirs = log_dirs(settings);
    if without_duplicates(dirs.clone()).len() < dirs.len() {
        notes.push("log.dirs names a directory more than once; it is taken once".to_owned());
    }
    if let Some(dir) = dirs.into_iter().find(|dir| !is_ephemeral && (*dir == "/tmp" || dir.starts_with("/tmp/"))) {
        notes
            .push(format!("log.dirs is in {dir}: most machines empty /tmp when they start, and the data is gone then"));
    }
    if settings.number("group.min.session.timeout.ms") > settings.number("group.max.session.timeout.ms") {
        let both = "group.min.session.timeout.ms is above group.max.session.timeout.ms";
        notes.push(format!("{both}: no consumer can join a group"));
    }
    if settings.text("log.durability") == Some("relaxed") {
        notes.push(
            "log.durability=relaxed: what was acknowledged in the last moments can be lost with the power".to_owned(),
        );
    }
    notes
}

/// Finds a directory that lies within another one. The outer one comes first.
fn nested<'s>(dirs: &[&'s str]) -> Option<(&'s str, &'s str)> {
    let is_within = |inner: &str, outer: &str| inner != outer && Path::new(inner).starts_with(outer);
    dirs.iter().find_map(|outer| dirs.iter().find(|inner| is_within(inner, outer)).map(|inner| (*outer, *inner)))
}
