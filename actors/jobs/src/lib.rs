//! Learning jobs on one node: the encrypted set and the bounded process.
