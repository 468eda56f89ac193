# Tests of the alerts: promtool test rules alerts_test.yml. Each query lists all alerts that fire.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:

  - name: two healthy clusters are quiet, whatever happens to a Kafka beside them
    interval: 1m
    input_series:
      - { series: 'up{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'up{job="ottla", instance="a2"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="a2"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="a2", cluster_id="a"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a2"}', values: 0x120 }
      - { series: 'up{job="ottla", instance="b1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="b1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="b1", cluster_id="b"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="b1"}', values: 1x120 }
      - { series: 'process_open_fds{job="ottla", instance="a1"}', values: 50x120 }
      - { series: 'process_max_fds{job="ottla", instance="a1"}', values: 1000x120 }
      - { series: 'ottla_certificate_expiry_timestamp_seconds{job="ottla", instance="a1"}', values: 7776000x120 }
      - { series: 'ottla_cluster_fenced_brokers{job="ottla", instance="a1"}', values: 0x120 }
      - { series: 'ottla_log_directory_free_bytes{job="ottla", instance="a1"}', values: 900x120 }
      - { series: 'ottla_log_directory_size_bytes{job="ottla", instance="a1"}', values: 1000x120 }
      - { series: 'up{job="kafka", instance="k1"}', values: 1x120 }
      - { series: 'up{job="kafka", instance="k2"}', values: 1x10 0x110 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka", instance="k1"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="kafka", instance="k1"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka", instance="k1"}', values: 3x120 }
      - { series: 'kafka_log_logmanager_offlinelogdirectorycount{job="kafka", instance="k1"}', values: 1x120 }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="kafka", instance="k1"}', values: 2x120 }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="kafka", instance="k1"}', values: 2x120 }
      - { series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="kafka", instance="k1"}', values: 0.1x120 }
      - { series: 'kafka_consumergroup_group_max_lag_seconds{job="kafka", instance="k1", group="billing"}', values: 600x120 }
      - { series: 'kafka_server_brokertopicmetrics_failedproducerequests_total{job="kafka", instance="k1", topic="orders"}', values: 0+5x120 }
      - { series: 'process_open_fds{job="kafka", instance="k1"}', values: 950x120 }
      - { series: 'process_max_fds{job="kafka", instance="k1"}', values: 1000x120 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples: []

  - name: one dead node of two fires, and goes on firing
    interval: 1m
    input_series:
      - { series: 'up{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'up{job="ottla", instance="a2"}', values: 1x10 0x110 }
      - { series: 'ottla_build_info{job="ottla", instance="a2"}', values: 1x10 stale }
      - { series: 'ottla_node_info{job="ottla", instance="a2", cluster_id="a"}', values: 1x10 stale }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a2"}', values: 0x10 stale }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="OttlaNodeDown"}', value: 1 }
    alert_rule_test:
      - alertname: OttlaNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: critical, job: ottla, instance: a2 }
            exp_annotations: { summary: a2 does not respond }

  - name: a cluster without an active controller fires, and one under Kafka's controllers does not
    interval: 1m
    input_series:
      - { series: 'up{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'up{job="ottla", instance="b1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="b1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="b1", cluster_id="b"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="b1"}', values: 0x120 }
      - { series: 'kafka_server_raftmetrics_current_state{job="ottla", instance="b1", current_state="unattached"}', values: 1x120 }
      - { series: 'up{job="ottla", instance="c1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="c1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="c1", cluster_id="c"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="c1"}', values: 0x120 }
      - { series: 'kafka_server_raftmetrics_current_state{job="ottla", instance="c1", current_state="observer"}', values: 1x120 }
      - { series: 'ottla_groups_unmeasured{job="ottla", instance="c1"}', values: 0x120 }
    promql_expr_test:
      - expr: count by (alertname, cluster_id) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="OttlaNoController", cluster_id="b"}', value: 1 }

  - name: no target at all fires
    interval: 1m
    input_series:
      - { series: 'up{job="kafka", instance="k1"}', values: 1x120 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="OttlaDown"}', value: 1 }

  - name: a node with every other problem fires every other alert
    interval: 1m
    input_series:
      - { series: 'up{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x120 }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_cluster_fenced_brokers{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_cluster_offline_partitions{job="ottla", instance="a1"}', values: 3x120 }
      - { series: 'kafka_log_logmanager_offlinelogdirectorycount{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="ottla", instance="a1"}', values: 2x120 }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="ottla", instance="a1"}', values: 2x120 }
      - { series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="ottla", instance="a1"}', values: 0.1x120 }
      - { series: 'kafka_consumergroup_group_max_lag_seconds{job="ottla", instance="a1", group="billing"}', values: 600x120 }
      - { series: 'ottla_group_lag_unknown_partitions{job="ottla", instance="a1", group="billing"}', values: 2x120 }
      - { series: 'kafka_server_brokertopicmetrics_failedproducerequests_total{job="ottla", instance="a1", topic="orders"}', values: 0+5x120 }
      - { series: 'process_open_fds{job="ottla", instance="a1"}', values: 950x120 }
      - { series: 'process_max_fds{job="ottla", instance="a1"}', values: 1000x120 }
      - { series: 'ottla_certificate_expiry_timestamp_seconds{job="ottla", instance="a1"}', values: 864000x120 }
      - { series: 'ottla_log_directory_full{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_log_directory_free_bytes{job="ottla", instance="a1"}', values: 200-1x120 }
      - { series: 'ottla_log_directory_size_bytes{job="ottla", instance="a1"}', values: 1000x120 }
      - { series: 'ottla_log_faulty_ranges{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_log_unreadable_replicas{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_metadata_log_damaged{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_log_set_aside_directories{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_log_strays{job="ottla", instance="a1"}', values: 1x120 }
      - { series: 'ottla_moves_blocked_partitions{job="ottla", instance="a1", reason="heal", cause="no-space"}', values: 4x120 }
      - { series: 'ottla_moves_blocked_partitions{job="ottla", instance="a1", reason="heal", cause="waiting"}', values: 4x120 }
      - { series: 'ottla_moves_blocked_partitions{job="ottla", instance="a1", reason="balance", cause="pinned"}', values: 4x120 }
      - { series: 'ottla_commit_seconds_bucket{job="ottla", instance="a1", le="0.25"}', values: 0+90x120 }
      - { series: 'ottla_commit_seconds_bucket{job="ottla", instance="a1", le="1"}', values: 0+100x120 }
      - { series: 'ottla_commit_seconds_bucket{job="ottla", instance="a1", le="+Inf"}', values: 0+100x120 }
      - { series: 'ottla_log_tails_bytes{job="ottla", instance="a1"}', values: 95x120 }
      - { series: 'ottla_log_tails_max_bytes{job="ottla", instance="a1"}', values: 100x120 }
      - { series: 'ottla_connections_refused_total{job="ottla", instance="a1"}', values: 0+5x120 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="OttlaBrokerFenced"}', value: 1 }
          - { labels: '{alertname="OttlaCertificateExpires"}', value: 1 }
          - { labels: '{alertname="OttlaLogDirectoryOffline"}', value: 1 }
          - { labels: '{alertname="OttlaDiskFull"}', value: 1 }
          - { labels: '{alertname="OttlaDiskFillsUp"}', value: 1 }
          - { labels: '{alertname="OttlaDiskWillBeFull"}', value: 1 }
          - { labels: '{alertname="OttlaDamagedRecords"}', value: 1 }
          - { labels: '{alertname="OttlaUnreadableReplicas"}', value: 1 }
          - { labels: '{alertname="OttlaDamagedMetadataLog"}', value: 1 }
          - { labels: '{alertname="OttlaRecordsSetAside"}', value: 1 }
          - { labels: '{alertname="OttlaStrayLogs"}', value: 1 }
          - { labels: '{alertname="OttlaOfflinePartitions"}', value: 1 }
          - { labels: '{alertname="OttlaUnderMinIsr"}', value: 1 }
          - { labels: '{alertname="OttlaUnderReplicated"}', value: 1 }
          - { labels: '{alertname="OttlaHealingBlocked"}', value: 1 }
          - { labels: '{alertname="OttlaCommitsAreSlow"}', value: 1 }
          - { labels: '{alertname="OttlaProducersWait"}', value: 1 }
          - { labels: '{alertname="OttlaThreadsAreBusy"}', value: 1 }
          - { labels: '{alertname="OttlaConnectionsRefused"}', value: 1 }
          - { labels: '{alertname="OttlaFilesRunOut"}', value: 1 }
          - { labels: '{alertname="OttlaGroupIsBehind"}', value: 1 }
          - { labels: '{alertname="OttlaGroupLagUnknown"}', value: 1 }
          - { labels: '{alertname="OttlaProducesFail"}', value: 1 }

  - name: tiered storage is quiet after a restart, within its lag, and beside a Kafka whose remote reads fail
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_tier_ownership{job="ottla", instance="a1", state="owner"}', values: 1x25 0x4 }
      - { series: 'ottla_tier_ownership{job="ottla", instance="a1", state="unknown"}', values: 0x25 1x4 }
      - { series: 'ottla_tier_ownership{job="ottla", instance="a1", state="not-owner"}', values: 0x30 }
      - { series: 'ottla_tier_store_failing{job="ottla", instance="a1"}', values: 0x30 }
      - { series: 'ottla_tier_lag_seconds{job="ottla", instance="a1"}', values: 1000x30 }
      - { series: 'ottla_tier_lag_limit_seconds{job="ottla", instance="a1"}', values: 900x30 }
      - { series: 'ottla_tier_partitions{job="ottla", instance="a1", state="waiting"}', values: 5x30 }
      - { series: 'ottla_tier_partitions{job="ottla", instance="a1", state="conflict"}', values: 0x30 }
      - { series: 'ottla_tier_missing_ranges{job="ottla", instance="a1"}', values: 0x30 }
      - { series: 'ottla_tier_backup_age_seconds{job="ottla", instance="a1"}', values: 86400x30 }
      - { series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{job="ottla", instance="a1"}', values: 3x30 }
      - { series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{job="ottla", instance="k1"}', values: 0+5x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: each failure of tiered storage has its alert
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_tier_ownership{job="ottla", instance="a1", state="not-owner"}', values: 1x30 }
      - { series: 'ottla_tier_ownership{job="ottla", instance="a2", state="unknown"}', values: 1x30 }
      - { series: 'ottla_tier_store_failing{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_tier_lag_seconds{job="ottla", instance="a1"}', values: 1900x30 }
      - { series: 'ottla_tier_lag_limit_seconds{job="ottla", instance="a1"}', values: 900x30 }
      - { series: 'ottla_tier_partitions{job="ottla", instance="a1", state="conflict"}', values: 1x30 }
      - { series: 'ottla_tier_missing_ranges{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_tier_backup_age_seconds{job="ottla", instance="a1"}', values: 180000x30 }
      - { series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{job="ottla", instance="a1"}', values: 0+5x30 }
      - { series: 'kafka_server_brokertopicmetrics_remotefetcherrors_total{job="ottla", instance="a1", topic="t"}', values: 0+5x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="OttlaBucketNotOwned"}', value: 1 }
          - { labels: '{alertname="OttlaBucketOwnerUnknown"}', value: 1 }
          - { labels: '{alertname="OttlaObjectStoreFails"}', value: 1 }
          - { labels: '{alertname="OttlaUploadsAreBehind"}', value: 1 }
          - { labels: '{alertname="OttlaLogConflictsWithBucket"}', value: 1 }
          - { labels: '{alertname="OttlaRemoteObjectsMissing"}', value: 1 }
          - { labels: '{alertname="OttlaRemoteReadsFail"}', value: 1 }
          - { labels: '{alertname="OttlaMetadataBackupIsOld"}', value: 1 }

  - name: a table is quiet during a short outage, and when its old failures move to this broker
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_table_writers{job="ottla", instance="a1", state="stopped"}', values: 0x30 }
      - { series: 'ottla_table_writers{job="ottla", instance="a1", state="blocked"}', values: 0x25 1x4 }
      - { series: 'ottla_table_overdue_seconds{job="ottla", instance="a1"}', values: 60x30 }
      - { series: 'ottla_table_missed_records_total{job="ottla", instance="a1"}', values: 7x30 }
      - { series: 'ottla_table_failed_records{job="ottla", instance="a1", topic="t"}', values: _x20 3x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: each failure of a table has its alert
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_table_writers{job="ottla", instance="a1", state="stopped"}', values: 1x30 }
      - { series: 'ottla_table_writers{job="ottla", instance="a1", state="blocked"}', values: 1x30 }
      - { series: 'ottla_table_overdue_seconds{job="ottla", instance="a1"}', values: 1000x30 }
      - { series: 'ottla_table_missed_records_total{job="ottla", instance="a1"}', values: 0x20 7x10 }
      - { series: 'ottla_table_failed_records{job="ottla", instance="a1", topic="t"}', values: 0+1x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="OttlaTableHasStopped"}', value: 1 }
          - { labels: '{alertname="OttlaTableIsBlocked"}', value: 1 }
          - { labels: '{alertname="OttlaTableIsBehind"}', value: 1 }
          - { labels: '{alertname="OttlaTableMissedRecords"}', value: 1 }
          - { labels: '{alertname="OttlaTableCannotDecode"}', value: 1 }

  - name: a link is quiet during a short outage, and while it is not meant to mirror
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="current", state="mirroring"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="current"}', values: 2x26 62+60x3 }
      - { series: 'ottla_link_topics{job="ottla", instance="a1", link="current", state="stopped"}', values: 0x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="paused", state="paused"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="paused"}', values: 0+60x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="promoted", state="promoted"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="promoted"}', values: 0+60x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="demoted", state="demoted"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="demoted"}', values: 0+60x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="drill", state="drill"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="drill"}', values: 0+60x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: each failure of a link has its alert, also without a recovery point and with a new coordinator
    interval: 1m
    input_series:
      - { series: 'ottla_build_info{job="ottla", instance="a1"}', values: 1x30 }
      - { series: 'ottla_node_info{job="ottla", instance="a1", cluster_id="a"}', values: 1x30 }
      - { series: 'ottla_build_info{job="ottla", instance="a2"}', values: 1x30 }
      - { series: 'ottla_node_info{job="ottla", instance="a2", cluster_id="a"}', values: 1x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="old", state="mirroring"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="old"}', values: 0+60x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="new", state="mirroring"}', values: 1x30 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="moved", state="mirroring"}', values: 1x27 stale }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a1", link="moved"}', values: 0+60x27 stale }
      - { series: 'ottla_link_state{job="ottla", instance="a2", link="moved", state="mirroring"}', values: _x28 1x2 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a2", link="moved"}', values: _x28 1680+60x2 }
      - { series: 'ottla_link_state{job="ottla", instance="a1", link="current", state="mirroring"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="a2", link="current"}', values: 2x30 }
      - { series: 'ottla_node_info{job="ottla", instance="b1", cluster_id="b"}', values: 1x30 }
      - { series: 'ottla_link_recovery_point_age_seconds{job="ottla", instance="b1", link="old"}', values: 2x30 }
      - { series: 'ottla_link_topics{job="ottla", instance="a1", link="current", state="stopped"}', values: 2x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="OttlaLinkIsBehind"}', value: 3 }
          - { labels: '{alertname="OttlaMirrorHasStopped"}', value: 1 }
