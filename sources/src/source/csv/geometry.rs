//! Finds the columns with the geometry, and converts their values.

use geoclaim_common::{Message, Setting};
use geoclaim_geometry::wkb::{
    ConvertedGeometry, GeometryKind, WkbType, to_geojson_as_gdal, to_straight_geojson,
};

use super::numbers::{coordinate, is_coordinate, is_missing};
use crate::{read::FOR_THE_OWNER, source::DecimalMark, wkb};

/// Names of the columns with x and with y, in lower case and without signs. An earlier pair wins.
const NAMES: [[&str; 2]; 2] = [
    [
        "lon long lng longitude longitud longitudine lengtegraad längengrad laengengrad",
        "lat latitude latitud latitudine breedtegraad breitengrad",
    ],
    [
        "x xcoord xcoordinate coordx pointx easting east rechtswert",
        "y ycoord ycoordinate coordy pointy northing north hochwert",
    ],
];

/// Words in longer names, such as `stop_lon` and `decimalLongitude`.
const WORDS: [&str; 2] = ["lon lng long longitude", "lat latitude"];

/// Names of a column with WKT, for a file whose first rows have none.
const WKT_NAMES: &str = "wkt geom geometry thegeom wkbgeometry";

/// Parts of names that are usual for a column with geometries.
const USUAL_PARTS: [&str; 5] = ["geo", "wkt", "wkb", "shape", "location"];

/// Indices of the columns with the geometry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GeometrySource {
    Point([usize; 2]),
    /// WKT, WKB in hexadecimal, or GeoJSON.
    Text(usize),
    /// The table has no geometry.
    Absent,
}

/// The columns with the geometry, and a message if others could have been chosen.
type FoundGeometry = Option<(GeometrySource, Option<String>)>;

/// Indices of the columns that can have x, and of those that can have y.
type AxisColumns = [Vec<usize>; 2];

/// A row that may be the header, and the rows below it.
struct CandidateHeader<'a> {
    names: &'a [String],
    below: &'a [&'a [String]],
}

impl CandidateHeader<'_> {
    /// Returns the indices of the columns that pass a test of their index and their trimmed name.
    fn columns_where(&self, test: impl Fn(usize, &str) -> bool) -> Vec<usize> {
        (0..self.names.len())
            .filter(|index| test(*index, self.names[*index].trim()))
            .collect()
    }

    fn names_of(&self, columns: &[usize]) -> Vec<&str> {
        columns
            .iter()
            .map(|index| self.names[*index].trim())
            .collect()
    }

    /// Returns the first column with this name, or else the last one that has it in another case.
    fn column(&self, wanted: &str) -> Option<usize> {
        self.names
            .iter()
            .position(|name| name.trim() == wanted)
            .or_else(|| {
                let wanted = wanted.trim().to_lowercase();
                self.names
                    .iter()
                    .rposition(|name| name.trim().to_lowercase() == wanted)
            })
    }

    /// Returns the first value of a column that is neither missing nor a tag.
    fn first_value(&self, column: usize) -> Option<&str> {
        self.below
            .iter()
            .filter_map(|cells| cells.get(column))
            .map(String::as_str)
            .find(|value| !is_missing(value) && !value.starts_with('#'))
    }

    /// Returns the columns with WKT or hexadecimal WKB.
    fn wkt_columns(&self) -> Vec<usize> {
        self.columns_where(|index, name| {
            let has_wkt = match self.first_value(index) {
                Some(first) => wkb::is_text(first),
                None => is_listed(WKT_NAMES, &words(name).concat()),
            };
            // A cell that is itself WKT belongs to a row of data, and not to a header.
            has_wkt && !name.is_empty() && !wkb::is_text(name)
        })
    }

    fn geojson_columns(&self) -> Vec<usize> {
        self.columns_where(|index, name| {
            self.first_value(index).is_some_and(wkb::is_geojson) && !wkb::is_geojson(name)
        })
    }

    /// Returns the columns that can have the coordinates of points, the most likely ones first.
    fn axis_columns(&self) -> Vec<AxisColumns> {
        [
            self.axes_by_name(NAMES[0]),
            self.axes_by_word(),
            self.axes_by_name(NAMES[1]),
        ]
        .into_iter()
        .filter(|[x, y]| !x.is_empty() && !y.is_empty() && x != y)
        .collect()
    }

    fn axes_by_name(&self, lists: [&str; 2]) -> AxisColumns {
        lists.map(|list| self.columns_where(|_, name| is_listed(list, &words(name).concat())))
    }

    /// Returns the columns whose names differ only in one of the [`WORDS`].
    fn axes_by_word(&self) -> AxisColumns {
        let [x_rests, y_rests]: [Vec<_>; 2] = WORDS.map(|list| {
            (0..self.names.len())
                .map(|index| self.rest_of_name(index, list))
                .collect()
        });
        [(&x_rests, &y_rests), (&y_rests, &x_rests)].map(|(rests, others)| {
            self.columns_where(|index, _| rests[index].is_some() && others.contains(&rests[index]))
        })
    }

    /// Returns the other words of a name that has a word of the list, if its column has numbers.
    fn rest_of_name(&self, column: usize, list: &str) -> Option<Vec<String>> {
        let mut words = words(&self.names[column]);
        words.remove(words.iter().position(|word| is_listed(list, word))?);
        let has_number = self
            .first_value(column)
            .map_or(self.below.is_empty(), is_coordinate);
        has_number.then_some(words)
    }

    /// Finds the geometry by the names and the values of the columns. WKT wins over coordinates,
    /// and those over GeoJSON. Fails if several columns are equally likely.
    fn guess(&self) -> Result<FoundGeometry, Message> {
        let wkt_columns = self.wkt_columns();
        let axes = self.axis_columns();
        match (&wkt_columns[..], axes.split_first()) {
            // Beside other geometries, GeoJSON is a property.
            ([], None) => match self.geojson_columns()[..] {
                [] => Ok(None),
                [only] => Ok(Some((GeometrySource::Text(only), None))),
                ref several => Err(self.ambiguity(several)),
            },
            ([], Some((best, others))) => self.point(best, others),
            (&[text], best) => {
                let warning = best.map(|(best, _)| {
                    let text = self.names[text].trim();
                    let pair = self.names_of(&best.concat());
                    format!(
                        "has its geometries in the column {text:?}, and {pair:?} are properties"
                    )
                });
                Ok(Some((GeometrySource::Text(text), warning)))
            }
            (several, _) => Err(self.ambiguity(several)),
        }
    }

    /// Returns the point in the `best` columns, if they are one for each axis.
    fn point(&self, best: &AxisColumns, others: &[AxisColumns]) -> Result<FoundGeometry, Message> {
        let (&[x], &[y]) = (&best[0][..], &best[1][..]) else {
            return Err(self.ambiguity(&best.concat()));
        };

        let others: Vec<_> = others
            .iter()
            .flatten()
            .flatten()
            .copied()
            .filter(|index| ![x, y].contains(index))
            .collect();
        let warning = (!others.is_empty()).then(|| {
            format!(
                "has its points in the columns {:?}, and {:?} are properties",
                self.names_of(&[x, y]),
                self.names_of(&others)
            )
        });
        Ok(Some((GeometrySource::Point([x, y]), warning)))
    }

    fn ambiguity(&self, columns: &[usize]) -> Message {
        let several = self.names_of(columns);
        Setting::GeometryColumns.after(message!(
            "several columns can have the geometry: {several:?}; hint: name the right ones"
        ))
    }
}

impl GeometrySource {
    /// Finds the geometry columns in a row that may be the header; `None` if it has none. `named`
    /// are the columns that the user has named.
    pub(super) fn find(
        header: &[String],
        below: &[&[String]],
        named: &[String],
    ) -> Result<FoundGeometry, Message> {
        let header = CandidateHeader {
            names: header,
            below,
        };
        let geometry = match named {
            [] => return header.guess(),
            [text] => header.column(text).map(Self::Text),
            [x, y] if x != y => header
                .column(x)
                .zip(header.column(y))
                .map(|(x, y)| Self::Point([x, y])),
            _ => {
                let problem = message!(
                    "a geometry has one column, or two; hint: name that with WKT, or longitude and latitude"
                );
                return Err(Setting::GeometryColumns.after(problem));
            }
        };
        Ok(geometry.map(|geometry| (geometry, None)))
    }

    /// Returns whether a row is the header for sure, because the geometry has a usual name in it.
    pub(super) fn is_named_in(&self, row: &[String]) -> bool {
        match self {
            Self::Point(_) | Self::Absent => false,
            Self::Text(column) => row.get(*column).is_some_and(|name| is_geometry_name(name)),
        }
    }

    /// Returns whether a row has words where the geometry belongs, as a row of units has.
    pub(super) fn has_words(&self, cells: &[&str]) -> bool {
        self.columns().iter().all(|column| {
            !cells[*column].contains(|letter: char| letter.is_ascii_digit() || letter == '(')
        })
    }

    pub(super) fn columns(&self) -> &[usize] {
        match self {
            Self::Point(columns) => columns,
            Self::Text(column) => std::slice::from_ref(column),
            Self::Absent => &[],
        }
    }

    pub(super) fn has(&self, column: usize) -> bool {
        self.columns().contains(&column)
    }

    /// Returns whether a row with this number of cells is long enough to have the geometry columns.
    pub(super) fn is_within(&self, cells: usize) -> bool {
        self.columns().iter().all(|column| *column < cells)
    }

    /// Returns whether the cells of the geometry look right, or are empty.
    pub(super) fn is_plausible(&self, cells: &[impl AsRef<str>]) -> bool {
        self.columns().iter().all(|column| {
            cells
                .get(*column)
                .is_some_and(|cell| self.can_hold(cell.as_ref()))
        })
    }

    fn can_hold(&self, text: &str) -> bool {
        is_missing(text)
            || match self {
                Self::Point(_) => is_coordinate(text),
                Self::Text(_) | Self::Absent => wkb::is_text(text) || wkb::is_geojson(text),
            }
    }

    /// Returns the WKB of a row; `None` if its cells are [missing](is_missing). `mark` is the
    /// decimal mark of the coordinates.
    pub(super) fn wkb(
        &self,
        cells: &[&str],
        mark: Option<DecimalMark>,
    ) -> Result<Option<Vec<u8>>, Message> {
        if self
            .columns()
            .iter()
            .all(|column| is_missing(cells[*column]))
        {
            return Ok(None);
        }
        match *self {
            Self::Absent => Ok(None),
            Self::Text(column) => wkb::of_text(cells[column].trim())
                .map(Some)
                .map_err(with_advice),
            Self::Point([x, y]) => {
                let x = coordinate(cells[x], mark)?;
                let y = coordinate(cells[y], mark)?;
                let header = GeometryKind::flat(WkbType::Point).header();
                Ok(Some(
                    [&header[..], &x.to_le_bytes(), &y.to_le_bytes()].concat(),
                ))
            }
        }
    }

    /// Returns the GeoJSON of such WKB.
    pub(super) fn geojson(wkb: &[u8]) -> Result<ConvertedGeometry, Message> {
        to_straight_geojson(wkb, None, to_geojson_as_gdal).map_err(with_advice)
    }
}

/// Returns the WKB in one cell, or of the point in two, as a CSV file with a decimal point has them.
/// Returns `None` if the cells are empty.
pub fn wkb_of_cells(cells: &[&str]) -> Result<Option<Vec<u8>>, Message> {
    let geometry = match cells {
        [] => GeometrySource::Absent,
        [_] => GeometrySource::Text(0),
        _ => GeometrySource::Point([0, 1]),
    };
    geometry.wkb(cells, Some(DecimalMark::Point))
}

fn with_advice(problem: impl std::fmt::Display) -> Message {
    message!("{problem}; hint: {FOR_THE_OWNER}")
}

/// Returns whether a word is in a list whose words are separated by spaces.
fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn is_geometry_name(name: &str) -> bool {
    let name = name.to_lowercase();
    !name.starts_with('#') && name.len() < 40 && USUAL_PARTS.iter().any(|part| name.contains(part))
}

/// Returns the words of a name in lower case, without a unit in brackets.
fn words(name: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut last = ' ';
    for letter in name.split(['(', '[']).next().unwrap_or_default().chars() {
        if letter.is_alphanumeric() {
            if !last.is_alphanumeric() || (last.is_lowercase() && !letter.is_lowercase()) {
                words.push(String::new());
            }
            if let Some(word) = words.last_mut() {
                word.extend(letter.to_lowercase());
            }
        }
        last = letter;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(header: &str, row: &str) -> Result<FoundGeometry, String> {
        let [header, row]: [Vec<_>; 2] =
            [header, row].map(|line| line.split(',').map(str::to_owned).collect());
        GeometrySource::find(&header, &[&row], &[]).map_err(|why| why.to_string())
    }

    #[test]
    fn longer_names_are_a_pair_only_if_their_other_words_are_equal() {
        let pair = Some((GeometrySource::Point([1, 0]), None));
        assert_eq!(find("stop_lat,stopLon", "50,7"), Ok(pair));
        assert_eq!(find("start_lat,end_lon", "50,7"), Ok(None));
        assert_eq!(find("stop_lat,stop_lon", "north,east"), Ok(None));
    }

    #[test]
    fn wkt_wins_over_coordinates_and_the_choice_is_reported() {
        let (geometry, choice) = find("x,y,shape", "7,50,POINT(7 50)").unwrap().unwrap();
        assert_eq!(geometry, GeometrySource::Text(2));
        assert!(choice.unwrap().contains(r#"["x", "y"] are properties"#));
    }
}
