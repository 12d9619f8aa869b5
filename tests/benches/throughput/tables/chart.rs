//! Bar chart of times, for `docs/reference/benchmarks.md`.

use std::fmt::Write as _;

const STYLE: &str = "text{font:13px system-ui,sans-serif;fill:#333}svg{background:#fff}
.ours{fill:#2b6cb0}.peer{fill:#a0aec0}
@media(prefers-color-scheme:dark){svg{background:#1a202c}text{fill:#ddd}.ours{fill:#63b3ed}.peer{fill:#718096}}";

/// Draws tasks, each with the seconds of geoclaim, and the name and the seconds of its peer.
pub(super) fn draw(tasks: &[(String, f64, &str, f64)]) -> String {
    let longest = tasks
        .iter()
        .map(|(_, a, _, b)| a.max(*b))
        .fold(0.0, f64::max);
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 {}" role="img"><title>Seconds of geoclaim and of its peers; shorter is better</title><style>{STYLE}</style>"#,
        68 * tasks.len() + 8
    );
    for (top, (task, ours, other, peer)) in (20..).step_by(68).zip(tasks) {
        let _ = write!(
            svg,
            r#"<text x="10" y="{top}" font-weight="600">{task}</text>"#
        );
        for (y, class, name, seconds) in [
            (top + 6, "ours", "geoclaim", ours),
            (top + 25, "peer", *other, peer),
        ] {
            let width = 560.0 * seconds / longest;
            let _ = write!(
                svg,
                r#"<text x="10" y="{line}">{name}</text><rect class="{class}" x="85" y="{y}" width="{width:.1}" height="16"/><text x="{:.1}" y="{line}">{seconds:.1} s</text>"#,
                width + 91.0,
                line = y + 13,
            );
        }
    }
    svg + "</svg>\n"
}
