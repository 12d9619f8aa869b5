//! The few rows of each table that the page of a dataset shows.
//!
//! They are the only values of features in a page. Comments around them name their release, so
//! that they can be found again: to spare reading them twice, and to remove them if the dataset
//! withholds more. That also holds for a page that someone has edited.

use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{Rows, TableKey};

use super::{
    DatasetSite, PAGE,
    html::{isolated_text, number},
    own_file::StoredPage,
};
use crate::{
    Notice, StateProgress,
    base::values::FieldValue,
    release::{Release, ReleasedTable},
};

/// Most rows of a table.
const ROWS: usize = 5;

/// Most columns of a table.
const COLUMNS: usize = 40;

/// Most characters of a value.
const LETTERS: usize = 60;

/// Most tables that have rows on a page. Each costs some requests in each release.
const TABLES: usize = 20;

/// Most tables that are read at the same time.
const TABLES_AT_ONCE: usize = 8;

/// Start of the comment before the rows. The digest of their release follows.
const START: &str = "<!-- geoclaim removes these rows once they may have withheld values: ";

const END: &str = "<!-- end of the rows -->";

/// The rows of one table in a page, with the comments around them.
struct RowBlock<'a> {
    range: Range<usize>,
    /// The digest of their release.
    digest: &'a str,
}

impl<'a> RowBlock<'a> {
    fn at(page: &'a str, start: usize) -> Option<Self> {
        let (inside, _) = page[start..].split_once(END)?;
        Some(Self {
            range: start..start + inside.len() + END.len(),
            digest: inside.strip_prefix(START)?.split(' ').next()?,
        })
    }
}

fn blocks_in(page: &str) -> Vec<RowBlock<'_>> {
    let mut blocks: Vec<_> = page
        .match_indices(START)
        .filter_map(|(start, _)| RowBlock::at(page, start))
        .collect();
    // An editor can have removed the end of one.
    blocks.dedup_by_key(|block| block.range.end);
    blocks
}

impl DatasetSite {
    /// Removes the rows that may show what the latest release withholds. Returns those of the
    /// latest release, if our own page has all of them. `releases` begin with the latest.
    pub(super) async fn withdraw_rows(
        &self,
        releases: &[Release],
    ) -> Result<Option<Vec<String>>, Fault> {
        let key = self.files.0.below(PAGE);
        let Some(page) = StoredPage::read(&self.files.0, &key).await? else {
            return Ok(None);
        };

        let blocks = blocks_in(&page.text);
        let latest = &releases[0];
        if page.is_own
            && blocks.len() == latest.tables.len().min(TABLES)
            && blocks.iter().all(|block| block.digest == latest.digest)
        {
            let texts = blocks
                .into_iter()
                .map(|block| page.text[block.range].to_owned());
            return Ok(Some(texts.collect()));
        }

        let mut text = page.text.clone();
        // From the end, so that a removal does not shift the ranges of the other blocks.
        for block in blocks.into_iter().rev() {
            if !self.may_stay(block.digest, releases).await? {
                text.replace_range(block.range, "");
            }
        }
        if text != page.text {
            page.replace(&self.files.0, &key, &text).await?;
        }
        Ok(None)
    }

    /// Returns the HTML with the rows of the first tables. It is empty for one that cannot be read.
    pub(super) async fn sample_rows(&self, release: &Release) -> Vec<String> {
        let reads: Vec<_> = release
            .tables
            .iter()
            .take(TABLES)
            .map(|table| self.rows_of(table, &release.digest))
            .collect();
        stream::iter(reads).buffered(TABLES_AT_ONCE).collect().await
    }

    /// Reads a few rows of a table, and returns their HTML between the comments that name their
    /// release. It is empty if they cannot be read.
    async fn rows_of(&self, table: &ReleasedTable, digest: &str) -> String {
        let files = self.files.clone();
        let scanned = table.clone();
        let progress = StateProgress::default().in_spool(&self.spool);
        let sample = Worker::run(&progress, move |worker| {
            files.scan(&scanned, worker).sample(ROWS)
        })
        .await;

        match sample {
            Ok(rows) => format!("{START}{digest} -->\n{}{END}", html(table, rows)),
            // A check of the dataset reports damage, and says how to repair it.
            Err(fault) if fault.kind == FaultKind::Corrupt => String::new(),
            Err(fault) => {
                let cause = format!("cannot read rows for the page: {}", fault.one_line());
                self.notices.give(Notice::SiteBehind { cause });
                String::new()
            }
        }
    }
}

/// Returns sample rows as an HTML table with a caption. Each of `rows` is a batch of one row.
fn html(table: &ReleasedTable, mut rows: Vec<Rows>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    // By length first, so that integer ids are in numeric order.
    rows.sort_by(|a, b| (a.id(0).len(), a.id(0)).cmp(&(b.id(0).len(), b.id(0))));
    let all_names = table.column_names();
    let names = &all_names[..all_names.len().min(COLUMNS)];
    let shows_id_column = matches!(&table.schema.key, TableKey::Column(key) if names.contains(key));

    let mut header = String::from(if shows_id_column { "" } else { "<th>Id</th>" });
    header.extend(
        names
            .iter()
            .map(|name| format!("<th>{}</th>", isolated_text(name))),
    );

    let mut body = String::new();
    for row in &rows {
        body += "<tr>";
        if !shows_id_column {
            body += &cell(&FieldValue::Text(row.id(0).to_owned()));
        }
        body.extend((0..names.len()).map(|column| cell(&FieldValue::at(row, column, 0))));
        body += "</tr>\n";
    }

    let mut caption = format!("Rows: {} of {}", rows.len(), number(table.tally.features));
    if names.len() < all_names.len() {
        caption += &format!("; columns: {COLUMNS} of {}", number(all_names.len() as u64));
    }
    format!(
        "<figure>\n<div class=\"rows\" tabindex=\"0\"><table>\n<thead><tr>{header}</tr></thead>\n<tbody>\n{body}</tbody>\n</table></div>\n<figcaption>{caption}</figcaption>\n</figure>\n"
    )
}

fn cell(value: &FieldValue) -> String {
    let Some(text) = value.text() else {
        return "<td class=\"null\">null</td>".to_owned();
    };
    match text.char_indices().nth(LETTERS) {
        Some((end, _)) => format!("<td>{}…</td>", isolated_text(&text[..end])),
        None => format!("<td>{}</td>", isolated_text(text)),
    }
}
