//! A store in an S3-compatible bucket. `rusty_s3` signs the requests, and `verdict_outbound` sends them.
//!
//! Credentials come from the settings or the environment. The node asks no metadata service, uses no
//! proxy and follows no redirect, so it talks only to the endpoint.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::time::Duration;

use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use verdict_config::settings::{ArchiveSettings, SecretText};
use verdict_config::{Code, Fault};
use verdict_outbound::{Authorities, Client, ClientOptions, Method, Response, read_file};

use crate::object::{Backend, Content, Object, StoreError};

/// Time in which a signed request must begin.
const SIGNATURE_LIFE: Duration = Duration::from_secs(900);
/// The slowest transfer that does not time out.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// A larger file goes up in parts of this size. S3 takes 10,000 parts.
const PART_BYTES: u64 = 256 << 20;
const PARTS_MAX: u16 = 10_000;
/// The largest response that is no object, such as a listing.
const TEXT_BYTES_MAX: u64 = 10 << 20;

pub(crate) struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    /// Empty, or with a slash at its end.
    prefix: String,
    client: Client,
    timeout: Duration,
}

/// One signed request.
struct Call<'a> {
    method: Method,
    url: String,
    /// The object, for errors.
    name: &'a str,
    body: Option<&'a mut dyn Read>,
    /// The size of the body, or else that of the expected response.
    bytes: u64,
    range: Option<Range<u64>>,
}

impl<'a> Call<'a> {
    fn new<'b>(method: Method, action: &impl S3Action<'b>, name: &'a str) -> Self {
        let url = action.sign(SIGNATURE_LIFE).into();
        Self { method, url, name, body: None, bytes: 0, range: None }
    }

    fn with_body(self, body: &'a mut dyn Read, bytes: u64) -> Self {
        Self { body: Some(body), bytes, ..self }
    }
}

fn invalid(key: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, format!("archive.{key}"), message.into())
}

fn read_secret(key: &str, secret: &SecretText) -> Result<String, Fault> {
    let text = verdict_outbound::read_secret(&format!("archive.{key}"), secret)?;
    if text.is_empty() { Err(invalid(key, "the value is empty")) } else { Ok(text) }
}

/// Returns a setting, or else the first of some environment variables that has a value.
fn setting_or(setting: &str, variables: [&str; 2]) -> Option<String> {
    let values = variables.into_iter().filter_map(|name| std::env::var(name).ok());
    std::iter::once(setting.to_owned()).chain(values).find(|value| !value.is_empty())
}

fn build_client(settings: &ArchiveSettings) -> Result<Client, Fault> {
    let timeout = Duration::from_millis(settings.timeout_ms);
    let mut options =
        ClientOptions { connect_timeout: Some(timeout), ..ClientOptions::within(timeout) };
    if !settings.ca_file.is_empty() {
        let pem = read_file("archive.ca_file", &settings.ca_file)?;
        let authorities = Authorities::from_pem(pem.as_bytes());
        if authorities.is_empty() {
            return Err(invalid("ca_file", "the file has no certificate: give one in PEM"));
        }
        options.authorities = Some(authorities);
    }
    Ok(Client::new(&options))
}

/// Returns the text of the first element with a name in an error response.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    let rest = xml.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.split_once('<').map_or("", |(text, _)| text)
}

/// Returns what to do about an error response. The response itself may repeat the signed request.
fn advice_for(xml: &str) -> &'static str {
    let message = element(xml, "Message");
    let is_about_time = message.contains("Request has expired") || message.contains("valid yet");
    match element(xml, "Code") {
        code if is_about_time || code == "RequestTimeTooSkewed" => "check the clock of this node",
        "InvalidAccessKeyId" | "InvalidToken" | "ExpiredToken" => "check archive.access_key",
        "SignatureDoesNotMatch" => "check archive.secret_key",
        "NoSuchBucket" => "create the bucket, or check archive.url",
        "AccessDenied" => "let the key list, read, write and delete below archive.url",
        "PermanentRedirect"
        | "AuthorizationQueryParametersError"
        | "AuthorizationHeaderMalformed" => "check archive.region",
        _ => "check the store and archive.endpoint",
    }
}

impl Bucket {
    pub fn open(settings: &ArchiveSettings, name: &str, prefix: &str) -> Result<Self, Fault> {
        let credentials = match (&settings.access_key, &settings.secret_key) {
            (Some(key), Some(secret)) => Credentials::new(
                read_secret("access_key", key)?,
                read_secret("secret_key", secret)?,
            ),
            _ => Credentials::from_env().ok_or_else(|| {
                let variables = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
                invalid("access_key", format!("give access_key and secret_key, or set {variables}"))
            })?,
        };
        let region = setting_or(&settings.region, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(invalid("region", "write a name such as eu-central-1"));
        }
        let endpoint = setting_or(&settings.endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        // Amazon's certificate does not cover a host name with the dots of a bucket.
        let is_in_host = endpoint.is_none() && !name.contains('.');
        let style = if is_in_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let bucket = endpoint.parse().ok().filter(|_| !endpoint.contains('@'));
        let bucket =
            bucket.and_then(|url| rusty_s3::Bucket::new(url, style, name.to_owned(), region).ok());
        let advice = "write https://HOST:PORT or http://HOST:PORT, without a user name";
        Ok(Self {
            bucket: bucket.ok_or_else(|| invalid("endpoint", advice))?,
            credentials,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            client: build_client(settings)?,
            timeout: Duration::from_millis(settings.timeout_ms),
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn failed(&self, cause: impl std::fmt::Display) -> StoreError {
        StoreError::at(self.bucket.base_url(), cause)
    }

    fn send(&self, call: Call<'_>) -> Result<Response, StoreError> {
        let timeout = self.timeout + Duration::from_secs(call.bytes / BYTES_PER_SECOND_MIN);
        let mut request = self.client.request(call.method, &call.url).within(timeout);
        if let Some(range) = &call.range {
            request = request.header("range", &format!("bytes={}-{}", range.start, range.end - 1));
        }
        let sent = match call.body {
            // S3 takes no chunked body.
            Some(body) => {
                request.header("content-length", &call.bytes.to_string()).send_stream(body)
            }
            None => request.call(),
        };
        let mut response = sent.map_err(|error| self.failed(format!("no response ({error})")))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let xml = response.read_text(TEXT_BYTES_MAX).unwrap_or_default();
        let code: String = element(&xml, "Code").chars().take(64).collect();
        Err(match code.as_str() {
            "NoSuchKey" => StoreError::Absent(call.name.to_owned()),
            _ => self.failed(format!("{} {code}: {}", response.status(), advice_for(&xml))),
        })
    }

    fn send_for_text(&self, call: Call<'_>) -> Result<String, StoreError> {
        self.send(call)?.read_text(TEXT_BYTES_MAX).map_err(|error| self.failed(error))
    }

    /// Returns one page of a listing, and the token of the next.
    fn list_page(
        &self,
        prefix: &str,
        token: Option<String>,
        count: usize,
    ) -> Result<(Vec<Object>, Option<String>), StoreError> {
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(self.key(prefix));
        action.with_max_keys(count);
        if let Some(token) = token {
            action.with_continuation_token(token);
        }
        let xml = self.send_for_text(Call::new(Method::GET, &action, prefix))?;
        let page = ListObjectsV2::parse_response(&xml);
        let page = page.map_err(|error| self.failed(format!("no listing of S3 ({error})")))?;
        let objects = page.contents.iter().filter(|it| !it.key.ends_with('/')).filter_map(|it| {
            let name = it.key.strip_prefix(&self.prefix)?.to_owned();
            Some(Object { name, bytes: it.size.unwrap_or(0) })
        });
        Ok((objects.collect(), page.next_continuation_token))
    }

    fn put_whole(&self, name: &str, body: &mut dyn Read, bytes: u64) -> Result<(), StoreError> {
        let key = self.key(name);
        let action = self.bucket.put_object(Some(&self.credentials), &key);
        self.send_for_text(Call::new(Method::PUT, &action, name).with_body(body, bytes)).map(drop)
    }

    fn put_in_parts(&self, name: &str, file: &File, bytes: u64) -> Result<(), StoreError> {
        let (key, credentials) = (self.key(name), Some(&self.credentials));
        let action = self.bucket.create_multipart_upload(credentials, &key);
        let xml = self
            .send_for_text(Call::new(Method::POST, &action, name).with_body(&mut io::empty(), 0));
        let upload = CreateMultipartUpload::parse_response(&xml?).map_err(|it| self.failed(it))?;
        let (id, part_bytes) =
            (upload.upload_id(), PART_BYTES.max(bytes.div_ceil(PARTS_MAX.into())));
        let put_part = |(number, start): (u16, u64)| {
            let action = self.bucket.upload_part(credentials, &key, number, id);
            let length = part_bytes.min(bytes - start);
            let mut part = file.take(length);
            let response =
                self.send(Call::new(Method::PUT, &action, name).with_body(&mut part, length))?;
            let tag = response.header("etag");
            tag.map(str::to_owned).ok_or_else(|| self.failed("a part got no ETag"))
        };
        let parts = (1..=PARTS_MAX).zip((0..bytes).step_by(part_bytes as usize));
        let completed = parts.map(put_part).collect::<Result<Vec<_>, _>>().and_then(|tags| {
            let tags = tags.iter().map(String::as_str);
            let action = self.bucket.complete_multipart_upload(credentials, &key, id, tags);
            let (call, body) = (Call::new(Method::POST, &action, name), action.body());
            let xml =
                self.send_for_text(call.with_body(&mut body.as_bytes(), body.len() as u64))?;
            // This call may fail after it has sent the status 200.
            if xml.contains("<Error>") { Err(self.failed(advice_for(&xml))) } else { Ok(()) }
        });
        if completed.is_err() {
            let action = self.bucket.abort_multipart_upload(credentials, &key, id);
            let _ = self.send(Call::new(Method::DELETE, &action, name));
        }
        completed
    }
}

impl Backend for Bucket {
    fn put(&self, name: &str, content: Content<'_>) -> Result<(), StoreError> {
        match content {
            Content::Bytes(bytes) => self.put_whole(name, &mut &*bytes, bytes.len() as u64),
            Content::File(file, bytes) if bytes > PART_BYTES => {
                self.put_in_parts(name, file, bytes)
            }
            Content::File(file, bytes) => self.put_whole(name, &mut file.take(bytes), bytes),
        }
    }

    fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        output: &mut dyn Write,
    ) -> Result<(), StoreError> {
        // The timeout follows the size. Unlike HEAD, a listing names the cause of its failure.
        let bytes = match &range {
            Some(range) => range.end - range.start,
            None => self.list_page(name, None, 1)?.0.first().map_or(0, |object| object.bytes),
        };
        let (key, is_part) = (self.key(name), range.is_some());
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let response = self.send(Call { bytes, range, ..Call::new(Method::GET, &action, name) })?;
        if is_part && response.header("content-range").is_none() {
            return Err(self.failed("the server ignores ranges: check archive.endpoint"));
        }
        let copied = io::copy(&mut response.into_reader(), output);
        copied.map(drop).map_err(|error| self.failed(error))
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, StoreError> {
        let (mut objects, mut token) = (Vec::new(), None);
        loop {
            let (page, next) = self.list_page(prefix, token.clone(), 1_000)?;
            objects.extend(page);
            match next {
                None => return Ok(objects),
                next if next == token => return Err(self.failed("a listing does not advance")),
                next => token = next,
            }
        }
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        let key = self.key(name);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        match self.send(Call::new(Method::DELETE, &action, name)) {
            Err(StoreError::Absent(_)) => Ok(()),
            sent => sent.map(drop),
        }
    }
}
