//! Makes the statement that reads the rows of a query.

use geoclaim_geometry::reproject;

use super::TableQuery;

/// Indices in a row of [`TableQuery::statement`]: the stored geometry, what PostGIS has made of it,
/// and the first property.
pub(in super::super) const STORED: usize = 0;
pub(in super::super) const COMPUTED: usize = 1;
pub(super) const FIRST_PROPERTY: usize = 2;

/// What PostGIS does with the geometries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum ServerWork {
    Nothing,
    /// It converts each curve to lines.
    Straighten,
    /// It transforms all of them to WGS 84.
    Transform,
    /// It transforms those whose SRIDs geoclaim cannot.
    TransformOthers,
}

impl TableQuery {
    /// Returns the SQL for the stored geometry, and for the one that PostGIS transforms or
    /// straightens. The second is null if neither is needed.
    fn geometries(&self, work: ServerWork) -> [String; 2] {
        // The database need not have PostGIS.
        let Some(index) = self.geometry else {
            return ["NULL::bytea"; 2].map(str::to_owned);
        };

        let geometry = format!("c{index}::geometry");
        let linear = format!("ST_CurveToLine({geometry})");
        let has_curves = format!(
            "NOT ST_IsEmpty({geometry}) AND (ST_GeometryType({geometry}) ~ 'Curve|Circular|MultiSurface' OR ST_HasArc({geometry}))"
        );
        let transformed =
            format!("ST_Transform(CASE WHEN {has_curves} THEN {linear} ELSE {geometry} END, 4326)");
        let computed = match work {
            ServerWork::Nothing => "NULL::geometry".to_owned(),
            ServerWork::Straighten => format!("CASE WHEN {has_curves} THEN {linear} END"),
            ServerWork::Transform => transformed,
            ServerWork::TransformOthers => {
                let codes: Vec<_> = reproject::accepted_codes().collect();
                let codes = codes.join(",");
                format!(
                    "CASE WHEN ST_SRID({geometry}) <> ALL ('{{0,{codes}}}') THEN {transformed} END"
                )
            }
        };
        [geometry, computed]
    }

    /// Returns the statement for the rows after the first `skipped` ones: the geometry, what PostGIS makes of it, and
    /// each property as JSON.
    pub(in super::super) fn statement(&self, work: ServerWork, skipped: u64) -> String {
        let values = self
            .properties
            .iter()
            .enumerate()
            .map(|(property, (index, kind))| {
                if self.unread.contains(&property) {
                    "NULL::text".to_owned()
                } else {
                    kind.as_json(&alias(*index))
                }
            });
        let selected = self
            .geometries(work)
            .into_iter()
            .chain(values)
            .collect::<Vec<_>>()
            .join(", ");
        let names = self.aliases();
        // The line break ends a comment. Without an offset, the server would compute a column twice.
        format!(
            "SELECT {selected} FROM (SELECT * FROM ({}\n) source ({names}) OFFSET {skipped}) source",
            self.sql
        )
    }

    /// Returns the statement for the row after the first `skipped` ones, with no other values than its key and the
    /// properties with the indices of `id_columns`.
    pub(in super::super) fn statement_of_ids(&self, id_columns: &[usize], skipped: u64) -> String {
        let mut unread: Vec<_> = (0..self.properties.len()).collect();
        unread.retain(|index| !self.key.contains(index) && !id_columns.contains(index));
        let ids = Self {
            geometry: None,
            unread,
            ..self.clone()
        };
        format!("{} LIMIT 1", ids.statement(ServerWork::Nothing, skipped))
    }

    pub(super) fn aliases(&self) -> String {
        (0..self.result_columns.len())
            .map(alias)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Returns the name that the statements give to a column of the query.
pub(super) fn alias(index: usize) -> String {
    format!("c{index}")
}
