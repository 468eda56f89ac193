//! Transcript tests of the group coordinator. In `transcripts/*.txt`, commands are above `----` and the expected output
//! is below. With `OTTLA_TRANSCRIPTS=rewrite`, the files are regenerated for review.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use coordinator::group::MigrationPolicy;
use coordinator::runtime::AppendError;
use coordinator::{DeletedTopic, GroupConfig, GroupRequest, Responses};
use protocol::Uuid;
use protocol::consumer_protocol_subscription::{ConsumerProtocolSubscription, TopicPartition};
use protocol::encode_with_version;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use crate::support::formatting::{self, lengthen};
use crate::support::{self, TestShard, caller};

#[test]
fn groups_match_the_transcripts() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let mut paths: Vec<_> =
        std::fs::read_dir(directory).expect("transcripts").map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    let rewrite = std::env::var("OTTLA_TRANSCRIPTS").as_deref() == Ok("rewrite");
    for path in paths {
        let expected = std::fs::read_to_string(&path).expect("a transcript");
        let actual = play(&expected);
        if rewrite {
            std::fs::write(&path, actual).expect("a transcript can be written");
        } else {
            assert_eq!(expected, actual, "{}", path.display());
        }
    }
}

/// Checks the coverage of the transcripts: each planted bug must change the output of at least one.
#[cfg(feature = "mutants")]
#[test]
fn every_planted_bug_changes_a_transcript() {
    use coordinator::{Mutant, plant};
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let paths = std::fs::read_dir(directory).expect("transcripts").map(|entry| entry.unwrap().path());
    let stories: Vec<String> = paths.map(|path| std::fs::read_to_string(path).expect("a transcript")).collect();
    let is_told = |mutant: &Mutant| {
        plant(Some(*mutant));
        let changes =
            |expected: &String| std::panic::catch_unwind(|| play(expected)).map_or(true, |actual| actual != *expected);
        let is_told = stories.iter().any(changes);
        plant(None);
        is_told
    };
    let untold: Vec<Mutant> = Mutant::OF_CONSUMER_GROUPS.into_iter().filter(|mutant| !is_told(mutant)).collect();
    assert!(untold.is_empty(), "no transcript detects these bugs: {untold:?}");
}

/// Runs the commands of a transcript, and returns it with the actual output.
fn play(expected: &str) -> String {
    let mut out = String::new();
    let mut transcript =
        Transcript { world: TestShard::new(GroupConfig::default()), answered: Vec::new(), is_quiet: false };
    let mut outcome = String::new();
    let mut in_outcome = false;
    for line in expected.lines().chain([""]) {
        match line {
            "----" => {
                let _ = write!(out, "----\n{outcome}");
                outcome.clear();
                in_outcome = true;
            }
            "" => {
                assert!(outcome.is_empty(), "commands without `----` behind them");
                out.push('\n');
                in_outcome = false;
            }
            _ if in_outcome => {} // Skip the expected output.
            _ => {
                let _ = writeln!(out, "{line}");
                if !line.starts_with("//") {
                    transcript.play(line, &mut outcome);
                }
            }
        }
    }
    format!("{}\n", out.trim_end())
}

struct Transcript {
    world: TestShard,
    /// The handles of completed requests, to detect a second response.
    answered: Vec<String>,
    /// Whether records and responses are left out, because the transcript is about something else.
    is_quiet: bool,
}

struct Command<'a> {
    handle: &'a str,
    fields: BTreeMap<&'a str, &'a str>,
    words: Vec<&'a str>,
}

impl<'a> Command<'a> {
    fn parse(line: &'a str) -> Command<'a> {
        let mut words: Vec<&str> = line.split_whitespace().skip(1).collect();
        let handle = if words.is_empty() { "" } else { words.remove(0) };
        let fields = words.iter().filter_map(|word| word.split_once('=')).collect();
        words.retain(|word| !word.contains('='));
        Command { handle, fields, words }
    }

    fn text(&self, name: &str, default: &str) -> String {
        lengthen(self.fields.get(name).copied().unwrap_or(default))
    }

    fn number(&self, name: &str, default: i32) -> i32 {
        self.fields.get(name).map_or(default, |number| number.parse().expect("a number"))
    }

    fn instance(&self) -> Option<String> {
        self.fields.get("instance").map(|instance| (*instance).to_owned())
    }

    fn group(&self) -> String {
        self.text("group", "g")
    }

    /// Parses the command's words as topic partitions, such as `t-0`.
    fn partitions(&self) -> Vec<(String, i32)> {
        let topic_partition = |word: &&str| {
            let (topic, index) = word.rsplit_once('-').expect("topic-partition");
            (topic.to_owned(), index.parse().expect("a partition"))
        };
        self.words.iter().map(topic_partition).collect()
    }
}

impl Transcript {
    fn play(&mut self, line: &str, outcome: &mut String) {
        let verb = line.split_whitespace().next().expect("not empty");
        let command = Command::parse(line);
        let version = command.number("version", if verb == "sync" { 3 } else { 9 }) as i16;
        let answers = match verb {
            "config" => self.configure(line),
            "advance" => self.world.advance(Duration::from_millis(command.handle.parse().expect("milliseconds"))),
            "hold" => {
                self.world.held = true;
                Vec::new()
            }
            "release" => self.world.release(),
            "refuse" => {
                self.world.log.refuse_next = Some(match command.handle {
                    "too_large" => AppendError::TooLarge,
                    "not_enough_replicas" => AppendError::NotEnoughReplicas,
                    "not_leader" => AppendError::NotLeader,
                    "producer" => AppendError::ProducerFenced,
                    "storage" => AppendError::Storage,
                    other => panic!("{other}"),
                });
                Vec::new()
            }
            "restart" => {
                let unused = coordinator::GroupShard::new(
                    std::sync::Arc::new(GroupConfig::default()),
                    std::sync::Arc::new(support::CountingRng::default()),
                    std::sync::Arc::default(),
                );
                let before = std::mem::replace(&mut self.world.shard, unused);
                let mut answers = before.resign();
                answers.extend(self.world.restart());
                answers
            }
            "initialize" => {
                let begun = self.world.shard.take_initializations();
                let is_done = match command.handle {
                    "done" => true,
                    "failed" => false,
                    other => panic!("{other}"),
                };
                let mut answers = Vec::new();
                for initialization in begun {
                    let _ = writeln!(outcome, "{}", support::share::initialized(&initialization));
                    let (group_id, partitions) = (&initialization.group_id, initialization.by_topic());
                    let (log, now) = (&mut self.world.log, self.world.now);
                    answers.extend(self.world.shard.partitions_initialized(log, group_id, &partitions, is_done, now));
                }
                answers.extend(self.world.commit());
                answers
            }
            "rebalances" => {
                let listed = self.world.shard.rebalances(command.handle, self.world.now.at);
                let _ = writeln!(outcome, "{}", formatting::rebalances(listed));
                Vec::new()
            }
            "quiet" => {
                self.is_quiet = true;
                Vec::new()
            }
            "match_patterns" => self.world.match_patterns(),
            "topics" => {
                let words = line.split_whitespace().skip(1).map(|word| word.split_once('=').expect("topic=partitions"));
                let topics: Vec<_> = words.map(|(name, count)| (name, count.parse().expect("a number"))).collect();
                self.world.set_topics(&topics);
                Vec::new()
            }
            "only_topic" => {
                let topic_id = id(command.number("id", 0));
                self.world.set_image(support::consumer::image_with_ids(&[(command.handle, 4)], |_| topic_id));
                Vec::new()
            }
            "topic_deleted" => {
                let name = command.handle.to_owned();
                // Without an `id` field, use the topic's id from the cluster metadata.
                let id = match command.fields.contains_key("id") {
                    true => id(command.number("id", 0)),
                    false => support::consumer::topic_id(&name),
                };
                let topic = DeletedTopic { name, id };
                let now = self.world.now;
                let mut answers = self.world.shard.topics_deleted(&mut self.world.log, &[topic], now);
                answers.extend(self.world.commit());
                answers
            }
            _ => {
                let request = request(verb, &command);
                self.world.request(&caller(version), request, command.handle)
            }
        };
        self.print(answers, outcome);
        if self.world.shard.is_unloaded() {
            let _ = writeln!(outcome, "lost");
        }
    }

    fn configure(&mut self, line: &str) -> Responses<String> {
        let mut config = GroupConfig::default();
        for word in line.split_whitespace().skip(1) {
            let (name, value) = word.split_once('=').expect("name=value");
            if name == "migration" {
                config.consumer.migration = MigrationPolicy::by_name(value).expect("a policy");
                continue;
            }
            let value: u64 = value.parse().expect("a number");
            match name {
                "initial_rebalance_delay_ms" => config.initial_rebalance_delay = Duration::from_millis(value),
                "consumers_max" => config.consumer.members_max = value as usize,
                "members_max" => config.members_max = value as usize,
                "standby_replicas" => config.streams.standby_replicas = value as i32,
                "streams_delay_ms" => config.streams.initial_rebalance_delay = Duration::from_millis(value),
                "streams_members_max" => config.streams.members_max = value as usize,
                "retention_ms" => config.retention = Duration::from_millis(value),
                "retention_check_interval_ms" => config.retention_check_interval = Duration::from_millis(value),
                "pending_requests_max" => config.pending_requests_max = value as usize,
                other => panic!("{other}"),
            }
        }
        self.world = TestShard::new(config);
        Vec::new()
    }

    fn print(&mut self, answers: Responses<String>, outcome: &mut String) {
        let mut discarded = String::new();
        let outcome = if self.is_quiet { &mut discarded } else { outcome };
        for record in self.world.log.appended.drain(..) {
            let _ = writeln!(outcome, "{}", formatting::record(&record));
        }
        for (handle, answer) in answers {
            assert!(!self.answered.contains(&handle), "{handle} got a second response");
            let _ = writeln!(outcome, "{}", formatting::response(&handle, &answer));
            self.answered.push(handle);
        }
    }
}

fn request(verb: &str, command: &Command<'_>) -> GroupRequest {
    let (group_id, member_id, group_instance_id) = (command.group(), command.text("id", ""), command.instance());
    match verb {
        "consume" => GroupRequest::ConsumerGroupHeartbeat(support::consumer::request(&command.fields)),
        "stream" => {
            GroupRequest::StreamsGroupHeartbeat(Box::new(support::streams::request(&command.fields, &command.words)))
        }
        "describe_streams" => {
            GroupRequest::StreamsGroupDescribe(command.words.iter().map(|word| (*word).to_owned()).collect())
        }
        "describe_consumers" => {
            GroupRequest::ConsumerGroupDescribe(command.words.iter().map(|word| (*word).to_owned()).collect())
        }
        "share" => GroupRequest::ShareGroupHeartbeat(support::share::request(&command.fields)),
        "describe_shares" => {
            GroupRequest::ShareGroupDescribe(command.words.iter().map(|word| (*word).to_owned()).collect())
        }
        "share_alter" => {
            let (group_id, offset) = (command.text("group", "s"), command.number("offset", 0).into());
            GroupRequest::ShareGroup(support::share::alter(&group_id, command.partitions(), offset))
        }
        "share_delete" => {
            let groups = command.words.iter().map(|word| (*word).to_owned()).collect();
            GroupRequest::ShareGroup(coordinator::group::ShareGroupRequest::Delete(groups))
        }
        "share_delete_offsets" => {
            GroupRequest::ShareGroup(support::share::delete_offsets(&command.text("group", "s"), &command.words))
        }
        "share_offsets_deleted" => {
            GroupRequest::ShareGroup(support::share::offsets_deleted(&command.text("group", "s"), &command.words))
        }
        "share_partitions" => {
            let group_id = command.text("group", "s");
            GroupRequest::ShareGroup(coordinator::group::ShareGroupRequest::Partitions { group_id })
        }
        "join" => GroupRequest::JoinGroup(JoinGroupRequest {
            group_id,
            session_timeout_ms: command.number("session", 10_000),
            rebalance_timeout_ms: command.number("rebalance", 60_000),
            member_id,
            group_instance_id,
            protocol_type: command.text("type", "consumer"),
            protocols: protocols(&command.text("protocols", "range:t"), command.fields.get("owns").copied()),
            reason: command.fields.get("reason").map(|reason| (*reason).to_owned()),
            ..Default::default()
        }),
        "sync" => GroupRequest::SyncGroup(SyncGroupRequest {
            group_id,
            generation_id: command.number("generation", 1),
            member_id,
            group_instance_id,
            protocol_type: command.fields.get("type").map(|text| (*text).to_owned()),
            protocol_name: command.fields.get("protocol").map(|text| (*text).to_owned()),
            assignments: assignments(command),
            ..Default::default()
        }),
        "heartbeat" => GroupRequest::Heartbeat(HeartbeatRequest {
            group_id,
            generation_id: command.number("generation", 1),
            member_id,
            group_instance_id,
            ..Default::default()
        }),
        "leave" => {
            let identity = |word: &str| {
                // A member is written as `id`, `id/instance` or `/instance`.
                let (id, instance) = word.split_once('/').map_or((word, None), |(id, instance)| (id, Some(instance)));
                let group_instance_id = instance.map(str::to_owned);
                let reason = command.fields.get("reason").map(|reason| (*reason).to_owned());
                MemberIdentity { member_id: lengthen(id), group_instance_id, reason, ..Default::default() }
            };
            let members: Vec<MemberIdentity> = command.words.iter().map(|word| identity(word)).collect();
            GroupRequest::LeaveGroup(LeaveGroupRequest { group_id, member_id, members, ..Default::default() })
        }
        "commit" => GroupRequest::OffsetCommit(commit(command)),
        "txn_commit" => {
            let request = commit_in_transaction(command);
            GroupRequest::TxnOffsetCommit { request, guard: command.number("guard", 0) as u64 }
        }
        "txn_end" => GroupRequest::EndTransaction {
            producer_id: i64::from(command.number("producer", 7)).into(),
            producer_epoch: (command.number("epoch", 0) as i16).into(),
            coordinator_epoch: command.number("coordinator_epoch", 0),
            committed: match command.words[..] {
                ["commit"] => true,
                ["abort"] => false,
                _ => panic!("commit or abort: {:?}", command.words),
            },
            version: command.number("version", 2) as i16,
        },
        "fetch" => {
            let topics = command.partitions().into_iter().map(|(name, index)| OffsetFetchRequestTopics {
                name,
                topic_id: id(command.number("topic_id", 0)),
                partition_indexes: vec![index],
                ..Default::default()
            });
            let topics = if command.words.is_empty() { None } else { Some(topics.collect()) };
            let group = OffsetFetchRequestGroup { group_id, topics, ..Default::default() };
            GroupRequest::OffsetFetch { group, require_stable: command.number("stable", 1) == 1 }
        }
        "delete_offsets" => {
            let topics = command.partitions().into_iter().map(|(name, partition_index)| OffsetDeleteRequestTopic {
                name,
                partitions: vec![OffsetDeleteRequestPartition { partition_index, ..Default::default() }],
                ..Default::default()
            });
            GroupRequest::OffsetDelete(OffsetDeleteRequest { group_id, topics: topics.collect(), ..Default::default() })
        }
        "describe" => GroupRequest::DescribeGroups(command.words.iter().map(|word| (*word).to_owned()).collect()),
        "delete" => GroupRequest::DeleteGroups(command.words.iter().map(|word| (*word).to_owned()).collect()),
        "list" => {
            let filter = |name| command.fields.get(name).map(|text| vec![(*text).to_owned()]).unwrap_or_default();
            let (states_filter, types_filter) = (filter("state"), filter("type"));
            GroupRequest::ListGroups(ListGroupsRequest { states_filter, types_filter, ..Default::default() })
        }
        other => panic!("no such command: {other}"),
    }
}

fn commit(command: &Command<'_>) -> OffsetCommitRequest {
    let topics = command.partitions().into_iter().map(|(name, partition_index)| OffsetCommitRequestTopic {
        topic_id: match command.fields.contains_key("member_epoch") {
            true => support::consumer::topic_id(&name),
            false => id(command.number("topic_id", 0)),
        },
        name,
        partitions: vec![OffsetCommitRequestPartition {
            partition_index,
            committed_offset: command.number("offset", 0).into(),
            committed_leader_epoch: command.number("epoch", -1),
            committed_metadata: Some("m".repeat(command.number("metadata", 0) as usize)),
            ..Default::default()
        }],
        ..Default::default()
    });
    OffsetCommitRequest {
        group_id: command.group(),
        generation_id_or_member_epoch: command.number("member_epoch", command.number("generation", -1)),
        member_id: command.text("id", ""),
        group_instance_id: command.instance(),
        retention_time_ms: command.number("retention", -1).into(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Builds a TxnOffsetCommit. The `epoch` field is the producer epoch.
fn commit_in_transaction(command: &Command<'_>) -> TxnOffsetCommitRequest {
    let topics = command.partitions().into_iter().map(|(name, partition_index)| TxnOffsetCommitRequestTopic {
        name,
        topic_id: id(command.number("topic_id", 0)),
        partitions: vec![TxnOffsetCommitRequestPartition {
            partition_index,
            committed_offset: command.number("offset", 0).into(),
            committed_metadata: Some("m".repeat(command.number("metadata", 0) as usize)),
            ..Default::default()
        }],
        ..Default::default()
    });
    TxnOffsetCommitRequest {
        transactional_id: "transaction".to_owned(),
        group_id: command.group(),
        producer_id: command.number("producer", 7).into(),
        producer_epoch: command.number("epoch", 0) as i16,
        generation_id_or_member_epoch: command.number("generation", -1),
        member_id: command.text("id", ""),
        group_instance_id: command.instance(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Parses a leader's assignments: opaque as in `c-#1:all,c-#2:nothing`, or partitions as in `c-#1:[t-0;t-1]`.
fn assignments(command: &Command<'_>) -> Vec<SyncGroupRequestAssignment> {
    let assign = command.fields.get("assign").copied().unwrap_or_default();
    let parts = assign.split(',').filter_map(|part| part.split_once(':'));
    let assignment = |(member, assignment): (&str, &str)| SyncGroupRequestAssignment {
        member_id: lengthen(member),
        assignment: match assignment.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(partitions) => support::consumer::embedded_assignment(partitions.split(';')).into(),
            None => assignment.to_owned().into(),
        },
        ..Default::default()
    };
    parts.map(assignment).collect()
}

/// Parses protocols such as `range:t,sticky:x`. Each subscribes to the named topic, and `x` gives malformed metadata.
/// `owned` has the form `t-0,t-1`.
fn protocols(text: &str, owned: Option<&str>) -> Vec<JoinGroupRequestProtocol> {
    let owned: Vec<&str> = owned.into_iter().flat_map(|owned| owned.split(',')).collect();
    let owned_partitions = owned.iter().map(|partition| {
        let (topic, index) = partition.rsplit_once('-').expect("topic-partition");
        let partitions = vec![index.parse().expect("a partition")];
        TopicPartition { topic: topic.to_owned(), partitions, ..Default::default() }
    });
    let owned_partitions: Vec<TopicPartition> = owned_partitions.collect();
    let protocols = text.split(',').filter(|part| !part.is_empty()).map(|part| {
        let (name, topic) = part.split_once(':').unwrap_or((part, "x"));
        let (topics, owned_partitions) = (vec![topic.to_owned()], owned_partitions.clone());
        let subscription = ConsumerProtocolSubscription { topics, owned_partitions, ..Default::default() };
        let metadata = match topic {
            "x" => b"x".to_vec(),
            _ => {
                encode_with_version(&subscription, if owned.is_empty() { 0 } else { 1 }).expect("a small subscription")
            }
        };
        JoinGroupRequestProtocol { name: name.to_owned(), metadata: metadata.into(), ..Default::default() }
    });
    protocols.collect()
}

fn id(number: i32) -> Uuid {
    Uuid(u128::try_from(number).expect("not negative").to_be_bytes())
}
