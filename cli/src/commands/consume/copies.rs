//! Options for clipped copies in an object store.

use std::time::Duration;

use clap::{Args, builder::NonEmptyStringValueParser};
use geoclaim::sink::{CopyOptions, Existing};

use crate::args::time;

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Clipped copies (with --sink file://, s3://, gs:// or az://)")]
pub(crate) struct ObjectArgs {
    /// What to do with an existing clipped copy that differs from the new one [default: skip]
    #[arg(long, value_name = "HOW")]
    existing: Option<Existing>,
    /// Write new copies beside the existing ones, under keys that depend on this name
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    generation: Option<String>,
    /// Simplify lines and rings by up to this distance, at most 10 degrees [default: no
    /// simplification]
    #[arg(long, value_name = "DEGREES", allow_negative_numbers = true)]
    simplify: Option<f64>,
    /// Let only one of several consumers make each copy. Its lease expires after this time, from 3s
    /// to 1d [default: no lease]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = lease_duration)]
    lease: Option<Duration>,
}

fn lease_duration(text: &str) -> Result<Duration, String> {
    time::duration_in_seconds(text)
        .ok()
        .filter(|time| (Duration::from_secs(3)..=Duration::from_secs(86_400)).contains(time))
        .ok_or_else(|| "expected a duration from 3s to 1d".to_owned())
}

impl ObjectArgs {
    pub(super) fn options(&self) -> CopyOptions {
        let mut options = CopyOptions::default();
        options.parameters.simplify_degrees = self.simplify;
        options.parameters.generation.clone_from(&self.generation);
        options.existing = self.existing.unwrap_or_default();
        options.lease = self.lease;
        options
    }
}
