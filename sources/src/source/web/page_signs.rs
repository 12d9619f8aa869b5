//! Finds the signs of further pages in the URL and the headers of a download.

use std::path::Path;

use geoclaim_common::store::SavedFile;
use url::Url;

use super::{
    address::{parameter, without_secrets},
    downloaded_text::rows_of,
};
use crate::read::ResponsePage;

/// Parameters with the maximum number of rows.
const LIMIT_PARAMETERS: [&str; 13] = [
    "$limit",
    "$top",
    "_size",
    "count",
    "limit",
    "maxfeatures",
    "page[size]",
    "page_size",
    "pagesize",
    "per_page",
    "perpage",
    "resultrecordcount",
    "rows",
];

/// Parameters with the number of rows that are left out at the start.
const OFFSET_PARAMETERS: [&str; 9] = [
    "$offset",
    "$skip",
    "_offset",
    "offset",
    "page[offset]",
    "resultoffset",
    "skip",
    "start_index",
    "startindex",
];

/// Parameters with the number of a page, from 1.
const PAGE_PARAMETERS: [&str; 7] = [
    "_page",
    "page",
    "page[number]",
    "page_number",
    "pageno",
    "pagenum",
    "pagenumber",
];

/// Parameters with a query, which can end in `LIMIT` and `OFFSET`.
const QUERY_PARAMETERS: [&str; 3] = ["$query", "q", "sql"];

/// Headers with the number of rows on all pages.
const TOTAL_HEADERS: [&str; 10] = [
    "OGC-NumberMatched",
    "Total-Count",
    "X-Pagination-Total",
    "X-Pagination-Total-Count",
    "X-Total",
    "X-Total-Count",
    "X-Total-Items",
    "X-Total-Records",
    "X-Total-Results",
    "X-WP-Total",
];

/// Headers with the number of pages.
const PAGE_COUNT_HEADERS: [&str; 3] = [
    "X-Pagination-Page-Count",
    "X-Total-Pages",
    "X-WP-TotalPages",
];

/// Headers that have a value only if rows are missing.
const TRUNCATION_HEADERS: [&str; 7] = [
    "X-Continuation-Token",
    "X-Has-More",
    "X-Ms-Continuation",
    "X-Next-Cursor",
    "X-Next-Page",
    "X-SODA2-Truncated",
    "X-Truncated",
];

/// Number of rows that Socrata sends by default.
const SOCRATA_ROWS: u64 = 1_000;

/// Maximum number of rows that version 2.0 of its API sends.
const SOCRATA_MAX_ROWS: u64 = 50_000;

/// Number of rows that the search of Opendatasoft sends by default.
const OPENDATASOFT_ROWS: u64 = 10;

/// Collects the evidence that a download is one page of a larger table: its offset, limit, total and
/// links, from the URL's parameters and the response headers. Blocks, since it may count the rows.
pub(super) fn detect_pagination(url: &Url, saved: &SavedFile, file: &Path) -> ResponsePage {
    // The URL after redirects has precedence over the requested one.
    let number_in = |names: &[&str]| number_of(&saved.url, names).or(number_of(url, names));
    let query_text = parameter(&saved.url, &QUERY_PARAMETERS).or(parameter(url, &QUERY_PARAMETERS));
    let query = PagedQuery::parse(&query_text.unwrap_or_default());
    // Without these parameters, all pages of a table have the same URL.
    let paging = [
        &LIMIT_PARAMETERS[..],
        &OFFSET_PARAMETERS,
        &PAGE_PARAMETERS,
        &QUERY_PARAMETERS,
    ]
    .concat();
    let page_number = number_in(&PAGE_PARAMETERS).unwrap_or(1);

    let links = saved.header("Link").unwrap_or_default();
    let range = saved
        .header("Content-Range")
        .and_then(|text| RowRange::parse(&text));
    let next = link(&links, "next").map(|target| match saved.url.join(target) {
        Ok(next) => with_sorted_query(&next, &[]),
        Err(_) => target.to_owned(),
    });
    let total = TOTAL_HEADERS
        .into_iter()
        .find_map(|name| header_number(saved, name));

    let mut page = ResponsePage {
        source: without_secrets(url),
        urls: vec![
            with_sorted_query(url, &[]),
            with_sorted_query(&saved.url, &[]),
        ],
        table: format!("{} {}", with_sorted_query(url, &paging), query.rest),
        rows: None,
        offset: number_in(&OFFSET_PARAMETERS).or(query.offset).unwrap_or(0),
        limit: number_in(&LIMIT_PARAMETERS).or(query.limit),
        number: number_in(&PAGE_PARAMETERS),
        last: None,
        is_last: false,
        total: total.or(range.and_then(|range| range.total)),
        has_previous: link(&links, "prev").or(link(&links, "previous")).is_some(),
        truncation_header: None,
        next,
        advice: "use the URL of the full export, or name all pages in one command".into(),
    };
    // A page number with a limit gives the number of rows on the pages before.
    if page_number > 1
        && let Some(limit) = page.limit
    {
        page.offset = limit.saturating_mul(page_number - 1);
    }

    // With a link or a total, the other pages can prove that nothing is missing.
    if page.next.is_none() && page.total.is_none() {
        page.truncation_header = truncation_header(saved, page_number);
    }
    if let Some(range) = range {
        page.offset = range.first;
        // PostgREST names neither its limit nor the total. Such limits are round numbers.
        if range.total.is_none() && range.rows.is_multiple_of(100) {
            page.limit = Some(range.rows);
        }
    }
    if let Some(last) = link(&links, "last").and_then(|target| saved.url.join(target).ok()) {
        apply_last_link(&mut page, &last);
    }

    let socrata = socrata_export(saved);
    // Socrata limits a response even if the URL names no limit.
    if let Some(export) = &socrata {
        page.limit = number_in(&["$limit"])
            .or(query.limit)
            .or(Some(SOCRATA_ROWS));
        page.advice =
            message!("use the full export {export}, or give a $limit above the number of rows");
    }
    add_opendatasoft(&mut page, &saved.url);

    // Counting the rows can read the whole file, so only a sign of pagination justifies it.
    let may_be_page = page.limit.or(page.total).or(page.number).is_some()
        || page.next.is_some()
        || page.offset > 0;
    if may_be_page {
        let announced =
            header_number(saved, "OGC-NumberReturned").or(range.map(|range| range.rows));
        page.rows = rows_of(file).or(announced);
    }
    // Version 2.0 of Socrata's API stops at this size despite a higher `$limit`. A page that is as
    // long as its limit counts as cut off.
    if socrata.is_some() && page.rows == Some(SOCRATA_MAX_ROWS) {
        page.limit = page.rows;
    }
    page
}

/// Returns the name of a header which says that more rows follow the page with this number.
fn truncation_header(saved: &SavedFile, page_number: u64) -> Option<&'static str> {
    let flag = TRUNCATION_HEADERS.into_iter().find(|name| {
        let value = saved.header(name).unwrap_or_default().to_lowercase();
        !["", "0", "false", "null"].contains(&value.trim())
    });
    let page_count = PAGE_COUNT_HEADERS
        .into_iter()
        .find(|name| header_number(saved, name).is_some_and(|pages| pages > page_number));
    flag.or(page_count)
}

fn header_number(saved: &SavedFile, name: &str) -> Option<u64> {
    saved.header(name)?.trim().parse().ok()
}

fn number_of(url: &Url, names: &[&str]) -> Option<u64> {
    parameter(url, names)?.trim().parse().ok()
}

/// Adds a link to the last page. The only page has one too, often in another spelling.
fn apply_last_link(page: &mut ResponsePage, last: &Url) {
    let target = with_sorted_query(last, &[]);
    page.is_last = match (
        number_of(last, &PAGE_PARAMETERS),
        number_of(last, &OFFSET_PARAMETERS),
    ) {
        (Some(number), _) => number <= page.number.unwrap_or(1),
        (None, Some(offset)) => offset <= page.offset,
        (None, None) => page.urls.contains(&target),
    };
    page.last = (!page.is_last).then_some(target);
}

/// A query in SQL, or in the language of Socrata.
struct PagedQuery {
    limit: Option<u64>,
    offset: Option<u64>,
    /// Its other words, which all its pages share.
    rest: String,
}

impl PagedQuery {
    fn parse(text: &str) -> Self {
        let text = text.trim_end().trim_end_matches(';');
        let mut words: Vec<_> = text.split_whitespace().collect();
        Self {
            limit: take_clause(&mut words, "limit"),
            offset: take_clause(&mut words, "offset"),
            rest: words.join(" "),
        }
    }
}

/// Removes the last `keyword` and the number after it from `words`, and returns that number.
fn take_clause(words: &mut Vec<&str>, keyword: &str) -> Option<u64> {
    let index = words
        .iter()
        .rposition(|word| word.eq_ignore_ascii_case(keyword))?;
    let number = words.get(index + 1)?.parse().ok()?;
    words.drain(index..index + 2);
    Some(number)
}

/// Returns a URL in a form that can be compared, without some parameters.
fn with_sorted_query(url: &Url, left_out: &[&str]) -> String {
    let mut pairs: Vec<_> = url.query_pairs().collect();
    pairs.retain(|(name, _)| !left_out.contains(&&*name.to_lowercase()));
    pairs.sort();
    format!("{} {pairs:?}", without_secrets(url))
}

/// Returns the target of the link whose `rel` is `relation`, in a header `Link`.
fn link<'a>(header: &'a str, relation: &str) -> Option<&'a str> {
    header.split('<').find_map(|entry| {
        let (target, attributes) = entry.split_once('>')?;
        let rel_value = attributes.split([';', ',']).find_map(|attribute| {
            let (name, value) = attribute.split_once('=')?;
            name.trim().eq_ignore_ascii_case("rel").then_some(value)
        })?;

        let mut relations = rel_value.split([' ', '"', '\'']);
        // A web archive links to the other versions of a whole file.
        let is_version = relations.clone().any(|name| name == "memento");
        let has_relation = relations.any(|name| name.eq_ignore_ascii_case(relation));
        (has_relation && !is_version).then_some(target)
    })
}

/// A header `Content-Range` that counts rows, such as `items 0-99/250` or `0-99/*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowRange {
    first: u64,
    rows: u64,
    total: Option<u64>,
}

impl RowRange {
    fn parse(header: &str) -> Option<Self> {
        if header.to_lowercase().starts_with("bytes") {
            return None;
        }
        let (range, total) = header.rsplit([' ', '=']).next()?.split_once('/')?;
        let (first, last) = range.split_once('-')?;
        let first = first.parse().ok()?;
        let after_first = last.parse::<u64>().ok()?.checked_sub(first)?;
        Some(Self {
            first,
            rows: after_first.saturating_add(1),
            total: total.parse().ok(),
        })
    }
}

/// Returns the URL of the full export, if the response is from the API of Socrata.
pub(super) fn socrata_export(saved: &SavedFile) -> Option<String> {
    let url = &saved.url;
    let (folder, name) = url.path().rsplit_once('/').unwrap_or_default();
    let (id, extension) = name.split_once('.').unwrap_or((name, ""));

    // The id of a Socrata dataset has the form `abcd-1234`.
    let is_id = id.len() == 9 && id.find('-') == Some(4);
    let has_path = is_id && (folder.ends_with("/resource") || folder.ends_with("/api/id"));
    let is_export = folder.contains("/views/") || folder.contains("/geospatial");
    let has_header = ["X-SODA2-Fields", "X-SODA2-Types"]
        .iter()
        .any(|name| saved.header(name).is_some());
    if is_export || !(has_path || has_header) {
        return None;
    }

    let origin = url.origin().ascii_serialization();
    let id = if is_id { id } else { "ID" };
    let format = if extension == "geojson" {
        extension
    } else {
        "csv"
    };
    Some(format!(
        "{origin}/api/views/{id}/rows.{format}?accessType=DOWNLOAD"
    ))
}

/// Adds the default limit and the export of the search of Opendatasoft.
fn add_opendatasoft(page: &mut ResponsePage, url: &Url) {
    if !url.path().contains("/api/records/1.0/search") {
        return;
    }
    page.limit = page.limit.or(Some(OPENDATASOFT_ROWS));
    let start = parameter(url, &["start"]).and_then(|text| text.parse().ok());
    page.offset = start.unwrap_or(0);
    let origin = url.origin().ascii_serialization();
    let dataset = parameter(url, &["dataset"]).unwrap_or_else(|| "DATASET".to_owned());
    page.advice = message!(
        "use the full export {origin}/api/explore/v2.1/catalog/datasets/{dataset}/exports/geojson"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_found_among_others_in_each_spelling() {
        for header in [
            r#"</b?x=1,2>; rel="next""#,
            r#"</a>; rel=self, </b?x=1,2>;title="Next page";REL=Next"#,
            r#"</b?x=1,2>; rel="last next", </a>; rel="prev""#,
        ] {
            assert_eq!(link(header, "next"), Some("/b?x=1,2"), "{header}");
        }
        assert_eq!(
            link(r#"</next>; rel="license"; title="next""#, "next"),
            None
        );
    }

    #[test]
    fn a_range_of_bytes_counts_no_rows() {
        let rows = |header| RowRange::parse(header).map(|range| (range.rows, range.total));
        assert_eq!(rows("items 10-19/25"), Some((10, Some(25))));
        assert_eq!(rows("0-999/*"), Some((1_000, None)));
        assert_eq!(rows("bytes 0-9/10"), None);
        assert_eq!(rows("*/0"), None);
    }
}
