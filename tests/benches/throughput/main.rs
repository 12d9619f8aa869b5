//! Throughput benchmarks. `tests/bench` runs all of them, or those that are named:
//!
//! ```text
//! tests/bench [--save] [all-tables] [baseline] [buildings] [delays] [extents] [discard] [distant] [edits] [fetch] [fleet] [growth] [handlers] [largest] [memory] [parts] [pauses] [peers] [publish] [router] [scale] [state] [stream] [tables] [topics] [watch]
//! ```
//!
//! A figure that compares speeds is the time of geoclaim divided by a reference time from the same run, so lower is
//! better.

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
mod settings;
mod state;
mod tables;
mod topics;
mod watch;

const BENCHMARKS: [(&str, fn()); 25] = [
    ("tables", tables::print),
    ("all-tables", tables::print_all),
    ("baseline", tables::baseline::print),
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

/// Benchmarks that time only child processes from [`settings::program`], so that this program can be unoptimised.
const OF_ANY_BUILD: [&str; 7] = [
    "tables",
    "all-tables",
    "baseline",
    "scale",
    "largest",
    "stream",
    "peers",
];

fn main() {
    let arguments = std::env::args().skip(1);
    let wanted: Vec<String> = arguments.filter(|name| !name.starts_with("--")).collect();
    let names = BENCHMARKS.map(|(name, _)| name);
    if let Some(unknown) = wanted.iter().find(|name| !names.contains(&name.as_str())) {
        eprintln!(
            "cannot run {unknown}: there is no such benchmark; use one of {}",
            names.join(", ")
        );
        std::process::exit(2);
    }
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    let needs_own_build = |name: &&str| is_wanted(name) && !OF_ANY_BUILD.contains(name);
    if settings::build().is_some()
        && let Some(name) = names.into_iter().find(needs_own_build)
    {
        eprintln!(
            "cannot run {name} with GEOCLAIM_BENCH_BUILD: it needs a build of its own; use one of {}",
            OF_ANY_BUILD.join(", ")
        );
        std::process::exit(2);
    }
    if figures::is_saved() && settings::round_count() < settings::RECORDED_ROUNDS {
        eprintln!("cannot save the figures: they have too few rounds; unset GEOCLAIM_BENCH_ROUNDS");
        std::process::exit(2);
    }
    // The first call asks Cargo for the program, which must not count as the time of a step.
    settings::program("geoclaim");
    for (name, print) in BENCHMARKS.into_iter().filter(|(name, _)| is_wanted(name)) {
        print();
        figures::finish(name);
    }
}
