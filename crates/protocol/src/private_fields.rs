//! The table of all that Ottla adds to Kafka's protocol: tagged fields, which Kafka and older releases skip, and the
//! queries that travel in one of them. The users of a field encode its value. `docs/private-protocol.md` is generated
//! from this table.
//!
//! Tags and names never change, since nodes of different releases exchange them and the metadata log stores them.

pub struct PrivateField {
    pub name: &'static str,
    pub tag: u32,
    /// The module and the name of each structure that may carry the field. Only within one must tags differ.
    pub structures: &'static [(&'static str, &'static str)],
    pub description: &'static str,
}

/// Defines a constant for each tag, and [`FIELDS`].
macro_rules! private_fields {
    ($($(#[doc = $line:literal])+ $name:ident = $tag:literal in $($module:ident::$structure:ident),+;)*) => {
        $(
            $(#[doc = $line])+
            pub const $name: u32 = $tag;
            // This fails to compile if the table names a structure that the schemas do not have.
            $(const _: usize = size_of::<crate::$module::$structure>();)+
        )*

        pub const FIELDS: &[PrivateField] = &[$(PrivateField {
            name: stringify!($name),
            tag: $name,
            structures: &[$((stringify!($module), stringify!($structure))),+],
            description: concat!($($line),+),
        }),*];
    };
}

private_fields! {
    /// The request's sequence number, by which the controller rejects a delayed earlier request.
    ATTEMPT = 0x0774_6c61 in alter_partition_request::AlterPartitionRequest;
    /// The broker's logs of leaderless partitions, which an election compares.
    LOG_REPORTS = 0x0774_6c62 in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// The position of each log directory's journal, which reveals a restart on an older copy of the disk.
    JOURNAL_POSITIONS = 0x0774_6c63 in
        broker_heartbeat_request::BrokerHeartbeatRequest,
        register_broker_record::RegisterBrokerRecord,
        broker_registration_change_record::BrokerRegistrationChangeRecord;
    /// What the broker has found on its disks about its earlier process.
    LAST_RUN = 0x0774_6c64 in broker_registration_request::BrokerRegistrationRequest;
    /// It is empty, and marks a broker that may have lost records in a cluster without the ELR feature.
    HAS_LOST_RECORDS = 0x0774_6c65 in register_broker_record::RegisterBrokerRecord;
    /// The state and the commit latency of each of the broker's disks.
    DISK_REPORTS = 0x0774_6c66 in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// The failing disks of the cluster.
    FAILING_DISKS = 0x0774_6c67 in
        broker_heartbeat_response::BrokerHeartbeatResponse,
        describe_cluster_response::DescribeClusterResponse;
    /// The node's wall clock and cluster time. A request asks for them with an empty field.
    CLOCK_REPORT = 0x0774_6c69 in api_versions_request::ApiVersionsRequest, api_versions_response::ApiVersionsResponse;
    /// The ids of recently deleted topics, in the first such record of a snapshot.
    DELETED_TOPIC_IDS = 0x0774_6c6b in feature_level_record::FeatureLevelRecord;
    /// The last leader epoch whose leader may have lacked acknowledged records.
    LOSSY_EPOCH = 0x0774_6c6b in partition_record::PartitionRecord;
    /// Whether the high watermark waits for the follower.
    IS_AWAITED = 0x0774_6c6c in fetch_response::PartitionData;
    /// A message about the directory's stray logs, and about records that were saved before a truncation.
    LOG_DIR_NOTICE = 0x0774_6c6c in describe_log_dirs_response::DescribeLogDirsResult;
    /// The state of the metadata log of a node that does not lead the quorum.
    METADATA_LOG_STATE = 0x0774_6c6d in describe_quorum_response::PartitionData;
    /// The voters that the broker knows. A request asks for them with an empty field.
    VOTERS = 0x0774_6c70 in
        describe_cluster_request::DescribeClusterRequest,
        describe_cluster_response::DescribeClusterResponse;
    /// A request of an `ottla` command to the active controller, or its response, as JSON.
    ADMIN_MESSAGE = 0x0774_6c71 in
        alter_partition_reassignments_request::AlterPartitionReassignmentsRequest,
        alter_partition_reassignments_response::AlterPartitionReassignmentsResponse,
        list_partition_reassignments_request::ListPartitionReassignmentsRequest,
        list_partition_reassignments_response::ListPartitionReassignmentsResponse;
    /// A query or its result, as JSON.
    QUERY = 0x0774_6c72 in
        describe_cluster_request::DescribeClusterRequest,
        describe_cluster_response::DescribeClusterResponse;
    /// The space of the log directories, and the sizes and traffic of replicas. The response says whether the
    /// controller needs all replicas again.
    LOAD_REPORT = 0x0774_6c7a in
        broker_heartbeat_request::BrokerHeartbeatRequest,
        broker_heartbeat_response::BrokerHeartbeatResponse;
    /// It is empty, and says that a command has chosen the replicas, and not its user. Such a request pins no partition.
    IS_PLANNED = 0x0774_6c7f in alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
    /// The client for which an inter-broker connection acts from now on. The response confirms with an empty field.
    IMPERSONATION = 0x0774_6c90 in
        describe_cluster_request::DescribeClusterRequest,
        describe_cluster_response::DescribeClusterResponse;
    /// The leader's removal horizon, if the follower fetches below it.
    REMOVAL_HORIZON = 0x0774_6ca0 in fetch_response::PartitionData;
    /// The brokers that the sender has not reached.
    REACHABILITY = 0x0774_6cb8 in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// The recent write rates of the replicas in the load report.
    RECENT_WRITE_RATES = 0x0774_6cb9 in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// What the bucket lacks of each tiered replica in the load report.
    UNTIERED_BYTES = 0x0774_6cba in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// How many logs of removed replicas wait for the confirmation of their records.
    UNCONFIRMED_LOGS = 0x0774_6cbb in broker_heartbeat_request::BrokerHeartbeatRequest;
    /// It is empty, and marks a partition that `ottla quorum recover` has reset, until its next election.
    RESET_BY_RECOVERY = 0x0774_6cc0 in partition_record::PartitionRecord;
    /// The offsets that the broker's replicas cannot read. The response has those that no in-sync replica can read.
    DAMAGE_REPORT = 0x0774_6cd4 in
        broker_heartbeat_request::BrokerHeartbeatRequest,
        broker_heartbeat_response::BrokerHeartbeatResponse;
    /// The batch that a follower appends in place of records that its leader cannot read.
    PLACEHOLDER = 0x0774_6cd5 in fetch_response::PartitionData;
    /// The removal horizon of a leader that has faulty ranges, and those of them below the fetch offset.
    DAMAGED_REMOVAL_HORIZON = 0x0774_6cd6 in fetch_response::PartitionData;
    /// The log directories that the broker has brought back from older copies.
    OLDER_COPIES = 0x0774_6cd7 in register_broker_record::RegisterBrokerRecord;
    /// The CRC of the last batch in the follower's metadata log.
    LAST_METADATA_BATCH = 0x0774_6cd8 in fetch_request::FetchRequest;
    /// The first offset and the time of each of the quorum's last epochs, in the first such record of a snapshot.
    QUORUM_EPOCHS = 0x0774_6cd9 in feature_level_record::FeatureLevelRecord;
    /// The follower lacks memory for more producers. Its byte is 1 if aborted transactions are the cause.
    PRODUCER_SHORTAGE = 0x0774_6ce7 in fetch_request::FetchRequest;
    /// It is empty, and says that no consumer reads this partition from the follower. So a new high watermark alone does
    /// not end the Fetch.
    HAS_NO_CONSUMERS = 0x0774_6ce8 in fetch_request::FetchPartition;
}

/// The name and the purpose of each query in the field [`QUERY`]. `private-api` and `search` have their types. They do
/// not import this crate, so a test compares the names.
pub const QUERIES: &[(&str, &str)] = &[
    ("call_registry", "Makes one request of the schema registry's REST API."),
    ("check-access", "Asks the authorizer for a decision, and for the ACL that makes it."),
    ("CheckLink", "Tests whether a broker reaches the source of a link, and may read all that the link needs."),
    ("ClaimHead", "Makes a leader finish or fence all earlier writes of a tiered partition's head."),
    ("CommitLinkOffsets", "Adds offsets of held groups to a link's transaction."),
    ("CommitTablePositions", "Has no effect. The table writers of earlier releases send it."),
    ("CompareLink", "Compares the configs, group offsets and ACLs of a link with those of its source."),
    ("ConfirmRecords", "Asks a replica how far it has the records of a log that is about to be deleted."),
    ("DescribeControllerHealth", "Makes a broker ask the controllers for their health."),
    ("DescribeDiscards", "Lists what has left the logs of a leader and can still be restored."),
    ("DescribeGroupLag", "Measures the lag of a group in each partition."),
    ("DescribeHealth", "Returns the problems that a node knows of itself."),
    ("DescribeHistory", "Returns the history of a broker, or of a topic on it."),
    ("DescribeLinks", "Returns the state, the lag and the recovery point of cluster links."),
    ("DescribePromotedSide", "Asks a former source for the promotion offsets of the other cluster."),
    ("DescribeRegistryTopic", "Returns the highest ids and the ignored records of the schema registry's topic."),
    ("DescribeSetup", "Returns how a node is set up, for the production checklist."),
    ("DescribeTables", "Returns the state and the lag of the writers of Iceberg tables."),
    ("DescribeTakeover", "Returns what the metadata says about a takeover from Kafka."),
    ("DescribeTier", "Returns who owns the bucket, and how far each partition is uploaded."),
    ("DescribeTraffic", "Returns the current rates of a broker and its topics."),
    ("FindCatalogEndpoint", "Asks a broker where it serves the Iceberg catalog."),
    ("FindConsoleLogin", "Asks a broker whose login a cookie of its console stands for."),
    ("FindCoordinatedTransactions", "Asks which of some open transactions a broker's coordinators will end."),
    ("FlushTable", "Makes the writers of a table commit now."),
    (
        "HoldCleanupLimits",
        "Tells a broker the retention and compaction that the sender keeps after a rollback of the metadata.",
    ),
    ("IdentifyEndpoint", "Asks which node listens at an address."),
    ("list-denials", "Lists the requests that were denied recently."),
    ("ListCatalogTables", "Lists the tables of the embedded Iceberg catalog."),
    ("ListClients", "Lists the connected clients."),
    ("ListGroupLag", "Lists the lag of the groups that a broker coordinates."),
    (
        "ListHeldOffsetProducers",
        "Lists the producers whose open transactions have offsets of groups that a link holds.",
    ),
    ("ListLateTransactions", "Lists the open transactions that have been idle for a minute."),
    ("ListRebalances", "Lists the recent rebalances of a group, and their causes."),
    ("ListUnstablePartitions", "Lists the partitions on which a transaction is open."),
    ("LoadCatalogTable", "Returns the metadata of a table of the embedded Iceberg catalog."),
    ("LowerShareStates", "Makes share groups forget the records that a link has truncated."),
    ("PlanPromotion", "Makes a link's coordinator commit a recovery point, and list what prevents a promotion."),
    ("ProbeAddresses", "Makes a node connect to the caller's advertised address."),
    ("PurgeDiscards", "Makes a leader delete the objects of the records that have left its log."),
    ("ReadFollowerStarts", "Asks a leader where followers of tiered partitions begin."),
    ("ReadLagHistory", "Returns the history of the lag of the groups that a broker coordinates."),
    ("ReadLinkOffsets", "Asks a group coordinator for the stable offsets of a link's groups."),
    ("ReadLogBounds", "Asks a leader for log start offsets and high watermarks."),
    ("ReadMirrorBatches", "Returns the checksums of a mirror's batches, or of its source's. Brokers may ask too."),
    ("ReadMirrors", "Asks a broker for the ends of the mirrors that it leads."),
    ("ReadRecordTimes", "Asks a leader when the records at some offsets were written."),
    ("ReadRecoveryPoint", "Asks a link's coordinator for the offsets of the last recovery point."),
    ("ReadReplica", "Asks a replica in any role for the batches that repair a faulty range."),
    ("ReadTableEnds", "Tells a replica how far a table is, and asks a leader what there is to read."),
    ("RepairTopic", "Lists the faulty ranges of a topic, and gives up those that no replica has."),
    ("ReportAddresses", "Tells the active controller what the probes of a node's addresses have shown."),
    ("ResetTable", "Makes a stopped table continue."),
    ("ResolveTierConflict", "Makes a leader keep either its log or the bucket, where the two differ."),
    ("scan_records", "Searches a partition for records."),
    ("SkipMirrorGap", "Makes a mirror skip the last offsets of its source, which have no batch."),
    ("StepRecoveryPoint", "Makes a broker take one step of an atomic recovery point."),
    ("TakeRecoveryPoint", "Reads group offsets and log ends for another cluster while no transaction commits."),
    ("VerifyReplica", "Verifies a part of a replica on its disk, and returns the checksums of its batches."),
    ("VerifyTier", "Compares the head of a partition with its objects in the bucket."),
    ("WriteRegistry", "Forwards an authorized write to the leader of the schema registry's topic."),
];
