//! Alerts and their delivery by signed webhooks.
//!
//! ```text
//!  duty: all alerts that fire now ─> AlertState ─> numbered notifications ─> Webhook, one by one
//!                                    (replicated)  and a cursor for each target
//! ```
//!
//! A duty reports conditions, not events. [`AlertState`] derives "firing" and "resolved" from the
//! difference, so a repeated report sends nothing. Delivery is at least once: a receiver detects a
//! repetition by the notification's id.

mod alert;
mod paging;
mod state;
mod template;
mod webhook;

pub use alert::{Alert, AlertStatus, Notification, Sender};
pub use paging::{PAGE_RULES, PageRule, Pager};
pub use state::{AlertState, Cursor, FIRING_MAX, FiringAlert, NOTIFICATIONS_MAX};
pub use verdict_config::settings::AlertSeverity;
pub use webhook::{DeliveryError, Webhook};
