//! Checks the table of private tagged fields and queries against itself, the sources and `docs/private-protocol.md`.
//! OTTLA_UPDATE=1 regenerates the tables of that page.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use protocol::private_fields::{FIELDS, QUERIES};

const CRATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

#[test]
fn private_fields_of_one_structure_have_different_tags() {
    let mut names = BTreeMap::new();
    for field in FIELDS {
        for structure in field.structures {
            let other = names.insert((structure, field.tag), field.name);
            assert_eq!(other, None, "{} has the tag of another field of {structure:?}", field.name);
        }
    }
}

#[test]
fn no_private_tag_is_defined_outside_the_table() {
    // All private tags begin with these digits.
    assert!(FIELDS.iter().all(|field| field.tag >> 16 == 0x0774));
    let defining = sources(Path::new(CRATES)).into_iter().filter(|(_, text)| text.contains("0x0774"));
    let others: Vec<_> = defining.map(|(path, _)| path).filter(|path| !path.ends_with("private_fields.rs")).collect();
    assert!(others.is_empty(), "move the tags of {others:?} to protocol/src/private_fields.rs");
}

#[test]
fn the_table_has_each_private_query_once() {
    let sources = ["private-api/src", "search/src"].map(|path| sources(&Path::new(CRATES).join(path))).concat();
    let after_names = sources.iter().flat_map(|(_, text)| text.split("const NAME: &'static str = \"").skip(1));
    let mut defined: Vec<&str> = after_names.filter_map(|rest| rest.split('"').next()).collect();
    defined.sort_by_key(|name| name.to_lowercase());
    let listed: Vec<&str> = QUERIES.iter().map(|(name, _)| *name).collect();
    assert_eq!(listed, defined, "QUERIES in protocol/src/private_fields.rs lists the queries in alphabetical order");
    assert!(listed.windows(2).all(|pair| pair[0] != pair[1]), "two queries have one name");
}

#[test]
fn the_page_of_the_private_protocol_matches_the_table() {
    const HEADING: &str = "## Tagged fields\n";
    let path = Path::new(CRATES).join("../docs/private-protocol.md");
    let written = fs::read_to_string(&path).unwrap();
    let (introduction, _) = written.split_once(HEADING).unwrap();
    let mut page = format!("{introduction}{HEADING}\n| Tag | Name | In | Content |\n|---|---|---|---|\n");
    for field in FIELDS {
        let structures: Vec<String> = field.structures.iter().copied().map(schema_name).collect();
        let (structures, content) = (structures.join(", "), field.description.trim());
        page += &format!("| `{:#010x}` | `{}` | {structures} | {content} |\n", field.tag, field.name);
    }
    page += "\n## Queries\n\n| Name | Purpose |\n|---|---|\n";
    page.extend(QUERIES.iter().map(|(name, purpose)| format!("| `{name}` | {purpose} |\n")));
    match std::env::var_os("OTTLA_UPDATE") {
        Some(_) => fs::write(path, page).unwrap(),
        None => {
            assert!(written == page, "docs/private-protocol.md is stale; OTTLA_UPDATE=1 cargo test -p protocol private")
        }
    }
}

/// The name of a message, or of a structure within it, such as `FetchResponse.PartitionData`.
fn schema_name((module, structure): (&str, &str)) -> String {
    let message: String = module.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect();
    if message == structure { message } else { format!("{message}.{structure}") }
}

/// The path and the text of each Rust file below a directory.
fn sources(directory: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push((path.clone(), fs::read_to_string(path).unwrap()));
        }
    }
    found
}
