//! Notices that collections are pages of a server's answer, and whether pages are missing.
//!
//! ArcGIS, WFS, OGC API and STAC servers cut an answer at a limit, and say so in a member.

use std::collections::BTreeMap;

use geoclaim_geometry::geojson::member;
use serde::de::IgnoredAny;
use serde_json::Value;

/// Maximum number of different totals or tables that are compared. A feed can have any number.
const MAX_TOTALS: usize = 10_000;

/// Maximum length of a first feature or a member that is looked at, in bytes.
const MAX_BYTES: usize = 1 << 20;

/// Sign of a further page in the answers of ArcGIS.
const EXCEEDED: &str = "exceededTransferLimit";

/// Members with the number of features on all pages.
const TOTALS: [&str; 9] = [
    "@iot.count",
    "@odata.count",
    "nhits",
    "numberMatched",
    "totalCount",
    "totalFeatures",
    "totalResults",
    "total_count",
    "total_results",
];

/// Members with the address or the token of the next page.
const NEXT_PAGES: [&str; 11] = [
    "@iot.nextLink",
    "@odata.nextLink",
    "next",
    "nextCursor",
    "nextLink",
    "nextPage",
    "nextPageToken",
    "next_cursor",
    "next_page",
    "next_page_token",
    "odata.nextLink",
];

/// What the members of a collection say about its completeness.
#[derive(Debug, Default)]
pub(super) struct PageFacts {
    /// Number of features that the collection has.
    pub(super) features: u64,
    /// Number of features on all pages.
    total: Option<u64>,
    /// The member `count`. Some servers count all pages in it, and others only this one.
    count: Option<u64>,
    /// Number of features that the server says it has sent.
    returned: Option<u64>,
    /// The member which says that another page follows.
    next: Option<&'static str>,
    has_previous: bool,
    has_links: bool,
    /// Whether a member says that no page follows.
    is_last: bool,
    error: Option<String>,
    /// Names of the properties of the first feature. The pages of one table have the same.
    columns: Vec<String>,
}

impl PageFacts {
    /// Returns whether its members show if a page follows.
    pub(super) fn shows_position(&self) -> bool {
        self.total().is_some() || self.next.is_some() || self.has_previous || self.is_last
    }

    fn total(&self) -> Option<u64> {
        self.total
            .or(self.count.filter(|count| *count > self.features))
    }

    /// Looks at the first feature.
    pub(super) fn take_first(&mut self, feature: &[u8]) {
        let properties =
            (feature.len() <= MAX_BYTES).then(|| member(feature, 0..feature.len(), "properties"));
        let names = properties.flatten().and_then(|range| {
            serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(&feature[range]).ok()
        });
        self.columns = names.unwrap_or_default().into_keys().collect();
    }

    /// Looks at a member of the collection.
    pub(super) fn take(&mut self, name: &str, value: &[u8]) {
        let parsed = || serde_json::from_slice::<Value>(value).unwrap_or_default();
        match name {
            _ if value.len() > MAX_BYTES => {}
            "properties" | "context" | "meta" | "metadata" | "pagination" | "paging" => {
                let group = parsed();
                for (inner, value) in group.as_object().into_iter().flatten() {
                    // Other members of `properties` are data.
                    match &**inner {
                        "matched" if name == "context" => self.take_one("numberMatched", value),
                        "exceededTransferLimit" | "numberMatched" => self.take_one(inner, value),
                        _ if matches!(name, "properties" | "context") => {}
                        "total" if name != "metadata" => self.take_one("numberMatched", value),
                        "count" if name == "metadata" => {}
                        "links" | "error" | "errors" | "exceptions" => {}
                        _ => self.take_one(inner, value),
                    }
                }
            }
            "bbox" | "name" => {}
            _ => self.take_one(name, &parsed()),
        }
    }

    fn take_one(&mut self, name: &str, value: &Value) {
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
        let number = number
            .filter(|number| *number >= 0.0)
            .map(|number| number as u64);
        let is_link = value.as_str().is_some_and(|link| !link.is_empty());
        match name {
            _ if TOTALS.contains(&name) => self.total = self.total.max(number),
            "count" => self.count = number,
            "numberReturned" => self.returned = number,
            "exceededTransferLimit" if *value == true || *value == "true" => {
                self.next = Some(EXCEEDED);
            }
            "hasMore" if *value == true => self.continue_by("hasMore"),
            "has_more" if *value == true => self.continue_by("has_more"),
            "hasMore" | "has_more" => self.is_last = true,
            _ if NEXT_PAGES.contains(&name) => {
                match NEXT_PAGES.into_iter().find(|member| *member == name) {
                    Some(member) if is_link => self.continue_by(member),
                    _ => self.is_last |= value.is_null(),
                }
            }
            "previous" if is_link => self.link("prev"),
            "links" | "_links" => {
                let listed = value.as_array().into_iter().flatten();
                listed.for_each(|link| self.link(link["rel"].as_str().unwrap_or_default()));
                let named = value.as_object().into_iter().flatten();
                named
                    .filter(|(_, link)| !link.is_null())
                    .for_each(|(rel, _)| self.link(rel));
            }
            "error" | "errors" | "exceptions" => {
                self.error = self
                    .error
                    .take()
                    .or(super::other_documents::message_of(value));
            }
            _ => {}
        }
    }

    fn continue_by(&mut self, member: &'static str) {
        self.has_links = true;
        self.next = Some(member);
    }

    fn link(&mut self, relation: &str) {
        self.has_links = true;
        match relation {
            "next" => self.next = Some("a link to the next page"),
            "prev" | "previous" => self.has_previous = true,
            _ => {}
        }
    }
}

/// Summary of all collections of a run, in any order.
#[derive(Debug, Default)]
pub(super) struct PageTally {
    /// The first collection that says that it is broken.
    broken: Option<String>,
    /// For each total that pages name: the first source, and the features on these pages.
    counted: BTreeMap<u64, (String, u64)>,
    /// Without a total, by their columns: the first page that another follows, its sign, and the size
    /// of the largest.
    continued: BTreeMap<Vec<String>, (String, &'static str, u64)>,
    /// By their columns: the size of the smallest collection that no other follows.
    last: BTreeMap<Vec<String>, u64>,
    /// Whether such a collection is empty, and whether one has links. These can have other columns.
    has_empty_last: bool,
    has_linked_last: bool,
    /// Without a total: the first source with a page that follows another.
    later: Option<String>,
    has_first: bool,
}

impl PageTally {
    pub(super) fn add(&mut self, source: &str, page: &PageFacts) {
        let features = page.features;
        let broken = match (&page.error, page.returned) {
            (Some(error), _) => Some(format!("{source} has an error of its server: {error}")),
            (_, Some(sent)) if sent > features => Some(format!(
                "{source} has {features} features, but its numberReturned is {sent}"
            )),
            _ => None,
        };
        self.broken = self.broken.take().or(broken);
        if let Some(total) = page.total().filter(|total| *total > features) {
            if self.counted.len() < MAX_TOTALS {
                let first = || (source.to_owned(), 0);
                self.counted.entry(total).or_insert_with(first).1 += features;
            }
            return;
        }
        // Some servers link to the next page whenever this one is full.
        let is_followed = |sign: &&str| features > 0 && (page.total.is_none() || *sign == EXCEEDED);
        let columns = page.columns.clone();
        match page.next.filter(is_followed) {
            _ if self.continued.len() + self.last.len() >= MAX_TOTALS => {}
            Some(sign) => {
                let first = || (source.to_owned(), sign, 0);
                let largest = &mut self.continued.entry(columns).or_insert_with(first).2;
                *largest = features.max(*largest);
            }
            None => {
                let smallest = self.last.entry(columns).or_insert(features);
                *smallest = features.min(*smallest);
                self.has_empty_last |= features == 0;
                self.has_linked_last |= page.has_previous || page.has_links && page.total.is_none();
            }
        }
        match page.has_previous && page.total.is_none() {
            true => drop(self.later.get_or_insert_with(|| source.to_owned())),
            false => self.has_first = true,
        }
    }

    /// Returns why a collection is not even a whole page.
    pub(super) fn broken(&self) -> Option<String> {
        self.broken.clone()
    }

    /// Returns why the collections are not a whole answer.
    pub(super) fn gap(&self, repeated_ids: u64) -> Option<String> {
        let found: u64 = self.counted.values().map(|(_, found)| found).sum();
        let needed = self
            .counted
            .keys()
            .fold(0_u64, |sum, it| sum.saturating_add(*it));
        // A page that is given twice does not replace a missing one.
        let repeated = match found.saturating_sub(repeated_ids) < needed {
            true => repeated_ids,
            false => 0,
        };
        let short = self.counted.iter().find_map(|(total, (source, found))| {
            let found = found.saturating_sub(repeated);
            (found < *total).then(|| {
                format!("{source} is one page of an answer: the input has {found} of its {total} features")
            })
        });
        let open = self
            .continued
            .iter()
            .find_map(|(columns, (source, sign, largest))| {
                // No page is smaller than the last one.
                let has_end = self.last.get(columns).is_some_and(|last| last <= largest)
                    || self.has_empty_last
                    || self.has_linked_last && *sign != EXCEEDED;
                let kind = if NEXT_PAGES.contains(sign) {
                    "the member "
                } else {
                    ""
                };
                (!has_end)
                    .then(|| format!("{source} is one page of an answer: it has {kind}{sign}"))
            });
        let later = self.later.as_ref().filter(|_| !self.has_first);
        let later = later.map(|source| {
            format!("{source} is one page of an answer: it has a link to the previous page")
        });
        self.broken().or(short).or(open).or(later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether pages are a whole answer. Each has a number of features, and members.
    fn is_whole(pages: &[(u64, &str)], repeated_ids: u64) -> bool {
        let mut tally = PageTally::default();
        for (features, members) in pages {
            let mut page = PageFacts::default();
            page.features += features;
            let members =
                serde_json::from_str::<BTreeMap<String, Value>>(&format!("{{{members}}}"));
            for (name, value) in members.unwrap() {
                page.take(&name, value.to_string().as_bytes());
            }
            tally.add("x", &page);
        }
        tally.gap(repeated_ids).is_none()
    }

    const FIVE: &str = r#""numberMatched":5"#;
    const MORE: &str = r#""properties":{"exceededTransferLimit":true}"#;
    const NEXT: &str = r#""links":[{"rel":"next","href":"x"}]"#;
    const PREVIOUS: &str = r#""links":[{"rel":"prev","href":"x"}]"#;

    #[test]
    fn a_single_page_is_not_whole() {
        for members in [
            FIVE,
            MORE,
            NEXT,
            PREVIOUS,
            r#""exceededTransferLimit":true"#,
            r#""totalFeatures":"3""#,
            r#""context":{"matched":3}"#,
            r#""next":"https://example.org/?page=2""#,
            r#""total_count":3"#,
            r#""meta":{"total":3}"#,
            r#""paging":{"next_cursor":"x"}"#,
            r#""hasMore":true"#,
            r#""_links":{"next":{"href":"x"}}"#,
            r#""numberReturned":3"#,
            r#""error":{"code":500,"message":"timeout"}"#,
        ] {
            assert!(!is_whole(&[(2, members)], 0), "{members}");
        }
        for members in [
            "",
            r#""numberMatched":2,"numberReturned":2"#,
            r#""properties":{"total_count":3,"next":"x"},"metadata":{"total":3}"#,
            r#""totalFeatures":"unknown","next":null,"error":null,"errors":[]"#,
            r#""exceededTransferLimit":false,"links":[{"rel":"self"}]"#,
        ] {
            assert!(is_whole(&[(2, members)], 0), "{members}");
        }
    }

    #[test]
    fn only_all_pages_together_are_whole() {
        assert!(is_whole(&[(1, FIVE), (2, FIVE), (2, FIVE)], 0));
        assert!(is_whole(&[(2, MORE), (1, ""), (2, MORE)], 0));
        assert!(is_whole(&[(2, NEXT), (0, NEXT)], 0));
        assert!(is_whole(&[(2, NEXT), (2, PREVIOUS)], 0));
        assert!(!is_whole(&[(2, FIVE), (2, FIVE), (2, FIVE)], 2));
        assert!(!is_whole(&[(2, MORE), (2, MORE)], 0));
        // Another file is no substitute for a page.
        assert!(!is_whole(&[(2, FIVE), (7, r#""numberMatched":7"#)], 0));
        assert!(!is_whole(&[(2, MORE), (7, "")], 0));
    }
}
