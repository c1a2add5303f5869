//! Tests of erasure beside copies, restores and open fields.
