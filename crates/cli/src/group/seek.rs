//! `ottla group seek` sets the offsets from which a group goes on. It shows the change first, and prints how to undo it.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use client::Topics;
use env::Env;
use protocol::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::offset_delete_response::OffsetDeleteResponse;
use record::TopicPartition;
use serde_json::json;

use super::places::{self, Goals};
use super::share;
use crate::connect::{Connect, Session};
use crate::console::Console;
use crate::consume::member::{Member, committed};
use crate::consume::offsets::{self, Bounds};
use crate::consume::position::Point;
use crate::failure::{Exit, Failure};
use crate::table::{Output, Table, counted};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("goal").args(["to", "from_file"]).required(true))]
pub struct Seek {
    /// Group whose offsets to move
    #[arg(add = crate::completions::groups())]
    group: String,

    /// Offset from which the group goes on: start, end, 42, +10, -10, @-1h, @2026-11-26
    #[arg(long, value_name = "OFFSET", value_parser = Point::parse, allow_hyphen_values = true)]
    to: Option<Point>,

    /// Only these topics, also ones that the group has not read yet [default: all with committed offsets]
    #[arg(
        short, long = "topic", value_name = "TOPIC", value_delimiter = ',', conflicts_with = "from_file",
        add = crate::completions::topics()
    )]
    topics: Vec<String>,

    /// Only these partitions, separated by commas
    #[arg(short, long, value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,

    /// File with lines of topic,partition,offset, where the offset - deletes the committed one; the file - is stdin
    #[arg(short, long, value_name = "FILE")]
    from_file: Option<PathBuf>,

    /// Write the old offsets to this file, for --from-file [default: print a command that restores them]
    #[arg(long, value_name = "FILE")]
    undo: Option<PathBuf>,

    /// Only show what would change
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Print a table for people or JSON for programs
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: Connect,
}

/// Enough for the offsets of 10,000 partitions with long names.
const FILE_BYTES_MAX: u64 = 16 << 20;

impl Seek {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let kind = match super::describe(&session, &self.group).await {
            Ok(group) => {
                if !group.members.is_empty() && !self.dry_run {
                    let what = format!("group {} has members, so its offsets cannot be moved", self.group);
                    return Err(Failure::new(what).remedy(super::who_is_in(&session, &self.group).await?));
                }
                Some(group.kind)
            }
            Err(failure) if failure.exit == Exit::NotFound && (!self.topics.is_empty() || self.from_file.is_some()) => {
                None
            }
            Err(failure) if failure.exit == Exit::NotFound => {
                return Err(failure.remedy("--topic creates it, with offsets of that topic"));
            }
            Err(failure) => return Err(failure),
        };
        let is_share = kind == Some(share::KIND);
        let (known, mut old): (Vec<TopicPartition>, _) = match kind {
            None => Default::default(),
            Some(share::KIND) => (share::places(&session, &self.group).await?.into_keys().collect(), BTreeMap::new()),
            Some(_) => {
                let committed = committed(&session, &self.group, None).await?;
                (committed.keys().cloned().collect(), committed)
            }
        };
        let (goals, bounds) = self.goals(&session, &known, &env, console).await?;
        if is_share {
            old = share::positions(&session, &self.group, &bounds).await?;
        }
        show(&goals, &old, &bounds, self.output, console)?;
        // A share group also remembers records above its start offset, and a seek to that very offset forgets them.
        let moves = |(place, goal): &(TopicPartition, Option<i64>)| {
            old.get(place).copied() != *goal || is_share && goal.is_some()
        };
        let moving: Goals = goals.into_iter().filter(moves).collect();
        if moving.is_empty() || self.dry_run {
            console.say(if moving.is_empty() { "there is nothing to move" } else { "nothing was moved" });
            return Ok(());
        }
        let question = format!("move {}?", counted(moving.len() as u64, "partition"));
        console.confirm(&env, self.yes, &question, "nothing was moved").await?;
        let undo: Goals = moving.keys().map(|place| (place.clone(), old.get(place).copied())).collect();
        let undo = self.write_undo(&undo, &env)?;
        match kind {
            Some(share::KIND) => share::seek(&session, &self.group, moving).await?,
            _ => self.act(&session, moving).await?,
        }
        console.say(&format!("moved {}; to undo it:\n  {undo}", self.group));
        Ok(())
    }

    /// The new offset of each partition, and the bounds of the partitions that still exist.
    async fn goals(
        &self,
        session: &Session,
        known: &[TopicPartition],
        env: &Env,
        console: &mut Console,
    ) -> Result<(Goals, BTreeMap<TopicPartition, Bounds>), Failure> {
        let Some(to) = self.to else {
            let goals = places::parse(&self.read_file(env, console).await?)?;
            let bounds = bounds_of(session, goals.keys()).await?;
            for (place, goal) in &goals {
                if goal.is_some() && !bounds.contains_key(place) {
                    let what = format!("there is no partition {}/{}", place.topic, place.partition);
                    return Err(Failure::not_found(what).remedy("`ottla topic list` lists the topics"));
                }
            }
            return Ok((goals, bounds));
        };
        let bounds = if self.topics.is_empty() {
            bounds_of(session, known.iter()).await?
        } else {
            crate::consume::check_topics(session, &self.topics).await?;
            let partitions = crate::consume::partitions(&session.client.cluster(), &self.topics, &self.partition)?;
            offsets::bounds(session, &partitions).await?
        };
        let partitions: Vec<TopicPartition> = bounds.keys().cloned().collect();
        let offsets = offsets::resolve(session, &partitions, to, &bounds).await?;
        Ok((offsets.into_iter().map(|(place, offset)| (place, Some(offset))).collect(), bounds))
    }

    async fn read_file(&self, env: &Env, console: &mut Console) -> Result<String, Failure> {
        let path = self.from_file.as_deref().unwrap_or(Path::new("-"));
        if path == Path::new("-") {
            if !self.yes && console.input_is_terminal {
                return Err(Failure::usage(
                    "stdin has the offsets, so nobody can answer a question there; add -y or -d",
                ));
            }
            return console.all_input(env, FILE_BYTES_MAX as usize).await;
        }
        let bytes = env::disk::read_file(&*env.disk, path, FILE_BYTES_MAX)
            .map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
        crate::text::decode(&bytes, &path.display().to_string())
    }

    /// Saves the old offsets before anything moves. Returns the command that restores them.
    fn write_undo(&self, undo: &Goals, env: &Env) -> Result<String, Failure> {
        let text = places::write(undo);
        let group = quoted(&self.group);
        match &self.undo {
            Some(path) => {
                env::disk::replace_file(&*env.disk, path, text.as_bytes())
                    .map_err(|error| Failure::new(format!("{}: {error}; nothing was moved", path.display())))?;
                Ok(format!("ottla group seek {group} --from-file {}", quoted(&path.display().to_string())))
            }
            None => {
                let lines = text.trim_end().replace('\n', "\\n");
                Ok(format!("printf '{lines}\\n' | ottla group seek {group} --yes --from-file -"))
            }
        }
    }

    async fn act(&self, session: &Session, moving: Goals) -> Result<(), Failure> {
        let mut offsets = BTreeMap::new();
        let mut gone = Vec::new();
        for (place, goal) in moving {
            match goal {
                Some(offset) => drop(offsets.insert(place, offset)),
                None => gone.push(place),
            }
        }
        // This commit belongs to no generation, so a group with members refuses it.
        let outsider = Member::new(self.group.clone(), Vec::new());
        if !outsider.commit(session, &offsets).await? {
            let failure = Failure::new(format!("group {} has members; nothing was moved", self.group));
            return Err(failure.remedy(super::who_is_in(session, &self.group).await?));
        }
        take_back(session, &self.group, gone).await
    }
}

/// The bounds of the partitions that still exist.
async fn bounds_of(
    session: &Session,
    places: impl Iterator<Item = &TopicPartition> + Clone,
) -> Result<BTreeMap<TopicPartition, Bounds>, Failure> {
    let mut names: Vec<String> = places.clone().map(|place| place.topic.to_string()).collect();
    names.dedup();
    let cluster = session.client.metadata(Topics::Named { names: &names, create: false }).await?;
    let there: Vec<TopicPartition> =
        places.filter(|place| crate::consume::leader(&cluster, place) >= 0).cloned().collect();
    offsets::bounds(session, &there).await
}

fn show(
    goals: &Goals,
    old: &BTreeMap<TopicPartition, i64>,
    bounds: &BTreeMap<TopicPartition, Bounds>,
    output: Output,
    console: &mut Console,
) -> Result<(), Failure> {
    let mut table = Table::new(&["TOPIC", "PARTITION", "OLD", "NEW", "MOVE", "LAG"]);
    for (place, new) in goals {
        let old = old.get(place).copied();
        let distance = old.zip(*new).map(|(old, new)| new - old);
        let lag = bounds.get(place).zip(*new).map(|(bounds, new)| (bounds.end - new).max(0));
        table.row(vec![
            json!(&*place.topic),
            json!(place.partition),
            json!(old),
            json!(new),
            json!(distance),
            json!(lag),
        ]);
    }
    table.print(output, console)?;
    console.flush()
}

/// Deletes committed offsets (KIP-496).
async fn take_back(session: &Session, group: &str, places: Vec<TopicPartition>) -> Result<(), Failure> {
    if places.is_empty() {
        return Ok(());
    }
    let mut topics: Vec<OffsetDeleteRequestTopic> = Vec::new();
    for place in &places {
        let partition = OffsetDeleteRequestPartition { partition_index: place.partition, ..Default::default() };
        match topics.last_mut().filter(|topic| topic.name == *place.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => {
                topics.push(OffsetDeleteRequestTopic {
                    name: place.topic.to_string(),
                    partitions: vec![partition],
                    ..Default::default()
                });
            }
        }
    }
    let request = OffsetDeleteRequest { group_id: group.to_owned(), topics, ..Default::default() };
    let error_of = |response: &OffsetDeleteResponse| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = partitions.map(|partition| partition.error_code);
        std::iter::once(response.error_code).chain(codes).find(|code| *code != 0).unwrap_or(0)
    };
    let response = session.ask_coordinator(group, &request, 0..=0, error_of).await?;
    match error_of(&response) {
        0 => Ok(()),
        code => Err(Failure::of_code(&format!("group {group}: deleting offsets"), code, None)),
    }
}

/// Quotes `text` for a shell if necessary.
fn quoted(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/:@%+=".contains(letter);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_names_as_they_are() {
        assert_eq!(quoted("a.b-c_1"), "a.b-c_1");
        assert_eq!(quoted("it's $HOME"), r"'it'\''s $HOME'");
        assert_eq!(quoted(""), "''");
    }
}
