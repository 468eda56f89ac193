//! The findings of a check. Equal findings of several nodes or topics become one, so the report stays short in a
//! cluster of any size.
use std::collections::BTreeSet;
use std::fmt;

use client::shell_words::is_invisible;
use env::collections::ColdSort;
use serde::Serialize;

/// A finding shows this many details, and counts the others.
const DETAILS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Grade {
    Blocks,
    Differs,
    /// The check could not see this, so it may still block or differ.
    Unchecked,
}

#[derive(Debug, Serialize)]
pub struct Finding {
    pub grade: Grade,
    /// The kind of finding. Scripts may rely on it, and on nothing in the sentences.
    pub code: &'static str,
    pub message: String,
    pub remedy: String,
    /// The nodes that it concerns. It is empty for a finding about the whole cluster.
    pub nodes: BTreeSet<i32>,
    /// The first of the topics, keys, paths or errors that it concerns.
    pub details: Vec<String>,
    pub details_omitted: usize,
    /// Lines for the node's configuration file, which the remedy refers to.
    pub lines: BTreeSet<String>,
    #[serde(skip)]
    seen: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Findings(Vec<Finding>);

impl Findings {
    /// Returns the finding with this code and these sentences, which is new unless it was added before.
    pub fn add(&mut self, grade: Grade, code: &'static str, message: &str, remedy: &str) -> &mut Finding {
        let index = self
            .0
            .iter()
            .position(|it| it.code == code && it.message == message && it.remedy == remedy)
            .unwrap_or_else(|| {
                let (message, remedy) = (message.to_owned(), remedy.to_owned());
                let (nodes, details, lines, seen) = Default::default();
                self.0.push(Finding { grade, code, message, remedy, nodes, details, details_omitted: 0, lines, seen });
                self.0.len() - 1
            });
        &mut self.0[index]
    }

    pub fn into_sorted(mut self) -> Vec<Finding> {
        self.0.cold_sort_by_key(|finding| finding.grade);
        self.0
    }
}

impl Finding {
    pub(super) fn on(&mut self, nodes: impl IntoIterator<Item = i32>) -> &mut Self {
        self.nodes.extend(nodes);
        self
    }

    pub(super) fn detail(&mut self, detail: impl Into<String>) -> &mut Self {
        let detail = detail.into();
        if self.seen.insert(detail.clone()) {
            match self.details.len() < DETAILS_MAX {
                true => self.details.push(detail),
                false => self.details_omitted += 1,
            }
        }
        self
    }

    pub(super) fn line(&mut self, key: &str, value: &str) -> &mut Self {
        self.lines.insert(format!("{key}={value}"));
        self
    }
}

/// Formats a finding as one line, for a log or an error.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = if self.nodes.is_empty() { String::new() } else { format!(" on {}", node_list(&self.nodes)) };
        let details = if self.details.is_empty() { String::new() } else { format!(" ({})", self.details.join("; ")) };
        let line = format!("{}{nodes}: {}{details} Remedy: {}", self.code, self.message, self.remedy);
        // Parts of the text come from other nodes, and must not forge lines of the log.
        f.write_str(&line.replace(is_invisible, " "))
    }
}

/// Formats node ids as in "node 1" or "nodes 1-3, 7".
pub fn node_list(nodes: &BTreeSet<i32>) -> String {
    let ids: Vec<i32> = nodes.iter().copied().collect();
    let ranges = ids.chunk_by(|left, right| *left == right - 1).map(|run| match run {
        [first, _, .., last] => format!("{first}-{last}"),
        short => short.iter().map(i32::to_string).collect::<Vec<_>>().join(", "),
    });
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ranges.collect::<Vec<_>>().join(", "))
}
