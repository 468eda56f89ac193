//! The entries of the section `subjects`: how they are read, how their schemas' files are loaded, and how they are exported.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use client::registry::{Definition, Entry, Reference, RegistryClient, RegistryError, Version};
use schemas::Format;

use super::desired_state::{DesiredState, Place};
use super::file_reader::{fields, name, one_or_list};
use super::yaml::{Node, Problem, Value, quoted};
use crate::command_error::Failure;
use crate::schema::{file, parse_level};

#[derive(Debug)]
pub struct DesiredSubject {
    pub place: Place,
    /// Without one, only the level is managed. A reference to the latest version means the one that the files have.
    pub schema: Option<Definition>,
    /// Where the schema's text comes from, and whether the entry names its type.
    pub file: Option<(PathBuf, bool)>,
    /// Without one, the subject keeps what it has.
    pub level: Option<&'static str>,
}

/// The latest version of each subject, and its own compatibility level.
pub type Subjects = Vec<(Entry, Option<String>)>;

pub fn read(node: &Node, place: Place, subjects: &mut BTreeMap<String, DesiredSubject>) -> Result<(), Problem> {
    let entry = fields(node, "a subject entry", &["name", "schema", "file", "type", "references", "compatibility"])?;
    let problem = |what: &str| Problem::new(node.line, what);
    let subject = name(entry.get("name").ok_or_else(|| problem("a subject entry has no name"))?, "name")?;
    if let Some(first) = subjects.get(subject) {
        return Err(problem(&format!("subject {subject} is listed twice; the first is in {}", first.place)));
    }
    let format = entry.get("type").map(|node| parsed(node, "type", file::parse_format)).transpose()?;
    let level = entry.get("compatibility").map(|node| parsed(node, "compatibility", parse_level)).transpose()?;
    let references = entry.get("references").map_or(&[][..], |node| one_or_list(node));
    let references: Vec<Reference> = references.iter().map(reference).collect::<Result<_, _>>()?;
    let (text, file) = match (entry.get("schema").map(|node| &*node.value), entry.get("file")) {
        (Some(_), Some(_)) => return Err(problem("the entry has both schema and file").remedy("remove one of them")),
        (Some(Value::Text { text, .. }), None) => (Some(text.clone()), None),
        (Some(_), None) => {
            return Err(problem("schema must be text").remedy("write `schema: |`, and the schema indented below it"));
        }
        (None, Some(path)) => {
            let directory = Path::new(&*place.file).parent().unwrap_or(Path::new(""));
            (Some(String::new()), Some((directory.join(name(path, "file")?), format.is_some())))
        }
        (None, None) if level.is_some() && format.is_none() && references.is_empty() => (None, None),
        (None, None) => return Err(problem("the entry has no schema").remedy("add `schema` or `file`")),
    };
    let schema = text.map(|text| Definition { format: format.unwrap_or(Format::Avro), text, references });
    subjects.insert(subject.to_owned(), DesiredSubject { place, schema, file, level });
    Ok(())
}

fn reference(node: &Node) -> Result<Reference, Problem> {
    let entry = fields(node, "a reference", &["name", "subject", "version"])?;
    let required = |key: &str| match entry.get(key) {
        Some(value) => name(value, key).map(str::to_owned),
        None => Err(Problem::new(node.line, format!("a reference has no {key}"))),
    };
    let version = entry.get("version").map(|node| parsed(node, "version", str::parse::<Version>)).transpose()?;
    Ok(Reference {
        name: required("name")?,
        subject: required("subject")?,
        version: version.unwrap_or(Version::Latest),
    })
}

fn parsed<T>(node: &Node, key: &str, parse: fn(&str) -> Result<T, String>) -> Result<T, Problem> {
    parse(name(node, key)?).map_err(|why| Problem::new(node.line, format!("{key}: {why}")))
}

/// Gives the entries with a `file` their text, and returns the texts by path, for a saved plan.
pub fn load_files(
    desired: &mut DesiredState,
    read: &dyn Fn(&Path) -> Result<String, Failure>,
) -> Result<BTreeMap<PathBuf, String>, Failure> {
    let mut texts = BTreeMap::new();
    for DesiredSubject { place, schema, file, .. } in desired.subjects.values_mut() {
        let (Some(schema), Some((path, has_type))) = (schema, &*file) else { continue };
        schema.text =
            read(path).map_err(|failure| Failure { what: format!("{place}: {}", failure.what), ..failure })?;
        if !has_type {
            let unknown =
                || place.failure("the file's name does not tell its format").remedy("add `type: avro`, or another");
            schema.format = file::format_of(path, &schema.text).ok_or_else(unknown)?;
        }
        texts.insert(path.clone(), schema.text.clone());
    }
    Ok(texts)
}

pub async fn fetch_all(registry: &RegistryClient) -> Result<Subjects, RegistryError> {
    let mut subjects = Vec::new();
    for entry in registry.latest(&registry.subjects(false).await?, false).await? {
        let level = registry.level(Some(&entry.subject)).await?;
        subjects.push((entry, level));
    }
    Ok(subjects)
}

/// Returns the lines of each entry. A reference to a latest version has no number, so that it fits another registry too.
pub fn export(subjects: &Subjects) -> Vec<Vec<String>> {
    let latest: BTreeMap<&str, i32> = subjects.iter().map(|(entry, _)| (&*entry.subject, entry.version)).collect();
    let entry = |(entry, level): &(Entry, Option<String>)| {
        let Definition { format, text, references } = &entry.definition;
        let mut lines =
            vec![format!("name: {}", quoted(&entry.subject)), format!("type: {}", format.name().to_lowercase())];
        lines.extend(level.as_ref().map(|level| format!("compatibility: {}", quoted(level))));
        lines.extend((!references.is_empty()).then(|| "references:".to_owned()));
        for reference in references {
            lines.push(format!("  - name: {}", quoted(&reference.name)));
            lines.push(format!("    subject: {}", quoted(&reference.subject)));
            let newest = latest.get(&*reference.qualified_subject(&entry.subject)).copied().map(Version::Number);
            lines.extend((newest != Some(reference.version)).then(|| format!("    version: {}", reference.version)));
        }
        let is_block = text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\n'))
            && !text.is_empty()
            && !text.starts_with([' ', '\n'])
            && !text.ends_with("\n\n")
            && text.lines().all(|line| !line.ends_with(' '));
        if is_block {
            lines.push(if text.ends_with('\n') { "schema: |" } else { "schema: |-" }.to_owned());
            lines.extend(text.lines().map(|line| format!("  {line}")));
        } else {
            lines.push(format!("schema: {}", quoted(text)));
        }
        lines
    };
    subjects.iter().map(entry).collect()
}
