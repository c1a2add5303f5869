//! The processes of jobs.
