//! `ottla log verify` checks every checksum, every index against its log, the journal against the segments, and the metadata
//! log.
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use env::collections::ColdSort;
use env::disk::read_file;
use env::{Disk, Env};
use legacy_metadata::Format1;
use metadata::{Image, Loader, RemovedTopics};
use quorum::kraft::BatchContent;
use record::BrokerId;
use serde_json::{Value, json};
use storage::offline_inspection::{self, Finding, LogReport, Remedy, Report};
use storage::{Durability, MetaProperties, OpenError};

use super::{on_a_thread, stray_logs};
use crate::command_error::{Exit, Failure};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted};

#[derive(Args, Debug)]
pub struct Verify {
    /// Log directories (log.dirs) of a stopped broker
    #[arg(required = true, value_name = "DIRECTORY")]
    directories: Vec<PathBuf>,
    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// The verification results of one log directory.
struct VerifiedDirectory {
    report: Report,
    /// The replayed metadata log, or `None` if the directory has none or it is corrupt.
    metadata: Option<Metadata>,
}

/// The metadata image that replaying the metadata log gives, and the number of its entries.
struct Metadata {
    entries: u64,
    image: Image,
}

pub async fn run(verify: Verify, env: Env, console: &mut Console) -> Result<(), Failure> {
    let disk = env.disk.clone();
    let directories = verify.directories.clone();
    let job = move |sender: &tokio::sync::mpsc::Sender<Result<VerifiedDirectory, Failure>>| {
        for directory in directories {
            let verified = verify_directory(&disk, &directory);
            if sender.blocking_send(verified).is_err() {
                return;
            }
        }
    };
    let mut all = Vec::new();
    let mut failures = Vec::new();
    on_a_thread(&env, console, job, |_, verified| {
        match verified {
            Ok(verified) => all.push(verified),
            Err(failure) => failures.push(failure),
        }
        Ok(())
    })
    .await?;
    find_strays(&mut all);
    match verify.output {
        Output::Json => console.print(&Value::Array(all.iter().map(to_json).collect()).to_string())?,
        Output::Table => {
            for verified in &all {
                print(verified, console)?;
            }
        }
    }
    console.end(failures)?;
    match all.iter().flat_map(|verified| &verified.report.findings).filter(|finding| finding.is_damage()).count() {
        0 => Ok(()),
        // The failure is silent because the output has already listed the damage.
        _ => Err(Failure { exit: Exit::Unhealthy, silent: true, ..Failure::new("damage was found") }),
    }
}

fn verify_directory(disk: &Arc<dyn Disk>, directory: &Path) -> Result<VerifiedDirectory, Failure> {
    if !is_data_directory(&**disk, directory) {
        let failure = Failure::not_found(format!("{} is not a data directory", directory.display()));
        return Err(
            failure.remedy("give a directory of the broker's log.dirs, which has meta.properties and checkpoints")
        );
    }
    let held = offline_inspection::lock(&**disk, directory).map_err(|error| failure(directory, &error))?;
    let mut report = offline_inspection::verify(disk, directory, &held).map_err(|error| failure(directory, &error))?;
    let path = directory.join(quorum::DIRECTORY);
    let metadata = match disk.read_dir(&path) {
        Ok(_) => verify_metadata(disk, &path, &mut report.findings),
        Err(_) => None, // Only the first of several log directories has a metadata log.
    };
    report.logs.cold_sort_by(|one, other| (&one.name, one.log_id).cmp(&(&other.name, other.log_id)));
    Ok(VerifiedDirectory { report, metadata })
}

/// Whether `directory` looks like a log directory. Also true if it is incomplete or unreadable, so that verification
/// reports the reason.
fn is_data_directory(disk: &dyn Disk, directory: &Path) -> bool {
    let Ok(entries) = disk.read_dir(directory) else { return true };
    entries.iter().any(|entry| offline_inspection::is_log_dir_entry(&entry.name))
}

/// Adds findings for stray logs (logs that are no replicas in the metadata), for each broker whose metadata log was
/// verified.
fn find_strays(all: &mut [VerifiedDirectory]) {
    let images: Vec<(MetaProperties, Image)> = all
        .iter()
        .filter_map(|one| Some((one.report.properties.clone()?, one.metadata.as_ref()?.image.clone())))
        .collect();
    for (facts, image) in images {
        let is_of_it =
            |found: &MetaProperties| (&found.cluster_id, found.node_id) == (&facts.cluster_id, facts.node_id);
        let reports = all.iter_mut().map(|one| &mut one.report);
        let mut reports: Vec<_> = reports.filter(|report| report.properties.as_ref().is_some_and(is_of_it)).collect();
        stray_logs::find(&image, BrokerId(facts.node_id), &mut reports);
    }
}

fn verify_metadata(disk: &Arc<dyn Disk>, path: &Path, findings: &mut Vec<Finding>) -> Option<Metadata> {
    match quorum::kraft::is_quorum(&**disk, path) {
        true => verify_quorum(disk, path, findings),
        false => verify_format_1(&**disk, path, findings),
    }
}

fn wrong(path: &Path, reason: impl std::fmt::Display, remedy: Remedy) -> Finding {
    Finding { path: path.to_owned(), positions: None, log: None, offsets: None, reason: reason.to_string(), remedy }
}

fn verify_quorum(disk: &Arc<dyn Disk>, path: &Path, findings: &mut Vec<Finding>) -> Option<Metadata> {
    let refused = |error: &dyn std::fmt::Display| wrong(path, error, Remedy::Refused);
    let checked =
        offline_inspection::lock(&**disk, path).and_then(|held| offline_inspection::verify(disk, path, &held));
    match checked {
        Ok(report) => findings.extend(report.findings),
        Err(error) => findings.push(refused(&error)),
    }
    let found = match quorum::kraft::inspect(disk, path) {
        Ok(found) => found,
        Err(error) => {
            findings.push(refused(&error));
            return None;
        }
    };
    findings.extend(found.damage.iter().map(|reason| refused(reason)));
    if found.epoch.is_none() {
        findings.push(refused(&"the recorded votes are damaged"));
    }
    let mut loader = Loader::default();
    let of_snapshot = found.snapshot.iter().flat_map(|(_, said)| said);
    for said in of_snapshot.chain(found.batches.iter().map(|batch| &batch.content)) {
        let BatchContent::Records(records) = said else { continue };
        if let Err(error) = records.iter().try_for_each(|record| loader.load(record)) {
            findings.push(refused(&error));
            return None;
        }
    }
    let mut image = loader.stable_image().clone();
    // If the file of removed topics is missing, the logs of deleted topics are kept as stray logs.
    let file = read_file(&**disk, &path.join(RemovedTopics::FILE), RemovedTopics::FILE_BYTES_MAX).unwrap_or_default();
    image.removed = RemovedTopics::of_lines(&String::from_utf8_lossy(&file)).joined(&image.removed);
    Some(Metadata { entries: found.batches.len() as u64, image })
}

fn verify_format_1(disk: &dyn Disk, path: &Path, findings: &mut Vec<Finding>) -> Option<Metadata> {
    let found = match legacy_metadata::inspect(disk, path) {
        Ok(found) => found,
        Err(legacy_metadata::OpenError::Damaged { path, what }) => {
            findings.push(wrong(&path, what, Remedy::Refused));
            return None;
        }
        Err(error) => {
            findings.push(wrong(path, error, Remedy::Refused));
            return None;
        }
    };
    if found.is_torn {
        let why = "an unfinished write that was never acknowledged as durable; the log ends before it";
        findings.push(wrong(path, why, Remedy::Nothing));
    }
    let pieces = found.snapshot.iter().flat_map(|snapshot| &snapshot.pieces);
    let entries = found.entries.iter().filter_map(|entry| match &entry.payload {
        legacy_metadata::Payload::Records(records) => Some(records),
        legacy_metadata::Payload::TermStart => None,
    });
    let mut log = Format1::default();
    for records in pieces.chain(entries) {
        if let Err(error) = log.load(records) {
            findings.push(wrong(path, error, Remedy::Refused));
            return None;
        }
    }
    let (image, _) = log.finish();
    Some(Metadata { entries: found.entries.len() as u64, image })
}

pub(super) fn failure(path: &Path, error: &OpenError) -> Failure {
    match error {
        OpenError::Locked { directory } => Failure::new(format!("a broker runs on {directory}"))
            .remedy("stop it first, or use a copy of the directory"),
        error if matches!(error, OpenError::Io { .. }) && !error.to_string().is_empty() => {
            let failure = Failure::new(error.to_string());
            match is_missing(error) {
                true => Failure { exit: Exit::NotFound, ..failure }
                    .remedy(format!("{} must be a directory of log.dirs", path.display())),
                false => failure,
            }
        }
        error => Failure::new(error.to_string()),
    }
}

fn is_missing(error: &OpenError) -> bool {
    matches!(error, OpenError::Io { error, .. } if error.contains("No such file") || error.contains("not found"))
}

fn to_json(verified: &VerifiedDirectory) -> Value {
    let VerifiedDirectory { report, metadata } = verified;
    let logs = report.logs.iter().map(|log| {
        let mut json = json!({
            "topic": &*log.name.topic, "partition": log.name.partition, "log": format!("{:x}", log.log_id),
            "durability": durability(log.durability), "start": log.log_start.0, "end": log.log_end.0,
            "segments": log.segments, "batches": log.batches, "bytes": log.size_bytes, "lane_bytes": log.journal_bytes,
        });
        if let Some(start) = log.tiered_start {
            json["tiered_start"] = json!(start.0);
        }
        json
    });
    let facts = report.properties.as_ref();
    json!({
        "directory": report.directory.display().to_string(),
        "cluster": facts.map(|facts| facts.cluster_id.clone()),
        "node": facts.map(|facts| facts.node_id),
        "directory_id": facts.map(|facts| facts.directory_id.to_string()),
        "sound": !report.findings.iter().any(Finding::is_damage),
        "clean_stop": report.was_clean,
        "lane": {
            "files": report.journal.files, "groups": report.journal.commits, "records": report.journal.records,
            "bytes": report.journal.size_bytes,
        },
        "metadata_entries": metadata.as_ref().map(|metadata| metadata.entries),
        "logs": logs.collect::<Vec<_>>(),
        "findings": report.findings.iter().map(finding_json).collect::<Vec<_>>(),
    })
}

fn finding_json(finding: &Finding) -> Value {
    let name = finding.log.as_ref();
    let (positions, offsets) = (finding.positions.as_ref(), finding.offsets.as_ref());
    json!({
        "damage": finding.is_damage(),
        "file": finding.path.display().to_string(),
        "from_byte": positions.map(|range| range.start),
        "to_byte": positions.map(|range| range.end),
        "topic": name.map(|name| name.topic.to_string()),
        "partition": name.map(|name| name.partition),
        "from_offset": offsets.map(|range| range.start.0),
        "to_offset": offsets.map(|range| range.end.0),
        "reason": finding.reason,
        "remedy": finding.remedy.name(),
        "what_to_do": finding.remedy.to_string(),
    })
}

fn durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Flush => "flush",
        Durability::Relaxed => "relaxed",
    }
}

fn print(verified: &VerifiedDirectory, console: &mut Console) -> Result<(), Failure> {
    let VerifiedDirectory { report, metadata } = verified;
    let whose = match &report.properties {
        Some(facts) => format!("node {} of cluster {}", facts.node_id, facts.cluster_id),
        None => "unknown node".to_owned(),
    };
    let entries = metadata.as_ref().map(|metadata| format!("; metadata log: {} entries", metadata.entries));
    let entries = entries.unwrap_or_default();
    if report.is_for_topics {
        let stop = if report.was_clean { "stopped in order" } else { "not stopped in order" };
        console.print(&format!("{}: {whose}, {stop}", report.directory.display()))?;
        let journal = &report.journal;
        console.print(&format!(
            "journal: {} files, {} commit batches, {} records, {} bytes{entries}",
            journal.files, journal.commits, journal.records, journal.size_bytes
        ))?;
    } else {
        console.print(&format!("{}: {whose}, without topics{entries}", report.directory.display()))?;
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "START", "END", "SEGMENTS", "BATCHES", "BYTES", "LANE_BYTES"]);
    let is_empty = |log: &&LogReport| log.segments == 0 && log.batches == 0 && log.log_end.0 == 0;
    for log in report.logs.iter().filter(|log| !is_empty(log)) {
        table.row(vec![
            json!(&*log.name.topic),
            json!(log.name.partition),
            json!(log.log_start.0),
            json!(log.log_end.0),
            json!(log.segments),
            json!(log.batches),
            json!(log.size_bytes),
            json!(log.journal_bytes),
        ]);
    }
    table.print(Output::Table, console)?;
    match report.logs.iter().filter(is_empty).count() {
        0 => {}
        count => console.print(&format!("never written to: {}", counted(count as u64, "log")))?,
    }
    let damage = report.findings.iter().filter(|finding| finding.is_damage()).count();
    let strays = report.findings.iter().filter(|finding| finding.remedy == Remedy::Stray).count();
    for finding in &report.findings {
        for line in lines(finding) {
            console.print(&line)?;
        }
    }
    let strays = if strays == 0 { String::new() } else { format!("; strays: {strays}") };
    console.print(&match damage {
        0 => format!("no damage{strays}"),
        1 => format!("1 place is damaged{strays}"),
        more => format!("{more} places are damaged{strays}"),
    })
}

fn lines(finding: &Finding) -> [String; 2] {
    let kind = match finding.remedy {
        Remedy::Nothing | Remedy::Unsynced => "NOTE",
        Remedy::Stray => "STRAY",
        _ => "DAMAGE",
    };
    let at = finding.positions.as_ref().map_or(String::new(), |range| format!(" bytes {}..{}", range.start, range.end));
    let log = match (&finding.log, &finding.offsets) {
        (Some(name), Some(range)) if range.end.0 == i64::MAX => format!(" ({name} from offset {} on)", range.start),
        (Some(name), Some(range)) => format!(" ({name} offsets {}..{})", range.start, range.end),
        _ => String::new(),
    };
    let first = format!("{kind} {}{at}{log}: {}", finding.path.display(), finding.reason);
    [first, format!("  {}", finding.remedy)]
}
