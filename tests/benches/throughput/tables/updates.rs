//! The `diff` of a night, a release that moves all geometries, and clipping to a long border.

use crate::{rounds::Rounds, settings::rows};

impl Rounds<'_> {
    /// Compares the first two releases of the table, and moves the buildings of its last one.
    pub(super) fn diff_and_move(&mut self) {
        self.counted(
            "diff",
            "diff 1 2 --output out/diff.parquet --store out/table --topic table",
            ("changed", rows() / 100),
        );
        self.release(
            ["push of moved", "pull of moved"],
            "moved.parquet",
            "table",
            ("changed", rows()),
        );
    }

    pub(super) fn along_a_border(&mut self) {
        let place = "--store out/fields --topic fields";
        self.time("push of fields", &format!("push fields.parquet {place}"));
        let area = format!("--aoi=border.geojson {place}");
        self.time("whole fields", &format!("pull out/whole.gpkg {area}"));
        self.time(
            "clipped fields",
            &format!("pull out/clipped.gpkg --clip {area}"),
        );
    }

    pub(super) fn report_updates(&self) {
        for (figure, ours, base) in [
            ("`diff` of the update, × the time of DuckDB", "diff", "join"),
            (
                "`pull` after all geometries have moved, × the time of a first one",
                "pull of moved",
                "pull",
            ),
            (
                "`pull --clip` to a border of 200,000 vertices, × the time without `--clip`",
                "clipped fields",
                "whole fields",
            ),
        ] {
            self.compare(figure, &[ours], &[base]);
        }
    }
}
