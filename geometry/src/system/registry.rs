//! The systems of the EPSG Dataset. `tests/cases/epsg/registry.py` writes their table.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader},
    sync::Arc,
};

use parking_lot::Mutex;

use super::wkt::{Essence, WktNode};

/// A line of the table.
#[derive(Debug)]
pub(super) struct RegisteredSystem {
    code: u16,
    /// Code of the horizontal datum; 0 if there is none.
    pub(super) datum: u32,
    pub(super) wkt: String,
    /// The WKT of ESRI; empty if there is none.
    esri: String,
    pub(super) projjson: String,
}

/// Returns the systems that pass a test of their code and of the names of their datum. Deprecated ones come last.
fn systems(is_wanted: impl Fn(&str, &str) -> bool) -> impl Iterator<Item = RegisteredSystem> {
    let table = zstd::Decoder::with_buffer(&include_bytes!("registry.tsv.zst")[..]);
    let lines = table
        .into_iter()
        .flat_map(|it| BufReader::new(it).lines().map_while(Result::ok));
    lines.filter_map(move |line| {
        let mut columns = line.split('\t');
        let [code, datum, names] = [columns.next()?, columns.next()?, columns.next()?];
        if !is_wanted(code, names) {
            return None;
        }
        Some(RegisteredSystem {
            code: code.parse().ok()?,
            datum: datum.parse().ok()?,
            wkt: columns.next()?.to_owned(),
            esri: columns.next()?.to_owned(),
            projjson: columns.next()?.to_owned(),
        })
    })
}

pub(super) fn find(code: u16) -> Option<Arc<RegisteredSystem>> {
    static FOUND: Mutex<BTreeMap<u16, Option<Arc<RegisteredSystem>>>> = Mutex::new(BTreeMap::new());
    let wanted = code.to_string();
    let search = || systems(|code, _| code == wanted).next().map(Arc::new);
    FOUND.lock().entry(code).or_insert_with(search).clone()
}

/// Returns the EPSG code of the system that has a code of ESRI, such as 2263 for 102718.
pub fn epsg_of_esri(code: u32) -> Option<u16> {
    let start = format!("{code}\t");
    let mut lines = include_str!("esri.tsv").lines();
    lines.find_map(|line| line.strip_prefix(&start)?.parse().ok())
}

/// Returns whether the system with a code has the same projection with other parameters.
pub(super) fn contradicts(code: u16, other: &Essence) -> bool {
    let own = || WktNode::parse(&find(code)?.wkt)?.horizontal()?.essence();
    other.is_projected() && own().is_some_and(|it| it.contradicts(other))
}

/// Returns the code of a horizontal system, and whether the registry also has its name.
pub(super) fn recognise(wanted: &Essence) -> Option<(u16, bool)> {
    let mut unnamed = None;
    for system in systems(|_, names| {
        !wanted.datum.is_empty() && names.split(' ').any(|it| it == wanted.datum)
    }) {
        for text in [&system.wkt, &system.esri] {
            let essence = WktNode::parse(text).and_then(|it| it.horizontal()?.essence());
            match essence.filter(|it| it.has_coordinates_of(wanted)) {
                Some(found) if found.name == wanted.name => return Some((system.code, true)),
                Some(_) => unnamed = unnamed.or(Some((system.code, false))),
                None => {}
            }
        }
    }
    unnamed
}
