# Alerts for Raftsman, as a rule file of Prometheus. The chart turns it into a PrometheusRule, and adds the annotation
# runbook_url if runbookURL is set. docs/guides/runbooks.md has a section for each alert.
#
# The series of members need the labels namespace and name, and the job etcd/NAMESPACE/NAME. The operator's series have
# namespace and name of their own.
groups:
  - name: raftsman.availability
    rules:
      # Either source suffices: the members, or the operator. Members without a cluster have no voters. If no member can be
      # scraped, the operator decides; without it, the cluster counts as down.
      - alert: RaftsmanUnavailable
        expr: |
          max by (namespace, name) (etcd_server_has_leader{job=~"etcd/.+/.+"} and raftsman_voters > 0) == 0
          or (
            max by (namespace, name) (raftsman_cluster_condition{condition="Available"}) == 0
            and on (namespace, name) raftsman_cluster_condition{condition="Initialized"} == 1
            and on (namespace, name) raftsman_cluster_members{kind="desired"} > 0
            unless on (namespace, name) raftsman_cluster_standby == 1
          )
          or (
            2 * count by (namespace, name) (raftsman_ready == 0 and etcd_server_is_learner == 0 and raftsman_voters > 0)
            >= on (namespace, name) max by (namespace, name) (raftsman_voters > 0)
            unless on (namespace, name) raftsman_cluster_condition{condition="Initialized"} == 0
          )
          or (
            max by (namespace, name) (up{job=~"etcd/.+/.+"}) == 0
            unless on (namespace, name) raftsman_cluster_condition{condition="Available"}
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no quorum.
          description: Cluster {{ $labels.namespace }}/{{ $labels.name }} serves no writes and no linearizable reads.

      # A Pod that does not exist has no series up, so the ready members are compared with the voters.
      - alert: RaftsmanMemberDown
        expr: |
          (
            max by (namespace, name) (raftsman_voters) - sum by (namespace, name) (raftsman_ready) > 0
            or count by (namespace, name) (up{job=~"etcd/.+/.+"} == 0)
          )
          unless on (namespace, name) raftsman_cluster_condition{condition="Initialized"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member is not ready, or cannot be scraped.
          description: >-
            Members of cluster {{ $labels.namespace }}/{{ $labels.name }} that are not ready or cannot be scraped: {{ $value }}.

      # The cause is not a label of the alert: a change of the cause would restart the 5 minutes. A new learner is unhealthy
      # until it has caught up. Without any leader all members are, and RaftsmanUnavailable says so.
      - alert: RaftsmanMemberUnhealthy
        expr: |
          max by (namespace, name, instance) (raftsman_healthy == 0 and etcd_server_is_learner == 0 and raftsman_voters > 0)
          and on (namespace, name) etcd_server_has_leader{job=~"etcd/.+/.+"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member does not complete its reads or the writes to its log in time.
          description: >-
            Member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} is unhealthy. The metric
            raftsman_unhealthy_cause says why.

      - alert: RaftsmanFrequentElections
        expr: max by (namespace, name) (increase(etcd_server_leader_changes_seen_total{job=~"etcd/.+/.+"}[15m])) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader has changed four times or more in 15 minutes.
          description: >-
            The leader of cluster {{ $labels.namespace }}/{{ $labels.name }} has changed {{ $value | printf "%.0f" }} times in
            15 minutes.

      # The other codes are results of the request itself, such as a compacted revision.
      - alert: RaftsmanRequestsFailing
        expr: |
          sum by (namespace, name) (rate(grpc_server_handled_total{
            job=~"etcd/.+/.+", grpc_type="unary", grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|DataLoss"
          }[5m]))
          / sum by (namespace, name) (rate(grpc_server_handled_total{job=~"etcd/.+/.+", grpc_type="unary"}[5m]))
          > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests fail.
          description: >-
            {{ $value | humanizePercentage }} of the requests to cluster {{ $labels.namespace }}/{{ $labels.name }} fail or are
            rejected.

      - alert: RaftsmanSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (namespace, name, instance, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"etcd/.+/.+"}[5m])
          )) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of a member's log syncs is above 250 ms.
          description: >-
            One percent of the log syncs of member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }}
            take more than {{ $value | humanizeDuration }}.

      - alert: RaftsmanSlowNetwork
        expr: |
          histogram_quantile(0.9, sum by (namespace, name, instance, To, le) (
            rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~"etcd/.+/.+"}[5m])
          )) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 90th percentile of the round trips between two members is above 150 ms.
          description: >-
            A tenth of the round trips from member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }}
            to member {{ $labels.To }} take more than {{ $value | humanizeDuration }}.

      - alert: RaftsmanClockSkew
        expr: abs(raftsman_clock_offset_seconds) > 1 or raftsman_clock_uncertainty_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member's clock differs from the other members' clocks by more than a second.
          description: >-
            The clock of member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} differs by
            {{ $value | humanizeDuration }}.

  - name: raftsman.data
    rules:
      - alert: RaftsmanNoSpace
        expr: max by (namespace, name) (raftsman_no_space) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster rejects puts for lack of disk space.
          description: Cluster {{ $labels.namespace }}/{{ $labels.name }} rejects puts with NOSPACE. Reads and deletes continue.

      - alert: RaftsmanDiskLow
        expr: min by (namespace, name, instance) (raftsman_disk_free_bytes < 2 * raftsman_disk_reserve_bytes)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member's disk has less than twice its reserve free.
          description: >-
            Member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} has {{ $value | humanize1024 }}B
            of disk space left.

      # Under the operator a diverged member restarts at once and repairs itself, so this is a divergence that lasts.
      - alert: RaftsmanDiverged
        expr: |
          max by (namespace, name) (
            raftsman_diverged > 0 or raftsman_diverged_members > 0
            or (raftsman_suspected_index > raftsman_attested_index and etcd_server_is_leader == 1)
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The members have different states.
          description: The members of cluster {{ $labels.namespace }}/{{ $labels.name }} have different states at the same log index.

      # A member replaces a damaged store as soon as another member has an intact one, so this is damage that lasts.
      - alert: RaftsmanStoreDamaged
        expr: max by (namespace, name, instance) (raftsman_store_damaged > 0)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: A part of a member's store is unreadable, and has not been repaired.
          description: >-
            Member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} has had a damaged store for
            10 minutes.

      - alert: RaftsmanMemberRebuilding
        expr: max by (namespace, name, instance) (raftsman_is_rebuilding > 0 or raftsman_lost_entries > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A member has not finished the repair of its store or log.
          description: >-
            Member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} has been waiting for data from
            its peers for 30 minutes.

      # The leader judges whether uploads are late, because it knows the interval. The operator repeats its verdict.
      - alert: RaftsmanArchiveFailing
        expr: |
          max by (namespace, name) (raftsman_archive_healthy) == 0
          or (
            max by (namespace, name) (
              raftsman_cluster_condition{condition="Archiving"} == 0 or raftsman_cluster_archive_rpo_seconds == Inf
            )
            and on (namespace, name) raftsman_cluster_members{kind="ready"} > 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The archive is out of date, or cannot be restored.
          description: The recent writes of cluster {{ $labels.namespace }}/{{ $labels.name }} cannot be restored from its archive.

      # Only a verified backup can raise this alert. If a schedule stops verifying, RaftsmanBackupsFailing reports that.
      - alert: RaftsmanArchiveUnproven
        expr: max by (namespace, name) (raftsman_archive_proof_failed or raftsman_cluster_condition{condition="ArchiveUnproven"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A verified backup has found the archive damaged, or could not test it.
          description: >-
            A part of the archive of cluster {{ $labels.namespace }}/{{ $labels.name }} is damaged or unchecked.
            {{- $of := printf "_timestamp_seconds{namespace=%q,name=%q}" $labels.namespace $labels.name }}
            {{- with query (print "raftsman_archive_proven_from" $of) }} It is proven from {{ first . | value | humanizeTimestamp }}{{ end }}
            {{- with query (print "raftsman_archive_proven_until" $of) }} to {{ first . | value | humanizeTimestamp }}{{ end }}
            {{- with query (print "raftsman_archive_last_proof" $of) }}, as of {{ first . | value | humanizeTimestamp }}.{{ end }}

      # An idle source reports only once a minute. A lag alone may be explained by a long archive interval.
      - alert: RaftsmanStandbyBehind
        expr: |
          max by (namespace, name) (raftsman_standby_following) == 0
          or (
            max by (namespace, name) (raftsman_standby_lag_seconds) > 120
            and on (namespace, name) raftsman_standby_lag_revisions > 0
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A standby does not follow its source, or cannot keep up.
          description: A failover to cluster {{ $labels.namespace }}/{{ $labels.name }} would lose more writes than expected.

      # A hibernated cluster cannot be backed up, and does not change. A standby's source is backed up instead.
      - alert: RaftsmanBackupsFailing
        expr: |
          max by (namespace, name, schedule) (raftsman_backup_schedule_ready) == 0
          unless on (namespace, name) raftsman_cluster_members{kind="desired"} == 0
          unless on (namespace, name) raftsman_cluster_standby == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A schedule takes no backups, or its last backup has failed.
          description: >-
            RaftBackupSchedule {{ $labels.schedule }} does not back up cluster {{ $labels.namespace }}/{{ $labels.name }}.

      - alert: RaftsmanNotLocationOwner
        expr: max by (namespace, name) (raftsman_archive_owner) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster does not own its backup location.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.name }} keeps archiving, but prunes nothing, and a restore may not choose
            its data.

      # The label schedule is empty if the leader's own pruning has failed.
      - alert: RaftsmanPruningFailing
        expr: max by (namespace, name, schedule) (raftsman_backup_pruning_failed) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Old backups cannot be deleted, or a backup is damaged.
          description: >-
            Pruning the backups of cluster {{ $labels.namespace }}/{{ $labels.name }} has failed, or has found a damaged backup.

  - name: raftsman.security
    rules:
      # The operator renews a certificate when a third of its lifetime is left.
      - alert: RaftsmanCertificateExpiring
        expr: |
          min by (namespace, name) (
            raftsman_tls_certificate_expiry_timestamp_seconds - time() < raftsman_tls_certificate_lifetime_seconds / 6
            or raftsman_tls_ca_expiry_timestamp_seconds - time() < 7 * 86400
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member's certificate is in the last sixth of its lifetime, or its CAs expire within a week.
          description: >-
            A certificate of cluster {{ $labels.namespace }}/{{ $labels.name }} expires in {{ $value | humanizeDuration }}.

      - alert: RaftsmanClientCertificateExpiring
        expr: |
          min by (namespace, name, user) (
            raftsman_tls_client_certificate_expiry_timestamp_seconds - time()
            < raftsman_tls_client_certificate_lifetime_seconds / 6
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A client is connected with a certificate that has expired or is in the last sixth of its lifetime.
          description: >-
            User {{ $labels.user }} of cluster {{ $labels.namespace }}/{{ $labels.name }} cannot reconnect after its certificate
            has expired, unless it loads a renewed one.

      - alert: RaftsmanHandshakesFailing
        expr: sum by (namespace, name) (rate(raftsman_tls_handshake_failures_total{port="client"}[5m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: The client port keeps rejecting connections.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.name }} rejects {{ $value | humanize }} TLS handshakes per second.

      - alert: RaftsmanCertificateInvalid
        expr: max by (namespace, name, instance) (raftsman_tls_reload_failed) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member cannot use its new certificate files.
          description: >-
            Member {{ $labels.instance }} of cluster {{ $labels.namespace }}/{{ $labels.name }} keeps its previous certificates,
            because the current files are invalid.

      # Clients renew an expired token after it was denied, so that is no fault.
      - alert: RaftsmanRequestsDenied
        expr: sum by (namespace, name) (rate(raftsman_denied_requests_total{reason!="invalid_token"}[5m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: The cluster keeps denying requests.
          description: >-
            Cluster {{ $labels.namespace }}/{{ $labels.name }} denies {{ $value | humanize }} requests per second.

  - name: raftsman.operator
    rules:
      - alert: RaftsmanStalled
        expr: max by (namespace, name) (raftsman_cluster_condition{condition="Stalled"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The operator cannot continue without a person.
          description: RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has the condition Stalled.

      - alert: RaftsmanDegraded
        expr: |
          max by (namespace, name) (raftsman_cluster_condition{condition="Initialized"}) == 1
          unless on (namespace, name) raftsman_cluster_condition{condition="Degraded"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster may survive fewer failures than its spec provides for.
          description: RaftCluster {{ $labels.namespace }}/{{ $labels.name }} has the condition Degraded, or its state is unknown.

      - alert: RaftsmanOperatorDown
        expr: absent(raftsman_operator_active)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No active operator is scraped.
          description: No operator of Raftsman reports metrics. Failed members are not replaced, and certificates are not renewed.
