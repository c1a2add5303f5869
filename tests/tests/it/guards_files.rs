//! Tests of the guards of files and uploads.
