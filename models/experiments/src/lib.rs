//! Experiments: events, rows of units, mergeable summaries, results and reports.
