//! Options that `sweep`, `erase` and `audit` share.

use clap::Args;
use geoclaim::Connection;

use super::{ConnectionArgs, ReportArgs, referrers::ReferrerArgs, time::TimingArgs};
use crate::failure::Failure;

// Flatten it last: its help headings would also apply to the options after it.
#[derive(Debug, Args)]
#[group(skip)]
pub(crate) struct MaintenanceArgs {
    #[command(flatten)]
    pub(crate) referrers: ReferrerArgs,
    #[command(flatten)]
    pub(crate) timing: TimingArgs,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
    #[command(flatten)]
    pub(crate) report: ReportArgs,
}

impl MaintenanceArgs {
    /// Returns the connection to Kafka, with the topic of the dead letters.
    pub(crate) fn connect_to_kafka(&self) -> Result<Connection, Failure> {
        let connection = self.connection.connect_to_kafka()?;
        Ok(self.referrers.dead_letters.apply(connection))
    }
}
