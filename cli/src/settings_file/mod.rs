//! Settings from files, as an alternative to options.
//!
//! - [`env`] reads a file with environment variables, also those of other libraries, such as
//!   `AWS_ACCESS_KEY_ID`.
//! - [`variables`] holds what that file changes in the environment.
//! - [`toml`] reads `geoclaim.toml`, whose keys are the names of the options.
//! - [`home`] expands `~` in paths, and [`names`] finds misspelled variables.
//!
//! An option on the command line takes precedence over an environment variable, and both over the
//! TOML file.

pub(crate) mod env;
pub(crate) mod home;
pub(crate) mod names;
pub(crate) mod toml;
pub(crate) mod variables;
