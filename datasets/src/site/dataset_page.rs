//! Page of a dataset. It shows nothing of the rules of a release, which can name a source and its left-out columns.

use geoclaim_geometry::wkb;
use geoclaim_table::description::{ColumnDescription, TableDescription};

use super::{
    RELEASES_SHOWN,
    html::{
        basic_facts, download_link, escaped, facts, isolated_text, number, page, paragraph, rights,
        stable_link, time, title_of,
    },
    locator,
};
use crate::{
    release::{ListedDataset, Release},
    status::DatasetStatus,
};

/// Puts the URL of the page into its commands. A store does not know under which URL it is served.
const SCRIPT: &str = include_str!("address.js");

/// Leads from the page to the store.
const ROOT: &str = "../../";

const RUST_VERSION: &str = env!("CARGO_PKG_RUST_VERSION");

/// Most coded values that are shown for a column.
const CODES: usize = 30;

/// Most tables whose columns are shown without a click.
const OPEN_TABLES: usize = 5;

/// What the page shows.
pub(super) struct DatasetPage<'a> {
    pub(super) summary: &'a ListedDataset,
    pub(super) status: &'a DatasetStatus,
    /// One for each table.
    pub(super) descriptions: &'a [TableDescription],
    /// The HTML with a few rows, for each of the first tables.
    pub(super) rows: &'a [String],
}

/// Returns the bounding box in WGS 84 of the tables that have one.
pub(super) fn extent_of(release: &Release) -> Option<[f64; 4]> {
    release
        .tables
        .iter()
        .filter(|table| !table.has_own_boxes)
        .filter_map(|table| table.extent)
        .reduce(wkb::joined)
}

impl DatasetPage<'_> {
    pub(super) fn html(&self) -> String {
        let title = title_of(&self.summary.about, &self.summary.name);
        let body = [
            format!(
                "<nav><a href=\"../index.html\">All datasets</a></nav>\n<h1>{}</h1>\n",
                isolated_text(title)
            ),
            paragraph(&self.summary.about.description),
            self.overview(),
            self.downloads(),
            self.commands(),
            self.tables(),
            self.releases(),
            format!("<script>\n{SCRIPT}</script>\n"),
        ];
        page(title, &body.concat())
    }

    fn overview(&self) -> String {
        let summary = self.summary;
        let mut entries = basic_facts(summary);
        if self.status.tables.is_empty() {
            entries.push(("Geometry", geometry_of(self.status)));
        } else {
            entries.push(("Tables", number(self.status.tables.len() as u64)));
        }
        if summary.about.licence.is_empty() {
            entries.push(("Licence", "not stated for the dataset".to_owned()));
        }
        entries.extend(rights(&summary.about));

        let map = summary.extent.map(locator::figure).unwrap_or_default();
        format!("<div class=\"overview\">\n{}{map}</div>\n", facts(&entries))
    }

    /// Returns the section with the links to the downloads, grouped by release; nothing if there
    /// are none.
    fn downloads(&self) -> String {
        let files = &self.summary.downloads;
        if files.is_empty() {
            return String::new();
        }

        let mut entries = String::new();
        let mut lifetime =
            "The file of a numbered release stays at most until two later ones are made."
                .to_owned();
        let stable: Vec<String> = files
            .iter()
            .filter_map(|file| stable_link(file, ROOT))
            .collect();
        if !stable.is_empty() {
            entries += &link_entry("Latest", &stable);
            lifetime.insert_str(0, "A link under “Latest” always gives the latest release. ");
        }
        for files in files.chunk_by(|a, b| a.release == b.release) {
            let links: Vec<String> = files.iter().map(|file| download_link(file, ROOT)).collect();
            entries += &link_entry(&format!("Release {}", files[0].release), &links);
        }

        format!(
            "<h2>Download</h2>\n<p>QGIS, GDAL and DuckDB open these files, also from their URLs. {lifetime}</p>\n<dl>\n{entries}</dl>\n"
        )
    }

    /// Returns the sections that show how to pull a copy, and how to install geoclaim.
    fn commands(&self) -> String {
        // A name that begins with a hyphen would be an option.
        let file = format!(
            "{}.gpkg",
            escaped(self.summary.name.trim_start_matches('-'))
        );
        let areas = if self.summary.extent.is_some() {
            " For a region, add <code>--aoi district.geojson</code>."
        } else {
            ""
        };

        format!(
            r#"<h2>Keep a copy up to date</h2>
<p>The program geoclaim makes a copy in a GeoPackage or in PostGIS.{areas}</p>
<pre><code>geoclaim pull <span id="address">URL-OF-THIS-PAGE</span> {file}</code></pre>
<p>Later, <code>geoclaim pull {file}</code> downloads only what has changed.</p>
<h2>Get the program</h2>
<p>geoclaim is open source, under the MIT or the Apache 2.0 licence. No package of it is published yet, so ask the publisher of this dataset for the program or for its source code.
With Rust {RUST_VERSION} or newer, a C compiler and the headers of OpenSSL, this command installs it from the folder of the source code:</p>
<pre><code>cargo install --path cli --locked --no-default-features --features cloud,parquet,postgis</code></pre>
<p>The file <code>docs/guides/install.md</code> in that folder has the other ways.</p>
"#
        )
    }

    fn rows_of(&self, table: usize) -> &str {
        self.rows.get(table).map_or("", String::as_str)
    }

    fn tables(&self) -> String {
        let tables = &self.status.tables;
        // Without named tables, the status itself describes the only table.
        if tables.is_empty() {
            return format!(
                "<h2>Rows and columns</h2>\n{}\n{}",
                self.rows_of(0),
                columns(self.status, &self.descriptions[0])
            );
        }

        let sections: String = tables
            .iter()
            .zip(self.descriptions)
            .enumerate()
            .map(|(index, (table, description))| self.table(index, table, description))
            .collect();
        format!("<h2>Tables</h2>\n{sections}")
    }

    /// Returns the section of the table with the index `index`, in a dataset with named tables.
    fn table(&self, index: usize, table: &DatasetStatus, description: &TableDescription) -> String {
        let about = &description.about;
        let mut entries = Vec::new();
        if !about.title.is_empty() {
            entries.push(("Title", isolated_text(&about.title)));
        }
        entries.push(("Features", number(table.features.unwrap_or(0))));
        entries.push(("Geometry", geometry_of(table)));
        if about.rights() != self.summary.about.rights() {
            entries.extend(rights(about));
        }

        let open = if self.status.tables.len() <= OPEN_TABLES {
            " open"
        } else {
            ""
        };
        format!(
            "<details{open}>\n<summary>{}</summary>\n{}{}{}\n{}</details>\n",
            isolated_text(table.table.as_deref().unwrap_or_default()),
            paragraph(&about.description),
            facts(&entries),
            self.rows_of(index),
            columns(table, description)
        )
    }

    /// Returns the section that lists the releases with their counts and messages.
    fn releases(&self) -> String {
        let releases = &self.status.releases;
        let mut items = String::new();
        for release in releases {
            items += &format!(
                "<li><strong>Release {}</strong> {}<br>{} added, {} changed, {} deleted; {} in all\n{}</li>\n",
                release.number,
                time(&release.time),
                number(release.added),
                number(release.changed),
                number(release.deleted),
                number(release.features),
                paragraph(&release.message)
            );
        }

        let mut html = format!("<h2>Releases</h2>\n<ul class=\"releases\">\n{items}</ul>\n");
        if releases.len() as u64 == RELEASES_SHOWN {
            html += "<p><code>geoclaim status</code> with the URL of this page lists any earlier ones.</p>\n";
        }
        html
    }
}

fn link_entry(term: &str, links: &[String]) -> String {
    format!("<dt>{term}</dt><dd>{}</dd>\n", links.join("<br>"))
}

fn geometry_of(table: &DatasetStatus) -> String {
    let Some(crs) = &table.crs else {
        return "none".to_owned();
    };
    let kind = table.geometry_type.as_deref().unwrap_or("several types");
    format!("{} in {}", escaped(kind), isolated_text(crs))
}

/// Returns an HTML table with the name and the type of each column, and with its meaning if any
/// column has one.
fn columns(table: &DatasetStatus, description: &TableDescription) -> String {
    if table.columns.is_empty() {
        return "<p>The features have no columns.</p>\n".to_owned();
    }

    let meanings: Vec<String> = table
        .columns
        .iter()
        .map(|column| {
            description
                .columns
                .get(&column.name)
                .map(meaning)
                .unwrap_or_default()
        })
        .collect();
    let has_meanings = meanings.iter().any(|meaning| !meaning.is_empty());

    let mut rows = String::new();
    for (column, meaning) in table.columns.iter().zip(&meanings) {
        let meaning = has_meanings.then(|| format!("<td>{meaning}</td>"));
        rows += &format!(
            "<tr><th scope=\"row\">{}</th><td>{}</td>{}</tr>\n",
            isolated_text(&column.name),
            isolated_text(&column.type_name()),
            meaning.unwrap_or_default()
        );
    }

    let meaning_header = if has_meanings { "<th>Meaning</th>" } else { "" };
    format!(
        "<table>\n<thead><tr><th>Column</th><th>Type</th>{meaning_header}</tr></thead>\n<tbody>\n{rows}</tbody>\n</table>\n"
    )
}

/// Returns the alias, the comment and the coded values of a column.
fn meaning(column: &ColumnDescription) -> String {
    let mut lines: Vec<String> = [&column.alias, &column.title, &column.comment]
        .into_iter()
        .filter(|text| !text.is_empty())
        .map(|text| isolated_text(text))
        .collect();
    lines.dedup();

    let codes: Vec<_> = column
        .domain
        .iter()
        .flat_map(|domain| &domain.rules)
        .filter(|rule| rule.kind == "enum")
        .collect();
    for code in codes.iter().take(CODES) {
        let value = isolated_text(code.value.as_deref().unwrap_or_default());
        let label = isolated_text(code.label.as_deref().unwrap_or_default());
        lines.push(format!("<code>{value}</code> {label}"));
    }
    if codes.len() > CODES {
        lines.push(format!(
            "and {} more values",
            number((codes.len() - CODES) as u64)
        ));
    }
    lines.join("<br>")
}
