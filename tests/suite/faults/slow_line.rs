//! Transfers over a line that is slow, or that cuts its connections. `tests/long/slow-line` runs the
//! long form.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    thread,
    time::Duration,
};

use geoclaim_common::FaultKind;
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{SeaweedFs, require},
    proxy::{Proxy, ProxyMode},
    sample::write_giant,
};
use object_store::ObjectStoreExt as _;

/// 4 Mbit/s.
const REGIONAL_BYTES_PER_SECOND: u32 = 500_000;

fn is_full() -> bool {
    std::env::var_os("GEOCLAIM_FULL_LINE").is_some()
}

/// Local topic whose bodies are in a bucket behind a proxy.
struct RemoteSite {
    folder: tempfile::TempDir,
    env: Vec<(String, String)>,
    proxy: Proxy,
}

impl RemoteSite {
    fn new(bucket: &str) -> Option<Self> {
        let store = require("seaweedfs", SeaweedFs::shared())?;
        store.create_bucket(bucket).unwrap();
        let port = store.endpoint().rsplit(':').next()?.parse().unwrap();
        let proxy = Proxy::before(port).unwrap();
        let mut env = store.env();
        env.extend([
            (
                "AWS_ENDPOINT".into(),
                format!("http://127.0.0.1:{}", proxy.port()),
            ),
            ("GEOCLAIM_STORE".into(), format!("s3://{bucket}/bodies")),
        ]);
        let folder = tempfile::tempdir().unwrap();
        Some(Self { folder, env, proxy })
    }

    fn slow_down(&self, bytes_per_second: u32, cut_after: Duration) {
        self.proxy.set(ProxyMode::Line {
            bytes_per_second,
            cut_after,
        });
    }

    fn run(&self, line: &str, input: &str) -> FinishedRun {
        let line = format!("{line} --local data --report json");
        let args = Vec::from_iter(line.split(' '));
        let run = binary::run_in(&args, &self.env, input.as_bytes(), Some(self.folder.path()));
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        run
    }

    /// Publishes features of about `bytes` each. Returns the bytes of all.
    fn publish(&self, count: u64, bytes: u64) -> u64 {
        let file = self.folder.path().join("giant.geojson");
        write_giant(&file, bytes).unwrap();
        let giant = fs::read_to_string(file).unwrap();
        let feature = |number| giant.replacen("giant", &format!("g{number}"), 1) + "\n";
        let input = String::from_iter((0..count).map(feature));
        let run = self.run("publish - --encode identity", &input);
        assert_eq!(run.report()["published"], count);
        input.len() as u64
    }

    /// Consumes all features. Returns the bytes that have passed the line meanwhile.
    fn consume(&self, count: u64) -> u64 {
        let before = self.proxy.bytes();
        let run = self.run("consume -e --aoi=-180,-90,180,90", "");
        assert_eq!(run.report()["applied"], count);
        self.proxy.bytes() - before
    }
}

#[test]
fn downloads_continue_where_the_line_has_cut_them() {
    let Some(site) = RemoteSite::new("cut-line") else {
        return;
    };
    let (body_bytes, rate, cut_after) = match is_full() {
        true => (
            3_000_000,
            REGIONAL_BYTES_PER_SECOND,
            Duration::from_secs(20),
        ),
        false => (1_000_000, 2_000_000, Duration::from_millis(300)),
    };
    let stored = site.publish(8, body_bytes);
    site.slow_down(rate, cut_after);
    let passed = site.consume(8);
    let cuts = site.proxy.cuts();
    println!("{passed} bytes for bodies of {stored} bytes, with {cuts} cuts");
    assert!(cuts >= 8 && (stored..stored * 12 / 10).contains(&passed));
}

/// Each transfer takes longer than the 30 seconds after which a silent one ends.
#[test]
fn a_transfer_that_makes_progress_has_no_timeout() {
    let (Some(up), Some(down)) = (RemoteSite::new("slow-up"), RemoteSite::new("slow-down")) else {
        return;
    };
    let (body_bytes, rate) = match is_full() {
        true => (30_000_000, REGIONAL_BYTES_PER_SECOND),
        false => (3_300_000, 100_000),
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            up.slow_down(rate, Duration::MAX);
            let stored = up.publish(1, body_bytes);
            let passed = up.proxy.bytes();
            println!("{passed} bytes for an upload of {stored} bytes");
            assert!((stored..stored * 12 / 10).contains(&passed));
        });
        let stored = down.publish(1, 330_000);
        down.slow_down(10_000, Duration::MAX);
        assert!((stored..stored * 12 / 10).contains(&down.consume(1)));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_from_a_url_continues_after_a_cut() {
    let Some(site) = RemoteSite::new("cut-url") else {
        return;
    };
    let bytes = Vec::from_iter((0..1_000_000_u32).map(|at| (at % 251) as u8));
    let bucket = SeaweedFs::shared().unwrap().store("cut-url");
    bucket.put(&"a".into(), bytes.clone().into()).await.unwrap();
    site.slow_down(10_000_000, Duration::ZERO);
    let url = format!("http://127.0.0.1:{}/cut-url/a", site.proxy.port());
    let downloaded = geoclaim_common::store::download(&url, 1 << 20).await;
    assert!(downloaded.unwrap() == bytes && site.proxy.cuts() > 5);
}

#[tokio::test]
async fn a_download_does_not_continue_with_another_version() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/a", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        for answer in [
            "200 OK\r\netag: \"1\"\r\ncontent-length: 4\r\n\r\naa",
            "206 Rest\r\netag: \"2\"\r\ncontent-range: bytes 2-3/4\r\ncontent-length: 2\r\n\r\nbb",
        ] {
            let (mut stream, _) = listener.accept().unwrap();
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            head.take_while(|line| !line.is_empty()).for_each(drop);
            write!(stream, "HTTP/1.1 {answer}").unwrap();
            thread::sleep(Duration::from_millis(300));
        }
    });
    let downloaded = geoclaim_common::store::download(&url, 100).await;
    assert_eq!(downloaded.unwrap_err().kind, FaultKind::Unavailable);
    server.join().unwrap();
}
