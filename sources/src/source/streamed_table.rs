//! One of the tables that a user has named in an input, for a stream of its own.

use std::path::PathBuf;

use geoclaim_common::{Fault, Setting, ToMessage, columns::ColumnChoice};

use super::{FileOptions, Source};

/// Says where a table is, and how it is read. The table need not exist.
#[derive(Clone)]
pub struct StreamedTable {
    pub(super) path: PathBuf,
    /// The options of the input, with the table as their layer.
    pub options: FileOptions,
    /// Its public columns.
    pub choice: ColumnChoice,
    ignores_crs: bool,
    declares_wgs84: bool,
}

fn refused(problem: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot publish several tables: {problem}"))
        .about(Setting::Tables)
}

impl StreamedTable {
    /// Takes the settings of the only one of some sources, which must be from [`Source::tables`].
    ///
    /// # Errors
    /// Returns an error if the sources are anything else, or name a table or a query themselves.
    pub fn of(sources: &[Source], name: &str) -> Result<Self, Fault> {
        let [
            source @ Source {
                origin: Some(origin),
                ..
            },
        ] = sources
        else {
            return Err(refused(message!(
                "the input is not one database, or one file with layers; hint: name only that"
            )));
        };
        if origin.options.sql.is_some() || origin.options.layer.is_some() {
            return Err(refused(message!(
                "a query or a layer is named too; hint: name only the tables"
            )));
        }

        Ok(Self {
            path: origin.path.clone(),
            options: FileOptions {
                layer: Some(name.to_owned()),
                is_for_push: false,
                ..origin.options.clone()
            },
            choice: source.column_choice().cloned().unwrap_or_default(),
            ignores_crs: source.ignores_crs,
            declares_wgs84: source.declares_wgs84,
        })
    }

    /// Finds the table. Blocks.
    ///
    /// # Errors
    /// Those of [`Source::files`], and an error if the input has no named tables.
    pub fn source(&self) -> Result<Source, Fault> {
        match <[Source; 1]>::try_from(Source::files(&self.path, &self.options)?) {
            Ok([source]) if source.is_layer || source.database_table().is_some() => {
                Ok(self.with_settings(source))
            }
            _ => Err(refused(message!(
                "the input has no named tables; hint: publish it to a topic of its own"
            ))),
        }
    }

    pub(super) fn with_settings(&self, source: Source) -> Source {
        Source {
            ignores_crs: self.ignores_crs,
            declares_wgs84: self.declares_wgs84,
            ..source.with_choice(&self.choice)
        }
    }
}
