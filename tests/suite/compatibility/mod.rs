//! Tests that the program continues what released versions stored, and still offers what they
//! offered. `tests/compatibility/README.md` describes the fixtures and the lists.

mod fixture;
mod local;
mod options;
mod output;
mod paths;
mod records;
mod rows;
mod state;
mod tables;
mod traits;
