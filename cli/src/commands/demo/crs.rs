//! Reference system that the files of the demo declare. ogr2ogr writes it at the start of a file.

use std::{io::Read as _, path::PathBuf};

use geoclaim::{
    geometry::{geojson::BodyCrs, reproject},
    producer::Source,
};
use serde_json::Value;

use crate::{
    failure::Failure,
    output::{printable, shell_word},
};

/// Length of the part of a file that is searched for the declaration, in bytes.
const SEARCHED_BYTES: u64 = 64 * 1024;

/// Returns the reference system of all files. Without a declaration it is WGS 84.
pub(super) fn declared(files: &[PathBuf]) -> Result<BodyCrs, Failure> {
    let mut common = None;
    for file in files {
        let cannot = |cause: &str| {
            Failure::misuse(format!(
                "cannot read {}: {cause}; convert it first:\n  ogr2ogr -t_srs EPSG:4326 data.geojson {}",
                printable(&file.to_string_lossy()),
                shell_word(file)
            ))
        };
        let epsg = match name(&start(file)) {
            Some(name) => reproject::named(&name).map_err(|problem| cannot(&problem))?,
            None => None,
        };
        if *common.get_or_insert(epsg) != epsg {
            return Err(cannot("its reference system differs from the first file's"));
        }
    }
    Ok(common.flatten().map_or(BodyCrs::Wgs84, BodyCrs::Epsg))
}

/// Returns the first bytes of a file. The publisher reports a file that cannot be read.
fn start(file: &PathBuf) -> Vec<u8> {
    let mut start = Vec::new();
    if let Ok(opened) = Source::file(file).open() {
        // After an error, the bytes before it are enough.
        let _ = opened.take(SEARCHED_BYTES).read_to_end(&mut start);
    }
    start
}

/// Returns the name in the `crs` member of a collection that begins with `start`.
fn name(start: &[u8]) -> Option<String> {
    let value = value_at(start, br#""crs""#)?;
    // A `crs` after this member belongs to a feature.
    if value_at(start, br#""features""#).is_some_and(|features| features < value) {
        return None;
    }
    let mut values = serde_json::Deserializer::from_slice(&start[value..]).into_iter::<Value>();
    let crs = values.next()?.ok()?;
    Some(crs["properties"]["name"].as_str()?.to_owned())
}

/// Returns where the first value of a member begins. `key` includes the quotation marks.
fn value_at(start: &[u8], key: &[u8]) -> Option<usize> {
    let mut ends = (key.len()..=start.len()).filter(|end| start[..*end].ends_with(key));
    ends.find_map(|end| {
        let rest = start[end..].trim_ascii_start().strip_prefix(b":")?;
        Some(start.len() - rest.len())
    })
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn only_the_member_of_the_collection_counts() {
        let crs = r#""crs" : {"type":"name","properties":{"name":"EPSG:2056"}}"#;
        let start = format!(r#"{{"name":"features",{crs},"features":[{{"#);
        assert_eq!(name(start.as_bytes()).as_deref(), Some("EPSG:2056"));
        let feature = format!(r#"{{"name":"crs","features":[{{{crs}"#);
        assert_eq!(name(feature.as_bytes()), None);
        for other in [r#"{"crs":null,"features":["#, r#"{"crs":{"type""#, "", "{"] {
            assert_eq!(name(other.as_bytes()), None, "{other}");
        }
    }
}
