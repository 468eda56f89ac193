//! Checks that every configuration key with an effect has a test. The tables in `crates/config-keys/keys/tested` name the
//! tests. A reviewer has to judge whether a test really shows that effect.
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use config_keys::{ConfigKey, Effect, UpdateMode};

const TABLES: &str = "crates/config-keys/keys/tested";

/// What `docs/configuration.md` says about one key.
struct Claim {
    kind: &'static str,
    name: &'static str,
    acts: bool,
    changes_at_runtime: bool,
}

/// Returns the text of a file, given its path from the root of the repository.
type Read<'a> = &'a dyn Fn(&str) -> Option<String>;

#[test]
fn every_key_with_an_effect_has_a_test() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let entries = fs::read_dir(root.join(TABLES)).unwrap();
    let mut tables: Vec<String> =
        entries.flatten().map(|entry| format!("{TABLES}/{}", entry.file_name().display())).collect();
    tables.sort();

    let findings = compare(&claims(), &tables, &|path| fs::read_to_string(root.join(path)).ok());
    assert!(findings.is_empty(), "{findings}");
}

fn claims() -> Vec<Claim> {
    let claim = |kind, key: &ConfigKey| Claim {
        kind,
        name: key.name,
        acts: key.effect == Effect::Served,
        changes_at_runtime: kind != "broker" || key.update_mode != UpdateMode::ReadOnly && !key.at_start,
    };
    let others = [
        ("topic", config_keys::topic_keys()),
        ("group", config_keys::group_keys()),
        ("client-metrics", config_keys::client_metrics_keys()),
    ];
    let others = others.into_iter().flat_map(|(kind, keys)| keys.iter().map(move |key| claim(kind, key)));
    config_keys::broker_keys().iter().map(|key| claim("broker", key)).chain(others).collect()
}

/// Returns one finding for each wrong line of the tables, and for each missing line.
fn compare(claims: &[Claim], tables: &[String], read: Read<'_>) -> String {
    let (mut findings, mut tested) = (String::new(), BTreeSet::new());
    for table in tables {
        let text = read(table).unwrap_or_default();
        let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty() && !line.starts_with('#'));
        for (index, line) in lines {
            match check_line(claims, line, read) {
                Ok((claim, at_runtime)) => _ = tested.insert((claim.kind, claim.name, at_runtime)),
                Err(problem) => _ = writeln!(findings, "{table}:{}: {problem}", index + 1),
            }
        }
    }
    for Claim { kind, name, changes_at_runtime, .. } in claims.iter().filter(|claim| claim.acts) {
        if !tested.contains(&(*kind, *name, *changes_at_runtime)) {
            let when = if *changes_at_runtime { "runtime" } else { "start" };
            let _ = writeln!(findings, "{TABLES}: no test shows this effect; add `{kind} {name} {when} PATH TEST`");
        }
    }
    findings
}

/// Returns the key of a correct line, and whether its test alters the key at runtime.
fn check_line<'c>(claims: &'c [Claim], line: &str, read: Read<'_>) -> Result<(&'c Claim, bool), String> {
    let [kind, name, when @ ("start" | "runtime"), path, test] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        return Err("a line is KIND KEY WHEN PATH TEST, and WHEN is `start` or `runtime`".to_owned());
    };
    let claim = claims.iter().find(|claim| claim.kind == kind && claim.name == name);
    let claim = claim.ok_or_else(|| format!("there is no {kind} key {name}"))?;
    if !claim.acts {
        return Err(format!("{name} is documented as refused or without effect; remove this line, or that reason"));
    }
    if when == "runtime" && !claim.changes_at_runtime {
        return Err(format!("{name} is not documented to change at runtime; write `start`"));
    }
    let source = read(path).ok_or_else(|| format!("there is no file {path}"))?;
    if !defines(&source, test) {
        return Err(format!("{path} has no function {test}"));
    }
    if !names_key(&source, name, claims) {
        return Err(format!("{path} does not name {name}"));
    }
    Ok((claim, when == "runtime"))
}

/// Whether source code in Rust, Python, Go, JavaScript or Java defines this function.
fn defines(source: &str, function: &str) -> bool {
    ["fn", "def", "func", "function", "void"].iter().any(|keyword| source.contains(&format!("{keyword} {function}(")))
}

/// Whether the key occurs as a whole. A listener's prefix may precede it, but `log.retention.ms` does not name `retention.ms`.
fn names_key(source: &str, name: &str, claims: &[Claim]) -> bool {
    // A key such as `ottla.tier.option.*` stands for all names with its prefix.
    if let Some(prefix) = name.strip_suffix('*') {
        return source.contains(prefix);
    }
    let words = source.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.');
    words.map(|word| word.trim_end_matches('.')).any(|word| match word.strip_suffix(name) {
        Some("") => true,
        Some(prefix) => prefix.ends_with('.') && claims.iter().all(|claim| claim.name != word),
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLAIMS: [Claim; 4] = [
        Claim { kind: "broker", name: "log.dirs", acts: true, changes_at_runtime: false },
        Claim { kind: "broker", name: "log.retention.ms", acts: true, changes_at_runtime: true },
        Claim { kind: "broker", name: "num.io.threads", acts: false, changes_at_runtime: true },
        Claim { kind: "topic", name: "retention.ms", acts: true, changes_at_runtime: true },
    ];
    const COMPLETE: &str = "# A comment.\n\nbroker log.dirs start a.rs one\nbroker log.retention.ms runtime a.rs one\n\
                            topic retention.ms runtime b.py two\n";

    fn findings(table: &str) -> String {
        let read = |path: &str| match path {
            "table" => Some(table.to_owned()),
            "a.rs" => Some("fn one() { set(\"log.dirs=/a\", \"log.retention.ms\", \"num.io.threads\"); }".to_owned()),
            "b.py" => Some("def two(cluster):\n    one({'retention.ms': 1})".to_owned()),
            _ => None,
        };
        compare(&CLAIMS, &["table".to_owned()], &read)
    }

    #[test]
    fn a_key_that_acts_needs_a_line_and_one_without_effect_does_not() {
        assert_eq!(findings(COMPLETE), "");
        let found = findings(&COMPLETE.replace("broker log.dirs start a.rs one\n", ""));
        assert_eq!(found, format!("{TABLES}: no test shows this effect; add `broker log.dirs start PATH TEST`\n"));
    }

    #[test]
    fn a_test_at_the_start_is_not_enough_for_a_key_that_changes_at_runtime() {
        let found = findings(&COMPLETE.replace("runtime", "start"));
        assert_eq!(found.lines().count(), 2, "{found}");
        assert!(found.contains("`broker log.retention.ms runtime ") && found.contains("`topic retention.ms runtime "));
    }

    #[test]
    fn a_wrong_line_is_reported_with_its_place() {
        for (line, problem) in [
            ("broker log.dirs start a.rs", "a line is KIND KEY WHEN PATH TEST"),
            ("broker log.dirs later a.rs one", "a line is KIND KEY WHEN PATH TEST"),
            ("topic log.dirs start a.rs one", "there is no topic key log.dirs"),
            ("broker num.io.threads start a.rs one", "num.io.threads is documented as refused or without effect"),
            ("broker log.dirs runtime a.rs one", "log.dirs is not documented to change at runtime"),
            ("broker log.dirs start c.rs one", "there is no file c.rs"),
            ("broker log.dirs start a.rs on", "a.rs has no function on"),
            ("topic retention.ms start b.py one", "b.py has no function one"),
            ("broker log.dirs start b.py two", "b.py does not name log.dirs"),
            ("topic retention.ms start a.rs one", "a.rs does not name retention.ms"),
        ] {
            let found = findings(&format!("{COMPLETE}{line}\n"));
            assert!(found.starts_with(&format!("table:6: {problem}")) && found.lines().count() == 1, "{line}: {found}");
        }
    }

    #[test]
    fn a_key_is_named_behind_a_listener_prefix_but_not_by_a_longer_key() {
        assert!(names_key("\"listener.name.tls.max.connections=1\"", "max.connections", &CLAIMS));
        assert!(names_key("f\"{prefix}.max.connections\"", "max.connections", &CLAIMS));
        assert!(!names_key("\"max.connections.per.ip=1\"", "max.connections", &CLAIMS));
    }

    #[test]
    fn the_claims_are_those_of_the_key_tables() {
        let claims = claims();
        let of = |kind: &str, name: &str| {
            let claim = claims.iter().find(|claim| claim.kind == kind && claim.name == name).expect("a key");
            (claim.acts, claim.changes_at_runtime)
        };
        assert_eq!(of("broker", "log.dirs"), (true, false));
        assert_eq!(of("broker", "log.retention.ms"), (true, true));
        assert_eq!(of("broker", "num.io.threads"), (false, true));
        assert_eq!(of("topic", "retention.ms"), (true, true));
        assert_eq!(of("group", "share.isolation.level"), (true, true));
        assert_eq!(of("client-metrics", "interval.ms"), (true, true));
    }
}
