//! Tests of nodes that leave the service.
