//! Detects that collections are pages of a server's response, and whether pages are missing.
//!
//! ArcGIS, WFS, OGC API and STAC servers cut a response at a limit, and say so in a member.

use std::collections::BTreeMap;

use geoclaim_geometry::geojson::member;
use serde::de::IgnoredAny;
use serde_json::Value;

/// Maximum number of different totals or tables that are compared. A feed can have any number.
const MAX_TOTALS: usize = 10_000;

/// Maximum length of a first feature or a member that is looked at, in bytes.
const MAX_BYTES: usize = 1 << 20;

/// Member by which a response of ArcGIS says that a further page follows.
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

/// Members with the URL or the token of the next page.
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

    /// Records the property names of the first feature.
    pub(super) fn inspect_first_feature(&mut self, feature: &[u8]) {
        self.columns = property_names(feature).unwrap_or_default();
    }

    /// Records what a member of the collection, or one nested in it, says about pagination.
    pub(super) fn inspect_member(&mut self, name: &str, value: &[u8]) {
        if value.len() > MAX_BYTES || matches!(name, "bbox" | "name") {
            return;
        }

        let value: Value = serde_json::from_slice(value).unwrap_or_default();
        match name {
            "properties" | "context" | "meta" | "metadata" | "pagination" | "paging" => {
                for (inner_name, inner_value) in value.as_object().into_iter().flatten() {
                    self.inspect_nested(name, inner_name, inner_value);
                }
            }
            _ => self.inspect_value(name, &value),
        }
    }

    /// Looks at a member of the object `group`, in which servers can put their paging members.
    fn inspect_nested(&mut self, group: &str, name: &str, value: &Value) {
        match (group, name) {
            ("context", "matched") => self.inspect_value("numberMatched", value),
            (_, "exceededTransferLimit" | "numberMatched") => self.inspect_value(name, value),
            // These say nothing about pages. Other members of `properties`, for example, are data.
            ("properties" | "context", _)
            | ("metadata", "total" | "count")
            | (_, "links" | "error" | "errors" | "exceptions") => {}
            (_, "total") => self.inspect_value("numberMatched", value),
            _ => self.inspect_value(name, value),
        }
    }

    /// Records a member if it is a known one for a total, a count, a link to another page, or an error.
    fn inspect_value(&mut self, name: &str, value: &Value) {
        let number = value
            .as_f64()
            .or_else(|| value.as_str()?.parse().ok())
            .filter(|number| *number >= 0.0)
            .map(|number| number as u64);
        let is_true = *value == true;
        let is_link = value.as_str().is_some_and(|link| !link.is_empty());

        if TOTALS.contains(&name) {
            self.total = self.total.max(number);
            return;
        }
        if let Some(member) = NEXT_PAGES.into_iter().find(|member| *member == name) {
            if is_link {
                self.set_next_page(member);
            } else {
                self.is_last |= value.is_null();
            }
            return;
        }

        match name {
            "count" => self.count = number,
            "numberReturned" => self.returned = number,
            "exceededTransferLimit" if is_true || *value == "true" => {
                self.next = Some(EXCEEDED);
            }
            "hasMore" if is_true => self.set_next_page("hasMore"),
            "has_more" if is_true => self.set_next_page("has_more"),
            "hasMore" | "has_more" => self.is_last = true,
            "previous" if is_link => self.record_link("prev"),
            "links" | "_links" => {
                for link in value.as_array().into_iter().flatten() {
                    self.record_link(link["rel"].as_str().unwrap_or_default());
                }
                for (relation, link) in value.as_object().into_iter().flatten() {
                    if !link.is_null() {
                        self.record_link(relation);
                    }
                }
            }
            "error" | "errors" | "exceptions" if self.error.is_none() => {
                self.error = super::other_documents::message_of(value);
            }
            _ => {}
        }
    }

    fn set_next_page(&mut self, member: &'static str) {
        self.has_links = true;
        self.next = Some(member);
    }

    fn record_link(&mut self, relation: &str) {
        self.has_links = true;
        match relation {
            "next" => self.next = Some("a link to the next page"),
            "prev" | "previous" => self.has_previous = true,
            _ => {}
        }
    }
}

/// Returns the sorted names of a feature's properties, unless the feature is very large.
fn property_names(feature: &[u8]) -> Option<Vec<String>> {
    if feature.len() > MAX_BYTES {
        return None;
    }
    let range = member(feature, 0..feature.len(), "properties")?;
    let properties: BTreeMap<String, IgnoredAny> = serde_json::from_slice(&feature[range]).ok()?;
    Some(properties.into_keys().collect())
}

/// The pages of one table that name no total, and that another page follows.
#[derive(Debug)]
struct ContinuedPages {
    first_source: String,
    /// The member which says that another page follows the first one.
    next_member: &'static str,
    /// Number of features on the largest page.
    largest: u64,
}

/// Summary of all collections of a run, in any order.
#[derive(Debug, Default)]
pub(super) struct PageTally {
    /// Why a collection is not even a whole page, for the first one that says so.
    pub(super) broken: Option<String>,
    /// For each total that pages name: the first source, and the features on these pages.
    by_total: BTreeMap<u64, (String, u64)>,
    /// The pages without a total that another follows, by their columns.
    continued: BTreeMap<Vec<String>, ContinuedPages>,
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
    /// Records a collection from `source`: under its total if it names one above its own size, and
    /// otherwise by its links to other pages.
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
            if self.by_total.len() < MAX_TOTALS {
                let (_, features_so_far) = self
                    .by_total
                    .entry(total)
                    .or_insert_with(|| (source.to_owned(), 0));
                *features_so_far += features;
            }
            return;
        }

        if self.continued.len() + self.last.len() < MAX_TOTALS {
            self.add_uncounted(source, page);
        }
        if page.has_previous && page.total.is_none() {
            self.later.get_or_insert_with(|| source.to_owned());
        } else {
            self.has_first = true;
        }
    }

    /// Records a page without a total above its own size, as a continued page or as a last one.
    fn add_uncounted(&mut self, source: &str, page: &PageFacts) {
        let features = page.features;
        let columns = page.columns.clone();

        // Some servers link to the next page whenever this one is full.
        if let Some(next_member) = page.next
            && features > 0
            && (page.total.is_none() || next_member == EXCEEDED)
        {
            let pages = self
                .continued
                .entry(columns)
                .or_insert_with(|| ContinuedPages {
                    first_source: source.to_owned(),
                    next_member,
                    largest: 0,
                });
            pages.largest = pages.largest.max(features);
        } else {
            let smallest = self.last.entry(columns).or_insert(features);
            *smallest = features.min(*smallest);
            self.has_empty_last |= features == 0;
            self.has_linked_last |= page.has_previous || page.has_links && page.total.is_none();
        }
    }

    /// Returns why the collections are not a whole response.
    pub(super) fn gap(&self, repeated_ids: u64) -> Option<String> {
        self.broken
            .clone()
            .or_else(|| self.missing_features(repeated_ids))
            .or_else(|| self.missing_last_page())
            .or_else(|| self.missing_first_page())
    }

    /// Returns a message if the pages that name a total have fewer features than that, not counting
    /// the `repeated_ids`.
    fn missing_features(&self, repeated_ids: u64) -> Option<String> {
        let present: u64 = self.by_total.values().map(|(_, features)| features).sum();
        let needed = self.by_total.keys().copied().fold(0, u64::saturating_add);
        // A page that is given twice does not replace a missing one.
        let repeated = if present.saturating_sub(repeated_ids) < needed {
            repeated_ids
        } else {
            0
        };

        self.by_total.iter().find_map(|(total, (source, features))| {
            let found = features.saturating_sub(repeated);
            (found < *total).then(|| {
                format!(
                    "{source} is one page of an answer: the input has {found} of its {total} features"
                )
            })
        })
    }

    /// Returns a message if a page announces a next one, and no collection can be the last of them.
    fn missing_last_page(&self) -> Option<String> {
        let (_, pages) = self
            .continued
            .iter()
            .find(|(columns, pages)| !self.has_last_page(columns, pages))?;
        let ContinuedPages {
            first_source: source,
            next_member,
            ..
        } = pages;
        let kind = if NEXT_PAGES.contains(next_member) {
            "the member "
        } else {
            ""
        };
        Some(format!(
            "{source} is one page of an answer: it has {kind}{next_member}"
        ))
    }

    fn has_last_page(&self, columns: &[String], pages: &ContinuedPages) -> bool {
        // No page is smaller than the last one.
        self.last
            .get(columns)
            .is_some_and(|last| *last <= pages.largest)
            || self.has_empty_last
            || self.has_linked_last && pages.next_member != EXCEEDED
    }

    fn missing_first_page(&self) -> Option<String> {
        if self.has_first {
            return None;
        }
        let source = self.later.as_ref()?;
        Some(format!(
            "{source} is one page of an answer: it has a link to the previous page"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether pages are a whole response. Each has a number of features, and members.
    fn is_whole(pages: &[(u64, &str)], repeated_ids: u64) -> bool {
        let mut tally = PageTally::default();
        for (features, members) in pages {
            let mut page = PageFacts::default();
            page.features += features;
            let members =
                serde_json::from_str::<BTreeMap<String, Value>>(&format!("{{{members}}}"));
            for (name, value) in members.unwrap() {
                page.inspect_member(&name, value.to_string().as_bytes());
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
