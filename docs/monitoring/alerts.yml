# Alerts for Prometheus (rule_files). A test runs each query against a broker, so keep one query a line.
# Kafka and other programs have metrics of the same names, so those are joined with ottla_build_info or ottla_node_info.
groups:
  - name: ottla
    rules:
      - alert: OttlaDown
        expr: absent(ottla_build_info)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No broker is scraped
      - alert: OttlaNodeDown
        expr: up == 0 and on (job, instance) max_over_time(ottla_build_info[7d])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
      - alert: OttlaBrokerFenced
        expr: max by (cluster_id) (ottla_cluster_fenced_brokers * on (job, instance) group_left (cluster_id) ottla_node_info) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} brokers of cluster {{ $labels.cluster_id }} are fenced; `ottla cluster health` names them"
      - alert: OttlaCertificateExpires
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The certificate {{ $labels.subject }} in the {{ $labels.store }} of {{ $labels.instance }} expires within 14 days, or has expired
      - alert: OttlaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0 and on (job, instance) ottla_build_info
        labels: { severity: critical }
        annotations:
          summary: A log directory of {{ $labels.instance }} is offline after an error of its disk
      - alert: OttlaDiskFull
        expr: ottla_log_directory_full > 0
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.directory }} is full, and produces are refused
      - alert: OttlaDiskFillsUp
        expr: ottla_log_directory_free_bytes / ottla_log_directory_size_bytes < 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.directory }} has less than 15 % free
      - alert: OttlaDiskWillBeFull
        expr: predict_linear(ottla_log_directory_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.directory }} is full within a day, if this goes on
      - alert: OttlaDamagedRecords
        expr: ottla_log_faulty_ranges > 0
        labels: { severity: critical }
        annotations:
          summary: Records in {{ $labels.directory }} are damaged; the broker's log tells which
      - alert: OttlaUnreadableReplicas
        expr: ottla_log_unreadable_replicas > 0
        labels: { severity: critical }
        annotations:
          summary: Reads in {{ $labels.directory }} keep failing with an I/O error; check the disk
      - alert: OttlaDamagedMetadataLog
        expr: ottla_metadata_log_damaged > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The metadata log is damaged; keep the node running until a snapshot has replaced those records
      - alert: OttlaRecordsSetAside
        expr: ottla_log_set_aside_directories > 0
        labels: { severity: critical }
        annotations:
          summary: Records that may have been acknowledged are no longer served; they are in {{ $labels.directory }}/set-aside
      - alert: OttlaStrayLogs
        expr: ottla_log_strays > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Logs in {{ $labels.directory }} are kept and not served; the broker's log tells which, and why
      - alert: OttlaOfflinePartitions
        expr: max by (cluster_id) (ottla_cluster_offline_partitions * on (job, instance) group_left (cluster_id) ottla_node_info) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster_id }} have no leader"
      - alert: OttlaUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0 and on (job, instance) ottla_build_info
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} leads have fewer replicas in sync than min.insync.replicas, and refuse acks=all"
      - alert: OttlaUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0 and on (job, instance) ottla_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions that {{ $labels.instance }} leads have a replica out of sync"
      # Healing that waits for ottla.heal.after.ms or for a broker in maintenance, or is switched off, is as the operator wants it.
      - alert: OttlaHealingBlocked
        expr: ottla_moves_blocked_partitions{reason="heal", cause!~"waiting|disabled|maintenance"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have lost a replica that is not being rebuilt ({{ $labels.cause }}); `ottla cluster health` has the remedy"
      # An observer whose session lasts has an active controller. That one may be Kafka's, or not be scraped.
      - alert: OttlaNoController
        expr: sum by (cluster_id) (kafka_controller_kafkacontroller_activecontrollercount * on (job, instance) group_left (cluster_id) ottla_node_info) != 1 unless on (cluster_id) ((kafka_server_raftmetrics_current_state{current_state="observer"} and on (job, instance) ottla_groups_unmeasured == 0) * on (job, instance) group_left (cluster_id) ottla_node_info)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Cluster {{ $labels.cluster_id }} has {{ $value }} active controllers, and should have one
      - alert: OttlaCommitsAreSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(ottla_commit_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One commit in a hundred of {{ $labels.instance }} takes more than 250 ms
      - alert: OttlaProducersWait
        expr: ottla_log_tails_bytes / ottla_log_tails_max_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.directory }} cannot keep up, and producers wait
      - alert: OttlaThreadsAreBusy
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.2 and on (job, instance) ottla_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The threads of {{ $labels.instance }} are busy for more than 80 % of the time
      - alert: OttlaConnectionsRefused
        expr: rate(ottla_connections_refused_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections: see max.connections.per.ip"
      # Connections may take only a share of the descriptors, so they run out long before the process does.
      - alert: OttlaFilesRunOut
        expr: process_open_fds / process_max_fds > 0.85 and on (job, instance) ottla_build_info or ottla_connections_out_of_descriptors > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is short of file descriptors: raise its limit on open files"
      # In an earlier release, a table has a group too. A broker with too many groups to show reports them without the label.
      - alert: OttlaGroupIsBehind
        expr: max by (cluster_id, group) (kafka_consumergroup_group_max_lag_seconds{group!~"ottla[.]table[.].*"} * on (job, instance) group_left (cluster_id) ottla_node_info) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.group }}Group {{ . }}{{ else }}A group that `ottla group list` names{{ end }} is {{ $value | humanizeDuration }} behind"
      - alert: OttlaGroupLagUnknown
        expr: sum by (cluster_id) (ottla_group_lag_unknown_partitions * on (job, instance) group_left (cluster_id) ottla_node_info) > 0 or sum by (cluster_id) (ottla_groups_unmeasured * on (job, instance) group_left (cluster_id) ottla_node_info) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The lag of groups in cluster {{ $labels.cluster_id }} is partly unknown, so they may be further behind than it shows: `ottla cluster health` has the cause"
      # The second part is for a broker with too many topics to show.
      - alert: OttlaProducesFail
        expr: sum by (cluster_id, topic) (rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic!=""}[5m]) * on (job, instance) group_left (cluster_id) ottla_node_info) > 0 or sum by (cluster_id) ((rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic=""}[5m]) and on (job, instance) ottla_metrics_hidden{level="topic"} > 0) * on (job, instance) group_left (cluster_id) ottla_node_info) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Produces to {{ or $labels.topic "some topics" }} fail
      - alert: OttlaBucketNotOwned
        expr: ottla_tier_ownership{state="not-owner"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster of {{ $labels.instance }} does not own its bucket, and uploads nothing: see `ottla tier status`"
      - alert: OttlaBucketOwnerUnknown
        expr: ottla_tier_ownership{state="unknown"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot confirm that its cluster owns the bucket, and uploads nothing"
      - alert: OttlaObjectStoreFails
        expr: ottla_tier_store_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests of {{ $labels.instance }} to the object store fail: `ottla cluster health` has the cause"
      - alert: OttlaUploadsAreBehind
        expr: ottla_tier_lag_seconds > 2 * ottla_tier_lag_limit_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Records on {{ $labels.instance }} have waited {{ $value | humanizeDuration }} for their upload
      - alert: OttlaLogConflictsWithBucket
        expr: ottla_tier_partitions{state="conflict"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Logs on {{ $labels.instance }} and the bucket have different records: see `ottla tier status --problems`"
      - alert: OttlaRemoteObjectsMissing
        expr: ottla_tier_missing_ranges > 0
        labels: { severity: critical }
        annotations:
          summary: "Objects of partitions on {{ $labels.instance }} are missing in the bucket: check its lifecycle rules"
      - alert: OttlaRemoteReadsFail
        expr: rate(kafka_server_brokertopicmetrics_remotefetcherrors_total{topic=""}[5m]) > 0 and on (job, instance) ottla_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read remote records, and their consumers wait"
      # Unchanged metadata is backed up once in 1,440 leases, which is a day by default.
      - alert: OttlaMetadataBackupIsOld
        expr: ottla_tier_backup_age_seconds > 2 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The last backup of the metadata is {{ $value | humanizeDuration }} old
      - alert: OttlaTableHasStopped
        expr: ottla_table_writers{state="stopped"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A table on {{ $labels.instance }} gets no records until an operator acts: `ottla table list` says how"
      - alert: OttlaTableIsBlocked
        expr: ottla_table_writers{state="blocked"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write a table: `ottla table list` has the cause"
      - alert: OttlaTableIsBehind
        expr: ottla_table_overdue_seconds > 900
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A table on {{ $labels.instance }} lags {{ $value | humanizeDuration }} beyond its commit interval
      - alert: OttlaTableMissedRecords
        expr: increase(ottla_table_missed_records_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Records were deleted before a table on {{ $labels.instance }} had them: see `ottla table describe`"
      # The later parts are for a table's first commit, which has no earlier sample, and for too many tables to show.
      - alert: OttlaTableCannotDecode
        expr: delta(ottla_table_failed_records[1h]) > 0 or on (job, instance) increase(ottla_table_undecoded_rows_total[1h]) > 0 or on (job, instance) (ottla_table_undecoded_rows_total > 0 and count_over_time(ottla_table_undecoded_rows_total[1h]) < on (job, instance) group_left count_over_time(ottla_build_info[1h]))
        labels: { severity: warning }
        annotations:
          summary: "New rows of {{ with $labels.topic }}the table of {{ . }}{{ else }}a table on {{ $labels.instance }}{{ end }} are not decoded: their column kafka_error says why"
      # A link without a coordinator or a recovery point has no age, and is behind too.
      - alert: OttlaLinkIsBehind
        expr: max by (cluster_id, link) (ottla_link_state{state="mirroring"} * on (job, instance) group_left (cluster_id) ottla_node_info) unless on (cluster_id, link) ((ottla_link_recovery_point_age_seconds <= 60) * on (job, instance) group_left (cluster_id) ottla_node_info)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The link {{ $labels.link }} has no recovery point from the last minute: `ottla link status {{ $labels.link }}` has the cause"
      - alert: OttlaMirrorHasStopped
        expr: max by (cluster_id, link) (ottla_link_topics{state="stopped"} * on (job, instance) group_left (cluster_id) ottla_node_info) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} mirrors of the link {{ $labels.link }} get no records until an operator acts: `ottla link status {{ $labels.link }}` says how"
