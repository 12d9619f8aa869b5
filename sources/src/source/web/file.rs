//! Downloads a file, and prepares it for the readers.

use std::path::Path;

use geoclaim_common::{
    Fault, FaultKind, platform,
    store::{Validators, WebInput},
};

use super::{
    AnswerFacts, Fetched, FetchedFile,
    downloaded_text::encoding_of,
    file_name::{name_of, with_ending},
    page_signs::page_of,
    unpack::{by_hand, unpacked},
};
use crate::{
    read::{Remedy, file_start},
    source::files::format_of,
};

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
