//! Tests in real processes.
