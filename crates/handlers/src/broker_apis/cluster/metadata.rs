//! Handles Metadata like `KafkaApis.handleTopicMetadataRequest`, including the automatic creation of missing topics.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_services::authorizer::OPERATIONS_OMITTED;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use metadata::{Image, Operation, Partition, Topic};
use protocol::metadata_request::{MetadataRequestTopicView, MetadataRequestView};
use protocol::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, TopicId};

use crate::broker_apis::auto_topic_creation;
use crate::broker_apis::rebootstrap::sends_clients_away;

/// The first version that has the error REBOOTSTRAP_REQUIRED (KIP-1102).
const REBOOTSTRAP_SINCE: i16 = 13;

pub async fn handle(call: Call) -> RequestResult {
    let request: MetadataRequestView<'_> = call.request()?;
    if let Some(refused) = impossible(&call, &request) {
        return call.reply(&refused);
    }
    if call.version >= REBOOTSTRAP_SINCE && sends_clients_away(&call) {
        return call
            .reply(&MetadataResponse { error_code: ErrorCode::RebootstrapRequired.code(), ..Default::default() });
    }
    let asked = RequestedTopics::of(call.version, &request);
    let mut image = call.broker.settled_image(|image, is_suspected| asked.are_led_by(image, is_suspected)).await;
    let (asked, refused) = allowed(&call, &request, &image, asked);
    if let RequestedTopics::Names(names) = &asked
        && create_missing(&call, &request, &image, names)
    {
        image = until_created(&call, names).await;
    }
    let describe =
        TopicDescriber { call: &call, image: &image, operations: request.include_topic_authorized_operations };
    let mut topics: Vec<MetadataResponseTopic> = match asked {
        RequestedTopics::All => {
            let seen = image.topics.iter().filter(|topic| call.may(On::Topic(&topic.name)));
            seen.map(|topic| describe.topic(topic)).collect()
        }
        RequestedTopics::Ids(ids) => ids.into_iter().map(|id| describe.by_id(id)).collect(),
        RequestedTopics::Names(names) => names.into_iter().map(|name| describe.by_name(name)).collect(),
    };
    topics.extend(refused);
    call.reply(&MetadataResponse {
        brokers: brokers(&call, &image, request.topics.is_some_and(|topics| !topics.is_empty())),
        cluster_id: Some(call.broker.cluster_id.clone()),
        // Any broker can be named as the controller, because each one forwards admin requests.
        controller_id: call.broker.node_id.0,
        topics,
        cluster_authorized_operations: call.cluster_operations(request.include_cluster_authorized_operations),
        ..Default::default()
    })
}

/// The topics that a Metadata request asks for, without duplicates.
enum RequestedTopics<'r> {
    All,
    Ids(BTreeSet<Uuid>),
    Names(BTreeSet<&'r str>),
}

impl<'r> RequestedTopics<'r> {
    fn of(version: i16, request: &MetadataRequestView<'r>) -> Self {
        let Some(topics) = request.topics else { return Self::All };
        if topics.is_empty() && version == 0 {
            return Self::All;
        }
        let ids: BTreeSet<Uuid> = topics.iter().map(|topic| topic.topic_id).filter(|id| !id.is_zero()).collect_set();
        // If any topic has an id, the whole request is treated as a lookup by id.
        if !ids.is_empty() {
            return Self::Ids(ids);
        }
        Self::Names(topics.iter().filter_map(|topic| topic.name).collect())
    }

    /// Whether any partition of these topics is led by a broker that matches `is_meant`.
    fn are_led_by(&self, image: &Image, is_meant: &dyn Fn(BrokerId) -> bool) -> bool {
        let is_led = |topic: &Arc<Topic>| topic.partitions.iter().any(|(_, one)| one.leader.is_some_and(is_meant));
        match self {
            Self::All => image.topics.iter().any(is_led),
            Self::Ids(ids) => ids.iter().filter_map(|id| image.topics.by_id(TopicId(id.0))).any(is_led),
            Self::Names(names) => names.iter().filter_map(|name| image.topics.by_name(name)).any(is_led),
        }
    }
}

/// Rejects what Kafka rejects: topic ids before version 12, and a null name in a request by names.
fn impossible(call: &Call, request: &MetadataRequestView<'_>) -> Option<MetadataResponse> {
    let topics = request.topics.unwrap_or_default();
    let error = match call.version {
        ..=11 if topics.iter().any(|topic| topic.name.is_none() || !topic.topic_id.is_zero()) => {
            ErrorCode::InvalidRequest
        }
        12.. if topics.iter().all(|topic| topic.topic_id.is_zero())
            && topics.iter().any(|topic| topic.name.is_none()) =>
        {
            ErrorCode::UnknownServerError
        }
        _ => return None,
    };
    let refused = |topic: MetadataRequestTopicView<'_>| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(topic.name.unwrap_or("").to_owned()),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    Some(MetadataResponse {
        topics: topics.iter().map(refused).collect(),
        error_code: if call.version >= 13 { error.code() } else { 0 },
        ..Default::default()
    })
}

/// Removes the topics that the client may not describe or create, and returns authorization errors for them.
fn allowed<'r>(
    call: &Call,
    request: &MetadataRequestView<'r>,
    image: &Image,
    mut asked: RequestedTopics<'r>,
) -> (RequestedTopics<'r>, Vec<MetadataResponseTopic>) {
    let mut refused = Vec::new();
    if !call.has_authorizer() {
        return (asked, refused);
    }
    let mut refuse = |error: ErrorCode, name: Option<&str>, topic_id, is_internal| {
        let (error_code, name) = (error.code(), name.map(str::to_owned));
        refused.push(MetadataResponseTopic { error_code, name, topic_id, is_internal, ..Default::default() });
    };
    match &mut asked {
        RequestedTopics::All => {}
        RequestedTopics::Ids(ids) => ids.retain(|id| {
            let known = image.topics.by_id(TopicId(id.0));
            let lack = known.and_then(|topic| call.check(On::Topic(&topic.name)).err());
            lack.into_iter().for_each(|error| refuse(error, None, *id, false));
            lack.is_none()
        }),
        RequestedTopics::Names(names) => {
            names.retain(|name| {
                let lack = call.check(On::Topic(name)).err();
                lack.into_iter().for_each(|error| refuse(error, Some(name), Uuid::ZERO, false));
                lack.is_none()
            });
            let is_missing = |name: &str| image.topics.by_name(name).is_none();
            let creates = creates_topics(call, request) && names.iter().any(|name| is_missing(name));
            if creates && !call.may_to(Operation::Create, On::Cluster) {
                names.retain(|name| {
                    let lack =
                        is_missing(name).then(|| call.check_to(Operation::Create, On::Topic(name)).err()).flatten();
                    let is_internal = metadata::is_internal(name);
                    lack.into_iter().for_each(|error| refuse(error, Some(name), Uuid::ZERO, is_internal));
                    lack.is_none()
                });
            }
        }
    }
    (asked, refused)
}

fn creates_topics(call: &Call, request: &MetadataRequestView<'_>) -> bool {
    request.allow_auto_topic_creation && call.broker.settings.auto_create_topics
}

/// Starts to create the missing topics. Returns whether any of the named topics is being created.
fn create_missing(call: &Call, request: &MetadataRequestView<'_>, image: &Image, names: &BTreeSet<&str>) -> bool {
    if !creates_topics(call, request) {
        return false;
    }
    let is_missing = |name: &&str| image.topics.by_name(name).is_none() && metadata::check_topic_name(name).is_ok();
    let missing =
        call.broker.auto_creation.begin(names.iter().copied().filter(is_missing), call.broker.env.clock.now());
    if missing.is_empty() {
        return call.broker.auto_creation.is_creating(names);
    }
    auto_topic_creation::spawn(&call.broker, missing, Some(call.client_id().to_owned()), call.peer.requester());
    true
}

/// How long a response waits for automatically created topics. After that, it reports them as unknown.
const CREATION_WAIT: Duration = Duration::from_millis(300);

/// Waits briefly for the new topics and returns the latest image. Kafka reports them as unknown for a while. Here they
/// would appear by the second request, which confuses clients that wait for two equal responses.
async fn until_created(call: &Call, names: &BTreeSet<&str>) -> Arc<Image> {
    let clock = &call.broker.env.clock;
    tokio::select! {
        biased;
        () = call.broker.auto_creation.until_ended(names) => {}
        () = clock.sleep_until(clock.now() + CREATION_WAIT) => {}
    }
    call.broker.image()
}

/// Lists the unfenced brokers. A client that names its topics also gets a broker that has just died, which Kafka lists
/// until its session times out. If one response both drops a broker and moves its partitions, librdkafka may forget
/// their new leader when it closes that broker's thread, and asks again only a second later.
fn brokers(call: &Call, image: &Image, names_topics: bool) -> Vec<MetadataResponseBroker> {
    let broker = |broker: &metadata::Broker| {
        let endpoint = broker.endpoint(&call.peer.listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id.0,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
            ..Default::default()
        })
    };
    let has_just_died =
        |id| names_topics && call.broker.suspected_brokers.has_just_died(id, call.broker.env.clock.now());

    // After an empty list, librdkafka may never connect again. Tools that name no topic take each broker to be running.
    let are_all_fenced = image.brokers.unfenced().next().is_none();
    let is_fallback = |id| are_all_fenced && (names_topics || id == call.broker.node_id);
    image
        .brokers
        .iter()
        .filter(|broker| !broker.fenced || has_just_died(broker.id) || is_fallback(broker.id))
        .filter_map(|one| broker(one))
        .collect()
}

struct TopicDescriber<'c> {
    call: &'c Call,
    image: &'c Image,
    operations: bool,
}

impl TopicDescriber<'_> {
    fn by_name(&self, name: &str) -> MetadataResponseTopic {
        match self.image.topics.by_name(name) {
            Some(topic) => self.topic(topic),
            None => MetadataResponseTopic {
                error_code: missing(name).code(),
                name: Some(name.to_owned()),
                is_internal: metadata::is_internal(name),
                topic_authorized_operations: self.operations(name),
                ..Default::default()
            },
        }
    }

    fn by_id(&self, id: Uuid) -> MetadataResponseTopic {
        match self.image.topics.by_id(TopicId(id.0)) {
            Some(topic) => self.topic(topic),
            None => MetadataResponseTopic {
                error_code: ErrorCode::UnknownTopicId.code(),
                name: None,
                topic_id: id,
                ..Default::default()
            },
        }
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        MetadataResponseTopic {
            name: Some(topic.name.to_string()),
            topic_id: Uuid(topic.id.0),
            is_internal: topic.is_internal(),
            partitions: topic.partitions.iter().map(|(index, partition)| self.partition(index, partition)).collect(),
            topic_authorized_operations: self.operations(&topic.name),
            ..Default::default()
        }
    }

    fn partition(&self, index: i32, partition: &Partition) -> MetadataResponsePartition {
        let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<i32>>();
        let is_offline = |node: &&BrokerId| self.image.is_offline(partition, **node);
        let leader = partition.leader.filter(|leader| !is_offline(&leader));
        MetadataResponsePartition {
            error_code: self.partition_error(leader).code(),
            partition_index: index,
            leader_id: leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            offline_replicas: partition.replicas.iter().filter(is_offline).map(|node| node.0).collect(),
            ..Default::default()
        }
    }

    fn partition_error(&self, leader: Option<BrokerId>) -> ErrorCode {
        let Some(leader) = leader else { return ErrorCode::LeaderNotAvailable };
        match self.image.brokers.find(leader).and_then(|broker| broker.endpoint(&self.call.peer.listener)) {
            Some(_) => ErrorCode::None,
            None if self.call.version >= 6 => ErrorCode::ListenerNotFound,
            None => ErrorCode::LeaderNotAvailable,
        }
    }

    fn operations(&self, topic: &str) -> i32 {
        if self.operations { self.call.operations(On::Topic(topic)) } else { OPERATIONS_OMITTED }
    }
}

fn missing(name: &str) -> ErrorCode {
    match metadata::check_topic_name(name).is_ok() {
        true => ErrorCode::UnknownTopicOrPartition,
        false => ErrorCode::InvalidTopicException,
    }
}
