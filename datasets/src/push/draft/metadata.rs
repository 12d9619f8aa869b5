//! Makes the descriptions of a release from those of its sources, and from the texts that the publisher gives.

use geoclaim_producer::source::DescriptionNeed;
use geoclaim_table::description::{About, TableDescription};

use crate::{
    push::input::read::InputFacts,
    release::{DatasetRules, InputRules, ReleasedTable},
};

/// The options of a push that concern descriptions. `None` keeps what the dataset remembers.
#[derive(Clone, Debug, Default)]
pub(crate) struct DescriptionRequest {
    pub(crate) describes: Option<bool>,
    /// In the order of [`About::texts`].
    pub(crate) texts: [Option<String>; 4],
}

impl DescriptionRequest {
    pub(crate) fn apply_to(&self, rules: &mut DatasetRules) {
        if self.describes == Some(false) {
            rules.given = About::default();
        }
        rules.describes = self.describes.unwrap_or(rules.describes);
        let earlier = rules.given.texts();
        rules.given = About::of(std::array::from_fn(|index| {
            self.texts[index]
                .as_ref()
                .unwrap_or(earlier[index])
                .trim()
                .to_owned()
        }));
    }

    pub(super) fn need(&self, rules: &DatasetRules, is_first: bool) -> DescriptionNeed {
        if rules.describes {
            DescriptionNeed::Required
        } else if is_first && self.describes.is_none() {
            DescriptionNeed::IfReadable
        } else {
            DescriptionNeed::None
        }
    }
}

/// The metadata that the sources of a table have.
pub(crate) struct SourceDescription {
    /// That of the first source that has one.
    pub(crate) description: TableDescription,
    /// The columns that the release lacks.
    pub(crate) left_out: Vec<String>,
}

impl SourceDescription {
    pub(crate) fn of(facts: &InputFacts, rules: &InputRules) -> Self {
        let description = facts
            .sources
            .iter()
            .map(|source| &source.description)
            .find(|description| !description.is_empty());
        let left_out = facts.sources.iter().flat_map(|source| &source.left_out);
        Self {
            description: description.cloned().unwrap_or_default(),
            left_out: left_out.chain(&rules.columns.dropped).cloned().collect(),
        }
    }
}

/// Returns the description of a table, and a sentence for each part of that of its source that is left out. `sources`
/// are those of all tables of the release, because a style or a document can name a column of another one.
pub(super) fn of_table(
    source: &SourceDescription,
    table: &ReleasedTable,
    sources: &[SourceDescription],
    rules: &DatasetRules,
) -> (TableDescription, Vec<String>) {
    let is_only_table = sources.len() == 1;
    let mut description = TableDescription::default();
    if rules.describes {
        description.clone_from(&source.description);
        description.unreadable.clear();
    }
    description
        .styles
        .sort_by(|one, other| one.name.cmp(&other.name));
    // The licence and the attribution are kept even if their document is dropped for naming a
    // withheld column.
    description.about = description.about.or(&description.full_about().rights());

    let left_out: Vec<_> = sources
        .iter()
        .flat_map(|source| &source.left_out)
        .cloned()
        .collect();
    // A column that another table withholds can be a released one of this table.
    let mut absent_from_table = left_out.clone();
    absent_from_table.retain(|name| table.schema.column(name).is_none());
    let losses = description.leave_out(&absent_from_table, &left_out, &table.column_names());

    // With several tables, the title and the description are those of the whole file. Only the
    // licence and the attribution apply to each table.
    let rights = rules.given.rights();
    description.overrule(if is_only_table { &rules.given } else { &rights });
    let is_of_file = true;
    description.state(!is_of_file, &rights);
    description.state_rights();
    if !is_only_table {
        description.state(is_of_file, &rules.given);
    }
    (description, losses)
}

/// Returns what describes a whole dataset. Its licence is one that all tables share.
pub(super) fn of_dataset(tables: &[TableDescription]) -> About {
    let abouts: Vec<_> = tables.iter().map(TableDescription::full_about).collect();
    let Some(first) = abouts.first() else {
        return About::default();
    };

    let shared = About::of(std::array::from_fn(|index| {
        let text = first.texts()[index];
        let is_shared = abouts.iter().all(|about| about.texts()[index] == text);
        if is_shared {
            text.clone()
        } else {
            String::new()
        }
    }));
    let is_of_file = true;
    match tables {
        [only] => shared.or(&only.stated(is_of_file)),
        _ => tables[0].stated(is_of_file).or(&shared.rights()),
    }
}
