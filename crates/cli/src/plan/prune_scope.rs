//! Which of the things that the files lack `--prune` may delete: those that the files own, unless a tool keeps its state
//! in them.

/// The topics that well-known tools create for themselves, by their default names.
const TOOL_TOPICS: [(&str, &[&str]); 6] = [
    (
        "Kafka Streams",
        &["*-changelog", "*-repartition", "*-subscription-registration*-topic", "*-subscription-response*-topic"],
    ),
    (
        "Kafka Connect",
        &["*connect*config", "*connect*configs", "*connect*offsets", "*connect*status", "*connect*statuses"],
    ),
    ("MirrorMaker", &["mm2-*.internal", "*.checkpoints.internal", "heartbeats", "*.heartbeats"]),
    ("Debezium", &["schema-changes.*", "schemahistory.*", "dbhistory.*"]),
    ("ksqlDB", &["*ksql_processing_log"]),
    ("another tool", &["_*"]),
];

/// The patterns of `owns` and `ignores`, in which a star stands for any text.
#[derive(Debug, Default)]
pub struct PruneScope {
    /// Files without `owns` own everything.
    pub owned: Option<Vec<String>>,
    pub ignored: Vec<String>,
}

impl PruneScope {
    /// Whether something is in the scope. An ACL and a quota have several names, and one that matches decides.
    pub fn has(&self, names: &[&str]) -> bool {
        let names_one = |patterns: &[String]| patterns.iter().any(|it| names.iter().any(|name| matches(it, name)));
        self.owned.as_deref().is_none_or(names_one) && !names_one(&self.ignored)
    }

    /// Returns the tool to which a topic seems to belong, unless `owns` has the topic's full name.
    pub fn tool_of(&self, topic: &str) -> Option<&'static str> {
        let (tool, _) = TOOL_TOPICS.iter().find(|(_, patterns)| patterns.iter().any(|it| matches(it, topic)))?;
        self.owned.iter().flatten().all(|name| name != topic).then_some(*tool)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = tail.rsplit_once('*').unwrap_or(("", tail));
    let between = name.strip_prefix(head).and_then(|rest| rest.strip_suffix(last));
    between.and_then(|rest| middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}
