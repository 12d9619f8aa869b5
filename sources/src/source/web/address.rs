//! Recognises URLs, and refuses those whose completeness geoclaim cannot check.

use geoclaim_common::{Fault, Message};
use url::Url;

use crate::source::names::{shell_word, split_layer};

/// Prefixes by which GDAL chooses a driver for a URL.
const DRIVERS: [&str; 3] = ["WFS:", "OAPIF:", "ESRIJSON:"];

fn strip_prefix_ignoring_case<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Splits an input into its driver prefix and its URL. The prefix is empty if there is none.
fn split_driver(text: &str) -> (&'static str, &str) {
    DRIVERS
        .into_iter()
        .find_map(|driver| Some((driver, strip_prefix_ignoring_case(text, driver)?)))
        .unwrap_or(("", text))
}

/// Returns whether an input is a web address.
pub fn is_address(text: &str) -> bool {
    let (_, url) = split_driver(text);
    ["https://", "http://"]
        .iter()
        .any(|scheme| strip_prefix_ignoring_case(url, scheme).is_some())
}

/// Returns a URL without its credentials, and without its query, which can hold a token.
pub(super) fn without_secrets(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}

fn url_of(text: &str) -> Result<Url, url::ParseError> {
    let (url, _) = split_layer(split_driver(text).1.as_ref());
    Url::parse(&url.to_string_lossy())
}

/// Returns the URL of an input as messages show it: without secrets.
pub(in crate::source) fn shown(text: &str) -> String {
    url_of(text).map_or_else(
        |_| "the web address".to_owned(),
        |url| without_secrets(&url),
    )
}

/// Parses the URL of an input. Refuses one with credentials, and that of a WFS or an OGC API,
/// which would give only one page. `accepts_page` allows such a URL if it has no driver prefix.
pub(super) fn checked_url(text: &str, accepts_page: bool) -> Result<Url, Fault> {
    let refusal =
        |why: Message| Fault::configuration(message!("cannot read {}: {why}", shown(text)));
    let mut url = url_of(text).map_err(|error| refusal(message!("{error}; hint: correct it")))?;

    if !url.username().is_empty() || url.password().is_some() {
        return Err(refusal(message!(
            "it contains credentials; hint: write the user and the password into ~/.netrc"
        )));
    }
    url.set_fragment(None);

    let (driver, _) = split_driver(text);
    if accepts_page && driver.is_empty() {
        return Ok(url);
    }

    let is_wfs =
        parameter(&url, &["service"]).is_some_and(|service| service.eq_ignore_ascii_case("wfs"));
    if driver == "WFS:" || is_wfs {
        let layer = parameter(&url, &["typename", "typenames"]);
        let layer = shell_word(layer.as_deref().unwrap_or("LAYER").as_ref());
        let advice = gdal_advice(&format!("WFS:{}", without_secrets(&url)), &layer);
        return Err(refusal(message!(
            "it is a WFS, which has pages; hint: {advice}"
        )));
    }

    if driver == "OAPIF:" || collection_of(&url).is_some() {
        let advice = advice_for_pages(url.as_str());
        return Err(refusal(message!(
            "it is an OGC API, which has pages; hint: {advice}"
        )));
    }
    Ok(url)
}

/// Returns the value of the first query parameter that has one of the lowercase `names`.
pub(super) fn parameter(url: &Url, names: &[&str]) -> Option<String> {
    url.query_pairs()
        .find(|(name, _)| names.contains(&&*name.to_lowercase()))
        .map(|(_, value)| value.into_owned())
}

/// Returns the URL of an OGC API collection, if `url` is that of its items.
fn collection_of(url: &Url) -> Option<String> {
    let items = without_secrets(url);
    let (collection, last) = items.trim_end_matches('/').rsplit_once('/')?;
    let (parent, _) = collection.rsplit_once('/')?;
    let is_items = last.split('.').next() == Some("items") && parent.ends_with("/collections");
    is_items.then(|| collection.to_owned())
}

/// Returns what to do with an address that gives only one page of GeoJSON.
pub fn advice_for_pages(address: &str) -> Message {
    if let Some(collection) = url_of(address).ok().as_ref().and_then(collection_of) {
        return gdal_advice(&format!("OAPIF:{collection}"), "");
    }
    let layer = if address.contains("/collections/") {
        ""
    } else {
        "COLLECTION"
    };
    gdal_advice(&format!("OAPIF:{}", shown(address)), layer)
}

/// Returns the advice to let GDAL fetch all pages. It uses a file, because in a pipe the job would
/// begin before the exit status of GDAL is known.
fn gdal_advice(dataset: &str, layer: &str) -> Message {
    let input = format!("{} {layer}", shell_word(dataset.as_ref()));
    message!(
        "let GDAL write them all into a file, and use that only if GDAL succeeds:\n  ogr2ogr layer.gpkg {} && geoclaim COMMAND layer.gpkg …",
        input.trim_end()
    )
}
