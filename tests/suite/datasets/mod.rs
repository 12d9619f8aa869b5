//! Datasets. Most tests of `push` and `pull` are the cases of pytest in `tests/datasets`.

mod map;
mod postgis;
