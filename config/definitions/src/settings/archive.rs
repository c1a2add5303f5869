//! Settings of the store for closed segments, Parquet files and backups. They are not in the catalogue,
//! so no API key can send records to an address.

use serde::{Deserialize, Serialize};

use super::alerts::SecretText;

/// The folder or S3-compatible store for closed segments, Parquet files and backups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ArchiveSettings {
    /// A folder, or `s3://BUCKET/PREFIX`. If empty, the node has no archive.
    pub url: String,
    /// The address of an S3-compatible server. If empty, `AWS_ENDPOINT_URL`, or else Amazon's own.
    pub endpoint: String,
    /// The region in signatures. If empty, `AWS_REGION`, or else `us-east-1`.
    pub region: String,
    /// The id of the access key, or `file:PATH`. If absent, `AWS_ACCESS_KEY_ID`.
    pub access_key: Option<SecretText>,
    /// Its secret, or `file:PATH`. If absent, `AWS_SECRET_ACCESS_KEY`.
    pub secret_key: Option<SecretText>,
    /// A file with a token that the node exchanges for short-lived credentials, in place of an access
    /// key. If empty, `AWS_WEB_IDENTITY_TOKEN_FILE`.
    pub web_identity_token_file: String,
    /// The role that the token assumes. If empty, `AWS_ROLE_ARN`.
    pub role_arn: String,
    /// The address of the service that takes the token. If empty, `AWS_ENDPOINT_URL_STS`, or else the
    /// store's endpoint, or else Amazon's own.
    pub sts_endpoint: String,
    /// A PEM file with the certificate authority of the server, in place of the public ones.
    pub ca_file: String,
    /// Timeout of one request. A transfer gets one more second for every 256 KiB.
    pub timeout_ms: u64,
    /// Pause between two looks for new segments. After failures it doubles up to 16 times this value.
    pub interval_ms: u64,
    /// Whether decisions, outcomes and exposures also go to the store as Parquet.
    pub parquet: bool,
    /// Whether the table of decisions has pseudonyms of sensitive keys and the recorded windows, for
    /// backtests on Spark. A change makes the node write its tables again.
    pub backtest_columns: bool,
}

impl Default for ArchiveSettings {
    fn default() -> Self {
        Self {
            url: String::new(),
            endpoint: String::new(),
            region: String::new(),
            access_key: None,
            secret_key: None,
            web_identity_token_file: String::new(),
            role_arn: String::new(),
            sts_endpoint: String::new(),
            ca_file: String::new(),
            timeout_ms: 10_000,
            interval_ms: 1_000,
            parquet: true,
            backtest_columns: false,
        }
    }
}

impl ArchiveSettings {
    /// Returns the bucket and the prefix, without slashes at its ends. A folder has none.
    #[must_use]
    pub fn bucket(&self) -> Option<(&str, &str)> {
        let path = self.url.strip_prefix("s3://")?;
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        Some((bucket, prefix.trim_matches('/')))
    }

    /// Reports each invalid setting with its path. The node checks the endpoint and the secrets when
    /// it reads their files.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        let times =
            [("archive.timeout_ms", self.timeout_ms), ("archive.interval_ms", self.interval_ms)];
        for (path, value) in times.into_iter().filter(|(_, it)| !(10..=600_000).contains(it)) {
            fault(path, format!("{value} is not between 10 and 600000"));
        }
        let mut report = |path: &str, message: &str| fault(path, message.to_owned());
        if self.backtest_columns && !self.parquet {
            report("archive.backtest_columns", "these columns need archive.parquet = true");
        }
        if let Some((bucket, prefix)) = self.bucket() {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
            let is_part = |part: &str| !matches!(part, "" | "." | "..");
            if !is_part(bucket) || !bucket.bytes().all(is_plain) {
                report("archive.url", "write s3://BUCKET/PREFIX, with a plain name as the bucket");
            } else if !prefix.is_empty() && !prefix.split('/').all(is_part) {
                report("archive.url", "no part of the prefix may be empty, . or ..");
            }
            if self.access_key.is_some() != self.secret_key.is_some() {
                report("archive.secret_key", "give both access_key and secret_key, or neither");
            }
            if self.access_key.is_some() && !self.web_identity_token_file.is_empty() {
                report("archive.web_identity_token_file", "give this file or access_key, not both");
            }
        } else if self.url.contains("://") {
            let message = "write a folder or s3://BUCKET/PREFIX; a server goes in archive.endpoint";
            report("archive.url", message);
        } else if !self.endpoint.is_empty() || self.access_key.is_some() {
            report("archive.url", "an endpoint or an access key needs s3://BUCKET/PREFIX here");
        } else if !self.web_identity_token_file.is_empty() {
            report("archive.url", "a web identity needs s3://BUCKET/PREFIX here");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_an_archive_is_a_folder_or_a_bucket() {
        let count_faults = |url: &str, endpoint: &str| {
            let (url, endpoint, mut count) = (url.to_owned(), endpoint.to_owned(), 0);
            ArchiveSettings { url, endpoint, ..Default::default() }
                .validate(&mut |_, _| count += 1);
            count
        };
        for url in ["", "/mnt/archive", "s3://records", "s3://records/a/b/"] {
            assert_eq!(count_faults(url, ""), 0, "{url}");
        }
        for url in ["s3://", "s3://key:secret@records", "s3://records/../a", "https://host/b"] {
            assert_eq!(count_faults(url, ""), 1, "{url}");
        }
        assert_eq!(count_faults("records", "http://127.0.0.1:9000"), 1);
    }
}
