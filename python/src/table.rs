//! Features for Python: as an Arrow stream, and as GeoJSON.

use std::{collections::HashMap, sync::Arc};

use arrow_array::{RecordBatch, RecordBatchIterator, ffi_stream::FFI_ArrowArrayStream};
use arrow_schema::{Field, Schema};
use geoclaim::{ExportFormat, ExportTable, Fault, RegionFeature, bytes::Bytes};
use geoclaim_table::ExportNote;
use parking_lot::Mutex;
use parquet::{
    arrow::{ProjectionMask, arrow_reader::ParquetRecordBatchReaderBuilder},
    errors::ParquetError,
};
use pyo3::{prelude::*, pybacked::PyBackedBytes, types::PyCapsule};
use serde_json::{Value, json};

use crate::error::{Error, exception, guarded};

pub(crate) const EXTENSION: &str = "ARROW:extension:name";

pub(crate) const EXTENSION_METADATA: &str = "ARROW:extension:metadata";

/// Longitude and latitude in WGS 84, in the metadata of GeoArrow.
const WGS_84: &str = r#"{"crs":"EPSG:4326","crs_type":"authority_code"}"#;

/// Features, with their export as GeoParquet.
#[pyclass(name = "Table", module = "geoclaim._native", frozen)]
pub(crate) struct PythonTable {
    rows: TableContent,
    parquet: Bytes,
}

enum TableContent {
    Exported(Box<ExportTable>),
    /// GeoJSON texts from a pickle.
    Unpickled(Arc<[Bytes]>),
}

impl PythonTable {
    pub(crate) fn new(table: ExportTable, parquet: Vec<u8>) -> Self {
        let parquet = parquet.into();
        let rows = TableContent::Exported(Box::new(table));
        Self { rows, parquet }
    }

    pub(crate) fn of(table: ExportTable) -> Result<Self, Fault> {
        let mut parquet = Vec::new();
        table.write(ExportFormat::GeoParquet, &mut parquet)?;
        Ok(Self::new(table, parquet))
    }

    fn reader(&self) -> Result<ParquetRecordBatchReaderBuilder<Bytes>, ParquetError> {
        ParquetRecordBatchReaderBuilder::try_new(self.parquet.clone())
    }

    /// Returns the CRS, which is null if it is unknown; `None` for WGS 84.
    fn projjson(&self) -> Result<Option<Value>, ParquetError> {
        Ok(primary_crs(self.reader()?.schema()))
    }

    /// Returns the metadata that marks the geometry column as one of GeoArrow.
    fn geoarrow_metadata(&self) -> Result<HashMap<String, String>, ParquetError> {
        let crs = match self.projjson()? {
            None => WGS_84.to_owned(),
            Some(Value::Null) => "{}".to_owned(),
            Some(crs) => json!({"crs": crs, "crs_type": "projjson"}).to_string(),
        };
        Ok(HashMap::from([
            (EXTENSION.to_owned(), "geoarrow.wkb".to_owned()),
            (EXTENSION_METADATA.to_owned(), crs),
        ]))
    }

    /// Returns all columns but that with the boxes. The geometry is then the last, if there is one.
    fn stream(&self) -> Result<FFI_ArrowArrayStream, ParquetError> {
        let file = self.reader()?;
        let has_geometry = has_geometry(file.schema());
        let count = file.schema().fields().len() - usize::from(has_geometry);
        let mut fields: Vec<_> = file.schema().fields()[..count]
            .iter()
            .map(|field| Field::clone(field))
            .collect();
        if has_geometry && let Some(geometry) = fields.last_mut() {
            geometry.set_metadata(self.geoarrow_metadata()?);
        }
        let mut metadata = file.schema().metadata().clone();
        metadata.retain(|key, _| key == ExportNote::KEY);
        let schema = Arc::new(Schema::new_with_metadata(fields, metadata));

        let projection = ProjectionMask::roots(file.parquet_schema(), 0..count);
        // The values of a column in one batch must stay below 2 GiB.
        let batch_rows = file
            .metadata()
            .row_groups()
            .iter()
            .map(|group| (group.num_rows() << 28) / group.total_byte_size().max(1))
            .min()
            .unwrap_or(1)
            .clamp(1, 65_536);
        let reader = file
            .with_projection(projection)
            .with_batch_size(batch_rows as usize)
            .build()?;

        let batch_schema = Arc::clone(&schema);
        let batches = reader.map(move |batch| {
            RecordBatch::try_new(Arc::clone(&batch_schema), batch?.columns().to_vec())
        });
        Ok(FFI_ArrowArrayStream::new(Box::new(
            RecordBatchIterator::new(batches, schema),
        )))
    }
}

#[pymethods]
impl PythonTable {
    #[new]
    fn unpickle(parquet: &[u8], texts: Vec<PyBackedBytes>) -> Self {
        let texts = texts.iter().map(|text| Bytes::copy_from_slice(text));
        Self {
            rows: TableContent::Unpickled(texts.collect()),
            parquet: Bytes::copy_from_slice(parquet),
        }
    }

    fn __getnewargs__(&self) -> PyResult<(&[u8], Vec<Vec<u8>>)> {
        let texts = guarded(|| self.geojson().0.into_inner().collect())?;
        Ok((&self.parquet, texts))
    }

    fn __len__(&self) -> usize {
        match &self.rows {
            TableContent::Exported(table) => table.len() as usize,
            TableContent::Unpickled(texts) => texts.len(),
        }
    }

    /// Returns the names of the columns of the Arrow stream.
    fn columns(&self) -> PyResult<Vec<String>> {
        let file = self.reader().map_err(unreadable)?;
        let mut names: Vec<_> = file
            .schema()
            .fields()
            .iter()
            .map(|field| field.name().clone())
            .collect();
        if has_geometry(file.schema()) {
            // The last column has the bounding boxes.
            names.pop();
        }
        Ok(names)
    }

    /// Returns whether the last of these columns has geometries.
    fn has_geometry(&self) -> PyResult<bool> {
        Ok(has_geometry(self.reader().map_err(unreadable)?.schema()))
    }

    /// Returns the reference system as pyproj takes it; `None` if it is unknown.
    fn crs(&self) -> PyResult<Option<String>> {
        Ok(match self.projjson().map_err(unreadable)? {
            None => Some("EPSG:4326".to_owned()),
            Some(crs) => (!crs.is_null()).then(|| crs.to_string()),
        })
    }

    /// Returns a capsule with a new Arrow stream.
    fn arrow_stream<'py>(&self, python: Python<'py>) -> PyResult<Bound<'py, PyCapsule>> {
        let stream = guarded(|| self.stream().map_err(unreadable))?;
        PyCapsule::new_with_value(python, stream, c"arrow_array_stream")
    }

    /// Returns an iterator over the features, each as GeoJSON text.
    fn geojson(&self) -> GeoJsonTexts {
        GeoJsonTexts(Mutex::new(match &self.rows {
            TableContent::Exported(table) => Box::new(table.features().map(text_of)),
            TableContent::Unpickled(texts) => {
                let texts = Arc::clone(texts);
                Box::new((0..texts.len()).map(move |at| Ok(texts[at].to_vec())))
            }
        }))
    }
}

fn has_geometry(schema: &Schema) -> bool {
    schema.metadata().contains_key("geo")
}

/// Returns the member `crs` of the primary geometry column in the metadata of GeoParquet.
fn primary_crs(schema: &Schema) -> Option<Value> {
    let geo: Value = serde_json::from_str(schema.metadata().get("geo")?).ok()?;
    let primary = geo["primary_column"].as_str()?;
    geo["columns"][primary].get("crs").cloned()
}

fn unreadable(why: ParquetError) -> PyErr {
    Error::new_err(format!("cannot convert the features: {why}"))
}

fn text_of(feature: Result<RegionFeature, Fault>) -> PyResult<Vec<u8>> {
    let mut text = Vec::new();
    feature
        .map_err(exception)?
        .with_text_id()
        .write_geojson(&mut text)?;
    Ok(text)
}

#[pyclass(module = "geoclaim._native", frozen)]
struct GeoJsonTexts(Mutex<Box<dyn Iterator<Item = PyResult<Vec<u8>>> + Send>>);

#[pymethods]
impl GeoJsonTexts {
    fn __iter__(texts: PyRef<'_, Self>) -> PyRef<'_, Self> {
        texts
    }

    fn __next__(&self) -> PyResult<Option<Vec<u8>>> {
        guarded(|| self.0.lock().next().transpose())
    }
}
