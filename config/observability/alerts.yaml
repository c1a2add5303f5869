# Alert rules for Prometheus (docs/internals/monitoring/telemetry.md). They expect the job `verdict` for one cluster.
# The gauges of models are NaN without data. `>= 0` keeps such a node out of an average.
# Only rules with the label `page` should wake a person. Each fires once for a cause, not for each node.
groups:
  - name: verdict-cluster
    rules:
      - alert: VerdictUnavailable
        expr: >-
          (
            count by (job) (up{job="verdict"})
            unless on (job) (verdict_raft_leader_known == 1 unless verdict_log_failed == 1)
            unless on (job) verdict_alerts_own_page == 1
          ) or (
            (
              sum by (job) (rate(verdict_http_requests_total{route=~"/v1/decisions.*",status="5xx"}[2m]))
              / sum by (job) (rate(verdict_http_requests_total{route=~"/v1/decisions.*"}[2m])) > 0.05
              or count by (job) (verdict_node_unfit{cause=~"disk_stalled|clock_in_doubt"} == 1)
            )
            unless on (job) verdict_alerts_paging{alert=~"node_.*|cluster_split"} > 0
            unless on (job) verdict_alerts_own_page == 1
          )
        for: 3m
        labels: { severity: critical, page: "true" }
        annotations:
          summary: The cluster has no leader or fails decisions, and cannot page. Run `verdict doctor`.
          runbook: docs/runbook.md#verdictunavailable
      # A node without a leader or a log has an old list of alerts.
      - alert: VerdictClusterPages
        expr: >-
          max by (job, alert) (
            verdict_alerts_paging > 0
            and on (job, instance) max_over_time(verdict_raft_leader_known[2m]) == 1
            unless on (job, instance) verdict_log_failed == 1
          )
          unless on (job) max_over_time(verdict_alerts_pagers[2m]) > 0
        labels: { severity: warning, page: "true" }
        annotations:
          summary: An alert of the cluster pages. `verdict admin alerts list` has its action.
          runbook: docs/runbook.md#verdictclusterpages
  - name: verdict-nodes
    rules:
      - alert: VerdictNodeDown
        expr: up{job="verdict"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The node does not respond. Run `verdict status`.
          runbook: docs/runbook.md#verdictnodedown
      - alert: VerdictNoLeader
        expr: verdict_raft_leader_known == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The node has no leader, so it gets no changes and no rollbacks. Run `verdict status`.
          runbook: docs/runbook.md#verdictnoleader
      - alert: VerdictProtocolDiffers
        expr: verdict_members_other_protocol > 0
        labels: { severity: warning }
        annotations:
          summary: The node cannot reach members that run another release. Complete the upgrade.
          runbook: docs/runbook.md#verdictprotocoldiffers
      - alert: VerdictBackupOld
        expr: min by (job) (verdict_backup_age_seconds) > 2 * max by (job) (verdict_backup_interval_seconds > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: No backup was completed for two intervals. Run `verdict backup` to see why.
          runbook: docs/runbook.md#verdictbackupold
      - alert: VerdictDutyFailing
        expr: verdict_duties_failing > 0
        labels: { severity: warning }
        annotations:
          summary: Background work of a node keeps failing or hangs. Run `verdict doctor` at that node.
          runbook: docs/runbook.md#verdictdutyfailing
      - alert: VerdictStorageFailed
        expr: verdict_journal_failed == 1 or verdict_log_failed == 1
        labels: { severity: critical }
        annotations:
          summary: A write to the disk failed. Free space, or repair the disk and restart the node.
          runbook: docs/runbook.md#verdictstoragefailed
      - alert: VerdictNodeUnfit
        expr: verdict_node_unfit > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The node cannot be trusted with decisions. Its /readyz has the cause.
          runbook: docs/runbook.md#verdictnodeunfit
      - alert: VerdictDiskLow
        expr: verdict_disk_free_bytes / verdict_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than 10 % of the disk of the state folder is free. Enlarge it, or lower the retention.
          runbook: docs/runbook.md#verdictdisklow
      - alert: VerdictMemoryHigh
        expr: process_resident_memory_bytes / verdict_memory_limit_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The node uses over 90 % of its memory. Give it more, or lower its budgets.
          runbook: docs/runbook.md#verdictmemoryhigh
      - alert: VerdictLimitNear
        expr: verdict_limit_used / verdict_limit_max >= 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A limit is 80 % full. `verdict doctor` names the remedy.
          runbook: docs/runbook.md#verdictlimitnear
      - alert: VerdictWindowsEvicted
        expr: increase(verdict_windows_evicted_total[15m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Windows are evicted, so limits count too little. Raise their budgets.
          runbook: docs/runbook.md#verdictwindowsevicted
      - alert: VerdictWindowsUnavailable
        expr: increase(verdict_windows_unavailable_total[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Decisions lack their windows. Check Valkey.
          runbook: docs/runbook.md#verdictwindowsunavailable
      - alert: VerdictDecisionsDegraded
        expr: >-
          sum by (job, flow, cause) (rate(verdict_decisions_degraded_total{
          cause!~".*_off|out_of_range|text_cut|source_not_found|list_stale|model_skipped|reasons_partial"}[5m]))
          / on (job, flow) group_left sum by (job, flow) (rate(verdict_decisions_total[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One cause degrades more than 10 % of a flow's decisions. The runbook has its remedy.
          runbook: docs/runbook.md#verdictdecisionsdegraded
      - alert: VerdictSourceFailing
        expr: >-
          sum by (job, source, result) (rate(verdict_source_calls_total{result!~"ok|not_found|cached|joined"}[5m]))
          / on (job, source) group_left sum by (job, source) (rate(verdict_source_calls_total[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: More than 5 % of a source's calls fail. The node's log has the cause.
          runbook: docs/runbook.md#verdictsourcefailing
      - alert: VerdictCertificateEnds
        expr: verdict_certificate_end_seconds - time() < 7 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A certificate ends within 7 days. Run `verdict doctor`.
          runbook: docs/runbook.md#verdictcertificateends
      - alert: VerdictJournalLost
        expr: verdict_journal_lost == 1
        labels: { severity: critical }
        annotations:
          summary: Files of the journal are gone. /readyz has the details.
          runbook: docs/runbook.md#verdictjournallost
      - alert: VerdictIdIndexBehind
        expr: verdict_journal_unindexed_segments > 100
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The id index lacks many segments, so decisions and outcomes become slower. Check the disk.
          runbook: docs/runbook.md#verdictidindexbehind
      - alert: VerdictArchiveTrouble
        expr: verdict_archive_trouble == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The archive fails, lacks a segment or cannot free the disk. /v1/alerts has the cause.
          runbook: docs/runbook.md#verdictarchivetrouble
      - alert: VerdictCopyBehind
        expr: verdict_journal_copy_lag_seconds > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: New records of the node have no second copy. /v1/alerts has the cause.
          runbook: docs/runbook.md#verdictcopybehind
      - alert: VerdictRevisionBehind
        expr: >-
          verdict_serving_revision
          < on (job) group_left max by (job) (verdict_serving_revision offset 1m)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The node serves an old revision. Its /v1/status has the reason.
          runbook: docs/runbook.md#verdictrevisionbehind
      - alert: VerdictServerErrors
        expr: >-
          sum by (job, instance) (rate(verdict_http_requests_total{status="5xx"}[5m]))
          / sum by (job, instance) (rate(verdict_http_requests_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 1 % of requests fail. Read the node's log.
          runbook: docs/runbook.md#verdictservererrors
      - alert: VerdictOverloaded
        expr: rate(verdict_http_requests_shed_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The node refuses requests with status 429. Add nodes.
          runbook: docs/runbook.md#verdictoverloaded
      - alert: VerdictSlowDecisions
        expr: histogram_quantile(0.99, sum by (job, flow, le) (rate(verdict_decision_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than 1 % of decisions take over 100 ms. Compare the stages in the dashboard.
          runbook: docs/runbook.md#verdictslowdecisions
      - alert: VerdictTelemetryFails
        expr: rate(verdict_telemetry_exports_total{result="failed"}[5m]) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: Exports by OTLP fail. Check the collector.
          runbook: docs/runbook.md#verdicttelemetryfails
  - name: verdict-models
    rules:
      - alert: VerdictModelErrors
        expr: >-
          sum by (job, model) (rate(verdict_model_errors_total[5m]))
          / sum by (job, model) (rate(verdict_model_requests_total[5m])) > 0.01
          and sum by (job, model) (rate(verdict_model_errors_total[3m])) > 0
        for: 5m
        labels: { severity: critical, page: "true" }
        annotations:
          summary: More than 1 % of the model's calls fail. Run `verdict admin monitor`.
          runbook: docs/runbook.md#verdictmodelerrors
      - alert: VerdictModelNotANumber
        expr: sum by (job, model) (increase(verdict_model_nan_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: The model returns NaN. Withdraw it.
          runbook: docs/runbook.md#verdictmodelnotanumber
      - alert: VerdictUnknownCategories
        expr: >-
          sum by (job, model, column) (rate(verdict_model_unknown_categories_total{model!="(other)"}[15m]))
          / on (job, model) group_left sum by (job, model) (rate(verdict_model_category_rows_total[15m])) >= 0.05
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: At least 5 % of the rows have a category in this column that the model has not learnt.
          runbook: docs/runbook.md#verdictunknowncategories
      - alert: VerdictModelAccuracyLoss
        expr: >-
          avg by (job, model) ((verdict_model_estimated_accuracy >= 0) - (verdict_model_accuracy >= 0)) > 0.05
          and sum by (job, model) (increase(verdict_model_labels_total[1h])) >= 500
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The accuracy is 5 points below what the scores imply. Consider a new training.
          runbook: docs/runbook.md#verdictmodelaccuracyloss
      - alert: VerdictInputDrift
        expr: avg by (job, model) (verdict_model_drifted_share >= 0) > 0.25
        for: 30m
        labels: { severity: info }
        annotations:
          summary: More than a quarter of the inputs have drifted. Run `verdict admin monitor`.
          runbook: docs/runbook.md#verdictinputdrift
      - alert: VerdictSuiteFailed
        expr: sum by (job) (increase(verdict_suite_runs_total{result!="passed"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: A suite failed or could not run. Run `verdict model suite results`.
          runbook: docs/runbook.md#verdictsuitefailed
  - name: verdict-rollouts
    rules:
      - alert: VerdictRolledBack
        expr: sum by (job) (increase(verdict_rollout_transitions_total{action="rollback"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: The cluster withdrew a challenger. Run `verdict admin rollout list`.
          runbook: docs/runbook.md#verdictrolledback
      - alert: VerdictCanaryTripped
        expr: increase(verdict_canary_trips_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: The node's circuit breaker stopped a challenger. Run `verdict admin rollout list`.
          runbook: docs/runbook.md#verdictcanarytripped
      - alert: VerdictAutomationFrozen
        expr: max by (job) (verdict_automation_frozen) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The cluster rolls nothing back. Run `verdict admin freeze --release` when you are done.
          runbook: docs/runbook.md#verdictautomationfrozen
      - alert: VerdictBudgetSpent
        expr: max by (job) (verdict_automation_budget_left) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Rollouts take no further step. Wait, or raise the budget in automation/policy.
          runbook: docs/runbook.md#verdictbudgetspent
