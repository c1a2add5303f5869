//! The CPU engine of encoders: packed weights in f32 and int8.
