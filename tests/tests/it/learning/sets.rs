//! Training sets from the journals.
