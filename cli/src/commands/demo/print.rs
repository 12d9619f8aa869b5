//! Report of the demo, on the terminal and at the top of the map.

use geoclaim::{ConsumeReport, PublishReport, Spool, areas::Area};
use geoclaim_common::{encoding, limits::DEFAULT_MESSAGE_BYTES};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_map::{FeatureResult, MapFeature};

use super::{
    DemoArgs,
    directory::{GEOPACKAGE, MAP, PULLED},
    survey::{NamedBody, Survey},
};
use crate::output::{self, bytes, shell_word, strong};

/// Width of a line, in characters.
const LINE: usize = 80;

/// Space for the number of features that are not named.
const MORE: usize = 16;

/// Maximum number of areas that are listed.
const MAX_AREAS: usize = 12;

/// Returns the heading of the map.
pub(super) fn heading(publish: &PublishReport, consume: &ConsumeReport) -> String {
    match (consume.bytes_not_fetched, publish.stored) {
        (0, 0) => format!(
            "{} of {} features are in your areas",
            consume.applied, publish.published
        ),
        (0, _) => "Every large feature was downloaded".to_owned(),
        (saved, _) => format!(
            "{} of {} were not downloaded",
            bytes(saved),
            bytes(publish.bytes_read)
        ),
    }
}

/// Returns the sentences below the heading.
pub(super) fn lead(publish: &PublishReport, consume: &ConsumeReport, survey: &Survey) -> String {
    let totals = format!(
        "{} features with {} were published. {} of them are in the areas of interest.",
        publish.published,
        bytes(publish.bytes_read),
        consume.applied
    );
    if publish.stored == 0 {
        return format!("{totals} All are small, so they were part of their messages.");
    }

    let skipped = skipped_features(survey);
    let example = match skipped.first() {
        Some(feature) => format!(
            " The largest that was not needed is {}, with {}.",
            feature.name,
            bytes(feature.bytes)
        ),
        None => String::new(),
    };
    format!("{totals} {}{example}", shares(publish, consume).join(" "))
}

/// Returns a sentence about the largest feature, if no Kafka message could take it.
fn too_large(survey: &Survey) -> Option<String> {
    let NamedBody { name, body } = &survey.largest;
    let compressed = encoding::compress(body, encoding::LEVEL, &Spool::default()).ok()?;
    if compressed.len() <= DEFAULT_MESSAGE_BYTES {
        return None;
    }
    Some(format!(
        "{} is too large for Kafka's default limit of {}:\nit has {}, and still {} when it is compressed.",
        shortened(&output::printable(name), 24),
        bytes(DEFAULT_MESSAGE_BYTES as u64),
        bytes(body.len() as u64),
        bytes(compressed.len() as u64)
    ))
}

/// Returns sentences that divide the published bytes into three parts.
fn shares(publish: &PublishReport, consume: &ConsumeReport) -> [String; 3] {
    let fetched = consume.bytes_fetched;
    let saved = consume.bytes_not_fetched;
    let share = |name: &str, count, size| {
        let features = output::counted(count, "feature", "features");
        format!("{name}: {features} ({}).", bytes(size))
    };
    let inline_bytes = publish.bytes_read.saturating_sub(fetched + saved);
    let skipped = publish.stored.saturating_sub(consume.fetched);
    [
        share("In the messages", publish.inline, inline_bytes),
        share("Downloaded from the store", consume.fetched, fetched),
        share("Not downloaded", skipped, saved),
    ]
}

/// Prints the report.
pub(super) fn print(
    publish: &PublishReport,
    consume: &ConsumeReport,
    areas: &[Area],
    survey: &Survey,
) {
    output::line(&format!(
        "Published {} features ({}). {} are large and went to the store.",
        strong(publish.published),
        bytes(publish.bytes_read),
        strong(publish.stored)
    ));
    if let Some(sentence) = too_large(survey) {
        output::line(&sentence);
    }

    output::line("\nIn your areas:");
    for area in areas.iter().take(MAX_AREAS) {
        let inside: Vec<&MapFeature> = survey
            .features
            .iter()
            .filter(|feature| feature.areas.contains(&area.id))
            .collect();
        let id: String = output::printable(&area.id).chars().take(18).collect();
        let total = survey.in_areas.get(&area.id).copied().unwrap_or(0);
        output::line(&format!("  {id:<18}  {}", names(&inside, total, 22)));
    }
    if areas.len() > MAX_AREAS {
        output::line(&format!("  and {} more areas", areas.len() - MAX_AREAS));
    }

    if publish.stored > 0 {
        output::line(&format!("\n{}", shares(publish, consume).join("\n")));
        let skipped = skipped_features(survey);
        if !skipped.is_empty() {
            let total = publish.stored.saturating_sub(consume.fetched) as usize;
            output::line(&format!("  {}", names(&skipped, total, 2)));
        }
    }
}

/// Prints where the results are, and what to try next.
pub(super) fn print_results(args: &DemoArgs, survey: &Survey) {
    let path = |name: &str| args.dir.join(name).display().to_string();
    output::line(&format!("\nMap         {}", strong(path(MAP))));
    output::line(&format!("GeoPackage  {}", path(GEOPACKAGE)));
    if args.files.is_empty() {
        output::line(&format!("Pulled copy {}", path(PULLED)));
    }
    next_steps(args, survey);
}

fn next_steps(args: &DemoArgs, survey: &Survey) {
    if args.files.is_empty() {
        output::line("\nTry your own data:");
        // Cargo sets the variable for the programs that it runs.
        let program = match std::env::var_os("CARGO") {
            Some(_) => "cargo",
            None => "geoclaim",
        };
        output::line(&format!(
            "  {program} demo FILE.geojson --aoi=WEST,SOUTH,EAST,NORTH"
        ));
        return;
    }

    let files: Vec<String> = args.files.iter().map(|file| shell_word(file)).collect();
    let files = files.join(" ");
    output::line("\nKeep a regional copy up to date, without Kafka:");
    let id = if survey.has_ids {
        ""
    } else {
        " --id-property NAME"
    };
    let crs = match survey.crs {
        BodyCrs::Epsg(epsg) => format!(" --crs {epsg}"),
        _ => String::new(),
    };
    print_command(
        &format!("publish {files} --local data{id}{crs}"),
        "--delete-missing",
    );

    let aoi = match &args.aoi {
        Some(aoi) => shell_word(aoi.as_ref()),
        None => "WEST,SOUTH,EAST,NORTH".into(),
    };
    print_command(
        &format!("consume --local data --aoi={aoi}"),
        "--sink region.gpkg --until-end",
    );
    if !survey.has_ids {
        output::line("NAME is a property that identifies a feature, such as its code.");
    }
}

/// Prints a command to copy. Its end gets a line of its own if one would be too long.
fn print_command(start: &str, end: &str) {
    let line = format!("  geoclaim {start} {end}");
    output::line(&if line.chars().count() > LINE {
        format!("  geoclaim {start} \\\n    {end}")
    } else {
        line
    });
}

/// Returns the large features that were not downloaded, the largest first.
fn skipped_features(survey: &Survey) -> Vec<&MapFeature> {
    survey
        .features
        .iter()
        .filter(|feature| feature.result == FeatureResult::Skipped)
        .collect()
}

/// Returns the names and sizes of the first features, and the number of the others among `total`.
///
/// `indent` is the length of the text before the names. The line then has at most 80 characters.
fn names(features: &[&MapFeature], total: usize, indent: usize) -> String {
    if features.is_empty() {
        return match total {
            0 => "no feature".to_owned(),
            _ => output::counted(total as u64, "feature", "features"),
        };
    }

    let mut names = String::new();
    let mut others = total;
    for (index, feature) in features.iter().enumerate() {
        let name = shortened(&output::printable(&feature.name), 24);
        let name = format!("{name} ({})", bytes(feature.bytes));
        let is_full = indent + names.chars().count() + name.chars().count() > LINE - MORE;
        if index > 0 {
            if is_full {
                break;
            }
            names += ", ";
        }
        names += &name;
        others = others.saturating_sub(1);
    }

    if others > 0 {
        names += &format!(", {others} more");
    }
    names
}

/// Returns a text with at most `max` characters. A shortened text ends with `…`.
fn shortened(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        None => text.to_owned(),
        Some(_) => text.chars().take(max - 1).chain(['…']).collect(),
    }
}
