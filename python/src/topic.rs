//! A topic with its store, and the jobs that read it.

use std::{
    collections::BTreeMap,
    num::{NonZeroU64, NonZeroUsize},
    path::PathBuf,
};

use geoclaim::{
    AreaSet, Connection, ConsumeJob, ConsumeReport, ConsumeSettings, Consumed, ConsumedLayer,
    DatasetCheck, ExportFormat, Fault, PatchCounts, PullJob, ReadJob, ReleaseChoice, RowOrder,
    Spool,
};
use geoclaim_cli::Given as _;
use geoclaim_common::ToMessage;
use pyo3::prelude::*;

use crate::{
    changes::PythonChanges,
    error::exception,
    events::{EventArguments, MetadataArguments},
    feed::{FeedArguments, PythonFeed},
    job::{JobControl, JobOutcome, PythonJob, outcome, read_outcome},
    partition::of_partitions,
    publish::{self, PublishArguments},
    release::{self, DiffArguments, PullArguments, ReleaseArguments},
    selection::{AreaArguments, CacheArguments, SinkArguments},
    table::PythonTable,
};

/// Options of `connect`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
struct TopicArguments {
    local: Option<PathBuf>,
    brokers: Option<String>,
    topic: Option<String>,
    store: Option<String>,
    spool: Option<PathBuf>,
    kafka_config: Option<PathBuf>,
    kafka_text: String,
    kafka_properties: BTreeMap<String, String>,
}

/// A connection, or only a store.
#[pyclass(name = "Topic", module = "geoclaim._native", frozen)]
pub(crate) struct PythonTopic {
    connection: Option<Connection>,
    store: String,
    topic: Option<String>,
    spool: Spool,
}

fn misuse(detail: &str) -> Fault {
    Fault::configuration(message!("cannot connect: {detail}"))
}

impl TopicArguments {
    fn connect(&self) -> Result<Option<Connection>, Fault> {
        let brokers = match (&self.local, &self.brokers, &self.store) {
            (Some(_), Some(_), _) => {
                return Err(misuse("local= and brokers= are both set; give one of them"));
            }
            (None, None, None) => {
                return Err(misuse(
                    "no place is named; give local=, or brokers= and store=",
                ));
            }
            (None, None, Some(_)) => return Ok(None),
            (Some(directory), None, store) => {
                let local = Connection::local(directory)
                    .given(self.topic.as_ref(), Connection::topic)
                    .given(store.as_ref(), Connection::store);
                return Ok(Some(local));
            }
            (None, Some(brokers), _) => brokers.clone(),
        };

        let (Some(topic), Some(store)) = (&self.topic, &self.store) else {
            return Err(misuse(
                "Kafka needs a topic and a store; give topic= and store=",
            ));
        };
        self.connect_to_kafka(brokers, topic, store).map(Some)
    }

    #[cfg(not(feature = "kafka"))]
    fn connect_to_kafka(&self, _: String, _: &str, _: &str) -> Result<Connection, Fault> {
        let _ = (&self.kafka_config, &self.kafka_text, &self.kafka_properties);
        Err(misuse(
            "this build has no client of Kafka; use local= or store=, or the wheel for Linux",
        ))
    }

    #[cfg(feature = "kafka")]
    fn connect_to_kafka(
        &self,
        brokers: String,
        topic: &str,
        store: &str,
    ) -> Result<Connection, Fault> {
        use geoclaim::kafka::{KafkaProperties, KafkaSettings};

        let file = self.kafka_config.as_deref().map(KafkaProperties::read);
        let mut properties = file.transpose()?.unwrap_or_default();
        properties.extend(KafkaProperties::parse(&self.kafka_text)?);
        for (name, value) in &self.kafka_properties {
            properties.set(name, value);
        }

        let mut settings = KafkaSettings::new(brokers);
        settings.properties = properties;
        settings.validate()?;
        Ok(Connection::kafka(settings, topic, store))
    }
}

impl PythonTopic {
    fn connection(&self) -> PyResult<Connection> {
        let why =
            "a store alone allows only read and export, push and pull; give brokers= or local=";
        self.connection
            .clone()
            .ok_or_else(|| exception(misuse(why)))
    }

    fn dataset(&self) -> PyResult<Connection> {
        match (&self.connection, &self.topic) {
            (Some(connection), _) => Ok(connection.clone()),
            (None, Some(topic)) => Ok(Connection::dataset(&self.store, topic)),
            (None, None) => Err(exception(misuse(
                "a dataset needs a name; give dataset= or topic=",
            ))),
        }
    }

    fn settings(&self) -> ConsumeSettings {
        ConsumeSettings {
            spool: self.spool.clone(),
            ..ConsumeSettings::default()
        }
    }

    fn pull_job(&self, copy: &str) -> PullJob {
        let job = match &self.connection {
            Some(connection) => connection.pull(copy),
            None => PullJob::of_copy(copy)
                .store(&self.store)
                .given(self.topic.as_ref(), PullJob::topic),
        };
        job.settings(self.settings())
    }

    fn release_job(&self, release: Option<&str>) -> PyResult<ReadJob> {
        let choice = release.map(release::choice_of).transpose()?;
        Ok(self.read_job().given(choice, ReadJob::choose_release))
    }

    fn read_job(&self) -> ReadJob {
        let job = match &self.connection {
            Some(connection) => connection.read(),
            None => ReadJob::of_store(&self.store, self.topic.as_deref()),
        };
        job.settings(self.settings())
    }
}

#[pymethods]
impl PythonTopic {
    #[new]
    fn new(arguments: TopicArguments) -> PyResult<Self> {
        let mut spool = Spool::default();
        if let Some(directory) = &arguments.spool {
            spool.directory.clone_from(directory);
            spool.check().map_err(exception)?;
        }
        Ok(Self {
            spool,
            connection: arguments.connect().map_err(exception)?,
            store: arguments
                .store
                .or(arguments
                    .local
                    .map(|directory| geoclaim::topics::LocalDirectory::new(directory).store()))
                .unwrap_or_default(),
            topic: arguments.topic,
        })
    }

    fn publish(
        &self,
        data: &Bound<'_, PyAny>,
        arguments: PublishArguments,
        order: &str,
        events: EventArguments,
        tables: Option<publish::TableArguments>,
    ) -> PyResult<PythonJob> {
        publish::start(
            self.connection()?,
            self.spool.clone(),
            data,
            arguments,
            order,
            events,
            tables,
        )
    }

    fn feed(&self, arguments: FeedArguments) -> PyResult<(PythonJob, PythonFeed)> {
        PythonFeed::start(&self.connection()?, self.spool.clone(), arguments)
    }

    fn hand_over(&self, name: String) -> PyResult<PythonJob> {
        let job = self.connection()?.hand_over(name);
        PythonJob::start(async move |control| outcome(&control.run(job).await?, None))
    }

    fn push(
        &self,
        data: Vec<(Option<String>, Bound<'_, PyAny>)>,
        arguments: PublishArguments,
        release: ReleaseArguments,
    ) -> PyResult<PythonJob> {
        release::push(
            self.dataset()?,
            self.spool.clone(),
            data,
            arguments,
            release,
        )
    }

    fn rollback(&self, release: &str, message: Option<String>) -> PyResult<PythonJob> {
        let choice = release::choice_of(release)?;
        let dataset = self.dataset()?;
        let settings = publish::settings(self.spool.clone());
        PythonJob::start(async move |control| {
            let number = match choice {
                ReleaseChoice::Number(number) => number,
                choice => control.run(dataset.find_release(choice)).await?,
            };
            let job = dataset
                .rollback(number)
                .settings(settings)
                .given(message, geoclaim::PushJob::message);
            outcome(&control.run(job).await?, None)
        })
    }

    fn diff(&self, sides: DiffArguments, areas: AreaArguments) -> PyResult<PythonJob> {
        let old = sides.old.as_deref().map(release::choice_of).transpose()?;
        let new = sides.new.as_deref().map(release::choice_of).transpose()?;
        let since = publish::parsed::<geoclaim::ReleaseCursor>("since", sides.since.as_deref())?;

        if let Some(copy) = &sides.copy {
            let job = self
                .pull_job(copy)
                .given(sides.layer.as_ref(), PullJob::layer)
                .given(new, PullJob::release);
            return PythonJob::start(async move |control| {
                let job = areas.of_pull(job)?;
                control.show_steps(job.progress());
                release::of_diff(control.run(job.diff()).await?, sides.all_changes)
            });
        }

        let job = self.read_job();
        PythonJob::start(async move |control| {
            let job = areas.of_read(job, control)?;
            let job = match since {
                Some(cursor) => job.diff_after(cursor),
                None => job.diff_between(old, new),
            };
            release::of_diff(control.run(job).await?, sides.all_changes)
        })
    }

    fn log(
        &self,
        id: String,
        table: Option<String>,
        columns: Option<Vec<String>>,
    ) -> PyResult<PythonJob> {
        let job = self
            .read_job()
            .given(table, |job, table| job.tables([table]))
            .given(columns, ReadJob::columns);
        PythonJob::start(async move |control| {
            control.show_steps(job.progress());
            outcome(&control.run(job.log(id)).await?, None)
        })
    }

    fn set_aside(&self, copy: &str, layer: Option<String>, purge: bool) -> PyResult<PythonJob> {
        let job = self.pull_job(copy).given(layer, PullJob::layer);
        PythonJob::start(async move |control| {
            let values = if purge {
                control.run(job.purge_set_aside()).await?
            } else {
                control.run(job.list_set_aside()).await?
            };
            outcome(&values, None)
        })
    }

    fn status(&self, copy: Option<String>) -> PyResult<PythonJob> {
        let dataset = self.topic.is_some().then(|| self.dataset()).transpose()?;
        let store = self.store.clone();
        let connection = self.connection.clone();
        PythonJob::start(async move |control| match (copy, dataset) {
            (Some(copy), _) => {
                let layers = control.run(PullJob::of_copy(&*copy).status()).await?;
                let consumed = control.run(ConsumedLayer::all(&*copy, None)).await?;
                let report = serde_json::json!({ "layers": layers, "consumed_layers": consumed });
                outcome(&report, None)
            }
            (None, Some(dataset)) => outcome(&control.run(dataset.status()).await?, None),
            (None, None) => {
                let listed = control.run(geoclaim::StoreStatus::of(&store)).await?;
                outcome(&control.run(listed.with_streams(connection)).await?, None)
            }
        })
    }

    fn verify_dataset(&self, repair: bool, give_up_damaged: bool) -> PyResult<PythonJob> {
        let job = self
            .dataset()?
            .verify_dataset()
            .when(repair, DatasetCheck::repair)
            .when(give_up_damaged, DatasetCheck::give_up_damaged);
        PythonJob::start(async move |control| {
            control.show_steps(job.progress());
            outcome(&control.run(job).await?, None)
        })
    }

    fn pull(&self, arguments: PullArguments, areas: AreaArguments) -> PyResult<PythonJob> {
        let job = self.pull_job(&arguments.copy);
        PythonJob::start(async move |control| {
            let job = arguments.applied_to(areas.of_pull(job)?)?;
            control.show_steps(job.progress());
            outcome(&control.run(job).await?, None)
        })
    }

    fn delete(&self, ids: Vec<String>, event: MetadataArguments) -> PyResult<PythonJob> {
        let metadata = event.read().map_err(exception)?;
        let job = self
            .connection()?
            .delete_with(ids, metadata)
            .settings(publish::settings(self.spool.clone()));
        PythonJob::start(async move |control| publish::run(job, false, control).await)
    }

    fn read(&self, areas: AreaArguments, release: Option<&str>) -> PyResult<PythonJob> {
        let job = self.release_job(release)?;
        PythonJob::start(async move |control| {
            let job = areas.of_read(job, control)?;
            let written = job.write(ExportFormat::GeoParquet, RowOrder::Id, Vec::new());
            let (parquet, table, report) = control.run(written).await?;
            let (report, gap, _) = read_outcome("the result", &report)?;
            Ok((report, gap, Some(PythonTable::new(table, parquet))))
        })
    }

    fn partitions(
        &self,
        areas: AreaArguments,
        release: Option<&str>,
        rows: Option<NonZeroU64>,
    ) -> PyResult<PythonJob> {
        let job = self.release_job(release)?;
        PythonJob::start(async move |control| {
            let job = areas.of_read(job, control)?;
            of_partitions(&control.run(job.partitions(rows)).await?)
        })
    }

    fn export(
        &self,
        path: PathBuf,
        areas: AreaArguments,
        release: Option<&str>,
    ) -> PyResult<PythonJob> {
        let job = self.release_job(release)?;
        PythonJob::start(async move |control| {
            let job = areas.of_read(job, control)?;
            read_outcome("the result", &control.run(job.export(path)).await?)
        })
    }

    fn consume(
        &self,
        sink: SinkArguments,
        areas: AreaArguments,
        until_end: bool,
        from_state: bool,
        accept_expired: bool,
    ) -> PyResult<PythonJob> {
        let connection = self.connection()?;
        let settings = self.settings();
        PythonJob::start(async move |control| {
            let job = areas
                .of_sink(&connection, sink)?
                .settings(settings)
                .when(from_state, ConsumeJob::from_state)
                .when(accept_expired, ConsumeJob::accept_expired);
            consume(job, until_end, control).await
        })
    }

    fn verify(
        &self,
        sink: SinkArguments,
        areas: AreaArguments,
        repair: bool,
    ) -> PyResult<PythonJob> {
        // A pulled layer needs no connection, so its error counts only for the copy of a consumer.
        let connection = self.connection();
        let settings = self.settings();
        let pull = self
            .pull_job(&sink.sink)
            .given(sink.layer.as_ref(), PullJob::layer);

        PythonJob::start(async move |control| {
            // The verification of a consumer reports what is wrong with its sink.
            let pulled = pull.for_pulled_layers().await.unwrap_or_default();
            let verified = match pulled.into_iter().next() {
                Some(job) if sink.group.is_none() => {
                    let job = areas.of_pull(job)?;
                    let verify = async {
                        if repair {
                            job.repair().await
                        } else {
                            job.verify().await
                        }
                    };
                    control.run(verify).await?
                }
                _ => {
                    let job = areas
                        .of_sink(&connection?, sink)?
                        .settings(settings)
                        .verify();
                    control.show_steps(job.progress());
                    control.run(if repair { job.repair() } else { job }).await?
                }
            };

            let mut report = serde_json::json!(verified);
            report["is_equal"] = verified.is_equal().into();
            outcome(&report, None)
        })
    }

    #[allow(clippy::too_many_arguments, reason = "those of the method in Python")]
    fn changes(
        &self,
        python: Python<'_>,
        group: Option<&str>,
        areas: AreaArguments,
        until_end: bool,
        from_state: bool,
        token: Option<String>,
        cache: CacheArguments,
        batch_size: NonZeroUsize,
        accept_expired: bool,
    ) -> PyResult<(PythonJob, PythonChanges)> {
        let _counted = crate::fork::CountedJob::begin()?;
        let area_set = python.detach(|| crate::error::guarded(|| areas.read()))?;

        let (job, batches) = self.connection()?.changes_in_batches_of(
            group.unwrap_or("geoclaim"),
            area_set.unwrap_or_else(AreaSet::world),
            batch_size,
        );
        let job = cache
            .applied_to(job.settings(self.settings()))?
            .when(areas.clip, ConsumeJob::clip);
        let job = match group {
            None => job.without_group(),
            Some(_) => job.when(from_state, ConsumeJob::from_state),
        };
        let job = job
            .given(token, ConsumeJob::after)
            .when(accept_expired, ConsumeJob::accept_expired);

        let (changes, convert) = PythonChanges::new(batches, self.spool.clone());
        let job = PythonJob::start(async move |control| {
            // The end of the conversion tells the job that no commit follows.
            let (consumed, converted) =
                tokio::join!(consume(job, until_end, control), control.run(convert));
            converted.and(consumed)
        });
        Ok((job?, changes))
    }
}

async fn consume(job: ConsumeJob, until_end: bool, control: &JobControl) -> PyResult<JobOutcome> {
    let job = match control
        .run(job.when(until_end, ConsumeJob::until_end).open())
        .await
    {
        // Being stopped is the usual end of a job that has no other, also before its first event.
        Err(_) if control.is_stopped() && !until_end => {
            let mut report = serde_json::json!(ConsumeReport::default());
            report["other_owners"] = serde_json::json!([]);
            report["patches"] = serde_json::json!(PatchCounts::default());
            return outcome(&report, None);
        }
        opened => opened?,
    };

    let health = job.status();
    control.show_gap(move || health.now().gap.map(|gap| gap.to_message().sentence()));
    let status = job.status();
    control.show(move || {
        if status.state().is_busy() {
            status.state().to_string()
        } else {
            format!("events read: {}", status.now().report.consumed)
        }
    });
    let consumed = job.run_until(control.stopped()).await.map_err(exception)?;

    let mut report = serde_json::json!(consumed.report);
    report["patches"] = serde_json::json!(consumed.report.patches);
    let others: Vec<_> = consumed
        .notices
        .iter()
        .flat_map(geoclaim::Notice::other_owners)
        .collect();
    report["other_owners"] = serde_json::json!(others);
    outcome(&report, gap_of(&consumed))
}

/// Says why a consume job has not applied all changes; `None` if it has.
fn gap_of(consumed: &Consumed) -> Option<String> {
    if consumed.is_complete() {
        return None;
    }

    let cause = if let Some(gap) = &consumed.gap {
        gap.to_message().sentence()
    } else if consumed.interrupted {
        "the call was stopped before the end of the topic; repeat it".to_owned()
    } else {
        let failed = consumed.report.dead_lettered + consumed.report.rejected;
        format!("the job has dead-lettered or rejected {failed} of its events; see the log")
    };
    Some(format!("cannot apply all changes: {cause}"))
}
