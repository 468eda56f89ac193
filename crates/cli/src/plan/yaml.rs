//! Parses YAML into a tree that knows its lines, with aliases and merge keys resolved. Every scalar stays text: only its
//! key says whether `no`, `1e3` or `010` is a name or a number.
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use client::admin::STRING_BYTES_MAX;
use client::shell_words::is_invisible;
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Tag};

/// The largest tree, with every alias counted as a copy of its anchor.
const EXPANDED_BYTES_MAX: usize = 256 << 20;
/// What a node counts for beside its text.
const NODE_BYTES: usize = 64;
const DEPTH_MAX: usize = 32;
/// The parser keeps all tokens of a list or map in brackets that might be a key, before it returns the first. Each of
/// [`INDICATORS`] stands for a few tokens, and it may read this many of them for one event.
const LOOKAHEAD_INDICATORS_MAX: usize = 500_000;
const INDICATORS: &str = ",:?[]{}\"'&*!#";
const TYPOGRAPHIC_QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];

#[derive(Clone, Debug)]
pub struct Node {
    pub line: usize,
    pub value: Rc<Value>,
    expanded_bytes: usize,
    depth: usize,
}

#[derive(Debug)]
pub enum Value {
    Null,
    Text {
        text: String,
        is_quoted: bool,
    },
    List(Vec<Node>),
    /// The line of each value is that of its key.
    Map(Vec<(String, Node)>),
}

/// Why a line cannot be read.
#[derive(Debug)]
pub struct Problem {
    pub line: usize,
    pub what: String,
    pub remedy: Option<String>,
}

impl Problem {
    pub fn new(line: usize, what: impl Into<String>) -> Problem {
        Problem { line, what: what.into(), remedy: None }
    }

    pub fn remedy(self, remedy: impl Into<String>) -> Problem {
        Problem { remedy: Some(remedy.into()), ..self }
    }
}

/// A list or a map whose end has not been reached.
struct OpenCollection {
    line: usize,
    anchor: usize,
    items: Vec<Node>,
}

/// Returns the documents of a file.
pub fn parse(text: &str) -> Result<Vec<Node>, Problem> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    // The parser would take a NUL for the end of the file.
    if let Some(index) = text.lines().position(|line| line.contains('\0')) {
        let problem = Problem::new(index + 1, "there is a NUL character, as in UTF-16 without a byte-order mark");
        return Err(problem.remedy("save the file as UTF-8"));
    }
    let (mut documents, mut open) = (Vec::new(), Vec::<OpenCollection>::new());
    let (mut anchors, mut total_bytes) = (BTreeMap::<usize, Node>::new(), 0);
    let (indicators, mut line) = (Cell::new(0), 1);
    let mut parser = Parser::new_from_iter(with_document_start(&text).take_while(|letter| {
        indicators.set(indicators.get() + usize::from(INDICATORS.contains(*letter)));
        indicators.get() <= LOOKAHEAD_INDICATORS_MAX
    }));
    loop {
        let event = parser.next_event();
        if indicators.replace(0) > LOOKAHEAD_INDICATORS_MAX {
            let what =
                format!("one entry has more than {LOOKAHEAD_INDICATORS_MAX} commas, colons, quotes and brackets");
            return Err(Problem::new(line, what).remedy("write long lists with one entry on each line, after a -"));
        }
        let Some(event) = event else { break };
        let (event, span) = event.map_err(|error| syntax_problem(&error, &text))?;
        line = span.start.line();
        let (node, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                let is_quoted = check_tag(tag.as_deref(), line)? || style != ScalarStyle::Plain;
                (scalar(text.into_owned(), is_quoted, line)?, anchor)
            }
            Event::Alias(anchor) => {
                let node =
                    anchors.get(&anchor).ok_or_else(|| Problem::new(line, "an alias is inside its own anchor"))?;
                (Node { line, ..node.clone() }, 0)
            }
            Event::SequenceStart(anchor, tag) | Event::MappingStart(anchor, tag) => {
                check_tag(tag.as_deref(), line)?;
                if open.len() == DEPTH_MAX {
                    return Err(too_deep(line));
                }
                open.push(OpenCollection { line, anchor, items: Vec::new() });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(OpenCollection { line, anchor, items }) = open.pop() else { continue };
                let inner_bytes: usize = items.iter().map(|item| item.expanded_bytes).sum();
                let depth = 1 + items.iter().map(|item| item.depth).max().unwrap_or(0);
                total_bytes -= inner_bytes;
                let value = if event == Event::MappingEnd { Value::Map(entries(&items)?) } else { Value::List(items) };
                (Node { line, value: Rc::new(value), expanded_bytes: NODE_BYTES + inner_bytes, depth }, anchor)
            }
            _ => continue,
        };
        total_bytes += node.expanded_bytes;
        if total_bytes > EXPANDED_BYTES_MAX {
            let what = format!("with its aliases expanded, the file takes more than {} MiB", EXPANDED_BYTES_MAX >> 20);
            return Err(Problem::new(line, what));
        }
        if node.depth > DEPTH_MAX {
            return Err(too_deep(line));
        }
        if anchor != 0 {
            anchors.insert(anchor, node.clone());
        }
        open.last_mut().map_or(&mut documents, |parent| &mut parent.items).push(node);
    }
    Ok(documents)
}

/// Puts `---` before a file of JSON. On that line its map cannot be a key, so the parser does not read all of it ahead.
fn with_document_start(text: &str) -> impl Iterator<Item = char> {
    let content = text.trim_start_matches('\n');
    let marker = if content.starts_with('{') { "--- " } else { "" };
    text[..text.len() - content.len()].chars().chain(marker.chars()).chain(content.chars())
}

fn too_deep(line: usize) -> Problem {
    Problem::new(line, format!("lists and maps are nested more than {DEPTH_MAX} deep"))
}

/// Refuses a tag that would change a value, such as `!env`. Returns whether the tag is `!!str`.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<bool, Problem> {
    let Some(tag) = tag else { return Ok(false) };
    if tag.is_yaml_core_schema() && ["str", "int", "float", "bool", "null", "seq", "map"].contains(&&*tag.suffix) {
        return Ok(tag.suffix == "str");
    }
    Err(Problem::new(line, format!("the tag !{} is not supported", tag.suffix)).remedy("write the value itself"))
}

fn scalar(text: String, is_quoted: bool, line: usize) -> Result<Node, Problem> {
    if !is_quoted && (text.starts_with(TYPOGRAPHIC_QUOTES) || text.ends_with(TYPOGRAPHIC_QUOTES)) {
        let problem = Problem::new(line, format!("{} has typographic quotes", shortened(&text)));
        return Err(problem.remedy("use straight quotes, \" or '"));
    }
    if let Some(letter) = text.chars().find(|letter| !is_quoted && is_hidden(*letter)) {
        return Err(hidden_character(letter, line));
    }
    let expanded_bytes = NODE_BYTES + text.len();
    let is_null = !is_quoted && ["", "~", "null", "Null", "NULL"].contains(&&*text);
    let value = if is_null { Value::Null } else { Value::Text { text, is_quoted } };
    Ok(Node { line, value: Rc::new(value), expanded_bytes, depth: 0 })
}

/// Whether a character looks like a space or like nothing, but would be part of a name. Web pages are full of them.
fn is_hidden(letter: char) -> bool {
    let has_no_width = matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}' | '\u{feff}');
    !letter.is_ascii_whitespace() && (letter.is_whitespace() || has_no_width || is_invisible(letter))
}

fn hidden_character(letter: char, line: usize) -> Problem {
    Problem::new(line, format!("there is an invisible character, U+{:04X}", u32::from(letter)))
        .remedy("delete it, or replace it with an ordinary space; inside quotes it is taken as it is")
}

/// Pairs the keys and values of a map. As YAML 1.1 defines `<<`, own keys override merged ones, and earlier maps later ones.
fn entries(items: &[Node]) -> Result<Vec<(String, Node)>, Problem> {
    let (mut entries, mut lines, mut merged) = (Vec::new(), BTreeMap::new(), &[][..]);
    for [key, value] in items.as_chunks::<2>().0 {
        let Value::Text { text, is_quoted } = &*key.value else {
            return Err(Problem::new(key.line, "a key must be a name").remedy("put text with { or [ in quotes"));
        };
        if text.len() > STRING_BYTES_MAX {
            return Err(Problem::new(key.line, format!("a key has more than {STRING_BYTES_MAX} bytes")));
        }
        if let Some(first) = lines.insert(text, key.line) {
            let problem = Problem::new(key.line, format!("the key {} is on line {first} already", shortened(text)));
            let remedy =
                if text == "<<" { "write <<: [*one, *other]" } else { "remove one, or begin a new entry with -" };
            return Err(problem.remedy(remedy));
        }
        match &*value.value {
            _ if text != "<<" || *is_quoted => entries.push((text.clone(), Node { line: key.line, ..value.clone() })),
            Value::List(maps) => merged = maps,
            _ => merged = std::slice::from_ref(value),
        }
    }
    for map in merged {
        let Value::Map(inherited) = &*map.value else {
            return Err(Problem::new(map.line, "only maps can be merged with <<"));
        };
        entries.extend(inherited.iter().filter(|(key, node)| lines.insert(key, node.line).is_none()).cloned());
    }
    Ok(entries)
}

/// Explains an error of the parser. The causes that people cannot see in an editor are looked for on its line.
fn syntax_problem(error: &ScanError, text: &str) -> Problem {
    let line = error.marker().line().clamp(1, text.lines().count().max(1));
    // The parser may notice a wrong line only in the next one.
    let mut near: Vec<(usize, &str)> = (1..).zip(text.lines()).take(line).skip(line.saturating_sub(2)).collect();
    near.reverse();
    // Its error for a tab is at the start of the value before it.
    let ahead = (1..).zip(text.lines()).skip(line).filter(|_| error.info().contains("tab"));
    let has_tab = |content: &str| content.chars().take_while(|letter| letter.is_whitespace()).any(|it| it == '\t');
    if let Some((line, _)) = near.iter().copied().chain(ahead).find(|(_, content)| has_tab(content)) {
        return Problem::new(line, "the line is indented with a tab").remedy("YAML is indented with spaces");
    }
    for &(line, content) in &near {
        if let Some(letter) = content.chars().find(|letter| is_hidden(*letter)) {
            return hidden_character(letter, line);
        }
    }
    let problem = Problem::new(line, format!("this is not valid YAML: {}", error.info()));
    let has = |letters: &[char]| near.iter().any(|(_, content)| content.contains(letters));
    match () {
        () if near.iter().any(|(_, content)| content.starts_with("```")) => {
            problem.remedy("remove the ``` of Markdown")
        }
        () if has(&TYPOGRAPHIC_QUOTES) => problem.remedy("replace the typographic quotes with straight ones"),
        () if has(&['*']) => problem.remedy("* begins an alias; for all names write \"*\" in quotes"),
        () => problem.remedy("check the indentation, the quotes, and the space after each : and -, here and above"),
    }
}

/// Quotes the beginning of a text for a message.
pub fn shortened(text: &str) -> String {
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("`{}...`", &text[..end]),
        None => format!("`{text}`"),
    }
}

/// Writes a name so that every YAML parser reads it as this text.
pub fn quoted(text: &str) -> String {
    let is_keyword = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"].contains(&&*text.to_lowercase());
    let is_plain = text.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '_')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-/:*@=,".contains(letter))
        && !text.ends_with(':');
    if is_plain && !is_keyword {
        return text.to_owned();
    }
    let mut quoted = "\"".to_owned();
    for letter in text.chars() {
        match u32::from(letter) {
            _ if letter == '"' || letter == '\\' => quoted.extend(['\\', letter]),
            0x20..0x7f => quoted.push(letter),
            _ if letter.is_alphanumeric() => quoted.push(letter),
            code @ ..0x10000 => quoted += &format!("\\u{code:04x}"),
            code => quoted += &format!("\\U{code:08x}"),
        }
    }
    quoted + "\""
}
