//! `ottla log dump` prints files as text, in the format of `kafka-dump-log` where Kafka has such a file.
use std::borrow::Cow;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use coordinator::group::{GroupRecord, Replayed};
use coordinator::share_state::ShareStateRecord;
use coordinator::transaction::TransactionRecord;
use env::{Disk, Env};
use protocol::MetadataRecord;
use record::Record;
use serde_json::{Map, json};
use storage::offline_inspection::{self, DumpDepth, Line, Value};
use tokio::sync::mpsc;

use super::on_a_thread;
use super::verify::failure;
use crate::command_error::{Exit, Failure};
use crate::standard_streams::Console;

#[derive(Args, Debug)]
pub struct Dump {
    /// Files of a data directory, or directories that contain them
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Print each record of every batch too
    #[arg(long, visible_alias = "deep-iteration")]
    records: bool,
    /// Print each record with its key and value; records of internal topics are decoded
    #[arg(long, visible_alias = "print-data-log")]
    contents: bool,
    /// Output format: text or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: DumpOutput,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
enum DumpOutput {
    /// Lines like those of kafka-dump-log
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

enum DumpEvent {
    File(PathBuf),
    Line(Line),
    Failed(Failure),
}

pub async fn run(dump: Dump, env: Env, console: &mut Console) -> Result<(), Failure> {
    let depth = DumpDepth { records: dump.records || dump.contents, contents: dump.contents };
    let (disk, paths, output) = (env.disk.clone(), dump.paths, dump.output);
    let job = move |sender: &mpsc::Sender<DumpEvent>| {
        for path in paths {
            if let Err(failure) = dump_path(&disk, &path, depth, sender) {
                let _ = sender.blocking_send(DumpEvent::Failed(failure));
            }
        }
    };
    let mut failures = Vec::new();
    let mut file = PathBuf::new();
    on_a_thread(&env, console, job, |console, said| {
        match said {
            DumpEvent::Failed(failure) => failures.push(failure),
            DumpEvent::File(path) => {
                if output == DumpOutput::Text {
                    console.print(&format!("Dumping {}", path.display()))?;
                }
                file = path;
            }
            DumpEvent::Line(line) if output == DumpOutput::Text => console.print(&line.to_string())?,
            DumpEvent::Line(line) => console.print(&to_json(&file, &line).to_string())?,
        }
        Ok(())
    })
    .await?;
    console.end(failures)
}

fn to_json(file: &Path, line: &Line) -> serde_json::Value {
    let mut object = Map::new();
    object.insert("file".to_owned(), json!(file.display().to_string()));
    for (name, value) in &line.fields {
        let value = match value {
            Value::Flag(flag) => json!(flag),
            Value::Number(number) => i64::try_from(*number).map_or_else(|_| json!(number.to_string()), |it| json!(it)),
            Value::Text(text) => json!(text),
            Value::Bytes(bytes) => json!(bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes))),
        };
        object.insert((*name).to_owned(), value);
    }
    serde_json::Value::Object(object)
}

/// Dumps a file, or all files in a directory and below it, in the order of their names.
fn dump_path(
    disk: &Arc<dyn Disk>,
    path: &Path,
    depth: DumpDepth,
    sender: &mpsc::Sender<DumpEvent>,
) -> Result<(), Failure> {
    if is_metadata(path) || path.parent().is_some_and(is_metadata) {
        let directory = if is_metadata(path) { path } else { path.parent().expect("just seen") };
        return match quorum::kraft::is_quorum(&**disk, directory) {
            true => dump_quorum(disk, directory, sender),
            false => dump_format_1(&**disk, directory, sender),
        };
    }
    let entries = match disk.read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(Failure::not_found(format!("{}: {error}", path.display())));
        }
        Err(_) => {
            return match dump_file(&**disk, path, depth, sender)? {
                true => Ok(()),
                false => {
                    let what = format!("{} is not a log, index, journal, checkpoint or metadata log", path.display());
                    Err(Failure::usage(what))
                }
            };
        }
    };
    for entry in entries {
        let path = path.join(&entry.name);
        match entry.is_dir {
            true => dump_path(disk, &path, depth, sender)?,
            false => drop(dump_file(&**disk, &path, depth, sender)?),
        }
    }
    Ok(())
}

fn is_metadata(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name == quorum::DIRECTORY)
}

/// Dumps one file. Returns false if the file is not of a known kind.
fn dump_file(
    disk: &dyn Disk,
    path: &Path,
    depth: DumpDepth,
    sender: &mpsc::Sender<DumpEvent>,
) -> Result<bool, Failure> {
    let mut file = Some(DumpEvent::File(path.to_owned()));
    let decode: offline_inspection::Decode<'_> = match directory_name(path) {
        Some(name) if name.starts_with("__consumer_offsets-") => &decode_group_record,
        Some(name) if name.starts_with("__cluster_metadata-") => &decode_metadata_record,
        Some(name) if name.starts_with("__share_group_state-") => &decode_share_state_record,
        Some(name) if name.starts_with("__transaction_state-") => &decode_transaction_record,
        _ => &|_| None,
    };
    let mut out = |line| {
        let mut said = file.take().into_iter().chain([DumpEvent::Line(line)]);
        said.all(|said| sender.blocking_send(said).is_ok())
    };
    offline_inspection::dump(disk, path, depth, decode, &mut out).map_err(|error| failure(path, &error))
}

/// Returns the name of the directory that contains `path`.
fn directory_name(path: &Path) -> Option<Cow<'_, str>> {
    path.parent().and_then(Path::file_name).map(OsStr::to_string_lossy)
}

fn decode_metadata_record(record: &Record<'_>) -> Option<String> {
    MetadataRecord::decode(record.value?).ok().map(|record| format!("{record:?}"))
}

fn decode_group_record(record: &Record<'_>) -> Option<String> {
    Some(match GroupRecord::replay(record.key, record.value).ok()? {
        Replayed::Record(GroupRecord::GroupMetadata { group_id, value }) => match value {
            Some(value) => format!("group {group_id}: {value:?}"),
            None => format!("group {group_id}: gone"),
        },
        Replayed::Record(GroupRecord::OffsetCommit { group_id, topic, partition, value }) => match value {
            Some(value) => format!(
                "group {group_id}: {topic}-{partition} at {} epoch {} {:?} committed {}",
                value.offset, value.leader_epoch, value.metadata, value.commit_timestamp
            ),
            None => format!("group {group_id}: {topic}-{partition} gone"),
        },
        // Only the batch shows whether an offset commit is transactional; the record itself does not.
        Replayed::Record(
            record @ (GroupRecord::Consumer { .. }
            | GroupRecord::Share { .. }
            | GroupRecord::Streams { .. }
            | GroupRecord::TransactionEnd { .. }
            | GroupRecord::TransactionalOffsetCommit { .. }),
        ) => format!("{record:?}"),
        Replayed::Skipped { kind } => format!("of kind {kind}"),
    })
}

fn decode_share_state_record(record: &Record<'_>) -> Option<String> {
    let ShareStateRecord { share, change } = ShareStateRecord::replay(record.key, record.value).ok()??;
    Some(format!("share {share}: {change:?}"))
}

fn decode_transaction_record(record: &Record<'_>) -> Option<String> {
    let TransactionRecord { transactional_id, value, .. } =
        TransactionRecord::replay(record.key, record.value).ok()??;
    Some(match value {
        Some(transaction) => format!(
            "transactional id {transactional_id}: {} producer {} epoch {} {:?}",
            transaction.state.name(),
            transaction.producer.id,
            transaction.producer.epoch,
            transaction.partitions
        ),
        None => format!("transactional id {transactional_id}: gone"),
    })
}

/// Dumps all files of the KRaft metadata log together. The output calls a batch an "entry", as for the older on-disk
/// format 1.
fn dump_quorum(disk: &Arc<dyn Disk>, directory: &Path, sender: &mpsc::Sender<DumpEvent>) -> Result<(), Failure> {
    let _ = sender.blocking_send(DumpEvent::File(directory.to_owned()));
    let found = quorum::kraft::inspect(disk, directory).map_err(|error| match &error {
        quorum::kraft::OpenError::Storage(error) => failure(directory, error),
        error => Failure { exit: Exit::Unhealthy, ..Failure::new(error.to_string()) },
    })?;
    let say = |line| drop(sender.blocking_send(DumpEvent::Line(line)));
    let records = |records: &[Bytes]| {
        for record in records {
            match MetadataRecord::decode(record) {
                Ok(record) => say(Line::inner().text("record", format!("{record:?}"))),
                Err(error) => say(Line::inner().text("damaged", error)),
            }
        }
    };
    if let Some((id, all)) = &found.snapshot {
        say(Line::new().text("snapshot", "").number("index", id.offset.0 - 1).number("term", id.epoch.0));
        for said in all {
            if let quorum::kraft::BatchContent::Records(values) = said {
                records(values);
            }
        }
    }
    for batch in &found.batches {
        let line = Line::new().number("index", batch.base.0).number("term", batch.epoch.0);
        match &batch.content {
            quorum::kraft::BatchContent::EpochBegan => say(line.text("kind", "term-start")),
            quorum::kraft::BatchContent::Quorum => say(line.text("kind", "quorum")),
            quorum::kraft::BatchContent::Records(values) => {
                say(line.text("kind", "records").number("size", batch.size_bytes as u64));
                records(values);
            }
        }
    }
    found.damage.iter().for_each(|reason| say(Line::new().text("damaged", reason)));
    Ok(())
}

/// Dumps all files of a metadata log that has the older on-disk format 1.
fn dump_format_1(disk: &dyn Disk, directory: &Path, sender: &mpsc::Sender<DumpEvent>) -> Result<(), Failure> {
    let _ = sender.blocking_send(DumpEvent::File(directory.to_owned()));
    let found = legacy_metadata::inspect(disk, directory)
        .map_err(|error| Failure { exit: Exit::Unhealthy, ..Failure::new(error.to_string()) })?;
    let say = |line| drop(sender.blocking_send(DumpEvent::Line(line)));
    let records = |bytes: &[u8]| {
        for record in legacy_metadata::decode(bytes) {
            match record {
                Ok(record) => say(Line::inner().text("record", format!("{record:?}"))),
                Err(error) => say(Line::inner().text("damaged", error)),
            }
        }
    };
    if let Some(snapshot) = &found.snapshot {
        say(Line::new().text("snapshot", "").number("index", snapshot.last.index).number("term", snapshot.last.term));
        snapshot.pieces.iter().for_each(|piece| records(piece));
    }
    for entry in &found.entries {
        let line = Line::new().number("index", entry.id.index).number("term", entry.id.term);
        match &entry.payload {
            legacy_metadata::Payload::TermStart => say(line.text("kind", "term-start")),
            legacy_metadata::Payload::Records(bytes) => {
                say(line.text("kind", "records").number("size", bytes.len() as u64));
                records(bytes);
            }
        }
    }
    Ok(())
}
