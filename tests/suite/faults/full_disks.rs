//! Disks without room. A limit on the size of files makes writes fail as a full disk does.

use std::{
    fs::{self, File},
    process::{Child, Command},
};

use geoclaim_tests::{
    binary,
    sample::{large, lines},
};

use crate::support::{
    feature_ids,
    site::{Site, wait_until},
};

const CONSUME: &str = "consume --aoi=0,0,40,40 --sink c.gpkg";

/// The program, which can write files up to a size. It is killed when this value is dropped.
struct LimitedProgram<'a>(Child, &'a Site);

impl<'a> LimitedProgram<'a> {
    fn start(site: &'a Site, file_bytes: u64, line: &str) -> Self {
        // The signal for too large a file would end the process, so the shell ignores it.
        let program = binary::path().display();
        let script =
            format!("trap '' XFSZ; exec prlimit --fsize={file_bytes}:unlimited {program} {line}");
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &script])
            .envs(site.env.clone())
            .current_dir(site.path(""));
        shell.stderr(File::create(site.path("log")).unwrap());
        Self(shell.spawn().unwrap(), site)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.1.path("log")).unwrap()
    }

    /// Checks that the program ends with status 1, and that its last words have all these parts.
    #[track_caller]
    fn assert_fails(mut self, parts: &[&str]) {
        wait_until("it ends", || self.0.try_wait().unwrap().is_some());
        let log = self.log();
        assert_eq!(self.0.wait().unwrap().code(), Some(1), "{log}");
        let error = log.rsplit("error: cannot").next().unwrap();
        assert!(parts.iter().all(|part| error.contains(part)), "{log}");
    }
}

impl Drop for LimitedProgram<'_> {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Returns a directory with twelve features that need more than 2 MB in a copy.
fn with_large_features() -> Site {
    let site = Site::local();
    let features: Vec<String> = (0..12).map(|n| large(&format!("f{n:02}"))).collect();
    site.run(0, "publish -", &lines(&features));
    site
}

#[test]
fn a_running_consumer_waits_until_there_is_room_and_loses_nothing() {
    let site = with_large_features();
    let consumer = LimitedProgram::start(&site, 2_000_000, CONSUME);
    // A job with an end has given up by then.
    wait_until("it keeps failing", || {
        consumer.log().matches("disk I/O error").count() > 5
    });
    let count = || feature_ids(&site.path("c.gpkg")).len();
    assert!(count() < 12, "the limit must have had an effect");
    let lift = ["--pid", &consumer.0.id().to_string(), "--fsize=unlimited"];
    assert!(
        Command::new("prlimit")
            .args(lift)
            .status()
            .unwrap()
            .success()
    );
    wait_until("the copy has all features", || count() == 12);
}

#[test]
fn a_job_with_an_end_fails_with_status_1_and_the_next_one_heals_the_copy() {
    let site = with_large_features();
    let consume = format!("{CONSUME} -e");
    // With the first limit, the job cannot even create the sink.
    for file_bytes in [100_000, 2_000_000] {
        let consumer = LimitedProgram::start(&site, file_bytes, &consume);
        consumer.assert_fails(&["c.gpkg", "disk is full"]);
    }
    site.run(0, &consume, "");
    assert_eq!(feature_ids(&site.path("c.gpkg")).len(), 12);
}

#[test]
fn a_publisher_and_standard_output_fail_with_status_1() {
    let site = with_large_features();
    fs::write(site.path("a.geojson"), large("a")).unwrap();
    let publisher = LimitedProgram::start(&site, 4_000, "publish a.geojson --topic new");
    publisher.assert_fails(&["new.topic", "disk is full"]);
    let consume = "consume --aoi=0,0,40,40 -e --sink stdout: >/dev/full";
    LimitedProgram::start(&site, 1 << 30, consume).assert_fails(&["No space left on device"]);
}
