//! Alerts and webhooks.
