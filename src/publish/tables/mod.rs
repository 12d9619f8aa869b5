//! Job that publishes several tables, each to its own topic.

mod names;

use std::fmt;

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, Shared},
    stream,
};
use geoclaim_common::{
    Fault, Setting,
    task::{blocking, in_task},
    telemetry::TopicScope,
};
use geoclaim_producer::{
    IdRule,
    plumbing::{StreamedTable, id_rules_of},
};
use geoclaim_shard::{
    Connection,
    plumbing::{DeleteLimit, Shutdown, TABLE_PLACEHOLDER, forward_shutdown},
};
use serde::Serialize;

use super::{JobInput, PublishJob, Published, SourceList, writer::FILES};
use crate::JobFuture;
use names::TableNames;

/// Number of tables that are published at the same time.
const TABLES_AT_ONCE: usize = 4;

/// Number of parts into which the tables divide their memory. A follower has one for each of its long batches, and
/// one for all short ones.
const MEMORY_PARTS: usize = 5;

/// Job that publishes several tables, each to its own topic. Await it, or [follow](Self::follow) the tables.
///
/// Made by [`PublishJob::tables`].
#[must_use = "a job does nothing until it is awaited"]
pub struct PublishTablesJob {
    job: PublishJob,
    tables: Vec<String>,
    id_rules: Vec<IdRule>,
    delete_limits: Vec<(String, DeleteLimit)>,
}

/// Result of one table of a [`PublishTablesJob`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct PublishedTable {
    /// Name of the table in its topic.
    pub table: String,
    /// Name of the topic.
    pub topic: String,
    /// What its job has done; `None` if that has not begun.
    #[serde(flatten)]
    pub published: Option<Published>,
    /// The error that has ended its job.
    #[serde(skip)]
    pub failure: Option<Fault>,
}

/// One table, and the job for it.
pub(super) struct TablePlan {
    pub(super) table: String,
    pub(super) input: StreamedTable,
    /// It has no input yet.
    pub(super) job: PublishJob,
}

/// Lets the error of a table that is not found name the list of tables, instead of the setting for a single one.
pub(super) fn about_tables(fault: Fault) -> Fault {
    if fault.settings() != [Setting::InputLayer] {
        return fault;
    }
    Fault::new(fault.kind, fault.message.without_settings()).about(Setting::Tables)
}

impl PublishJob {
    /// Publishes these tables of the only source, a database or a file with layers from
    /// [`Source::tables`](crate::Source::tables). Call it after the other methods, which apply to each table.
    ///
    /// The name of each table replaces `{table}` in the topic, and can have letters, digits, `_` and `-`. Give any
    /// other table as `NAME=ALIAS`. Name columns as `TABLE.COLUMN`; one for the ids or the geometry can also be a
    /// plain name, for all tables. Each topic has its own state and limit, and there is no order between tables.
    ///
    /// ```no_run
    /// # async fn agency(connection: geoclaim::Connection) -> Result<(), geoclaim::Fault> {
    /// use geoclaim::{FileOptions, Source};
    ///
    /// let database = Source::tables("postgres://reader@db/gis", &FileOptions::default())?;
    /// let job = connection.topic("agency.{table}").publish(database).delete_missing();
    /// job.drop_columns(["stations.keeper"]).tables(["zones", "stations"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn tables(self, names: impl IntoIterator<Item = impl Into<String>>) -> PublishTablesJob {
        PublishTablesJob {
            id_rules: vec![self.settings.id_rule.clone()],
            job: self,
            tables: names.into_iter().map(Into::into).collect(),
            delete_limits: Vec::new(),
        }
    }

    /// Returns a job with the same options, and without an input.
    pub(super) fn without_own_input(&self) -> Self {
        Self {
            connection: self.connection.clone(),
            input: JobInput::Nothing,
            settings: self.settings.clone(),
            run: self.run.clone(),
            deleted: self.deleted.clone(),
            writer: self.writer.clone(),
            table_name: None,
            database_name: None,
            columns: self.columns.clone(),
            on_problem: self.on_problem.clone(),
            ..*self
        }
    }
}

impl PublishTablesJob {
    /// Adds a source of the ids. If its columns are of the form `TABLE.COLUMN`, it is only for their tables.
    pub fn id_rule(mut self, rule: IdRule) -> Self {
        self.id_rules.push(rule);
        self
    }

    /// Gives one table its own [limit](PublishJob::max_delete).
    pub fn table_max_delete(mut self, table: impl Into<String>, limit: DeleteLimit) -> Self {
        self.delete_limits.push((table.into(), limit));
        self
    }

    /// Publishes each table as [`OpenPublish::run_until`](super::OpenPublish::run_until) does, and returns their
    /// results in the order of their names. A table that fails stops no other.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if the options do not fit the tables. If the
    /// job is awaited instead, the failure of a table is an error too.
    pub async fn run_until(
        self,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Vec<PublishedTable>, Fault> {
        forward_shutdown(shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Vec<PublishedTable>> {
        Box::pin(async move {
            let (_, plans) = self.plans()?;
            let shutdown = shutdown.shared();
            let runs = stream::iter(plans).map(move |plan| {
                let scope = TopicScope::new(plan.job.connection.topic_name());
                in_task(scope.around(plan.publish(shutdown.clone())))
            });
            let mut tables: Vec<_> = runs.buffer_unordered(TABLES_AT_ONCE).collect().await;
            tables.sort_by(|a, b| a.table.cmp(&b.table));
            Ok(tables)
        })
    }

    /// Returns the connection that the tables share, and at least one plan. Sends no request.
    pub(super) fn plans(mut self) -> Result<(Connection, Vec<TablePlan>), Fault> {
        let names = TableNames::parse(&self.tables)?;
        let connection = self.job.connection.for_tables();
        if connection.template()?.is_none() {
            return Err(Fault::configuration(message!(
                "cannot publish several tables to the topic {}: each needs its own; hint: put {TABLE_PLACEHOLDER} into its name, such as agency.{TABLE_PLACEHOLDER}",
                connection.topic_name()
            )).about(Setting::Topic));
        }
        if !self.job.deleted.is_empty() {
            let detail = message!(
                "cannot delete named features in several tables: an id is that of one topic; hint: name that topic"
            );
            return Err(Fault::configuration(detail).about(Setting::Delete));
        }
        let sources: Vec<_> = match &mut self.job.input {
            JobInput::Sources(sources) => sources.take(2).collect(),
            _ => Vec::new(),
        };
        let with_aliases = |rule: &IdRule| match rule.columns() {
            [] => rule.clone(),
            columns => IdRule::of_columns(names.with_aliases(columns)),
        };
        let id_rules: Vec<_> = self.id_rules.iter().map(with_aliases).collect();

        let memory = &mut self.job.settings.in_flight_bytes;
        *memory = memory.div_ceil(self.tables.len().min(MEMORY_PARTS) as u64);

        let mut plans = Vec::new();
        for (name, table) in names.names.iter().zip(&names.aliases) {
            let mut job = self.job.without_own_input();
            job.connection = connection.for_table(table);
            let [own, general] = id_rules_of(table, &names.aliases, id_rules.iter(), Vec::new())?;
            job.settings.id_rule = own.or(general).unwrap_or_default();
            for (limited, limit) in &self.delete_limits {
                if names.alias_of(limited)? == table {
                    job.delete_limit = *limit;
                }
            }

            let mut plan = TablePlan {
                table: table.clone(),
                input: StreamedTable::of(&sources, name)?,
                job,
            };
            plan.choose_columns(&names)?;
            plans.push(plan);
        }
        Ok((connection, plans))
    }
}

impl TablePlan {
    /// Keeps the columns of this table, of those that the input names for all.
    fn choose_columns(&mut self, names: &TableNames) -> Result<(), Fault> {
        let own = |columns: &[String]| names.columns_of(&self.table, columns);
        let StreamedTable {
            choice, options, ..
        } = &mut self.input;
        choice.dropped = own(&choice.dropped)?.unwrap_or_default();
        // An empty list keeps no column of any table.
        if let Some(kept @ [_, ..]) = choice.kept.as_deref() {
            choice.kept = own(kept)?;
        }
        // `TABLE.*` takes all columns of this table again.
        self.job.forgets_columns |= choice.kept.take_if(|kept| *kept == ["*"]).is_some();

        let given = options.geometry_columns.drain(..);
        let (named, general): (Vec<_>, _) = given.partition(|column| column.contains('.'));
        options.geometry_columns = own(&named)?.unwrap_or(general);
        Ok(())
    }

    fn publish(self, shutdown: Shared<Shutdown>) -> BoxFuture<'static, PublishedTable> {
        Box::pin(async move {
            let Self {
                table,
                input,
                mut job,
            } = self;
            let topic = job.connection.topic_name().to_owned();
            let opening = async {
                let source = blocking(move || input.source().map_err(about_tables)).await?;
                job.take_names(&source);
                // A consumer finds the topic by the file of its writer.
                job.writer
                    .get_or_insert_with(|| job.table_name.as_deref().unwrap_or(FILES).to_owned());
                job.input = JobInput::Sources(SourceList::new(std::iter::once(source)));
                job.open().await
            };
            let opened = tokio::select! {
                biased;
                () = shutdown.clone() => Err(Fault::unavailable(message!(
                    "cannot publish the table {table:?}: the job was stopped before it; hint: run the job again"
                ))),
                opened = opening => opened,
            };

            let (published, failure) = match opened {
                Ok(job) => {
                    let status = job.status();
                    match job.run_until(shutdown).await {
                        Ok(published) => (Some(published), None),
                        Err(fault) => (Some(status.now()), Some(fault)),
                    }
                }
                Err(fault) => (None, Some(fault)),
            };
            PublishedTable {
                table,
                topic,
                published,
                failure,
            }
        })
    }
}

impl IntoFuture for PublishTablesJob {
    type Output = Result<Vec<PublishedTable>, Fault>;
    type IntoFuture = JobFuture<Vec<PublishedTable>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async {
            let tables = self.run_until(std::future::pending()).await?;
            tables.iter().try_for_each(PublishedTable::check)?;
            Ok(tables)
        })
    }
}

impl PublishedTable {
    /// Returns the failure of the table, with the name of its topic.
    ///
    /// # Errors
    /// Returns an error if its job has ended with one.
    pub fn check(&self) -> Result<(), Fault> {
        match &self.failure {
            Some(fault) => Err(Fault::new(
                fault.kind,
                message!("{}: {}", self.topic, fault.message),
            )
            .caused_by(fault)),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for PublishTablesJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublishTablesJob")
            .field("tables", &self.tables)
            .finish_non_exhaustive()
    }
}
