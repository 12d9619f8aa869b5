//! Leases in a PostgreSQL database.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Digest, Fault, plumbing::ReconnectingClient};
use tokio_postgres::{Error, GenericClient, types::ToSql};
use uuid::Uuid;

use super::{JobRow, LeaseSql, TABLE, fence_of, pending_of};
use crate::{
    lease::{Intents, Lease, LeaseResult, Leases, PendingIntent},
    postgres::fault_of,
};

/// Current time of PostgreSQL's clock when the statement runs, not when its transaction began.
const NOW: &str = "CAST(extract(epoch FROM clock_timestamp()) AS double precision)";

/// Advisory lock held while the table is created. If several workers start together, only one
/// creates it.
const LOCK: i64 = 0x0067_656f_6c65_6173;

/// Grants leases in a PostgreSQL database, which can be the database of a sink.
#[derive(Clone, Debug)]
pub struct PostgresLeases {
    consumer: String,
    lasts: Duration,
    statements: LeaseSql,
    client: Arc<ReconnectingClient>,
}

impl PostgresLeases {
    /// Connects, and creates the table if it is missing. Grants leases to workers of `consumer`. A
    /// lease expires after `lasts` without a renewal.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the URL or the permissions are wrong.
    /// [`geoclaim_common::FaultKind::Unavailable`] if the server does not respond.
    pub async fn open(
        url: &str,
        consumer: impl Into<String>,
        lasts: Duration,
    ) -> Result<Self, Fault> {
        let client = Arc::new(ReconnectingClient::open(url).await?);
        let create = format!("SELECT pg_advisory_xact_lock({LOCK}); {TABLE}");
        client
            .execute("create the table of leases", &create)
            .await?;

        Ok(Self {
            consumer: consumer.into(),
            lasts,
            statements: LeaseSql::new(NOW, "$"),
            client,
        })
    }

    /// Commits a lease in a transaction of the caller, on the same database. The changes of the job
    /// and its commit then become durable together. Returns whether the lease was still valid. If
    /// not, the caller must roll back the transaction.
    ///
    /// # Errors
    /// Returns the errors of PostgreSQL.
    pub async fn commit_in(
        &self,
        transaction: &impl GenericClient,
        lease: &Lease,
        result: &str,
    ) -> Result<bool, Error> {
        let fence = i64::try_from(lease.fencing_token()).unwrap_or(i64::MAX);
        let job = lease.job().to_string();
        let changed_rows = transaction
            .execute(
                &self.statements.commit,
                &[&self.consumer, &job, &lease.owner(), &result, &fence],
            )
            .await?;
        if changed_rows == 1 {
            return Ok(true);
        }
        let row = self.find(transaction, lease.job()).await?;
        Ok(row.is_some_and(|row| row.is_committed_by(lease)))
    }

    async fn find(
        &self,
        client: &impl GenericClient,
        job: Digest,
    ) -> Result<Option<JobRow>, Error> {
        let Some(row) = client
            .query_opt(&self.statements.find, &[&self.consumer, &job.to_string()])
            .await?
        else {
            return Ok(None);
        };
        Ok(Some(JobRow {
            committed_at: row.try_get(0)?,
            result: row.try_get(1)?,
            token: row.try_get(2)?,
        }))
    }

    /// Reads the row of a job in a transaction of its own.
    async fn find_alone(&self, job: Digest) -> Result<Option<JobRow>, Fault> {
        let mut client = self.client.lock().await?;
        let transaction = client.transaction().await.map_err(fault_of)?;
        let row = self.find(&transaction, job).await.map_err(fault_of)?;
        transaction.commit().await.map_err(fault_of)?;
        Ok(row)
    }

    /// Runs a statement, and returns the number of rows that it has changed.
    async fn execute(&self, sql: &str, values: &[&(dyn ToSql + Sync)]) -> Result<u64, Fault> {
        let mut client = self.client.lock().await?;
        client.execute(sql, values).await.map_err(fault_of)
    }
}

#[async_trait]
impl Leases for PostgresLeases {
    async fn claim(&self, job: Digest) -> Result<LeaseResult, Fault> {
        self.intend(job, "").await
    }

    async fn renew(&self, lease: &Lease) -> Result<(), Fault> {
        let job = lease.job().to_string();
        let lasts = self.lasts.as_secs_f64();
        let values: [&(dyn ToSql + Sync); 4] = [&self.consumer, &job, &lease.owner(), &lasts];
        if self.execute(&self.statements.renew, &values).await? == 1 {
            Ok(())
        } else {
            Err(lease.lost())
        }
    }

    async fn commit(&self, lease: Lease) -> Result<(), Fault> {
        self.commit_with(lease, "").await
    }

    async fn release(&self, lease: Lease) -> Result<(), Fault> {
        let job = lease.job().to_string();
        let values: [&(dyn ToSql + Sync); 3] = [&self.consumer, &job, &lease.owner()];
        self.execute(&self.statements.release, &values).await?;
        Ok(())
    }

    fn lasts(&self) -> Duration {
        self.lasts
    }
}

#[async_trait]
impl Intents for PostgresLeases {
    async fn intend(&self, job: Digest, about: &str) -> Result<LeaseResult, Fault> {
        let token = Uuid::now_v7().to_string();
        let name = job.to_string();
        let lasts = self.lasts.as_secs_f64();

        let won = self
            .client
            .lock()
            .await?
            .query(
                &self.statements.claim,
                &[&self.consumer, &name, &token, &about, &lasts],
            )
            .await
            .map_err(fault_of)?;
        if let Some(row) = won.first() {
            let fence = row.try_get(0).map_err(fault_of)?;
            return Ok(LeaseResult::Won(Lease::new(job, fence_of(fence), token)));
        }

        let row = self.find_alone(job).await?;
        Ok(row.map_or(LeaseResult::Held, JobRow::failed_claim))
    }

    async fn commit_with(&self, lease: Lease, result: &str) -> Result<(), Fault> {
        let mut client = self.client.lock().await?;
        let transaction = client.transaction().await.map_err(fault_of)?;
        let is_done = self
            .commit_in(&transaction, &lease, result)
            .await
            .map_err(fault_of)?;
        transaction.commit().await.map_err(fault_of)?;
        if is_done { Ok(()) } else { Err(lease.lost()) }
    }

    async fn result(&self, job: Digest) -> Result<Option<String>, Fault> {
        let row = self.find_alone(job).await?;
        Ok(row.and_then(|row| row.result))
    }

    async fn pending(&self, older_than: Duration, most: u32) -> Result<Vec<PendingIntent>, Fault> {
        let age = older_than.as_secs_f64();
        let values: [&(dyn ToSql + Sync); 3] = [&self.consumer, &age, &i64::from(most)];
        let mut client = self.client.lock().await?;
        let rows = client
            .query(&self.statements.pending, &values)
            .await
            .map_err(fault_of)?;

        let jobs: Vec<_> = rows
            .iter()
            .map(|row| Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?)))
            .collect::<Result<_, _>>()
            .map_err(fault_of)?;
        Ok(jobs.into_iter().filter_map(pending_of).collect())
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        let age = older_than.as_secs_f64();
        let values: [&(dyn ToSql + Sync); 3] = [&self.consumer, &age, &i64::from(most)];
        self.execute(&self.statements.forget, &values).await
    }
}
