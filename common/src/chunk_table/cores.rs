//! Divides work on the pieces of one body among the cores.

use std::{panic::resume_unwind, sync::LazyLock, thread};

/// Number of cores that the process may use.
pub(super) static CORES: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

/// Minimum number of pieces that are worth a thread. So many chunks have half a megabyte.
const MIN_PORTION: usize = 8;

/// Divides the pieces into equal portions for up to `threads` threads, and returns the result of each
/// portion, in their order. The calling thread is one of them.
pub(super) fn in_portions<T: Send>(
    pieces: &[&[u8]],
    threads: usize,
    work: impl Fn(&[&[u8]]) -> T + Sync,
) -> Vec<T> {
    let mut portions = pieces.chunks(pieces.len().div_ceil(threads).max(MIN_PORTION));
    let first_portion = portions.next();

    thread::scope(|scope| {
        let mut others = Vec::new();
        for portion in portions {
            let thread = thread::Builder::new().name("chunks".into());
            others.push((portion, thread.spawn_scoped(scope, || work(portion))));
        }

        let mut results: Vec<_> = first_portion.map(&work).into_iter().collect();
        for (portion, thread) in others {
            results.push(match thread {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                // The process has reached its limit of threads.
                Err(_) => work(portion),
            });
        }
        results
    })
}
