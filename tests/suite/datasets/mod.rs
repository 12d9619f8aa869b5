//! The map of a release. The other tests of `push` and `pull` are in `tests/datasets`.

mod map;
