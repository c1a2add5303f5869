# Cases for `promtool test rules`. Each rule has one hour in which it fires, and one in which it nearly does.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: A lost majority pages once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x30 0x29 }
      - { series: 'up{job="verdict",instance="b"}', values: 0x60 }
      - { series: 'verdict_alerts_paging{job="verdict",instance="a",alert="voter_down"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictUnavailable"}', value: 1 }]
  - name: The stop of all nodes pages once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 0x60 }
      - { series: 'up{job="verdict",instance="b"}', values: 0x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictUnavailable"}', value: 1 }]
  - name: Stopped logs page once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_log_failed{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_alerts_paging{job="verdict",instance="a",alert="node_out_of_service"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictUnavailable"}', value: 1 }]
  - name: A stopped log that has paged by itself gets no second page
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_log_failed{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",route="/v1/decisions",status="5xx"}', values: 0+99x60 }
      - { series: 'verdict_alerts_own_page{job="verdict",instance="a"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: []
  - name: Failing decisions page once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",route="/v1/decisions",status="5xx"}', values: 0+99x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictUnavailable"}', value: 1 }]
  - name: A node that refuses decisions pages once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",route="/v1/decisions",status="5xx"}', values: 0+99x60 }
      - { series: 'verdict_alerts_paging{job="verdict",instance="a",alert="node_out_of_service"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictClusterPages"}', value: 1 }]
  - name: A dead voter pages once
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'up{job="verdict",instance="b"}', values: 0x60 }
      - { series: 'verdict_alerts_paging{job="verdict",instance="a",alert="voter_down"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: [{ labels: '{alertname="VerdictClusterPages"}', value: 1 }]
  - name: A cluster with a pager of its own gets no second page
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'up{job="verdict",instance="b"}', values: 0x60 }
      - { series: 'verdict_alerts_paging{job="verdict",instance="a",alert="voter_down"}', values: 1x60 }
      - { series: 'verdict_alerts_pagers{job="verdict",instance="a"}', values: 1x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: []
  - name: A restart with an election pages nobody
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x60 }
      - { series: 'up{job="verdict",instance="b"}', values: 1x56 0x3 }
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x59 0 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: []
  - name: A model that was withdrawn pages nobody
    interval: 1m
    input_series:
      - { series: 'verdict_model_errors_total{job="verdict",instance="a",model="risk"}', values: 0x54 500 900x4 }
      - { series: 'verdict_model_requests_total{job="verdict",instance="a",model="risk"}', values: 0+1000x60 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{page="true",alertstate="firing"})
        eval_time: 1h
        exp_samples: []

  - name: NodeDown fires
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 0x60 }
    alert_rule_test:
      - alertname: VerdictNodeDown
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a }
            exp_annotations:
              summary: The node does not respond. Run `verdict status`.
              runbook: docs/runbook.md#verdictnodedown
  - name: NodeDown does not fire
    interval: 1m
    input_series:
      - { series: 'up{job="verdict",instance="a"}', values: 1x59 0 }
    alert_rule_test:
      - { alertname: VerdictNodeDown, eval_time: 1h, exp_alerts: [] }

  - name: NoLeader fires
    interval: 1m
    input_series:
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 0x60 }
    alert_rule_test:
      - alertname: VerdictNoLeader
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a }
            exp_annotations:
              summary: The node has no leader, so it gets no changes and no rollbacks. Run `verdict status`.
              runbook: docs/runbook.md#verdictnoleader
  - name: NoLeader does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_raft_leader_known{job="verdict",instance="a"}', values: 1x59 0 }
    alert_rule_test:
      - { alertname: VerdictNoLeader, eval_time: 1h, exp_alerts: [] }

  - name: ArchiveTrouble fires
    interval: 1m
    input_series:
      - { series: 'verdict_archive_trouble{job="verdict",instance="a",alert="archive_failing"}', values: 0x50 1x9 }
    alert_rule_test:
      - alertname: VerdictArchiveTrouble
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a, alert: archive_failing }
            exp_annotations:
              summary: The archive fails, lacks a segment or cannot free the disk. /v1/alerts has the cause.
              runbook: docs/runbook.md#verdictarchivetrouble
  - name: ArchiveTrouble does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_archive_trouble{job="verdict",instance="a",alert="archive_failing"}', values: 0x57 1x2 }
    alert_rule_test:
      - { alertname: VerdictArchiveTrouble, eval_time: 1h, exp_alerts: [] }

  - name: DecisionsDegraded fires
    interval: 1m
    input_series:
      - { series: 'verdict_decisions_total{job="verdict",flow="payment"}', values: 0+100x60 }
      - { series: 'verdict_decisions_degraded_total{job="verdict",flow="payment",cause="source_invalid"}', values: 0+11x60 }
    alert_rule_test:
      - alertname: VerdictDecisionsDegraded
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, flow: payment, cause: source_invalid }
            exp_annotations:
              summary: One cause degrades more than 10 % of a flow's decisions. The runbook has its remedy.
              runbook: docs/runbook.md#verdictdecisionsdegraded
  - name: DecisionsDegraded does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_decisions_total{job="verdict",flow="payment"}', values: 0+100x60 }
      - { series: 'verdict_decisions_degraded_total{job="verdict",flow="payment",cause="windows_lag"}', values: 0+9x60 }
      - { series: 'verdict_decisions_degraded_total{job="verdict",flow="payment",cause="rules_off"}', values: 0+100x60 }
      - { series: 'verdict_decisions_degraded_total{job="verdict",flow="payment",cause="source_not_found"}', values: 0+50x60 }
    alert_rule_test:
      - { alertname: VerdictDecisionsDegraded, eval_time: 1h, exp_alerts: [] }

  - name: SourceFailing fires
    interval: 1m
    input_series:
      - { series: 'verdict_source_calls_total{job="verdict",source="registry",result="ok"}', values: 0+94x60 }
      - { series: 'verdict_source_calls_total{job="verdict",source="registry",result="over_limit"}', values: 0+6x60 }
    alert_rule_test:
      - alertname: VerdictSourceFailing
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, source: registry, result: over_limit }
            exp_annotations:
              summary: More than 5 % of a source's calls fail. The node's log has the cause.
              runbook: docs/runbook.md#verdictsourcefailing
  - name: SourceFailing does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_source_calls_total{job="verdict",source="registry",result="not_found"}', values: 0+96x60 }
      - { series: 'verdict_source_calls_total{job="verdict",source="registry",result="failed"}', values: 0+4x60 }
    alert_rule_test:
      - { alertname: VerdictSourceFailing, eval_time: 1h, exp_alerts: [] }

  - name: BackupOld fires
    interval: 1m
    input_series:
      - { series: 'verdict_backup_age_seconds{job="verdict",instance="a"}', values: 172800+60x60 }
      - { series: 'verdict_backup_interval_seconds{job="verdict",instance="a"}', values: 86400x60 }
    alert_rule_test:
      - alertname: VerdictBackupOld
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict }
            exp_annotations:
              summary: No backup was completed for two intervals. Run `verdict backup` to see why.
              runbook: docs/runbook.md#verdictbackupold
  - name: BackupOld does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_backup_age_seconds{job="verdict",instance="a"}', values: 86400+60x60 }
      - { series: 'verdict_backup_interval_seconds{job="verdict",instance="a"}', values: 86400x60 }
    alert_rule_test:
      - { alertname: VerdictBackupOld, eval_time: 1h, exp_alerts: [] }

  - name: DutyFailing fires
    interval: 1m
    input_series:
      - { series: 'verdict_duties_failing{job="verdict",instance="a"}', values: 0x58 1x1 }
    alert_rule_test:
      - alertname: VerdictDutyFailing
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: Background work of a node keeps failing or hangs. Run `verdict doctor` at that node.
              runbook: docs/runbook.md#verdictdutyfailing
  - name: DutyFailing does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_duties_failing{job="verdict",instance="a"}', values: 1x58 0x1 }
    alert_rule_test:
      - { alertname: VerdictDutyFailing, eval_time: 1h, exp_alerts: [] }

  - name: StorageFailed fires
    interval: 1m
    input_series:
      - { series: 'verdict_journal_failed{job="verdict",instance="a"}', values: 0x60 }
      - { series: 'verdict_log_failed{job="verdict",instance="a"}', values: 0x59 1 }
    alert_rule_test:
      - alertname: VerdictStorageFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a }
            exp_annotations:
              summary: A write to the disk failed. Free space, or repair the disk and restart the node.
              runbook: docs/runbook.md#verdictstoragefailed
  - name: StorageFailed does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_journal_failed{job="verdict",instance="a"}', values: 0x60 }
      - { series: 'verdict_log_failed{job="verdict",instance="a"}', values: 0x60 }
    alert_rule_test:
      - { alertname: VerdictStorageFailed, eval_time: 1h, exp_alerts: [] }

  - name: ProtocolDiffers fires
    interval: 1m
    input_series:
      - { series: 'verdict_members_other_protocol{job="verdict",instance="a"}', values: 0x59 2 }
    alert_rule_test:
      - alertname: VerdictProtocolDiffers
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The node cannot reach members that run another release. Complete the upgrade.
              runbook: docs/runbook.md#verdictprotocoldiffers
  - name: ProtocolDiffers does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_members_other_protocol{job="verdict",instance="a"}', values: 0x58 2 0 }
    alert_rule_test:
      - { alertname: VerdictProtocolDiffers, eval_time: 1h, exp_alerts: [] }

  - name: NodeUnfit fires
    interval: 1m
    input_series:
      - { series: 'verdict_node_unfit{job="verdict",instance="a",cause="retired"}', values: 0x58 2 2 }
    alert_rule_test:
      - alertname: VerdictNodeUnfit
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a, cause: retired }
            exp_annotations:
              summary: The node cannot be trusted with decisions. Its /readyz has the cause.
              runbook: docs/runbook.md#verdictnodeunfit
  - name: NodeUnfit does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_node_unfit{job="verdict",instance="a",cause="retiring"}', values: 0x58 2 0 }
    alert_rule_test:
      - { alertname: VerdictNodeUnfit, eval_time: 1h, exp_alerts: [] }

  - name: CopyBehind fires
    interval: 1m
    input_series:
      - { series: 'verdict_journal_copy_lag_seconds{job="verdict",instance="a"}', values: 0x55 60+60x4 }
    alert_rule_test:
      - alertname: VerdictCopyBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: New records of the node have no second copy. /v1/alerts has the cause.
              runbook: docs/runbook.md#verdictcopybehind
  - name: CopyBehind does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_journal_copy_lag_seconds{job="verdict",instance="a"}', values: 0x59 20 }
    alert_rule_test:
      - { alertname: VerdictCopyBehind, eval_time: 1h, exp_alerts: [] }

  - name: RevisionBehind fires
    interval: 1m
    input_series:
      - { series: 'verdict_serving_revision{job="verdict",instance="a"}', values: 5x60 }
      - { series: 'verdict_serving_revision{job="verdict",instance="b"}', values: 5+2x60 }
    alert_rule_test:
      - alertname: VerdictRevisionBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The node serves an old revision. Its /v1/status has the reason.
              runbook: docs/runbook.md#verdictrevisionbehind
  - name: RevisionBehind does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_serving_revision{job="verdict",instance="a"}', values: 4+2x60 }
      - { series: 'verdict_serving_revision{job="verdict",instance="b"}', values: 5+2x60 }
    alert_rule_test:
      - { alertname: VerdictRevisionBehind, eval_time: 1h, exp_alerts: [] }

  - name: ServerErrors fires
    interval: 1m
    input_series:
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",status="5xx"}', values: 0+20x60 }
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",status="2xx"}', values: 0+1000x60 }
    alert_rule_test:
      - alertname: VerdictServerErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a }
            exp_annotations:
              summary: More than 1 % of requests fail. Read the node's log.
              runbook: docs/runbook.md#verdictservererrors
  - name: ServerErrors does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",status="5xx"}', values: 0+5x60 }
      - { series: 'verdict_http_requests_total{job="verdict",instance="a",status="2xx"}', values: 0+1000x60 }
    alert_rule_test:
      - { alertname: VerdictServerErrors, eval_time: 1h, exp_alerts: [] }

  - name: Overloaded fires
    interval: 1m
    input_series:
      - { series: 'verdict_http_requests_shed_total{job="verdict",instance="a"}', values: 0+5x60 }
    alert_rule_test:
      - alertname: VerdictOverloaded
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The node refuses requests with status 429. Add nodes.
              runbook: docs/runbook.md#verdictoverloaded
  - name: Overloaded does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_http_requests_shed_total{job="verdict",instance="a"}', values: 0x57 9x2 }
    alert_rule_test:
      - { alertname: VerdictOverloaded, eval_time: 1h, exp_alerts: [] }

  - name: SlowDecisions fires
    interval: 1m
    input_series:
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="0.1"}', values: 0+980x60 }
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="0.5"}', values: 0+1000x60 }
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="+Inf"}', values: 0+1000x60 }
    alert_rule_test:
      - alertname: VerdictSlowDecisions
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, flow: pay }
            exp_annotations:
              summary: More than 1 % of decisions take over 100 ms. Compare the stages in the dashboard.
              runbook: docs/runbook.md#verdictslowdecisions
  - name: SlowDecisions does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="0.1"}', values: 0+995x60 }
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="0.5"}', values: 0+1000x60 }
      - { series: 'verdict_decision_seconds_bucket{job="verdict",instance="a",flow="pay",le="+Inf"}', values: 0+1000x60 }
    alert_rule_test:
      - { alertname: VerdictSlowDecisions, eval_time: 1h, exp_alerts: [] }

  - name: TelemetryFails fires
    interval: 1m
    input_series:
      - { series: 'verdict_telemetry_exports_total{job="verdict",instance="a",result="failed"}', values: 0+4x60 }
    alert_rule_test:
      - alertname: VerdictTelemetryFails
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: info, job: verdict, instance: a, result: failed }
            exp_annotations:
              summary: Exports by OTLP fail. Check the collector.
              runbook: docs/runbook.md#verdicttelemetryfails
  - name: TelemetryFails does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_telemetry_exports_total{job="verdict",instance="a",result="failed"}', values: 0x57 4x2 }
    alert_rule_test:
      - { alertname: VerdictTelemetryFails, eval_time: 1h, exp_alerts: [] }

  - name: ModelErrors fires
    interval: 1m
    input_series:
      - { series: 'verdict_model_errors_total{job="verdict",instance="a",model="risk"}', values: 0+20x60 }
      - { series: 'verdict_model_requests_total{job="verdict",instance="a",model="risk"}', values: 0+1000x60 }
    alert_rule_test:
      - alertname: VerdictModelErrors
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, page: "true", job: verdict, model: risk }
            exp_annotations:
              summary: More than 1 % of the model's calls fail. Run `verdict admin monitor`.
              runbook: docs/runbook.md#verdictmodelerrors
  - name: ModelErrors does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_model_errors_total{job="verdict",instance="a",model="risk"}', values: 0+5x60 }
      - { series: 'verdict_model_requests_total{job="verdict",instance="a",model="risk"}', values: 0+1000x60 }
    alert_rule_test:
      - { alertname: VerdictModelErrors, eval_time: 1h, exp_alerts: [] }

  - name: ModelNotANumber fires
    interval: 1m
    input_series:
      - { series: 'verdict_model_nan_total{job="verdict",instance="a",model="risk"}', values: 0x54 1x5 }
    alert_rule_test:
      - alertname: VerdictModelNotANumber
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, model: risk }
            exp_annotations:
              summary: The model returns NaN. Withdraw it.
              runbook: docs/runbook.md#verdictmodelnotanumber
  - name: ModelNotANumber does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_model_nan_total{job="verdict",instance="a",model="risk"}', values: 0x9 1x50 }
    alert_rule_test:
      - { alertname: VerdictModelNotANumber, eval_time: 1h, exp_alerts: [] }

  - name: UnknownCategories fires
    interval: 1m
    input_series:
      - { series: 'verdict_model_unknown_categories_total{job="verdict",instance="a",model="risk",column="mcc"}', values: 0+60x60 }
      - { series: 'verdict_model_category_rows_total{job="verdict",instance="a",model="risk"}', values: 0+1000x60 }
    alert_rule_test:
      - alertname: VerdictUnknownCategories
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, model: risk, column: mcc }
            exp_annotations:
              summary: At least 5 % of the rows have a category in this column that the model has not learnt.
              runbook: docs/runbook.md#verdictunknowncategories
  - name: UnknownCategories does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_model_unknown_categories_total{job="verdict",instance="a",model="risk",column="mcc"}', values: 0+40x60 }
      - { series: 'verdict_model_category_rows_total{job="verdict",instance="a",model="risk"}', values: 0+1000x60 }
    alert_rule_test:
      - { alertname: VerdictUnknownCategories, eval_time: 1h, exp_alerts: [] }

  - name: ModelAccuracyLoss fires
    interval: 1m
    input_series:
      - { series: 'verdict_model_estimated_accuracy{job="verdict",instance="a",model="risk"}', values: 0.9x60 }
      - { series: 'verdict_model_accuracy{job="verdict",instance="a",model="risk"}', values: 0.8x60 }
      - { series: 'verdict_model_labels_total{job="verdict",instance="a",model="risk"}', values: 0+100x60 }
    alert_rule_test:
      - alertname: VerdictModelAccuracyLoss
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, model: risk }
            exp_annotations:
              summary: The accuracy is 5 points below what the scores imply. Consider a new training.
              runbook: docs/runbook.md#verdictmodelaccuracyloss
  - name: ModelAccuracyLoss does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_model_estimated_accuracy{job="verdict",instance="a",model="risk"}', values: 0.9x60 }
      - { series: 'verdict_model_accuracy{job="verdict",instance="a",model="risk"}', values: 0.8x60 }
      - { series: 'verdict_model_labels_total{job="verdict",instance="a",model="risk"}', values: 0+2x60 }
    alert_rule_test:
      - { alertname: VerdictModelAccuracyLoss, eval_time: 1h, exp_alerts: [] }

  - name: InputDrift fires
    interval: 1m
    input_series:
      - { series: 'verdict_model_drifted_share{job="verdict",instance="a",model="risk"}', values: 0.4x60 }
      - { series: 'verdict_model_drifted_share{job="verdict",instance="b",model="risk"}', values: NaN+0x60 }
    alert_rule_test:
      - alertname: VerdictInputDrift
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: info, job: verdict, model: risk }
            exp_annotations:
              summary: More than a quarter of the inputs have drifted. Run `verdict admin monitor`.
              runbook: docs/runbook.md#verdictinputdrift
  - name: InputDrift does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_model_drifted_share{job="verdict",instance="a",model="risk"}', values: 0.1x60 }
      - { series: 'verdict_model_drifted_share{job="verdict",instance="b",model="risk"}', values: NaN+0x60 }
    alert_rule_test:
      - { alertname: VerdictInputDrift, eval_time: 1h, exp_alerts: [] }

  - name: SuiteFailed fires
    interval: 1m
    input_series:
      - { series: 'verdict_suite_runs_total{job="verdict",instance="a",result="failed"}', values: 0x54 1x5 }
      - { series: 'verdict_suite_runs_total{job="verdict",instance="a",result="passed"}', values: 0x60 }
    alert_rule_test:
      - alertname: VerdictSuiteFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict }
            exp_annotations:
              summary: A suite failed or could not run. Run `verdict model suite results`.
              runbook: docs/runbook.md#verdictsuitefailed
  - name: SuiteFailed does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_suite_runs_total{job="verdict",instance="a",result="failed"}', values: 0x9 1x50 }
      - { series: 'verdict_suite_runs_total{job="verdict",instance="a",result="passed"}', values: 0x54 1x5 }
    alert_rule_test:
      - { alertname: VerdictSuiteFailed, eval_time: 1h, exp_alerts: [] }

  - name: RolledBack fires
    interval: 1m
    input_series:
      - { series: 'verdict_rollout_transitions_total{job="verdict",instance="a",action="rollback"}', values: 0x54 1x5 }
      - { series: 'verdict_rollout_transitions_total{job="verdict",instance="a",action="advance"}', values: 0x60 }
    alert_rule_test:
      - alertname: VerdictRolledBack
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict }
            exp_annotations:
              summary: The cluster withdrew a challenger. Run `verdict admin rollout list`.
              runbook: docs/runbook.md#verdictrolledback
  - name: RolledBack does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_rollout_transitions_total{job="verdict",instance="a",action="rollback"}', values: 0x9 1x50 }
      - { series: 'verdict_rollout_transitions_total{job="verdict",instance="a",action="advance"}', values: 0x54 1x5 }
    alert_rule_test:
      - { alertname: VerdictRolledBack, eval_time: 1h, exp_alerts: [] }

  - name: CanaryTripped fires
    interval: 1m
    input_series:
      - { series: 'verdict_canary_trips_total{job="verdict",instance="a"}', values: 0x54 1x5 }
    alert_rule_test:
      - alertname: VerdictCanaryTripped
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The node's circuit breaker stopped a challenger. Run `verdict admin rollout list`.
              runbook: docs/runbook.md#verdictcanarytripped
  - name: CanaryTripped does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_canary_trips_total{job="verdict",instance="a"}', values: 3x54 0x5 }
    alert_rule_test:
      - { alertname: VerdictCanaryTripped, eval_time: 1h, exp_alerts: [] }

  - name: AutomationFrozen fires
    interval: 1m
    input_series:
      - { series: 'verdict_automation_frozen{job="verdict",instance="a"}', values: 1x60 }
    alert_rule_test:
      - alertname: VerdictAutomationFrozen
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict }
            exp_annotations:
              summary: The cluster rolls nothing back. Run `verdict admin freeze --release` when you are done.
              runbook: docs/runbook.md#verdictautomationfrozen
  - name: AutomationFrozen does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_automation_frozen{job="verdict",instance="a"}', values: 0x54 1x5 }
    alert_rule_test:
      - { alertname: VerdictAutomationFrozen, eval_time: 1h, exp_alerts: [] }

  - name: BudgetSpent fires
    interval: 1m
    input_series:
      - { series: 'verdict_automation_budget_left{job="verdict",instance="a"}', values: 0x60 }
    alert_rule_test:
      - alertname: VerdictBudgetSpent
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict }
            exp_annotations:
              summary: Rollouts take no further step. Wait, or raise the budget in automation/policy.
              runbook: docs/runbook.md#verdictbudgetspent
  - name: BudgetSpent does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_automation_budget_left{job="verdict",instance="a"}', values: 1x60 }
    alert_rule_test:
      - { alertname: VerdictBudgetSpent, eval_time: 1h, exp_alerts: [] }

  - name: DiskLow fires
    interval: 1m
    input_series:
      - { series: 'verdict_disk_free_bytes{job="verdict",instance="a"}', values: 9x60 }
      - { series: 'verdict_disk_size_bytes{job="verdict",instance="a"}', values: 100x60 }
    alert_rule_test:
      - alertname: VerdictDiskLow
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: Less than 10 % of the disk of the state folder is free. Enlarge it, or lower the retention.
              runbook: docs/runbook.md#verdictdisklow
  - name: DiskLow does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_disk_free_bytes{job="verdict",instance="a"}', values: 11x60 }
      - { series: 'verdict_disk_size_bytes{job="verdict",instance="a"}', values: 100x60 }
    alert_rule_test:
      - { alertname: VerdictDiskLow, eval_time: 1h, exp_alerts: [] }

  - name: MemoryHigh fires
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="verdict",instance="a"}', values: 91x60 }
      - { series: 'verdict_memory_limit_bytes{job="verdict",instance="a"}', values: 100x60 }
    alert_rule_test:
      - alertname: VerdictMemoryHigh
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The node uses over 90 % of its memory. Give it more, or lower its budgets.
              runbook: docs/runbook.md#verdictmemoryhigh
  - name: MemoryHigh does not fire
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="verdict",instance="a"}', values: 89x60 }
      - { series: 'verdict_memory_limit_bytes{job="verdict",instance="a"}', values: 100x60 }
    alert_rule_test:
      - { alertname: VerdictMemoryHigh, eval_time: 1h, exp_alerts: [] }

  - name: LimitNear fires
    interval: 1m
    input_series:
      - { series: 'verdict_limit_used{job="verdict",instance="a",limit="holds"}', values: 80x60 }
      - { series: 'verdict_limit_max{job="verdict",instance="a",limit="holds"}', values: 100x60 }
    alert_rule_test:
      - alertname: VerdictLimitNear
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a, limit: holds }
            exp_annotations:
              summary: A limit is 80 % full. `verdict doctor` names the remedy.
              runbook: docs/runbook.md#verdictlimitnear
  - name: LimitNear does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_limit_used{job="verdict",instance="a",limit="holds"}', values: 79x60 }
      - { series: 'verdict_limit_max{job="verdict",instance="a",limit="holds"}', values: 100x60 }
    alert_rule_test:
      - { alertname: VerdictLimitNear, eval_time: 1h, exp_alerts: [] }

  - name: WindowsEvicted fires
    interval: 1m
    input_series:
      - { series: 'verdict_windows_evicted_total{job="verdict",instance="a"}', values: 0+1x60 }
    alert_rule_test:
      - alertname: VerdictWindowsEvicted
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: Windows are evicted, so limits count too little. Raise their budgets.
              runbook: docs/runbook.md#verdictwindowsevicted
  - name: WindowsEvicted does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_windows_evicted_total{job="verdict",instance="a"}', values: 7x60 }
    alert_rule_test:
      - { alertname: VerdictWindowsEvicted, eval_time: 1h, exp_alerts: [] }

  - name: WindowsUnavailable fires
    interval: 1m
    input_series:
      - { series: 'verdict_windows_unavailable_total{job="verdict",instance="a"}', values: 0+1x60 }
    alert_rule_test:
      - alertname: VerdictWindowsUnavailable
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: Decisions lack their windows. Check Valkey.
              runbook: docs/runbook.md#verdictwindowsunavailable
  - name: WindowsUnavailable does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_windows_unavailable_total{job="verdict",instance="a"}', values: 7x60 }
    alert_rule_test:
      - { alertname: VerdictWindowsUnavailable, eval_time: 1h, exp_alerts: [] }

  - name: CertificateEnds fires
    interval: 1m
    input_series:
      - { series: 'verdict_certificate_end_seconds{job="verdict",instance="a",certificate="http"}', values: 600000x60 }
    alert_rule_test:
      - alertname: VerdictCertificateEnds
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a, certificate: http }
            exp_annotations:
              summary: A certificate ends within 7 days. Run `verdict doctor`.
              runbook: docs/runbook.md#verdictcertificateends
  - name: CertificateEnds does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_certificate_end_seconds{job="verdict",instance="a",certificate="http"}', values: 610000x60 }
    alert_rule_test:
      - { alertname: VerdictCertificateEnds, eval_time: 1h, exp_alerts: [] }

  - name: IdIndexBehind fires
    interval: 1m
    input_series:
      - { series: 'verdict_journal_unindexed_segments{job="verdict",instance="a"}', values: 0+10x60 }
    alert_rule_test:
      - alertname: VerdictIdIndexBehind
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: warning, job: verdict, instance: a }
            exp_annotations:
              summary: The id index lacks many segments, so decisions and outcomes become slower. Check the disk.
              runbook: docs/runbook.md#verdictidindexbehind
  - name: IdIndexBehind does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_journal_unindexed_segments{job="verdict",instance="a"}', values: 7x60 }
    alert_rule_test:
      - { alertname: VerdictIdIndexBehind, eval_time: 1h, exp_alerts: [] }

  - name: JournalLost fires
    interval: 1m
    input_series:
      - { series: 'verdict_journal_lost{job="verdict",instance="a"}', values: 0x59 1 }
    alert_rule_test:
      - alertname: VerdictJournalLost
        eval_time: 1h
        exp_alerts:
          - exp_labels: { severity: critical, job: verdict, instance: a }
            exp_annotations:
              summary: Files of the journal are gone. /readyz has the details.
              runbook: docs/runbook.md#verdictjournallost
  - name: JournalLost does not fire
    interval: 1m
    input_series:
      - { series: 'verdict_journal_lost{job="verdict",instance="a"}', values: 0x60 }
    alert_rule_test:
      - { alertname: VerdictJournalLost, eval_time: 1h, exp_alerts: [] }
