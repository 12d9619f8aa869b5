//! The metadata of a pulled layer: its source, release and selection. It is stored with the rows, and has no
//! secret.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Fault, Setting,
    store::{has_token, lasting_url},
};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_copies::{FeatureScope, IdOrigin, TableStatus};
use geoclaim_geometry::wkb;
use geoclaim_shard::plumbing::{
    StoredArea, StoredWritten, number_of, restored_areas, stored_areas,
};
use geoclaim_table::{TableKey, TableShape, WiderTypes};
use serde::{Deserialize, Serialize};

use crate::{
    base::selection::TableChoice,
    read::GeometryMarks,
    release::{Release, ReleasedTable},
};

/// Version of the metadata's format.
const FORMAT: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LayerMetadata {
    format: u32,
    pub(super) store: String,
    /// Whether the URL had a query, which is not stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    needs_token: bool,
    pub(super) topic: String,
    pub(super) dataset: String,
    /// Number and digest of its release.
    pub(super) number: u64,
    pub(super) release: String,
    /// Date of that release, in RFC 3339. Earlier versions did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<String>,
    /// Rule for the ids of that release. Earlier versions did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) id_rule: Option<String>,
    /// Whether the ids are row positions, if a release has stated it and the schema does not imply it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) has_positions: Option<bool>,
    /// The dropped layers of its group that had a selection or own columns, by their tables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) absent: BTreeMap<String, AbsentLayer>,
    pub(super) is_pinned: bool,
    /// Name of its table, if that has one, and its [version](ReleasedTable::version).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) table: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// File with the descriptions that the layer has got.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) description: Option<String>,
    /// Pattern of the layers of its [group](super::group), and their number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) layers: Option<String>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) layer_count: usize,
    /// The tables that the group takes; `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tables: Option<Vec<String>>,
    /// Whether it has the source's name of the geometry column, and its widths.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_like_source: bool,
    /// Whether the layer has kept its edges or its CRS, although the release has others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) keeps_geometry_column: bool,
    /// `None` for all features.
    areas: Option<Vec<StoredArea>>,
    /// The areas with the coordinates that they were given in, unless these are in WGS 84.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    written: Option<StoredWritten>,
    pub(super) is_clipping: bool,
    /// Number that stands for the columns to which the filter was bound. Earlier versions have not bound it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    filter_types: Option<i64>,
    /// What the layer has made of the large geometries that it does not have as they are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) geometry_marks: GeometryMarks,
    /// The columns whose long numbers have needed another type in a GeoPackage.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) wider_types: WiderTypes,
    #[serde(flatten)]
    pub(super) choice: TableChoice,
}

/// A layer whose table the copy does not get at present.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct AbsentLayer {
    pub(super) layer: String,
    pub(super) choice: TableChoice,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl LayerMetadata {
    pub(super) fn new(topic: String) -> Self {
        Self {
            format: FORMAT,
            topic,
            ..Self::default()
        }
    }

    pub(super) fn of(status: &TableStatus) -> Result<Self, Fault> {
        match serde_json::from_str::<Self>(&status.note) {
            Ok(metadata) if metadata.format == FORMAT => Ok(metadata),
            _ => {
                let layer = &status.layer;
                Err(Fault::malformed(message!(
                    "cannot read the source of the layer {layer:?}: it is damaged, or of a later version; hint: upgrade geoclaim"
                )))
            }
        }
    }

    /// Returns this shared metadata with the per-layer fields taken from `layer`.
    pub(super) fn for_layer(&self, layer: Self) -> Self {
        Self {
            table: layer.table,
            version: layer.version,
            description: layer.description,
            id_rule: layer.id_rule,
            has_positions: layer.has_positions,
            keeps_geometry_column: layer.keeps_geometry_column,
            filter_types: layer.filter_types,
            geometry_marks: layer.geometry_marks,
            wider_types: layer.wider_types,
            choice: layer.choice,
            ..self.clone()
        }
    }

    /// Returns the name of its table; an empty one for the only table of a dataset.
    pub(super) fn table_name(&self) -> &str {
        self.table.as_deref().unwrap_or_default()
    }

    pub(super) fn set_release(&mut self, release: &Release) {
        self.dataset.clone_from(&release.dataset);
        self.number = release.number;
        self.release.clone_from(&release.digest);
    }

    /// Returns what a [change set](crate::release::ChangeSet::parent) calls the state of its table.
    pub(super) fn state(&self) -> &str {
        self.version.as_ref().unwrap_or(&self.release)
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    pub(super) fn set_store(&mut self, url: &str) {
        self.store = lasting_url(url);
        self.needs_token = has_token(url);
    }

    /// Adds advice to the error of a request to `url`, if that lacks the token of the source.
    pub(super) fn add_token_hint(&self, url: &str, fault: Fault) -> Fault {
        if !self.needs_token || url != self.store {
            return fault;
        }
        let cause = fault.message.statement();
        let detail = message!(
            "{cause}; the URL had a token, which a copy does not store; hint: give the whole URL again"
        );
        Fault::new(fault.kind, detail)
            .caused_by(&fault)
            .about(Setting::Store)
    }

    /// Returns where the ids come from. `assumed` is the id rule to use if none is stored.
    pub(super) fn ids(&self, assumed: &str) -> IdOrigin {
        let rule = self.id_rule.as_deref().unwrap_or(assumed);
        IdOrigin {
            rule: format!("{} {:?} {rule}", self.dataset, self.table),
            property: rule.strip_prefix("property:").map(str::to_owned),
        }
    }

    /// Describes what identifies a feature in a layer with this schema, and how stable its id is: whether
    /// that is a row position, a surrogate key or derived from the content.
    pub(super) fn scope(&self, shape: &TableShape) -> FeatureScope {
        let rule = self.id_rule.as_deref().unwrap_or("member");
        // With a wildcard, the name of the layer stands for the table, and follows a renaming.
        let is_fixed = self
            .layers
            .as_ref()
            .is_some_and(|pattern| !pattern.contains('*'));
        let table = if is_fixed {
            self.table.as_deref()
        } else {
            None
        };
        let ids = self.ids(rule);
        let column = match ids.column(shape) {
            Some(column) if rule == "member" => column,
            _ => "id",
        };

        // Ids that are integers from no column can be row positions, unless a release denies it.
        let is_guessed =
            self.has_positions.is_none() && rule == "member" && shape.key == TableKey::Whole(None);
        let is_positional = is_guessed || self.has_positions == Some(true) || rule == "index";
        // The rule of content applies only to a table without a key.
        let has_key = matches!(shape.key, TableKey::Whole(Some(_)) | TableKey::Column(_));
        let is_default_rule = rule == "member" || (rule == "content" && has_key);

        FeatureScope {
            topic: self.topic.clone(),
            origin: serde_json::json!([self.dataset, table, rule, column.to_lowercase()])
                .to_string(),
            is_by_content: is_positional || (rule == "content" && !has_key),
            is_positional,
            is_guessed,
            is_surrogate: is_default_rule && !is_positional,
            is_narrowed: self.choice.columns.is_some(),
            salt: self.salt(),
        }
    }

    pub(super) fn set_areas(&mut self, areas: Option<&AreaSet>) {
        let (areas, written) = areas.map(stored_areas).unzip();
        self.areas = areas;
        self.written = written.flatten();
    }

    /// Returns the areas as they are stored, so that each later pull has exactly the same.
    pub(super) fn areas(&self) -> Option<Arc<AreaSet>> {
        let areas = restored_areas(self.areas.as_ref()?, self.written.as_ref());
        Some(Arc::new(areas))
    }

    /// Returns the ids of the areas; `None` for all features.
    pub(super) fn area_ids(&self) -> Option<Vec<String>> {
        let areas = match &self.written {
            Some((_, areas)) => areas,
            None => self.areas.as_ref()?,
        };
        Some(areas.iter().map(|(id, _)| id.clone()).collect())
    }

    /// Returns the bounding box of the areas: west, south, east and north.
    pub(super) fn extent(&self) -> Option<[f64; 4]> {
        let polygons = self
            .areas
            .iter()
            .flatten()
            .flat_map(|(_, polygons)| polygons);
        let boxes = polygons.flatten().flatten().map(|&[x, y]| [x, y, x, y]);
        boxes.reduce(wkb::joined)
    }

    /// Returns whether the layer has a filter that an earlier version has applied. That can have lost rows.
    pub(super) fn has_unbound_filter(&self) -> bool {
        self.choice.filter.is_some() && self.filter_types.is_none()
    }

    /// Records the table's name, version, description and id rule, and the columns that the filter is bound
    /// to.
    pub(super) fn set_table(&mut self, table: &ReleasedTable) {
        self.table = Some(table.name.clone()).filter(|name| !name.is_empty());
        self.version = table.version();
        self.description.clone_from(&table.description);

        let has_same_rule = self.id_rule.as_ref() == Some(&table.rules.id);
        self.id_rule = Some(table.rules.id.clone());
        let is_numbered = table.schema.key == TableKey::Whole(None);
        // A release of an earlier version does not record where its ids come from. What the layer
        // knows then stays, as long as the ids are still numbers under the same rule.
        if table.rules.id_source.is_some() {
            let has_positions = table.has_positional_ids();
            self.has_positions = (has_positions || is_numbered).then_some(has_positions);
        } else if !is_numbered || !has_same_rule {
            self.has_positions = None;
        }

        // With other types, a filter can select other rows among the same ones.
        self.filter_types = self
            .choice
            .filter
            .is_some()
            .then(|| hash_of(&table.schema.columns));
    }

    pub(super) fn clips(&self) -> bool {
        self.is_clipping && self.areas.is_some()
    }

    pub(super) fn has_selection_of(&self, other: &Self) -> bool {
        self.areas == other.areas
            && self.choice.filter == other.choice.filter
            && self.written == other.written
            && self.filter_types == other.filter_types
            && self.clips() == other.clips()
    }

    /// Returns whether both have the same areas, filter and columns, whatever their releases are.
    #[cfg(feature = "parquet")]
    pub(super) fn has_same_options(&self, other: &Self) -> bool {
        self.areas == other.areas
            && self.written == other.written
            && self.clips() == other.clips()
            && self.choice.filter == other.choice.filter
            && self.choice.columns == other.choice.columns
    }

    /// Returns a hash of all that decides how the layer clips and transforms a geometry of `table`. `epsg` is
    /// the CRS of the layer.
    pub(super) fn geometry_recipe(&self, table: &TableShape, epsg: Option<u16>) -> i64 {
        let selection = (&self.areas, &self.written, self.clips());
        hash_of(&(selection, &table.system, &table.edges, epsg))
    }

    /// Returns the number that enters the digest of each row. A row that is not clipped is the same in all areas.
    pub(super) fn salt(&self) -> i64 {
        if !self.clips() {
            return 0;
        }
        match &self.written {
            Some(written) => hash_of(written),
            None => hash_of(&self.areas),
        }
    }
}

/// Returns a hash of the JSON of a value.
fn hash_of(value: &impl Serialize) -> i64 {
    number_of(&serde_json::to_vec(value).unwrap_or_default())
}
