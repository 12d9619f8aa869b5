//! Prints the features of a diff, with their old and new values.

use geoclaim::{FeatureDiff, FeatureDiffKind, TableDiff};

use crate::{
    failure::Failure,
    output::{self, values},
};

/// Indentation of a value.
const INDENT: usize = 2;

/// Width of the kind of a change, with the space after it.
const KIND_COLUMNS: usize = "changed ".len();

/// Most values of one of the first features: if it has changed, and otherwise.
const CHANGED_VALUES: usize = 12;
const OTHER_VALUES: usize = 4;

/// Prints the first features. `advice` says how to see the others.
pub(crate) fn print_first(diff: &TableDiff, advice: &str) {
    let mut listing = FeatureListing::of(diff, false);
    diff.first_changes().iter().for_each(|it| listing.print(it));
    let listed = diff.first_changes().len() as u64;
    let others = (count(diff) - print_withheld(diff)).saturating_sub(listed);
    if others > 0 {
        let others = output::counted(others, "more feature", "more features");
        output::line(&format!("\n… and {others}; {advice}"));
    } else if listing.lacks_values {
        output::line(&format!("\nsome values are left out; {advice}"));
    }
}

/// Prints all features with all their values.
pub(super) fn print_all(diff: &TableDiff) -> Result<(), Failure> {
    let mut listing = FeatureListing::of(diff, true);
    for feature in diff.changes().take_while(|_| !output::answer::has_ended()) {
        listing.print(&feature?);
    }
    print_withheld(diff);
    Ok(())
}

fn count(diff: &TableDiff) -> u64 {
    diff.added + diff.changed + diff.deleted
}

/// Says how many features are not listed because the dataset withholds them. Returns that number.
fn print_withheld(diff: &TableDiff) -> u64 {
    let withheld = if diff.is_withheld {
        count(diff)
    } else {
        let tables = diff.tables.iter().filter(|it| it.is_withheld);
        tables.map(count).sum()
    };
    if withheld > 0 {
        let features = output::counted(withheld, "feature", "features");
        output::line(&format!(
            "\nnot shown: {features} of a withheld table, or with withheld ids"
        ));
    }
    withheld
}

/// What the lines of a feature depend on.
struct FeatureListing<'a> {
    diff: &'a TableDiff,
    is_whole: bool,
    /// The table of the last feature; `None` before the first.
    table: Option<&'a TableDiff>,
    lacks_values: bool,
}

impl<'a> FeatureListing<'a> {
    fn of(diff: &'a TableDiff, is_whole: bool) -> Self {
        Self {
            diff,
            is_whole,
            table: None,
            lacks_values: false,
        }
    }

    fn print(&mut self, feature: &FeatureDiff) {
        let table = match self.table {
            Some(table) if table.name == feature.table => table,
            _ => self.begin_table(feature.table.as_deref()),
        };
        // With ids from that column, the name would stand twice.
        let name = feature.name.as_deref().filter(|it| *it != feature.id);
        let mut lines = vec![format!(
            "{:KIND_COLUMNS$}{}",
            feature.change.name(),
            output::strong(values::feature(
                name,
                &feature.id,
                values::COLUMNS - KIND_COLUMNS
            ))
        )];
        lines.extend(feature.geometry.then(|| values::geometry(INDENT)));
        lines.extend(self.value_lines(feature, table));
        if lines.len() == 1 && feature.change == FeatureDiffKind::Changed {
            lines.push(format!("{:INDENT$}only withheld columns changed", ""));
        }
        output::line(&lines.join("\n"));
    }

    fn begin_table(&mut self, name: Option<&str>) -> &'a TableDiff {
        let tables = &self.diff.tables;
        let table = tables.iter().find(|it| it.name.as_deref() == name);
        let table = *self.table.insert(table.unwrap_or(self.diff));
        output::line("");
        if let Some(name) = name.filter(|_| tables.len() > 1) {
            let name = values::short(name, values::COLUMNS - "table :".len());
            output::line(&format!("table {}:", output::strong(name)));
        }
        if !table.withheld_columns.is_empty() {
            let names = table.withheld_columns.join(", ");
            output::line(&values::short(
                &format!("withheld, and not shown: {names}"),
                values::COLUMNS,
            ));
        }
        table
    }

    fn value_lines(&mut self, feature: &FeatureDiff, table: &TableDiff) -> Vec<String> {
        let is_changed = feature.change == FeatureDiffKind::Changed;
        let most = match (self.is_whole, is_changed) {
            (true, _) => usize::MAX,
            (false, true) => CHANGED_VALUES,
            (false, false) => OTHER_VALUES,
        };
        // The heading of an added or a deleted feature has its name.
        let in_heading = (table.name_column.as_ref())
            .filter(|_| !is_changed && !self.is_whole && feature.name.is_some());
        let mut all = feature
            .values
            .iter()
            .filter(|it| Some(&it.column) != in_heading);
        let mut lines = Vec::from_iter(all.by_ref().take(most).map(|it| match feature.change {
            FeatureDiffKind::Added => values::value(&it.column, &it.new, INDENT),
            FeatureDiffKind::Deleted => values::value(&it.column, &it.old, INDENT),
            _ => values::change(it, INDENT),
        }));
        let others = all.count() as u64;
        if others > 0 {
            self.lacks_values = true;
            let others = output::counted(others, "more value", "more values");
            lines.push(format!("{:INDENT$}… and {others}", ""));
        }
        lines
    }
}
