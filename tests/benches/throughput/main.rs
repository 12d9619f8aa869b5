//! Throughput benchmarks. `tests/bench` runs all of them, or those that are named:
//!
//! ```text
//! tests/bench [--save] [buildings] [delays] [extents] [discard] [distant] [edits] [fetch] [fleet] [growth] [handlers] [largest] [memory] [parts] [pauses] [peers] [publish] [router] [scale] [state] [stream] [tables] [topics] [watch]
//! ```
//!
//! `peers` includes `edits`.
//!
//! Each rate is printed next to a reference rate from the same run. Both are medians of alternating
//! runs. On a shared machine, only their ratio is meaningful.

mod buildings;
mod delays;
mod discard;
mod edits;
mod extents;
mod fetch;
mod figures;
mod fleet;
mod growth;
mod handlers;
mod memory;
mod parts;
mod pauses;
mod peers;
mod publish;
mod rounds;
mod router;
mod state;
mod tables;
mod topics;
mod watch;

const BENCHMARKS: [(&str, fn()); 23] = [
    ("tables", tables::print),
    ("scale", tables::scale::print),
    ("largest", tables::scale::print_largest),
    ("distant", tables::distant::print),
    ("stream", tables::stream::print),
    ("buildings", buildings::print),
    ("fleet", fleet::print),
    ("extents", extents::print),
    ("delays", delays::print),
    ("discard", discard::print),
    ("fetch", fetch::print),
    ("growth", growth::print),
    ("handlers", handlers::print),
    ("memory", memory::print),
    ("parts", parts::print),
    ("pauses", pauses::print),
    ("peers", peers::print),
    ("edits", edits::print),
    ("publish", publish::print),
    ("router", router::print),
    ("state", state::print),
    ("topics", topics::print),
    ("watch", watch::print),
];

fn main() {
    let arguments = std::env::args().skip(1);
    let mut wanted: Vec<String> = arguments.filter(|name| !name.starts_with("--")).collect();
    if wanted.iter().any(|name| name == "peers") {
        wanted.push("edits".into());
    }
    let names = BENCHMARKS.map(|(name, _)| name);
    if let Some(unknown) = wanted.iter().find(|name| !names.contains(&name.as_str())) {
        eprintln!(
            "cannot run {unknown}: there is no such benchmark; use one of {}",
            names.join(", ")
        );
        std::process::exit(2);
    }
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    for (name, print) in BENCHMARKS.into_iter().filter(|(name, _)| is_wanted(name)) {
        print();
        figures::finish(name);
    }
}
