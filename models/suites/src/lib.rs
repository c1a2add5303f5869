//! Test suites of models.
