//! Notices from the addresses and the headers of downloads whether pages are missing. `pages.rs` looks into GeoJSON.

use std::collections::BTreeMap;

/// What a download shows of the pages around it. It has no `Debug`, because its addresses can have a token.
#[derive(Clone, Default)]
pub(crate) struct AnswerPage {
    /// Its address for messages.
    pub(crate) source: String,
    /// Its address before and after the redirects, with sorted parameters.
    pub(crate) addresses: Vec<String>,
    /// Its address without the parameters that choose a page.
    pub(crate) table: String,
    /// `None` if no sign needs their number, or if they cannot be counted in its format.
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
    /// Address of the next page, with sorted parameters.
    pub(crate) next: Option<String>,
    pub(crate) has_previous: bool,
    /// Header which says that rows are missing.
    pub(crate) cut_by: Option<&'static str>,
    /// How to get all rows.
    pub(crate) advice: String,
}

/// Why some downloads are not a whole table.
#[derive(Debug)]
pub(super) struct AnswerGap {
    pub(super) cause: String,
    pub(super) advice: String,
}

/// The downloads of a run, by their addresses.
#[derive(Default)]
pub(super) struct AnswerTally {
    pages: BTreeMap<Vec<String>, AnswerPage>,
    /// Whether the members of their GeoJSON show where the pages end.
    pub(super) has_end_in_body: bool,
}

impl AnswerTally {
    pub(super) fn add(&mut self, page: AnswerPage) {
        self.pages.insert(page.addresses.clone(), page);
    }

    pub(super) fn gap(&self) -> Option<AnswerGap> {
        self.pages.values().find_map(|page| {
            let sign = self.open_sign(page)?;
            Some(AnswerGap {
                cause: format!("{} is one page of an answer: {sign}", page.source),
                advice: page.advice.clone(),
            })
        })
    }

    /// Returns a sign of further rows that the other downloads do not have.
    fn open_sign(&self, page: &AnswerPage) -> Option<String> {
        let all = || self.pages.values();
        let siblings = || all().filter(|other| other.table == page.table);
        let is_next = |other: &AnswerPage, of: &AnswerPage| {
            let next = of.next.as_ref();
            next.is_some_and(|next| other.addresses.contains(next) && !of.addresses.contains(next))
        };
        if let Some(header) = page.cut_by {
            return Some(format!("it has the header {header}"));
        }
        // Some servers link to the next page even from an empty one.
        let has_next = page.next.is_some() && page.rows != Some(0);
        if has_next && !all().any(|other| is_next(other, page)) {
            return Some("its header Link names a next page".to_owned());
        }
        let end_of = |page: &AnswerPage| Some(page.offset.saturating_add(page.rows?));
        let is_before = |other: &AnswerPage| {
            let is_adjacent = match page.offset {
                0 => !other.has_previous,
                offset => other.offset < offset && end_of(other).is_none_or(|end| end >= offset),
            };
            is_next(page, other) || (other.table == page.table && is_adjacent)
        };
        if (page.has_previous || page.offset > 0) && !all().any(is_before) {
            return Some("other rows come before it".to_owned());
        }
        if let Some(sign) = self.open_position(page) {
            return Some(sign.to_owned());
        }
        if let Some(total) = page.total {
            let is_linked = |other: &AnswerPage| {
                other.next.is_some() || all().any(|before| is_next(other, before))
            };
            let parts = all().filter(|other| other.total == page.total);
            let parts = parts.filter(|other| other.table == page.table || is_linked(other));
            return match parts.map(|other| other.rows).sum::<Option<u64>>() {
                Some(rows) if rows >= total => None,
                Some(rows) => Some(format!("the input has {rows} of its {total} rows")),
                None => Some(format!("its headers count {total} rows on all pages")),
            };
        }
        let limit = page.limit.filter(|limit| page.rows == Some(*limit))?;
        let is_after =
            |other: &AnswerPage| other.offset > page.offset && Some(other.offset) <= end_of(page);
        let is_continued = page.next.is_some() || siblings().any(is_after);
        (!is_continued).then(|| format!("it has {limit} rows, which is its limit"))
    }

    /// Returns what the number of a page, or its link to the last one, shows to be missing.
    fn open_position(&self, page: &AnswerPage) -> Option<&'static str> {
        if page.total.is_some() {
            return None;
        }
        let all = || self.pages.values();
        let siblings = || all().filter(|other| other.table == page.table);
        let number_of = |page: &AnswerPage| page.number.unwrap_or(1);
        let is_later =
            |other: &AnswerPage| number_of(other) > number_of(page) || other.offset > page.offset;
        let is_continued = page.next.is_some() || siblings().any(is_later);
        if let Some(last) = &page.last
            && !is_continued
            && !all().any(|other| other.addresses.contains(last))
        {
            return Some("its header Link names a later page as the last one");
        }
        // A limit makes an offset of the number. For an archive or a database, it is that of a page of a web site.
        if page.limit.is_some() || page.rows.is_none() {
            return None;
        }
        let number = page.number?;
        let is_linked = all()
            .filter_map(|other| other.next.as_ref())
            .any(|next| page.addresses.contains(next));
        if number > 1 && !is_linked && !siblings().any(|other| number_of(other) == number - 1) {
            return Some("other rows come before it");
        }
        let is_short = page.rows == Some(0) || siblings().any(|other| other.rows > page.rows);
        let is_last =
            is_short || is_linked || page.is_last || page.has_previous || self.has_end_in_body;
        (!is_continued && !is_last)
            .then_some("its URL has the number of a page, and no shorter page shows the end")
    }
}

impl std::fmt::Debug for AnswerTally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AnswerTally({})", self.pages.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_whole(pages: &[&AnswerPage]) -> bool {
        let mut tally = AnswerTally::default();
        pages.iter().for_each(|page| tally.add((*page).clone()));
        tally.gap().is_none()
    }

    fn page(offset: u64, rows: u64) -> AnswerPage {
        AnswerPage {
            addresses: vec![offset.to_string()],
            rows: Some(rows),
            limit: Some(10),
            offset,
            ..AnswerPage::default()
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
        let half = AnswerPage {
            total: Some(10),
            ..page(0, 5)
        };
        assert!(!is_whole(&[&half, &half]));
        let circular = AnswerPage {
            next: Some("0".to_owned()),
            ..page(0, 5)
        };
        assert!(!is_whole(&[&circular]));
    }
}
