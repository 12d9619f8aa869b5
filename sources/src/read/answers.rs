//! Detects missing pages from the URLs and the headers of downloads. `pages.rs` does the same for
//! the members of GeoJSON.

use std::collections::BTreeMap;

use geoclaim_common::Message;

/// The pagination of one download, from its URL and its response headers. It has no `Debug`,
/// because its URLs can have a token.
#[derive(Clone, Default)]
pub(crate) struct ResponsePage {
    /// Its URL for messages.
    pub(crate) source: String,
    /// Its URL before and after the redirects, with sorted parameters.
    pub(crate) urls: Vec<String>,
    /// Its URL without the parameters that choose a page.
    pub(crate) table: String,
    /// Number of its rows. `None` if nothing suggests pagination, or if its format cannot be counted.
    pub(crate) rows: Option<u64>,
    /// Number of rows before it.
    pub(crate) offset: u64,
    /// Maximum number of rows that it can have.
    pub(crate) limit: Option<u64>,
    /// The number that its URL gives it among the pages.
    pub(crate) number: Option<u64>,
    /// URL of the last page, with sorted parameters, if that is a later one.
    pub(crate) last: Option<String>,
    /// Whether a link names it as the last page.
    pub(crate) is_last: bool,
    /// Number of rows on all pages.
    pub(crate) total: Option<u64>,
    /// URL of the next page, with sorted parameters.
    pub(crate) next: Option<String>,
    pub(crate) has_previous: bool,
    /// Header which says that rows are missing.
    pub(crate) truncation_header: Option<&'static str>,
    /// How to get all rows.
    pub(crate) advice: Message,
}

impl ResponsePage {
    /// Returns the offset after its last row, if its rows are counted.
    fn end(&self) -> Option<u64> {
        Some(self.offset.saturating_add(self.rows?))
    }

    /// A URL without a page number gives the first page.
    fn page_number(&self) -> u64 {
        self.number.unwrap_or(1)
    }

    /// Returns whether it links to `other` as the next page. A link to itself does not count.
    fn links_to(&self, other: &Self) -> bool {
        self.next
            .as_ref()
            .is_some_and(|next| other.urls.contains(next) && !self.urls.contains(next))
    }

    /// Returns whether it has the rows directly before those of `other`.
    fn precedes(&self, other: &Self) -> bool {
        let is_adjacent = match other.offset {
            0 => !self.has_previous,
            offset => self.offset < offset && self.end().is_none_or(|end| end >= offset),
        };
        self.links_to(other) || (self.table == other.table && is_adjacent)
    }
}

/// Why some downloads are not a whole table.
#[derive(Debug)]
pub(super) struct ResponseGap {
    pub(super) cause: String,
    pub(super) advice: Message,
}

/// The downloads of a run, by their URLs.
#[derive(Default)]
pub(super) struct ResponseTally {
    pages: BTreeMap<Vec<String>, ResponsePage>,
    /// Whether the members of their GeoJSON show where the pages end.
    pub(super) has_end_in_body: bool,
}

impl ResponseTally {
    pub(super) fn add(&mut self, page: ResponsePage) {
        self.pages.insert(page.urls.clone(), page);
    }

    pub(super) fn gap(&self) -> Option<ResponseGap> {
        self.pages.values().find_map(|page| {
            let evidence = self.evidence_of_missing_rows(page)?;
            Some(ResponseGap {
                cause: format!("{} is one page of an answer: {evidence}", page.source),
                advice: page.advice.clone(),
            })
        })
    }

    /// Returns the downloads of the same table as `page`, including `page` itself.
    fn siblings(&self, page: &ResponsePage) -> impl Iterator<Item = &ResponsePage> {
        self.pages
            .values()
            .filter(|other| other.table == page.table)
    }

    /// Returns, in words, what shows that the table of `page` has rows that none of the downloads has:
    /// a header, a link, an offset, a total, or a page that is exactly as long as its limit.
    fn evidence_of_missing_rows(&self, page: &ResponsePage) -> Option<String> {
        if let Some(header) = page.truncation_header {
            return Some(format!("it has the header {header}"));
        }

        // Some servers link to the next page even from an empty one.
        let has_next = page.next.is_some() && page.rows != Some(0);
        if has_next && !self.pages.values().any(|other| page.links_to(other)) {
            return Some("its header Link names a next page".to_owned());
        }
        let is_first = !page.has_previous && page.offset == 0;
        if !is_first && !self.pages.values().any(|other| other.precedes(page)) {
            return Some("other rows come before it".to_owned());
        }
        if let Some(evidence) = self.evidence_from_position(page) {
            return Some(evidence.to_owned());
        }

        if let Some(total) = page.total {
            return match self.rows_toward_total(page) {
                Some(rows) if rows >= total => None,
                Some(rows) => Some(format!("the input has {rows} of its {total} rows")),
                None => Some(format!("its headers count {total} rows on all pages")),
            };
        }

        // Without a total, a full page suggests more rows, unless another download continues it.
        let limit = page.limit.filter(|limit| page.rows == Some(*limit))?;
        let is_continued = page.next.is_some()
            || self
                .siblings(page)
                .any(|other| other.offset > page.offset && Some(other.offset) <= page.end());
        (!is_continued).then(|| format!("it has {limit} rows, which is its limit"))
    }

    /// Sums the rows of the downloads that count toward the total of `page`. Returns `None` if one
    /// of them is not counted.
    fn rows_toward_total(&self, page: &ResponsePage) -> Option<u64> {
        self.pages
            .values()
            .filter(|other| other.total == page.total)
            .filter(|other| other.table == page.table || self.is_in_chain(other))
            .map(|other| other.rows)
            .sum()
    }

    /// Returns whether a page has a link to a next page, or is the target of such a link.
    fn is_in_chain(&self, page: &ResponsePage) -> bool {
        page.next.is_some() || self.pages.values().any(|other| other.links_to(page))
    }

    /// For a page without a total: returns, in words, what its page number or its link to the last page
    /// shows to be missing among the downloads.
    fn evidence_from_position(&self, page: &ResponsePage) -> Option<&'static str> {
        if page.total.is_some() {
            return None;
        }

        let is_continued = page.next.is_some()
            || self.siblings(page).any(|other| {
                other.page_number() > page.page_number() || other.offset > page.offset
            });
        if let Some(last) = &page.last
            && !is_continued
            && !self.pages.values().any(|other| other.urls.contains(last))
        {
            return Some("its header Link names a later page as the last one");
        }

        // With a limit, the number has become an offset. Without counted rows, as in an archive or
        // a database, the number is that of a page of a web site.
        if page.limit.is_some() || page.rows.is_none() {
            return None;
        }
        let number = page.number?;
        let is_linked = self
            .pages
            .values()
            .filter_map(|other| other.next.as_ref())
            .any(|next| page.urls.contains(next));
        if number > 1
            && !is_linked
            && !self
                .siblings(page)
                .any(|other| other.page_number() == number - 1)
        {
            return Some("other rows come before it");
        }

        // A page with fewer rows than another one of its table is the last.
        let is_short =
            page.rows == Some(0) || self.siblings(page).any(|other| other.rows > page.rows);
        let is_last =
            is_short || is_linked || page.is_last || page.has_previous || self.has_end_in_body;
        (!is_continued && !is_last)
            .then_some("its URL has the number of a page, and no shorter page shows the end")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_whole(pages: &[&ResponsePage]) -> bool {
        let mut tally = ResponseTally::default();
        for page in pages {
            tally.add((*page).clone());
        }
        tally.gap().is_none()
    }

    fn page(offset: u64, rows: u64) -> ResponsePage {
        ResponsePage {
            urls: vec![offset.to_string()],
            rows: Some(rows),
            limit: Some(10),
            offset,
            ..ResponsePage::default()
        }
    }

    #[test]
    fn pages_by_offset_need_a_start_an_end_and_no_gap() {
        let [first, second, last] = [page(0, 10), page(10, 10), page(20, 3)];
        assert!(is_whole(&[&last, &first, &second]));
        assert!(is_whole(&[&page(0, 9)]));
        assert!(!is_whole(&[&first, &second]));
        assert!(!is_whole(&[&first, &last]));
        assert!(!is_whole(&[&second, &last]));
    }

    #[test]
    fn a_page_does_not_count_twice_or_as_its_own_next_one() {
        let half = ResponsePage {
            total: Some(10),
            ..page(0, 5)
        };
        assert!(!is_whole(&[&half, &half]));
        let circular = ResponsePage {
            next: Some("0".to_owned()),
            ..page(0, 5)
        };
        assert!(!is_whole(&[&circular]));
    }
}
