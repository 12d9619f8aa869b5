//! Tests that only read the files of the repository. They need no build of geoclaim.

use std::path::Path;

// The module puts the subject in front of the name of each test.
#[path = "."]
mod repository {
    mod architecture;
    mod error_texts;
    mod features;
    mod imports;
    mod manual;
}

/// Returns the root folder of the workspace.
fn workspace() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}
