//! The links and paths of the manual lead to something that exists.

use std::fs;

use crate::workspace;

fn page(name: &str) -> String {
    fs::read_to_string(workspace().join(name)).unwrap()
}

#[test]
fn each_link_between_pages_has_its_target() {
    let folders = [
        "",
        "guides",
        "concepts",
        "reference",
        "internals",
        "datasets",
    ];
    let entries = folders.map(|it| fs::read_dir(workspace().join("docs").join(it)).unwrap());
    let mut pages = Vec::from_iter(entries.into_iter().flatten().map(|it| it.unwrap().path()));
    pages.retain(|path| path.extension().is_some_and(|end| end == "md"));
    pages.extend(
        [
            "README.md",
            "CHANGELOG.md",
            "CONTRIBUTING.md",
            "datasets/README.md",
            "geometry/README.md",
            "shard/src/consume/decisions.md",
            "shard/src/order/takeovers.md",
            "tests/faults.md",
            "tests/interop/vectors/README.md",
        ]
        .map(|it| workspace().join(it)),
    );
    let (mut links, mut broken) = (0, Vec::new());
    for path in pages {
        let text = fs::read_to_string(&path).unwrap();
        let targets = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.contains("://")) {
            links += 1;
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let file = if file.is_empty() {
                path.clone()
            } else {
                path.with_file_name(file)
            };
            let has_anchor = |text: String| {
                text.lines()
                    .any(|line| anchor_of(line).as_deref() == Some(anchor))
            };
            if !file.exists()
                || !anchor.is_empty() && !fs::read_to_string(&file).is_ok_and(has_anchor)
            {
                broken.push(format!("{}: {target}", path.display()));
            }
        }
    }
    assert!(
        links > 100 && broken.is_empty(),
        "{links} links: {broken:#?}"
    );
}

/// The test above checks the links. This one checks the paths in code spans, which start at the root.
#[test]
fn the_paths_on_the_pages_for_contributors_exist() {
    for (name, fewest) in [
        ("CONTRIBUTING.md", 80),
        ("datasets/README.md", 30),
        ("ARCHITECTURE.md", 15),
    ] {
        let text = page(name);
        let prose = String::from_iter(text.split("```").step_by(2));
        let spans = prose.split('`').skip(1).step_by(2);
        let words = spans.flat_map(str::split_whitespace);
        let paths = Vec::from_iter(words.filter(|word| is_path(word)));
        let missing = Vec::from_iter(paths.iter().filter(|path| !workspace().join(path).exists()));
        assert!(missing.is_empty(), "{name} names {missing:?}");
        assert!(paths.len() >= fewest, "{name} has {} paths", paths.len());
    }
}

/// Returns whether a word looks like the path of a file or a folder of the project.
fn is_path(word: &str) -> bool {
    let is_plain = word
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "/._-".contains(letter));
    // A folder of a store or of the build has a slash at its end.
    is_plain && !word.ends_with('/') && (word.contains('/') || word.ends_with(".rs"))
}

/// Returns the anchor that GitHub gives a heading.
fn anchor_of(line: &str) -> Option<String> {
    let heading = line
        .strip_prefix('#')?
        .trim_start_matches('#')
        .trim()
        .to_lowercase();
    let kept = heading
        .chars()
        .filter(|it| it.is_alphanumeric() || " -_".contains(*it));
    Some(String::from_iter(kept).replace(' ', "-"))
}
