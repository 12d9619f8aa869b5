//! `geoclaim janitor`.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use geoclaim_common::store::{self, Bucket};
#[cfg(feature = "kafka")]
use geoclaim_producer::sweep::{Janitor, JanitorReport, Leftover};

use crate::{
    args::{ReportArgs, StoreArgs, time},
    failure::Failure,
    output::{self, progress::ProgressLine},
    signals,
};

#[derive(Debug, Args)]
pub(crate) struct JanitorArgs {
    /// Delete the files. By default, they are only listed
    #[arg(long)]
    delete: bool,
    /// Minimum age of a listed file. Younger files can belong to a write in progress
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "1d")]
    older_than: Duration,
    /// Also delete leases of clipped copies that are older than this, such as 30d. Must be longer
    /// than the topic's retention [default: leases are kept]
    #[arg(long, value_name = "TIME", value_parser = time::duration)]
    leases_older_than: Option<Duration>,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    report: ReportArgs,
}

#[cfg(feature = "kafka")]
pub(crate) async fn run(args: JanitorArgs) -> Result<ExitCode, Failure> {
    if !args.delete {
        args.report.answer_on_stdout();
    }
    let store = store::open_existing(&args.store.store)?;
    store::check(&store).await?;
    let janitor = Janitor {
        store,
        bucket: Bucket::open(&args.store.store)?,
        older_than: args.older_than,
        leases_older_than: args.leases_older_than,
        delete: args.delete,
    };

    let progress = ProgressLine::of_work();
    let cleaning = janitor.run(|leftover| output::line(&output::printable(&described(leftover))));
    let report = tokio::select! {
        done = progress.during(cleaning, |_| ()) => done?,
        () = signals::shutdown() => return Err(Failure::interrupted(message!("cannot finish the clean-up: interrupted; hint: run the command again"))),
    };

    if args.report.is_json() {
        output::json(&report)?;
    } else {
        print(&args, &report);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(feature = "kafka")]
fn described(leftover: &Leftover) -> String {
    match leftover {
        Leftover::Staging(path, bytes) => format!(
            "{}  {}  staging file of an interrupted write",
            path.display(),
            output::bytes(*bytes)
        ),
        Leftover::Upload(upload) => {
            format!("{}  incomplete upload {}", upload.key, upload.id)
        }
        Leftover::Check(path, _) => format!("{path}  test object of a check"),
        Leftover::Lease(path, _) => format!("{path}  lease object"),
    }
}

#[cfg(feature = "kafka")]
fn print(args: &JanitorArgs, report: &JanitorReport) {
    let JanitorReport {
        staging_files,
        uploads,
        checks,
        leases,
        bytes,
        deleted,
    } = report;
    output::line(&format!(
        "{staging_files} staging files, {uploads} incomplete uploads, {checks} test objects, {leases} lease objects ({}, without uploads)",
        output::bytes(*bytes)
    ));

    let leftovers = staging_files + uploads + checks + leases;
    if args.delete {
        output::line(&format!("deleted {}", output::strong(deleted)));
    } else if leftovers > 0 {
        output::line("give --delete to delete them");
    }
}
