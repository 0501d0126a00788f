# Each alert fires for the series that is bad enough, and for no other: a sound one, or one just below, stands beside it.
# Run by cluster-tests/python/monitoring, or by `promtool test rules`.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a node does not answer for two minutes; another one comes back before
    interval: 1m
    input_series:
      - { series: 'up{job="ashlar",instance="n1:9200"}', values: 1x4 0x10 }
      - { series: 'up{job="ashlar",instance="n2:9200"}', values: 1x4 0 0 1x10 }
      - { series: 'up{job="other",instance="n3:9100"}', values: 0x15 }
    alert_rule_test:
      - { alertname: AshlarNodeDown, eval_time: 6m }
      - alertname: AshlarNodeDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: critical, job: ashlar, instance: "n1:9200" }
            exp_annotations:
              summary: Node n1:9200 is down
              description: Its drives and metadata replicas are unavailable. The other nodes keep serving, but tolerate one failure fewer.
              runbook_url: docs/operations/alerts.md#ashlarnodedown

  - name: one node sees danger for two minutes; it had been over before
    interval: 1m
    input_series:
      - { series: 'ashlar_node_verdict{node="1"}', values: 0 3 0 0 2x10 }
      - { series: 'ashlar_node_verdict{node="2"}', values: 0 3 0 0 3x10 }
    alert_rule_test:
      - { alertname: AshlarDataInDanger, eval_time: 5m }
      - alertname: AshlarDataInDanger
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Data or writes are in danger
              description: "Some data cannot be read or written, or one more failure would cause that. Run `ashlar status` for the cause and the fix."
              runbook_url: docs/operations/alerts.md#ashlardataindanger

  - name: a drive fails; another one is back within five minutes
    interval: 1m
    input_series:
      - { series: 'ashlar_node_drive_failed{instance="n1:9200",node="1",drive="d1"}', values: 0 1x10 }
      - { series: 'ashlar_node_drive_failed{instance="n1:9200",node="1",drive="d2"}', values: 0 1x3 0x7 }
    alert_rule_test:
      - { alertname: AshlarDriveFailed, eval_time: 5m }
      - alertname: AshlarDriveFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, instance: "n1:9200", node: "1", drive: d1 }
            exp_annotations:
              summary: A drive of node n1:9200 has failed or is missing
              description: Drive d1 accepts no writes. Objects with shards on it tolerate one failure fewer until those are rebuilt.
              runbook_url: docs/operations/alerts.md#ashlardrivefailed

  - name: a data directory has little space
    interval: 1m
    input_series:
      - { series: 'ashlar_node_metadata_free_bytes{instance="n1:9200",node="1"}', values: 4294967296x10 }
      - { series: 'ashlar_node_metadata_free_bytes{instance="n2:9200",node="2"}', values: 5000000000x10 }
    alert_rule_test:
      - { alertname: AshlarMetadataSpaceLow, eval_time: 4m }
      - alertname: AshlarMetadataSpaceLow
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1" }
            exp_annotations:
              summary: The data directory of node n1:9200 has 4GiB free
              description: When it fills up, its metadata replicas stop and their groups tolerate one failure fewer.
              runbook_url: docs/operations/alerts.md#ashlarmetadataspacelow

  - name: a group has no leader for a minute; another one elects the next within it
    interval: 1m
    input_series:
      - { series: 'ashlar_metadata_leads{node="1",group="3"}', values: 1 0x10 }
      - { series: 'ashlar_metadata_leads{node="2",group="3"}', values: 0x10 }
      - { series: 'ashlar_metadata_leads{node="1",group="4"}', values: 1 0x10 }
      - { series: 'ashlar_metadata_leads{node="2",group="4"}', values: 0 0 1x10 }
    alert_rule_test:
      - { alertname: AshlarGroupWithoutLeader, eval_time: 1m }
      - alertname: AshlarGroupWithoutLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, group: "3" }
            exp_annotations:
              summary: Metadata group 3 has no leader
              description: Its buckets cannot be read or written.
              runbook_url: docs/operations/alerts.md#ashlargroupwithoutleader

  - name: stripes could not be read, on two nodes
    interval: 1m
    input_series:
      - { series: 'ashlar_datapath_unreadable_stripes_total{node="1"}', values: 7x20 8x30 }
      - { series: 'ashlar_datapath_unreadable_stripes_total{node="2"}', values: 0x20 2x30 }
    alert_rule_test:
      - { alertname: AshlarObjectsUnreadable, eval_time: 20m }
      - alertname: AshlarObjectsUnreadable
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: Objects cannot be read
              description: In the last ten minutes, 3 stripes had too few readable shards. Those reads failed.
              runbook_url: docs/operations/alerts.md#ashlarobjectsunreadable
      - { alertname: AshlarObjectsUnreadable, eval_time: 35m }

  - name: fewer than one request in a hundred fails, then one in fifty; what Ashlar does not do is no failure
    interval: 1m
    input_series:
      - { series: 'ashlar_s3_requests_total{node="a",operation="GetObject",status="200"}', values: 0+980x60 }
      - { series: 'ashlar_s3_requests_total{node="a",operation="GetObject",status="503"}', values: 0+10x30 320+20x30 }
      - { series: 'ashlar_s3_requests_total{node="b",operation="PutObject",status="501"}', values: 0+100x30 3000x30 }
    alert_rule_test:
      - { alertname: AshlarClientsRefused, eval_time: 35m }
      - alertname: AshlarClientsRefused
        eval_time: 36m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 2% of S3 requests are failing
              description: They get 5xx responses. Client retries normally absorb up to 1 %.
              runbook_url: docs/operations/alerts.md#ashlarclientsrefused

  - name: one of three drives is nearly full, then two
    interval: 1m
    input_series:
      - { series: 'ashlar_drive_free_bytes{drive="d1"}', values: 15x30 12x30 }
      - { series: 'ashlar_drive_used_bytes{drive="d1"}', values: 85x30 88x30 }
      - { series: 'ashlar_drive_free_bytes{drive="d2"}', values: 12x60 }
      - { series: 'ashlar_drive_used_bytes{drive="d2"}', values: 88x60 }
      - { series: 'ashlar_drive_free_bytes{drive="d3"}', values: 90x60 }
      - { series: 'ashlar_drive_used_bytes{drive="d3"}', values: 10x60 }
    alert_rule_test:
      - { alertname: AshlarSpaceLow, eval_time: 45m }
      - alertname: AshlarSpaceLow
        eval_time: 46m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Half of the drives have less than 12% free space
              description: Uploads get 507 once too few drives have space. Delete data, or add drives or nodes.
              runbook_url: docs/operations/alerts.md#ashlarspacelow

  - name: missing shards stay as many; crowded ones become fewer
    interval: 1m
    input_series:
      - { series: 'ashlar_node_repair_slots{node="1",reason="missing"}', values: 40x200 }
      - { series: 'ashlar_node_repair_slots{node="2",reason="missing"}', values: 2x200 }
      - { series: 'ashlar_node_repair_slots{node="1",reason="crowded"}', values: 900-1x200 }
    alert_rule_test:
      - { alertname: AshlarShardsLacking, eval_time: 119m }
      - alertname: AshlarShardsLacking
        eval_time: 120m
        exp_alerts:
          - exp_labels: { severity: warning, reason: missing }
            exp_annotations:
              summary: 42 shards are missing, and the repair backlog is not shrinking
              description: Their objects tolerate fewer failures than their profile allows.
              runbook_url: docs/operations/alerts.md#ashlarshardslacking

  - name: a drive returned other bytes; another one did so long ago
    interval: 1m
    input_series:
      - { series: 'ashlar_drive_corrupt_units_total{instance="n1:9200",drive="d1"}', values: 0x70 2x10 }
      - { series: 'ashlar_drive_corrupt_units_total{instance="n1:9200",drive="d2"}', values: 0 5x80 }
    alert_rule_test:
      - alertname: AshlarDriveDamaged
        eval_time: 75m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", drive: d1 }
            exp_annotations:
              summary: A drive of node n1:9200 returned corrupt data (bit rot)
              description: "Drive d1: 2 units failed their checksum in the last hour. Readers got correct data from other drives."
              runbook_url: docs/operations/alerts.md#ashlardrivedamaged

  - name: a replica stopped; another one was replaced within minutes
    interval: 1m
    input_series:
      - { series: 'ashlar_metadata_unsound{instance="n1:9200",node="1",group="3"}', values: 0 1x30 }
      - { series: 'ashlar_metadata_unsound{instance="n2:9200",node="2",group="3"}', values: 0 1x13 0x20 }
    alert_rule_test:
      - { alertname: AshlarReplicaUnsound, eval_time: 15m }
      - alertname: AshlarReplicaUnsound
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1", group: "3" }
            exp_annotations:
              summary: Node n1:9200 has an unhealthy replica of metadata group 3
              description: The replica is damaged or stopped. The group keeps working while a majority of its replicas is healthy.
              runbook_url: docs/operations/alerts.md#ashlarreplicaunsound

  - name: a replica differed
    interval: 1m
    input_series:
      - { series: 'ashlar_metadata_digest_mismatches_total{instance="n1:9200",node="1",group="3"}', values: 0x10 1x80 }
      - { series: 'ashlar_metadata_digest_mismatches_total{instance="n2:9200",node="2",group="3"}', values: 4x90 }
    alert_rule_test:
      - alertname: AshlarReplicasDiffer
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1", group: "3" }
            exp_annotations:
              summary: Node n1:9200 diverged from the other replicas of metadata group 3
              description: The replica is repaired automatically. The node's memory or metadata disk may be failing.
              runbook_url: docs/operations/alerts.md#ashlarreplicasdiffer
      - { alertname: AshlarReplicasDiffer, eval_time: 80m }

  - name: a clock is behind; another is off by less, and a node that leads no more still shows what it measured
    interval: 1m
    input_series:
      - { series: 'ashlar_metadata_leads{instance="n1:9200",node="1",group="0"}', values: 1x20 }
      - { series: 'ashlar_metadata_leads{instance="n2:9200",node="2",group="0"}', values: 0x20 }
      - { series: 'ashlar_metadata_clock_skew_seconds{instance="n1:9200",node="1",voter="2"}', values: -1.5x20 }
      - { series: 'ashlar_metadata_clock_skew_seconds{instance="n1:9200",node="1",voter="3"}', values: 1x20 }
      - { series: 'ashlar_metadata_clock_skew_seconds{instance="n2:9200",node="2",voter="3"}', values: 7x20 }
    alert_rule_test:
      - { alertname: AshlarClockOff, eval_time: 4m }
      - alertname: AshlarClockOff
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, voter: "2" }
            exp_annotations:
              summary: The clock of node 2 is 1.5 s off
              description: At 5 s the node stops leading metadata groups. At 15 minutes it rejects its clients' signatures.
              runbook_url: docs/operations/alerts.md#ashlarclockoff

  - name: certificates, 28 days before the one of the nodes ends and 14 before that for clients
    interval: 1h
    input_series:
      - { series: 'ashlar_node_certificate_overdue{instance="n1:9200",node="1"}', values: 1x30 }
      - { series: 'ashlar_node_certificate_overdue{instance="n2:9200",node="2"}', values: 0x30 }
      - { series: 'ashlar_node_certificate_expires_seconds{instance="n1:9200",node="1"}', values: 2505600x30 }
      - { series: 'ashlar_node_certificate_expires_seconds{instance="n2:9200",node="2"}', values: 2505600x30 }
      - { series: 'ashlar_s3_certificate_expiry_timestamp_seconds{node="n1:9000"}', values: 1292400x30 }
      - { series: 'ashlar_s3_certificate_expiry_timestamp_seconds{node="n2:9000"}', values: 1296000x30 }
    alert_rule_test:
      - alertname: AshlarNodeCertificateOverdue
        eval_time: 24h
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1" }
            exp_annotations:
              summary: The certificate of node 1 was not renewed
              description: In 28 days it expires, and the other nodes will refuse this node.
              runbook_url: docs/operations/alerts.md#ashlarnodecertificateoverdue
      - { alertname: AshlarClientCertificateExpires, eval_time: 23h }
      - alertname: AshlarClientCertificateExpires
        eval_time: 24h
        exp_alerts:
          - exp_labels: { severity: warning, node: "n1:9000" }
            exp_annotations:
              summary: The S3 certificate of n1:9000 expires in 14 days
              description: Clients will refuse to connect after that.
              runbook_url: docs/operations/alerts.md#ashlarclientcertificateexpires

  - name: a job that is stuck, one that is overdue, and one that is well
    interval: 1m
    input_series:
      - { series: 'ashlar_job_stuck{instance="n1:9200",node="1",name="repair"}', values: 1x10 }
      - { series: 'ashlar_job_overdue{instance="n1:9200",node="1",name="repair"}', values: 0x10 }
      - { series: 'ashlar_job_stuck{instance="n1:9200",node="1",name="scrub"}', values: 0x10 }
      - { series: 'ashlar_job_overdue{instance="n1:9200",node="1",name="scrub"}', values: 1x10 }
      - { series: 'ashlar_job_stuck{instance="n1:9200",node="1",name="orphans"}', values: 0x10 }
      - { series: 'ashlar_job_overdue{instance="n1:9200",node="1",name="orphans"}', values: 0x10 }
    alert_rule_test:
      - { alertname: AshlarJobStuck, eval_time: 4m }
      - alertname: AshlarJobStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1", name: repair }
            exp_annotations:
              summary: Background job repair is stuck or overdue on node 1
              description: Run `ashlar jobs` to see its last error.
              runbook_url: docs/operations/alerts.md#ashlarjobstuck
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1", name: scrub }
            exp_annotations:
              summary: Background job scrub is stuck or overdue on node 1
              description: Run `ashlar jobs` to see its last error.
              runbook_url: docs/operations/alerts.md#ashlarjobstuck

  - name: replication that stands still
    interval: 1m
    input_series:
      - { series: 'ashlar_replication_recovery_point_timestamp_seconds{bucket="a",destination="r/a"}', values: 60x30 }
      - { series: 'ashlar_replication_recovery_point_timestamp_seconds{bucket="b",destination="r/b"}', values: 0+60x30 }
    alert_rule_test:
      - { alertname: AshlarReplicationBehind, eval_time: 15m }
      - alertname: AshlarReplicationBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, bucket: a, destination: r/a }
            exp_annotations:
              summary: Replication of a to r/a is behind
              description: Run `ashlar bucket replication status a`.
              runbook_url: docs/operations/alerts.md#ashlarreplicationbehind

  - name: a paired site that stands still
    interval: 1m
    input_series:
      - { series: 'ashlar_site_recovery_point_timestamp_seconds{node="1"}', values: 60x30 }
      - { series: 'ashlar_site_not_covered{node="1"}', values: 1 1 0x28 }
    alert_rule_test:
      - { alertname: AshlarSiteBehind, eval_time: 15m }
      - alertname: AshlarSiteBehind
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: warning, node: "1" }
            exp_annotations:
              summary: The paired site does not cover this one
              description: Run `ashlar site status`.
              runbook_url: docs/operations/alerts.md#ashlarsitebehind

  - name: metadata archive behind
    interval: 1m
    input_series:
      - { series: 'ashlar_job_oldest_age_seconds{instance="n1:9200",node="1",name="metadata-archive"}', values: 5x10 70+60x20 }
      - { series: 'ashlar_job_oldest_age_seconds{instance="n1:9200",node="1",name="lifecycle"}', values: 500x31 }
    alert_rule_test:
      - { alertname: AshlarArchiveBehind, eval_time: 10m }
      - alertname: AshlarArchiveBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The metadata archive on the drives is behind
              description: Run `ashlar status` and `ashlar jobs`.
              runbook_url: docs/operations/alerts.md#ashlararchivebehind

  - name: lost events
    interval: 1m
    input_series:
      - { series: 'ashlar_events_lost_total{instance="n1:9200",node="1",target="down"}', values: 0 0 1x30 }
      - { series: 'ashlar_events_lost_total{instance="n1:9200",node="1",target="up"}', values: 7x32 }
    alert_rule_test:
      - { alertname: AshlarEventsLost, eval_time: 1m }
      - alertname: AshlarEventsLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, instance: "n1:9200", node: "1", target: down }
            exp_annotations:
              summary: Event notifications for target down were lost
              description: Run `ashlar target list` and `ashlar jobs`.
              runbook_url: docs/operations/alerts.md#ashlareventslost
      - { alertname: AshlarEventsLost, eval_time: 18m }

  - name: a quota fills
    interval: 1m
    input_series:
      - { series: 'ashlar_usage_quota_ratio{node="1",kind="user",name="ann"}', values: 0.95x10 }
      - { series: 'ashlar_usage_quota_ratio{node="1",kind="bucket",name="logs"}', values: 0.89x10 }
    alert_rule_test:
      - alertname: AshlarQuotaNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, kind: user, name: ann }
            exp_annotations:
              summary: The user ann has used over 90 % of a quota
              description: Run `ashlar limits` with `--user`.
              runbook_url: docs/operations/alerts.md#ashlarquotanearlyfull

  - name: a request waits for the history lock
    interval: 1m
    input_series:
      - { series: 'ashlar_history_waiting_buckets{node="1"}', values: 0 0 1x5 }
    alert_rule_test:
      - { alertname: AshlarHistoryRequestWaiting, eval_time: 1m }
      - alertname: AshlarHistoryRequestWaiting
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: A request to destroy or weaken locked history is waiting
              description: Run `ashlar status` to see the bucket.
              runbook_url: docs/operations/alerts.md#ashlarhistoryrequestwaiting

  - name: history nears its limit
    interval: 1m
    input_series:
      - { series: 'ashlar_history_limit_ratio{node="1",name="photos"}', values: 0.8x10 }
      - { series: 'ashlar_history_limit_ratio{node="1",name="purged"}', values: 0.9x3 stale }
    alert_rule_test:
      - { alertname: AshlarHistoryNearlyFull, eval_time: 4m }
      - alertname: AshlarHistoryNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: warning, name: photos }
            exp_annotations:
              summary: The history of bucket photos has used 80 % of its limit
              description: Run `ashlar bucket history` for it.
              runbook_url: docs/operations/alerts.md#ashlarhistorynearlyfull
