//! Datasets. Most tests of `push` and `pull` are the cases of pytest in `tests/cases/datasets`.

mod map;
mod postgis;
