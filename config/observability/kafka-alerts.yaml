# Alert rules for the bridge to Kafka (docs/internals/clients/kafka.md). They expect the job `verdict-kafka`.
groups:
  - name: verdict-kafka
    rules:
      - alert: VerdictBridgeUnhealthy
        expr: verdict_kafka_healthy == 0 or up{job="verdict-kafka"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A bridge passes no messages on. Its /healthz and its log have the cause.
      # A bridge finds most gaps at its start, before the first scrape.
      - alert: VerdictBridgeGap
        expr: verdict_kafka_gaps_total > 0 unless verdict_kafka_gaps_total == verdict_kafka_gaps_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: Messages were lost before the bridge read them. The topic of faults has their offsets.
      - alert: VerdictBridgeOffsetsUnsaved
        expr: increase(verdict_kafka_save_failures_total[2m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Verdict does not store the offsets. The bridge's log has the cause.
      - alert: VerdictBridgeLag
        expr: max without (instance, pod) (verdict_kafka_lag_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Messages wait for over a minute. If the bridges are healthy, look for an open transaction or too much load.
      - alert: VerdictBridgeFaults
        expr: verdict_kafka_faults_total > 0 unless verdict_kafka_faults_total == verdict_kafka_faults_total offset 15m
        labels: { severity: warning }
        annotations:
          summary: Requests got no decision, or outcomes were refused. The topic of faults has their offsets and codes.
      - alert: VerdictBridgeAbsentFields
        expr: verdict_kafka_absent_fields_total > 0 unless verdict_kafka_absent_fields_total == verdict_kafka_absent_fields_total offset 15m
        labels: { severity: warning }
        annotations:
          summary: Messages are sent without a mapped field, which the log names. Correct its path, or end it with "?".
      - alert: VerdictBridgeUnreadOutcomes
        expr: verdict_kafka_unread_outcomes_total > 0 unless verdict_kafka_unread_outcomes_total == verdict_kafka_unread_outcomes_total offset 15m
        labels: { severity: warning }
        annotations:
          summary: No metric or label reads some outcomes. Compare their field metric with the catalogue.
      - alert: VerdictBridgeReplaySkipped
        expr: verdict_kafka_repeats_total > 0 unless verdict_kafka_repeats_total == verdict_kafka_repeats_total offset 15m
        labels: { severity: warning }
        annotations:
          summary: A replay skipped old messages. If some have no decision, move the group back and give --resend-all.
