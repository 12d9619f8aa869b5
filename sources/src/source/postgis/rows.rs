//! Runs the statement of a source, and converts its rows as they arrive.

use std::{borrow::Cow, io, pin::pin};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault, FaultKind, Message, Setting,
    plumbing::unshared,
    postgres::fault_of,
    schema::SchemaColumn,
    values::{Cell, Column},
};
use geoclaim_geometry::{
    reproject,
    system::ReferenceSystem,
    wkb::{self, ConvertedGeometry, GeodesicEdges, WkbError},
};
use tokio_postgres::{
    Client, Row,
    types::{FromSql, Type},
};

use super::{
    FAILING_ROWS, WITHOUT_POLICIES,
    access::DatabaseAccess,
    io_error,
    query::{self, COMPUTED, STORED, ServerWork, TableQuery},
};
use crate::{
    read::{CrsRule, FOR_THE_OWNER, NoteKind, degrees, too_large},
    source::{OpenedText, Opening},
    table::{BatchBuilder, FeatureWriter, RowSink, TableFacts},
};

/// With these settings, each statement gets the rows of a table in the order of its pages. After an error, the
/// transaction goes on from the savepoint.
const FIXED_ORDER: &str =
    "SET LOCAL synchronize_seqscans = off; SET LOCAL max_parallel_workers_per_gather = 0;
  SET LOCAL enable_indexonlyscan = off; SAVEPOINT rows";

/// Adds advice to the error of a statement whose rows are being read.
fn read_error(fault: Fault) -> Fault {
    if fault.kind == FaultKind::Unavailable {
        fault.advising("publish it again")
    } else {
        fault.advising("correct the query or the row")
    }
}

/// Converts the error of rows that nobody reads any more.
fn unread(error: io::Error) -> Fault {
    Fault::unavailable(error.to_string())
}

pub(super) struct DatabaseRows {
    pub(super) query: TableQuery,
    /// The columns of the batches, if these are wanted.
    pub(super) columns: Vec<Column>,
    /// Indices of the columns that the user has named for the ids.
    pub(super) id_columns: Vec<usize>,
    pub(super) edges: Option<GeodesicEdges>,
    pub(super) rule: CrsRule,
    /// The SRID of all rows, if that is known.
    pub(super) srid: Option<u32>,
    pub(super) work: ServerWork,
    /// A projected CRS that PostGIS transforms, until a row has shown that its coordinates are no degrees.
    pub(super) projected: Option<ReferenceSystem>,
    pub(super) needs_all_rows: bool,
    /// Whether a row that the server cannot convert is rejected alone. Otherwise it ends the source.
    pub(super) rejects_failing_rows: bool,
    /// Maximum size of a body, in bytes.
    pub(super) max_bytes: u64,
}

impl DatabaseRows {
    /// Starts the thread that reads the rows. For a push, first finds the exact types of the columns.
    pub(super) fn start(
        mut self,
        access: DatabaseAccess,
        mut table: TableFacts,
        opening: &Opening,
    ) -> io::Result<OpenedText> {
        let mut builder = None;
        if let Some(request) = opening.batch_request(table.crs, &table.geometries) {
            self.columns = access
                .run(async |client| {
                    self.query
                        .typed_columns(client, |name| request.wants(name))
                        .await
                })
                .map_err(io_error)?;
            table.schema.columns = self.columns.iter().cloned().map(SchemaColumn::of).collect();
            for column in &mut table.schema.columns {
                column.is_padded = self.query.is_padded(&column.name);
            }
            // PostGIS takes an arc of a few metres in degrees for a straight line, so geoclaim straightens curves
            // itself. Only the digests of some datasets depend on the lines that PostGIS makes.
            if self.work != ServerWork::Transform && request.needs_stream_geojson() {
                self.work = ServerWork::Straighten;
            }
            builder = Some(BatchBuilder::new(request, self.columns.clone()));
        }

        let names = table.schema.columns.iter().map(|column| &*column.name);
        let rows = FeatureWriter::start(
            &opening.name,
            names,
            &opening.notes,
            builder,
            move |writer| {
                let written = access.run(async |client| self.write_all(client, writer).await);
                written.map_err(io_error)
            },
        )?;
        Ok(OpenedText::of_table(rows, table))
    }

    /// Passes the rows to a sink, on this thread.
    pub(super) fn write_to(
        mut self,
        sink: &mut dyn RowSink,
        access: &DatabaseAccess,
        table: &TableFacts,
        opening: &Opening,
    ) -> Result<(), Fault> {
        let names = table.schema.columns.iter().map(|column| &*column.name);
        let mut writer = FeatureWriter::of_sink(&opening.name, names, &opening.notes, sink);
        access.run(async |client| self.write_all(client, &mut writer).await)
    }

    /// Runs the statement, and writes its rows as they arrive. Fails if the columns have changed
    /// since the query was described.
    async fn write_all(
        &mut self,
        client: &Client,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), Fault> {
        if self.needs_all_rows {
            client
                .batch_execute(WITHOUT_POLICIES)
                .await
                .map_err(fault_of)?;
        }
        // From here on, the table is locked against changes of its columns. A follower has checked them.
        if writer.sink().is_none() && !self.query.is_current(client).await? {
            return Err(Fault::unavailable(message!(
                "its columns have just changed; hint: publish it again"
            )));
        }
        if !self.rejects_failing_rows {
            return self
                .write_from(client, &mut 0, writer)
                .await
                .map_err(read_error);
        }

        // The server converts one row after the other, so an error of data is that of the row after the last one.
        client.batch_execute(FIXED_ORDER).await.map_err(fault_of)?;
        let mut passed = 0;
        let mut failing = 0;
        loop {
            let first = passed;
            let fault = match self.write_from(client, &mut passed, writer).await {
                Err(fault) if fault.kind == FaultKind::Rejected => fault,
                written if writer.sink().is_some() => return written,
                written => return written.map_err(read_error),
            };
            self.reject_row(client, passed, &fault, writer).await?;

            failing = if passed == first { failing + 1 } else { 1 };
            if failing == FAILING_ROWS {
                let detail = message!(
                    "{FAILING_ROWS} rows in succession have an error: {fault}; hint: correct them, or their CRS"
                );
                return Err(Fault::new(FaultKind::Rejected, detail));
            }
            passed += 1;
        }
    }

    /// Writes the rows after the first `passed` ones, and counts them there.
    async fn write_from(
        &mut self,
        client: &Client,
        passed: &mut u64,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), Fault> {
        let statement = self.query.statement(self.work, *passed);
        // The statement has no parameters, but the empty list needs a type.
        let rows = client.query_raw(&unshared(&statement), [0_i32; 0]).await;
        let mut rows = pin!(rows.map_err(fault_of)?);
        while let Some(row) = rows.try_next().await.map_err(fault_of)? {
            *passed += 1;
            let cells = self.query.cells(&row, writer).map_err(fault_of)?;
            if writer.sink().is_none_or(|sink| sink.wants(&cells)) {
                self.query
                    .add_values(&row, &self.columns, writer)
                    .map_err(fault_of)?;
                self.end_row(&row, &cells, writer).map_err(unread)?;
            }
        }
        Ok(())
    }

    /// Rejects the row after the first `passed` ones by its id. The statement has failed there with this `cause`.
    async fn reject_row(
        &self,
        client: &Client,
        passed: u64,
        cause: &Fault,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<(), Fault> {
        client
            .batch_execute("ROLLBACK TO rows")
            .await
            .map_err(fault_of)?;
        let statement = self.query.statement_of_ids(&self.id_columns, passed);
        let Some(row) = client
            .query_opt(&unshared(&statement), &[])
            .await
            .map_err(fault_of)?
        else {
            return Err(cause.clone());
        };

        let cells = self.query.cells(&row, writer).map_err(fault_of)?;
        if writer.sink().is_none_or(|sink| sink.wants(&cells)) {
            let problem = message!("{cause}; hint: correct the row");
            writer
                .reject(self.feature_id(&cells), problem)
                .map_err(unread)?;
        }
        Ok(())
    }

    /// Finishes a row: in the batch if the builder accepts it there, and otherwise as a line of
    /// GeoJSON. A row with an invalid value or geometry is rejected.
    fn end_row(
        &mut self,
        row: &Row,
        cells: &[Cell<'_>],
        writer: &mut FeatureWriter<'_>,
    ) -> io::Result<()> {
        let id = query::id_of(&self.query.key, cells);
        if let Some(problem) = writer.builder().and_then(BatchBuilder::take_problem) {
            return writer.reject(self.feature_id(cells), problem);
        }
        if self.try_end_in_batch(row, &id, cells, writer) {
            return writer.after_row();
        }

        match self.geometry(row, writer) {
            // A reader takes a line that is far too long for the end of its input.
            Ok(geometry)
                if writer.builder().is_none()
                    && text_bytes(cells, geometry.as_ref()) > self.max_bytes =>
            {
                writer.reject(self.feature_id(cells), too_large(self.max_bytes))
            }
            Ok(geometry) => {
                for (index, cell) in cells.iter().enumerate() {
                    writer.value(index, cell);
                }
                writer.end(&id, geometry.as_ref())
            }
            Err(problem) => writer.reject(self.feature_id(cells), problem),
        }
    }

    /// Returns the id of a rejected row.
    fn feature_id(&self, cells: &[Cell<'_>]) -> Option<String> {
        let is_named = !self.id_columns.is_empty();
        let columns = if is_named {
            &self.id_columns
        } else {
            &self.query.key
        };
        query::feature_id(columns, cells, is_named)
    }

    /// Tries to finish a row in the batch, without GeoJSON. Returns whether there is a batch that
    /// accepts it.
    fn try_end_in_batch(
        &self,
        row: &Row,
        id: &Cell<'_>,
        cells: &[Cell<'_>],
        writer: &mut FeatureWriter<'_>,
    ) -> bool {
        let (Some(builder), Ok(wkb)) = (writer.builder(), self.wkb(row, STORED)) else {
            return false;
        };
        let property = builder.id_column.map_or(&Cell::Null, |index| &cells[index]);
        if builder.end_plain(id, property, wkb.as_deref()) {
            return true;
        }

        let kept = wkb.as_deref().and_then(|wkb| builder.request.kept(wkb));
        writer.keep(kept);
        false
    }

    /// Returns a geometry of a row. It names its SRID only if the rows can differ in that.
    fn wkb<'r>(&self, row: &'r Row, column: usize) -> Result<Option<Cow<'r, [u8]>>, Message> {
        let Some(Ewkb(ewkb)) = row.try_get(column).map_err(|error| message!("{error}"))? else {
            return Ok(None);
        };
        if self.srid.is_none() && !self.rule.ignores_names {
            return Ok(Some(ewkb.into()));
        }

        let (srid, wkb) = wkb::without_srid(ewkb);
        if column == STORED && !self.rule.ignores_names {
            self.check_srid(srid, &wkb)?;
        }
        Ok(Some(wkb))
    }

    /// Checks that a stored geometry has the SRID of the other rows.
    fn check_srid(&self, row_srid: u32, wkb: &[u8]) -> Result<(), Message> {
        let Some(srid) = self.srid.filter(|srid| *srid != row_srid) else {
            return Ok(());
        };
        // A row without an SRID has the CRS of the settings, and an empty one is right in any.
        let is_assumed =
            row_srid == 0 && srid == u32::from(ReferenceSystem::of_body(self.rule.declared).epsg);
        if is_assumed || wkb::sound(wkb).is_some_and(|geometry| geometry.bounds.is_none()) {
            return Ok(());
        }

        Err(Setting::Sql.after(message!(
            "a table has one CRS, but its SRID is {row_srid}, and that of other rows {srid}; hint: select ST_Transform({}, {srid})",
            self.query.geometry_column()
        )))
    }

    fn convert(&self, wkb: &[u8]) -> Result<ConvertedGeometry, WkbError> {
        wkb::to_straight_geojson(wkb, self.edges.as_ref(), wkb::to_geojson_as_gdal)
    }

    /// Converts the geometry of a row to GeoJSON: the one that PostGIS has transformed or
    /// straightened if there is one, and otherwise the stored one. Fails if its CRS is not
    /// supported.
    fn geometry(
        &mut self,
        row: &Row,
        writer: &mut FeatureWriter<'_>,
    ) -> Result<Option<ConvertedGeometry>, Message> {
        let stored = self.wkb(row, STORED)?;
        if let Some(ewkb) = &stored {
            self.warn_of_missing_srid(ewkb, writer);
        }
        let computed = self.wkb(row, COMPUTED)?.map(|wkb| self.convert(&wkb));
        // The SRID of a geometry that PostGIS has transformed need not be an EPSG code.
        let is_transformed = computed.is_some() && self.work == ServerWork::TransformOthers;
        let stored = stored.map(|ewkb| {
            if is_transformed {
                self.convert(&wkb::without_srid(&ewkb).1)
            } else {
                self.convert(&ewkb)
            }
        });

        if let (Some(Ok(stored)), Some(system)) = (&stored, &self.projected)
            && degrees::judge(stored.largest, system, self.rule, writer.notes())?
        {
            self.projected = None;
        }

        // PostGIS has straightened the curves of `computed`, so only the stored geometry shows
        // them. One that cannot be converted counts as curved.
        let had_curves = stored
            .as_ref()
            .is_some_and(|stored| stored.as_ref().map_or(true, |stored| stored.has_curves));
        let Some(geometry) = computed.or(stored) else {
            return Ok(None);
        };
        let mut geometry = geometry.map_err(|problem| {
            Setting::Sql.after(message!("{problem}; hint: {FOR_THE_OWNER} with a query"))
        })?;
        geometry.has_curves |= had_curves;

        let geometry = geometry.with_own_system(self.rule.is_declared);
        if let Some(epsg) = geometry.crs {
            reproject::named(&epsg.to_string()).map_err(|cause| {
                Setting::Sql.after(message!("{cause}; hint: select ST_Transform(COLUMN, 4326)"))
            })?;
        }
        Ok(Some(geometry))
    }

    /// Warns of a geometry that counts as WGS 84 only because nothing names its CRS.
    fn warn_of_missing_srid(&self, ewkb: &[u8], writer: &mut FeatureWriter<'_>) {
        let is_undefined = self.srid.is_none() && wkb::without_srid(ewkb).0 == 0;
        if is_undefined && !self.rule.is_overruled() && !self.rule.accepts_any_crs {
            writer.note_once(NoteKind::UndefinedSystem, |name| {
                format!("{name} has rows with the SRID 0, so their coordinates count as WGS 84")
            });
        }
    }
}

/// Returns the size of the texts and of the geometry of a row, in bytes. Its body is a little larger.
fn text_bytes(cells: &[Cell<'_>], geometry: Option<&ConvertedGeometry>) -> u64 {
    let texts = cells.iter().map(|cell| match cell {
        Cell::Json(text) | Cell::Text(text) => text.len(),
        _ => 0,
    });
    (texts.sum::<usize>() + geometry.map_or(0, |geometry| geometry.geojson.len())) as u64
}

/// Value of a geometry or geography, as the server sends it.
struct Ewkb<'a>(&'a [u8]);

impl<'a> FromSql<'a> for Ewkb<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Self(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}
