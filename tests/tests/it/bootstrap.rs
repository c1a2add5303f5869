//! Tests of clusters that form and heal by themselves.
