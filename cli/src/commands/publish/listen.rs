//! `geoclaim publish --listen ADDRESS`.

use std::{env, net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use geoclaim::{Connection, FeedListener, FeedSender, ListenAccess, PublishJob, PublishSettings};
use geoclaim_common::{clock::short_duration, platform::raise_open_files_limit};
use tokio::task::JoinHandle;

use crate::{
    args::{LISTEN_TOKEN, time},
    failure::Failure,
    monitoring, output,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Input from HTTP requests")]
pub(super) struct ListenArgs {
    /// Instead of files, publish what callers send to this port of localhost: PUT and DELETE
    /// /features/ID, and CloudEvents to POST /features. With an IP address, such as 0.0.0.0:8080,
    /// other machines can call
    #[arg(long, value_name = "[IP:]PORT", value_parser = monitoring::address, conflicts_with_all = [
        "files", "from", "bbox", "run", "resend", "dry_run", "delete", "delete_missing",
        "delete_version", "delete_event_id", "delete_time",
        "unit", "id", "id_property", "id_columns",
    ])]
    listen: Option<SocketAddr>,
    /// Time for a request, with its upload and all waits. It then gets 503, or 408 if its body has not arrived
    #[arg(long, value_name = "TIME", value_parser = parse_timeout, default_value = short_duration(PublishJob::EVENT_TIMEOUT))]
    listen_timeout: Duration,
    /// File with the tokens that callers send as Authorization: Bearer TOKEN, one on each line. They
    /// can also be in GEOCLAIM_LISTEN_TOKEN
    #[arg(long, value_name = "FILE", env = "GEOCLAIM_LISTEN_TOKEN_FILE")]
    listen_token_file: Option<PathBuf>,
    /// Without a token, accept all callers that reach the address, also from other machines
    #[arg(long)]
    listen_without_token: bool,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    match time::duration_in_seconds(text)? {
        Duration::ZERO => Err("expected at least 1s".into()),
        timeout => Ok(timeout),
    }
}

/// Port and sender of a feed.
pub(super) struct OpenListener {
    listener: FeedListener,
    feed: FeedSender,
    timeout: Duration,
}

impl ListenArgs {
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.listen
    }

    /// Opens the port, and returns the job that publishes its events.
    pub(super) async fn open(
        &self,
        address: SocketAddr,
        connection: &Connection,
    ) -> Result<(PublishJob, OpenListener), Failure> {
        raise_open_files_limit();
        let (job, feed) = connection.feed();
        let listener = OpenListener {
            listener: self.bind(address).await?,
            feed,
            timeout: self.listen_timeout,
        };
        // The listener logs each problem, with the id of its feature.
        let job = job.independent().event_timeout(self.listen_timeout);
        Ok((job.on_problem(|_| {}), listener))
    }

    async fn bind(&self, address: SocketAddr) -> Result<FeedListener, Failure> {
        let tokens = match (&self.listen_token_file, env::var_os(LISTEN_TOKEN)) {
            // The message does not name the file, because the user may have given the token in its place.
            (Some(file), _) => std::fs::read(file).map_err(|error| {
                Failure::misuse(message!(
                    "cannot read the file of --listen-token-file: {error}; hint: give the path of a file with the token"
                ))
            })?,
            (None, Some(token)) => token.into_encoded_bytes(),
            (None, None) => {
                let access = if self.listen_without_token {
                    ListenAccess::Anyone
                } else {
                    ListenAccess::ThisMachine
                };
                return Ok(FeedListener::bind(address, access).await?);
            }
        };
        Ok(FeedListener::bind_with_tokens(address, &tokens).await?)
    }
}

impl OpenListener {
    /// Starts to serve requests. The task ends after `shutdown` or the end of the job, when the open
    /// requests have their responses.
    pub(super) fn start(
        self,
        settings: PublishSettings,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let address = self.listener.address();
        output::note(&format!("listening at http://{address}/features"));
        tokio::spawn(async move {
            self.listener
                .serve(self.feed, &settings, self.timeout, shutdown)
                .await;
        })
    }
}
