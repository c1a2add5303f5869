//! Descriptions of this crate's metrics, for the metrics recorder.

use metrics::{Unit, describe_counter, describe_gauge, describe_histogram};

const COUNTERS: &[(&str, &str)] = &[
    ("verdict_archive_uploaded_bytes_total", "Bytes of journals that went to the archive."),
    ("verdict_blob_cut_short_total", "Contents from other nodes that ended before their length."),
    ("verdict_blob_damaged_total", "Contents on this disk that were not what their hash says."),
    ("verdict_blob_lies_total", "Contents from other nodes that were not what was asked for."),
    ("verdict_blob_repaired_total", "Damaged contents that were brought anew."),
    (
        "verdict_canary_fallbacks_total",
        "Requests of canary units that got the champion, by reason.",
    ),
    ("verdict_canary_trips_total", "Trips of the circuit breakers of challengers."),
    ("verdict_cases_expired_total", "Unresolved cases that ended because their records expired."),
    ("verdict_circuit_opened_total", "Circuit breakers of models that opened."),
    ("verdict_decision_errors_total", "Requests for a decision that were refused, by code."),
    ("verdict_decision_retries_total", "Requests answered with the decision of their request_id."),
    ("verdict_decisions_total", "Decisions made, by flow and outcome; tests are not counted."),
    (
        "verdict_shadow_decisions_total",
        "Decisions in shadow mode, by flow and the outcome that they would have had live.",
    ),
    ("verdict_evidence_missing_total", "Reads of tallies and outcomes that fell short, by reason."),
    ("verdict_device_fallback_rows_total", "Rows that the CPU computed because a GPU was lost."),
    ("verdict_flag_exposures_total", "Flag evaluations that asked to be exposures, by result."),
    ("verdict_ignored_fields_total", "Fields of requests that their flow ignored, by flow."),
    ("verdict_inference_cache_hits_total", "Model answers taken from the cache of results."),
    ("verdict_inference_cache_misses_total", "Model answers that had to be computed."),
    ("verdict_inferred_rows_total", "Rows of requests to a model without a flow, by result."),
    ("verdict_journal_events_dropped_total", "Events that retention dropped before delivery."),
    ("verdict_journal_flow_failures_total", "Attempts to store a flow in the journal that failed."),
    ("verdict_model_category_rows_total", "Rows for a model that reads categories."),
    ("verdict_model_failures_total", "Model calls that failed, by reason."),
    ("verdict_model_loads_total", "Models loaded from the store."),
    ("verdict_model_numbers_outside_total", "Numbers far outside a model's range, by column."),
    (
        "verdict_model_unknown_categories_total",
        "Categories that a model has not learnt, by column.",
    ),
    ("verdict_observations_dropped_total", "Observations that a subscriber had no room for."),
    ("verdict_windows_labels_uncounted_total", "Labels that count in no window, by reason."),
    ("verdict_outcomes_uncounted_total", "Outcomes that count in no experiment, by reason."),
    ("verdict_overlay_failures_total", "Attempts to compile and load a challenger that failed."),
    ("verdict_publish_failures_total", "Catalogues that could not be compiled or loaded."),
    ("verdict_reasons_partial_total", "Decisions whose models were not explained in their budget."),
    ("verdict_repaired_fields_total", "Fields of requests with broken text, by flow."),
    ("verdict_restarts_total", "Restarts of supervised members."),
    ("verdict_shadow_runs_total", "Shadow runs of rollouts, completed or dropped."),
    ("verdict_shed_total", "Work refused because a queue was full."),
    ("verdict_source_calls_total", "Calls that decisions needed, by source and result."),
    ("verdict_task_panics_total", "Panics in tasks; each cost one request or one restart."),
    ("verdict_test_decisions_total", "Decisions marked as tests, by flow."),
    ("verdict_window_doubles_total", "Requests decided twice that this node took out of windows."),
    ("verdict_windows_bytes_sent_total", "Bytes of batches and heartbeats sent to other members."),
    ("verdict_windows_evicted_total", "Series dropped because a budget of windows was full."),
    (
        "verdict_windows_unavailable_total",
        "Decisions without their windows, because Valkey was away.",
    ),
    (
        "verdict_valkey_lanes_down",
        "Of the 64 groups of keys in Valkey, those that this node cannot use.",
    ),
    ("verdict_valkey_refill_seconds_left", "Estimated time until this node has refilled Valkey."),
    (
        "verdict_valkey_resent_total",
        "Entries that this node read from a journal, because Valkey lacked them.",
    ),
    ("verdict_limit_used", "The use of a limit that growth reaches."),
    ("verdict_limit_max", "The end of such a limit."),
    ("verdict_decisions_degraded_total", "Degraded decisions, by flow and cause."),
    ("verdict_windows_partial_total", "Decisions that said windows_partial."),
    ("verdict_windows_exact_total", "Decisions with exact windows, by the result of their homes."),
];

const GAUGES: &[(&str, Unit, &str)] = &[
    ("verdict_archive_pending_bytes", Unit::Bytes, "Journal bytes that wait for the archive."),
    ("verdict_archive_trouble", Unit::Count, "1 while an alert about the archive fires."),
    ("verdict_follower_lag_seconds", Unit::Seconds, "Time since a follower last had no work left."),
    ("verdict_journal_bytes", Unit::Bytes, "Size of the journal on the disk."),
    (
        "verdict_journal_days_held",
        Unit::Count,
        "Days of records that the journal's bound in bytes holds at the present rate.",
    ),
    ("verdict_journal_failed", Unit::Count, "1 once the disk refused a write to the journal."),
    ("verdict_journal_lost", Unit::Count, "1 if the journal's folder or a segment is gone."),
    ("verdict_journal_segments", Unit::Count, "Segment files of the journal."),
    (
        "verdict_journal_unindexed_segments",
        Unit::Count,
        "Closed segments that the id index lacks, so that each lookup asks them.",
    ),
    ("verdict_journal_sync_lag_seconds", Unit::Seconds, "Age of the oldest unsynced record."),
    ("verdict_journal_unsynced_bytes", Unit::Bytes, "Journal bytes written and not yet synced."),
    ("verdict_labels_beyond_retention", Unit::Count, "Flows whose records expire while immature."),
    ("verdict_log_bytes", Unit::Bytes, "Size of the log of changes on the disk."),
    ("verdict_log_failed", Unit::Count, "1 once the disk refused a write to the log."),
    ("verdict_node_unfit", Unit::Count, "By cause: 1 while decisions are marked, 2 refused."),
    ("verdict_log_waiting", Unit::Count, "Change sets that wait for the log."),
    ("verdict_duties_failing", Unit::Count, "Duties that keep failing or hang."),
    ("verdict_member_running", Unit::Count, "1 while a supervised member runs."),
    ("verdict_model_resident_bytes", Unit::Bytes, "Memory of the models that are loaded."),
    ("verdict_publisher_faults", Unit::Count, "Faults of the newest catalogue; 0 when it serves."),
    ("verdict_queue_depth", Unit::Count, "Work in a queue, by member."),
    ("verdict_queue_limit", Unit::Count, "Most work that a queue takes, by member."),
    ("verdict_serving_revision", Unit::Count, "Revision that decisions are made under."),
    ("verdict_source_calls_max", Unit::Count, "Most calls of a source at a time."),
    ("verdict_source_calls_running", Unit::Count, "Calls of a source that are under way."),
    ("verdict_window_series", Unit::Count, "Keys of velocity windows that are remembered."),
    ("verdict_windows_lag_seconds", Unit::Seconds, "Age of the last complete batch, by member."),
    ("verdict_windows_provisional_events", Unit::Count, "Reservations that this home holds."),
];

const HISTOGRAMS: &[(&str, Unit, &str)] = &[
    ("verdict_decision_seconds", Unit::Seconds, "Time of a decision inside the node, by flow."),
    ("verdict_inference_batch_rows", Unit::Count, "Rows of a model's batch."),
    ("verdict_inference_batch_seconds", Unit::Seconds, "Time of a model's batch."),
    ("verdict_publish_seconds", Unit::Seconds, "Time to compile, load and swap a catalogue."),
    ("verdict_source_call_seconds", Unit::Seconds, "Time of a call, by source."),
    ("verdict_stage_seconds", Unit::Seconds, "Time of one stage of a decision."),
];

/// Describes every metric to the installed recorder. Has no effect without one.
pub fn describe_metrics() {
    // Prometheus sees the first increase only of a series that existed before.
    metrics::counter!("verdict_canary_trips_total").increment(0);
    for (name, _) in COUNTERS.iter().filter(|(name, _)| name.starts_with("verdict_window")) {
        metrics::counter!(*name).increment(0);
    }
    crate::monitoring::monitor::describe_metrics();
    for (name, text) in COUNTERS {
        describe_counter!(*name, Unit::Count, *text);
    }
    let cpu_time = "Processor time of duties and background services, in whole seconds.";
    describe_counter!("verdict_duty_cpu_seconds_total", Unit::Seconds, cpu_time);
    for (name, unit, text) in GAUGES {
        describe_gauge!(*name, *unit, *text);
    }
    for (name, unit, text) in HISTOGRAMS {
        describe_histogram!(*name, *unit, *text);
    }
}
