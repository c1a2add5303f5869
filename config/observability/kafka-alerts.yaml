# Alert rules for the bridge to Kafka (docs/clients/kafka.md). They expect the job `verdict-kafka`.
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
