//! Alerts and their delivery by signed webhooks.
