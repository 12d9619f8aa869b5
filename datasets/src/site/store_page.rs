//! Page of a store.

use super::html::{
    basic_facts, download_link, escaped, facts, isolated_text, page, paragraph, rights,
    stable_link, title_of,
};
use crate::{
    base::shortened,
    release::{DatasetList, ListedDataset},
};

/// Most characters of a description. The page of its dataset has the rest.
const DESCRIPTION_LETTERS: usize = 400;

/// Most downloads of a dataset. Its page has any number.
const LINKS: usize = 6;

/// Returns the page. `root` leads from it to the store.
pub(super) fn html(list: &DatasetList, root: &str) -> String {
    let entries: String = list
        .datasets
        .iter()
        .map(|dataset| entry(dataset, root))
        .collect();
    page("Datasets", &format!("<h1>Datasets</h1>\n{entries}"))
}

/// Returns the HTML of one dataset in the list: its title, description, facts and latest downloads.
fn entry(dataset: &ListedDataset, root: &str) -> String {
    let mut entries = basic_facts(dataset);
    entries.extend(rights(&dataset.about));
    let links: Vec<String> = dataset
        .downloads
        .iter()
        .filter(|file| file.release == dataset.release)
        .map(|file| stable_link(file, root).unwrap_or_else(|| download_link(file, root)))
        .collect();
    if (1..=LINKS).contains(&links.len()) {
        entries.push(("Download", links.join("<br>")));
    }

    let url = format!("{root}./{}", dataset.page.as_deref().unwrap_or_default());
    format!(
        "<article>\n<h2><a href=\"{}\">{}</a></h2>\n{}{}</article>\n",
        escaped(&url),
        isolated_text(title_of(&dataset.about, &dataset.name)),
        paragraph(&shortened(&dataset.about.description, DESCRIPTION_LETTERS)),
        facts(&entries)
    )
}
