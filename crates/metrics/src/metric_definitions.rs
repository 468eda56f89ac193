//! The name, type, labels and help text of every metric. Names from other exporters match their dashboards exactly.
use http_server::prometheus_format::MetricKind::{Counter, Gauge, Histogram, Summary};

use crate::metric_family::{Family, confluent, exporter, lag_exporter, own, strimzi};

/// A group of related metric families, with its heading in the documentation.
pub struct Section {
    pub heading: &'static str,
    pub families: &'static [Family],
}

pub const SECTIONS: &[Section] = &[
    Section { heading: "Cluster and controller", families: CLUSTER },
    Section { heading: "Replicas", families: REPLICAS },
    Section { heading: "Healing, draining and balancing", families: MOVES },
    Section { heading: "Traffic by topic", families: TRAFFIC },
    Section { heading: "Requests and connections", families: REQUESTS },
    Section { heading: "Topics and partitions", families: PARTITIONS },
    Section { heading: "Consumer groups", families: GROUPS },
    Section { heading: "Share groups", families: SHARE_GROUPS },
    Section { heading: "Transactions", families: TRANSACTIONS },
    Section { heading: "Schema registry", families: SCHEMA_REGISTRY },
    Section { heading: "Tiered storage and backups", families: crate::tier_definitions::TIER },
    Section { heading: "Iceberg tables", families: crate::table_definitions::TABLES },
    Section { heading: "Cluster links", families: crate::link_definitions::LINKS },
    Section { heading: "Log engine", families: ENGINE },
    Section { heading: "Process", families: PROCESS },
];

/// Looks up a metric family by name. Panics on an unknown name, which a test that scrapes all metrics would catch.
pub fn find(name: &str) -> &'static Family {
    let mut all = SECTIONS.iter().flat_map(|section| section.families);
    all.find(|family| family.name == name).unwrap_or_else(|| panic!("{name} is in no table of metrics"))
}

#[rustfmt::skip]
const CLUSTER: &[Family] = &[
    own(Gauge, "ottla_build_info", &["version"], "Always 1; the label is the running version"),
    own(Gauge, "ottla_node_info", &["cluster_id", "node_id"], "Always 1; the labels identify this node"),
    own(Gauge, "ottla_cluster_fenced_brokers", &[], "Fenced brokers of the cluster, as this node sees them"),
    own(Gauge, "ottla_cluster_topics", &[], "Topics of the cluster, as this node sees them"),
    own(Gauge, "ottla_cluster_partitions", &[], "Partitions of the cluster, as this node sees them"),
    own(Gauge, "ottla_cluster_offline_partitions", &[], "Partitions without a leader, as this node sees them"),
    exporter("kafka_brokers", &[], "Brokers that are not fenced"),
    exporter("kafka_broker_info", &["id", "address"], "Always 1, for each broker that is not fenced"),
    exporter("kafka_exporter_build_info", &["branch", "goversion", "revision", "version"],
        "Always 1; dashboards discover clusters by this metric"),
    strimzi(Gauge, "kafka_server_kafkaserver_brokerstate", &[], "3 while the broker runs, 6 while it stops"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_activecontrollercount", &[], "1 on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_activebrokercount", &[],
        "Brokers that are not fenced; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_fencedbrokercount", &[],
        "Brokers that are fenced; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_globaltopiccount", &[],
        "Topics of the cluster; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_globalpartitioncount", &[],
        "Partitions of the cluster; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_offlinepartitionscount", &[],
        "Partitions that have no leader; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_preferredreplicaimbalancecount", &[],
        "Partitions that their preferred replica does not lead; only on the active controller"),
    strimzi(Gauge, "kafka_controller_kafkacontroller_lastappliedrecordoffset", &[],
        "The offset of the last applied metadata record"),
    strimzi(Counter, "kafka_controller_controllerstats_uncleanleaderelections_total", &[],
        "Elections by this controller of a leader that may have lacked acknowledged records")
        .or("kafka_controller_controllerstats_uncleanleaderelectionspersec")
        .in_reporter("kafka_controller_controllerstats_uncleanleaderelectionspersec_total"),
    strimzi(Gauge, "kafka_server_raftmetrics_current_state", &["current_state"],
        "Always 1; the label is this node's role in the KRaft quorum")
        .or("kafka_server_raft_metrics_current_state")
        .in_reporter("kafka_server_raft_metrics_current_state_info"),
    strimzi(Gauge, "kafka_server_raftmetrics_current_leader", &[], "The id of the quorum leader")
        .or("kafka_server_raft_metrics_current_leader")
        .in_reporter("kafka_server_raft_metrics_current_leader"),
    strimzi(Gauge, "kafka_server_raftmetrics_current_vote", &[], "The node that this one has voted for")
        .or("kafka_server_raft_metrics_current_vote")
        .in_reporter("kafka_server_raft_metrics_current_vote"),
    strimzi(Gauge, "kafka_server_raftmetrics_current_epoch", &[], "The current epoch of the quorum")
        .or("kafka_server_raft_metrics_current_epoch")
        .in_reporter("kafka_server_raft_metrics_current_epoch"),
    strimzi(Gauge, "kafka_server_raftmetrics_high_watermark", &[], "The high watermark of the metadata log")
        .or("kafka_server_raft_metrics_high_watermark")
        .in_reporter("kafka_server_raft_metrics_high_watermark"),
    strimzi(Gauge, "kafka_server_raftmetrics_log_end_offset", &[], "The end offset of the metadata log")
        .or("kafka_server_raft_metrics_log_end_offset")
        .in_reporter("kafka_server_raft_metrics_log_end_offset"),
    strimzi(Gauge, "kafka_server_raftmetrics_commit_latency_avg", &[],
        "Average metadata commit latency in the last minutes, in milliseconds")
        .or("kafka_server_raft_metrics_commit_latency_avg")
        .in_reporter("kafka_server_raft_metrics_commit_latency_avg"),
    strimzi(Gauge, "kafka_server_raftmetrics_append_records_rate", &[],
        "Records per second appended to the metadata log in the last minutes")
        .or("kafka_server_raft_metrics_append_records_rate")
        .in_reporter("kafka_server_raft_metrics_append_records_rate"),
    strimzi(Gauge, "kafka_server_raftmetrics_fetch_records_rate", &[],
        "Records per second fetched from the quorum leader; 0 on the leader itself")
        .or("kafka_server_raft_metrics_fetch_records_rate")
        .in_reporter("kafka_server_raft_metrics_fetch_records_rate"),
    strimzi(Counter, "kafka_server_raftchannelmetrics_request_total", &[],
        "Requests that this node has sent to other members of the quorum; a leader sends few")
        .or("kafka_server_raft_channel_metrics_request_total")
        .in_reporter("kafka_server_raft_channel_metrics_request"),
    strimzi(Counter, "kafka_server_raftchannelmetrics_response_total", &[],
        "Responses to those requests")
        .or("kafka_server_raft_channel_metrics_response_total")
        .in_reporter("kafka_server_raft_channel_metrics_response"),
    strimzi(Counter, "kafka_server_raftchannelmetrics_outgoing_byte_total", &[],
        "Bytes of those requests")
        .or("kafka_server_raft_channel_metrics_outgoing_byte_total")
        .in_reporter("kafka_server_raft_channel_metrics_outgoing_byte"),
    strimzi(Counter, "kafka_server_raftchannelmetrics_incoming_byte_total", &[],
        "Bytes of those responses")
        .or("kafka_server_raft_channel_metrics_incoming_byte_total")
        .in_reporter("kafka_server_raft_channel_metrics_incoming_byte"),
    own(Histogram, "ottla_metadata_commit_seconds", &[], "Commit latency of the metadata log").in_unit("seconds"),
    strimzi(Gauge, "kafka_server_brokermetadatametrics_last_applied_record_offset", &[],
        "The offset of the last metadata record that the broker has applied")
        .or("kafka_server_broker_metadata_metrics_last_applied_record_offset"),
];

#[rustfmt::skip]
const REPLICAS: &[Family] = &[
    strimzi(Gauge, "kafka_server_replicamanager_leadercount", &[], "Partitions that this broker leads"),
    strimzi(Gauge, "kafka_server_replicamanager_partitioncount", &[], "Replicas on this broker"),
    strimzi(Gauge, "kafka_server_replicamanager_underreplicatedpartitions", &[],
        "Partitions led here whose ISR is smaller than their replication factor; a reassignment alone does not count"),
    strimzi(Gauge, "kafka_server_replicamanager_underminisrpartitioncount", &[],
        "Partitions led here whose ISR is smaller than min.insync.replicas"),
    strimzi(Gauge, "kafka_server_replicamanager_atminisrpartitioncount", &[],
        "Partitions led here whose ISR size equals min.insync.replicas"),
    strimzi(Gauge, "kafka_server_replicamanager_offlinereplicacount", &[],
        "Partitions in a log directory that is offline"),
    strimzi(Counter, "kafka_server_replicamanager_isrshrinks_total", &[], "ISR shrinks of partitions led here")
        .or("kafka_server_replicamanager_isrshrinkspersec"),
    strimzi(Counter, "kafka_server_replicamanager_isrexpands_total", &[], "ISR expansions of partitions led here")
        .or("kafka_server_replicamanager_isrexpandspersec"),
    strimzi(Gauge, "kafka_server_replicafetchermanager_maxlag", &["clientId"],
        "The greatest lag of this broker's followers, in records behind the leader's high watermark"),
    strimzi(Gauge, "kafka_server_fetcherlagmetrics_consumerlag", &["topic", "partition"],
        "Records by which a follower on this broker lags behind its leader's high watermark"),
    strimzi(Gauge, "kafka_server_leaderreplication_byte_rate", &[],
        "Bytes per second sent for the replicas in leader.replication.throttled.replicas"),
    strimzi(Gauge, "kafka_server_followerreplication_byte_rate", &[],
        "Bytes per second fetched for the replicas in follower.replication.throttled.replicas"),
    own(Gauge, "ottla_catch_up_replicas", &[], "Replicas on this broker that are far behind or throttled"),
    own(Counter, "ottla_catch_up_bytes_total", &["role"],
        "Bytes for replicas that are behind, sent as a leader or fetched as a follower").in_unit("bytes"),
    own(Gauge, "ottla_catch_up_state", &["state"],
        "1 for the state of catch-up: idle, measuring, steering, floor or unlimited"),
    own(Gauge, "ottla_catch_up_limit_bytes_per_second", &[], "The steered rate of catch-up; 0 if there is no limit"),
    own(Gauge, "ottla_catch_up_producer_delay_seconds", &["when"],
        "The 95th percentile of the producers' wait that steers catch-up: now, and at the baseline").in_unit("seconds"),
];

#[rustfmt::skip]
const MOVES: &[Family] = &[
    strimzi(Gauge, "kafka_server_replicamanager_reassigningpartitions", &[],
        "Partitions led here that are being reassigned"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_reassignmentbytesin_total", &[],
        "Bytes of batches fetched for replicas that a reassignment adds here")
        .or("kafka_server_brokertopicmetrics_reassignmentbytesinpersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_reassignmentbytesout_total", &[],
        "Bytes of batches sent to replicas that a reassignment adds")
        .or("kafka_server_brokertopicmetrics_reassignmentbytesoutpersec"),
    own(Gauge, "ottla_moves_remaining", &["reason"],
        "Moves that are under way or still to be started; 0 on all nodes but the active controller"),
    own(Gauge, "ottla_moves_remaining_bytes", &["reason"], "Bytes that the remaining moves have yet to copy")
        .in_unit("bytes"),
    own(Gauge, "ottla_moves_blocked_partitions", &["reason", "cause"],
        "Partitions that should move and do not; `ottla cluster health` explains the cause"),
    own(Counter, "ottla_moves_finished_total", &["reason"],
        "Moves that have finished while this node was the active controller"),
    own(Counter, "ottla_moves_cancelled_total", &["reason"],
        "Moves that were cancelled while this node was the active controller"),
    own(Gauge, "ottla_broker_draining", &["id"], "1 for each broker that is being drained or removed"),
    own(Gauge, "ottla_broker_in_maintenance", &["id"], "1 for the broker that has the maintenance lease"),
];

#[rustfmt::skip]
const TRAFFIC: &[Family] = &[
    strimzi(Counter, "kafka_server_brokertopicmetrics_messagesin_total", &["topic"],
        "Records appended; without a topic: of all topics")
        .or("kafka_server_brokertopicmetrics_messagesinpersec")
        .in_reporter("kafka_server_brokertopicmetrics_messagesinpersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_bytesin_total", &["topic"], "Bytes of batches appended")
        .or("kafka_server_brokertopicmetrics_bytesinpersec")
        .in_reporter("kafka_server_brokertopicmetrics_bytesinpersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_bytesout_total", &["topic"],
        "Bytes of batches that consumers fetched")
        .or("kafka_server_brokertopicmetrics_bytesoutpersec")
        .in_reporter("kafka_server_brokertopicmetrics_bytesoutpersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_replicationbytesin_total", &["topic"],
        "Bytes of batches fetched from leaders")
        .or("kafka_server_brokertopicmetrics_replicationbytesinpersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_replicationbytesout_total", &["topic"],
        "Bytes of batches that followers fetched")
        .or("kafka_server_brokertopicmetrics_replicationbytesoutpersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_totalproducerequests_total", &["topic"],
        "Produce requests, counted for each partition")
        .or("kafka_server_brokertopicmetrics_totalproducerequestspersec")
        .in_reporter("kafka_server_brokertopicmetrics_totalproducerequestspersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_totalfetchrequests_total", &["topic"],
        "Fetch requests, counted for each partition")
        .or("kafka_server_brokertopicmetrics_totalfetchrequestspersec")
        .in_reporter("kafka_server_brokertopicmetrics_totalfetchrequestspersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_failedproducerequests_total", &["topic"],
        "Produce requests that failed with an unexpected error")
        .or("kafka_server_brokertopicmetrics_failedproducerequestspersec")
        .in_reporter("kafka_server_brokertopicmetrics_failedproducerequestspersec_total"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_failedfetchrequests_total", &["topic"],
        "Fetch requests that failed with an unexpected error")
        .or("kafka_server_brokertopicmetrics_failedfetchrequestspersec")
        .in_reporter("kafka_server_brokertopicmetrics_failedfetchrequestspersec_total"),
];

#[rustfmt::skip]
const REQUESTS: &[Family] = &[
    strimzi(Counter, "kafka_network_requestmetrics_requests_total", &["request"], "Requests completed")
        .or("kafka_network_requestmetrics_requestspersec"),
    strimzi(Counter, "kafka_network_requestmetrics_errors_total", &["request", "error"],
        "Error codes in responses, counted for each partition and each topic; NONE counts, too")
        .or("kafka_network_requestmetrics_errorspersec"),
    strimzi(Summary, "kafka_network_requestmetrics_totaltimems", &["request"],
        "Milliseconds from receiving a request to sending its response; quantiles of the last five minutes"),
    strimzi(Summary, "kafka_network_requestmetrics_requestqueuetimems", &["request"],
        "Milliseconds that a request waited for earlier ones of its connection"),
    strimzi(Summary, "kafka_network_requestmetrics_localtimems", &["request"],
        "Milliseconds of processing until a request completed or first had to wait"),
    strimzi(Summary, "kafka_network_requestmetrics_remotetimems", &["request"],
        "Milliseconds that a request waited: for the disk, for records to come, for members of a group"),
    strimzi(Summary, "kafka_network_requestmetrics_responsequeuetimems", &["request"],
        "Milliseconds that a response was queued: always 0, as each connection sends its own"),
    strimzi(Summary, "kafka_network_requestmetrics_responsesendtimems", &["request"],
        "Milliseconds to write a response to the socket"),
    own(Histogram, "ottla_request_seconds", &["request"], "Time from receiving a request to sending its response")
        .in_unit("seconds"),
    own(Histogram, "ottla_request_phase_seconds", &["request", "phase"],
        "The parts of ottla_request_seconds: request_queue, local, remote, response_send")
        .in_unit("seconds"),
    strimzi(Gauge, "kafka_network_requestchannel_requestqueuesize", &[],
        "Requests that are received and wait to be processed"),
    strimzi(Gauge, "kafka_network_socketserver_networkprocessoravgidle_percent", &[],
        "The idle ratio (0 to 1) of the request threads in the last minutes")
        .or("kafka_network_socketserver_networkprocessoravgidlepercent")
        .in_reporter("kafka_network_socketserver_networkprocessoravgidlepercent"),
    strimzi(Gauge, "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", &[],
        "The idle ratio (0 to 1) of the request threads in the last minutes")
        .or("kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate"),
    strimzi(Counter, "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_total", &[],
        "Nanoseconds for which an average request thread has been idle"),
    strimzi(Gauge, "kafka_server_socket_server_metrics_connection_count", &["listener", "networkProcessor"],
        "Open connections of clients"),
    confluent(Gauge, "kafka_server_socketservermetrics_connection_count", &["listener", "networkProcessor"],
        "Open connections of clients"),
    strimzi(Counter, "kafka_server_socket_server_metrics_successful_authentication_total",
        &["listener", "networkProcessor"],
        "Successful authentications"),
    strimzi(Counter, "kafka_server_socket_server_metrics_failed_authentication_total",
        &["listener", "networkProcessor"],
        "Connections that did not authenticate successfully"),
    own(Gauge, "ottla_connections", &["listener"], "Open connections of clients"),
    own(Counter, "ottla_connections_opened_total", &["listener"], "Connections that were accepted"),
    own(Counter, "ottla_connections_refused_total", &["listener"],
        "Connections closed at once, above max.connections.per.ip"),
    own(Counter, "ottla_connections_excess_total", &["listener"],
        "Connections closed because there were more than max.connections: those idle for longest"),
    own(Gauge, "ottla_connections_out_of_descriptors", &[],
        "1 if connections have taken their whole share of the file descriptors within the last minute"),
    own(Counter, "ottla_authorizations_total", &["outcome"], "Authorization decisions"),
    own(Counter, "ottla_throttles_total", &["quota"],
        "How often a client was throttled: connection (of an address), connection_creation, controller_mutation, fetch, produce, request"),
    own(Counter, "ottla_throttle_seconds_total", &["quota"], "Total throttle time of clients").in_unit("seconds"),
    own(Gauge, "ottla_answer_memory_bytes", &[], "Records in responses that are held in memory, not sent from files")
        .in_unit("bytes"),
    own(Gauge, "ottla_history_memory_bytes", &[], "History of rates, lag, rebalances and clients for the console")
        .in_unit("bytes"),
    own(Gauge, "ottla_client_state_bytes", &["kind"],
        "Memory of groups, of transactional_ids, and of the producers in the fullest log directory").in_unit("bytes"),
    own(Gauge, "ottla_client_state_limit_bytes", &["kind"],
        "The use of that memory from which newcomers are refused").in_unit("bytes"),
    own(Gauge, "ottla_request_memory_bytes", &[], "Requests in memory that are larger than 16 KiB").in_unit("bytes"),
    strimzi(Gauge, "kafka_server_fetchsessioncache_numincrementalfetchsessions", &[],
        "Incremental fetch sessions (KIP-227)"),
];

#[rustfmt::skip]
const PARTITIONS: &[Family] = &[
    exporter("kafka_topic_partitions", &["topic"], "Partitions of the topic"),
    exporter("kafka_topic_partition_current_offset", &["topic", "partition"], "The high watermark"),
    exporter("kafka_topic_partition_oldest_offset", &["topic", "partition"], "The log start offset"),
    exporter("kafka_topic_partition_leader", &["topic", "partition"], "The node that leads the partition, or -1"),
    exporter("kafka_topic_partition_leader_is_preferred", &["topic", "partition"],
        "1 if the leader is the partition's first replica"),
    exporter("kafka_topic_partition_replicas", &["topic", "partition"], "Replicas"),
    exporter("kafka_topic_partition_in_sync_replica", &["topic", "partition"], "Replicas in the ISR"),
    exporter("kafka_topic_partition_under_replicated_partition", &["topic", "partition"],
        "1 if a replica is out of sync, also one that a reassignment adds"),
    strimzi(Gauge, "kafka_log_log_size", &["topic", "partition"], "Bytes of this broker's replica"),
    strimzi(Gauge, "kafka_log_log_numlogsegments", &["topic", "partition"], "Segments of this broker's replica"),
    strimzi(Gauge, "kafka_log_log_logstartoffset", &["topic", "partition"], "The first offset of this broker's replica"),
    strimzi(Gauge, "kafka_log_log_logendoffset", &["topic", "partition"], "The end offset of this broker's replica"),
    strimzi(Gauge, "kafka_cluster_partition_replicascount", &["topic", "partition"], "Replicas"),
    strimzi(Gauge, "kafka_cluster_partition_insyncreplicascount", &["topic", "partition"], "Replicas in the ISR"),
    strimzi(Gauge, "kafka_cluster_partition_underreplicated", &["topic", "partition"], "1 if a replica is out of sync"),
    strimzi(Gauge, "kafka_cluster_partition_underminisr", &["topic", "partition"],
        "1 if the ISR is smaller than min.insync.replicas"),
    strimzi(Gauge, "kafka_cluster_partition_atminisr", &["topic", "partition"],
        "1 if the ISR size equals min.insync.replicas"),
    own(Gauge, "ottla_metrics_hidden", &["level"],
        "Topics, partitions, groups and their partitions that are not exported individually; see ottla.metrics.detail"),
];

#[rustfmt::skip]
const SHARE_GROUPS: &[Family] = &[
    strimzi(Gauge, "kafka_server_sharesessioncache_sharesessionscount", &[], "Share sessions (KIP-932)"),
    strimzi(Gauge, "kafka_server_sharesessioncache_sharepartitionscount", &[], "Partitions of all share sessions"),
    strimzi(Counter, "kafka_server_sharegroupmetrics_recordacknowledgements_total", &["ackType"],
        "Records that members of share groups have acknowledged: Accept, Reject, Release, Renew"),
    strimzi(Gauge, "kafka_server_sharepartitionmetrics_inflightmessagecount", &["group", "topic", "partition"],
        "In-flight records: from the share-partition start offset to the last acquired record"),
    strimzi(Gauge, "kafka_server_sharepartitionmetrics_inflightbatchcount", &["group", "topic", "partition"],
        "In-flight batches"),
    strimzi(Counter, "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total",
        &["group", "topic", "partition"],
        "Records whose acquisition lock has expired"),
];

#[rustfmt::skip]
const TRANSACTIONS: &[Family] = &[
    own(Gauge, "ottla_transactional_ids", &["state"],
        "Transactional ids coordinated here, by the state of their transaction"),
    own(Gauge, "ottla_transaction_longest_seconds", &[],
        "The age of the oldest incomplete transaction coordinated here"),
    strimzi(Gauge, "kafka_server_replicamanager_produceridcount", &[],
        "Producer ids that the replicas on this broker have state for"),
    strimzi(Gauge, "kafka_server_replicamanager_partitionswithlatetransactionscount", &[],
        "Partitions here with a transaction that hangs: `ottla transaction list --hanging` names it"),
];

#[rustfmt::skip]
const SCHEMA_REGISTRY: &[Family] = &[
    own(Gauge, "ottla_registry_schemas", &[],
        "Schemas that this broker has loaded, with soft-deleted ones; 0 before its first request"),
    own(Gauge, "ottla_registry_subjects", &[],
        "Subjects that this broker has loaded, with soft-deleted ones"),
    own(Counter, "ottla_registry_requests_total", &[],
        "Requests to the schema registry, over HTTP or from commands"),
    own(Counter, "ottla_registry_failed_writes_total", &[],
        "Writes to the schema registry that got a status of 500 or no response"),
];

#[rustfmt::skip]
const GROUPS: &[Family] = &[
    own(Gauge, "ottla_groups", &["type", "state"], "Groups coordinated here: classic, consumer, share and streams"),
    own(Gauge, "ottla_groups_unmeasured", &[],
        "1 while this broker may lack groups, because it loads them or has lost its session with the controller"),
    own(Gauge, "ottla_group_lag_unknown_partitions", &["group"],
        "Partitions that are missing from the group's lag, because a leader or a share coordinator has not responded"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroups", &[], "Classic groups coordinated here"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", &[],
        "Classic groups whose members are joining"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", &[],
        "Classic groups that wait for their assignment"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroupsstable", &[], "Stable classic groups"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroupsempty", &[], "Classic groups without members"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numgroupsdead", &[],
        "Always 0, as a deleted group is gone at once"),
    strimzi(Gauge, "kafka_coordinator_group_groupmetadatamanager_numoffsets", &[], "Offsets committed"),
    exporter("kafka_consumergroup_members", &["consumergroup"], "Members of the group"),
    exporter("kafka_consumergroup_current_offset", &["consumergroup", "topic", "partition"],
        "The offset that the group has committed"),
    exporter("kafka_consumergroup_lag", &["consumergroup", "topic", "partition"],
        "Records between the committed offset and the high watermark"),
    exporter("kafka_consumergroup_current_offset_sum", &["consumergroup", "topic"], "Committed offsets, added up"),
    exporter("kafka_consumergroup_lag_sum", &["consumergroup", "topic"], "Lags, added up"),
    lag_exporter("kafka_partition_latest_offset", &["cluster_name", "topic", "partition"], "The high watermark"),
    lag_exporter("kafka_partition_earliest_offset", &["cluster_name", "topic", "partition"], "The log start offset"),
    lag_exporter("kafka_consumergroup_group_offset", &["cluster_name", "group", "topic", "partition"],
        "The offset that the group has committed"),
    lag_exporter("kafka_consumergroup_group_lag", &["cluster_name", "group", "topic", "partition"],
        "Records between the committed offset and the high watermark"),
    lag_exporter("kafka_consumergroup_group_lag_seconds", &["cluster_name", "group", "topic", "partition"],
        "The age of the first record that the group has not committed; 0 if there is none"),
    lag_exporter("kafka_consumergroup_group_max_lag", &["cluster_name", "group"],
        "The greatest lag of the group's partitions"),
    lag_exporter("kafka_consumergroup_group_max_lag_seconds", &["cluster_name", "group"],
        "The greatest lag of the group's partitions in seconds"),
    lag_exporter("kafka_consumergroup_group_sum_lag", &["cluster_name", "group"],
        "The lags of the group's partitions, added up"),
    lag_exporter("kafka_consumergroup_group_topic_sum_lag", &["cluster_name", "group", "topic"],
        "Lags of a topic's partitions, added up"),
];

#[rustfmt::skip]
const ENGINE: &[Family] = &[
    strimzi(Gauge, "kafka_log_logmanager_offlinelogdirectorycount", &[], "Log directories that are offline"),
    strimzi(Gauge, "kafka_log_logmanager_logdirectoryoffline", &["logDirectory"], "1 if the log directory is offline"),
    strimzi(Gauge, "kafka_log_logcleanermanager_uncleanable_partitions_count", &["logDirectory"],
        "Replicas of compacted topics that are damaged, or whose compaction keeps failing"),
    strimzi(Summary, "kafka_log_logflushstats_logflushrateandtimems", &[],
        "Milliseconds of the fsync of a commit batch; quantiles of the last five minutes"),
    own(Histogram, "ottla_commit_seconds", &["directory"],
        "Time from the start of a commit batch until it is on stable storage")
        .in_unit("seconds"),
    own(Histogram, "ottla_commit_phase_seconds", &["directory", "phase"],
        "The parts of ottla_commit_seconds: write (to the journal), sync")
        .in_unit("seconds"),
    own(Counter, "ottla_log_appended_batches_total", &["directory"], "Batches appended to logs"),
    own(Counter, "ottla_log_appended_bytes_total", &["directory"], "Bytes appended to logs").in_unit("bytes"),
    own(Counter, "ottla_log_groups_total", &["directory"], "Commit batches (group commits), each with one fsync"),
    own(Counter, "ottla_log_lane_bytes_total", &["directory"], "Bytes written to the journal").in_unit("bytes"),
    own(Counter, "ottla_log_pieces_total", &["directory"], "Writes from the in-memory log tails to segments"),
    own(Counter, "ottla_log_piece_bytes_total", &["directory"],
        "Bytes written from the in-memory log tails to segments")
        .in_unit("bytes"),
    own(Counter, "ottla_log_direct_pieces_total", &["directory"], "Segment writes that bypassed the journal"),
    own(Counter, "ottla_log_segment_syncs_total", &["directory"], "Syncs of segments"),
    own(Counter, "ottla_log_checkpoints_total", &["directory"], "Checkpoints"),
    own(Counter, "ottla_log_recycled_files_total", &["directory"], "Journal files that were reused"),
    own(Counter, "ottla_log_compactions_total", &["directory"], "Compactions of a log"),
    own(Counter, "ottla_log_compaction_read_bytes_total", &["directory"], "Bytes that compactions have read")
        .in_unit("bytes"),
    own(Counter, "ottla_log_compaction_kept_bytes_total", &["directory"], "Bytes that compactions have retained")
        .in_unit("bytes"),
    own(Counter, "ottla_log_scrubbed_bytes_total", &["directory"], "Bytes that the scrubber has verified")
        .in_unit("bytes"),
    own(Counter, "ottla_log_scrub_passes_total", &["directory"], "Passes of the scrubber over all records"),
    own(Gauge, "ottla_log_tails_bytes", &["directory"], "Records not yet in a segment").in_unit("bytes"),
    own(Gauge, "ottla_log_tails_max_bytes", &["directory"],
        "The limit on records not yet in a segment; beyond that producers wait")
        .in_unit("bytes"),
    own(Gauge, "ottla_log_faulty_ranges", &["directory"], "Ranges of records that are damaged"),
    own(Gauge, "ottla_log_lost_ranges", &[], "Damaged ranges that no replica and no bucket has"),
    own(Gauge, "ottla_metadata_log_damaged", &[], "1 while metadata that this node's next start needs is damaged"),
    own(Gauge, "ottla_log_set_aside_directories", &["directory"],
        "Directories in set-aside with records that may have been acknowledged, until the operator removes them"),
    own(Gauge, "ottla_log_strays", &["directory"],
        "Logs that the metadata does not assign to this broker: kept, but not served"),
    own(Gauge, "ottla_log_unreadable_replicas", &["directory"], "Replicas whose reads keep failing with an I/O error"),
    own(Gauge, "ottla_log_scrub_behind", &["directory"], "1 if a pass of the scrubber takes longer than its interval"),
    own(Gauge, "ottla_log_directory_full", &["directory"],
        "1 while the directory refuses Produce requests for lack of bytes, inodes, quota or file descriptors"),
    own(Gauge, "ottla_disk_failing", &["directory", "problem"],
        "1 while the directory is slow, stuck, full, out-of-inodes, over-quota, out-of-descriptors or offline"),
    own(Gauge, "ottla_disk_demoted", &["directory"],
        "1 while replicas on the disk are kept from leading and out of ISRs"),
    own(Gauge, "ottla_log_directory_free_bytes", &["directory"], "Free bytes in the directory's file system")
        .in_unit("bytes"),
    own(Gauge, "ottla_log_directory_size_bytes", &["directory"], "Size of the directory's file system")
        .in_unit("bytes"),
];

#[rustfmt::skip]
const PROCESS: &[Family] = &[
    own(Gauge, "ottla_certificate_expiry_timestamp_seconds", &["listener", "store", "subject"],
        "When a certificate in a listener's `keystore` or `truststore` expires, since 1970")
        .in_unit("seconds"),
    own(Gauge, "ottla_clock_skew_seconds", &[],
        "How far the machine's clock is ahead of the cluster time (negative: behind); 0 within 2 s")
        .in_unit("seconds"),
    own(Gauge, "ottla_clock_in_doubt", &[], "1 while the cluster time is disputed or unknown, which delays expiry"),
    own(Counter, "process_cpu_seconds_total", &[], "CPU time of the process").in_unit("seconds"),
    own(Gauge, "process_resident_memory_bytes", &[], "Resident memory").in_unit("bytes"),
    own(Gauge, "process_virtual_memory_bytes", &[], "Virtual memory").in_unit("bytes"),
    own(Gauge, "process_open_fds", &[], "Open files and sockets"),
    own(Gauge, "process_max_fds", &[], "Most files and sockets that may be open"),
    own(Gauge, "process_threads", &[], "Threads"),
    own(Gauge, "process_start_time_seconds", &[], "When the broker started, since 1970").in_unit("seconds"),
    strimzi(Counter, "kafka_server_kafkaserver_linux_disk_read_bytes", &[], "Bytes read from disks by the process"),
    strimzi(Counter, "kafka_server_kafkaserver_linux_disk_write_bytes", &[], "Bytes written to disks by the process"),
];
