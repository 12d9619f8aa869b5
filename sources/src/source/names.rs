//! Names of input files and of their layers, and the options that choose among them.

use std::path::{Path, PathBuf};

use geoclaim_common::{Message, Setting, store::InputBucket};
use geoclaim_geometry::Bbox;

/// Text between the path of a file and the name of one of its layers, as QGIS writes it.
pub const LAYER_SEPARATOR: &str = "|layername=";

/// Options for `Source::files`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FileOptions {
    /// Read only the features in this box. Only for GeoParquet. Default: all features.
    pub within: Option<Bbox>,
    /// Layer to read of a file that has several. Default: such a file is refused. For a database, the
    /// table or view, as `SCHEMA.TABLE`.
    pub layer: Option<String>,
    /// Whether the features are areas. The rows of a table then get no member `id`, and long edges keep
    /// their course when GDAL transforms them.
    pub as_areas: bool,
    /// Place of files in a bucket. Default: the server of the store.
    pub bucket: InputBucket,
    /// Query whose rows are read from a database, instead of a table.
    pub sql: Option<String>,
    /// Columns with the geometry: in a CSV file, longitude and latitude or one with WKT; in a database, one
    /// of several. Default: those with the usual names, or the first one of a table.
    pub geometry_columns: Vec<String>,
    /// Encoding of CSV, GeoJSON or a Shapefile, such as `windows-1252`. Default: the one that the file
    /// names, or else UTF-8.
    pub encoding: Option<String>,
    /// Decimal mark of the numbers in a CSV file. With it, separators of thousands are read too. Default:
    /// the mark that the file shows.
    pub decimal_mark: Option<DecimalMark>,
    /// Columns of a CSV file that stay text although they look like numbers. Default: none.
    pub text_columns: Vec<String>,
    /// Schema of a database whose tables a push takes. Default: that of the release before, or the only one with tables.
    pub schema: Option<String>,
    /// Directory for the download of a URL, and for unpacked files. Default: that of [`geoclaim_common::Spool`]. A push takes that of its settings.
    pub download_directory: Option<PathBuf>,
    /// Maximum size of the download of a URL, in bytes without its compression. Default:
    /// [`geoclaim_common::limits::DOWNLOAD_BYTES`].
    pub download_bytes: Option<u64>,
    /// Whether the response of a URL counts as the whole table although it shows a sign of further pages.
    pub accepts_page: bool,
    /// Whether the table may lack geometries, as one of which only the other columns are verified.
    pub allows_no_geometry: bool,
    /// Column of a GeoPackage that identifies its rows, whose primary key then only counts them.
    pub(crate) id_column: Option<String>,
    /// Codes that a service has had for the reference system of its layer.
    pub(crate) former_system_codes: Vec<u32>,
    /// Whether the caller takes a table without geometry, and can take several tables.
    pub(crate) is_for_push: bool,
}

/// Sign between the integer part of a number and its decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum DecimalMark {
    /// As in 1,234.5.
    Point,
    /// As in 1.234,5.
    Comma,
}

/// Separates the path of a file from the name of a layer that follows [`LAYER_SEPARATOR`].
pub fn split_layer(path: &Path) -> (&Path, Option<&str>) {
    match path
        .to_str()
        .and_then(|text| text.split_once(LAYER_SEPARATOR))
    {
        Some((file, layer)) if !path.exists() => (Path::new(file), Some(layer)),
        _ => (path, None),
    }
}

/// How a user can choose a layer of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LayerRank {
    Spatial,
    /// It has no geometry, so only a push takes it.
    Plain,
    /// It has no geometry, and a push takes it only by its name.
    Hidden,
}

/// Returns the layer that the options name, or else the only one; otherwise an error that lists the
/// names. A layer without geometry counts only in a push, if it is named or no layer has geometry.
pub(super) fn choose_layer<L>(
    mut layers: Vec<L>,
    name: impl Fn(&L) -> &String,
    rank: impl Fn(&L) -> LayerRank,
    file: &Path,
    options: &FileOptions,
) -> Result<L, Message> {
    let is_named = |layer: &L| options.layer.as_ref() == Some(name(layer));
    let takes_plain = options.is_for_push || options.allows_no_geometry;
    if !takes_plain
        && layers
            .iter()
            .any(|layer| is_named(layer) && rank(layer) != LayerRank::Spatial)
    {
        return Err(message!(
            "the layer has no geometries; hint: name one that has them"
        ));
    }

    let has_spatial = layers.iter().any(|layer| rank(layer) == LayerRank::Spatial);
    layers.retain(|layer| match rank(layer) {
        LayerRank::Spatial => true,
        LayerRank::Plain => takes_plain && (options.layer.is_some() || !has_spatial),
        LayerRank::Hidden => is_named(layer),
    });

    let names: Vec<&str> = layers.iter().map(|layer| &**name(layer)).collect();
    let Some(first) = names.first() else {
        return Err(message!(
            "it has no layer with geometries; hint: check the file"
        ));
    };
    let matching: Vec<_> = (0..layers.len())
        .filter(|index| options.layer.is_none() || is_named(&layers[*index]))
        .collect();
    if let [only] = matching[..] {
        return Ok(layers.swap_remove(only));
    }

    let cause = match &options.layer {
        Some(layer) if matching.is_empty() => format!("it has no layer {layer:?}, but {names:?}"),
        _ => format!("it has several layers: {names:?}"),
    };
    let example = format!("{}{LAYER_SEPARATOR}{first}", file.display());
    let problem = message!(
        "{cause}; hint: name one, as in {}",
        shell_word(example.as_ref())
    );
    if options.is_for_push && options.layer.is_none() {
        return Err(Setting::AllTables.after(message!("{problem}, or take all tables")));
    }
    Err(problem)
}

/// Returns whether a file or folder of a dataset has data, unlike `_SUCCESS` or `.part-0.crc`.
pub(crate) fn is_data(name: &str) -> bool {
    !name.starts_with(['_', '.']) || name.contains('=')
}

/// Returns the end of a file name after its last point, in lower case.
pub(super) fn extension(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase()
}

/// Returns a path as one word of a shell, which no program takes for an option.
pub(super) fn shell_word(path: &Path) -> String {
    let mut text = path.to_string_lossy();
    if text.starts_with('-') {
        text = format!("./{text}").into();
    }
    geoclaim_common::platform::shell_word(&text)
}

/// Checks that a folder with this name does not make the files beside it an unsafe input.
pub(crate) fn check_folder(name: &str) -> Result<(), Message> {
    match name {
        "_temporary" => Err(message!(
            "it has the folder _temporary, so its writer has not finished; hint: wait for it"
        )),
        "_delta_log" => Err(message!(
            "it is a Delta table, whose files also have deleted rows; hint: export it to GeoParquet"
        )),
        _ => Ok(()),
    }
}
