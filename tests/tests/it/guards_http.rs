//! Tests of the guards of the HTTP port.
