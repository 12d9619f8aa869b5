//! Transforms positions with `proj4rs`, for `tests/cases/epsg/table.py`.
//!
//! Each line of the input has a definition or an EPSG code, a tab, and pairs of ordinates. Each line
//! of the output has their longitudes and latitudes, or nothing if the definition cannot be used.

use std::io::{self, Write as _};

use proj4rs::{Proj, transform::transform};

fn transformed(definition: &str, numbers: &[f64]) -> Option<Vec<String>> {
    let source = match definition.parse() {
        Ok(code) => Proj::from_epsg_code(code),
        Err(_) => Proj::from_proj_string(definition),
    };
    let source = source
        .ok()
        .filter(|it| it.has_inverse() && !it.is_geocent())?;
    let target = Proj::from_proj_string("+proj=longlat +datum=WGS84 +no_defs").ok()?;
    let pairs = numbers.as_chunks::<2>().0.iter().map(|pair| {
        let mut at = match source.is_latlong() {
            true => (pair[0].to_radians(), pair[1].to_radians(), 0.0),
            false => (pair[0], pair[1], 0.0),
        };
        match transform(&source, &target, &mut at) {
            Ok(()) => format!("{} {}", at.0.to_degrees(), at.1.to_degrees()),
            Err(_) => "nan nan".to_owned(),
        }
    });
    Some(pairs.collect())
}

fn main() -> io::Result<()> {
    for line in io::stdin().lines() {
        let line = line?;
        let (definition, numbers) = line.split_once('\t').unwrap_or_default();
        let numbers = Vec::from_iter(numbers.split(' ').filter_map(|it| it.parse().ok()));
        let found = transformed(definition, &numbers).unwrap_or_default();
        writeln!(io::stdout(), "{}", found.join(" "))?;
    }
    Ok(())
}
