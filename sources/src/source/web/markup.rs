//! Plain text of the descriptions of a service, which its editor often stores as HTML.

/// Elements that begin or end a line.
const BLOCKS: [&str; 9] = ["br", "div", "h1", "h2", "h3", "h4", "li", "p", "tr"];

/// The entities that the editor writes. The last one must be replaced last.
const ENTITIES: [(&str, &str); 6] = [
    ("&nbsp;", " "),
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&quot;", "\""),
    ("&#39;", "'"),
    ("&amp;", "&"),
];

/// Returns a text without its tags, if it has any that only HTML has.
pub(super) fn plain_text(text: &str) -> String {
    if !text.contains("</") && !text.to_ascii_lowercase().contains("<br") {
        return text.to_owned();
    }
    let mut pieces = text.split('<');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_tag = piece.starts_with(|it: char| it == '/' || it.is_ascii_alphabetic());
        let Some((tag, rest)) = piece.split_once('>').filter(|_| is_tag) else {
            plain.extend(["<", piece]);
            continue;
        };
        let name = tag.trim_start_matches('/').split([' ', '/']).next();
        if BLOCKS
            .iter()
            .any(|it| it.eq_ignore_ascii_case(name.unwrap_or_default()))
        {
            plain.push('\n');
        }
        plain += rest;
    }
    for (entity, letter) in ENTITIES {
        plain = plain.replace(entity, letter);
    }
    Vec::from_iter(plain.lines().map(str::trim).filter(|it| !it.is_empty())).join("\n")
}
