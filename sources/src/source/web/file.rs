//! Downloads a file, and prepares it for the readers.

use std::path::Path;

use geoclaim_common::{
    Fault, FaultKind, Message, platform,
    store::{SavedFile, Setback, Validators, WebFailure, WebInput},
};

use super::{
    FetchedFile,
    downloaded_text::encoding_of,
    file_name::{choose_file_name, with_extension},
    page_signs::{detect_pagination, socrata_export},
    reported_error::ErrorMembers,
    unpack::{unpack, with_download_hint},
};
use crate::{
    read::{Remedy, file_start},
    source::files::format_of,
};

/// Maximum length of a response that can be an error in place of the file, in bytes.
const ERROR_BYTES: u64 = 16 << 10;

/// Downloads a file into `folder`, names and unpacks it, and refuses formats that cannot be read.
/// Returns `None` if the server still has the `known` file.
pub(super) async fn fetch(
    input: &WebInput,
    folder: &Path,
    known: Option<&Validators>,
) -> Result<Option<FetchedFile>, Fault> {
    let temporary_path = folder.join(".download");
    let Some(saved) = save_data(input, &temporary_path, known).await? else {
        return Ok(None);
    };

    let packed_start = file_start(&temporary_path).unwrap_or_default();
    let path = folder.join(with_extension(
        choose_file_name(input.address(), &saved),
        &packed_start,
    ));
    platform::replace(&temporary_path, &path).map_err(|error| {
        input.fault(FaultKind::Unavailable, message!("{error}; hint: try again"))
    })?;

    let path = unpack(input, path).await?;
    let start = file_start(&path).unwrap_or_default();
    let refusal =
        refusal_of_format(input, &path, &start).or_else(|| refusal_of_socrata(&saved, &start));
    if let Some(refusal) = refusal {
        return Err(input.fault(FaultKind::Configuration, refusal));
    }

    let content_type = saved.header("Content-Type").unwrap_or_default();
    Ok(Some(FetchedFile {
        encoding: encoding_of(&path, &content_type),
        page: Some(detect_pagination(input.address(), &saved, &path)),
        path,
        validators: saved.validators,
        service: None,
    }))
}

/// Downloads the file, and retries after the transient errors that the server sends in its place.
async fn save_data(
    input: &WebInput,
    path: &Path,
    known: Option<&Validators>,
) -> Result<Option<SavedFile>, Fault> {
    let mut retries = input.retries();
    loop {
        let Some(saved) = input.save(path, known).await? else {
            return Ok(None);
        };
        match transient_error(input, path) {
            Some(failure) => retries.wait(failure).await?,
            None => return Ok(Some(saved)),
        }
    }
}

/// Returns the failure if the file at `path` is an error in JSON that a retry can overcome, such as
/// a quota or an outage. Other errors are left for the readers to refuse.
fn transient_error(input: &WebInput, path: &Path) -> Option<WebFailure> {
    if std::fs::metadata(path).ok()?.len() > ERROR_BYTES {
        return None;
    }

    let json = std::fs::read(path).ok()?;
    let error = serde_json::from_slice::<ErrorMembers>(&json)
        .ok()?
        .error()?;

    let setback = error.quota().or(match error.code {
        Some(502 | 503) => Some(Setback::Outage),
        Some(408 | 500 | 504) => Some(Setback::Failed),
        _ => None,
    })?;
    let cause = message!(
        "the server reports {}; hint: try again later",
        error.shown()
    );
    let fault = input.fault(FaultKind::Unavailable, cause);
    Some(WebFailure { fault, setback })
}

/// Returns why the format of a download is not read. `start` has the first bytes of the file.
fn refusal_of_format(input: &WebInput, path: &Path, start: &[u8]) -> Option<Message> {
    let format = format_of(path)?;
    match (format.remedy, format.name) {
        (Remedy::Download, _) => Some(message!(
            "{}, and use the address of the data itself; a login page needs a token in the address, or a password in ~/.netrc",
            format.refusal(start, "FILE")
        )),
        (Remedy::Command(_), _) => Some(with_download_hint(input, format.refusal(start, "FILE"))),
        (_, name @ ("Shapefile" | "MapInfo file")) => Some(message!(
            "it is one of the several files of a {name}; hint: use the address of a ZIP archive that has them all"
        )),
        _ => None,
    }
}

/// Returns why the plain JSON of Socrata is not read.
fn refusal_of_socrata(saved: &SavedFile, start: &[u8]) -> Option<Message> {
    let export = socrata_export(saved)?;
    let has_features = memchr::memmem::find(start, b"\"Feature\"").is_some();
    (start.trim_ascii_start().starts_with(b"[") && !has_features).then(|| {
        message!(
            "it is plain JSON from the API of Socrata, not GeoJSON; hint: use the full export {export}"
        )
    })
}
