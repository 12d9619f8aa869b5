//! Unpacks a download as far as the readers need it, and checks that its content meets the limit of a download.

use std::{
    fs::File,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use geoclaim_common::{Fault, FaultKind, Message, ToMessage, store::WebInput};

use super::{
    address::without_secrets,
    file_name::{sanitized, with_extension},
};
use crate::{
    read::{OtherFormat, Remedy, START_BYTES, file_start, is_compressed},
    source::{
        decompress::decompressed,
        names::{extension, shell_word},
        zip::{self, ZipContent},
    },
};

/// Maximum number of archives or compressions around the data. An archive can contain itself.
const MAX_DEPTH: usize = 4;

/// Number of bytes that are unpacked before the job can be stopped.
const PIECE_BYTES: usize = 256 << 10;

/// Removes the compressions and archives around a download, and returns the file to read. Text stays
/// compressed, because its readers decompress it as they go.
pub(super) async fn unpack(input: &WebInput, mut file: PathBuf) -> Result<PathBuf, Fault> {
    for _ in 0..=MAX_DEPTH {
        let start = file_start(&file).unwrap_or_default();
        let inner = if is_compressed(&start) {
            // The size limit applies to the unpacked content alone, so its count starts again.
            input.restart_count();
            decompress_file(input, &file).await?
        } else if OtherFormat::of(&start).is_some_and(|format| format.remedy == Remedy::Zip) {
            input.restart_count();
            extract_from_archive(input, &file).await?
        } else {
            None
        };
        let Some(inner) = inner else {
            return Ok(file);
        };

        // A failure does not matter, because the whole folder is deleted in the end.
        let _ = std::fs::remove_file(&file);
        file = inner;
    }

    let cause =
        message!("it is packed more than {MAX_DEPTH} times; hint: download and unpack it yourself");
    Err(input.fault(FaultKind::Malformed, cause))
}

/// Decompresses a file, and returns the new one. Returns `None` for text, which is only counted
/// against the size limit of the download.
async fn decompress_file(input: &WebInput, file: &Path) -> Result<Option<PathBuf>, Fault> {
    let mut plain = File::open(file)
        .and_then(|packed| decompressed(packed, u64::MAX))
        .map_err(|error| unpack_error(input, &error))?;
    let start = read_start(input, &mut plain)?;

    let is_text = match OtherFormat::of(&start) {
        // The readers of text take UTF-16.
        Some(format) => format.remedy == Remedy::Csv || format.name == "text in UTF-16",
        None => !is_compressed(&start),
    };
    if is_text {
        copy(input, start.chain(plain), io::sink()).await?;
        return Ok(None);
    }

    let name = match &*extension(file) {
        "gz" | "zst" => file.file_stem(),
        _ => file.file_name(),
    };
    let name = name.unwrap_or_default().to_string_lossy();
    save(input, start.chain(plain), file, &name).await.map(Some)
}

/// Extracts the member of a ZIP archive that is itself an archive or compressed. Returns `None` if
/// the archive can be read as it is, after checking that its members fit the size limit.
async fn extract_from_archive(input: &WebInput, file: &Path) -> Result<Option<PathBuf>, Fault> {
    // The reader of archives says what is wrong with it.
    let (Ok(content), Ok(mut archive)) = (zip::content_of(file), zip::open(file)) else {
        return Ok(None);
    };

    match content {
        ZipContent::Data => {}
        ZipContent::Packed { index, name } => {
            let member = archive
                .by_index(index)
                .map_err(|error| unpack_error(input, &error.into()))?;
            return save(input, member, file, &sanitized(&name)).await.map(Some);
        }
        ZipContent::Other { refusal } => {
            return Err(input.fault(
                FaultKind::Configuration,
                with_download_hint(input, &refusal),
            ));
        }
    }

    // The sizes in the directory of an archive can be false.
    let mut extracted_bytes = 0;
    for index in 0..archive.len() {
        let Ok(mut member) = archive.by_index(index) else {
            continue;
        };
        let is_text = member.name().is_ok_and(|name| zip::is_text(&name));
        let counted = count_member(input, &mut member).await;
        match counted {
            // Text is read straight from the archive, so it needs no room on the disk.
            Ok(bytes) if !is_text => extracted_bytes += bytes,
            // A damaged member matters only if it is read.
            Err(fault) if fault.kind != FaultKind::Malformed => return Err(fault),
            _ => {}
        }
    }
    input.check_disk_space(extracted_bytes)?;
    Ok(None)
}

/// Returns the size of a member. The readers also unpack one that is compressed itself.
async fn count_member(input: &WebInput, mut member: impl Read) -> Result<u64, Fault> {
    let start = read_start(input, &mut member)?;
    let content = start.chain(member);
    if start.starts_with(crate::read::GZIP) {
        copy(
            input,
            flate2::read::MultiGzDecoder::new(content),
            io::sink(),
        )
        .await
    } else if is_compressed(&start) {
        let plain = zstd::Decoder::new(content).map_err(|error| unpack_error(input, &error))?;
        copy(input, plain, io::sink()).await
    } else {
        copy(input, content, io::sink()).await
    }
}

fn read_start(input: &WebInput, from: impl Read) -> Result<Vec<u8>, Fault> {
    let mut start = Vec::new();
    from.take(START_BYTES as u64)
        .read_to_end(&mut start)
        .map_err(|error| unpack_error(input, &error))?;
    Ok(start)
}

/// Writes the content of a `packed` file into a new folder beside it.
async fn save(
    input: &WebInput,
    mut from: impl Read,
    packed: &Path,
    name: &str,
) -> Result<PathBuf, Fault> {
    let start = read_start(input, &mut from)?;
    let folder = packed.with_file_name(".unpacked");
    let path = folder.join(with_extension(name.to_owned(), &start));
    let file = std::fs::create_dir(&folder)
        .and_then(|()| File::create(&path))
        .map_err(|error| input.unsaved(&error))?;
    copy(input, start.chain(from), file).await?;
    Ok(path)
}

/// Copies in pieces that count towards the limit of the download. Returns the number of bytes.
async fn copy(input: &WebInput, mut from: impl Read, mut to: impl Write) -> Result<u64, Fault> {
    let mut piece = Vec::new();
    let mut bytes = 0;
    loop {
        piece.clear();
        let read = from
            .by_ref()
            .take(PIECE_BYTES as u64)
            .read_to_end(&mut piece)
            .map_err(|error| unpack_error(input, &error))?;
        if read == 0 {
            return Ok(bytes);
        }

        input.count_bytes(piece.len())?;
        to.write_all(&piece)
            .map_err(|error| input.unsaved(&error))?;
        bytes += piece.len() as u64;
        tokio::task::yield_now().await;
    }
}

/// Adds a `curl` command to a refusal whose advice works on a local `FILE`.
pub(super) fn with_download_hint(input: &WebInput, refusal: impl ToMessage) -> Message {
    let address = match input.address().query() {
        // The query can hold a token.
        Some(_) => "ADDRESS".to_owned(),
        None => shell_word(without_secrets(input.address()).as_ref()),
    };
    message!("{refusal}; hint: where FILE is a download of it:\n  curl -fL -o FILE {address}")
}

fn unpack_error(input: &WebInput, error: &io::Error) -> Fault {
    let cause =
        message!("it cannot be unpacked ({error}); hint: try again later, or tell its owner");
    input.fault(FaultKind::Malformed, cause)
}
