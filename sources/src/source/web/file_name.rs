//! Gives a download the name that its server gives it.

use geoclaim_common::store::SavedFile;
use percent_encoding::percent_decode_str;
use url::Url;

/// Maximum length of the name of a file, in characters. File systems allow 255 bytes.
const NAME_LETTERS: usize = 60;

/// Returns the first name that has an ending. That in the address comes first, because a table is named after its file,
/// and the other names often have a date.
pub(super) fn name_of(address: &Url, saved: &SavedFile) -> String {
    let last_of = |url: &Url| Some(url.path_segments()?.next_back()?.to_owned());
    let offered = saved.disposition.as_deref().and_then(name_in_disposition);
    let names = [last_of(address), offered, last_of(&saved.url)];
    let names = Vec::from_iter(names.iter().flatten().map(|it| harmless(it)));
    let is_script = |name: &str| {
        [".php", ".aspx", ".ashx", ".jsp"]
            .iter()
            .any(|it| name.ends_with(it))
    };
    let with_ending = names.iter().find(|it| it.contains('.') && !is_script(it));
    let name = with_ending.or(names.iter().find(|it| !it.is_empty()));
    name.map_or_else(|| "download".to_owned(), String::clone)
}

fn name_in_disposition(header: &str) -> Option<String> {
    let value = |start: &str| {
        header
            .split(';')
            .find_map(|it| it.trim().strip_prefix(start))
    };
    let encoded = value("filename*=").and_then(|it| it.rsplit('\'').next());
    Some(encoded.or(value("filename="))?.trim_matches('"').to_owned())
}

/// Returns a name that is no path, no pattern and no hidden file.
pub(super) fn harmless(name: &str) -> String {
    let name = percent_decode_str(name).decode_utf8_lossy();
    let name = name.rsplit(['/', '\\']).next().unwrap_or_default();
    let is_plain = |letter: char| letter.is_alphanumeric() || ".-".contains(letter);
    let excess = name.chars().count().saturating_sub(NAME_LETTERS);
    let letters = name.chars().skip(excess);
    let plain = String::from_iter(letters.map(|it| if is_plain(it) { it } else { '_' }));
    plain.trim_start_matches(['.', '_', '-']).to_owned()
}

/// Adds the ending without which GDAL does not open a format.
pub(super) fn with_ending(name: String, start: &[u8]) -> String {
    let endings = [(&b"fgb\x03"[..], ".fgb"), (b"SQLite format 3\0", ".gpkg")];
    match endings.iter().find(|(magic, _)| start.starts_with(magic)) {
        Some((_, ending)) if !name.contains('.') => name + ending,
        _ => name,
    }
}
