//! What a person should know about input that was published nevertheless.

use std::fmt;

use geoclaim_geometry::geojson::Flaw;
use serde::Serialize;

use crate::{Message, Setting, text::counted};

/// Kind of an [`InputNote`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum NoteKind {
    /// Features with NaN or an infinite number in a property, which became null.
    NotFinite,
    /// Features with a height or a measure that is no number, and was left out.
    MissingOrdinate,
    /// Features with a latitude just beyond a pole, which became the pole.
    BeyondPole,
    /// Features with an empty list as their properties.
    ListOfProperties,
    /// Features with a null or empty geometry.
    NoGeometry,
    /// Features in a projected CRS whose coordinates look like degrees.
    LikeDegrees,
    /// Files whose geometries have measures, which were left out.
    Measures,
    /// Files whose curves or geodesic edges became straight lines.
    Curves,
    /// Files with a binary column, whose values became text.
    BinaryColumn,
    /// Files whose features are identified by their position.
    RowNumbers,
    /// Files for which geoclaim had to choose, as among several geometry columns.
    Choice,
    /// Warnings of GDAL.
    Converter,
    /// Columns of CSV files that stay text, because it is not clear how their numbers are written.
    NumbersAsText,
    /// Columns of CSV files that stay text, because a value such as `NA` stands for a missing number.
    MissingValueMarks,
    /// Files whose ids have a prefix, because an earlier file has the same numbers.
    PrefixedIds,
    /// Pipes in which no feature has had a column that is chosen or dropped.
    UnknownColumn,
    /// Rows of CSV files that were skipped as a title or as tags, although they are as wide as the table.
    SkippedRows,
    /// Features with a member beside their id, their geometry and their properties, or with a foreign one in their geometry.
    OtherMembers,
    /// Datasets whose files all lie in one folder `NAME=value`, which became a property.
    SharedFolder,
    /// Columns of dates that became text, or in which a value such as `0000-00-00` became null.
    ChangedDates,
    /// Columns of CSV files in which different texts become one number.
    CodesAsNumbers,
    /// Columns that got another name, because their file has theirs twice.
    RenamedColumn,
    /// Tables that do not say which CRS they have.
    UndefinedSystem,
    /// Features of a table with an open ring, which was closed.
    MendedGeometry,
    /// Fields of an ArcGIS layer that are left out, because they are binary, no row has them, or the layer does not declare them.
    FieldLeftOut,
    /// ArcGIS layers in which some rows lack the global id, or share it.
    UnfitGlobalId,
    /// Files with doubles in a `FLOAT` column, which was widened, or whose values were rounded.
    ExcessDigits,
    /// Files with a coordinate epoch, which was left out.
    CoordinateEpoch,
    /// Fields of an ArcGIS layer that have a wider type than the layer declares.
    RetypedField,
    /// Fields of an ArcGIS layer with values that are no number or no time, and became null.
    NulledValues,
    /// Fields of an ArcGIS layer whose domain is left out, because it depends on the subtype of a row.
    SubtypeDomain,
    /// ArcGIS layers whose CRS has a code without a known definition.
    UndefinedCode,
    /// Tables with columns whose values or files differ in their types.
    MixedTypes,
    /// ArcGIS layers that send heights without declaring them, so that these are left out.
    UndeclaredHeights,
    /// Features or ArcGIS layers with half of a surrogate pair in a text, which became U+FFFD.
    CutCharacter,
    /// Features with an edge over 180 degrees of longitude, whose direction is unknown.
    LongEdges,
    /// Records of a topic that keep their own id, although the settings name a property.
    IgnoredIdProperty,
    /// Records of a topic that keep their own version, although the settings name a property.
    IgnoredVersionProperty,
    /// Rows of a topic that keep their SRID, although the settings declare another CRS.
    IgnoredCrs,
    /// Records of a topic that are no rows, although the settings name a geometry column.
    IgnoredGeometryColumn,
    /// Features with a ring around a pole, or with long edges that go round the Earth.
    RoundTheEarth,
}

impl From<Flaw> for NoteKind {
    fn from(flaw: Flaw) -> Self {
        match flaw {
            Flaw::MissingOrdinate => Self::MissingOrdinate,
            Flaw::BeyondPole => Self::BeyondPole,
            Flaw::ListOfProperties => Self::ListOfProperties,
            Flaw::CutCharacter => Self::CutCharacter,
            _ => Self::NotFinite,
        }
    }
}

/// Something that was changed or left out while the input was read. `Display` gives a sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct InputNote {
    /// What has happened.
    pub kind: NoteKind,
    /// How often. The kind says what is counted.
    pub count: u64,
    /// Details of the first case, such as the name of a column; empty for some kinds.
    pub detail: Message,
    /// Name of its table, in a push.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
}

impl InputNote {
    /// Returns a note with the count 0.
    #[doc(hidden)]
    pub fn uncounted(kind: NoteKind, detail: Message) -> Self {
        Self {
            kind,
            count: 0,
            detail,
            table: None,
        }
    }
}

impl fmt::Display for InputNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(table) = &self.table {
            write!(f, "in the table {table:?}: ")?;
        }
        f.write_str(&self.message().sentence())
    }
}

impl InputNote {
    /// Returns the detail, with the number of further cases.
    fn first_case(&self) -> Message {
        let Self { count, detail, .. } = self;
        if *count == 1 {
            return detail.clone();
        }
        message!("{detail} (and {} more)", count - 1)
    }

    /// Returns the text of the note for the user: what was found, and what can be done about it.
    #[doc(hidden)]
    pub fn message(&self) -> Message {
        let detail = &self.detail;
        let quoted = detail.to_string();
        let features = counted(self.count, "feature", "features");
        let first_case = self.first_case();

        match self.kind {
            NoteKind::NotFinite => {
                message!("{features} with NaN or Infinity in a property; JSON has no such numbers, so they are null")
            }
            NoteKind::MissingOrdinate => {
                message!("{features} with a height or a measure that is null, NaN or below -1e38; it is left out")
            }
            NoteKind::BeyondPole => {
                message!("{features} with a latitude just beyond a pole; it is rounded to the pole")
            }
            NoteKind::ListOfProperties => {
                message!("{features} with \"properties\": []; it is read as no properties")
            }
            NoteKind::NoGeometry => {
                message!("{features} without a geometry; such a feature is in no area, so no regional copy has it")
            }
            NoteKind::LikeDegrees => Setting::IgnoreCrs.after(message!(
                "{features} in {detail} with coordinates that look like degrees; if they are, publish again without a reference system"
            )),
            NoteKind::Measures => {
                message!("the measures (M) of the geometries in {first_case} are left out, because GeoJSON has none")
            }
            NoteKind::Curves => message!("the curved edges in {first_case} are replaced by short straight ones"),
            NoteKind::BinaryColumn => message!("binary values are published as text: {first_case}"),
            NoteKind::RowNumbers => Setting::IdRule.after(message!(
                "{first_case} has no column \"id\" with a different value in each row, so its features are identified by their position, and a new row changes all after it; take the id from a property"
            )),
            NoteKind::Choice
            | NoteKind::UnknownColumn
            | NoteKind::SkippedRows
            | NoteKind::ChangedDates
            | NoteKind::RenamedColumn
            | NoteKind::ExcessDigits
            | NoteKind::RetypedField
            | NoteKind::NulledValues
            | NoteKind::MixedTypes => first_case,
            NoteKind::CodesAsNumbers => Setting::TextColumns.after(message!(
                "{first_case}; if these are codes, name the column as one of text"
            )),
            NoteKind::OtherMembers => {
                let note = message!("{features} with members beside the properties, such as {detail}; each reader of the store or the topic can get them, but tables and exports leave them out; move them into \"properties\" to keep them");
                // Only a push has tables.
                if self.table.is_some() {
                    Setting::Columns
                        .after(message!("{note}, or give a push the list of its columns to withhold them, and then erase the older releases"))
                } else {
                    note
                }
            }
            NoteKind::SharedFolder => Setting::DropColumns.after(message!(
                "the folder {detail} gives all features a property; if the next delivery has another value there, each feature changes, so then leave that property out"
            )),
            NoteKind::NumbersAsText => Setting::DecimalMark.after(message!(
                "{first_case}, and stays text; if these are numbers, name their decimal mark"
            )),
            NoteKind::MissingValueMarks => {
                message!("{first_case}; leave a cell empty if its value is missing")
            }
            NoteKind::PrefixedIds => Setting::IdRule.after(message!(
                "the ids of {first_case}, because an earlier input has the same numbers; for ids that do not depend on the other inputs, take them from a property"
            )),
            NoteKind::UndefinedSystem => {
                Setting::Crs.after(message!("{first_case}; if you know the system, name it"))
            }
            NoteKind::CoordinateEpoch => {
                message!("the coordinate epoch {first_case} is left out, so copies and exports lack it; tell their users, who need it for precise transformations")
            }
            NoteKind::MendedGeometry => {
                message!("{features} with an open ring; databases refuse that, so it is closed")
            }
            NoteKind::FieldLeftOut => {
                message!("the field {first_case} is left out, because the service does not send its values, or does not declare it")
            }
            NoteKind::UnfitGlobalId => {
                message!("some rows lack or share the global id {first_case}, so by default the ids are the object ids, which a reload can renumber")
            }
            NoteKind::SubtypeDomain => {
                message!("the coded values or the range of the field {first_case} are left out, because they depend on the subtype of a row; the cells keep their codes")
            }
            NoteKind::UndefinedCode => {
                message!("geoclaim has no definition of the CRS {first_case}, so other programs may show a copy without a CRS; install GDAL, or ask for another CRS with outSR=4326 in the address")
            }
            NoteKind::UndeclaredHeights => {
                message!("the heights (Z) in {first_case} are left out, because the layer does not declare them; to keep them, use a file that its portal exports")
            }
            NoteKind::CutCharacter if quoted.is_empty() => {
                message!("{features} with half of a character in a text, which is replaced by U+FFFD")
            }
            NoteKind::CutCharacter => {
                message!("a text in {first_case} has half of a character, which is replaced by U+FFFD")
            }
            NoteKind::LongEdges => Setting::LongEdges.after(message!(
                "{features} with edges over 180 degrees of longitude, such as {quoted:?}, which count as inside every area at their latitudes; if they cross the antimeridian, say so"
            )),
            NoteKind::RoundTheEarth => message!(
                "{features} around a pole or around the Earth, such as {quoted:?}; every region at those latitudes gets such a feature unclipped, and its row in a copy can have a wrong shape; write it in degrees, cut it at ±180, and close a ring along ±180 and the pole"
            ),
            NoteKind::IgnoredIdProperty => {
                Setting::IdRule.after("the choice of the id has no effect on rows of Debezium and notifications of WIS2, which keep their own ids; for another key, set message.key.columns in the connector")
            }
            NoteKind::IgnoredVersionProperty => Setting::VersionProperty
                .after("the version property has no effect on change events, which keep their own versions; leave it out, because it can let the rows of a snapshot hide later changes"),
            NoteKind::IgnoredCrs => Setting::IgnoreCrs.after(
                Setting::Crs.after("the declared CRS has no effect on rows with another SRID; declare none, or also ignore their SRID"),
            ),
            NoteKind::IgnoredGeometryColumn => Setting::GeometryColumns
                .after("the geometry column has no effect on records that are no rows of Debezium"),
            NoteKind::Converter => message!("GDAL warns: {first_case}"),
        }
    }
}
