//! The one HTTP client for calls to other systems, by a node and by the commands.
//!
//! ```text
//! let client = Client::new(&ClientOptions {
//!     proxy: Proxy::read("scores.proxy", settings.proxy.as_ref())?,
//!     authorities: Authorities::read("scores.ca_file", settings.ca_file.as_deref())?,
//!     ..ClientOptions::within(timeout)
//! });
//! let body = client.get(url).header("accept", "application/json").call()?.read(64 << 10)?;
//! ```
//!
//! Every call has a deadline. A client uses no proxy and follows no redirect unless its options say
//! so. All functions block, and each call makes one attempt: the caller waits by [`RetryPauses`],
//! because only it knows what is safe to repeat.

mod address;
mod allow_list;
mod certificate;
mod client;
mod error;
mod files;
mod response;
mod retry;

pub use allow_list::{AllowList, AllowedUrl};
pub use certificate::ClientCertificate;
pub use client::{Call, Client, ClientOptions};
pub use error::{CallError, Cause};
pub use files::{Authorities, Proxy, read_file, read_secret};
pub use response::Response;
pub use retry::{RETRY_AFTER_MAX, RetryPauses, read_retry_after};
pub use ureq::http::{HeaderMap, Method, StatusCode, Uri};
