//! Options for reading features, shared by `publish`, `plan`, `extent` and `schema`.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{
    DecimalMark, Fault, FileOptions, IdRule, PublishSettings, Source,
    areas::Bbox,
    input::{EventUnit, InputBucket, LongEdges, MeasureOptions, ScanOptions, Validity},
};
use geoclaim_common::{Message, limits};
use geoclaim_geometry::{geojson::BodyCrs, reproject, system::declared_crs};
use geoclaim_producer::{
    read::{CrsRule, InputNotes, ReadOptions},
    source::InputSize,
};

use super::{Given as _, SpoolArgs, sources};
use crate::failure::Failure;

#[derive(Debug, Args)]
#[command(next_help_heading = "Input")]
pub(crate) struct InputArgs {
    /// Input files or their URLs, or - for standard input. The formats are GeoJSON and CSV (also in
    /// gzip, zstd or ZIP), GeoPackage, GeoParquet (also a directory, or
    /// s3://BUCKET/FOLDER/*.parquet), and with GDAL, Shapefile and FlatGeobuf. The input can also
    /// be the URL of an ArcGIS FeatureServer or MapServer layer, or PostGIS:
    /// postgres://USER@HOST/DATABASE
    #[arg(value_name = "FILE", help_heading = None::<&'static str>)]
    pub(crate) files: Vec<PathBuf>,
    /// Layer to read if the file or ArcGIS service has several, or SCHEMA.TABLE of a database
    #[arg(long, value_name = "NAME", visible_alias = "layer")]
    input_layer: Option<String>,
    /// Read the result of this query from the database, instead of a table
    #[arg(long, value_name = "QUERY")]
    sql: Option<String>,
    /// Keep only these properties, and those that other options name for the id, the version or the event.
    /// A key such as id or fid stays the id, but is a property only if you list it. For a nested path, list
    /// its outer property
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) columns: Vec<String>,
    /// Leave out these properties
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(crate) drop_columns: Vec<String>,
    /// Longitude and latitude columns of a CSV file or a change event, or its column with WKT or GeoJSON;
    /// or the geometry column of a database table [default: in CSV, detected by name; in a database, the first]
    #[arg(long, value_name = "LON,LAT|NAME", value_delimiter = ',')]
    pub(crate) geometry_columns: Vec<String>,
    /// Character encoding of CSV, GeoJSON or a Shapefile, such as windows-1252 [default: the one
    /// that the file declares, or else UTF-8]
    #[arg(long, value_name = "NAME")]
    input_encoding: Option<String>,
    /// Decimal mark of the numbers in a CSV file. If you give it, thousands separators are accepted
    /// too [default: detected from the file]
    #[arg(long, value_enum, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Columns of a CSV file that stay text although they look like numbers, such as postcodes
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    text_columns: Vec<String>,
    /// Region of the S3 bucket with the input files [default: the one that its server reports]
    #[arg(long, value_name = "NAME")]
    input_region: Option<String>,
    /// S3 endpoint of a public bucket with input files [default: that of the store]
    #[arg(long, value_name = "URL")]
    input_endpoint: Option<String>,
    /// Part of the input that becomes one event
    #[arg(
        long = "as",
        value_enum,
        default_value = "feature",
        value_name = "UNIT"
    )]
    pub(crate) unit: EventUnit,
    /// Property that contains the id of a feature, or the path of a nested one, such as core.id
    #[arg(long, value_name = "NAME", conflicts_with = "id", action = clap::ArgAction::Set)]
    id_property: Vec<String>,
    /// Columns that together identify a feature. Their values are joined by slashes
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', conflicts_with_all = ["id", "id_property"])]
    id_columns: Vec<String>,
    /// Where the id of a feature comes from [default: member]
    #[arg(long, value_enum, value_name = "RULE")]
    id: Option<IdRule>,
    /// Reject rings that are not closed or have fewer than four positions, and lines with one
    /// position
    #[arg(long)]
    strict: bool,
    /// Ignore the CRS that the input declares, and use that of --crs, or else WGS 84
    #[arg(long)]
    pub(crate) ignore_crs: bool,
    /// Coordinate reference system (CRS) of the input [default: the one that it declares, or else
    /// WGS 84]
    #[arg(long, value_name = "EPSG:n", value_parser = parse_any_crs)]
    crs: Option<BodyCrs>,
    /// How to interpret an edge that spans more than 180 degrees of longitude
    #[arg(long, value_enum, default_value = "auto", value_name = "HOW")]
    long_edges: LongEdges,
    /// Reject a feature whose body is larger than this
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(limits::BODY_BYTES))]
    pub(crate) max_body: ByteSize,
    /// Maximum size of a download from a URL, after decompression [default: 10GB]
    #[arg(long, value_name = "BYTES")]
    max_download: Option<ByteSize>,
    /// Accept the response from a URL as the whole table, even if it looks like one page of several
    #[arg(long)]
    accept_page: bool,
    #[command(flatten)]
    pub(crate) spool: SpoolArgs,
}

/// Parses a CRS, and checks that it can be transformed.
pub(crate) fn parse_crs(text: &str) -> Result<BodyCrs, Message> {
    let epsg = reproject::named(text).map_err(|cause| match reproject::code(text) {
        Ok(_) => message!("{cause}; hint: transform the file with ogr2ogr -s_srs {text} -t_srs EPSG:4326 FILE.geojson FILE"),
        Err(_) => cause.into(),
    })?;
    Ok(epsg.map_or(BodyCrs::Wgs84, BodyCrs::Epsg))
}

/// Also takes a registered CRS that cannot be transformed. Only `push` can use that.
fn parse_any_crs(text: &str) -> Result<BodyCrs, Message> {
    declared_crs(text).or_else(|_| parse_crs(text))
}

/// Returns whether the name of a column is for all tables, and not qualified like `TABLE.COLUMN`.
fn is_unqualified(column: &str) -> bool {
    !column.contains(['.', ':'])
}

fn two_id_rules() -> Failure {
    Failure::misuse(message!(
        "cannot use two sources of the ids for one table; hint: give --id-property or --id once, name a key of several columns with --id-columns, or write TABLE.COLUMN"
    ))
}

impl InputArgs {
    /// Refuses a value of --crs that cannot be transformed.
    pub(crate) fn check_crs(&self) -> Result<(), Failure> {
        match self.crs {
            Some(BodyCrs::Epsg(epsg)) => parse_crs(&epsg.to_string())
                .map(drop)
                .map_err(Failure::misuse),
            _ => Ok(()),
        }
    }

    /// Returns the named sources, or standard input.
    ///
    /// Of GeoParquet files, only the features `within` a box are read.
    pub(crate) fn sources(&self, within: Option<Bbox>) -> Result<Vec<Source>, Failure> {
        let mut options = FileOptions::default();
        options.within = within;
        self.sources_by(options, |path, options| Source::files(path, options))
    }

    /// Refuses several sources of the ids, for an input that is one table.
    pub(crate) fn check_one_id_rule(&self) -> Result<(), Failure> {
        match self.given_id_rules().count() {
            ..=1 => Ok(()),
            _ => Err(two_id_rules()),
        }
    }

    /// Returns the sources of a job whose input can have several tables. `schema` is for a database.
    pub(crate) fn tables(
        &self,
        within: Option<Bbox>,
        schema: Option<String>,
    ) -> Result<Vec<Source>, Failure> {
        let properties = self
            .id_property
            .iter()
            .filter(|name| is_unqualified(name))
            .count();
        let has_key = self.id_columns.iter().any(|name| is_unqualified(name));
        if properties + usize::from(has_key) + usize::from(self.id.is_some()) > 1 {
            return Err(two_id_rules());
        }

        let mut options = FileOptions::default();
        options.within = within;
        options.schema = schema;
        self.sources_by(options, |path, options| Source::tables(path, options))
    }

    /// Returns the sources of files with deleted ids. They are reached and decoded like the input.
    pub(crate) fn id_lists(&self, files: &[PathBuf]) -> Result<Vec<Source>, Failure> {
        let mut options = FileOptions::default();
        self.add_access(&mut options)?;
        sources::sources(files, &options, |path, options| {
            Source::tables(path, options)
        })
    }

    /// Returns where the inputs in a bucket are.
    pub(crate) fn bucket(&self) -> InputBucket {
        let mut bucket = InputBucket::default();
        bucket.region.clone_from(&self.input_region);
        bucket.endpoint.clone_from(&self.input_endpoint);
        bucket
    }

    fn add_access(&self, options: &mut FileOptions) -> Result<(), Failure> {
        options.bucket = self.bucket();
        options.download_directory = Some(self.spool.spool()?.directory);
        options.download_bytes = self.max_download.map(|size| size.as_u64());
        options.encoding.clone_from(&self.input_encoding);
        Ok(())
    }

    fn sources_by(
        &self,
        mut options: FileOptions,
        open: sources::OpenPath,
    ) -> Result<Vec<Source>, Failure> {
        self.add_access(&mut options)?;
        options.layer.clone_from(&self.input_layer);
        options.accepts_page = self.accept_page;
        options.sql.clone_from(&self.sql);
        options.geometry_columns.clone_from(&self.geometry_columns);
        options.decimal_mark = self.decimal_mark;
        options.text_columns.clone_from(&self.text_columns);

        let sources = sources::sources(&self.files, &options, open)?;
        Ok(sources
            .into_iter()
            .map(|source| self.with_options(source))
            .collect())
    }

    /// Tells a source its ids, its columns and its CRS.
    pub(crate) fn with_options(&self, source: Source) -> Source {
        source
            .identified_by(self.id_rule())
            .when(!self.columns.is_empty(), |source| {
                source.with_columns(self.columns.clone())
            })
            .when(!self.drop_columns.is_empty(), |source| {
                source.without_columns(self.drop_columns.clone())
            })
            .when(self.ignore_crs, Source::ignoring_crs)
            .when(self.crs == Some(BodyCrs::Wgs84), Source::in_wgs84)
    }

    /// Returns what a source is told about its CRS, for a feed.
    pub(crate) fn crs_rule(&self) -> CrsRule {
        let declares_wgs84 = self.crs == Some(BodyCrs::Wgs84);
        CrsRule::of(self.measure().scan.crs).overruled(self.ignore_crs, declares_wgs84)
    }

    /// Returns the size of the sources if progress is shown, because finding it takes time. Of
    /// the features within a box, it is unknown.
    pub(crate) fn size(&self, sources: &[Source], within: Option<Bbox>) -> Option<InputSize> {
        if !crate::output::progress::is_wanted() || within.is_some() {
            return None;
        }
        InputSize::of_files(
            sources.iter().map(Source::name),
            self.input_layer.as_deref(),
        )
    }

    pub(crate) fn read_options(&self) -> Result<ReadOptions, Fault> {
        Ok(ReadOptions {
            event_unit: self.unit,
            max_bytes: self.max_body.as_u64(),
            crs: self.measure().scan.crs,
            spool: self.spool.spool()?,
        })
    }

    pub(crate) fn id_rule(&self) -> IdRule {
        self.given_id_rule().unwrap_or_default()
    }

    pub(crate) fn given_id_rule(&self) -> Option<IdRule> {
        self.given_id_rules().last()
    }

    pub(crate) fn given_id_rules(&self) -> impl Iterator<Item = IdRule> {
        let properties = self.id_property.iter().cloned().map(IdRule::Property);
        let key = (!self.id_columns.is_empty()).then(|| IdRule::of_columns(&self.id_columns));
        self.id.clone().into_iter().chain(properties).chain(key)
    }

    pub(crate) fn id_property(&self) -> Option<&str> {
        self.id_property.last().map(String::as_str)
    }

    pub(crate) fn measure(&self) -> MeasureOptions {
        let validity = if self.strict {
            Validity::Strict
        } else {
            Validity::Lenient
        };
        let crs = self
            .crs
            .or(self.ignore_crs.then_some(BodyCrs::IgnoredMember))
            .unwrap_or_default();
        MeasureOptions {
            scan: ScanOptions { validity, crs },
            long_edges: self.long_edges,
            cover_bytes: 0,
        }
    }

    /// Returns the default settings of a publisher with the options that say how to read the input.
    pub(crate) fn publish_settings(&self) -> Result<PublishSettings, Fault> {
        Ok(PublishSettings {
            event_unit: self.unit,
            measure: MeasureOptions {
                cover_bytes: limits::COVER_BYTES,
                ..self.measure()
            },
            body_bytes: self.max_body.as_u64(),
            spool: self.spool.spool()?,
            ..PublishSettings::default()
        })
    }
}

/// Prints what was changed or left out while the input was read, for a command that publishes nothing.
pub(crate) fn print_notes(notes: &InputNotes) {
    let texts = notes.all().into_iter().map(|note| note.to_string());
    for text in texts.chain(notes.missing_pages(0)) {
        crate::output::warning(&crate::output::printable(&text));
    }
}
