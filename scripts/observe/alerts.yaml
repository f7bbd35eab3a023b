# Alert rules for Prometheus, based on the metrics that `ringway node` serves at /metrics. The job is called ringway
# (README.md has both).
groups:
  - name: ringway
    rules:
      - alert: RingwayDown
        expr: up{job="ringway"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Its admin endpoint cannot be scraped. The others go on while a majority of each group runs.
      - alert: RingwayNotReady
        expr: ringway_node_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "`ringway status` tells why. Catching up after a start may take as long as its data takes."
      - alert: RingwayProblem
        expr: ringway_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} problems of the kind {{ $labels.kind }}"
          description: "`ringway status` names them, and says what helps."
      - alert: RingwayFileLost
        expr: ringway_problems{kind="file_lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds {{ $value }} files on no node"
          description: "`ringway status` names them. Start the node that had them, or restore them from a backup."
      - alert: RingwayShardFull
        expr: ringway_problems{kind="shard_full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.instance }} take no writes for lack of space"
          description: "`ringway cluster` names the full disks. Add space or delete files; writes resume by themselves."
      - alert: RingwayEngineMissing
        expr: ringway_problems{kind="engine_missing"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The engines of {{ $value }} shards run nowhere, as {{ $labels.instance }} sees it"
          description: "`ringway cluster` names the shards and the cause."
      - alert: RingwayNoLeader
        expr: ringway_group_leader_known == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader of group {{ $labels.group }}"
          description: Where no node knows one, a majority is down or cut off, and writes are refused.
      - alert: RingwayGroupStopped
        expr: ringway_group_role{role="stopped"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has stopped on {{ $labels.instance }}"
          description: A write of its log failed. Its log tells why; look at the disk, then restart the node.
      - alert: RingwayElections
        expr: changes(ringway_group_term[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} elects again and again"
          description: The leader is slow to answer; the disk of its log, its processors or the network are too busy.
      - alert: RingwayDamagedSegments
        expr: ringway_shard_damaged_segments > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} segments of shard {{ $labels.shard }} on {{ $labels.instance }} are damaged"
          description: Its disk has given other bytes than were written.
      - alert: RingwayVerificationLate
        expr: time() - ringway_shard_oldest_verification_seconds > 21 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not read a segment of shard {{ $labels.shard }} for 21 days"
          description: The scrub does not keep up; its share `transfer.scrub_share` may be too small.
      - alert: RingwayFilesChanged
        expr: ringway_shard_changed_files > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} registered files of shard {{ $labels.shard }} on {{ $labels.instance }} were changed"
          description: "`ringway status` names them; `ringway repair` restores them or registers the new content."
      - alert: RingwayManifestsDiffer
        expr: ringway_shard_parted_nodes > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has another manifest of shard {{ $labels.shard }} than other nodes"
          description: Stop the node that differs from all others, and run `ringway rejoin` there.
      - alert: RingwaySegmentsUnavailable
        expr: ringway_shard_unavailable_seconds > 300
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds no source for segments of shard {{ $labels.shard }}"
          description: "`ringway status` names them, and why. Everything else goes on."
      - alert: RingwayDiskFull
        expr: ringway_shard_paused == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: Fetching resumes by itself when there is room.
      - alert: RingwayDiskFills
        expr: >-
          ringway_disk_free_bytes < 0.1 * ringway_disk_size_bytes
          or predict_linear(ringway_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left, or is full within a day"
          description: A node whose disk is full fetches nothing. Delete segments, or move the node to a larger disk.
      - alert: RingwayMemberSilent
        expr: ringway_member_silent_seconds > 120
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not heard node {{ $labels.member }} for {{ $value | humanizeDuration }}"
          description: "`ringway cluster` shows whether the others hear it. Start it, or remove it from the cluster."
      - alert: RingwayClockDiffers
        expr: abs(ringway_clock_timestamp_seconds - timestamp(ringway_clock_timestamp_seconds)) > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }}"
          description: Certificates and tokens end by the clock. Replication does not depend on it.
      - alert: RingwayLagging
        expr: ringway_shard_lag_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks a segment of shard {{ $labels.shard }} for {{ $value | humanizeDuration }}"
          description: It is fetched more slowly than what is registered, or no source gives it.
      - alert: RingwayLagGrowing
        expr: ringway_shard_lag_bytes > 1e9 and deriv(ringway_shard_lag_bytes[30m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} falls further behind in shard {{ $labels.shard }}"
          description: More is registered than this node receives.
      - alert: RingwayDamagedChunks
        expr: increase(ringway_peer_damaged_chunks_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} sent damaged chunks to {{ $labels.instance }}"
          description: They were refused and fetched again. Its disk or memory may rot; `ringway verify` looks there.
      - alert: RingwaySourceSetAside
        expr: ringway_peer_aside_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has set node {{ $labels.peer }} aside as a source"
          description: Its chunks came damaged three times in ten minutes. It is asked only if nobody else has a segment.
      - alert: RingwaySourceFails
        expr: increase(ringway_peer_failures_total[15m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "Fetches from node {{ $labels.peer }} fail at {{ $labels.instance }}"
          description: Each time it rests for longer; ringway_fetch_failures_total says what ends them.
      - alert: RingwayCheckpointLeases
        expr: increase(ringway_checkpoints_total{outcome="expired"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A checkpoint of shard {{ $labels.shard }} at {{ $labels.instance }} did not end within its lease"
          description: The engine was thawed and nothing registered. Its files take longer to copy, or the disk hangs.
      - alert: RingwayProposalsFail
        expr: increase(ringway_proposals_total{outcome=~"not_taken|unknown|failed"}[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Proposals of {{ $labels.instance }} for shard {{ $labels.shard }} come to nothing: {{ $labels.outcome }}"
          description: No leader takes them in time, or this node's disk refuses.
      - alert: RingwayCommitsSlow
        expr: >-
          histogram_quantile(0.99,
          sum by (job, instance, shard, le) (rate(ringway_proposal_commit_seconds_bucket[10m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits from {{ $labels.instance }} to shard {{ $labels.shard }} take {{ $value | humanizeDuration }}"
          description: One in a hundred takes that long or longer.
      - alert: RingwayCertificateEnds
        expr: ringway_certificate_end_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: Run `ringway status` to see whether the certificate or an issuer ends. Renew it and copy the file; no restart is needed.
      - alert: RingwayStrangers
        expr: increase(ringway_transport_events_total{event="refused"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: Whoever dials has another secret, another cluster or another version. Its log says which.
      - alert: RingwayForeignNames
        expr: >-
          increase(ringway_group_foreign_calls_total[15m]) > 0
          or increase(ringway_foreign_proposals_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A peer of {{ $labels.instance }} spoke in another node's name"
          description: It was refused. Whoever did that holds the cluster's secret.
      - alert: RingwayCommitsUncut
        expr: ringway_uncut_age_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "An engine on {{ $labels.instance }} has commits of {{ $value }} s that no other node has"
          description: A failure of that host would lose them. `ringway status` says why there is no cut.
      - alert: RingwayLargeLoss
        expr: delta(ringway_kept_cuts[15m]) > 0
        labels: {severity: info}
        annotations:
          summary: "Shard {{ $labels.shard }} has lost half of its bytes, by a vacuum or by mistake"
          description: "`ringway deletions list` names the files, and `ringway deletions discard` brings them back."
      - alert: RingwayBackupOld
        expr: min by (job) (ringway_backup_age_seconds) > 2 * 86400 < +Inf
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The last complete backup is {{ $value | humanizeDuration }} old"
          description: Read the output of `ringway backup create`. A backup that lacks a file or a shard does not count.
      - alert: RingwayNoBackup
        expr: min by (job) (ringway_backup_age_seconds) == +Inf
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: No node that answers knows of a complete backup
          description: Run `ringway backup create` regularly, for all shards.
      - alert: RingwayS3Fails
        expr: rate(ringway_s3_failed_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests of S3 keep failing at {{ $labels.instance }}"
          description: The status page has the errors of each operation, and `ringway status` has the problems.
      - alert: RingwayVersionsDiffer
        expr: count(count by (version) (ringway_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: Nodes run different versions for more than a day
          description: An upgrade that was begun has not been ended.
