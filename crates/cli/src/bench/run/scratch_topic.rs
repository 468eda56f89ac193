//! The topic that a run creates for itself and deletes afterwards. Its name has 64 random bits, so it is nobody else's.
use client::admin::topics::{self, TopicResults, TopicSettings};
use client::offset_lookup::{OffsetRange, OffsetSpec};
use client::{Error, ErrorKind, Session, Topics};
use env::Env;
use protocol::ErrorCode;
use record::TopicPartition;

use super::load::Load;
use crate::command_error::{Exit, Failure};

/// The names of all topics and transactional ids begin like this, so that one prefixed ACL covers them.
pub const NAME_PREFIX: &str = "ottla-bench-";

pub struct ScratchTopic {
    pub name: String,
    partitions: i32,
    env: Env,
    session: Session,
    /// Whether the topic was created, or may have been because the response is missing.
    may_exist: bool,
}

impl ScratchTopic {
    pub fn new(env: &Env, session: Session, load: &Load) -> ScratchTopic {
        let name = format!("{NAME_PREFIX}{}-{:016x}", load.name, env.rng.next_u64());
        ScratchTopic { name, partitions: load.partitions, env: env.clone(), session, may_exist: false }
    }

    pub fn may_exist(&self) -> bool {
        self.may_exist
    }

    pub async fn create(&mut self, replicas: i16, configs: Vec<(String, String)>) -> Result<(), Failure> {
        let settings = TopicSettings { partitions: Some(self.partitions), replicas: Some(replicas), configs };
        let created =
            only_result(topics::create(&self.session, std::slice::from_ref(&self.name), &settings, false).await);
        // If the name is taken, an earlier attempt of this request has succeeded.
        let created = created.or_else(|error| match error.code {
            Some(ErrorCode::TopicAlreadyExists) => Ok(()),
            _ => Err(error),
        });
        self.may_exist = created.as_ref().err().is_none_or(|error| error.kind == ErrorKind::Unreachable);

        created.map_err(|error| match error.code {
            Some(ErrorCode::InvalidReplicationFactor) => {
                Failure::from(error).remedy("each replica needs a broker of its own; lower --replication-factor")
            }
            _ if self.may_exist => {
                let remedy = format!("if the topic is created later, `ottla topic delete {}` deletes it", self.name);
                Failure::from(error).remedy(remedy)
            }
            _ => error.into(),
        })
    }

    /// Waits until each partition has a leader that serves it.
    pub async fn await_leaders(&self) -> Result<(), Failure> {
        let names = [self.name.clone()];
        let deadline = self.env.clock.now() + self.session.timeout();
        loop {
            let cluster = self.session.metadata(Topics::Named { names: &names, create: false }).await?;
            let topic = cluster.topic(&self.name);
            if topic.is_some_and(|topic| topic.error == ErrorCode::TopicAuthorizationFailed) {
                let what = format!("the user is not authorized to describe the topic {}", self.name);
                return Err(Failure { exit: Exit::NotAuthorized, ..Failure::new(what) });
            }

            let partitions = topic.into_iter().flat_map(|topic| &topic.partitions);
            let led = partitions.filter(|partition| partition.leader >= 0).count();
            if led == self.partitions as usize {
                break;
            }
            if !self.session.backoff(deadline).await {
                let what = format!("only {led} of the {} partitions of {} have a leader", self.partitions, self.name);
                return Err(Failure::new(what).remedy("check the brokers, or wait longer with --timeout"));
            }
        }

        // A leader responds to ListOffsets only once it has opened the partition's log.
        let partitions: Vec<_> = (0..self.partitions).map(|index| TopicPartition::new(&*self.name, index)).collect();
        let range = OffsetRange { start: OffsetSpec::Start, end: None };
        client::consumer::positions(&self.session, range, &partitions, &Default::default(), false).await?;
        Ok(())
    }

    /// Deletes the topic if it may exist, and retries while brokers are unreachable.
    pub async fn delete(self) -> Result<(), Failure> {
        if !self.may_exist {
            return Ok(());
        }

        let names = [self.name.clone()];
        // A frozen broker takes up a whole timeout, and the cached metadata may still name it.
        let deadline = self.env.clock.now() + 2 * self.session.timeout();
        loop {
            match only_result(topics::delete(&self.session, &names).await) {
                Err(error) if error.kind == ErrorKind::Unreachable && self.session.backoff(deadline).await => {
                    // If this fails too, the next attempt reports it.
                    let _ = self.session.metadata(Topics::None).await;
                }
                Err(error) if error.kind != ErrorKind::NotFound => {
                    let what = format!("the benchmark's topic was not deleted: {error}");
                    let failure = Failure { what, ..error.into() };
                    return Err(failure.remedy(format!("`ottla topic delete {}` deletes it", self.name)));
                }
                Ok(()) | Err(_) => return Ok(()),
            }
        }
    }
}

fn only_result(results: Result<TopicResults, Error>) -> Result<(), Error> {
    results?.into_iter().try_for_each(|(_, result)| result)
}
