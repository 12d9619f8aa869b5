//! Downloads a file, and gives it the name that its server gives it.

use std::path::Path;

use geoclaim_common::{
    Fault, FaultKind, platform,
    store::{SavedFile, Validators, WebInput},
};
use percent_encoding::percent_decode_str;
use url::Url;

use super::{
    AnswerFacts, Fetched, FetchedFile, address::without_secrets, downloaded_text::encoding_of,
    page_signs::page_of, unpack::unpacked,
};
use crate::{
    read::{Remedy, file_start},
    source::{files::format_of, names::shell_word},
};

/// Maximum length of the name of a file, in characters. File systems allow 255 bytes.
const NAME_LETTERS: usize = 60;

/// Returns `None` if the server still has the `known` file.
pub(super) async fn fetch(
    input: &WebInput,
    folder: &Path,
    known: Option<&Validators>,
) -> Result<Option<Fetched>, Fault> {
    let unnamed = folder.join(".download");
    let Some(saved) = input.save(&unnamed, known).await? else {
        return Ok(None);
    };
    let start = file_start(&unnamed).unwrap_or_default();
    let path = folder.join(with_ending(name_of(input.address(), &saved), &start));
    platform::replace(&unnamed, &path)
        .map_err(|error| input.fault(FaultKind::Unavailable, format_args!("{error}; try again")))?;
    let path = unpacked(input, path).await?;
    let start = file_start(&path).unwrap_or_default();
    let refusal = format_of(&path).and_then(|format| match (format.remedy, format.name) {
        (Remedy::Download, _) => Some(format!(
            "{}, and use the address of the data itself; a login page needs a token in the address, or a password in ~/.netrc",
            format.refusal(&start, "FILE")
        )),
        (Remedy::Command(_), _) => Some(by_hand(input, &format.refusal(&start, "FILE"))),
        (_, name @ ("Shapefile" | "MapInfo file")) => Some(format!(
            "it is one of the several files of a {name}; use the address of a ZIP archive that has them all"
        )),
        _ => None,
    });
    if let Some(refusal) = refusal {
        return Err(input.fault(FaultKind::Configuration, refusal));
    }
    let content_type = saved.header("Content-Type").unwrap_or_default();
    let answer = AnswerFacts {
        encoding: encoding_of(&path, &content_type),
        page: Some(page_of(input.address(), &saved, &path)),
    };
    let file = FetchedFile {
        path,
        validators: saved.validators,
        service: None,
    };
    Ok(Some(Fetched { file, answer }))
}

/// Adds the download to a refusal whose command works on `FILE`.
pub(super) fn by_hand(input: &WebInput, refusal: &str) -> String {
    let address = match input.address().query() {
        // It can be a token.
        Some(_) => "ADDRESS".to_owned(),
        None => shell_word(without_secrets(input.address()).as_ref()),
    };
    format!("{refusal}\nwhere FILE is a download of it:\n  curl -fL -o FILE {address}")
}

/// Returns the first name that has an ending. That in the address comes first, because a table is named after its file,
/// and the other names often have a date.
fn name_of(address: &Url, saved: &SavedFile) -> String {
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
