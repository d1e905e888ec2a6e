# promtool test rules tests/rules.yaml
rule_files:
  - ../rules/flower.yaml
evaluation_interval: 1m
tests:
  - name: NoLeader
    interval: 15s
    input_series:
      - series: flower_is_leader{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-0"}
        values: 1 1 0x20
      - series: flower_is_leader{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-1"}
        values: 0 0 0x8 1x10
    alert_rule_test:
      - { eval_time: 1m, alertname: FlowerNoLeader, exp_alerts: [] }
      - eval_time: 2m
        alertname: FlowerNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders, flower_group: "0" }
            exp_annotations:
              summary: Group 0 of shop/orders has no leader
              description: No leader has a quorum. Mutations and fresh reads are refused.
              runbook_url: RUNBOOKS/availability.md#flowernoleader
      - { eval_time: 4m, alertname: FlowerNoLeader, exp_alerts: [] }
  - name: NoLeader, told by the operator when no member answers
    interval: 15s
    input_series:
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 1 -1x10
    alert_rule_test:
      - eval_time: 2m
        alertname: FlowerNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders, flower_group: "0" }
            exp_annotations:
              summary: Group 0 of shop/orders has no leader
              description: No leader has a quorum. Mutations and fresh reads are refused.
              runbook_url: RUNBOOKS/availability.md#flowernoleader
  - name: QuorumAtRisk, and not for one replica
    interval: 15s
    input_series:
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 1x3 0x20
      - series: flower_operator_group_voters{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 3x30
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="single", flower_group="0"}
        values: 0x30
      - series: flower_operator_group_voters{namespace="shop", flower_cluster="single", flower_group="0"}
        values: 1x30
    alert_rule_test:
      - { eval_time: 1m, alertname: FlowerQuorumAtRisk, exp_alerts: [] }
      - eval_time: 3m
        alertname: FlowerQuorumAtRisk
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "0" }
            exp_annotations:
              summary: Group 0 of shop/orders cannot tolerate another failure
              description: Only a bare majority of the voters is healthy. One more failure stops mutations.
              runbook_url: RUNBOOKS/availability.md#flowerquorumatrisk
  - name: VotersColocated, and not for another risk to the quorum
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="QuorumAtRisk", reason="VotersColocated"}
        values: 1x20 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="other", condition="QuorumAtRisk", reason="NoFailureTolerated"}
        values: 1x30
      - series: flower_operator_is_leader{pod="a"}
        values: 1x30
    alert_rule_test:
      - { eval_time: 14m, alertname: FlowerVotersColocated, exp_alerts: [] }
      - eval_time: 16m
        alertname: FlowerVotersColocated
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: A quorum of shop/orders runs on one Kubernetes node
              description: Losing that node stops mutations. With local volumes, it can lose acknowledged writes.
              runbook_url: RUNBOOKS/availability.md#flowervoterscolocated
      - { eval_time: 22m, alertname: FlowerVotersColocated, exp_alerts: [] }
  - name: DiskFull warns first and is critical below the reserve
    interval: 1m
    input_series:
      - series: flower_disk_reserve_bytes{namespace="shop", pod="orders-g0-0"}
        values: 67108864x30
      - series: flower_disk_free_bytes{namespace="shop", pod="orders-g0-0"}
        values: 1073741824x4 104857600x10 33554432x10
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerDiskFull, exp_alerts: [] }
      - eval_time: 12m
        alertname: FlowerDiskFull
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: The volume of shop/orders-g0-0 is nearly full
              description: 100MiB are free. Below the reserve, mutations are refused as storage-full.
              runbook_url: RUNBOOKS/storage.md#flowerdiskfull
      - eval_time: 20m
        alertname: FlowerDiskFull
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: The volume of shop/orders-g0-0 is nearly full
              description: 32MiB are free. Below the reserve, mutations are refused as storage-full.
              runbook_url: RUNBOOKS/storage.md#flowerdiskfull
          - exp_labels: { severity: critical, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: The volume of shop/orders-g0-0 is full
              description: 32MiB are free, below the reserve. Mutations are refused if the leader or a majority is out of space.
              runbook_url: RUNBOOKS/storage.md#flowerdiskfull
  - name: RssNearLimit
    interval: 1m
    input_series:
      - series: flower_cgroup_limit_bytes{namespace="shop", pod="orders-g0-0"}
        values: 1000x30
      - series: flower_resident_bytes{namespace="shop", pod="orders-g0-0"}
        values: 500x5 950x20
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerRssNearLimit, exp_alerts: [] }
      - eval_time: 15m
        alertname: FlowerRssNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: shop/orders-g0-0 uses 95% of its memory limit
              description: Resident memory is close to the container limit, at which the process is OOM-killed.
              runbook_url: RUNBOOKS/load.md#flowerrssnearlimit
  - name: StorageDamaged, also after the member is gone
    interval: 1m
    input_series:
      - series: flower_storage_damaged{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x5 1 0x60
      - series: flower_storage_damaged{namespace="shop", flower_cluster="orders", pod="orders-g0-1"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerStorageDamaged, exp_alerts: [] }
      - eval_time: 20m
        alertname: FlowerStorageDamaged
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: A state file of shop/orders is damaged
              description: A member has found damage in its data. The operator replaces it if a majority has a sound copy.
              runbook_url: RUNBOOKS/storage.md#flowerstoragedamaged
      - { eval_time: 40m, alertname: FlowerStorageDamaged, exp_alerts: [] }
  - name: StatesDiffer, and not for another cause of Degraded
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Degraded", reason="MemberMissing"}
        values: 1x5
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Degraded", reason="StatesDiffer"}
        values: _x6 1x20
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerStatesDiffer, exp_alerts: [] }
      - eval_time: 8m
        alertname: FlowerStatesDiffer
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: Members of shop/orders hold different data
              description: Two members have different state checksums after the same log entry. Neither is replaced.
              runbook_url: RUNBOOKS/storage.md#flowerstatesdiffer
  - name: OOMKilled, and not for a plain restart
    interval: 1m
    input_series:
      - series: kube_pod_container_status_restarts_total{namespace="shop", pod="orders-g0-0", container="flower"}
        values: 0x5 1x20
      - series: kube_pod_container_status_last_terminated_reason{namespace="shop", pod="orders-g0-0", container="flower", reason="OOMKilled"}
        values: _x5 1x20
      - series: kube_pod_container_status_restarts_total{namespace="shop", pod="orders-g0-1", container="flower"}
        values: 0x5 1x20
      - series: kube_pod_container_status_last_terminated_reason{namespace="shop", pod="orders-g0-1", container="flower", reason="Error"}
        values: _x5 1x20
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerOOMKilled, exp_alerts: [] }
      - eval_time: 8m
        alertname: FlowerOOMKilled
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, pod: orders-g0-0, container: flower }
            exp_annotations:
              summary: shop/orders-g0-0 had an OOM kill
              description: The kernel killed a process in a database container that ran out of memory.
              runbook_url: RUNBOOKS/load.md#floweroomkilled
  - name: OOMKilled, counted by the node
    interval: 1m
    input_series:
      - series: flower_oom_kills_total{namespace="shop", pod="orders-g0-0"}
        values: 0x5 1x20
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerOOMKilled, exp_alerts: [] }
      - eval_time: 8m
        alertname: FlowerOOMKilled
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: shop/orders-g0-0 had an OOM kill
              description: The kernel killed a process in a database container that ran out of memory.
              runbook_url: RUNBOOKS/load.md#floweroomkilled
  - name: OOMKilled, counted by the operator, and not for a failover
    interval: 1m
    input_series:
      - series: flower_operator_cluster_oom_kills_total{namespace="shop", flower_cluster="orders", pod="operator-a"}
        values: 2x3 stale
      - series: flower_operator_cluster_oom_kills_total{namespace="shop", flower_cluster="orders", pod="operator-b"}
        values: _x4 2x2 3x20
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerOOMKilled, exp_alerts: [] }
      - eval_time: 8m
        alertname: FlowerOOMKilled
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: shop/orders had an OOM kill
              description: The kernel killed a process in a database container that ran out of memory.
              runbook_url: RUNBOOKS/load.md#floweroomkilled
      - { eval_time: 20m, alertname: FlowerOOMKilled, exp_alerts: [] }
  - name: OperatorDown
    interval: 30s
    input_series:
      - series: flower_operator_is_leader{namespace="flower-system", pod="a"}
        values: 1x4 _x20
      - series: flower_operator_is_leader{namespace="flower-system", pod="b"}
        values: 0x30
    alert_rule_test:
      - { eval_time: 2m, alertname: FlowerOperatorDown, exp_alerts: [] }
      - eval_time: 12m
        alertname: FlowerOperatorDown
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: The Flower operator is down
              description: No operator replica holds the Lease. Clusters keep serving, but are not repaired, scaled or updated.
              runbook_url: RUNBOOKS/operator.md#floweroperatordown
  - name: DiskFillingUp
    interval: 1m
    input_series:
      - series: flower_disk_until_full_seconds{namespace="shop", pod="orders-g0-0"}
        values: 172800x70 stale
      - series: flower_disk_until_full_seconds{namespace="shop", pod="orders-g0-1"}
        values: 3600x30 864000x50
    alert_rule_test:
      - { eval_time: 30m, alertname: FlowerDiskFillingUp, exp_alerts: [] }
      - eval_time: 65m
        alertname: FlowerDiskFillingUp
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, pod: orders-g0-0 }
            exp_annotations:
              summary: The volume of shop/orders-g0-0 is filling up
              description: At the current growth, it will be full in 2d 0h 0m 0s.
              runbook_url: RUNBOOKS/storage.md#flowerdiskfillingup
      - { eval_time: 75m, alertname: FlowerDiskFillingUp, exp_alerts: [] }
  - name: JobsHeld, until the release
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="JobsHeld", reason="JobsHeld"}
        values: 1x10 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="JobsHeld", reason="Released"}
        values: _x11 0x10
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerJobsHeld, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerJobsHeld
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: The jobs of shop/orders are held
              description: Timers, cron schedules, scheduled actions, queue deliveries and expiry wait until they are released.
              runbook_url: RUNBOOKS/applications.md#flowerjobsheld
      - { eval_time: 12m, alertname: FlowerJobsHeld, exp_alerts: [] }
  - name: Held jobs are not late, but those of other clusters are, and so are released ones
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="copy", condition="JobsHeld", reason="JobsHeld"}
        values: 1x45 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="copy", condition="JobsHeld", reason="Released"}
        values: _x46 0x45
      - series: flower_timer_overdue_seconds{namespace="shop", flower_cluster="copy", pod="a", timer="mail"}
        values: 0+60x90
      - series: flower_queue_oldest_age_seconds{namespace="shop", flower_cluster="copy", pod="a", queue="mail"}
        values: 0+60x90
      - series: flower_queue_messages{namespace="shop", flower_cluster="copy", pod="a", queue="mail", state="pending"}
        values: 100000+100x90
      - series: flower_timer_overdue_seconds{namespace="shop", flower_cluster="orders", pod="a", timer="mail"}
        values: 0+60x90
      - series: flower_queue_oldest_age_seconds{namespace="shop", flower_cluster="orders", pod="a", queue="mail"}
        values: 0+60x90
      - series: flower_queue_messages{namespace="shop", flower_cluster="orders", pod="a", queue="mail", state="pending"}
        values: 100000+100x90
      - series: flower_timer_overdue_seconds{cluster="west", namespace="shop", flower_cluster="copy", pod="a", timer="mail"}
        values: 0+60x90
      - series: flower_queue_oldest_age_seconds{cluster="west", namespace="shop", flower_cluster="copy", pod="a", queue="mail"}
        values: 0+60x90
      - series: flower_queue_messages{cluster="west", namespace="shop", flower_cluster="copy", pod="a", queue="mail", state="pending"}
        values: 100000+100x90
    promql_expr_test:
      - expr: count by (cluster, flower_cluster) (ALERTS{alertname=~"FlowerTimersLate|FlowerQueueStalled|FlowerQueueBacklog", alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - { labels: '{flower_cluster="orders"}', value: 3 }
          - { labels: '{cluster="west", flower_cluster="copy"}', value: 3 }
      - expr: count by (cluster, flower_cluster) (ALERTS{alertname=~"FlowerTimersLate|FlowerQueueStalled|FlowerQueueBacklog", alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{flower_cluster="copy"}', value: 3 }
          - { labels: '{flower_cluster="orders"}', value: 3 }
          - { labels: '{cluster="west", flower_cluster="copy"}', value: 3 }
  - name: TimersLate
    interval: 1m
    input_series:
      - series: flower_timer_overdue_seconds{namespace="shop", flower_cluster="orders", pod="a", timer="mail"}
        values: 0+60x60
      - series: flower_timer_overdue_seconds{namespace="shop", flower_cluster="orders", pod="a", timer="healthy"}
        values: 0x60
      - series: flower_timer_overdue_seconds{namespace="shop", flower_cluster="orders", pod="lagging", timer="healthy"}
        values: 0+60x60
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerTimersLate, exp_alerts: [] }
      - eval_time: 40m
        alertname: FlowerTimersLate
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, timer: mail }
            exp_annotations:
              summary: Timer mail of shop/orders is late
              description: A due timer has not run for more than a minute.
              runbook_url: RUNBOOKS/applications.md#flowertimerslate
  - name: QueueStalled
    interval: 1m
    input_series:
      - series: flower_queue_oldest_age_seconds{namespace="shop", flower_cluster="orders", pod="a", queue="mail"}
        values: 0+60x60
      - series: flower_queue_oldest_age_seconds{namespace="shop", flower_cluster="orders", pod="a", queue="healthy"}
        values: 0x60
      - series: flower_queue_oldest_age_seconds{namespace="shop", flower_cluster="orders", pod="lagging", queue="healthy"}
        values: 0+60x60
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerQueueStalled, exp_alerts: [] }
      - eval_time: 40m
        alertname: FlowerQueueStalled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, queue: mail }
            exp_annotations:
              summary: Queue mail of shop/orders is stalled
              description: An available message has waited more than ten minutes for a worker.
              runbook_url: RUNBOOKS/applications.md#flowerqueuestalled
  - name: QueueBacklog
    interval: 1m
    input_series:
      - series: flower_queue_messages{namespace="shop", flower_cluster="orders", pod="a", queue="mail", state="pending"}
        values: 100000+100x60
      - series: flower_queue_messages{namespace="shop", flower_cluster="orders", pod="a", queue="healthy", state="pending"}
        values: 0x60
      - series: flower_queue_messages{namespace="shop", flower_cluster="orders", pod="lagging", queue="healthy", state="pending"}
        values: 100000+100x60
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerQueueBacklog, exp_alerts: [] }
      - eval_time: 40m
        alertname: FlowerQueueBacklog
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, queue: mail }
            exp_annotations:
              summary: Queue mail of shop/orders keeps growing
              description: The queue holds more than 100,000 pending messages.
              runbook_url: RUNBOOKS/applications.md#flowerqueuebacklog
  - name: JobsFailed
    interval: 1m
    input_series:
      - series: flower_timers{namespace="shop", flower_cluster="orders", pod="a", timer="mail", state="failed"}
        values: 0 1x60
      - series: flower_timers{namespace="shop", flower_cluster="orders", pod="a", timer="healthy", state="failed"}
        values: 0x60
      - series: flower_timers{namespace="shop", flower_cluster="orders", pod="lagging", timer="healthy", state="failed"}
        values: 0 1x60
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerJobsFailed, exp_alerts: [] }
      - eval_time: 40m
        alertname: FlowerJobsFailed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, timer: mail }
            exp_annotations:
              summary: Jobs of mail in shop/orders have failed
              description: They have used all their attempts and will not run again until they are retried.
              runbook_url: RUNBOOKS/applications.md#flowerjobsfailed
  - name: RetryMismatch
    interval: 1m
    input_series:
      - series: flower_retry_mismatches_total{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x10 1x80
    alert_rule_test:
      - { eval_time: 10m, alertname: FlowerRetryMismatch, exp_alerts: [] }
      - eval_time: 12m
        alertname: FlowerRetryMismatch
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: An action in shop/orders repeated a mutation with different arguments
              description: The repeated call was not applied, so the data may not show what the action did.
              runbook_url: RUNBOOKS/applications.md#flowerretrymismatch
      - { eval_time: 80m, alertname: FlowerRetryMismatch, exp_alerts: [] }
  - name: FilesMissing
    interval: 1m
    input_series:
      - series: flower_files_missing_total{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x10 1x20
    alert_rule_test:
      - { eval_time: 10m, alertname: FlowerFilesMissing, exp_alerts: [] }
      - eval_time: 12m
        alertname: FlowerFilesMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: Files of shop/orders have lost their bytes
              description: A download, a sweep or a check found an object missing or changed, and the backups have no copy of it.
              runbook_url: RUNBOOKS/storage.md#flowerfilesmissing
  - name: FileStoreFailing
    interval: 1m
    input_series:
      - series: flower_file_store_errors_total{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x2 1x16 2+1x20 22x80
      - series: flower_file_folder_taken{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x59 1x19 0x40
      - series: flower_file_sweep_failing{namespace="shop", flower_cluster="orders", pod="orders-g0-0"}
        values: 0x99 1x20
    alert_rule_test:
      - { eval_time: 14m, alertname: FlowerFileStoreFailing, exp_alerts: [] }
      - eval_time: 35m
        alertname: FlowerFileStoreFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: The file store of shop/orders is failing
              description: Uploads or downloads fail, or deleted files stay in the store.
              runbook_url: RUNBOOKS/storage.md#flowerfilestorefailing
      - { eval_time: 55m, alertname: FlowerFileStoreFailing, exp_alerts: [] }
      - eval_time: 75m
        alertname: FlowerFileStoreFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: The file store of shop/orders is failing
              description: Uploads or downloads fail, or deleted files stay in the store.
              runbook_url: RUNBOOKS/storage.md#flowerfilestorefailing
      - { eval_time: 95m, alertname: FlowerFileStoreFailing, exp_alerts: [] }
      - eval_time: 115m
        alertname: FlowerFileStoreFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: The file store of shop/orders is failing
              description: Uploads or downloads fail, or deleted files stay in the store.
              runbook_url: RUNBOOKS/storage.md#flowerfilestorefailing
  - name: PartitionsFailed
    interval: 1m
    input_series:
      - series: flower_partitions_failed{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x20
      - series: flower_partitions_failed{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0x6 2x14
    alert_rule_test:
      - { eval_time: 6m, alertname: FlowerPartitionsFailed, exp_alerts: [] }
      - eval_time: 15m
        alertname: FlowerPartitionsFailed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: Partitions of shop/orders rejected the application
              description: They keep serving their previous version.
              runbook_url: RUNBOOKS/applications.md#flowerpartitionsfailed
  - name: BackupFailing
    interval: 1m
    input_series:
      - series: flower_backup_failing{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x20
      - series: flower_backup_failing{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0x5 1x15
    alert_rule_test:
      - { eval_time: 6m, alertname: FlowerBackupFailing, exp_alerts: [] }
      - eval_time: 10m
        alertname: FlowerBackupFailing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: Backups of shop/orders are failing
              description: Recent writes may not be recoverable from the backup store.
              runbook_url: RUNBOOKS/backups.md#flowerbackupfailing
  - name: BackupGap, for an hour, and not for a first window
    interval: 1m
    input_series:
      - series: flower_backup_gaps{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x80
      - series: flower_backup_window_start_timestamp_seconds{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x80
      - series: flower_backup_gaps{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0x9 1x70
      - series: flower_backup_window_start_timestamp_seconds{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0x9 600x70
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerBackupGap, exp_alerts: [] }
      - eval_time: 15m
        alertname: FlowerBackupGap
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: The backups of shop/orders have a gap
              description: A period that ended within the last hour cannot be restored.
              runbook_url: RUNBOOKS/backups.md#flowerbackupgap
      - { eval_time: 75m, alertname: FlowerBackupGap, exp_alerts: [] }
  - name: BackupKeyMissing
    interval: 1m
    input_series:
      - series: flower_backup_keys_missing{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0 1 0x10
      - series: flower_backup_keys_missing{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0 2x10
    alert_rule_test:
      - { eval_time: 2m, alertname: FlowerBackupKeyMissing, exp_alerts: [] }
      - eval_time: 5m
        alertname: FlowerBackupKeyMissing
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: The backups of shop/orders lack an encryption key
              description: Uploads have stopped, or a part of the archive cannot be restored.
              runbook_url: RUNBOOKS/backups.md#flowerbackupkeymissing
  - name: BackupKeepFailing and BackupCopyFailing
    interval: 1m
    input_series:
      - series: flower_backup_keep_failing{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 1x20
      - series: flower_backup_copy_failing{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 1x4 0x15
      - series: flower_backup_copy_lag_seconds{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0+60x20
    alert_rule_test:
      - { eval_time: 12m, alertname: FlowerBackupKeepFailing, exp_alerts: [] }
      - { eval_time: 12m, alertname: FlowerBackupCopyFailing, exp_alerts: [] }
      - eval_time: 18m
        alertname: FlowerBackupKeepFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: A kept snapshot of shop/orders is missing or damaged
              description: A state beyond the recovery window may not be restorable.
              runbook_url: RUNBOOKS/backups.md#flowerbackupkeepfailing
      - eval_time: 18m
        alertname: FlowerBackupCopyFailing
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: The second backup store of shop/orders is behind
              description: Recent writes can be restored only from the first store.
              runbook_url: RUNBOOKS/backups.md#flowerbackupcopyfailing
  - name: Unavailable
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="west", condition="Available", reason="Promoting"}
        values: 0x70
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="east", condition="Available", reason="Superseded"}
        values: 0x70
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="north", condition="Available", reason="Following"}
        values: 0x70
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="north", condition="Following", reason="Following"}
        values: 1x70
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="north", kind="FlowerPartition", name="acme", state="Reconciling", reason="ClusterUnavailable"}
        values: 0x70
    alert_rule_test:
      - { eval_time: 70m, alertname: FlowerObjectNotReady, exp_alerts: [] }
      - { eval_time: 4m, alertname: FlowerUnavailable, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerUnavailable
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: west }
            exp_annotations:
              summary: 'shop/west should accept writes, but does not'
              description: The condition Available says why.
              runbook_url: RUNBOOKS/availability.md#flowerunavailable
  - name: StandbyBehind
    interval: 1m
    input_series:
      - series: flower_standby_lag_seconds{namespace="shop", flower_cluster="west", flower_group="0"}
        values: 60x10 200+60x10
      - series: flower_is_leader{namespace="shop", flower_cluster="west", flower_group="0"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="north", condition="Following", reason="StandbyFailed"}
        values: _x11 0x10
    alert_rule_test:
      - { eval_time: 10m, alertname: FlowerNoLeader, exp_alerts: [] }
      - { eval_time: 10m, alertname: FlowerStandbyBehind, exp_alerts: [] }
      - eval_time: 18m
        alertname: FlowerStandbyBehind
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: west }
            exp_annotations:
              summary: The standby shop/west is not keeping up
              description: A promotion would lose recent writes, or cannot proceed. The condition Following says why.
              runbook_url: RUNBOOKS/backups.md#flowerstandbybehind
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: north }
            exp_annotations:
              summary: The standby shop/north is not keeping up
              description: A promotion would lose recent writes, or cannot proceed. The condition Following says why.
              runbook_url: RUNBOOKS/backups.md#flowerstandbybehind
  - name: BackupUnverified
    interval: 1m
    input_series:
      - series: flower_backup_drill_failed{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x20
      - series: flower_backup_drill_failed{namespace="shop", flower_cluster="orders", flower_group="1"}
        values: 0x5 1x15
    alert_rule_test:
      - { eval_time: 6m, alertname: FlowerBackupUnverified, exp_alerts: [] }
      - eval_time: 15m
        alertname: FlowerBackupUnverified
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: A restore drill of shop/orders failed
              description: The backup may not be restorable.
              runbook_url: RUNBOOKS/backups.md#flowerbackupunverified
  - name: MemberUnhealthy, and not for a lost quorum or a short lag
    interval: 1m
    input_series:
      - series: flower_is_leader{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-0"}
        values: 1x40
      - series: flower_health_fault{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-0", reason="no-quorum"}
        values: 0x40
      - series: flower_health_fault{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-1", reason="no-quorum"}
        values: 1x10 0x30
      - series: flower_health_fault{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-2", reason="lagging"}
        values: 1x40
      - series: flower_is_leader{namespace="shop", flower_cluster="orders", flower_group="1", pod="orders-g1-0"}
        values: 0x40
      - series: flower_health_fault{namespace="shop", flower_cluster="orders", flower_group="1", pod="orders-g1-0", reason="no-quorum"}
        values: 1x40
    alert_rule_test:
      - eval_time: 3m
        alertname: FlowerMemberUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "0", pod: orders-g0-1, reason: no-quorum }
            exp_annotations:
              summary: "shop/orders-g0-1 cannot serve: no-quorum"
              description: It leaves its clients and its leadership to a healthier member, if there is one.
              runbook_url: RUNBOOKS/availability.md#flowermemberunhealthy
      - eval_time: 35m
        alertname: FlowerMemberUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "0", pod: orders-g0-2, reason: lagging }
            exp_annotations:
              summary: "shop/orders-g0-2 cannot serve: lagging"
              description: It has been behind in applying commits for 30 minutes.
              runbook_url: RUNBOOKS/availability.md#flowermemberunhealthy
  - name: ClockSkewed
    interval: 1m
    input_series:
      - series: flower_clock_skew_seconds{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-0"}
        values: 0.2x20
      - series: flower_clock_skew_seconds{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-1"}
        values: 30x20
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerClockSkewed, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerClockSkewed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "0", pod: orders-g0-1 }
            exp_annotations:
              summary: The clock of shop/orders-g0-1 is wrong
              description: It is 30s from those of a majority of its group.
              runbook_url: RUNBOOKS/availability.md#flowerclockskewed
  - name: TimestampsAhead, and not for one slow clock
    interval: 1m
    input_series:
      - series: flower_clock_commit_lead_seconds{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-0"}
        values: 0x20
      - series: flower_clock_commit_lead_seconds{namespace="shop", flower_cluster="orders", flower_group="0", pod="orders-g0-1"}
        values: 7200x20
      - series: flower_clock_commit_lead_seconds{namespace="shop", flower_cluster="orders", flower_group="1", pod="orders-g1-0"}
        values: 7200-60x20
    alert_rule_test:
      - eval_time: 6m
        alertname: FlowerTimestampsAhead
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, flower_group: "1" }
            exp_annotations:
              summary: Commit timestamps of shop/orders are in the future
              description: tx.now stands still, and restores to recent times are refused.
              runbook_url: RUNBOOKS/availability.md#flowertimestampsahead
  - name: CertificateExpiring
    interval: 1m
    input_series:
      - series: flower_tls_certificate_expiry_timestamp_seconds{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 606000x60
      - series: flower_tls_ca_expiry_timestamp_seconds{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 99999999x60
    alert_rule_test:
      - { eval_time: 20m, alertname: FlowerCertificateExpiring, exp_alerts: [] }
      - eval_time: 40m
        alertname: FlowerCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: A TLS certificate of shop/orders expires soon
              description: After it expires, peers, clients and the operator cannot connect.
              runbook_url: RUNBOOKS/availability.md#flowercertificateexpiring
  - name: CertificateExpiring, for a one-hour certificate only when its renewal is overdue
    interval: 1m
    input_series:
      - series: flower_tls_certificate_expiry_timestamp_seconds{namespace="shop", flower_cluster="renewed"}
        values: 3600x40 6000x20
      - series: flower_tls_certificate_expiry_timestamp_seconds{namespace="shop", flower_cluster="overdue"}
        values: 3600x60
      - series: flower_operator_cluster_certificate_lifetime_seconds{namespace="shop", flower_cluster="renewed"}
        values: 3600x60
      - series: flower_operator_cluster_certificate_lifetime_seconds{namespace="shop", flower_cluster="overdue"}
        values: 3600x60
    alert_rule_test:
      - { eval_time: 40m, alertname: FlowerCertificateExpiring, exp_alerts: [] }
      - eval_time: 53m
        alertname: FlowerCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: critical, namespace: shop, flower_cluster: overdue }
            exp_annotations:
              summary: A TLS certificate of shop/overdue expires soon
              description: After it expires, peers, clients and the operator cannot connect.
              runbook_url: RUNBOOKS/availability.md#flowercertificateexpiring
  - name: Misconfigured, and not for a backfill or a Secret that arrives a little late
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Accepted", reason="MemoryTooSmall"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="ReferencesResolved", reason="SecretMissing"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="CertificateValid", reason="CertificateExpired"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="VolumesExpandable", reason="ExpansionUnsupported"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="AppDeployed", reason="BundleRefused"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="MemoryAtRisk", reason="MemoryLimitTooLow"}
        values: 1x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="AppDeployed", reason="Building"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="MemoryAtRisk", reason="MemorySufficient"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="Accepted", reason="Valid"}
        values: 1x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="ReferencesResolved", reason="SecretMissing"}
        values: 0x2 stale
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerMisconfigured, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerMisconfigured
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: Accepted, reason: MemoryTooSmall }
            exp_annotations:
              summary: shop/orders reports MemoryTooSmall
              description: The message of the condition Accepted names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: ReferencesResolved, reason: SecretMissing }
            exp_annotations:
              summary: shop/orders reports SecretMissing
              description: The message of the condition ReferencesResolved names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: CertificateValid, reason: CertificateExpired }
            exp_annotations:
              summary: shop/orders reports CertificateExpired
              description: The message of the condition CertificateValid names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: VolumesExpandable, reason: ExpansionUnsupported }
            exp_annotations:
              summary: shop/orders reports ExpansionUnsupported
              description: The message of the condition VolumesExpandable names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: AppDeployed, reason: BundleRefused }
            exp_annotations:
              summary: shop/orders reports BundleRefused
              description: The message of the condition AppDeployed names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: MemoryAtRisk, reason: MemoryLimitTooLow }
            exp_annotations:
              summary: shop/orders reports MemoryLimitTooLow
              description: The message of the condition MemoryAtRisk names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
  - name: NotReady across changes of the reason, and not for hibernation
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Ready", reason="Progressing"}
        values: 0x19 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Ready", reason="NotAvailable"}
        values: _x20 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="asleep", condition="Ready", reason="Hibernated"}
        values: 0x40
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="Ready", reason="Healthy"}
        values: 1x40
    alert_rule_test:
      - { eval_time: 29m, alertname: FlowerNotReady, exp_alerts: [] }
      - eval_time: 35m
        alertname: FlowerNotReady
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: shop/orders has not been Ready for 30 minutes
              description: A change or a repair is slow or stuck. status.plan says what the operator is waiting for.
              runbook_url: RUNBOOKS/availability.md#flowernotready
  - name: the dashboard's quantiles of counts are whole numbers
    interval: 1m
    input_series:
      - series: flower_propagation_cells_bucket{le="1"}
        values: 0+60x10
      - series: flower_propagation_cells_bucket{le="+Inf"}
        values: 0+60x10
    promql_expr_test:
      - expr: ceil(histogram_quantile(0.5, sum by (le) (rate(flower_propagation_cells_bucket[5m]))))
        eval_time: 10m
        exp_samples: [{ labels: "{}", value: 1 }]
  - name: Misconfigured variables, routes, sidecars and suspensions
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="ReferencesResolved", reason="VariableMissing"}
        values: 0x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="RouteAccepted", reason="RouteRejected"}
        values: 0x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="SidecarsHealthy", reason="ContainerFailing"}
        values: 0x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="BackupsSuspended", reason="Suspended"}
        values: 1x10
    alert_rule_test:
      - eval_time: 6m
        alertname: FlowerMisconfigured
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: ReferencesResolved, reason: VariableMissing }
            exp_annotations:
              summary: shop/orders reports VariableMissing
              description: The message of the condition ReferencesResolved names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: RouteAccepted, reason: RouteRejected }
            exp_annotations:
              summary: shop/orders reports RouteRejected
              description: The message of the condition RouteAccepted names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: SidecarsHealthy, reason: ContainerFailing }
            exp_annotations:
              summary: shop/orders reports ContainerFailing
              description: The message of the condition SidecarsHealthy names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
  - name: Misconfigured by exposed plaintext or an ignored restore, and not by another wait for Ready
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="PlaintextExposed", reason="PlaintextExposed"}
        values: 1x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Ready", reason="RestoreIgnored"}
        values: 0x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="PlaintextExposed", reason="Encrypted"}
        values: 0x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="Ready", reason="Restoring"}
        values: 0x10
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerMisconfigured, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerMisconfigured
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: PlaintextExposed, reason: PlaintextExposed }
            exp_annotations:
              summary: shop/orders reports PlaintextExposed
              description: The message of the condition PlaintextExposed names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: Ready, reason: RestoreIgnored }
            exp_annotations:
              summary: shop/orders reports RestoreIgnored
              description: The message of the condition Ready names the object to correct.
              runbook_url: RUNBOOKS/operator.md#flowermisconfigured
  - name: RolledBack
    interval: 1m
    input_series:
      - series: flower_operator_is_leader{pod="operator"}
        values: 1x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="AppDeployed", reason="RolledBack"}
        values: 0x5 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Stalled", reason="RolledBack"}
        values: 1x5 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="images", condition="Stalled", reason="RollbackUnsafe"}
        values: 1x5 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="AppDeployed", reason="CheckingApp"}
        values: 0x10
    alert_rule_test:
      - eval_time: 2m
        alertname: FlowerRolledBack
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, condition: AppDeployed, reason: RolledBack }
            exp_annotations:
              summary: A new bundle or image of shop/orders failed its checks
              description: The spec is not in effect. The message of the condition AppDeployed says what failed.
              runbook_url: RUNBOOKS/applications.md#flowerrolledback
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: images, condition: Stalled, reason: RollbackUnsafe }
            exp_annotations:
              summary: A new bundle or image of shop/images failed its checks
              description: The spec is not in effect. The message of the condition Stalled says what failed.
              runbook_url: RUNBOOKS/applications.md#flowerrolledback
      - { eval_time: 7m, alertname: FlowerRolledBack, exp_alerts: [] }
  - name: TenantStalled
    interval: 1m
    input_series:
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerPartition", state="Stalled", name="acme", reason="UnknownGroup"}
        values: 0x8 stale
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerPartition", state="Reconciling", name="bolt", reason="Moving"}
        values: 0x10
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerTenantStalled, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerTenantStalled
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, name: acme, reason: UnknownGroup }
            exp_annotations:
              summary: FlowerPartition shop/acme is stalled with UnknownGroup
              description: Nothing in its spec is applied until someone corrects it.
              runbook_url: RUNBOOKS/operator.md#flowertenantstalled
      - { eval_time: 10m, alertname: FlowerTenantStalled, exp_alerts: [] }
  - name: RestoreFailed and ManualBackupFailed last a day
    interval: 1m
    input_series:
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerRestore", state="Stalled", name="oops", reason="RestoreFailed"}
        values: -85800x20
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerBackup", state="Stalled", name="manual", reason="BackupFailed"}
        values: -85800x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="copy", condition="Stalled", reason="RestoreFailed"}
        values: 1x5 stale
    alert_rule_test:
      - eval_time: 2m
        alertname: FlowerRestoreFailed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, name: oops }
            exp_annotations:
              summary: FlowerRestore shop/oops has failed
              description: status.message says why.
              runbook_url: RUNBOOKS/backups.md#flowerrestorefailed
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: copy, reason: RestoreFailed }
            exp_annotations:
              summary: shop/copy cannot be restored from its backup
              description: The cluster serves nothing until then. status.plan.message says why.
              runbook_url: RUNBOOKS/backups.md#flowerrestorefailed
      - eval_time: 2m
        alertname: FlowerManualBackupFailed
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, name: manual }
            exp_annotations:
              summary: FlowerBackup shop/manual has failed
              description: It is not retried. status.message says why.
              runbook_url: RUNBOOKS/backups.md#flowermanualbackupfailed
      - { eval_time: 11m, alertname: FlowerRestoreFailed, exp_alerts: [] }
      - { eval_time: 11m, alertname: FlowerManualBackupFailed, exp_alerts: [] }
  - name: ObjectNotReady
    interval: 1m
    input_series:
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerRestore", state="Reconciling", name="oops", reason="ClusterMissing"}
        values: 0x70
      - series: flower_operator_object_unready_timestamp_seconds{namespace="shop", flower_cluster="orders", kind="FlowerPartition", state="Reconciling", name="acme", reason="Hibernated"}
        values: 0x70
    alert_rule_test:
      - { eval_time: 59m, alertname: FlowerObjectNotReady, exp_alerts: [] }
      - eval_time: 67m
        alertname: FlowerObjectNotReady
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, kind: FlowerRestore, name: oops, reason: ClusterMissing }
            exp_annotations:
              summary: FlowerRestore shop/oops has not been Ready for an hour
              description: Its condition Reconciling says what it is waiting for.
              runbook_url: RUNBOOKS/operator.md#flowerobjectnotready
  - name: QuotaFull
    interval: 1m
    input_series:
      - series: flower_partition_quota_used_ratio{namespace="shop", flower_cluster="orders", pod="a", partition="acme", quota="storage"}
        values: 0.99x10
      - series: flower_partition_quota_used_ratio{namespace="shop", flower_cluster="orders", pod="b", partition="acme", quota="storage"}
        values: 0.99x10
      - series: flower_partition_refusals_per_second{namespace="shop", flower_cluster="orders", pod="a", partition="bolt", quota="calls"}
        values: 3x10
      - series: flower_partition_quota_used_ratio{namespace="shop", flower_cluster="orders", pod="a", partition="fine", quota="storage"}
        values: 0.5x10
      - series: flower_partition_refusals_per_second{namespace="shop", flower_cluster="orders", pod="a", partition="fine", quota="calls"}
        values: 0 3 0x8
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerQuotaFull, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerQuotaFull
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, partition: acme, quota: storage }
            exp_annotations:
              summary: Partition acme of shop/orders is at its storage quota
              description: Its requests are being refused, or soon will be.
              runbook_url: RUNBOOKS/load.md#flowerquotafull
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders, partition: bolt, quota: calls }
            exp_annotations:
              summary: Partition bolt of shop/orders is at its calls quota
              description: Its requests are being refused, or soon will be.
              runbook_url: RUNBOOKS/load.md#flowerquotafull
  - name: DeletionUnprotected
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="DeletionProtected", reason="NotEnforced"}
        values: 0x10
      - series: flower_operator_objects_unprotected{namespace="shop", flower_cluster="tenants", kind="FlowerPartition"}
        values: 2x10
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="fine", condition="DeletionProtected", reason="Enforced"}
        values: 1x10
    alert_rule_test:
      - { eval_time: 4m, alertname: FlowerDeletionUnprotected, exp_alerts: [] }
      - eval_time: 6m
        alertname: FlowerDeletionUnprotected
        exp_alerts:
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: orders }
            exp_annotations:
              summary: The deletion protection of shop/orders or its tenants is not enforced
              description: spec.deletionProtection is set, but the API server would delete the object.
              runbook_url: RUNBOOKS/operator.md#flowerdeletionunprotected
          - exp_labels: { severity: warning, namespace: shop, flower_cluster: tenants }
            exp_annotations:
              summary: The deletion protection of shop/tenants or its tenants is not enforced
              description: spec.deletionProtection is set, but the API server would delete the object.
              runbook_url: RUNBOOKS/operator.md#flowerdeletionunprotected
  - name: Another region's standby and operator silence nothing
    interval: 1m
    input_series:
      - series: flower_is_leader{cluster="east", namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x10
      - series: flower_standby_lag_seconds{cluster="west", namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 3x10
      - series: flower_operator_is_leader{cluster="east"}
        values: 1 stale
      - series: flower_operator_is_leader{cluster="west"}
        values: 1x10
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="FlowerNoLeader", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{cluster="east"}', value: 1 }]
      - expr: count by (cluster) (ALERTS{alertname="FlowerOperatorDown", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{cluster="east"}', value: 1 }]
  - name: QuorumAtRisk spares a rolling update until a pod fails to return
    interval: 1m
    input_series:
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x20
      - series: flower_operator_group_voters{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 3x20
      - series: flower_operator_group_planned_restart_timestamp_seconds{namespace="shop", flower_cluster="orders", flower_group="0"}
        values: 0x2 180x2 360x14
    alert_rule_test:
      - { eval_time: 2m, alertname: FlowerQuorumAtRisk, exp_alerts: [] }
      - { eval_time: 10m, alertname: FlowerQuorumAtRisk, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerQuorumAtRisk", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
  - name: MetricsMissing for a failing or absent target, unless the pod is down or has no PodMonitor
    interval: 1m
    input_series:
      - series: flower_operator_member_up{namespace="shop", flower_cluster="orders", pod="a"}
        values: 1x40
      - series: flower_operator_member_up{namespace="shop", flower_cluster="orders", pod="down"}
        values: 0x40
      - series: up{namespace="shop", flower_cluster="orders", pod="a"}
        values: 1x12 0x12 stale
      - series: flower_operator_cluster_monitored{namespace="shop", flower_cluster="orders"}
        values: 1x30 0x10
    alert_rule_test:
      - { eval_time: 12m, alertname: FlowerMetricsMissing, exp_alerts: [] }
      - { eval_time: 32m, alertname: FlowerMetricsMissing, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerMetricsMissing", alertstate="firing"})
        eval_time: 24m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerMetricsMissing", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
  - name: The alerts on backups need no scrape of the pods, and end with a hibernation
    interval: 1m
    input_series:
      - series: flower_operator_is_leader{pod="operator"}
        values: 1x20
      - series: flower_operator_member_up{namespace="shop", flower_cluster="orders", pod="a"}
        values: 1x17 stale
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Archiving", reason="ArchivingFailed"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="Archiving", reason="BackupKeyMissing"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="BackupVerified", reason="DrillFailed"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="SnapshotsKept", reason="KeepFailed"}
        values: 0x20
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="BackupCopied", reason="CopyFailed"}
        values: 0x20
    alert_rule_test:
      - { eval_time: 19m, alertname: FlowerBackupFailing, exp_alerts: [] }
      - { eval_time: 19m, alertname: FlowerBackupKeyMissing, exp_alerts: [] }
      - { eval_time: 19m, alertname: FlowerBackupUnverified, exp_alerts: [] }
      - { eval_time: 19m, alertname: FlowerBackupKeepFailing, exp_alerts: [] }
      - { eval_time: 19m, alertname: FlowerBackupCopyFailing, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerBackupFailing", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerBackupKeyMissing", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerBackupUnverified", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerBackupKeepFailing", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerBackupCopyFailing", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
  - name: CallsFailing ignores a short burst and callers' mistakes, and many queries do not hide failing mutations
    interval: 1m
    input_series:
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="query", outcome="ok"}
        values: 0+60000x30
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="query", outcome="fault"}
        values: 0+60000x30
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="mutation", outcome="refused"}
        values: 0+60000x30
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="mutation", outcome="ok"}
        values: 0+600x30
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="mutation", outcome="failed"}
        values: 0 600x10 600+60x20
    alert_rule_test:
      - { eval_time: 6m, alertname: FlowerCallsFailing, exp_alerts: [] }
      - { eval_time: 11m, alertname: FlowerCallsFailing, exp_alerts: [] }
      - { eval_time: 25m, alertname: FlowerOverloaded, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (kind) (ALERTS{alertname="FlowerCallsFailing", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{kind="mutation"}', value: 1 }]
  - name: CallsFailing ignores a few exceptions on a quiet cluster
    interval: 1m
    input_series:
      - series: flower_client_calls_total{namespace="shop", flower_cluster="orders", kind="mutation", outcome="failed"}
        values: 0+2x30
    alert_rule_test:
      - { eval_time: 25m, alertname: FlowerCallsFailing, exp_alerts: [] }
  - name: Overloaded
    interval: 1m
    input_series:
      - series: flower_overloaded_requests_total{namespace="shop", flower_cluster="orders"}
        values: 0 600x10 600+60x20
    alert_rule_test:
      - { eval_time: 6m, alertname: FlowerOverloaded, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerOverloaded", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
  - name: CallsSlow
    interval: 1m
    input_series:
      - series: flower_client_call_duration_seconds_bucket{namespace="shop", flower_cluster="orders", kind="query", le="0.512"}
        values: 0+995x15 15825+900x20
      - series: flower_client_call_duration_seconds_bucket{namespace="shop", flower_cluster="orders", kind="query", le="2.048"}
        values: 0+1000x40
      - series: flower_client_call_duration_seconds_bucket{namespace="shop", flower_cluster="orders", kind="query", le="+Inf"}
        values: 0+1000x40
    alert_rule_test:
      - { eval_time: 15m, alertname: FlowerCallsSlow, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (kind) (ALERTS{alertname="FlowerCallsSlow", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{kind="query"}', value: 1 }]
  - name: AuditLinesLost, but not for other lines
    interval: 1m
    input_series:
      - series: flower_log_lines_dropped_total{namespace="shop", flower_cluster="orders", pod="a", stream="other"}
        values: 0+9x80
      - series: flower_log_lines_dropped_total{namespace="shop", flower_cluster="orders", pod="a", stream="audit"}
        values: 0x5 1x75
    alert_rule_test:
      - { eval_time: 5m, alertname: FlowerAuditLinesLost, exp_alerts: [] }
      - { eval_time: 70m, alertname: FlowerAuditLinesLost, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlowerAuditLinesLost", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{ labels: '{pod="a"}', value: 1 }]
  - name: NoRoomForSnapshot
    interval: 1m
    input_series:
      - series: flower_operator_cluster_condition{namespace="shop", flower_cluster="orders", condition="StorageAtRisk", reason="NoRoomForSnapshot"}
        values: 1x20
    alert_rule_test:
      - { eval_time: 10m, alertname: FlowerNoRoomForSnapshot, exp_alerts: [] }
    promql_expr_test:
      - expr: count by (flower_cluster) (ALERTS{alertname="FlowerNoRoomForSnapshot", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{flower_cluster="orders"}', value: 1 }]
  - name: OperatorStalled by errors, but not by an invalid spec
    interval: 1m
    input_series:
      - series: flower_operator_is_leader
        values: 1x40
      - series: flower_operator_backoff_objects
        values: 1x40
      - series: flower_operator_errors_total{category="RefusedByApiServer"}
        values: 0+1x40
      - series: flower_operator_errors_total{category="Forbidden"}
        values: 0x15 1+1x20
    alert_rule_test:
      - { eval_time: 15m, alertname: FlowerOperatorStalled, exp_alerts: [] }
    promql_expr_test:
      - expr: count by () (ALERTS{alertname="FlowerOperatorStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: OperatorStalled without reconciliations, but only while pods run
    interval: 1m
    input_series:
      - series: flower_operator_is_leader
        values: 1x40
      - series: flower_operator_passes_total{outcome="settled"}
        values: 7x40
      - series: flower_operator_member_up{namespace="shop", flower_cluster="orders", pod="a"}
        values: 0x15 1x20
    alert_rule_test:
      - { eval_time: 15m, alertname: FlowerOperatorStalled, exp_alerts: [] }
    promql_expr_test:
      - expr: count by () (ALERTS{alertname="FlowerOperatorStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: OperatorStalled by watches that keep failing
    interval: 1m
    input_series:
      - series: flower_operator_is_leader
        values: 1x40
      - series: flower_operator_watch_errors_total
        values: 0 20x14 20+4x20
    alert_rule_test:
      - { eval_time: 15m, alertname: FlowerOperatorStalled, exp_alerts: [] }
    promql_expr_test:
      - expr: count by () (ALERTS{alertname="FlowerOperatorStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{}', value: 1 }]
  - name: An alert outlasts a move of the operator, and ends with its cluster
    interval: 30s
    input_series:
      - series: flower_operator_is_leader{pod="old"}
        values: 1x10 stale
      - series: flower_operator_is_leader{pod="new"}
        values: _x12 0 1x30
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="orders", flower_group="0", pod="old"}
        values: 0x10 stale
      - series: flower_operator_group_voters{namespace="shop", flower_cluster="orders", flower_group="0", pod="old"}
        values: 3x10 stale
      - series: flower_operator_group_quorum_margin{namespace="shop", flower_cluster="orders", flower_group="0", pod="new"}
        values: _x14 0x6 stale
      - series: flower_operator_group_voters{namespace="shop", flower_cluster="orders", flower_group="0", pod="new"}
        values: _x14 3x6 stale
    alert_rule_test:
      - { eval_time: 11m, alertname: FlowerQuorumAtRisk, exp_alerts: [] }
    promql_expr_test:
      # It is there at every half minute.
      - expr: count_over_time(ALERTS{alertname="FlowerQuorumAtRisk", alertstate="firing"}[7m59s:30s])
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="FlowerQuorumAtRisk", alertstate="firing", severity="warning", namespace="shop", flower_cluster="orders", flower_group="0"}'
            value: 16
