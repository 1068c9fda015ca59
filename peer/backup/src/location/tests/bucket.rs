//! A location in a bucket: versions, locks, missing rights, and servers that differ from Amazon's.

use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;

use super::server::ScriptedServer;
use crate::location::{Deletion, Location, Refusal};

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
const LIST_VERSIONS: &str = "GET /b/?prefix=k&versions=";
const LIST_CURRENT: &str = "GET /b?list-type=2*";
const WRITTEN: &str = "<LastModified>1970-01-01T00:00:00.000Z</LastModified>";
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

async fn start() -> (ScriptedServer, Location) {
    let server = ScriptedServer::start().await;
    let location = server.open(&KEYS);
    (server, location)
}

/// Also the response to a request for a range, as from a server that ignores ranges.
fn ok(body: &str) -> Response {
    ([("etag", "\"1\"")], body.to_owned()).into_response()
}

fn error(status: u16, code: &str, message: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (StatusCode::from_u16(status).unwrap(), body).into_response()
}

fn denied() -> Response {
    error(403, "AccessDenied", "Access Denied.")
}

/// A page with versions of the key `k`. The id `marker` is the current delete marker.
fn page(ids: &[&str], rest: &str) -> Response {
    let entries = ids.iter().map(|&id| {
        let (tag, more) = if id == "marker" {
            ("DeleteMarker", "<IsLatest>true</IsLatest>")
        } else {
            ("Version", "<Size>4</Size>")
        };
        format!("<{tag}><Key>k</Key><VersionId>{id}</VersionId>{WRITTEN}{more}</{tag}>")
    });
    ok(&format!("<ListVersionsResult>{}{rest}</ListVersionsResult>", entries.collect::<Vec<_>>().join("\n")))
}

fn versions(ids: &[&str]) -> Response {
    page(ids, "<IsTruncated>false</IsTruncated>")
}

fn current_listing() -> Response {
    ok(&format!(
        "<ListBucketResult><Contents><Key>k</Key><Size>4</Size>{WRITTEN}</Contents></ListBucketResult>"
    ))
}

fn locked_until(day: &str) -> Response {
    ok(&format!(
        "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{day}T00:00:00Z</RetainUntilDate></Retention>"
    ))
}

/// Reads the version of `k` whose content is `good`.
async fn read_good(location: &Location) -> Result<Option<Result<(), Bytes>>, String> {
    let check = |content: Bytes| if content == "good" { Ok(()) } else { Err(content) };
    location.read_checked("k".into(), 5, check).await.map_err(|failure| failure.to_string())
}

#[tokio::test]
async fn a_listing_has_hidden_objects_from_all_pages_despite_throttling() {
    let (server, location) = start().await;
    let more = "<IsTruncated>true</IsTruncated><NextKeyMarker>k</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>";
    server.expect("GET /b/?versions=", error(503, "SlowDown", ""));
    server.expect("GET /b/?versions=", page(&["marker", "2"], more));
    server.expect("GET /b/?key-marker=k&version-id-marker=2&versions=", versions(&["1"]));
    let objects = location.list("").await.unwrap().objects;
    assert!(matches!(&objects[..], [only] if only.is_hidden && only.sizes == [4, 4]), "{objects:?}");
}

#[tokio::test]
async fn a_read_finds_the_good_version_behind_whatever_an_attacker_has_added() {
    let (server, location) = start().await;
    server.expect("GET /b/k", error(404, "NoSuchKey", ""));
    server.expect(LIST_VERSIONS, versions(&["marker", "4", "3", "2", "1"]));
    server.expect("GET /b/k?versionId=4", ok("much too long"));
    server.expect("GET /b/k?versionId=3", ok(""));
    server.expect("GET /b/k?versionId=2", error(400, "InvalidRequest", "encrypted with a customer's key"));
    server.expect("GET /b/k?versionId=1", ok("good"));
    assert_eq!(read_good(&location).await, Ok(Some(Ok(()))));
}

#[tokio::test]
async fn an_object_is_damaged_only_if_all_of_its_versions_were_read() {
    let (server, location) = start().await;
    for earlier in [ok("bad"), denied()] {
        server.expect("GET /b/k", ok("worse than that"));
        server.expect(LIST_VERSIONS, versions(&["2", "1"]));
        server.expect("GET /b/k?versionId=1", earlier);
    }
    assert_eq!(read_good(&location).await, Ok(Some(Err("worse".into()))));
    assert!(read_good(&location).await.unwrap_err().contains("allow s3:GetObjectVersion"));
}

#[tokio::test]
async fn a_403_for_an_object_that_does_not_exist_is_no_error() {
    let (server, location) = start().await;
    server.expect("GET /b/k", denied());
    server.expect(LIST_VERSIONS, versions(&[]));
    assert_eq!(read_good(&location).await, Ok(None));
}

#[tokio::test]
async fn a_deletion_removes_all_versions_and_then_the_markers() {
    let (server, location) = start().await;
    server.expect(LIST_VERSIONS, versions(&["marker", "2", "1"]));
    for id in ["2", "1", "marker"] {
        server.expect(&format!("DELETE /b/k?versionId={id}"), ok(""));
    }
    assert_eq!(location.delete("k".into()).await.unwrap(), Deletion::Deleted);
}

#[tokio::test]
async fn the_generations_of_a_google_bucket_are_listed_read_and_deleted() {
    let (server, location) = start().await;
    let generation = |number: u64, rest: &str| {
        let entry = format!("<Key>k</Key><Generation>{number}</Generation><IsLatest>false</IsLatest>");
        ok(&format!(
            "<ListBucketResult>{rest}<Version>{entry}{WRITTEN}<Size>4</Size></Version></ListBucketResult>"
        ))
    };
    let more = "<IsTruncated>true</IsTruncated><NextMarker>k</NextMarker><NextGenerationMarker>1</NextGenerationMarker>";
    server.expect("GET /b/?versions=", generation(1, more));
    server.expect("GET /b/?marker=k&generation-marker=1&versions=", generation(2, ""));
    let objects = location.list("").await.unwrap().objects;
    assert!(matches!(&objects[..], [only] if only.is_hidden && only.sizes == [4, 4]), "{objects:?}");

    server.expect("GET /b/k", error(404, "NoSuchKey", ""));
    server.expect(LIST_VERSIONS, generation(1, ""));
    server.expect("GET /b/k?generation=1", ok("good"));
    assert_eq!(read_good(&location).await, Ok(Some(Ok(()))));

    server.expect(LIST_VERSIONS, generation(1, ""));
    server.expect("DELETE /b/k?generation=1", ok(""));
    server.expect("HEAD /b/k", error(404, "NoSuchKey", ""));
    assert_eq!(location.delete("k".into()).await.unwrap(), Deletion::Deleted);
}

#[tokio::test]
async fn a_refused_deletion_names_the_lock_or_the_missing_right() {
    let (server, location) = start().await;
    for (day, refusal) in [
        ("3000-01-01", Refusal::Locked { until_unix_ms: Some(32_503_680_000_000) }),
        ("2000-01-01", Refusal::Denied { right: "s3:DeleteObjectVersion" }),
    ] {
        server.expect(LIST_VERSIONS, versions(&["marker", "1"]));
        server.expect("DELETE /b/k?versionId=1", denied());
        server.expect("GET /b/k?retention=&versionId=1", locked_until(day));
        assert_eq!(location.delete("k".into()).await.unwrap(), Deletion::Refused(refusal));
    }
}

#[tokio::test]
async fn a_bucket_without_versions_needs_no_right_to_delete_versions() {
    let (server, location) = start().await;
    server.expect(LIST_VERSIONS, versions(&["null"]));
    server.expect("DELETE /b/k?versionId=null", denied());
    server.expect("GET /b/k?retention=&versionId=null", denied());
    server.expect("HEAD /b/k", [("content-length", "4")].into_response());
    server.expect("DELETE /b/k", ok(""));
    assert_eq!(location.delete("k".into()).await.unwrap(), Deletion::Deleted);
}

#[tokio::test]
async fn without_a_listing_of_versions_the_current_objects_are_listed_and_deleted() {
    let (server, location) = start().await;
    for (response, warns) in
        [(denied(), true), (error(501, "NotImplemented", ""), false), (current_listing(), false)]
    {
        server.expect("GET /b/?versions=", response);
        server.expect(LIST_CURRENT, current_listing());
        let listing = location.list("").await.unwrap();
        assert_eq!((listing.objects.len(), listing.warning.is_some()), (1, warns));
    }
    server.expect(LIST_VERSIONS, denied());
    server.expect(LIST_CURRENT, current_listing());
    server.expect("HEAD /b/k", [("content-length", "4"), ("x-amz-version-id", "1")].into_response());
    server.expect("DELETE /b/k?versionId=1", ok(""));
    server.expect("HEAD /b/k", denied());
    server.expect(LIST_CURRENT, ok("<ListBucketResult></ListBucketResult>"));
    assert_eq!(location.delete("k".into()).await.unwrap(), Deletion::Deleted);
}

#[tokio::test]
async fn the_locks_of_needed_objects_are_extended_once_in_a_quarter_of_their_period() {
    let (server, location) = start().await;
    let expect_listing = || {
        let rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>8</Days></DefaultRetention></Rule>";
        server.expect(
            "GET /b/?object-lock=",
            ok(&format!("<ObjectLockConfiguration>{rule}</ObjectLockConfiguration>")),
        );
        server.expect("GET /b/?versions=", versions(&["marker", "2", "1"]));
    };
    for (day, is_needed) in [(1, true), (2, false)] {
        expect_listing();
        assert_eq!(location.extend_locks("", day * DAY_MS, |_| is_needed).await.unwrap(), None);
    }

    expect_listing();
    server.expect("GET /b/k?retention=&versionId=2", locked_until("1970-01-09"));
    for id in [1, 2] {
        server.expect(&format!("GET /b/k?retention=&versionId={id}"), locked_until("1970-01-09"));
        server.expect(&format!("PUT /b/k?retention=&versionId={id}"), ok(""));
    }
    assert_eq!(location.extend_locks("", 2 * DAY_MS, |_| true).await.unwrap(), None);
    assert!(server.last_request().contains("GOVERNANCE</Mode><RetainUntilDate>1970-01-11T00:00:00Z<"));

    expect_listing();
    server.expect("GET /b/k?retention=&versionId=2", locked_until("1970-01-11"));
    assert_eq!(location.extend_locks("", 3 * DAY_MS, |_| true).await.unwrap(), None);

    expect_listing();
    server.expect("GET /b/k?retention=&versionId=2", denied());
    let warning = location.extend_locks("", 4 * DAY_MS, |_| true).await.unwrap().unwrap();
    assert!(warning.contains("allow s3:GetObjectRetention"), "{warning}");
}

#[tokio::test]
async fn each_error_names_its_own_remedy() {
    let (server, location) = start().await;
    let target = format!("{}/elsewhere", server.endpoint);
    for (response, remedy) in [
        (denied(), "allow s3:PutObject"),
        (error(403, "InvalidObjectState", ""), "restore-object"),
        (error(403, "AccessDenied", "not authorized to perform: kms:Decrypt"), "KMS key"),
        (
            error(400, "InvalidArgument", "Unsupported header x-amz-checksum-sha256"),
            "AWS_CHECKSUM_ALGORITHM=none",
        ),
        ((StatusCode::TEMPORARY_REDIRECT, [("location", target)]).into_response(), "set AWS_ENDPOINT_URL"),
        (
            (StatusCode::MOVED_PERMANENTLY, [("x-amz-bucket-region", "eu-west-2")]).into_response(),
            "AWS_REGION to eu-west-2",
        ),
    ] {
        // The word in the path must not be taken for the cause.
        server.expect("PUT /b/redirect", response);
        let failure = location.write("redirect".into(), "good".into()).await.unwrap_err();
        assert!(failure.to_string().contains(remedy), "{failure}");
    }
}

#[tokio::test]
async fn a_role_that_may_not_be_assumed_is_not_blamed_on_the_bucket() {
    let server = ScriptedServer::start().await;
    let token = tempfile::NamedTempFile::new().unwrap();
    let location = server.open(&[
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap()),
        ("AWS_ROLE_ARN", "role"),
        ("AWS_ENDPOINT_URL_STS", server.endpoint.as_str()),
        ("AWS_METADATA_ENDPOINT", server.endpoint.as_str()),
    ]);
    server.expect("POST /*", denied());
    let failure = location.list("").await.unwrap_err();
    assert!(failure.to_string().contains("trust policy"), "{failure}");
}

#[tokio::test]
async fn the_checksum_of_uploads_can_be_switched_off() {
    let (server, usual) = start().await;
    let without = server.open(&[KEYS[0], KEYS[1], ("AWS_CHECKSUM_ALGORITHM", "none")]);
    for (location, has_checksum) in [(usual, true), (without, false)] {
        server.expect("PUT /b/k", ok(""));
        location.write("k".into(), "good".into()).await.unwrap();
        assert_eq!(server.last_request().contains("x-amz-checksum-sha256"), has_checksum);
    }
}
