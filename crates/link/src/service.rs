//! The links of one broker. It starts and ends their tasks as the metadata changes, and routes their queries.
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use broker_services::Broker;
use broker_services::future_combinators::BoxedFuture;
use broker_services::link_queries::{LinkQueries, Visibility};
use env::Instant;
use env::sync::Mutex;
use metadata::Update;
use private_api::health::Notice;
use private_api::health_codes::Code;
use private_api::links::{
    CheckLink, CommitLinkOffsets, CompareLink, DescribeLinks, DescribePromotedSide, Link, LinkStatus,
    ListHeldOffsetProducers, LowerShareStates, Phase, PlanPromotion, ReadLinkOffsets, ReadMirrorBatches, ReadMirrors,
    ReadRecoveryPoint, Side, SkipMirrorGap, StepRecoveryPoint, TakeRecoveryPoint, TopicState,
};
use private_api::{Query, QueryError, Request};
use protocol::ErrorCode;
use record::{LeaderEpoch, ProducerId, TopicPartition};

use crate::context::{Context, LinkConfig};
use crate::coordinator::{self, Coordinator};
use crate::mirrors::Mirrors;
use crate::served_points::{PointPacing, PointSteps};
use crate::shared_producer_ids::{self, SharedProducerIds};
use crate::source::Source;
use crate::task::Task;
use crate::{batch_reads, check, group_offsets, schema_barrier};

pub struct Links {
    context: Arc<Context>,
    /// It is `None` before the start and after the stop.
    running: Mutex<Option<BTreeMap<String, RunningLink>>>,
    point_pacing: PointPacing,
    point_steps: PointSteps,
    shared_producer_ids: SharedProducerIds,
}

struct RunningLink {
    source: Arc<Source>,
    mirrors: Arc<Mirrors>,
    _mirrors_task: Task,
    coordination: Option<Coordination>,
}

/// A coordinator serves one version of its link, in one leader epoch of its partition.
struct Coordination {
    term: (i64, LeaderEpoch),
    coordinator: Arc<Coordinator>,
    _task: Task,
}

impl Links {
    pub fn new(broker: &Arc<Broker>, config: LinkConfig) -> Arc<Links> {
        let context = Arc::new(Context::new(broker.clone(), config));
        let links = Arc::new(Links {
            context,
            running: Mutex::default(),
            point_pacing: PointPacing::default(),
            point_steps: PointSteps::default(),
            shared_producer_ids: SharedProducerIds::default(),
        });

        let queries: Arc<dyn LinkQueries> = links.clone();
        assert!(broker.links.set(Arc::downgrade(&queries)).is_ok(), "a broker has one service of links");
        links
    }

    pub fn start(&self) {
        *self.running.lock() = Some(BTreeMap::new());
        self.follow_metadata();
    }

    /// The replicas and the coordinators must have applied the update.
    pub fn apply(&self, update: &Update) {
        self.context.apply(update);
        if !update.delta.is_empty() {
            self.follow_metadata();
        }
    }

    pub fn stop(&self) {
        *self.running.lock() = None;
    }

    fn follow_metadata(&self) {
        let mut running = self.running.lock();
        let Some(running) = running.as_mut() else { return };
        let image = self.context.image();
        running.retain(|name, _| image.operations.link(name).is_some());
        self.context.broker.producer_ids.watch_below(shared_producer_ids::watched_end(&image));

        for (name, link) in image.operations.links() {
            let of_link = running.entry(name.to_owned()).or_insert_with(|| self.start_link(name));
            let coordinator = self.context.coordinator_of(&image, name);
            let own_epoch = coordinator.filter(|(broker, _)| *broker == self.context.broker.node_id);
            let term = own_epoch.map(|(_, epoch)| (link.version, epoch));

            if of_link.coordination.as_ref().map(|it| it.term) != term {
                of_link.coordination = None;
                of_link.coordination = term.map(|term| self.coordinate(&of_link.source, link, term));
            }
        }
    }

    fn start_link(&self, name: &str) -> RunningLink {
        let source = Arc::new(Source::new(self.context.clone(), name));
        let mirrors = Arc::new(Mirrors::new(source.clone()));
        let task = Task::spawn(&self.context.broker.env, "link-mirrors", mirrors.clone().run());
        RunningLink { source, mirrors, _mirrors_task: task, coordination: None }
    }

    fn coordinate(&self, source: &Arc<Source>, link: Link, term: (i64, LeaderEpoch)) -> Coordination {
        let coordinator = Arc::new(Coordinator::new(source.clone(), link));
        let task = Task::spawn(&self.context.broker.env, "link-coordinator", coordinator.clone().run());
        Coordination { term, coordinator, _task: task }
    }

    fn mirrors(&self, name: &str) -> Result<Arc<Mirrors>, QueryError> {
        let mirrors = self.running.lock().as_ref().and_then(|running| Some(running.get(name)?.mirrors.clone()));
        mirrors.ok_or_else(|| refusal(ErrorCode::BrokerNotAvailable, format!("it does not run the link {name:.64}")))
    }

    fn coordinator(&self, name: &str) -> Result<Arc<Coordinator>, QueryError> {
        let coordinator = self.coordinators().into_iter().find(|it| it.name() == name);
        coordinator.ok_or_else(|| refusal(ErrorCode::NotCoordinator, format!("it does not coordinate {name:.64}")))
    }

    fn coordinators(&self) -> Vec<Arc<Coordinator>> {
        let running = self.running.lock();
        let coordinations = running.iter().flat_map(BTreeMap::values).filter_map(|link| link.coordination.as_ref());
        coordinations.map(|it| it.coordinator.clone()).collect()
    }

    fn describe(&self, query: &DescribeLinks, caller: &dyn Visibility) -> Vec<LinkStatus> {
        let image = self.context.image();
        let wanted = image.operations.links().filter(|(name, _)| query.name.as_ref().is_none_or(|it| it == name));

        let status_of = |(name, link): (&str, Link)| {
            let mut status = match self.coordinator(name) {
                Ok(coordinator) => coordinator.status(),
                Err(_) => coordinator::unmeasured_status(&self.context, &image, name, link),
            };
            status.topics.retain(|topic| caller.has_topic(&topic.name));
            status
        };
        wanted.map(status_of).collect()
    }

    async fn dispatch(&self, request: &Request, caller: &dyn Visibility) -> Result<Vec<u8>, QueryError> {
        let context = &self.context;
        match &*request.query {
            CheckLink::NAME => json::<CheckLink>(Ok(Box::pin(check::check(context, parse(request)?)).await)),
            CommitLinkOffsets::NAME => json::<CommitLinkOffsets>(group_offsets::commit(context, parse(request)?).await),
            CompareLink::NAME => {
                let query: CompareLink = parse(request)?;
                json::<CompareLink>(Box::pin(self.coordinator(&query.name)?.compare(caller)).await)
            }
            DescribeLinks::NAME => json::<DescribeLinks>(Ok(self.describe(&parse(request)?, caller))),
            DescribePromotedSide::NAME => {
                let query: DescribePromotedSide = parse(request)?;
                json::<DescribePromotedSide>(Box::pin(check::describe_promoted_side(context, &query.name)).await)
            }
            ListHeldOffsetProducers::NAME => {
                json::<ListHeldOffsetProducers>(Ok(context.broker.groups.held_offset_producers()))
            }
            LowerShareStates::NAME => {
                let query: LowerShareStates = parse(request)?;
                json::<LowerShareStates>(Ok(Box::pin(context.broker.share_coordinators.lower_to(&query.ends)).await))
            }
            PlanPromotion::NAME => {
                let query: PlanPromotion = parse(request)?;
                let plan = Box::pin(self.coordinator(&query.name)?.plan_promotion(&query)).await;
                json::<PlanPromotion>(Ok(plan.map_err(|text| refusal(ErrorCode::InvalidRequest, text))?))
            }
            ReadLinkOffsets::NAME => json::<ReadLinkOffsets>(group_offsets::read(context, parse(request)?).await),
            ReadMirrorBatches::NAME => {
                let query: ReadMirrorBatches = parse(request)?;
                let linked = context.image().linked_topic_by_name(&query.topic).map(|(_, linked)| linked);
                let linked =
                    linked.ok_or_else(|| refusal(ErrorCode::InvalidRequest, "the topic has no link".into()))?;
                let source = self.mirrors(&linked.link)?.source.clone();
                if linked.state == TopicState::Promoted
                    && query.side == Side::Source
                    && source.lacks_topic(&query.topic).await
                {
                    return Err(refusal(ErrorCode::ResourceNotFound, "the source has no such topic".to_owned()));
                }
                json::<ReadMirrorBatches>(Box::pin(batch_reads::read(&source, &query)).await)
            }
            ReadMirrors::NAME => json::<ReadMirrors>(Ok(self.mirrors(&parse::<ReadMirrors>(request)?.name)?.report())),
            ReadRecoveryPoint::NAME => {
                let query: ReadRecoveryPoint = parse(request)?;
                json::<ReadRecoveryPoint>(self.coordinator(&query.name)?.limits(&query))
            }
            SkipMirrorGap::NAME => {
                let query: SkipMirrorGap = parse(request)?;
                json::<SkipMirrorGap>(self.mirrors(&query.name)?.skip_gap(&query))
            }
            StepRecoveryPoint::NAME => json::<StepRecoveryPoint>(self.point_steps.take(context, parse(request)?).await),
            TakeRecoveryPoint::NAME => {
                json::<TakeRecoveryPoint>(Box::pin(self.point_pacing.take(context, parse(request)?, caller)).await)
            }
            other => Err(refusal(ErrorCode::UnsupportedVersion, format!("{other:.64} is no query of links"))),
        }
    }
}

impl LinkQueries for Links {
    fn respond<'a>(
        &'a self,
        request: &'a Request,
        caller: &'a dyn Visibility,
    ) -> BoxedFuture<'a, Result<Vec<u8>, QueryError>> {
        Box::pin(self.dispatch(request, caller))
    }

    fn has_link_file(&self) -> BoxedFuture<'_, bool> {
        let (env, directory) = (&self.context.broker.env, self.context.config.directory.clone());
        let disk = env.disk.clone();
        Box::pin(async move {
            let Some(directory) = directory else { return false };
            let list = move || match disk.read_dir(&directory) {
                Ok(entries) => entries.iter().any(|it| Path::new(&it.name).extension() == Some("properties".as_ref())),
                Err(error) => error.kind() != ErrorKind::NotFound,
            };
            env::run_blocking(&*env.spawn, "link-config", list).await.unwrap_or(true)
        })
    }

    fn may_bring_schemas(&self) -> Result<bool, String> {
        schema_barrier::links_with_schemas(&self.context, &self.context.image()).map(|links| !links.is_empty())
    }

    fn await_schemas(&self, since: Instant) -> BoxedFuture<'_, Result<(), String>> {
        Box::pin(schema_barrier::pass(&self.context, since))
    }

    fn note_shared_producer_id(&self, partition: &TopicPartition, client: String) {
        self.shared_producer_ids.note_refusal(self.context.now(), partition, &client);
    }

    fn note_watched_producer_id(&self, id: ProducerId, topic: &str, client: &dyn Fn() -> String) {
        self.shared_producer_ids.note_writer(&self.context, id, topic, client);
    }

    fn notices(&self) -> Vec<Notice> {
        let mut notices: Vec<Notice> = self.coordinators().iter().flat_map(|it| it.notices()).collect();
        notices.extend(self.shared_producer_ids.notices(self.context.now()));

        // One broker speaks for the links that nobody coordinates.
        let image = self.context.image();
        let is_first = image.brokers.unfenced().next().is_some_and(|first| first.id == self.context.broker.node_id);
        for (name, link) in image.operations.links().filter(|_| is_first) {
            let is_uncoordinated = self.mirrors(name).is_ok_and(|mirrors| mirrors.lacks_coordinator());
            if is_uncoordinated && link.phase != Phase::Promoted {
                notices.push(Notice::new(Code::LinkBehind, coordinator::no_coordinator(name)));
            }
        }
        notices
    }

    fn coordinated(&self) -> Vec<LinkStatus> {
        self.coordinators().iter().map(|coordinator| coordinator.status()).collect()
    }

    fn mirrored_bytes(&self) -> Vec<(String, u64)> {
        let running = self.running.lock();
        running.iter().flatten().map(|(name, link)| (name.clone(), link.mirrors.mirrored_bytes())).collect()
    }
}

fn parse<Q: Query>(request: &Request) -> Result<Q, QueryError> {
    let invalid =
        |error| refusal(ErrorCode::InvalidRequest, format!("the arguments of {} are wrong: {error}", Q::NAME));
    serde_json::from_str(request.arguments.get()).map_err(invalid)
}

/// A query fails if a broker or the source cannot respond now, so its sender may retry.
fn json<Q: Query>(result: Result<Q::Result, String>) -> Result<Vec<u8>, QueryError> {
    let result = result.map_err(|text| refusal(ErrorCode::BrokerNotAvailable, text))?;
    Ok(serde_json::to_vec(&Ok::<_, ()>(result)).expect("the keys of its maps are strings or numbers"))
}

fn refusal(code: ErrorCode, message: String) -> QueryError {
    QueryError { code: code.code(), message }
}
