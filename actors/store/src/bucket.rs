//! A store in an S3-compatible bucket. `rusty_s3` signs the requests, and `verdict_outbound` sends them.
//!
//! Every request is safe to repeat, and every upload has a checksum. The node uses no proxy and follows
//! no redirect, so it talks only to the endpoint.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use verdict_config::Fault;
use verdict_config::settings::ArchiveSettings;
use verdict_outbound::{Authorities, Client, ClientOptions, Method, Response, read_file};

use crate::credentials::{CredentialSource, invalid, setting_or};
use crate::failure::{Failure, TEXT_BYTES_MAX, TWO_ATTEMPTS, repeat};
use crate::object::{Backend, Content, Object, Output, StoreError};

/// Time in which a signed request must begin.
const SIGNATURE_LIFE: Duration = Duration::from_secs(900);
/// The slowest transfer that does not time out.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// A larger file goes up in parts of this size. S3 takes 10,000 parts.
const PART_BYTES: u64 = 256 << 20;
const PARTS_MAX: u16 = 10_000;
/// The checksum that Amazon's own clients send, so most stores know it.
const CHECKSUM: &str = "x-amz-checksum-crc32";

pub(crate) struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: CredentialSource,
    /// Empty, or with a slash at its end.
    prefix: String,
    client: Client,
    timeout: Duration,
}

/// One request, without its address.
struct Call<'a> {
    method: Method,
    credentials: &'a Credentials,
    /// A header that the signature covers.
    header: Option<(&'static str, &'a str)>,
    body: Option<Content<'a>>,
    /// The size of the body, or else that of the expected response.
    bytes: u64,
    range: Option<Range<u64>>,
}

impl<'a> Call<'a> {
    fn new(method: Method, credentials: &'a Credentials) -> Self {
        Self { method, credentials, header: None, body: None, bytes: 0, range: None }
    }

    fn with_body(self, body: Content<'a>) -> Self {
        Self { body: Some(body), bytes: body.bytes(), ..self }
    }

    fn with_header(self, name: &'static str, value: &'a str) -> Self {
        Self { header: Some((name, value)), ..self }
    }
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

/// Returns the value of the header [`CHECKSUM`].
fn checksum_of(content: Content<'_>) -> io::Result<String> {
    let (mut reader, mut hasher) = (BufReader::new(content.reader()?), crc32fast::Hasher::new());
    loop {
        let piece = reader.fill_buf()?;
        let length = piece.len();
        if length == 0 {
            return Ok(STANDARD.encode(hasher.finalize().to_be_bytes()));
        }
        hasher.update(piece);
        reader.consume(length);
    }
}

/// Returns the parts of credentials that no message may repeat.
fn secrets_of(credentials: &Credentials) -> [&str; 3] {
    [credentials.key(), credentials.secret(), credentials.token().unwrap_or_default()]
}

/// Returns what to do about an error response.
fn advice_for(code: &str, message: &str) -> &'static str {
    let is_about_time = message.contains("Request has expired") || message.contains("valid yet");
    match code {
        _ if is_about_time || code == "RequestTimeTooSkewed" => "check the clock of this node",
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
        let region = setting_or(&settings.region, &["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(invalid("region", "write a name such as eu-central-1"));
        }
        let endpoint = setting_or(&settings.endpoint, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let credentials = CredentialSource::open(settings, endpoint.as_deref(), &region)?;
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

    /// Makes the attempts of one request about an object, each with current credentials.
    fn request<T>(
        &self,
        name: &str,
        mut attempt: impl FnMut(&Credentials) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        let result = repeat(|| {
            let credentials = self.credentials.current(&self.client)?;
            attempt(&credentials).map_err(|mut failure| {
                if self.credentials.drop_if_refused(&failure.code) {
                    failure.attempts_max = TWO_ATTEMPTS;
                }
                failure
            })
        });
        result.map_err(|failure| match failure.code.as_str() {
            "NoSuchKey" => StoreError::Absent(name.to_owned()),
            _ => self.failed(failure.text),
        })
    }

    fn send<'a>(&self, mut action: impl S3Action<'a>, call: Call<'_>) -> Result<Response, Failure> {
        if let Some((name, value)) = call.header {
            action.headers_mut().insert(name, value.to_owned());
        }
        let url = action.sign(SIGNATURE_LIFE);
        let timeout = self.timeout + Duration::from_secs(call.bytes / BYTES_PER_SECOND_MIN);
        let mut request = self.client.request(call.method, url.as_str()).within(timeout);
        if let Some((name, value)) = call.header {
            request = request.header(name, value);
        }
        if let Some(range) = &call.range {
            request = request.header("range", &format!("bytes={}-{}", range.start, range.end - 1));
        }
        let response = match call.body {
            // S3 takes no chunked body.
            Some(body) => request
                .header("content-length", &call.bytes.to_string())
                .send_stream(&mut body.reader().map_err(Failure::lasting)?)?,
            None => request.call()?,
        };
        if response.status().is_success() {
            return Ok(response);
        }
        Err(Failure::of_response(response, &secrets_of(call.credentials), advice_for))
    }

    fn send_for_text<'a>(
        &self,
        action: impl S3Action<'a>,
        call: Call<'_>,
    ) -> Result<String, Failure> {
        let secrets = secrets_of(call.credentials);
        let xml = self.send(action, call)?.read_text(TEXT_BYTES_MAX)?;
        // The completion of an upload may fail after it has sent the status 200.
        if xml.contains("<Error>") {
            Err(Failure::of_xml(&xml, &secrets, advice_for))
        } else {
            Ok(xml)
        }
    }

    /// Returns one page of a listing, and the token of the next.
    fn list_page(
        &self,
        prefix: &str,
        token: Option<String>,
        count: usize,
    ) -> Result<(Vec<Object>, Option<String>), StoreError> {
        let xml = self.request(prefix, |credentials| {
            let mut action = self.bucket.list_objects_v2(Some(credentials));
            action.with_prefix(self.key(prefix));
            action.with_max_keys(count);
            if let Some(token) = token.clone() {
                action.with_continuation_token(token);
            }
            self.send_for_text(action, Call::new(Method::GET, credentials))
        })?;
        let page = ListObjectsV2::parse_response(&xml);
        let page = page.map_err(|error| self.failed(format!("no listing of S3 ({error})")))?;
        let objects = page.contents.iter().filter(|it| !it.key.ends_with('/')).filter_map(|it| {
            let name = it.key.strip_prefix(&self.prefix)?.to_owned();
            Some(Object { name, bytes: it.size.unwrap_or(0) })
        });
        Ok((objects.collect(), page.next_continuation_token))
    }

    fn put_whole(&self, name: &str, content: Content<'_>) -> Result<(), StoreError> {
        let key = self.key(name);
        self.request(name, |credentials| {
            let checksum = checksum_of(content).map_err(Failure::lasting)?;
            let action = self.bucket.put_object(Some(credentials), &key);
            let call = Call::new(Method::PUT, credentials).with_header(CHECKSUM, &checksum);
            self.send_for_text(action, call.with_body(content)).map(drop)
        })
    }

    /// Uploads one part. Returns its element in the request that completes the upload.
    fn put_part(
        &self,
        name: &str,
        upload: &str,
        number: u16,
        content: Content<'_>,
    ) -> Result<String, StoreError> {
        let key = self.key(name);
        self.request(name, |credentials| {
            let checksum = checksum_of(content).map_err(Failure::lasting)?;
            let action = self.bucket.upload_part(Some(credentials), &key, number, upload);
            let call = Call::new(Method::PUT, credentials).with_header(CHECKSUM, &checksum);
            let response = self.send(action, call.with_body(content))?;
            let tag = response.header("etag");
            let tag = tag.ok_or_else(|| Failure::lasting("a part got no ETag"))?;
            let tag = tag.replace('&', "&amp;").replace('<', "&lt;");
            Ok(format!(
                "<Part><ChecksumCRC32>{checksum}</ChecksumCRC32><ETag>{tag}</ETag>\
                 <PartNumber>{number}</PartNumber></Part>"
            ))
        })
    }

    fn put_in_parts(&self, name: &str, file: &File, bytes: u64) -> Result<(), StoreError> {
        let key = self.key(name);
        let xml = self.request(name, |credentials| {
            let action = self.bucket.create_multipart_upload(Some(credentials), &key);
            let call = Call::new(Method::POST, credentials).with_body(Content::Bytes(&[]));
            self.send_for_text(action, call.with_header("x-amz-checksum-algorithm", "CRC32"))
        })?;
        let upload = CreateMultipartUpload::parse_response(&xml).map_err(|it| self.failed(it))?;
        let (id, part_bytes) =
            (upload.upload_id(), PART_BYTES.max(bytes.div_ceil(PARTS_MAX.into())));
        let put_part = |(number, start): (u16, u64)| {
            let part = Content::File { file, start, bytes: part_bytes.min(bytes - start) };
            self.put_part(name, id, number, part)
        };
        let parts = (1..=PARTS_MAX).zip((0..bytes).step_by(part_bytes as usize));
        let completed = parts.map(put_part).collect::<Result<String, _>>().and_then(|parts| {
            // The body of `rusty_s3` has no checksums, which S3 requires here.
            let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
            self.request(name, |credentials| {
                let tags = std::iter::empty::<&str>();
                let action =
                    self.bucket.complete_multipart_upload(Some(credentials), &key, id, tags);
                let call = Call::new(Method::POST, credentials);
                self.send_for_text(action, call.with_body(Content::Bytes(body.as_bytes())))
            })
        });
        if completed.is_err() {
            let _ = self.request(name, |credentials| {
                let action = self.bucket.abort_multipart_upload(Some(credentials), &key, id);
                self.send(action, Call::new(Method::DELETE, credentials))
            });
        }
        completed.map(drop)
    }
}

impl Backend for Bucket {
    fn put(&self, name: &str, content: Content<'_>) -> Result<(), StoreError> {
        match content {
            Content::File { file, start: 0, bytes } if bytes > PART_BYTES => {
                self.put_in_parts(name, file, bytes)
            }
            content => self.put_whole(name, content),
        }
    }

    fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        output: &mut dyn Output,
    ) -> Result<(), StoreError> {
        // The timeout follows the size. Unlike HEAD, a listing names the cause of its failure.
        let bytes = match &range {
            Some(range) => range.end - range.start,
            None => self.list_page(name, None, 1)?.0.first().map_or(0, |object| object.bytes),
        };
        let key = self.key(name);
        self.request(name, |credentials| {
            let action = self.bucket.get_object(Some(credentials), &key);
            let call = Call { bytes, range: range.clone(), ..Call::new(Method::GET, credentials) };
            let response = self.send(action, call)?;
            if range.is_some() && response.header("content-range").is_none() {
                return Err(Failure::lasting("the server ignores ranges: check archive.endpoint"));
            }
            output.restart().map_err(Failure::lasting)?;
            let copied = io::copy(&mut response.into_reader(), &mut *output);
            copied.map(drop).map_err(Failure::interrupted)
        })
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
        let deleted = self.request(name, |credentials| {
            let action = self.bucket.delete_object(Some(credentials), &key);
            self.send(action, Call::new(Method::DELETE, credentials))
        });
        match deleted {
            Err(StoreError::Absent(_)) => Ok(()),
            sent => sent.map(drop),
        }
    }
}
