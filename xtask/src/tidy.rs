//! The project's rules that no compiler checks: crates import only lower layers, and only `env` uses the system's
//! clock, files, sockets, threads and random numbers. Each finding names the place and what to use instead.
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::{
    cargo_metadata, console_files, deletion_table, doc_commands, doc_links, import_cycles, planted_bug_form,
    unlisted_test_files,
};

/// The layers, bottom up. A crate may use only crates of lower layers (ARCHITECTURE.md).
const LAYERS: &[&[&str]] = &[
    &["env", "planted-bugs", "record", "schemas"],
    &["config-keys", "iceberg-format", "private-api", "kerberos", "protocol", "security", "tls"],
    &["storage", "registry", "search", "balancer", "connections"],
    &["quorum", "tier", "client", "http-client"],
    &["metadata", "oauth", "cloud-store"],
    &["replication", "coordinator", "controller", "legacy-metadata", "node-config", "client-config"],
    &["network", "http-server", "table-writer", "takeover", "cluster-bucket"],
    &["broker-services", "gateway", "strimzi"],
    &["data-plane", "rest-api", "console", "link"],
    &["handlers"],
    &["metrics"],
    &["node", "cli"],
    &["sim-cluster"],
    &["ottla", "sim"],
];

/// These crates may use only each other, so that none depends on a feature above them, even through a third.
const CORE: &[&str] = &[
    "balancer",
    "config-keys",
    "connections",
    "controller",
    "coordinator",
    "env",
    "http-client",
    "kerberos",
    "legacy-metadata",
    "metadata",
    "network",
    "node-config",
    "oauth",
    "planted-bugs",
    "private-api",
    "protocol",
    "quorum",
    "record",
    "replication",
    "security",
    "storage",
    "tier",
];

/// The most words of ARCHITECTURE.md, as `wc -w` counts them.
const MAP_WORDS_MAX: usize = 2500;

/// Crates in these layers are synchronous.
const SYNCHRONOUS_LAYERS: std::ops::Range<usize> = 1..5;
/// Crates in the synchronous layers that may be async anyway.
const ASYNC_ALLOWED: &[&str] =
    &["client", "cloud-store", "connections", "http-client", "kerberos", "oauth", "quorum", "tier", "tls"];

/// Crates that may use the banned names, since they wrap the operating system.
const MAY_NAME_ANYTHING: &[&str] = &["env", "kerberos", "tls"];

/// Crates whose files may not import each other in a cycle.
const ACYCLIC: &[&str] = &["network", "broker-services", "data-plane", "handlers", "node-config", "metrics", "node"];

/// The modules of `controller` above its core, bottom up. No module may import a later one, nor the core any of them.
const ABOVE_CONTROLLER_CORE: &[&str] = &[
    "maintenance",
    "balancing",
    "requested_moves",
    "periodic_tasks",
    "pending_request",
    "controller_handle",
    "admin_requests",
    "bucket_requests",
    "metadata_loader",
    "active_controller",
    "event_loop",
    "lib",
];

/// Directories that tools fill, and that no check reads.
const NOT_OURS: &[&str] = &[".git", ".venv", "node_modules", "ottla-data", "target"];

/// Names that are banned outside `env`, and what to use instead.
const BANNED: &[(&str, &str)] = &[
    ("Instant::now", "the `now` you were given, or `env.clock.now()`"),
    ("SystemTime", "`env.clock.wall_ms()`"),
    ("std::fs", "`env.disk`"),
    ("tokio::fs", "`env.disk`, from a worker"),
    ("std::net::Tcp", "`env.net`"),
    ("std::net::Udp", "`env.net`"),
    ("tokio::net", "`env.net`"),
    ("tokio::time", "`env.clock.sleep_until`"),
    ("tokio::spawn", "`env.spawn.task`"),
    ("tokio::task", "`env.spawn.task`"),
    ("tokio::signal", "`env::process::termination`"),
    ("spawn_blocking", "a worker: `env.spawn.worker`"),
    ("std::thread", "a worker: `env.spawn.worker`"),
    ("thread::sleep", "`env.clock.sleep_until`"),
    ("std::env", "`env::process`"),
    ("parking_lot", "`env::sync`, whose locks can pause at random in a test build"),
    ("sync::watch", "`tokio::sync::Notify` (watch wakes a waiter at random)"),
    ("RandomState", "`BTreeMap`, or `rustc_hash::FxHashMap` where no order is seen"),
    ("collections::HashMap", "`BTreeMap`, or `rustc_hash::FxHashMap` where no order is seen"),
    ("collections::HashSet", "`BTreeSet`, or `rustc_hash::FxHashSet` where no order is seen"),
    ("new_v4", "`env.rng`"),
    ("rand::", "`env.rng`"),
    ("{:p}", "a name or a number of ours: addresses differ from run to run"),
];

/// The race search does not see these locks.
const STD_LOCKS: &[&str] = &["std::sync::Mutex", "std::sync::RwLock"];
/// The race search logs from within a lock, so the log's own lock must not be one of `env::sync`. Nor are those of the
/// simulator, which has one thread for each seed, and those of a cache that all its seeds share.
const MAY_HAVE_STD_LOCKS: &[&str] = &[
    "crates/ottla/src/logging_rate_limiter.rs",
    "crates/schemas/src/json_schema/validator_cache.rs",
    "crates/sim",
    "crates/sim-cluster",
];

pub fn run(root: &Path) -> Result<String, String> {
    let mut findings = String::new();
    let metadata = cargo_metadata(root, &["--no-deps"])?;
    let packages = check_layers(&metadata, &mut findings);
    for package in metadata["packages"].as_array().into_iter().flatten() {
        unlisted_test_files::check(root, package, &mut findings)?;
    }
    console_files::check(root, &mut findings)?;
    deletion_table::check(root, &mut findings)?;
    doc_commands::check(root, &mut findings)?;
    doc_links::check(root, &mut findings)?;
    let map = fs::read_to_string(root.join("ARCHITECTURE.md")).map_err(|error| format!("ARCHITECTURE.md: {error}"))?;
    check_map(&map, &mut findings);
    let mut files = 0;
    for (name, layer) in &packages {
        let (src, mut code) = (root.join("crates").join(name).join("src"), BTreeMap::new());
        let is_acyclic = ACYCLIC.contains(&name.as_str());
        for path in rust_files(&src)? {
            let text = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            let place = path.strip_prefix(root).unwrap_or(&path);
            check_file(place, name, *layer, &text, &mut findings);
            files += 1;
            if (is_acyclic || name == "controller") && !is_unit_test(place) {
                let lines = without_tests(&text).into_iter().filter_map(|line| line.split("//").next());
                let file = path.strip_prefix(&src).unwrap_or(&path).display().to_string();
                code.insert(file, lines.collect::<Vec<_>>().join("\n"));
            }
        }
        let (what, found) = match is_acyclic {
            true => ("import cycle", import_cycles::find(&code)),
            false => ("upward import", import_cycles::upward(&code, ABOVE_CONTROLLER_CORE)),
        };
        for files in found {
            let _ = writeln!(findings, "crates/{name}: has the {what} {files}; move what both need to a new file");
        }
    }
    if findings.is_empty() { Ok(format!("{} crates, {files} files", packages.len())) } else { Err(findings) }
}

/// Checks the dependencies between crates, and returns each crate with its layer.
fn check_layers(metadata: &serde_json::Value, findings: &mut String) -> Vec<(String, usize)> {
    let layer_of = |name: &str| LAYERS.iter().position(|layer| layer.contains(&name));
    let mut packages = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let name = package["name"].as_str().unwrap_or_default();
        if name == "xtask" {
            continue;
        }
        let Some(layer) = layer_of(name) else {
            let _ = writeln!(findings, "crates/{name}: has no layer; add it to LAYERS in xtask/src/tidy.rs");
            continue;
        };
        packages.push((name.to_owned(), layer));
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let used = dependency["name"].as_str().unwrap_or_default();
            if !dependency["kind"].is_null() {
                continue; // Tests and build scripts may use higher layers.
            }
            if CORE.contains(&name) && layer_of(used).is_some() && !CORE.contains(&used) {
                let _ = writeln!(
                    findings,
                    "crates/{name}/Cargo.toml: `{name}` is in the core, and may not use `{used}`; \
                     move what it needs to a crate of the core"
                );
            }
            if let Some(below) = layer_of(used).filter(|below| *below >= layer) {
                let _ = writeln!(
                    findings,
                    "crates/{name}/Cargo.toml: `{name}` (layer {layer}) may not use `{used}` (layer {below}); \
                     move what both need to a lower layer"
                );
            }
        }
    }
    packages.sort();
    packages
}

fn check_map(map: &str, findings: &mut String) {
    let words = map.split_whitespace().count();
    if words > MAP_WORDS_MAX {
        let _ = writeln!(
            findings,
            "ARCHITECTURE.md: has {words} words, and may have {MAP_WORDS_MAX}; move details to a crate's README.md"
        );
    }
}

fn is_unit_test(place: &Path) -> bool {
    place.iter().any(|part| part == "tests" || part == "tests.rs")
}

fn check_file(place: &Path, package: &str, layer: usize, text: &str, findings: &mut String) {
    // Unit tests may use the banned names.
    if is_unit_test(place) {
        return;
    }
    let sees_async = !SYNCHRONOUS_LAYERS.contains(&layer) || ASYNC_ALLOWED.contains(&package);
    let lines = without_tests(text);
    planted_bug_form::check(place, &lines, findings);
    for (index, line) in lines.iter().enumerate() {
        let line = line.split("//").next().unwrap_or_default();
        let mut find = |what: &str, instead: &str| {
            let _ = writeln!(findings, "{}:{}: `{what}` is banned here; use {instead}", place.display(), index + 1);
        };
        if !MAY_NAME_ANYTHING.contains(&package) {
            let imported = imported_paths(&lines[index..]);
            for (what, instead) in BANNED.iter().filter(|(what, _)| names(line, what) || names(&imported, what)) {
                find(what, instead);
            }
            let std_lock = STD_LOCKS.iter().find(|what| names(line, what) || names(&imported, what));
            if let Some(what) = std_lock.filter(|_| !MAY_HAVE_STD_LOCKS.iter().any(|path| place.starts_with(path))) {
                find(what, "`env::sync`, whose order the race search checks");
            }
        }
        // The sending half of a oneshot channel is no more async than a callback. Higher layers await the other half.
        let sends_tickets = line.contains("tokio::sync::oneshot") || line.contains("tokio::sync::{Notify, oneshot}");
        let only_tells = sends_tickets || line.contains("tokio::sync::Notify");
        if !sees_async && (names(line, "async") || names(line, "await") || names(line, "tokio") && !only_tells) {
            find("async", "a step, a callback or a state machine: layers 1 to 4 are synchronous");
        }
        if line.contains("select!") && !lines[index..].iter().take(2).any(|line| line.contains("biased")) {
            find("select!", "`select! { biased; …`: the order of its branches must not be random");
        }
    }
    if lines.iter().any(|line| line.trim_start().starts_with("///") && line.contains("```")) {
        let _ = writeln!(findings, "{}: tests in comments are not run; write a test", place.display());
    }
    if !text.starts_with("//!") {
        let _ =
            writeln!(findings, "{}:1: lacks a header; begin with `//!` and say what the file holds", place.display());
    }
}

/// If a `use` declaration begins in the first line, its paths with all groups written out: `a::{b, c}` as `a::b, a::c`.
fn imported_paths(lines: &[&str]) -> String {
    let (mut prefixes, mut paths) = (Vec::new(), String::new());
    let Some((_, first)) =
        lines[0].split_once("use ").filter(|(before, _)| before.trim().is_empty() || before.trim().starts_with("pub"))
    else {
        return paths;
    };
    let rest = lines[1..].iter().flat_map(|line| line.trim().chars());
    let declaration: String = first.chars().chain(rest).take_while(|char| *char != ';').collect();
    for part in declaration.split_inclusive(['{', '}', ',']).map(str::trim) {
        match part.strip_suffix('{') {
            Some(prefix) => prefixes.push(prefix),
            None => paths.extend(prefixes.iter().copied().chain([part, " "])),
        }
        if part.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// The lines of a file, of which those of `#[cfg(test)]` items are made empty. rustfmt ends an item on a line that has the
/// indentation of its attribute.
pub fn without_tests(text: &str) -> Vec<&str> {
    let mut test_indentation = None;
    let mut lines = Vec::new();
    for line in text.lines() {
        let code = line.split("//").next().unwrap_or_default().trim();
        let indentation = line.len() - line.trim_start().len();
        if test_indentation.is_none() && code == "#[cfg(test)]" {
            test_indentation = Some(indentation);
        }
        lines.push(if test_indentation.is_some() { "" } else { line });
        // Only a field or a variant ends with a comma, and neither is at the top level.
        let ends_item = code.ends_with([';', '}']) || (indentation > 0 && code.ends_with(','));
        if test_indentation == Some(indentation) && ends_item {
            test_indentation = None;
        }
    }
    lines
}

/// Whether `what` occurs in `line` with no letter, digit or underscore right before it (nor after it, if it ends in one).
fn names(line: &str, what: &str) -> bool {
    let word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    line.match_indices(what).any(|(at, _)| {
        let bytes = line.as_bytes();
        let end = at + what.len();
        let before = at == 0 || !word(bytes[at - 1]) || !word(what.as_bytes()[0]);
        let after = end == bytes.len()
            || !word(bytes[end])
            || what.ends_with("Tcp")
            || what.ends_with("Udp")
            || what.ends_with(':');
        before && after
    })
}

pub fn rust_files(directory: &Path) -> Result<Vec<PathBuf>, String> {
    files_with_extension(directory, &["rs"])
}

pub fn files_with_extension(directory: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?.flatten() {
            let path = entry.path();
            if NOT_OURS.iter().any(|name| entry.file_name() == *name) {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extensions.iter().any(|wanted| extension == *wanted)) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(package: &str, layer: usize, text: &str) -> String {
        let mut findings = String::new();
        check_file(Path::new("crates/x/src/x.rs"), package, layer, text, &mut findings);
        findings
    }

    #[test]
    fn a_banned_name_is_reported_with_its_replacement() {
        let found = findings("server", 5, "//! X.\nlet now = Instant::now();\n");
        assert_eq!(
            found,
            "crates/x/src/x.rs:2: `Instant::now` is banned here; use the `now` you were given, or `env.clock.now()`\n"
        );
    }

    #[test]
    fn a_banned_name_is_found_in_a_grouped_import() {
        for (import, what) in [
            ("use std::{fmt, fs};", "std::fs"),
            ("use std::sync::{Arc, Mutex};", "std::sync::Mutex"),
            ("pub use std::collections::{BTreeMap, HashMap};", "collections::HashMap"),
            ("use std::{\n    io::{self, Read},\n    thread,\n};", "std::thread"),
        ] {
            let found = findings("server", 5, &format!("//! X.\n{import}\n"));
            assert!(found.starts_with(&format!("crates/x/src/x.rs:2: `{what}` is banned")), "{found}");
        }
        assert_eq!(findings("server", 5, "//! X.\nuse std::{os::{unix, fs}, io};\nuse a::{b, fs};\n"), "");
    }

    #[test]
    fn comments_tests_and_env_may_name_anything() {
        assert_eq!(findings("server", 5, "//! X.\n// not Instant::now\n#[cfg(test)]\nuse std::fs;\n"), "");
        assert_eq!(findings("env", 0, "//! X.\nuse std::fs;\n"), "");
    }

    #[test]
    fn code_after_a_test_item_is_checked() {
        for item in ["mod tests;", "#[path = \"t.rs\"]\nmod t; // Why.", "fn f() {\n    a();\n    std::fs::read();\n}"]
        {
            let text = format!("//! X.\n#[cfg(test)]\n{item}\nuse std::fs;\n");
            let found = findings("server", 5, &text);
            assert_eq!(found.lines().count(), 1, "{found}");
            assert!(found.contains(&format!("x.rs:{}:", text.lines().count())), "{found}");
        }
    }

    #[test]
    fn operand_is_not_rand_and_an_address_is_not_a_socket() {
        assert_eq!(findings("server", 5, "//! X.\nlet operand::x = 1;\nuse std::net::SocketAddr;\n"), "");
    }

    #[test]
    fn the_lower_layers_are_synchronous_except_client_and_quorum() {
        assert!(findings("storage", 2, "//! X.\nasync fn f() {}\n").contains("synchronous"));
        assert!(findings("storage", 2, "//! X.\nuse tokio::sync::mpsc;\n").contains("synchronous"));
        assert_eq!(findings("storage", 2, "//! X.\nuse tokio::sync::oneshot;\n"), "");
        assert_eq!(findings("quorum", 2, "//! X.\nasync fn f() {}\n"), "");
        assert_eq!(findings("server", 5, "//! X.\nasync fn f() {}\n"), "");
    }

    #[test]
    fn a_test_in_a_comment_is_refused() {
        assert!(findings("server", 5, "//! X.\n/// ```\n/// assert!(true)\n/// ```\nfn f() {}\n").contains("not run"));
    }

    #[test]
    fn the_core_may_not_use_a_feature_of_a_lower_layer() {
        for (name, used, is_refused) in [
            ("quorum", "schemas", true),
            ("replication", "client", true),
            ("quorum", "connections", false),
            ("quorum", "bytes", false),
            ("client", "schemas", false),
        ] {
            let metadata = serde_json::json!({ "packages": [{ "name": name, "dependencies": [{ "name": used }] }] });
            let mut findings = String::new();
            check_layers(&metadata, &mut findings);
            assert_eq!(findings.contains("is in the core"), is_refused, "{name} uses {used}");
        }
    }

    #[test]
    fn the_map_has_a_limit_on_its_words() {
        let mut findings = String::new();
        check_map(&"word ".repeat(MAP_WORDS_MAX), &mut findings);
        assert_eq!(findings, "");
        check_map(&"word\n".repeat(MAP_WORDS_MAX + 1), &mut findings);
        assert!(findings.contains("has 2501 words"), "{findings}");
    }

    #[test]
    fn a_select_must_be_biased() {
        assert!(findings("server", 5, "//! X.\ntokio::select! {\n a = b => {}\n}").contains("biased"));
        assert_eq!(findings("server", 5, "//! X.\ntokio::select! {\n biased;\n}"), "");
    }
}
