//! Writes the rows of a table as lines of GeoJSON features, or for a push as batches.

use std::{io, sync::mpsc};

use geoclaim_common::{ToMessage, values::Cell};
use geoclaim_geometry::wkb::{ConvertedGeometry, SoundGeometry};

use super::{
    batches::{BatchSender, Batches},
    typed::{BatchBuilder, TypedBatch, TypedBatches},
};
use crate::read::{
    InputNotes, NO_FEATURES, NoteKind, ReadProblem, damaged, unreadable_row, with_row_id,
};

/// Number of batches by which the thread can be ahead of its reader.
const AHEAD: usize = 2;

/// The rows of a table.
pub(crate) enum TableOutput {
    Lines(Box<dyn io::Read + Send>),
    Batches(TypedBatches),
}

/// Takes some of the rows of a table one by one, each as a body or a problem.
#[cfg_attr(not(feature = "postgis"), allow(dead_code))]
pub(crate) trait RowSink: Send + 'static {
    /// Returns whether the row with these cells is wanted. It is then added next.
    fn wants(&mut self, cells: &[Cell<'_>]) -> bool;

    /// Takes a row. Fails if it takes no further one.
    fn add(&mut self, row: Result<&[u8], ReadProblem>) -> io::Result<()>;
}

enum RowTarget<'a> {
    /// With the buffer for a body.
    #[cfg_attr(not(feature = "postgis"), allow(dead_code))]
    Sink(&'a mut dyn RowSink, Vec<u8>),
    Lines(&'a mut BatchSender),
    /// `None` is sent after the last batch.
    Batches(
        Box<BatchBuilder>,
        mpsc::SyncSender<io::Result<Option<TypedBatch>>>,
    ),
}

/// Writer of features. A row is its [values](Self::value), and then its [end](Self::end). For a push, its values
/// first go to the [builder](Self::builder), which may end it as a plain row.
///
/// The members are in the order in which GDAL writes them. An id from the content depends on that.
pub(crate) struct FeatureWriter<'a> {
    target: RowTarget<'a>,
    /// Name of the source.
    name: String,
    notes: InputNotes,
    /// Name of each column in JSON, with a colon.
    keys: Vec<String>,
    /// Members of the properties of this row.
    properties: Vec<u8>,
    has_not_finite: bool,
    /// Kinds of warnings that this source has already caused. Each counts once for a source.
    reported_kinds: Vec<NoteKind>,
    /// Number of the rows so far.
    pub(crate) count: u64,
    /// The exact geometry of this row, if a push gets that beside its line.
    exact_wkb: Option<Vec<u8>>,
}

impl<'a> FeatureWriter<'a> {
    /// Runs `write` on a new thread, and returns its rows: as batches if there is a `builder`, and
    /// otherwise as lines of GeoJSON. `name` is that of the source, for warnings.
    pub(crate) fn start<'n>(
        name: &str,
        columns: impl IntoIterator<Item = &'n str>,
        notes: &InputNotes,
        builder: Option<BatchBuilder>,
        write: impl FnOnce(&mut FeatureWriter<'_>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<TableOutput> {
        let keys = keys_of(columns);
        let name = name.to_owned();
        let notes = notes.clone();

        let Some(builder) = builder else {
            let lines = Batches::start(move |output| {
                let mut writer = FeatureWriter::new(RowTarget::Lines(output), name, notes, keys);
                write(&mut writer)?;
                // Empty input would be an error, so a table without rows is an empty collection.
                if writer.count == 0 {
                    output.text.extend(NO_FEATURES);
                }
                Ok(())
            })?;
            return Ok(TableOutput::Lines(Box::new(lines)));
        };

        let (sender, receiver) = mpsc::sync_channel(AHEAD);
        let thread = std::thread::Builder::new().name("geoclaim-source".into());
        thread.spawn(move || {
            let target = RowTarget::Batches(Box::new(builder), sender.clone());
            let mut writer = FeatureWriter::new(target, name, notes, keys);
            let written = write(&mut writer).and_then(|()| writer.send_batch());
            // The reader may have gone.
            let _ = sender.send(written.map(|()| None));
        })?;
        // The thread ends with `None` or an error. If the channel closes before that, it has
        // panicked.
        let batches = std::iter::from_fn(move || {
            receiver
                .recv()
                .unwrap_or_else(|_| Err(io::Error::other(damaged())))
                .transpose()
        });
        Ok(TableOutput::Batches(Box::new(batches)))
    }

    /// Returns a writer whose rows go to a sink.
    #[cfg(feature = "postgis")]
    pub(crate) fn of_sink<'n>(
        name: &str,
        columns: impl IntoIterator<Item = &'n str>,
        notes: &InputNotes,
        sink: &'a mut dyn RowSink,
    ) -> Self {
        let target = RowTarget::Sink(sink, Vec::new());
        Self::new(target, name.to_owned(), notes.clone(), keys_of(columns))
    }

    /// Returns the sink, if the rows go to one.
    pub(crate) fn sink(&mut self) -> Option<&mut dyn RowSink> {
        match &mut self.target {
            RowTarget::Sink(sink, _) => Some(*sink),
            _ => None,
        }
    }

    fn new(target: RowTarget<'a>, name: String, notes: InputNotes, keys: Vec<String>) -> Self {
        Self {
            target,
            name,
            notes,
            keys,
            properties: Vec::new(),
            has_not_finite: false,
            reported_kinds: Vec::new(),
            count: 0,
            exact_wkb: None,
        }
    }

    /// Returns the builder of the batches, if these are wanted.
    pub(crate) fn builder(&mut self) -> Option<&mut BatchBuilder> {
        match &mut self.target {
            RowTarget::Batches(builder, _) => Some(builder),
            _ => None,
        }
    }

    /// Adds the value of the column with this index to the row.
    pub(crate) fn value(&mut self, column: usize, cell: &Cell<'_>) {
        if !self.properties.is_empty() {
            self.properties.push(b',');
        }
        self.has_not_finite |= matches!(cell, Cell::Real(number) if !number.is_finite());
        self.properties.extend(self.keys[column].as_bytes());
        cell.write(&mut self.properties);
    }

    /// Notes that a number of this row has become null in its line.
    #[cfg(feature = "postgis")]
    pub(crate) fn note_not_finite(&mut self) {
        self.has_not_finite = true;
    }

    /// Lets a push have this geometry for the row, instead of that of its line.
    pub(crate) fn keep(&mut self, geometry: Option<SoundGeometry<'_>>) {
        self.exact_wkb = geometry.map(|geometry| geometry.wkb.into_owned());
    }

    /// Writes the row as a GeoJSON feature with the values added so far. An empty geometry becomes null.
    /// Fails if nobody reads the rows any more.
    pub(crate) fn end(
        &mut self,
        id: &Cell<'_>,
        geometry: Option<&ConvertedGeometry>,
    ) -> io::Result<()> {
        // A batch has the exact values, so only a line loses NaN and infinity.
        if std::mem::take(&mut self.has_not_finite) && self.builder().is_none() {
            self.notes.add(NoteKind::NotFinite, "");
        }
        if self.exact_wkb.is_none()
            && let Some(geometry) = geometry
        {
            self.report_losses(geometry);
        }

        let geometry = geometry.filter(|geometry| geometry.bounds.is_some());
        let mut properties = std::mem::take(&mut self.properties);
        let ended = self.line(|text| {
            text.extend(br#"{"type":"Feature","#);
            if !id.is_null() {
                text.extend(br#""id":"#);
                id.write(text);
                text.push(b',');
            }
            if let Some(epsg) = geometry.and_then(|geometry| geometry.crs) {
                let crs = format!(r#""crs":{{"type":"name","properties":{{"name":"{epsg}"}}}},"#);
                text.extend(crs.as_bytes());
            }
            text.extend(br#""properties":{"#);
            text.append(&mut properties);
            text.extend(br#"},"geometry":"#);
            text.extend(
                geometry
                    .map_or("null", |geometry| &geometry.geojson)
                    .as_bytes(),
            );
        });
        // The emptied buffer is reused for the next row.
        self.properties = properties;
        ended
    }

    /// Notes what a geometry has lost in its conversion to GeoJSON.
    fn report_losses(&mut self, geometry: &ConvertedGeometry) {
        if geometry.has_curves {
            self.note_once(NoteKind::Curves, str::to_owned);
        }
        if geometry.lacks_height {
            self.notes.add(NoteKind::MissingOrdinate, "");
        }
        if geometry.has_measures {
            self.note_once(NoteKind::Measures, str::to_owned);
        }
    }

    /// Ends a row that cannot become a feature. The publisher rejects it, so its last state stays.
    pub(crate) fn reject(&mut self, id: Option<String>, problem: impl ToMessage) -> io::Result<()> {
        self.properties.clear();
        self.has_not_finite = false;
        if let Some(sink) = self.sink() {
            return sink.add(Err(ReadProblem::new(
                Default::default(),
                with_row_id(id, problem),
            )));
        }
        self.line(|text| text.extend(unreadable_row(id, problem).bytes()))
    }

    /// Adds a line. `write` appends it up to its last brace.
    fn line(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let exact_wkb = self.exact_wkb.take();
        match &mut self.target {
            RowTarget::Sink(sink, body) => {
                body.clear();
                write(body);
                body.push(b'}');
                sink.add(Ok(body))?;
            }
            RowTarget::Lines(output) => {
                write(&mut output.text);
                output.text.extend(b"}\n");
            }
            RowTarget::Batches(builder, _) => {
                let mut line = Vec::new();
                write(&mut line);
                line.push(b'}');
                builder.rows.add_spelled(line, exact_wkb.as_deref());
            }
        }
        self.after_row()
    }

    /// Passes on the rows so far if they are enough. Fails if nobody reads them any more.
    pub(crate) fn after_row(&mut self) -> io::Result<()> {
        self.count += 1;
        match &mut self.target {
            RowTarget::Lines(output) => output.send_if_full(),
            RowTarget::Batches(builder, _) if builder.is_full() => self.send_batch(),
            _ => Ok(()),
        }
    }

    fn send_batch(&mut self) -> io::Result<()> {
        let RowTarget::Batches(builder, sender) = &mut self.target else {
            return Ok(());
        };
        sender
            .send(Ok(Some(builder.take())))
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Returns the notes of the run.
    pub(crate) fn notes(&self) -> &InputNotes {
        &self.notes
    }

    /// Counts the source in a note, once. `detail` gets the name of the source.
    pub(crate) fn note_once<D: ToMessage>(
        &mut self,
        kind: NoteKind,
        detail: impl FnOnce(&str) -> D,
    ) {
        if !self.reported_kinds.contains(&kind) {
            self.reported_kinds.push(kind);
            self.notes.add(kind, detail(&self.name));
        }
    }
}

/// Returns the name of each column in JSON, with a colon.
fn keys_of<'n>(columns: impl IntoIterator<Item = &'n str>) -> Vec<String> {
    let key_of = |column| format!("{}:", serde_json::Value::from(column));
    columns.into_iter().map(key_of).collect()
}
