# Cases for `promtool test rules`. Each rule fires for the topic `bad`, and not for `good`.
rule_files: [kafka-alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'verdict_kafka_healthy{topic="bad"}', values: 1x80 0x9 }
      - { series: 'verdict_kafka_healthy{topic="good"}', values: 1x89 0 }
      - { series: 'verdict_kafka_gaps_total{topic="bad"}', values: _x85 1x5 }
      - { series: 'verdict_kafka_gaps_total{topic="good"}', values: 1x90 }
      - { series: 'verdict_kafka_save_failures_total{topic="bad"}', values: 0+1x90 }
      - { series: 'verdict_kafka_save_failures_total{topic="good"}', values: 0x85 1+1x4 }
      - { series: 'verdict_kafka_lag_seconds{topic="bad"}', values: 0x80 61x9 }
      - { series: 'verdict_kafka_lag_seconds{topic="good"}', values: 60x90 }
      - { series: 'verdict_kafka_faults_total{topic="bad"}', values: 0x85 1x4 }
      - { series: 'verdict_kafka_faults_total{topic="good"}', values: 1x90 }
      - { series: 'verdict_kafka_absent_fields_total{topic="bad"}', values: _x85 30x5 }
      - { series: 'verdict_kafka_absent_fields_total{topic="good"}', values: 0x90 }
      - { series: 'verdict_kafka_unread_outcomes_total{topic="bad"}', values: 9x85 1x4 }
      - { series: 'verdict_kafka_unread_outcomes_total{topic="good"}', values: 9x85 0x4 }
      - { series: 'verdict_kafka_repeats_total{topic="bad"}', values: _x85 9x5 }
      - { series: 'verdict_kafka_repeats_total{topic="good"}', values: 9x90 }
    promql_expr_test:
      - expr: count by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="VerdictBridgeUnhealthy",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeGap",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeOffsetsUnsaved",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeLag",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeFaults",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeAbsentFields",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeUnreadOutcomes",topic="bad"}', value: 1 }
          - { labels: '{alertname="VerdictBridgeReplaySkipped",topic="bad"}', value: 1 }
