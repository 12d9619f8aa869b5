//! Reads areas from a file in any format that a publisher reads.

use std::{
    convert::Infallible,
    io::{self, Read as _},
    path::Path,
    sync::Arc,
};

use geoclaim_common::{Fault, FeatureFilter, Message, Setting, ToMessage};
use geoclaim_consumer::areas::{
    Area, AreaForms, AreaSet, LiveAreas, parse_areas_where, watch::Reload,
};
use geoclaim_geometry::system::WGS_84;
use geoclaim_producer::{
    Source,
    read::file_start,
    source::{FileOptions, split_layer},
};
use geoclaim_shard::plumbing::{AreaReader, begins_like_wkt, unreadable_areas};

/// The reader that each connection of this crate has.
pub(crate) const ALL_FORMATS: AreaReader = AreaReader {
    read: read_area_forms,
    file_of: |path| split_layer(path).0,
};

/// Reads the areas of a file: GeoJSON or WKT as [`parse_areas`](geoclaim_consumer::areas::parse_areas) describes it, or any other input of
/// [`Source::files`], such as a Shapefile. The file can have any CRS.
///
/// Blocks while it reads, which can start GDAL.
///
/// # Errors
/// [`FaultKind::Configuration`](crate::FaultKind::Configuration) if the file cannot be read or has
/// no valid areas.
pub fn read_areas(path: impl AsRef<Path>) -> Result<Vec<Area>, Fault> {
    ALL_FORMATS.areas(path.as_ref())
}

/// Reads the areas of a file that match a filter, and keeps the coordinates that the file has.
///
/// Features in the same CRS are compared with those, so that a point on a border is inside. They also
/// work for a dataset in a CRS that geoclaim cannot transform.
///
/// # Errors
/// Returns the errors of [`read_areas`], apart from that for such a CRS, and one if no area matches.
pub fn read_area_set(
    path: impl AsRef<Path>,
    filter: Option<&FeatureFilter>,
) -> Result<AreaSet, Fault> {
    let needs_wgs84 = false;
    read_area_forms(path.as_ref(), filter, needs_wgs84).map(AreaForms::into_set)
}

/// Reads both forms of the areas of a file. With `needs_wgs84`, they must have that one.
///
/// # Errors
/// Returns the errors of [`read_areas`], and one if no area matches.
pub fn read_area_forms(
    path: &Path,
    filter: Option<&FeatureFilter>,
    needs_wgs84: bool,
) -> Result<AreaForms, Fault> {
    let forms = if file_start(path).is_some_and(|start| begins_like_wkt(&start)) {
        let text = std::fs::read(path).map_err(|error| unreadable_areas(path, &error))?;
        AreaForms::of_text(&text, filter, None)
    } else {
        read_through_sources(path, filter, needs_wgs84)?
    };
    forms
        .checked(needs_wgs84)
        .map_err(|error| unreadable_areas(path, &error))
}

/// Reads the areas of a file with the readers of a publisher, both in the file's own CRS and in WGS
/// 84. Of a file with several sources, it does not keep the own CRS.
fn read_through_sources(
    path: &Path,
    filter: Option<&FeatureFilter>,
    needs_wgs84: bool,
) -> Result<AreaForms, Fault> {
    let inputs = area_sources(path)?;
    let is_layer = inputs.iter().all(Source::is_layer);
    let is_single = inputs.len() == 1;

    let mut crs = None;
    let text = read_geojson(path, inputs, |source| {
        if !is_single {
            return source.open();
        }
        let (text, written_crs) = source.open_as_written()?;
        crs = written_crs.filter(|crs| crs.epsg != WGS_84);
        Ok(text)
    })?;
    let mut forms = AreaForms::of_text(&text, filter, crs.as_ref());

    // PROJ knows more CRSs than geoclaim does, and also transforms the features of such a file for
    // a stream.
    if is_layer && crs.is_some_and(|crs| !crs.is_local()) {
        match read_geojson(path, area_sources(path)?, Source::open) {
            Ok(text) => forms.in_wgs84 = parse_areas_where(&text, filter),
            Err(fault) if needs_wgs84 || forms.written.is_none() => return Err(fault),
            // A dataset in the same CRS does without GDAL.
            Err(_) => {}
        }
    }
    Ok(forms)
}

fn area_sources(path: &Path) -> Result<Vec<Source>, Fault> {
    // An area has the id of its property `id` or `name`, and not the number of its row.
    let mut options = FileOptions::default();
    options.as_areas = true;
    Source::files(path, &options).map_err(|fault| {
        Fault::new(fault.kind, with_advice_for_areas(&fault.message)).caused_by(&fault)
    })
}

/// Returns the GeoJSON of some sources.
fn read_geojson(
    path: &Path,
    sources: Vec<Source>,
    mut open: impl FnMut(Source) -> io::Result<Box<dyn io::Read + Send>>,
) -> Result<Vec<u8>, Fault> {
    let mut text = Vec::new();
    for source in sources {
        open(source)
            .and_then(|mut opened| opened.read_to_end(&mut text))
            .map_err(|error| unreadable_areas(path, &with_advice_for_areas(&error.to_message())))?;
        if let Some(problem) = geoclaim_producer::read::first_unreadable_row(&text) {
            return Err(unreadable_areas(
                path,
                &with_advice_for_areas(&problem.problem),
            ));
        }
        text.push(b'\n');
    }
    Ok(text)
}

/// Replaces the advice to change a setting that only a publisher has.
fn with_advice_for_areas(problem: &Message) -> Message {
    let settings = problem.settings();
    let advice = if settings.contains(&Setting::IgnoreCrs) {
        "correct the file with ogr2ogr -a_srs EPSG:4326 FILE.gpkg FILE"
    } else {
        match settings.first() {
            Some(Setting::InputEncoding) => {
                "save it as UTF-8, or convert it with iconv -f CP1252 -t UTF-8"
            }
            Some(Setting::GeometryColumns) => "keep one column wkt, or the two columns lon and lat",
            _ => return problem.without_settings(),
        }
    };
    // The last hint is the one about the setting.
    let mut hints = problem.hints().to_vec();
    hints.pop();
    message!(
        "{}; hint: {advice}",
        problem.without_settings().with_hints(hints)
    )
}

/// Replaces `areas` by those of [`read_areas`] whenever the file changes, and passes each result to
/// `report`. Invalid areas are not used.
pub async fn reload_areas(
    path: &Path,
    areas: Arc<LiveAreas>,
    report: impl Fn(Reload),
) -> Infallible {
    ALL_FORMATS.reload(path, None, areas, report).await
}
