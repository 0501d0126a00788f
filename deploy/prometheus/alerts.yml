# Alert rules for Ashlar. Each `runbook_url` points to a section of docs/operations/alerts.md.
#
# critical: requests fail, or the next failure may make objects unreadable. Act now.
# warning: nothing is at risk yet. Act within days.
groups:
  - name: ashlar
    interval: 1m
    rules:
      - alert: AshlarNodeDown
        expr: up{job="ashlar"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.instance }} is down
          description: Its drives and metadata replicas are unavailable. The other nodes keep serving, but tolerate one failure fewer.
          runbook_url: docs/operations/alerts.md#ashlarnodedown

      - alert: AshlarDataInDanger
        expr: max(ashlar_node_verdict) == 3
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Data or writes are in danger
          description: "Some data cannot be read or written, or one more failure would cause that. Run `ashlar status` for the cause and the fix."
          runbook_url: docs/operations/alerts.md#ashlardataindanger

      - alert: AshlarDriveFailed
        expr: ashlar_node_drive_failed == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A drive of node {{ $labels.instance }} has failed or is missing
          description: Drive {{ $labels.drive }} accepts no writes. Objects with shards on it tolerate one failure fewer until those are rebuilt.
          runbook_url: docs/operations/alerts.md#ashlardrivefailed

      - alert: AshlarGroupWithoutLeader
        expr: max by (group) (ashlar_metadata_leads) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Metadata group {{ $labels.group }} has no leader
          description: Its buckets cannot be read or written.
          runbook_url: docs/operations/alerts.md#ashlargroupwithoutleader

      - alert: AshlarObjectsUnreadable
        expr: sum(increase(ashlar_datapath_unreadable_stripes_total[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: Objects cannot be read
          description: In the last ten minutes, {{ $value | printf "%.0f" }} stripes had too few readable shards. Those reads failed.
          runbook_url: docs/operations/alerts.md#ashlarobjectsunreadable

      # 501 means that a client used an unsupported feature, which is not a failure of the store.
      - alert: AshlarClientsRefused
        expr: |
          sum(rate(ashlar_s3_requests_total{status=~"5..",status!="501"}[5m]))
          / sum(rate(ashlar_s3_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of S3 requests are failing"
          description: They get 5xx responses. Client retries normally absorb up to 1 %.
          runbook_url: docs/operations/alerts.md#ashlarclientsrefused

      # The median, because a write needs space on several drives.
      - alert: AshlarSpaceLow
        expr: quantile(0.5, ashlar_drive_free_bytes / (ashlar_drive_free_bytes + ashlar_drive_used_bytes)) < 0.15
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Half of the drives have less than {{ $value | humanizePercentage }} free space
          description: Uploads get 507 once too few drives have space. Delete data, or add drives or nodes.
          runbook_url: docs/operations/alerts.md#ashlarspacelow

      - alert: AshlarMetadataSpaceLow
        expr: ashlar_node_metadata_free_bytes < 5e9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The data directory of node {{ $labels.instance }} has {{ $value | humanize1024 }}B free
          description: When it fills up, its metadata replicas stop and their groups tolerate one failure fewer.
          runbook_url: docs/operations/alerts.md#ashlarmetadataspacelow

      - alert: AshlarShardsLacking
        expr: |
          sum by (reason) (ashlar_node_repair_slots) > 0
          and sum by (reason) (ashlar_node_repair_slots) >= sum by (reason) (ashlar_node_repair_slots offset 1h)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} shards are {{ $labels.reason }}, and the repair backlog is not shrinking"
          description: Their objects tolerate fewer failures than their profile allows.
          runbook_url: docs/operations/alerts.md#ashlarshardslacking

      - alert: AshlarDriveDamaged
        expr: increase(ashlar_drive_corrupt_units_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: A drive of node {{ $labels.instance }} returned corrupt data (bit rot)
          description: "Drive {{ $labels.drive }}: {{ $value | printf \"%.0f\" }} units failed their checksum in the last hour. Readers got correct data from other drives."
          runbook_url: docs/operations/alerts.md#ashlardrivedamaged

      - alert: AshlarReplicaUnsound
        expr: ashlar_metadata_unsound == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} has an unhealthy replica of metadata group {{ $labels.group }}
          description: The replica is damaged or stopped. The group keeps working while a majority of its replicas is healthy.
          runbook_url: docs/operations/alerts.md#ashlarreplicaunsound

      - alert: AshlarReplicasDiffer
        expr: increase(ashlar_metadata_digest_mismatches_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.instance }} diverged from the other replicas of metadata group {{ $labels.group }}
          description: The replica is repaired automatically. The node's memory or metadata disk may be failing.
          runbook_url: docs/operations/alerts.md#ashlarreplicasdiffer

      # A node whose clock is 5 s off leads no group. Only leaders measure skew; former leaders keep stale values.
      - alert: AshlarClockOff
        expr: |
          max by (voter) (
            abs(ashlar_metadata_clock_skew_seconds) and on (instance, node) ashlar_metadata_leads == 1
          ) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of node {{ $labels.voter }} is {{ $value | printf "%.1f" }} s off
          description: At 5 s the node stops leading metadata groups. At 15 minutes it rejects its clients' signatures.
          runbook_url: docs/operations/alerts.md#ashlarclockoff

      - alert: AshlarNodeCertificateOverdue
        expr: |
          (ashlar_node_certificate_expires_seconds - time()) / 86400
          and on (instance, node) ashlar_node_certificate_overdue == 1
        labels: { severity: warning }
        annotations:
          summary: The certificate of node {{ $labels.node }} was not renewed
          description: In {{ $value | printf "%.0f" }} days it expires, and the other nodes will refuse this node.
          runbook_url: docs/operations/alerts.md#ashlarnodecertificateoverdue

      - alert: AshlarClientCertificateExpires
        expr: (ashlar_s3_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        labels: { severity: warning }
        annotations:
          summary: The S3 certificate of {{ $labels.node }} expires in {{ $value | printf "%.0f" }} days
          description: Clients will refuse to connect after that.
          runbook_url: docs/operations/alerts.md#ashlarclientcertificateexpires

      - alert: AshlarJobStuck
        expr: ashlar_job_stuck + ashlar_job_overdue > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Background job {{ $labels.name }} is stuck or overdue on node {{ $labels.node }}
          description: Run `ashlar jobs` to see its last error.
          runbook_url: docs/operations/alerts.md#ashlarjobstuck

      - alert: AshlarReplicationBehind
        expr: time() - ashlar_replication_recovery_point_timestamp_seconds > 900
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Replication of {{ $labels.bucket }} to {{ $labels.destination }} is behind
          description: Run `ashlar bucket replication status {{ $labels.bucket }}`.
          runbook_url: docs/operations/alerts.md#ashlarreplicationbehind

      - alert: AshlarSiteBehind
        expr: time() - ashlar_site_recovery_point_timestamp_seconds > 900 or ashlar_site_not_covered > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The paired site does not cover this one
          description: Run `ashlar site status`.
          runbook_url: docs/operations/alerts.md#ashlarsitebehind

      - alert: AshlarArchiveBehind
        expr: max(ashlar_job_oldest_age_seconds{name=~"metadata-archive|archive-heads"}) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The metadata archive on the drives is behind
          description: Run `ashlar status` and `ashlar jobs`.
          runbook_url: docs/operations/alerts.md#ashlararchivebehind

      - alert: AshlarEventsLost
        expr: increase(ashlar_events_lost_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: Event notifications for target {{ $labels.target }} were lost
          description: Run `ashlar target list` and `ashlar jobs`.
          runbook_url: docs/operations/alerts.md#ashlareventslost

      - alert: AshlarQuotaNearlyFull
        expr: max without (instance, node) (ashlar_usage_quota_ratio) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} has used over 90 % of a quota
          description: Run `ashlar limits` with `--{{ $labels.kind }}`.
          runbook_url: docs/operations/alerts.md#ashlarquotanearlyfull

      - alert: AshlarHistoryRequestWaiting
        expr: max without (instance, node) (ashlar_history_waiting_buckets) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A request to destroy or weaken locked history is waiting
          description: Run `ashlar status` to see the bucket.
          runbook_url: docs/operations/alerts.md#ashlarhistoryrequestwaiting

      - alert: AshlarHistoryNearlyFull
        expr: max without (instance, node) (ashlar_history_limit_ratio) >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The history of bucket {{ $labels.name }} has used 80 % of its limit
          description: Run `ashlar bucket history` for it.
          runbook_url: docs/operations/alerts.md#ashlarhistorynearlyfull
