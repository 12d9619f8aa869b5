//! Makes the job of one table from that of a template.

use geoclaim_common::{Fault, Message, Setting, stream::ReplayFrom};
use geoclaim_consumer::resolve::BodyBudgets;

use super::{ConsumeJob, GivenSink, TableAssignment};
use crate::{
    sink::SinkUrl,
    template::{TABLE_PLACEHOLDER, is_table_name},
};

/// Number of tables for which the memory of records is divided at least. That leaves room for later ones.
const PLANNED_TABLES: usize = 32;

impl ConsumeJob {
    /// Returns the names in which a table can stand, besides those of the topics.
    fn names_with_table(&mut self) -> impl Iterator<Item = &mut String> {
        let url = match &mut self.sink {
            GivenSink::Url(SinkUrl::Http(url)) => Some(url),
            _ => None,
        };
        let names = [&mut self.group, &mut self.name, &mut self.options.layer];
        names.into_iter().flatten().chain(url)
    }

    /// Refuses what only the job of a template can use.
    pub(super) fn check_single_topic(&mut self) -> Result<(), Fault> {
        let letters = self.connection.dead_letter_topic_name();
        if self.tables.is_none()
            && !letters.contains(TABLE_PLACEHOLDER)
            && !self
                .names_with_table()
                .any(|name| name.contains(TABLE_PLACEHOLDER))
        {
            return Ok(());
        }
        let detail = message!(
            "cannot choose tables, or use {{table}} in a name: the topic is no template; hint: put {{table}} into the topic, or name one table everywhere"
        );
        Err(Fault::configuration(detail).about(Setting::Topic))
    }

    /// Refuses what cannot serve several tables.
    pub(super) fn check_template(&self) -> Result<(), Fault> {
        let refuse = |cause: Message, setting: Setting| {
            let topic = self.connection.topic_name();
            let detail = message!("cannot consume the topics {topic}: {cause}");
            Err(Fault::configuration(detail).about(setting))
        };

        match (&self.sink, self.url()) {
            (_, Some(SinkUrl::GeoPackage(url) | SinkUrl::Postgis(url)))
                if url.contains(TABLE_PLACEHOLDER) =>
            {
                let cause = message!(
                    "the tables share one GeoPackage or database; hint: name it without {{table}}, and each table gets a layer"
                );
                return refuse(cause, Setting::Sink);
            }
            (_, Some(SinkUrl::Topic(_) | SinkUrl::Objects(_)))
            | (GivenSink::Own(_) | GivenSink::Batches(..), _) => {
                let cause = message!(
                    "a router or this sink serves one topic; hint: run a job for each table, with its name in place of {{table}} and a sink of its own; hint: a GeoPackage, PostGIS, http://…, stdout: and a handler take all tables"
                );
                return refuse(cause, Setting::Topic);
            }
            _ => {}
        }

        if let Some(name) = self
            .tables
            .iter()
            .flatten()
            .find(|name| !is_table_name(name))
        {
            let cause = message!(
                "{name:?} cannot stand for {{table}}; hint: give the name that the table has in its topic"
            );
            return refuse(cause, Setting::Tables);
        }
        let is_one_table = self.tables.as_ref().is_some_and(|tables| tables.len() == 1);
        if let Some(layer) = &self.options.layer
            && !layer.contains(TABLE_PLACEHOLDER)
            && !is_one_table
        {
            let cause = message!(
                "all tables would fill the layer {layer}; hint: put {{table}} into its name, or name no layer"
            );
            return refuse(cause, Setting::Layer);
        }
        if let Some(ReplayFrom::Offsets(_)) = self.replay {
            let cause = message!(
                "offsets belong to one topic; hint: name that topic, or replay from a time"
            );
            return refuse(cause, Setting::Topic);
        }
        Ok(())
    }

    /// Returns the memory for the bodies of all tables. The last quarter of the budget is for their records.
    pub(super) fn shared_budgets(&self) -> BodyBudgets {
        let settings = &self.settings;
        let bytes = settings.budget_bytes / 4 * 3;
        BodyBudgets::new(settings.body_bytes, bytes, settings.spool.clone())
    }

    /// Returns the job of a table, which is one of `count`.
    pub(super) fn for_table(&self, table: &str, count: usize, budgets: &BodyBudgets) -> Self {
        // One half of the part of a table is for its records in flight, and one for what Kafka fetches ahead.
        // A small record needs more than twice its size in memory, so each half has room for half its size.
        let record_bytes = self.settings.budget_bytes / 16 / count.max(PLANNED_TABLES) as u64;
        let record_bytes = self.settings.record_bytes().min(record_bytes as usize);

        let mut job = self.clone();
        job.connection = self
            .connection
            .for_table(table)
            .fetching_ahead(record_bytes);
        job.tables = None;
        if job.is_copy() {
            job.options.layer.get_or_insert_with(|| table.to_owned());
        }
        for name in job.names_with_table() {
            *name = name.replace(TABLE_PLACEHOLDER, table);
        }
        if let GivenSink::Lines(lines) = &mut job.sink {
            *lines = lines.for_table(table);
        }

        let has_own_group = match &self.group {
            Some(group) => group.contains(TABLE_PLACEHOLDER),
            None => self.connection.place().is_local(),
        };
        let mut group = job.group_name();
        if !has_own_group {
            group += &format!(".{table}");
        }
        job.assignment = Some(TableAssignment {
            group,
            budgets: budgets.with_quota(),
            record_bytes,
        });
        job
    }
}
