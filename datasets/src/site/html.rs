//! The frame that all pages share, and the spelling of their values.

use geoclaim_table::description::About;

use crate::release::{DatasetDownload, ListedDataset};

const STYLE: &str = include_str!("style.css");

/// A browser then loads nothing for a page, whatever it contains.
const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:";

/// Returns a whole page. `title` is text, and `body` is HTML.
pub(super) fn page(title: &str, body: &str) -> String {
    let title = escaped(title);
    format!(
        r#"<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="{POLICY}">
<link rel="icon" href="data:,">
<title>{title}</title>
<style>
{STYLE}</style>
</head>
<body>
<main>
{body}</main>
</body>
</html>
"#
    )
}

/// Returns a text as the content of an element or of a quoted attribute.
pub(super) fn escaped(text: &str) -> String {
    let mut html = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => html += "&amp;",
            '<' => html += "&lt;",
            '>' => html += "&gt;",
            '"' => html += "&quot;",
            '\'' => html += "&#39;",
            '\r' => {}
            '\n' | '\t' => html.push(letter),
            _ if letter.is_control() => html.push(char::REPLACEMENT_CHARACTER),
            _ => html.push(letter),
        }
    }
    html
}

/// Returns a text of the publisher, whose direction of writing must not change that of its neighbours.
pub(super) fn isolated_text(text: &str) -> String {
    format!("<bdi>{}</bdi>", escaped(text))
}

/// Returns a paragraph with a text of the publisher; nothing for an empty one.
pub(super) fn paragraph(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!("<p class=\"text\" dir=\"auto\">{}</p>\n", escaped(text))
}

/// Returns a list of terms, each with its HTML.
pub(super) fn facts(entries: &[(&str, String)]) -> String {
    let rows: String = entries
        .iter()
        .map(|(term, html)| format!("<dt>{term}</dt><dd>{html}</dd>\n"))
        .collect();
    format!("<dl>\n{rows}</dl>\n")
}

/// Returns those of the licence and the attribution that are known, as [`facts`] takes them.
pub(super) fn rights(about: &About) -> Vec<(&'static str, String)> {
    [
        ("Licence", &about.licence),
        ("Attribution", &about.attribution),
    ]
    .into_iter()
    .filter(|(_, text)| !text.is_empty())
    .map(|(term, text)| (term, isolated_text(text)))
    .collect()
}

/// Returns the name, the release and the size of a dataset, as [`facts`] takes them.
pub(super) fn basic_facts(dataset: &ListedDataset) -> Vec<(&'static str, String)> {
    vec![
        ("Name", isolated_text(&dataset.name)),
        (
            "Release",
            format!("{} of {}", dataset.release, time(&dataset.time)),
        ),
        ("Features", number(dataset.features)),
    ]
}

/// Returns the title of a dataset, or else its name.
pub(super) fn title_of<'a>(about: &'a About, name: &'a str) -> &'a str {
    if about.title.is_empty() {
        name
    } else {
        &about.title
    }
}

/// Returns a number with separators between its thousands.
pub(super) fn number(count: u64) -> String {
    match count {
        ..1_000 => count.to_string(),
        _ => format!("{},{:03}", number(count / 1_000), count % 1_000),
    }
}

/// Returns the day and the minute of a time in RFC 3339.
pub(super) fn time(rfc_3339: &str) -> String {
    let shown = rfc_3339.get(..16).unwrap_or(rfc_3339).replace('T', " ");
    format!(
        "<time datetime=\"{}\">{} UTC</time>",
        escaped(rfc_3339),
        escaped(&shown)
    )
}

/// Returns the link to a download. `root` leads from the page to the store.
pub(super) fn download_link(file: &DatasetDownload, root: &str) -> String {
    link(file, &file.path, root)
}

/// Does the same for its copy whose name stays, if it has one.
pub(super) fn stable_link(file: &DatasetDownload, root: &str) -> Option<String> {
    file.latest.as_deref().map(|path| link(file, path, root))
}

fn link(file: &DatasetDownload, path: &str, root: &str) -> String {
    let format = if file.path.ends_with(".gpkg") {
        "GeoPackage"
    } else {
        "GeoParquet"
    };
    let table = file
        .table
        .as_deref()
        .map(|name| format!("{}: ", isolated_text(name)));
    format!(
        "<a href=\"{}\">{}{format}, {}</a>",
        escaped(&format!("{root}./{path}")),
        table.unwrap_or_default(),
        bytesize::ByteSize(file.bytes).display().si()
    )
}
