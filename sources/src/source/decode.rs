//! Converts text to UTF-8 while it is read.

use std::io::{self, BufRead as _, BufReader, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use geoclaim_common::{Message, Setting};

/// Size of the text that is converted at once, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// Returns the encoding with a name such as `windows-1252` or `Shift_JIS`.
pub(super) fn encoding_named(name: &str) -> Result<&'static Encoding, Message> {
    let label = match &*name.to_lowercase() {
        "latin-1" => "latin1",
        "macroman" | "mac-roman" => "macintosh",
        "cp932" => "shift_jis",
        "cp936" => "gbk",
        "cp949" => "euc-kr",
        _ => name,
    };
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
        let problem =
            message!("the encoding {name:?} is unknown; hint: name one such as windows-1252");
        Setting::InputEncoding.after(problem)
    })
}

/// Returns a reader that converts a text to UTF-8. Its encoding is that of its byte order mark, or
/// else the `named` one.
pub(super) fn decoded(
    mut text: Box<dyn Read + Send>,
    named: Option<&str>,
) -> io::Result<Box<dyn Read + Send>> {
    let mut start = Vec::new();
    text.by_ref().take(4).read_to_end(&mut start)?;

    // The byte order mark of UTF-32 begins like that of UTF-16. UTF-32 is passed on as it is, so that
    // a later error names it.
    let bom = if start == b"\xff\xfe\0\0" {
        None
    } else {
        Encoding::for_bom(&start)
    };
    let named = named
        .map(encoding_named)
        .transpose()
        .map_err(io::Error::other)?;
    let encoding = bom.map(|(encoding, _)| encoding).or(named);

    let rejoined = io::Cursor::new(start).chain(text);
    Ok(match encoding.filter(|encoding| *encoding != UTF_8) {
        None => Box::new(rejoined),
        Some(encoding) => Box::new(DecodedText {
            bytes: BufReader::with_capacity(PIECE_BYTES, rejoined),
            decoder: Some(encoding.new_decoder_with_bom_removal()),
            piece: io::Cursor::default(),
        }),
    })
}

/// Text that ends with an error at the first invalid bytes, instead of replacing them.
struct DecodedText<R> {
    bytes: BufReader<R>,
    /// `None` after the end.
    decoder: Option<Decoder>,
    piece: io::Cursor<Vec<u8>>,
}

impl<R: Read> Read for DecodedText<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.position() == self.piece.get_ref().len() as u64
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.bytes.fill_buf()?;
            let mut piece = vec![0; PIECE_BYTES];
            let is_end = bytes.is_empty();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut piece, is_end);
            if matches!(result, DecoderResult::Malformed(..)) {
                let name = decoder.encoding().name();
                let problem = message!(
                    "it is not valid {name}; hint: check that it is whole, or name its encoding"
                );
                return Err(io::Error::other(Setting::InputEncoding.after(problem)));
            }

            self.bytes.consume(read);
            piece.truncate(written);
            self.piece = io::Cursor::new(piece);
            if is_end {
                self.decoder = None;
            }
        }
        self.piece.read(buffer)
    }
}
