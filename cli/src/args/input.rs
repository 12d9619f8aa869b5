//! Options for reading GeoJSON, shared by `publish`, `plan` and `extent`.

use std::path::PathBuf;

use bytesize::ByteSize;
use clap::Args;
use geoclaim::{
    common::{Fault, limits},
    geometry::{
        Bbox,
        extent::{LongEdges, MeasureOptions},
        geojson::{BodyCrs, ScanOptions, Validity},
        reproject,
    },
    producer::{
        IdRule, Source,
        read::{EventUnit, ReadOptions},
    },
};

use super::{SpoolArgs, sources};
use crate::failure::Failure;

#[derive(Debug, Args)]
#[command(next_help_heading = "Input")]
pub(crate) struct InputArgs {
    /// GeoJSON files, or - for standard input: collections, features, geometries, one per line, or
    /// RFC 8142 sequences. They can be compressed with gzip or zstd. Also GeoParquet files, and
    /// s3://BUCKET/FOLDER/*.parquet
    #[arg(value_name = "FILE", help_heading = None::<&'static str>)]
    pub(crate) files: Vec<PathBuf>,
    /// Part of the input that becomes one event
    #[arg(
        long = "as",
        value_enum,
        default_value = "feature",
        value_name = "UNIT"
    )]
    pub(crate) unit: EventUnit,
    /// Property that contains the id of a feature
    #[arg(long, value_name = "NAME", conflicts_with = "id")]
    id_property: Option<String>,
    /// Source of a feature's id
    #[arg(long, value_enum, default_value = "member", value_name = "RULE")]
    id: IdRule,
    /// Reject rings that are not closed or have fewer than four positions, and lines with one
    /// position
    #[arg(long)]
    strict: bool,
    /// Ignore a crs member other than WGS 84, and read the coordinates as longitude and latitude
    #[arg(long)]
    ignore_crs: bool,
    /// Reference system of the coordinates [default: WGS 84]. The bounding box is transformed, the
    /// body is not
    #[arg(long, value_name = "EPSG:n", value_parser = parse_crs, conflicts_with = "ignore_crs")]
    crs: Option<BodyCrs>,
    /// Meaning of an edge that spans more than 180 degrees of longitude
    #[arg(long, value_enum, default_value = "suspect", value_name = "HOW")]
    long_edges: LongEdges,
    /// Size of the largest body. A larger one is rejected
    #[arg(long, value_name = "BYTES", default_value_t = ByteSize(limits::BODY_BYTES))]
    pub(crate) max_body: ByteSize,
    #[command(flatten)]
    pub(crate) spool: SpoolArgs,
}

/// Parses a reference system, and checks that it can be transformed.
pub(crate) fn parse_crs(text: &str) -> Result<BodyCrs, String> {
    reproject::named(text).map(|epsg| epsg.map_or(BodyCrs::Wgs84, BodyCrs::Epsg))
}

impl InputArgs {
    /// Returns the named sources, or standard input.
    ///
    /// Of GeoParquet files, only the features `within` a box are read.
    pub(crate) fn sources(&self, within: Option<Bbox>) -> Result<Vec<Source>, Failure> {
        sources::sources(&self.files, within)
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
        match &self.id_property {
            Some(name) => IdRule::Property(name.clone()),
            None => self.id.clone(),
        }
    }

    pub(crate) fn id_property(&self) -> Option<&str> {
        self.id_property.as_deref()
    }

    pub(crate) fn measure(&self) -> MeasureOptions {
        let validity = if self.strict {
            Validity::Strict
        } else {
            Validity::Lenient
        };
        let crs = if self.ignore_crs {
            BodyCrs::IgnoredMember
        } else {
            self.crs.unwrap_or_default()
        };
        MeasureOptions {
            scan: ScanOptions { validity, crs },
            long_edges: self.long_edges,
            cover_bytes: 0,
        }
    }
}
