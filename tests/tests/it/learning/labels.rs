//! Senders of labels, quarantine and control groups.
