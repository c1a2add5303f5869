//! Canary, shadow and circuit breaker.
