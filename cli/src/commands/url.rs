//! `geoclaim url`.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use geoclaim::envelope::{Digest, Encoding};
use geoclaim_common::{
    key,
    store::{self, Bucket, exists},
};

use crate::{
    args::{StoreArgs, time},
    failure::Failure,
    output,
};

#[derive(Debug, Args)]
pub(crate) struct UrlArgs {
    /// Key of a body, as in the envelope's body_key, or its SHA-256
    #[arg(value_name = "KEY", value_parser = body)]
    body: BodyAddress,
    /// How long the URL is valid, up to seven days
    #[arg(long, value_name = "TIME", value_parser = time::duration, default_value = "15m")]
    expires: Duration,
    /// Do not check that the body exists
    #[arg(long)]
    unchecked: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// Digest of a body, and the encoding if a key was given.
#[derive(Clone, Copy, Debug)]
struct BodyAddress(Digest, Option<Encoding>);

fn body(text: &str) -> Result<BodyAddress, String> {
    let expected = "expected a body_key as an envelope has it, or the 64 hexadecimal digits of its body_sha256";
    key::parse(text)
        .map(|(digest, encoding)| BodyAddress(digest, Some(encoding)))
        .or_else(|| Some(BodyAddress(text.parse().ok()?, None)))
        .ok_or_else(|| expected.to_owned())
}

pub(crate) async fn run(args: UrlArgs) -> Result<ExitCode, Failure> {
    let bucket = Bucket::open(&args.store.store)?;
    let BodyAddress(digest, encoding) = args.body;
    let store = store::open_existing(&args.store.store)?;

    let mut key = key::encoded(&digest, encoding.unwrap_or_default());
    let mut is_there = args.unchecked || exists(&store, &key).await?;
    if !is_there && encoding.is_none() {
        let compressed = key::encoded(&digest, Encoding::Zstd);
        is_there = exists(&store, &compressed).await?;
        if is_there {
            key = compressed;
        }
    }

    let url = bucket.presign(&key, args.expires).await?;
    if !is_there {
        return Err(Failure::wrong(message!(
            "cannot create a URL: the store has no {key}; hint: check the digest and --store"
        )));
    }
    output::out(&format!("{url}\n"))?;
    Ok(ExitCode::SUCCESS)
}
