//! The files of each crate import each other in one direction, and those of `src`, `datasets` and `shard` keep to their layers.
//!
//! A file imports another one if one of its paths, in a `use` or in the code, leads to an item that
//! the other file defines. Re-exports are followed to the definition, so they hide no cycle, and are
//! no import themselves. A `mod.rs` or `lib.rs` is a file like any other. Unit tests do not count.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::architecture::sources;

/// For each file, the files that it imports, with one of the paths that lead there.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<&'a str, String>>;

/// The paths in one file.
#[derive(Default)]
struct FilePaths<'a> {
    file: &'a str,
    all: Vec<Vec<&'a str>>,
    /// The paths of `use`, by the name that they introduce.
    by_name: BTreeMap<&'a str, Vec<&'a str>>,
    /// The paths of `use` that end with `*`.
    globs: Vec<Vec<&'a str>>,
    /// The names of the items that the file defines.
    items: BTreeSet<&'a str>,
}

/// Files by their module, such as `common/src/kafka` for `common/src/kafka/mod.rs`.
type Modules<'a> = BTreeMap<&'a str, FilePaths<'a>>;

/// Splits code into words, `::` and single signs, without comments and literals of text.
fn tokens(mut code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = code.chars().next() {
        let after = |start: usize, end: &str| start + code[start..].find(end).unwrap() + end.len();
        let raw = code.strip_prefix("br").or(code.strip_prefix('r'));
        let hashes = raw.and_then(|rest| rest.split_once('"')).map(|it| it.0);
        let (length, is_token) = match hashes.filter(|it| it.bytes().all(|byte| byte == b'#')) {
            Some(hashes) => (after(after(0, "\""), &format!("\"{hashes}")), false),
            None if first == '"' => {
                let mut letters = code.char_indices().skip(1);
                loop {
                    match letters.next().unwrap() {
                        (at, '"') => break (at + 1, false),
                        (_, '\\') => drop(letters.next()),
                        _ => {}
                    }
                }
            }
            None if code.starts_with("'\"'") => (3, false),
            None if code.starts_with("'\\\"'") => (4, false),
            None if code.starts_with("//") => (after(0, "\n"), false),
            None if code.starts_with("::") => (2, true),
            None => {
                let word = code.find(|it: char| !it.is_alphanumeric() && it != '_');
                let length = word.unwrap_or(code.len()).max(first.len_utf8());
                (length, !first.is_whitespace())
            }
        };
        tokens.extend(is_token.then(|| &code[..length]));
        code = &code[length..];
    }
    tokens
}

impl<'a> FilePaths<'a> {
    fn of(file: &'a str, code: &'a str) -> Self {
        const DEFINING: [&str; 7] = ["fn", "struct", "enum", "trait", "type", "const", "static"];
        let mut paths = Self::default();
        let tokens = tokens(code);
        let is_used = |exported: &[&str]| {
            let name = exported[exported.len() - 1];
            name == "*" || tokens.iter().filter(|token| **token == name).count() > 1
        };
        let mut rest = &tokens[..];
        while let [first, second, ..] = *rest {
            let is_public = first == "pub";
            if is_public {
                // The path of a visibility, as in `pub(in crate::source)`, is no import.
                let end = rest.iter().position(|token| *token == ")");
                rest = &rest[end.filter(|_| second == "(").unwrap_or(0) + 1..];
            }
            if rest[0] == "use" {
                let earlier = paths.all.len();
                rest = paths.add_tree(Vec::new(), &rest[1..]);
                if is_public {
                    let exported = paths.all.split_off(earlier).into_iter();
                    paths.all.extend(exported.filter(|path| is_used(path)));
                }
                continue;
            }
            if is_public {
                continue;
            }
            paths
                .items
                .extend(DEFINING.contains(&first).then_some(second));
            let mut path = vec![first];
            rest = &rest[1..];
            while let ["::", next, after @ ..] = rest {
                path.push(next);
                rest = after;
            }
            paths.all.extend((path.len() > 1).then_some(path));
        }
        Self { file, ..paths }
    }

    /// Adds the paths of a `use` that continue `path`. Returns the tokens after them.
    fn add_tree<'t>(&mut self, mut path: Vec<&'a str>, tokens: &'t [&'a str]) -> &'t [&'a str] {
        let (name, rest) = match tokens {
            ["{", ..] => {
                let mut rest = tokens;
                while !matches!(rest, ["}", ..] | [_, "}", ..]) {
                    rest = self.add_tree(path.clone(), &rest[1..]);
                }
                return &rest[if rest[0] == "}" { 1 } else { 2 }..];
            }
            ["*", rest @ ..] => {
                self.all.push(path.clone());
                self.globs.push(path);
                return rest;
            }
            [word, "::", rest @ ..] => {
                path.push(word);
                return self.add_tree(path, rest);
            }
            [_, "as", name, rest @ ..] => (*name, rest),
            ["self", rest @ ..] => (path[path.len() - 1], rest),
            _ => (tokens[0], &tokens[1..]),
        };
        path.push(tokens[0]);
        self.all.push(path.clone());
        self.by_name.insert(name, path);
        rest
    }
}

/// Returns the module that a path names, or that defines its item; `None` for another crate.
fn resolve<'a>(modules: &Modules<'a>, module: &'a str, path: &[&'a str]) -> Option<&'a str> {
    let [first, rest @ ..] = path else {
        return Some(module);
    };
    let paths = &modules[module];
    let child = modules.get_key_value(&*format!("{module}/{first}"));
    // A function can have the name of a module, and a name from another crate that of the crate.
    let used = paths.by_name.get(first);
    let used = used.filter(|used| used[0] != *first || rest.is_empty() && child.is_some());
    match (*first, used, child) {
        ("self", ..) => resolve(modules, module, rest),
        ("super", ..) => resolve(modules, module.rsplit_once('/')?.0, rest),
        ("crate", ..) => resolve(modules, &module[..module.find("src")? + 3], rest),
        (_, _, Some((child, _))) if used.is_none() || !rest.is_empty() => {
            resolve(modules, child, rest)
        }
        (_, Some(used), _) => resolve(modules, module, &[used, rest].concat()),
        _ if paths.items.contains(first) => Some(module),
        _ => {
            let globs = paths.globs.iter().filter(|glob| glob[0] != *first);
            let others = globs.filter_map(|glob| resolve(modules, module, glob));
            let mut others = others.filter(|other| *other != module);
            others.find_map(|other| resolve(modules, other, path))
        }
    }
}

fn module_of(file: &str) -> &str {
    let ends = ["/mod.rs", "/lib.rs", ".rs"];
    ends.iter().find_map(|end| file.strip_suffix(end)).unwrap()
}

fn imports(files: &[(String, String)]) -> Imports<'_> {
    let mut modules = Modules::new();
    for (file, code) in files {
        modules.insert(module_of(file), FilePaths::of(file, code));
    }
    let mut imports = Imports::new();
    for (module, paths) in &modules {
        let imported = imports.entry(paths.file).or_default();
        for path in &paths.all {
            let Some(other) = resolve(&modules, module, path) else {
                continue;
            };
            // A path that ends at a module only shortens the paths to its items.
            let last = path.iter().rfind(|name| **name != "self").unwrap_or(&"");
            let is_module =
                other.rsplit('/').next() == Some(last) && !modules[other].items.contains(last);
            if other != *module && !is_module {
                imported.insert(modules[other].file, path.join("::"));
            }
        }
    }
    imports
}

/// Returns each group of files that import each other, as a list of these imports.
fn cycles<'a>(imports: &Imports<'a>) -> BTreeSet<Vec<String>> {
    let reached_from = |file: &'a str| {
        let (mut reached, mut open) = (BTreeSet::new(), vec![file]);
        while let Some(file) = open.pop() {
            open.extend(imports[file].keys().filter(|next| reached.insert(**next)));
        }
        reached
    };
    let reached = BTreeMap::from_iter(imports.keys().map(|file| (*file, reached_from(file))));
    let cycle_of = |file: &&str| {
        let is_member = |it: &&str| reached[file].contains(it) && reached[it].contains(file);
        let mut lines = Vec::new();
        for (from, imported) in imports.iter().filter(|(from, _)| is_member(from)) {
            let inside = imported.iter().filter(|(to, _)| is_member(to));
            lines.extend(inside.map(|(to, path)| format!("{from} -> {to}: {path}")));
        }
        lines
    };
    let cycles = imports.keys().filter(|file| reached[*file].contains(*file));
    cycles.map(cycle_of).collect()
}

/// Files that are in a cycle with the files of their own folder, which use their items. This list
/// may only shrink.
const KNOWN_CYCLES: &[&str] = &[
    "cli/src/commands/consume/verify.rs",
    "cli/src/commands/demo/mod.rs",
    "cli/src/commands/inspect/mod.rs",
    "cli/src/commands/publish/mod.rs",
    "cli/src/lib.rs",
    "cli/src/monitoring/mod.rs",
    "cli/src/output/mod.rs",
    "common/src/filter/mod.rs",
    "common/src/kafka/native/mod.rs",
    "common/src/sort/mod.rs",
    "common/src/sqlite/mod.rs",
    "common/src/store/mod.rs",
    "common/src/stream/file/mod.rs",
    "consumer/src/areas/parse/mod.rs",
    "consumer/src/engine/mod.rs",
    "consumer/src/feature_index/mod.rs",
    "consumer/src/sink/gpkg/mod.rs",
    "consumer/src/sink/postgis/mod.rs",
    "datasets/src/diff/mod.rs",
    "datasets/src/pull/mod.rs",
    "datasets/src/push/changes/mod.rs",
    "datasets/src/push/mod.rs",
    "datasets/src/read/export/mod.rs",
    "datasets/src/site/mod.rs",
    "geometry/src/chunks/mod.rs",
    "geometry/src/cover/mod.rs",
    "geometry/src/extent/mod.rs",
    "geometry/src/geojson/mod.rs",
    "geometry/src/geojson/run/mod.rs",
    "geometry/src/geojson/run/wide/mod.rs",
    "geometry/src/system/seam.rs",
    "producer/src/audit/mod.rs",
    "producer/src/foreign/mod.rs",
    "producer/src/history/mod.rs",
    "producer/src/publish/from_topic/mod.rs",
    "producer/src/publish/mod.rs",
    "producer/src/sweep/mod.rs",
    "shard/src/consume/rows/mod.rs",
    "shard/src/consume/status.rs",
    "shard/src/consume/verdict/mod.rs",
    "shard/src/topics/mod.rs",
    "src/maintenance/erase/mod.rs",
    "src/publish/changes/mod.rs",
    "src/publish/mod.rs",
    "table/src/description/mod.rs",
    "table/src/sort/mod.rs",
];

#[test]
fn no_files_import_each_other_in_a_cycle() {
    let sources = sources();
    let mut imports = imports(&sources);
    assert!(imports.values().flatten().count() > imports.len());

    for known in KNOWN_CYCLES {
        let folder = format!("{}/", module_of(known));
        for (file, imported) in &mut imports {
            if file.starts_with(&folder) {
                imported.remove(known);
            }
        }
    }

    let cycles = cycles(&imports);
    assert!(
        cycles.is_empty(),
        "move what these files share into a file below them: {cycles:#?}"
    );
}

#[test]
fn each_known_cycle_still_exists() {
    let sources = sources();
    let cycles = cycles(&imports(&sources));

    for known in KNOWN_CYCLES {
        let (folder, target) = (format!("{}/", module_of(known)), format!(" -> {known}:"));
        let mut imports = cycles.iter().flatten();
        assert!(
            imports.any(|import| import.starts_with(&folder) && import.contains(&target)),
            "remove {known} from KNOWN_CYCLES"
        );
    }
}

#[test]
fn a_cycle_through_a_mod_rs_is_found_but_a_re_export_makes_none() {
    let count_cycles = |parent: &str| {
        let files = [
            ("src/lib.rs", "mod a;"),
            ("src/a/mod.rs", parent),
            (
                "src/a/reader.rs",
                "pub(in crate::a) struct Reader(super::Source);",
            ),
        ];
        let files = files.map(|(name, code)| (name.to_owned(), code.to_owned()));
        cycles(&imports(&files)).len()
    };

    assert_eq!(count_cycles("struct Source(reader::Reader);"), 1);
    assert_eq!(
        count_cycles("pub use reader::Reader; struct Source(Reader);"),
        1
    );
    assert_eq!(count_cycles("pub use reader::Reader; struct Source;"), 0);
}

/// The layers of `src`, from the lowest, by the names of their folders and files. The members of a
/// layer may use each other, except those of [`APART`]. A file belongs to the first name that
/// contains it.
const LAYERS: &[&[&str]] = &[
    &["base"],
    &["maintenance", "status"],
    APART,
    &["connection"],
];

const APART: &[&str] = &["contract", "publish"];

/// The same for `datasets/src`.
const DATASET_LAYERS: &[&[&str]] = &[
    &["base"],
    &["release"],
    &["read"],
    &["release_number", "site", "status"],
    &["maintenance"],
    &[
        "column_changes",
        "diff",
        "log",
        "pull",
        "push",
        "release_cursor",
    ],
    &["plumbing"],
];

/// The same for `shard/src`.
const SHARD_LAYERS: &[&[&str]] = &[
    &[
        "base",
        "connection",
        "datasets",
        "feature",
        "notice",
        "sink",
        "stored_json",
        "template",
        "topics",
        "writers",
    ],
    &["parts"],
    &["state"],
    &[
        "changes",
        "consume",
        "copy",
        "groups",
        "handler",
        "http_handler",
        "order",
        "owners",
        "publishers",
        "redrive",
        "route",
        "takeover_plan",
    ],
    &["plumbing"],
];

/// Returns the imports within a folder that lead to a higher layer, or between the members of [`APART`].
fn imports_against_layers(imports: &Imports<'_>, folder: &str, layers: &[&[&str]]) -> Vec<String> {
    let place_of = |file: &str| {
        let module = Path::new(file.strip_prefix(folder)?.strip_suffix(".rs")?);
        let place = layers.iter().enumerate().find_map(|(layer, names)| {
            let name = names.iter().find(|name| module.starts_with(name))?;
            Some((layer, *name))
        });
        assert!(place.is_some() || module == "lib", "{file} is in no layer");
        place
    };
    let mut found = Vec::new();
    for (from, imported) in imports {
        let Some((layer, name)) = place_of(from) else {
            continue;
        };
        for to in imported.keys() {
            let Some((other_layer, other_name)) = place_of(to) else {
                continue;
            };
            let is_sideways = other_layer == layer && layers[layer] == APART && other_name != name;
            if other_layer > layer || is_sideways {
                found.push(format!("{from} -> {to}"));
            }
        }
    }
    found
}

#[test]
fn the_library_uses_only_lower_layers_and_keeps_streams_and_datasets_apart() {
    let sources = sources();
    let imports = imports(&sources);
    assert_eq!(
        imports_against_layers(&imports, "src/", LAYERS),
        [] as [&str; 0]
    );
    assert_eq!(
        imports_against_layers(&imports, "datasets/src/", DATASET_LAYERS),
        [] as [&str; 0]
    );
    let mut publishing = sources
        .iter()
        .filter(|(name, _)| name.starts_with("src/publish/"));
    assert!(publishing.all(|(_, code)| !code.contains("geoclaim_datasets")));
    assert_eq!(
        imports_against_layers(&imports, "shard/src/", SHARD_LAYERS),
        [
            // The reader of releases gives rows of a state.
            "shard/src/datasets.rs -> shard/src/parts/entry.rs",
            // A topic as a sink begins with its own state.
            "shard/src/sink/topic.rs -> shard/src/state/topic.rs",
        ]
    );
}

/// Returns the imports within a folder that lead to a later one of its `layers`.
fn imports_upwards(imports: &Imports<'_>, folder: &str, layers: &[&str]) -> Vec<String> {
    let layer_of = |file: &str| {
        let name = file.strip_prefix(folder)?.split(['/', '.']).next()?;
        let layer = layers.iter().position(|layer| *layer == name);
        assert!(layer.is_some() || name == "mod", "{file} is in no layer");
        layer
    };
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for (from, imported) in imports {
        let Some(layer) = layer_of(from) else {
            continue;
        };
        seen.insert(layer);
        for to in imported.keys() {
            if layer_of(to).is_some_and(|other| other > layer) {
                found.push(format!("{from} -> {to}"));
            }
        }
    }
    assert_eq!(seen.len(), layers.len(), "{folder} lacks a layer");
    found
}

#[test]
fn the_folders_of_releases_and_pushes_use_only_lower_ones() {
    let sources = sources();
    let imports = imports(&sources);
    let layers = [
        "format",
        "store",
        "scan",
        "partition",
        "stage",
        "write",
        "history",
    ];
    assert_eq!(
        imports_upwards(&imports, "datasets/src/release/", &layers),
        [] as [&str; 0]
    );
    let layers = [
        "input", "schema", "guards", "announce", "draft", "changes", "preview", "commit",
    ];
    // The one exception: the rows of a new table are sorted while they are read.
    assert_eq!(
        imports_upwards(&imports, "datasets/src/push/", &layers),
        ["datasets/src/push/input/read.rs -> datasets/src/push/schema/shape.rs"]
    );
}

#[test]
fn an_import_upwards_or_between_streams_and_datasets_is_found() {
    let files = [
        (
            "src/lib.rs",
            "pub use publish::Job; pub use contract::Event;",
        ),
        (
            "src/publish/mod.rs",
            "pub struct Job(crate::status::Status);",
        ),
        ("src/contract.rs", "pub struct Event(crate::Job);"),
        ("src/status.rs", "pub struct Status;"),
        (
            "src/base/mod.rs",
            "use crate::status::Status; struct Limit;",
        ),
    ];
    let files = files.map(|(name, code)| (name.to_owned(), code.to_owned()));
    assert_eq!(
        imports_against_layers(&imports(&files), "src/", LAYERS),
        [
            "src/base/mod.rs -> src/status.rs",
            "src/contract.rs -> src/publish/mod.rs"
        ]
    );
}

#[test]
fn a_cycle_is_found_through_re_exports_aliases_and_paths_in_code() {
    let found = |last: &str| {
        let files = [
            (
                "src/lib.rs",
                "pub use a::{self as first, A}; pub use c::*; struct Root;",
            ),
            ("src/a/mod.rs", "mod inner; pub use inner::A;"),
            (
                "src/a/inner.rs",
                "use crate::{Root, b::{self as other}}; pub struct A(other::B);",
            ),
            ("src/b.rs", "pub struct B(super::C);"),
            ("src/c.rs", &format!("pub struct C; {last}\n")),
        ];
        let files = files.map(|(name, code)| (name.to_owned(), code.to_owned()));
        Vec::from_iter(cycles(&imports(&files)).iter().map(Vec::len))
    };
    for closing in ["use crate::A;", "fn f() { '\"'; crate::first::A::new() }"] {
        assert_eq!(found(closing), [3], "{closing}");
    }
    for harmless in [
        "use crate::Root; use other::A;",
        r##"const T: [&str; 2] = ["\" crate::A", r#"" crate::A"#]; // crate::A"##,
    ] {
        assert_eq!(found(harmless), [0; 0], "{harmless}");
    }
}
