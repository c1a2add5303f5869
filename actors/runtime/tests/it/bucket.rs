//! Tests of the store's client against a scripted server. scripts/verify-archive tests a real one.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

use serde_json::{Value as Json, json};
use verdict_store::Store;

const SECRET: &str = "a-secret-of-this-test";

fn reply(status: u16, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn refusal(status: u16, code: &str, message: &str) -> String {
    reply(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

fn credentials(key: &str) -> String {
    let fields = format!(
        "<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
         <SessionToken>session-of-{key}</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>"
    );
    reply(200, &format!("<Credentials>{fields}</Credentials>"))
}

/// Returns a store whose server sends one response to each request. Its thread returns the requests.
fn serve(mut settings: Json, responses: Vec<String>) -> (Store, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = json!(format!("http://{}", listener.local_addr().unwrap()));
    (settings["url"], settings["region"]) = (json!("s3://records"), json!("here"));
    (settings["endpoint"], settings["sts_endpoint"]) = (endpoint.clone(), endpoint);
    let respond = move |response: String| {
        let (mut stream, mut request) =
            (BufReader::new(listener.accept().unwrap().0), String::new());
        while !request.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut request).unwrap() > 0);
        }
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length: u64 = length.map_or(0, |text| text.parse().unwrap());
        stream.by_ref().take(length).read_to_string(&mut request).unwrap();
        stream.get_mut().write_all(response.as_bytes()).unwrap();
        request
    };
    let server = std::thread::spawn(move || responses.into_iter().map(respond).collect());
    (Store::open(&serde_json::from_value(settings).unwrap()).unwrap().unwrap(), server)
}

fn with_key() -> Json {
    json!({ "access_key": "the-id-of-the-key", "secret_key": SECRET })
}

#[test]
fn an_upload_has_a_signed_checksum_and_outlasts_passing_failures() {
    let closed = String::new();
    let responses = vec![closed, refusal(503, "SlowDown", ""), reply(500, ""), reply(200, "")];
    let (store, server) = serve(with_key(), responses);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("file");
    std::fs::write(&path, "123456789").unwrap();
    store.put_file("object", &path).unwrap();
    for request in server.join().unwrap() {
        // The CRC-32 of these nine digits is CBF43926.
        assert!(request.contains("x-amz-checksum-crc32: y/Q5Jg==\r\n"), "{request}");
        assert!(request.contains("SignedHeaders=host%3Bx-amz-checksum-crc32"), "{request}");
        assert!(request.ends_with("\r\n\r\n123456789"), "{request}");
    }
}

#[test]
fn an_interrupted_download_begins_again() {
    let whole =
        reply(206, "abcdef").replace("connection", "content-range: bytes 0-5/6\r\nconnection");
    let (store, _) = serve(with_key(), vec![whole.replace("abcdef", "abc"), whole]);
    assert_eq!(store.get("object", Some(0..6)).unwrap(), b"abcdef");
}

#[test]
fn a_lasting_failure_has_the_message_of_the_store_without_a_secret() {
    let message = "The key the-id-of-the-key isn&apos;t\nallowed at /a?X-Amz-Signature=f00d";
    let mut responses = vec![refusal(403, "AccessDenied", message)];
    responses.extend(vec![refusal(503, "SlowDown", "Reduce the rate."); 6]);
    let (store, server) = serve(with_key(), responses);
    let error = store.delete("object").unwrap_err().to_string();
    assert!(error.contains("AccessDenied (The key ... isn't allowed at ...)"), "{error}");
    let error = store.delete("object").unwrap_err().to_string();
    assert!(error.contains("SlowDown (Reduce the rate.)"), "{error}");
    assert_eq!(server.join().unwrap().len(), 7);
}

#[test]
fn a_web_identity_gets_new_credentials_with_its_current_token() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    std::fs::write(&file, "first-token\n").unwrap();
    let (done, expired) = (reply(204, ""), refusal(400, "ExpiredToken", ""));
    let responses = vec![
        refusal(400, "InvalidIdentityToken", "No provider has first-token"),
        credentials("one"),
        done.clone(),
        expired,
        credentials("two"),
        done,
    ];
    let settings = json!({ "web_identity_token_file": file, "role_arn": "arn:role" });
    let (store, server) = serve(settings, responses);
    let error = store.delete("object").unwrap_err().to_string();
    assert!(error.contains("InvalidIdentityToken (No provider has ...)"), "{error}");
    store.delete("object").unwrap();
    std::fs::write(&file, "second-token").unwrap();
    store.delete("object").unwrap();
    let expected = [
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15",
        "WebIdentityToken=first-token&RoleArn=arn%3Arole",
        "X-Amz-Security-Token=session-of-one",
        "X-Amz-Credential=one%2F",
        "WebIdentityToken=second-token&",
        "X-Amz-Security-Token=session-of-two",
    ];
    for (request, part) in server.join().unwrap().iter().zip(expected) {
        assert!(request.contains(part), "{part} in {request}");
    }
}
