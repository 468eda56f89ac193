//! The metrics of tiered storage and backups. Only a node with `ottla.tier.url` has them.
use http_server::prometheus_format::MetricKind::{Counter, Gauge, Summary};

use crate::metric_family::{Family, own, strimzi};

#[rustfmt::skip]
pub const TIER: &[Family] = &[
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotecopybytes_total", &["topic"],
        "Bytes of batches uploaded; without a topic: of all topics")
        .or("kafka_server_brokertopicmetrics_remotecopybytespersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotecopyrequests_total", &["topic"],
        "Uploads, each of which may write several objects")
        .or("kafka_server_brokertopicmetrics_remotecopyrequestspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotecopyerrors_total", &["topic"], "Uploads that failed")
        .or("kafka_server_brokertopicmetrics_remotecopyerrorspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotedeleterequests_total", &["topic"],
        "Deletions of remote records")
        .or("kafka_server_brokertopicmetrics_remotedeleterequestspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotedeleteerrors_total", &["topic"], "Deletions that failed")
        .or("kafka_server_brokertopicmetrics_remotedeleteerrorspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotefetchbytes_total", &["topic"], "Bytes of remote records read")
        .or("kafka_server_brokertopicmetrics_remotefetchbytespersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotefetchrequests_total", &["topic"], "Reads of remote records")
        .or("kafka_server_brokertopicmetrics_remotefetchrequestspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_remotefetcherrors_total", &["topic"], "Remote reads that failed")
        .or("kafka_server_brokertopicmetrics_remotefetcherrorspersec"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotelogsizebytes", &["topic"],
        "Bytes in the bucket, of the partitions that this broker leads"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotecopylagbytes", &["topic"],
        "Bytes of the closed segments that are not uploaded"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotecopylagsegments", &["topic"],
        "Closed segments that are not uploaded"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotedeletelagsegments", &["topic"],
        "Groups of expired objects that wait for their deletion"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotedeletelagbytes", &["topic"],
        "Bytes of batches in those objects"),
    strimzi(Gauge, "kafka_server_brokertopicmetrics_remotelogmetadatacount", &["topic"],
        "Objects with records in the bucket"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total", &["topic"],
        "How often a follower has asked for the state with which it skips remote records")
        .or("kafka_server_brokertopicmetrics_buildremotelogauxstaterequestspersec"),
    strimzi(Counter, "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total", &["topic"],
        "How often a follower has failed to get or to install that state")
        .or("kafka_server_brokertopicmetrics_buildremotelogauxstateerrorspersec"),
    strimzi(Gauge, "kafka_log_remote_remotelogmanager_retentionsizeinpercent", &["topic", "partition"],
        "A leader's size in both tiers, in percent of `retention.bytes`; 0 without that limit"),
    strimzi(Gauge, "kafka_log_remote_remotelogmanager_localretentionsizeinpercent", &["topic", "partition"],
        "A leader's size on its disk, in percent of `local.retention.bytes`; 0 without that limit"),
    strimzi(Gauge, "kafka_log_remote_remotelogmanager_remotelogmanagertasksavgidlepercent", &[],
        "The idle ratio (0 to 1) of the uploads, of which 8 can run for each log directory"),
    strimzi(Summary, "kafka_log_remote_remotelogmanager_remotelogreaderfetchrateandtimems", &[],
        "Milliseconds to download about 1 MiB of remote records; quantiles of the last five minutes"),
    strimzi(Gauge, "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize", &[],
        "Downloads that wait for memory or for `remote.log.manager.fetch.max.bytes.per.second`"),
    own(Gauge, "ottla_tier_ownership", &["state"],
        "1 for what this broker knows of its cluster and the bucket: owner, not-owner or unknown"),
    own(Gauge, "ottla_tier_backup_age_seconds", &[],
        "On the active controller the age of the last metadata backup, or of its term if it knows none; elsewhere 0")
        .in_unit("seconds"),
    own(Gauge, "ottla_tier_partitions", &["state"],
        "Leaders that are tiered or backed up, and followers with a problem, by their state in `ottla tier status`"),
    own(Gauge, "ottla_tier_missing_ranges", &[], "Ranges of offsets whose objects are missing in the bucket"),
    own(Gauge, "ottla_tier_lag_bytes", &[], "Bytes that the leaders on this broker have and the bucket lacks")
        .in_unit("bytes"),
    own(Gauge, "ottla_tier_lag_seconds", &[], "The longest that a record on this broker has waited for its upload")
        .in_unit("seconds"),
    own(Gauge, "ottla_tier_lag_limit_seconds", &[], "The value of `ottla.tier.lag.max.ms`").in_unit("seconds"),
    own(Gauge, "ottla_tier_partition_remote_bytes", &["topic", "partition"], "Bytes of a partition in the bucket")
        .in_unit("bytes"),
    own(Gauge, "ottla_tier_partition_lag_bytes", &["topic", "partition"], "Bytes of a partition that the bucket lacks")
        .in_unit("bytes"),
    own(Gauge, "ottla_tier_partition_lag_seconds", &["topic", "partition"],
        "How long the oldest of those bytes have waited")
        .in_unit("seconds"),
    own(Gauge, "ottla_tier_partition_blocked", &["topic", "partition"],
        "1 while an error, a conflict or the lack of ownership stops the uploads of a partition"),
    own(Counter, "ottla_tier_copy_throttle_seconds_total", &[],
        "Time that uploads have waited for `remote.log.manager.copy.max.bytes.per.second`")
        .in_unit("seconds"),
    own(Counter, "ottla_tier_repaired_objects_total", &[], "Missing objects that were uploaded again"),
    own(Counter, "ottla_tier_store_requests_total", &["operation"], "Requests to the store: get, put, list, delete"),
    own(Counter, "ottla_tier_store_errors_total", &["operation"],
        "Requests that failed, except for a missing object or a failed condition"),
    own(Counter, "ottla_tier_store_bytes_total", &["operation"], "Bytes of the objects in requests that succeeded")
        .in_unit("bytes"),
    own(Counter, "ottla_tier_store_throttled_total", &[], "Requests that the store has throttled"),
    own(Gauge, "ottla_tier_store_failing", &[], "1 while requests to the store keep failing"),
];
