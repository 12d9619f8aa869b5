//! What a reader knows about its source besides the bytes, and what it learns from collections.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::Arc,
};

use bytes::Bytes;
use geoclaim_common::{Message, Setting};
use geoclaim_geometry::geojson::{BodyCrs, check_crs};

use super::{InputNotes, collection::CollectionFacts, crs::CrsRule};

/// Opens a source again, at its start.
pub(crate) type Reopen = Arc<dyn Fn() -> io::Result<Box<dyn Read + Send>> + Send + Sync>;

pub(crate) fn reopen_bytes(text: Bytes) -> Reopen {
    Arc::new(move || Ok(Box::new(io::Cursor::new(text.clone()))))
}

/// Surroundings of a reader.
#[derive(Clone)]
pub(crate) struct ReadContext {
    pub(crate) name: Arc<str>,
    pub(crate) notes: InputNotes,
    /// `None` if the caller takes every body to be in the CRS of its options.
    pub(crate) rule: Option<CrsRule>,
    /// `None` for a pipe.
    pub(crate) reopen: Option<Reopen>,
    /// The `crs` of each collection by the offset of that collection, once they were searched.
    pub(super) crs_members: Option<BTreeMap<u64, Bytes>>,
}

impl ReadContext {
    pub(crate) fn new(name: Arc<str>, notes: InputNotes, rule: Option<CrsRule>) -> Self {
        Self {
            name,
            notes,
            rule,
            reopen: None,
            crs_members: None,
        }
    }

    /// Returns the context of a text within this source.
    pub(super) fn within(&self, text: Bytes) -> Self {
        Self {
            reopen: Some(reopen_bytes(text)),
            ..Self::new(Arc::clone(&self.name), self.notes.clone(), self.rule)
        }
    }

    /// Returns the CRS of a collection with this `crs` member. `declared` is that of the options.
    pub(super) fn crs(&self, member: Option<&[u8]>, declared: BodyCrs) -> Result<BodyCrs, Message> {
        match (self.rule, member) {
            (Some(rule), Some(member)) => rule.choose(rule.name_in(member).as_deref()),
            (None, Some(member)) => check_crs(member, 0..member.len(), declared)
                .map(|()| declared)
                .map_err(|error| Message::of_scan(&error, "")),
            (_, None) => Ok(declared),
        }
    }

    /// Returns the `crs` of the collection at an offset, wherever it stands. GeoServer writes it last.
    ///
    /// The first call reads the source once more, with `find`. Errors are left to the actual reading.
    pub(super) fn late_crs(
        &mut self,
        offset: u64,
        find: impl FnOnce(Box<dyn Read + Send>) -> BTreeMap<u64, Bytes>,
    ) -> Option<Bytes> {
        if self.rule.is_none_or(|rule| rule.ignores_names) {
            return None;
        }
        let reopen = self.reopen.as_ref()?;

        let crs_members = self
            .crs_members
            .get_or_insert_with(|| reopen_if_it_has_crs(reopen).map(find).unwrap_or_default());
        crs_members.get(&offset).cloned()
    }

    /// Records the pagination of a collection that has ended, and checks that its `crs` member agrees
    /// with the CRS `used` for its features.
    ///
    /// # Errors
    /// Returns the problem if they differ, which happens if `crs` comes after the features.
    pub(super) fn end(&self, facts: &CollectionFacts, used: BodyCrs) -> Result<(), Message> {
        self.notes.add_page(&self.name, &facts.page);
        let named_crs = self.crs(facts.crs.as_deref(), used);
        if named_crs == Ok(used) {
            return Ok(());
        }

        let cause = match named_crs {
            Err(problem) => problem.without_settings(),
            Ok(named_crs) => message!(
                "they are in {}; hint: publish them again with that system, or from a file",
                named_crs.epsg()
            ),
        };
        Err(Setting::Crs.after(message!(
            "{} features were read as {} and are in the wrong place, because the crs follows them: {cause}",
            facts.page.features,
            used.epsg(),
        )))
    }
}

fn reopen_if_it_has_crs(reopen: &Reopen) -> Option<Box<dyn Read + Send>> {
    if has_crs(reopen().ok()?) {
        reopen().ok()
    } else {
        None
    }
}

/// Returns whether a text has `"crs"`. This is many times faster than to find its features.
fn has_crs(mut text: impl Read) -> bool {
    const KEY: &[u8] = b"\"crs\"";
    let finder = memchr::memmem::Finder::new(KEY);
    let mut buffer = vec![0; 256 << 10];
    while let Ok(read @ 1..) = text.read(&mut buffer[KEY.len()..]) {
        if finder.find(&buffer[..KEY.len() + read]).is_some() {
            return true;
        }
        buffer.copy_within(read..KEY.len() + read, 0);
    }
    false
}
