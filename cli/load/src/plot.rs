//! Draws a load test as an SVG image: events per second and latencies, or the lag of each group.

use std::fmt::Write as _;

use crate::{SecondOfRun, groups::GroupResult};

/// Width of the image, in pixels.
const WIDTH: f64 = 960.0;

/// Top of the first panel, and the distance to that of the next.
const TOP: f64 = 40.0;
const PANEL_HEIGHT: f64 = 250.0;

/// Left and right edge of all panels.
const LEFT: f64 = 70.0;
const RIGHT: f64 = WIDTH - 20.0;

/// Colours for light and dark backgrounds.
const STYLE: &str = "text{font:13px system-ui,sans-serif;fill:#333}.title{font-weight:600}.grid{stroke:#ddd}
svg{background:#fff}path{fill:none;stroke-width:1.5}.a{stroke:#2b6cb0}.b{stroke:#2f855a}.c{stroke:#c05621}
text.a{fill:#2b6cb0;stroke:none}text.b{fill:#2f855a;stroke:none}text.c{fill:#c05621;stroke:none}
@media(prefers-color-scheme:dark){svg{background:#1a202c}text{fill:#ddd}.grid{stroke:#444}}";

/// Line of a panel: its CSS class, its name, and a value for each second. The line has a gap where
/// there is no value.
type PlotLine<'a> = (&'a str, &'a str, Vec<Option<f64>>);

/// Returns the SVG image of a test.
pub fn plot(seconds: &[SecondOfRun]) -> String {
    let mut panels = String::new();
    rate_panel(&mut panels, seconds);
    latency_panel(&mut panels, seconds);
    image(&panels, 2, seconds.len())
}

/// Returns an SVG image with the lag of each group.
pub fn plot_lags(groups: &[GroupResult]) -> String {
    let seconds = groups.iter().map(|group| group.lags.len()).max();
    let seconds = seconds.unwrap_or(0);

    let mut panels = String::new();
    for (index, group) in groups.iter().enumerate() {
        let lags = (0..seconds).map(|second| Some((*group.lags.get(second)?)? as f64));
        // XML cannot hold control characters, not even as references.
        let name = group.group.replace(char::is_control, "\u{fffd}");
        let name = name
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        let top = TOP + index as f64 * PANEL_HEIGHT;
        count_panel(&mut panels, "Lag", top, &[("c", &name, lags.collect())]);
    }
    image(&panels, groups.len(), seconds)
}

/// Puts a number of panels into an image, above the axis of time.
fn image(panels: &str, count: usize, seconds: usize) -> String {
    let height = count as f64 * PANEL_HEIGHT + 20.0;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img"><style>{STYLE}</style>{panels}<text x="{LEFT}" y="{y}">0 s</text><text x="{RIGHT}" y="{y}" text-anchor="end">{seconds} s</text></svg>"#,
        y = height - 10.0
    )
}

fn rate_panel(svg: &mut String, seconds: &[SecondOfRun]) {
    let values = |rate: fn(&SecondOfRun) -> u64| -> Vec<Option<f64>> {
        seconds
            .iter()
            .map(|second| Some(rate(second) as f64))
            .collect()
    };
    let rates = [
        ("a", "acknowledged", values(|second| second.acknowledged)),
        ("b", "applied", values(|second| second.applied)),
    ];
    count_panel(svg, "Events per second", TOP, &rates);
}

/// Draws a panel with a linear scale from 0.
fn count_panel(svg: &mut String, title: &str, top: f64, lines: &[PlotLine<'_>]) {
    let highest = lines
        .iter()
        .flat_map(|(_, _, values)| values.iter().flatten())
        .copied()
        .fold(1.0, f64::max);
    let step = round_step(highest / 4.0);
    let ticks: Vec<(f64, String)> = (0..=4)
        .map(|n| n as f64 * step)
        .map(|tick| (tick / (4.0 * step), tick.to_string()))
        .collect();

    panel(svg, title, top, &ticks, lines, |value| value / (4.0 * step));
}

fn latency_panel(svg: &mut String, seconds: &[SecondOfRun]) {
    let values = |latency: fn(&SecondOfRun) -> u64| -> Vec<Option<f64>> {
        seconds
            .iter()
            .map(|second| (second.applied > 0).then_some(latency(second) as f64))
            .collect()
    };
    let latencies = [
        ("b", "median", values(|second| second.median_ms)),
        ("c", "longest", values(|second| second.longest_ms)),
    ];

    // From 1 ms to 1,000 s: six powers of ten.
    let powers = [
        (0, "1 ms"),
        (2, "100 ms"),
        (3, "1 s"),
        (4, "10 s"),
        (5, "100 s"),
    ];
    let ticks = powers.map(|(power, name)| (f64::from(power) / 6.0, name.to_owned()));

    panel(
        svg,
        "Latency until the sink has recorded an event",
        TOP + PANEL_HEIGHT,
        &ticks,
        &latencies,
        |value| value.max(1.0).log10() / 6.0,
    );
}

/// Draws a panel of 180 pixels. `height` returns the position of a value, from 0 (bottom) to 1
/// (top).
fn panel(
    svg: &mut String,
    title: &str,
    top: f64,
    ticks: &[(f64, String)],
    lines: &[PlotLine<'_>],
    height: impl Fn(f64) -> f64,
) {
    let y = |share: f64| top + 180.0 * (1.0 - share);
    let _ = write!(
        svg,
        r#"<text class="title" x="{LEFT}" y="{}">{title}</text>"#,
        top - 14.0
    );
    for (share, name) in ticks {
        let _ = write!(
            svg,
            r#"<line class="grid" x1="{LEFT}" x2="{RIGHT}" y1="{y:.1}" y2="{y:.1}"/><text x="{x}" y="{text:.1}" text-anchor="end">{name}</text>"#,
            y = y(*share),
            x = LEFT - 8.0,
            text = y(*share) + 4.0
        );
    }

    for (index, (class, name, values)) in lines.iter().enumerate() {
        let width = (RIGHT - LEFT) / (values.len().max(2) - 1) as f64;
        let mut path = String::new();
        let mut command = 'M';
        for (second, value) in values.iter().enumerate() {
            let Some(value) = value else {
                command = 'M';
                continue;
            };
            let x = LEFT + second as f64 * width;
            let y = y(height(*value));
            let _ = write!(path, "{command}{x:.1},{y:.1}");
            command = 'L';
        }
        let _ = write!(
            svg,
            r#"<path class="{class}" d="{path}"/><text class="{class}" x="{}" y="{}" text-anchor="end">{name}</text>"#,
            RIGHT - 100.0 * index as f64,
            top - 14.0
        );
    }
}

/// Rounds up to 1, 2 or 5 times a power of ten, at least 1.
fn round_step(step: f64) -> f64 {
    let power = 10_f64.powf(step.max(1.0).log10().floor());
    let factor = [1.0, 2.0, 5.0]
        .into_iter()
        .find(|factor| factor * power >= step);
    factor.unwrap_or(10.0) * power
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_round_numbers() {
        let steps = [0.2, 1.0, 3.0, 21.0, 77.0, 180.0].map(round_step);
        assert_eq!(steps, [1.0, 1.0, 5.0, 50.0, 100.0, 200.0]);
    }

    #[test]
    fn an_image_has_a_point_for_each_second() {
        let second = SecondOfRun {
            acknowledged: 100,
            applied: 90,
            longest_ms: 2_000,
            median_ms: 30,
        };
        let svg = plot(&[second; 30]);
        let paths: Vec<&str> = svg.split("<path").skip(1).collect();
        assert_eq!(paths.len(), 4);
        assert!(
            paths
                .iter()
                .all(|path| path.split("/>").next().unwrap().matches(',').count() == 30)
        );
        assert!(plot(&[]).ends_with("</svg>"));
    }
}
