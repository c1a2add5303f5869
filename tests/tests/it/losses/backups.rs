//! Tests of backups that are checked, and of the store.
