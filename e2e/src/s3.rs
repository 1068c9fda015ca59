//! A real S3 server (SeaweedFS) for the tests of backups, and the requests with which a test looks into its
//! buckets.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use regex::Regex;
use serde_json::{Value, json};

use crate::ports::free_ports;
use crate::worker::Worker;
use crate::{programs, wait};

/// The access key of the user with all rights.
pub const ACCESS_KEY: &str = "sorcha-test";
/// The secret key of all users.
pub const SECRET_KEY: &str = "secret-of-the-tests";
/// The access key of a second user, with the same secret key, that may only list and read.
pub const READ_ONLY_ACCESS_KEY: &str = "sorcha-reader";
/// The region for which requests are signed.
pub const REGION: &str = "us-east-1";

/// A start takes 3 s on an idle machine.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The parts of the server. Each has a port for HTTP and one for gRPC; the last speaks S3.
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];
/// The bucket with which a start checks that objects can be written.
const PROBE_BUCKET: &str = "probe";
/// SeaweedFS ignores IAM policies in the file of its users.
const POLICIES_FILE: &str = "policies.json";
/// No request can delete a version of an object within a day.
const LOCK_CONFIGURATION: &str = "<ObjectLockConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
    <ObjectLockEnabled>Enabled</ObjectLockEnabled>\
    <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

/// The SeaweedFS that `cargo xtask test --install` has installed, or that on the PATH. The error is the
/// reason for `skip!`.
pub fn find_seaweedfs() -> Result<PathBuf, &'static str> {
    static PROGRAM: OnceLock<Option<PathBuf>> = OnceLock::new();
    crate::needs::full_run()?;
    let runs =
        |program: &PathBuf| Command::new(program).arg("version").output().is_ok_and(|it| it.status.success());
    let found = PROGRAM.get_or_init(|| {
        crate::apiserver::built("seaweedfs/bin/weed").into_iter().chain(["weed".into()]).find(runs)
    });
    found.clone().ok_or("SeaweedFS is missing (`cargo xtask test --install=tools`, with micromamba)")
}

/// One version of an object. In a bucket without versions its id is `null`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectVersion {
    pub key: String,
    pub id: String,
}

/// The server with its data. Dropping it kills the server and deletes the data.
#[derive(Debug)]
pub struct S3Server {
    process: Option<Worker>,
    program: PathBuf,
    prefix: Vec<OsString>,
    address: IpAddr,
    /// For each of `PARTS`.
    ports: Vec<[u16; 2]>,
    directory: tempfile::TempDir,
}

impl S3Server {
    /// Starts a server on 127.0.0.1.
    pub fn start() -> anyhow::Result<Self> {
        Self::start_with_users(&[])
    }

    /// Starts a server on 127.0.0.1 with further users, each given by its access key and its IAM policy.
    pub fn start_with_users(users: &[(&str, Value)]) -> anyhow::Result<Self> {
        Self::launch(Ipv4Addr::LOCALHOST.into(), Vec::new(), users)
    }

    /// Starts a server at this address. The server and this type's requests run behind `prefix`, such as
    /// `nsenter --net=FILE`.
    pub fn start_at(address: IpAddr, prefix: &[impl AsRef<std::ffi::OsStr>]) -> anyhow::Result<Self> {
        Self::launch(address, prefix.iter().map(|word| word.as_ref().to_owned()).collect(), &[])
    }

    fn launch(address: IpAddr, prefix: Vec<OsString>, users: &[(&str, Value)]) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-s3-").tempdir()?;
        let keys = |access_key: &str| json!([{"accessKey": access_key, "secretKey": SECRET_KEY}]);
        let mut identities = vec![
            json!({"name": "test", "credentials": keys(ACCESS_KEY), "actions": ["Admin", "Read", "List", "Write"]}),
            json!({"name": "read-only", "credentials": keys(READ_ONLY_ACCESS_KEY), "actions": ["Read", "List"]}),
        ];
        let mut policies = Vec::new();
        for (name, policy) in users {
            identities.push(json!({"name": name, "credentials": keys(name), "policyNames": [name]}));
            policies.push(json!({"name": name, "document": policy}));
        }
        std::fs::write(directory.path().join("users.json"), json!({"identities": identities}).to_string())?;
        if !policies.is_empty() {
            let settings = json!({"policy": {"defaultEffect": "Deny"}, "policies": policies});
            std::fs::write(directory.path().join(POLICIES_FILE), settings.to_string())?;
        }
        let ports = PARTS.iter().map(|_| free_ports().map(|[http, grpc, _]| [http, grpc]));
        let mut server = Self {
            process: None,
            program: find_seaweedfs().map_err(anyhow::Error::msg)?,
            prefix,
            address,
            ports: ports.collect::<anyhow::Result<_>>()?,
            directory,
        };
        server.start_again()?;
        Ok(server)
    }

    /// Kills the server. Its data stays.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the server with the same data and ports, and waits until it stores objects.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        self.kill();
        let mut weed = self.command(&self.program);
        weed.current_dir(self.directory.path()).args([
            "-logtostderr",
            "server",
            "-dir=.",
            "-s3",
            "-s3.config=users.json",
        ]);
        if self.directory.path().join(POLICIES_FILE).exists() {
            weed.arg(format!("-s3.iam.config={POLICIES_FILE}"));
        }
        weed.arg(format!("-ip={}", self.address));
        for (part, [http, grpc]) in PARTS.iter().zip(&self.ports) {
            weed.args([format!("-{part}.port={http}"), format!("-{part}.port.grpc={grpc}")]);
        }
        weed.args(["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"]);
        weed.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        // Each bucket takes seven volumes, which are files that grow.
        weed.args(["-volume.max=1000", "-master.volumeSizeLimitMB=1024", "-volume.minFreeSpace=1MiB"]);
        let process = Worker::start(&weed)?;
        let stores = || {
            // After a restart the bucket exists.
            let _exists = self.create_bucket(PROBE_BUCKET);
            self.put(PROBE_BUCKET, "probe", &[0; 4096]).ok()
        };
        wait::until("SeaweedFS stores an object", START_TIMEOUT, stores).with_context(|| process.errors())?;
        self.process = Some(process);
        Ok(())
    }

    /// The server's URL, such as `http://127.0.0.1:20001`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", SocketAddr::new(self.address, self.ports[PARTS.len() - 1][0]))
    }

    /// The variables with which a client reaches the server. They are also the keys of a Secret with its
    /// credentials.
    pub fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_ENDPOINT_URL", self.endpoint()),
        ]
    }

    /// Creates a bucket without versions.
    pub fn create_bucket(&self, bucket: &str) -> anyhow::Result<()> {
        self.request("PUT", bucket, &[]).map(drop)
    }

    /// Creates a bucket with object lock, from which no version can be deleted.
    pub fn create_locked_bucket(&self, bucket: &str) -> anyhow::Result<()> {
        self.request("PUT", bucket, &["--header", "x-amz-bucket-object-lock-enabled: true"])?;
        let configuration =
            ["--header", "content-type: application/xml", "--data-binary", LOCK_CONFIGURATION];
        self.request("PUT", &format!("{bucket}?object-lock="), &configuration).map(drop)
    }

    /// The keys of a bucket's objects, sorted.
    pub fn list(&self, bucket: &str) -> anyhow::Result<Vec<String>> {
        let listing = self.read_listing(&format!("{bucket}?list-type=2"))?;
        let key = Regex::new("<Key>(.*?)</Key>")?;
        let mut keys: Vec<String> = key.captures_iter(&listing).map(|found| found[1].to_owned()).collect();
        keys.sort();
        Ok(keys)
    }

    /// All versions of a bucket's objects, also those that a deletion has hidden.
    pub fn list_versions(&self, bucket: &str) -> anyhow::Result<Vec<ObjectVersion>> {
        let listing = self.read_listing(&format!("{bucket}?versions="))?;
        let version = Regex::new("<Version><Key>(.*?)</Key><VersionId>(.*?)</VersionId>")?;
        let all = version
            .captures_iter(&listing)
            .map(|found| ObjectVersion { key: found[1].to_owned(), id: found[2].to_owned() });
        Ok(all.filter(|version| !version.key.ends_with('/')).collect())
    }

    /// The content of an object.
    pub fn get(&self, bucket: &str, key: &str) -> anyhow::Result<Vec<u8>> {
        self.request("GET", &format!("{bucket}/{key}"), &[])
    }

    /// The content of one version.
    pub fn get_version(&self, bucket: &str, version: &ObjectVersion) -> anyhow::Result<Vec<u8>> {
        self.request("GET", &format!("{bucket}/{}?versionId={}", version.key, version.id), &[])
    }

    /// Writes an object.
    pub fn put(&self, bucket: &str, key: &str, content: &[u8]) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new_in(self.directory.path())?;
        std::fs::write(&file, content)?;
        let data = format!("@{}", file.path().display());
        let arguments = ["--header", "content-type: application/octet-stream", "--data-binary", &data];
        self.request("PUT", &format!("{bucket}/{key}"), &arguments).map(drop)
    }

    /// Deletes an object. A bucket with versions only hides it.
    pub fn delete(&self, bucket: &str, key: &str) -> anyhow::Result<()> {
        self.request("DELETE", &format!("{bucket}/{key}"), &[]).map(drop)
    }

    /// Deletes one version. Fails if it is locked.
    pub fn delete_version(&self, bucket: &str, version: &ObjectVersion) -> anyhow::Result<()> {
        self.request("DELETE", &format!("{bucket}/{}?versionId={}", version.key, version.id), &[]).map(drop)
    }

    fn read_listing(&self, target: &str) -> anyhow::Result<String> {
        let listing = String::from_utf8(self.request("GET", target, &[])?)?;
        ensure!(!listing.contains("<IsTruncated>true"), "{target} has more than one page");
        Ok(listing)
    }

    /// curl 7 signs the target as it is written, so it must have one parameter at most, with `=`, and nothing
    /// that needs escaping.
    fn request(&self, method: &str, target: &str, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
        let mut curl = self.command("curl");
        curl.args([
            "--disable",
            "--silent",
            "--show-error",
            "--fail-with-body",
            "--noproxy",
            "*",
            "--max-time",
            "60",
        ]);
        curl.args([
            "--aws-sigv4",
            &format!("aws:amz:{REGION}:s3"),
            "--user",
            &format!("{ACCESS_KEY}:{SECRET_KEY}"),
        ]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--request", method])
            .args(arguments);
        let output = programs::run(curl.arg(format!("{}/{target}", self.endpoint())))?;
        Ok(output.ok().with_context(|| format!("{method} {target}"))?.out)
    }

    fn command(&self, program: impl Into<OsString>) -> Command {
        let mut words = self.prefix.iter().cloned().chain([program.into()]);
        let mut command = Command::new(words.next().expect("the program is there"));
        command.args(words);
        command
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.kill();
        // SeaweedFS has no option for the place of these sockets.
        for (part, [_, grpc]) in PARTS.iter().zip(&self.ports) {
            drop(std::fs::remove_file(
                std::env::temp_dir().join(format!("seaweedfs-{part}-grpc-{grpc}.sock")),
            ));
        }
    }
}
