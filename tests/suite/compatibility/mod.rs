//! Tests that the program continues what released versions stored, and still offers what they
//! offered. `tests/compatibility/README.md` describes the fixtures and the lists.

mod changes;
mod fixture;
mod kafka;
mod lines;
mod local;
mod options;
mod output;
mod records;
mod rows;
mod snapshots;
mod state;
mod tables;
