//! `ottla takeover check` prints what blocks a takeover, what will differ, and what it could not see.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use cli::{ConnectionArgs, Console, Exit, Failure, Output, counted, printable, size};
use env::Env;
use node::takeover_check::{NodeCredentials, inspect_host};
use node_config::Profile;
use takeover::check::{self, Access, DirectorySummary, Finding, Grade, LocalNode, Report, node_list};

use crate::config_loading::ConfigSources;
use crate::server_command::resources;

/// Sentences are wrapped at this column.
const WIDTH: usize = 100;

#[derive(Args, Debug)]
pub struct Check {
    /// The server.properties of the node on this host; adds its secrets, keystores, memory and directories to the
    /// check. Without connection options, the cluster is reached with this file's addresses and credentials
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a key, as `ottla server --override` does; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE", requires = "config")]
    overrides: Vec<String>,

    /// Read the header of every batch in the directories, to find all records in the message formats v0 and v1
    #[arg(long, requires = "config")]
    deep: bool,

    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Check {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let settings = self.connect.settings(&env, console)?;
        let mut access = Access {
            plaintext: env.clone(),
            to_brokers: settings.security.secure(&env),
            to_controllers: None,
            brokers: settings.bootstrap,
            options: settings.options,
        };
        let mut local = self.config.as_ref().map(|path| self.load(path)).transpose()?;
        if let Some(local) = &mut local {
            let connects_as_node = !self.connect.names_cluster(console);
            if connects_as_node {
                access.brokers.clear();
            }
            if let Some(config) = &local.config {
                let node::Resources { memory_bytes, open_files_max } = resources();
                let (facts, credentials) = Box::pin(inspect_host(&env, config, memory_bytes, open_files_max)).await;
                local.host = Some(facts);
                if let Some(NodeCredentials { to_brokers, to_controllers }) = credentials {
                    access.to_controllers = Some(to_controllers);
                    if connects_as_node {
                        access.to_brokers = to_brokers;
                    }
                }
            }
        }
        let report = check::run(&env, access, local.as_ref()).await.map_err(client::Error::from)?;
        match self.output {
            Output::Json => console.print(&serde_json::json!(report).to_string())?,
            Output::Table => lines(&report).iter().try_for_each(|line| console.print(&printable(line)))?,
        }
        console.flush()?;
        // The failure is silent because the output has already named the problems.
        let failure = Failure { exit: Exit::Unhealthy, silent: true, ..Failure::new("something blocks the takeover") };
        if report.ok { Ok(()) } else { Err(failure) }
    }

    fn load(&self, path: &Path) -> Result<LocalNode, Failure> {
        let sources =
            ConfigSources::read(Profile::Server, Some(path), self.overrides.clone()).map_err(Failure::usage)?;
        Ok(sources.with(|sources, host| LocalNode::load(sources, host, self.deep)))
    }
}

fn lines(report: &Report) -> Vec<String> {
    let (mut lines, mut counts) = (heading(report), Vec::new());
    for (grade, title) in
        [(Grade::Blocks, "BLOCKS"), (Grade::Differs, "WILL DIFFER"), (Grade::Unchecked, "NOT CHECKED")]
    {
        let findings: Vec<&Finding> = report.findings.iter().filter(|finding| finding.grade == grade).collect();
        if !findings.is_empty() {
            lines.extend([String::new(), title.to_owned()]);
        }
        findings.iter().for_each(|finding| add_finding(&mut lines, finding));
        counts.push(findings.len());
    }
    let verdict = match report.ok {
        true => "Nothing that was checked blocks the takeover".to_owned(),
        false => {
            let blocking = report.findings.iter().filter(|finding| finding.grade == Grade::Blocks);
            let codes: BTreeSet<&str> = blocking.map(|finding| finding.code).collect();
            format!("The takeover is blocked by {}", Vec::from_iter(codes).join(", "))
        }
    };
    lines.push(String::new());
    wrap(&mut lines, "", &format!("{verdict}. Will differ: {}. Not checked: {}.", counts[1], counts[2]));
    lines
}

fn heading(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(id) = &report.cluster_id {
        let level = report.metadata_version.map(|level| format!("metadata.version {level}, ")).unwrap_or_default();
        let (topics, partitions) =
            (counted(report.topics as u64, "topic"), counted(report.partitions as u64, "partition"));
        lines.push(format!("Cluster {id}: {level}{topics}, {partitions}"));
    } else {
        lines.push("Cluster: no broker has responded".to_owned());
    }
    let mut kinds: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for node in &report.nodes {
        let kind = format!("{}, {}", node.roles.join(" and "), node.software.as_deref().unwrap_or("no response"));
        kinds.entry(kind).or_default().insert(node.id);
    }
    kinds.iter().for_each(|(kind, ids)| wrap(&mut lines, "  ", &format!("{}: {kind}", node_list(ids))));
    if let Some(DirectorySummary { node, state, partitions, segments, size_bytes }) = report.directories {
        let content =
            format!("{}, {}, {}", counted(partitions, "partition"), counted(segments, "segment"), size(size_bytes));
        let state = match state {
            "kafka-running" => format!("in use by Kafka, {content}"),
            "kafka-stopped" => format!("of a stopped Kafka, {content}"),
            "ottla" => "Ottla's already".to_owned(),
            other => other.to_owned(),
        };
        lines.push(format!("Directories of node {node}: {state}"));
    }
    lines
}

fn add_finding(lines: &mut Vec<String>, finding: &Finding) {
    let nodes = if finding.nodes.is_empty() { String::new() } else { format!(" ({})", node_list(&finding.nodes)) };
    lines.push(String::new());
    wrap(lines, "  ", &format!("{}{nodes}", finding.code));
    wrap(lines, "    ", &finding.message);
    let more = (finding.details_omitted > 0).then(|| format!("and {} more", finding.details_omitted));
    let details: Vec<&str> = finding.details.iter().chain(&more).map(String::as_str).collect();
    // Names, such as those of topics, share a line.
    match finding.details.iter().all(|detail| !detail.contains([' ', '='])) {
        _ if details.is_empty() => {}
        true => wrap(lines, "    - ", &details.join(", ")),
        false => details.iter().for_each(|detail| wrap(lines, "    - ", detail)),
    }
    wrap(lines, "    ", &format!("Remedy: {}", finding.remedy));
    lines.extend(finding.lines.iter().map(|line| format!("      {line}")));
}

/// Adds the words of `text` as lines. The first begins with `prefix`, and the others are indented as far.
/// A command in backticks stays on one line, so that it can be copied.
fn wrap(lines: &mut Vec<String>, prefix: &str, text: &str) {
    let mut line = prefix.to_owned();
    let mut is_in_command = false;
    let is_break = |letter| {
        is_in_command ^= letter == '`';
        letter == ' ' && !is_in_command
    };
    for word in text.split(is_break) {
        if line.len() > prefix.len() {
            match line.len() + 1 + word.len() > WIDTH {
                true => lines.push(std::mem::replace(&mut line, " ".repeat(prefix.len()))),
                false => line.push(' '),
            }
        }
        line.push_str(word);
    }
    lines.push(line);
}
