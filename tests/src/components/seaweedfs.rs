//! SeaweedFS, an S3 store that runs as one process from the cache: `weed server -filer -s3`.
//!
//! It supports `If-None-Match: *` and `If-Match`. By default, it does not check credentials:
//! it accepts unsigned requests and requests signed with any key. Telemetry is disabled.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use super::folder::Folder;
use super::minio::Minio;
use super::process::Signal;
use super::service::{Service, start_on_free_ports};
use super::{CertificateFiles, Unavailable, cache, http, ports, shared};

/// Environment variable. With the value `minio`, [`SeaweedFs::start`] starts MinIO instead.
pub const STORE_VARIABLE: &str = "GEOCLAIM_TEST_STORE";

/// Access key with all permissions.
pub const ACCESS_KEY: &str = "geoclaim";

/// Secret key of all accounts.
pub const SECRET_KEY: &str = "geoclaim-tests";

/// Arguments of `weed`.
///
/// The master has no peers, because there is only one process. Volumes are small and numerous,
/// because every bucket has its own volumes.
const ARGUMENTS: [&str; 15] = [
    "-logtostderr=true",
    "server",
    "-filer",
    "-s3",
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.peers=none",
    "-master.telemetry=false",
    "-master.volumeSizeLimitMB=64",
    "-volume.max=400",
    "-volume.minFreeSpace=1",
    "-volume.preStopSeconds=0",
    "-s3.iam=false",
    "-s3.port.iceberg=0",
    "-s3.port.lance=0",
];

/// Servers inside the process.
///
/// Each also has a gRPC port, and a socket file whose name contains that port.
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];

/// Bucket for the object that checks whether the store can write.
const PROBE_BUCKET: &str = "geoclaim-probe";

/// Why a test cannot stop a store, or read its log.
const NOT_OWN: &str = "this process has not started this store";

/// A running store.
///
/// It is killed and its data is removed when this value is dropped or the process ends.
#[derive(Debug)]
pub struct SeaweedFs {
    /// `None` for a store of another process. In this order, the store ends before its data goes.
    own: Option<(Service, Folder)>,
    address: String,
    /// Address of the filer of a SeaweedFS that this process has started.
    filer: Option<String>,
    tls_port: u16,
    minio: Option<Minio>,
}

impl SeaweedFs {
    /// Returns the store that all tests of this run share. The first call starts it.
    ///
    /// Each test must use its own bucket.
    ///
    /// # Errors
    ///
    /// If the program is missing or does not start. Later calls return the same result and do not
    /// try again.
    pub fn shared() -> Result<&'static Self, Unavailable> {
        static SHARED: OnceLock<Result<SeaweedFs, Unavailable>> = OnceLock::new();
        SHARED
            .get_or_init(Self::find_or_start)
            .as_ref()
            .map_err(Clone::clone)
    }

    fn find_or_start() -> Result<Self, Unavailable> {
        // Only the process that has started MinIO has the settings of its client.
        if std::env::var_os(STORE_VARIABLE).is_some() {
            return Self::start();
        }
        let Some(endpoint) = shared::variable_of("seaweedfs", "AWS_ENDPOINT")? else {
            return Self::start();
        };
        Ok(Self {
            own: None,
            address: endpoint.replace("http://", ""),
            filer: None,
            tls_port: 0,
            minio: None,
        })
    }

    /// Starts a separate store, which the test may stop.
    ///
    /// # Errors
    ///
    /// As [`SeaweedFs::shared`].
    pub fn start() -> Result<Self, Unavailable> {
        match std::env::var(STORE_VARIABLE).as_deref() {
            Ok("minio") => Self::start_with_accounts(true, &[]),
            _ => start_on_free_ports(|| Self::try_start(None, None)),
        }
    }

    /// Starts a separate SeaweedFS or MinIO with accounts. Each has an access key and an IAM policy.
    ///
    /// # Errors
    ///
    /// As [`SeaweedFs::shared`].
    pub fn start_with_accounts(
        is_minio: bool,
        accounts: &[(&str, String)],
    ) -> Result<Self, Unavailable> {
        if is_minio {
            return start_on_free_ports(|| Self::try_start_minio(accounts));
        }
        let list = |entry: &dyn Fn(&str, &str) -> String| {
            Vec::from_iter(accounts.iter().map(|(name, policy)| entry(name, policy))).join(",")
        };
        let identities = list(&|name, _| {
            format!(
                r#"{{"name":"{name}","credentials":[{{"accessKey":"{name}","secretKey":"{SECRET_KEY}"}}],"policyNames":["{name}"]}}"#
            )
        });
        let policies = list(&|name, policy| format!(r#"{{"name":"{name}","content":{policy:?}}}"#));
        start_on_free_ports(|| Self::try_start(Some([&identities, &policies]), None))
    }

    fn try_start_minio(accounts: &[(&str, String)]) -> Result<Self, Unavailable> {
        let because = |error: io::Error| Unavailable::because("minio", &error);
        let folder = Folder::create("minio").map_err(because)?;
        let address = format!("127.0.0.1:{}", ports::free(1).map_err(because)?[0]);
        let path = folder.path();
        let minio = Minio::new(path, &address)?;
        let mut service = Service::new(
            "minio",
            minio.server(),
            path.join("log"),
            vec![path.to_owned()],
        );
        service.start(|| minio.is_ready())?;
        for (name, policy) in accounts {
            minio.create_account(name, policy).map_err(because)?;
        }
        Ok(Self {
            own: Some((service, folder)),
            address,
            filer: None,
            tls_port: 0,
            minio: Some(minio),
        })
    }

    /// Starts a separate store that checks the credentials of signed requests. Unsigned requests
    /// have all permissions.
    ///
    /// `identities` is a list in JSON, as in the option `-s3.config`.
    ///
    /// # Errors
    ///
    /// As [`SeaweedFs::shared`].
    pub fn start_with_identities(identities: &str) -> Result<Self, Unavailable> {
        start_on_free_ports(|| Self::try_start(Some([identities, ""]), None))
    }

    /// Starts a separate store that also has a port for TLS: see [`SeaweedFs::tls_endpoint`].
    ///
    /// # Errors
    ///
    /// As [`SeaweedFs::shared`].
    pub fn start_with_tls(server: &CertificateFiles) -> Result<Self, Unavailable> {
        start_on_free_ports(|| Self::try_start(None, Some(server)))
    }

    fn try_start(
        identities_and_policies: Option<[&str; 2]>,
        server: Option<&CertificateFiles>,
    ) -> Result<Self, Unavailable> {
        let weed = cache::weed()?;
        let folder = Folder::create_in_memory("seaweedfs");
        let folder =
            folder.map_err(|error| Unavailable::because("seaweedfs: no folder", &error))?;
        let ports = ports::free(2 * PARTS.len() + 1)
            .map_err(|error| Unavailable::because("seaweedfs", &error))?;

        let path = folder.path();
        let mut command = weed_command(&weed, path);
        let mut scratch = vec![path.to_owned()];
        for (part, pair) in PARTS.iter().zip(ports.as_chunks::<2>().0) {
            command.arg(format!("-{part}.port={}", pair[0]));
            command.arg(format!("-{part}.port.grpc={}", pair[1]));
            scratch.push(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", pair[1]).into());
        }
        let tls_port = ports[2 * PARTS.len()];
        if let Some(server) = server {
            command.arg(format!("-s3.port.https={tls_port}"));
            command.arg(format!("-s3.cert.file={}", server.certificate.display()));
            command.arg(format!("-s3.key.file={}", server.key.display()));
        }
        if let Some([identities, policies]) = identities_and_policies {
            let config = path.join("s3.json");
            let anonymous = r#"{"name":"anonymous","actions":["Admin"]}"#;
            let text =
                format!(r#"{{"identities":[{anonymous},{identities}],"policies":[{policies}]}}"#);
            fs::write(&config, text).map_err(|error| Unavailable::because("seaweedfs", &error))?;
            command.arg(format!("-s3.config={}", config.display()));
        }
        let address = format!("127.0.0.1:{}", ports[2 * PARTS.len() - 2]);
        let mut service = Service::new("seaweedfs", command, path.join("weed.log"), scratch);
        service.start(|| can_write(&address))?;
        Ok(Self {
            own: Some((service, folder)),
            address,
            filer: Some(format!("127.0.0.1:{}", ports[2 * PARTS.len() - 4])),
            tls_port,
            minio: None,
        })
    }

    /// Returns `http://127.0.0.1:PORT`, which stays the same across restarts.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the address for TLS of a store from [`SeaweedFs::start_with_tls`].
    pub fn tls_endpoint(&self) -> String {
        format!("https://127.0.0.1:{}", self.tls_port)
    }

    /// Returns the environment variables with which `object_store`, and so `geoclaim`, uses this
    /// store.
    ///
    /// The access key is arbitrary. The store checks none, but clients may need one for signing.
    pub fn env(&self) -> Vec<(String, String)> {
        let endpoint = self.endpoint();
        let variables = [
            ("AWS_ENDPOINT", endpoint.as_str()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ALLOW_HTTP", "true"),
        ];
        variables
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .to_vec()
    }

    /// Returns the store's log file, which continues across restarts.
    pub fn log(&self) -> &Path {
        self.own.as_ref().expect(NOT_OWN).0.log()
    }

    /// Creates a bucket. The name needs at least three lowercase letters, digits and hyphens.
    ///
    /// # Errors
    ///
    /// If the store refuses. The error has the HTTP status: 400 for an invalid name, 409 if the
    /// bucket exists.
    pub fn create_bucket(&self, name: &str) -> io::Result<()> {
        if let Some(minio) = &self.minio {
            return minio.create_bucket(name);
        }
        match self.put(&format!("/{name}"), &[], b"")? {
            200 => Ok(()),
            status => Err(io::Error::other(format!(
                "cannot create bucket {name}: HTTP {status}"
            ))),
        }
    }

    /// Replaces the lifecycle of a bucket by one rule that deletes objects after some days.
    ///
    /// # Errors
    ///
    /// If the store refuses the rule.
    pub fn expire(&self, bucket: &str, prefix: &str, days: u32) -> io::Result<()> {
        if let Some(minio) = &self.minio {
            return minio.expire(bucket, prefix, days);
        }
        let rule = format!(
            "<Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter><Expiration><Days>{days}</Days></Expiration></Rule>"
        );
        let text = format!("<LifecycleConfiguration>{rule}</LifecycleConfiguration>");
        match self.ask("PUT", &format!("/{bucket}?lifecycle"), text.as_bytes())? {
            (200, _) => Ok(()),
            (_, answer) => Err(io::Error::other(answer)),
        }
    }

    /// Sends an unsigned PUT to `/BUCKET/KEY` with additional headers. Returns the HTTP status.
    ///
    /// # Errors
    ///
    /// If the store does not respond.
    pub fn put(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<u16> {
        http::put(&self.address, path, headers, body, Duration::from_secs(30))
    }

    /// Sends an unsigned request with any method. Returns the HTTP status and the response body.
    ///
    /// # Errors
    ///
    /// If the store does not respond.
    pub fn ask(&self, method: &str, path: &str, body: &[u8]) -> io::Result<(u16, String)> {
        http::exchange(
            method,
            &self.address,
            path,
            &[],
            body,
            Duration::from_secs(30),
        )
    }

    /// Deletes all buckets with their objects.
    ///
    /// # Errors
    ///
    /// If the store refuses.
    pub fn empty(&self) -> io::Result<()> {
        // Without accounts, the S3 interface lists no bucket. The filer has a folder for each.
        let filer = self.filer.as_ref().ok_or(io::Error::other(NOT_OWN))?;
        let json = [("Accept", "application/json")];
        let patience = Duration::from_secs(30);
        let (_, listing) =
            http::exchange("GET", filer, "/buckets/?limit=9999", &json, b"", patience)?;
        let entries = listing.split(r#""FullPath":"/buckets"#).skip(1);
        let paths = entries.filter_map(|rest| rest.split('"').next());
        for path in paths.filter(|path| !path.starts_with("/.")) {
            let (status, answer) = self.ask("DELETE", path, b"")?;
            if status != 204 {
                return Err(io::Error::other(answer));
            }
        }
        Ok(())
    }

    fn service(&mut self) -> &mut Service {
        &mut self.own.as_mut().expect(NOT_OWN).0
    }

    /// Kills the store (SIGKILL) and keeps its data. Does nothing if it is not running.
    pub fn stop_hard(&mut self) {
        self.service().stop_hard();
    }

    /// Restarts the store with the same data and ports, and waits until it can write. Kills it
    /// first if it is running.
    ///
    /// # Errors
    ///
    /// If the store does not start.
    pub fn restart(&mut self) -> Result<(), Unavailable> {
        let (service, _) = self.own.as_mut().expect(NOT_OWN);
        service.start(|| match &self.minio {
            Some(minio) => minio.is_ready(),
            None => can_write(&self.address),
        })
    }

    /// Freezes the store (SIGSTOP): connections stay open, but it does not respond.
    ///
    /// # Errors
    ///
    /// If the store is not running.
    pub fn pause(&mut self) -> io::Result<()> {
        self.service().signal(Signal::Stop)
    }

    /// Resumes a frozen store (SIGCONT).
    ///
    /// # Errors
    ///
    /// If the store is not running.
    pub fn resume(&mut self) -> io::Result<()> {
        self.service().signal(Signal::Continue)
    }
}

/// Returns a command that ignores the user's configuration.
///
/// Its home directory is `folder`, and it receives no AWS credentials from the environment.
fn weed_command(weed: &Path, folder: &Path) -> Command {
    let mut command = Command::new(weed);
    command.args(ARGUMENTS).current_dir(folder);
    command.arg(format!("-dir={}", folder.display()));
    command.arg(format!(
        "-s3.localSocket={}",
        folder.join("s3.sock").display()
    ));
    command.arg(format!(
        "-filer.localSocket={}",
        folder.join("filer.sock").display()
    ));
    command
        .env("HOME", folder)
        .env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
    command
        .env_remove("AWS_ACCESS_KEY_ID")
        .env_remove("AWS_SECRET_ACCESS_KEY");
    command
}

/// Returns whether the store can write an object.
///
/// An open port is not sufficient: writes fail until the volume server has joined the master.
fn can_write(address: &str) -> bool {
    let send = |path: &str| {
        http::put(address, path, &[], b"probe", Duration::from_secs(5)).unwrap_or_default()
    };
    matches!(send(&format!("/{PROBE_BUCKET}")), 200 | 409)
        && send(&format!("/{PROBE_BUCKET}/x")) == 200
}
