//! Spatial index of a layer: the extension `gpkg_rtree_index` of the GeoPackage standard.
//!
//! Triggers keep the index current. A load into an empty layer does without it, because building it
//! afterwards from sorted boxes is several times as fast.

use geoclaim_common::{Spool, sort::Sorter};
use geoclaim_geometry::hilbert;
use rusqlite::{Connection, Result, params, params_from_iter};

use super::{
    boxes::{Edges, each_box, joined},
    connection::LayerConnection,
    declaration::edit_schema,
    row::full,
};
use crate::sink::{CopyPhase, attributes::quoted};

/// Triggers of the standard: the end of the name, the event, and the action.
///
/// The standard runs the last two on any update. They act only on a new `fid`, and are limited to that
/// here, so that programs without the functions `ST_…` can still change attributes. GDAL removes that limit
/// from an `update3` that has the words `UPDATE OF` in one line, as it mends a flaw of GeoPackage 1.2.
const TRIGGERS: [(&str, &str, &str); 6] = [
    ("insert", "INSERT ON LAYER WHEN (PLACED)", "ENTER"),
    (
        "delete",
        "DELETE ON LAYER WHEN OLD.geom NOT NULL",
        "DELETE FROM RTREE WHERE id = OLD.fid",
    ),
    (
        "update1",
        "UPDATE OF geom ON LAYER WHEN OLD.fid = NEW.fid AND (PLACED)",
        "ENTER",
    ),
    (
        "update2",
        "UPDATE OF geom ON LAYER WHEN OLD.fid = NEW.fid AND NOT (PLACED)",
        "DELETE FROM RTREE WHERE id = OLD.fid",
    ),
    (
        "update3",
        "UPDATE\nOF fid ON LAYER WHEN OLD.fid != NEW.fid AND (PLACED)",
        "DELETE FROM RTREE WHERE id = OLD.fid; ENTER",
    ),
    (
        "update4",
        "UPDATE OF fid ON LAYER WHEN OLD.fid != NEW.fid AND NOT (PLACED)",
        "DELETE FROM RTREE WHERE id IN (OLD.fid, NEW.fid)",
    ),
];

/// Triggers that version 1.4 of the standard has instead of `update1` and `update3`.
const LATER_TRIGGERS: [(&str, &str, &str); 3] = [
    (
        "update5",
        "UPDATE OF fid ON LAYER WHEN OLD.fid != NEW.fid AND (PLACED)",
        "DELETE FROM RTREE WHERE id = OLD.fid; ENTER",
    ),
    (
        "update6",
        "UPDATE OF geom ON LAYER WHEN OLD.fid = NEW.fid AND (PLACED) AND (OLD.geom NOT NULL AND NOT ST_IsEmpty(OLD.geom))",
        "UPDATE RTREE SET minx = ST_MinX(NEW.geom), maxx = ST_MaxX(NEW.geom), miny = ST_MinY(NEW.geom), maxy = ST_MaxY(NEW.geom) WHERE id = NEW.fid",
    ),
    (
        "update7",
        "UPDATE OF geom ON LAYER WHEN OLD.fid = NEW.fid AND (PLACED) AND (OLD.geom IS NULL OR ST_IsEmpty(OLD.geom))",
        "ENTER",
    ),
];

const REPLACED_TRIGGERS: [&str; 2] = ["update1", "update3"];

/// Value of `user_version` in a file of version 1.4.
const LATER_VERSION: i64 = 10_400;

const PLACED: &str = "NEW.geom NOT NULL AND NOT ST_IsEmpty(NEW.geom)";

const ENTER: &str = "INSERT OR REPLACE INTO RTREE VALUES
  (NEW.fid, ST_MinX(NEW.geom), ST_MaxX(NEW.geom), ST_MinY(NEW.geom), ST_MaxY(NEW.geom))";

const REGISTER: &str = "INSERT INTO gpkg_extensions VALUES
  (?1, ?2, 'gpkg_rtree_index', 'http://www.geopackage.org/spec120/#extension_rtree', 'write-only')";

const UNREGISTER: &str = "DELETE FROM gpkg_extensions
  WHERE table_name = ?1 COLLATE NOCASE AND extension_name = 'gpkg_rtree_index'";

/// Ends of the names of the tables in which SQLite keeps the index.
const OWN_TABLES: [&str; 3] = ["node", "parent", "rowid"];

/// Length of a cell of a node: a number and four floats.
const CELL_BYTES: usize = 24;

/// Number of rows whose nodes one statement notes.
const LEAVES_AT_ONCE: usize = 64;

/// Number of the root node.
const ROOT: i64 = 1;

pub(super) fn name(connection: LayerConnection<'_>) -> String {
    let tables = connection.tables;
    format!("rtree_{}_{}", tables.name(), tables.geometry())
}

/// Returns the name of the index in quotes.
pub(super) fn table(connection: LayerConnection<'_>) -> String {
    quoted(&name(connection))
}

pub fn exists(connection: LayerConnection<'_>) -> Result<bool> {
    let find = "SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE";
    connection.prepare_cached(find)?.exists([name(connection)])
}

/// Removes the index, or what is left of it.
pub fn remove(transaction: LayerConnection<'_>) -> Result<()> {
    let (file, name) = (transaction.file, name(transaction));
    for (end, ..) in TRIGGERS.iter().chain(&LATER_TRIGGERS) {
        let trigger = quoted(&format!("{name}_{end}"));
        file.execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    let drop_table =
        |name: &str| file.execute_batch(&format!("DROP TABLE IF EXISTS {}", quoted(name)));
    // SQLite cannot drop an index whose own tables are damaged.
    if transaction.attempt(|| drop_table(&name))?.is_err() {
        edit_schema(
            file,
            "DELETE FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE",
            &name,
        )?;
    }
    for end in OWN_TABLES {
        drop_table(&format!("{name}_{end}"))?;
    }
    file.execute(UNREGISTER, [transaction.tables.name()])
        .map(drop)
}

/// Removes the index of an empty layer, before a load fills it.
pub(super) fn defer(transaction: LayerConnection<'_>) -> Result<()> {
    let mut rows = transaction.prepare_cached("SELECT 1 FROM {features}")?;
    match !rows.exists([])? && exists(transaction)? {
        true => remove(transaction),
        false => Ok(()),
    }
}

/// Adds the last `count` rows, which were inserted without the triggers.
pub(super) fn add_newest(transaction: LayerConnection<'_>, count: i64) -> Result<()> {
    if !exists(transaction)? {
        return Ok(());
    }

    let insert = format!(
        "INSERT OR REPLACE INTO {} VALUES (?, ?, ?, ?, ?)",
        table(transaction)
    );
    let mut insert = transaction.file.prepare(&insert)?;
    let is_new = transaction
        .tables
        .sql("fid > (SELECT max(fid) FROM {features}) - ?1");
    each_box(
        transaction,
        (&*is_new, [count]),
        |number, [west, east, south, north]| {
            insert.execute((number, west, east, south, north)).map(drop)
        },
    )
}

/// Creates the index if it is missing, unless a load is running or has been killed.
pub(super) fn complete_if_idle(connection: LayerConnection<'_>, spool: &Spool) -> Result<()> {
    let mut loads =
        connection.prepare_cached("SELECT 1 FROM {geoclaim_copies} WHERE phase = ?1")?;
    match loads.exists([CopyPhase::Loading.name()])? {
        true => Ok(()),
        false => complete(connection, spool),
    }
}

/// Creates the index if it is missing, in a transaction of its own.
pub(super) fn complete(connection: LayerConnection<'_>, spool: &Spool) -> Result<()> {
    if exists(connection)? {
        return Ok(());
    }
    let transaction = connection.begin()?;
    // Another process may have been faster.
    if !exists(connection)? {
        create(connection, spool)?;
    }
    transaction.commit()
}

/// Boxes of all rows, along a Hilbert curve.
pub struct IndexCells(Sorter);

impl IndexCells {
    pub fn new(spool: &Spool) -> Self {
        Self(Sorter::new(spool))
    }

    pub fn add(&mut self, number: i64, edges: Edges) -> Result<()> {
        let [west, east, south, north] = edges;
        let place = hilbert::place([west, south, east, north]).to_be_bytes();
        let cell = |to: &mut Vec<u8>| to.extend(cell_of(number, edges));
        self.0.push(&place, cell).map_err(full)
    }
}

/// Builds the index anew.
pub fn create(transaction: LayerConnection<'_>, spool: &Spool) -> Result<()> {
    let mut cells = IndexCells::new(spool);
    each_box(transaction, ("TRUE", []), |number, edges| {
        cells.add(number, edges)
    })?;
    create_of(transaction, cells, spool)
}

/// Does the same for a caller that has the boxes.
pub fn create_of(transaction: LayerConnection<'_>, cells: IndexCells, spool: &Spool) -> Result<()> {
    remove(transaction)?;
    let (file, name) = (transaction.file, name(transaction));
    let rtree = quoted(&name);
    file.execute_batch(&format!(
        "CREATE VIRTUAL TABLE {rtree} USING rtree(id, minx, maxx, miny, maxy)"
    ))?;
    fill(transaction, cells, spool)?;
    let tables = transaction.tables;
    for trigger in TRIGGERS {
        create_trigger(transaction, trigger)?;
    }
    fit_to_version(transaction)?;
    file.execute(REGISTER, [tables.name(), tables.geometry()])
        .map(drop)
}

fn create_trigger(
    transaction: LayerConnection<'_>,
    (end, event, action): (&str, &str, &str),
) -> Result<()> {
    let (tables, name) = (transaction.tables, name(transaction));
    let (rtree, layer) = (quoted(&name), quoted(tables.name()));
    let trigger = quoted(&format!("{name}_{end}"));
    // Names of users come last, because they can contain the words that are replaced.
    let filled = |text: String, (word, table): (&str, &str)| {
        let with_key = |text: &str| {
            let pieces = text.split("fid").map(|it| it.replace(word, table));
            Vec::from_iter(pieces).join(&tables.key())
        };
        Vec::from_iter(text.split("geom").map(with_key)).join(&tables.quoted_geometry())
    };
    let event = filled(event.replace("PLACED", PLACED), ("LAYER", &layer));
    let action = filled(action.replace("ENTER", ENTER), ("RTREE", &rtree));
    transaction.file.execute_batch(&format!(
        "DROP TRIGGER IF EXISTS {trigger}; CREATE TRIGGER {trigger} AFTER {event} BEGIN {action}; END"
    ))
}

/// Replaces the trigger `update3` of an earlier release, which GDAL rewrites or has rewritten.
pub fn migrate(transaction: LayerConnection<'_>) -> Result<()> {
    let find = "SELECT 1 FROM sqlite_schema
      WHERE name = ?1 || '_update3' AND tbl_name = {features_name} AND sql LIKE '% AFTER UPDATE O%'";
    let [.., update3, _] = TRIGGERS;
    if transaction
        .prepare_cached(find)?
        .exists([name(transaction)])?
    {
        create_trigger(transaction, update3)?;
    }
    fit_to_version(transaction)
}

/// Gives a file of version 1.4 the triggers of that version.
fn fit_to_version(transaction: LayerConnection<'_>) -> Result<()> {
    let (file, name) = (transaction.file, name(transaction));
    let version: i64 = file.pragma_query_value(None, "user_version", |row| row.get(0))?;
    let mut earlier =
        transaction.prepare_cached("SELECT 1 FROM sqlite_schema WHERE name = ?1 || '_update1'")?;
    if version < LATER_VERSION || !earlier.exists([&name])? {
        return Ok(());
    }
    for end in REPLACED_TRIGGERS {
        let trigger = quoted(&format!("{name}_{end}"));
        file.execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    LATER_TRIGGERS
        .into_iter()
        .try_for_each(|it| create_trigger(transaction, it))
}

/// Fills an empty index with full nodes.
fn fill(transaction: LayerConnection<'_>, cells: IndexCells, spool: &Spool) -> Result<()> {
    let mut cells = cells
        .0
        .finish()
        .and_then(|all| all.from(b""))
        .map_err(full)?;
    let mut tree = PackedTree::new(transaction, spool)?;
    while let Some((_, cell)) = cells.record() {
        tree.add(0, cell)?;
        cells.advance().map_err(full)?;
    }
    tree.finish()
}

/// Returns a cell whose floats contain the box.
fn cell_of(number: i64, edges: Edges) -> [u8; CELL_BYTES] {
    let mut cell = [0; CELL_BYTES];
    cell[..8].copy_from_slice(&number.to_be_bytes());
    for (at, edge) in edges.into_iter().enumerate() {
        let float = match edge as f32 {
            near if at % 2 == 0 && f64::from(near) > edge => near.next_down(),
            near if at % 2 == 1 && f64::from(near) < edge => near.next_up(),
            near => near,
        };
        cell[8 + 4 * at..][..4].copy_from_slice(&float.to_be_bytes());
    }
    cell
}

/// Writes the three tables behind an R*Tree of SQLite, from its leaves up. SQLite has no bulk load,
/// and its source file `rtree.c` describes their format.
struct PackedTree<'c> {
    file: &'c Connection,
    /// Statements that insert into `…_node`, `…_parent` and `…_rowid`, without their values.
    inserts: [String; 3],
    node_bytes: usize,
    /// Cells of the unfinished node of each level. The first level has the rows.
    levels: Vec<Vec<u8>>,
    last_node: i64,
    /// Node of each row.
    leaves: Sorter,
}

impl<'c> PackedTree<'c> {
    fn new(transaction: LayerConnection<'c>, spool: &Spool) -> Result<Self> {
        let tables = OWN_TABLES.map(|end| quoted(&format!("{}_{end}", name(transaction))));
        let size = format!("SELECT length(data) FROM {}", tables[0]);
        let node_bytes: u32 = transaction.file.query_row(&size, [], |row| row.get(0))?;
        Ok(Self {
            file: transaction.file,
            inserts: tables.map(|table| format!("INSERT OR REPLACE INTO {table} VALUES (?, ?)")),
            node_bytes: node_bytes as usize,
            levels: vec![Vec::new()],
            last_node: ROOT,
            leaves: Sorter::new(spool),
        })
    }

    fn add(&mut self, level: usize, cell: &[u8]) -> Result<()> {
        if level == self.levels.len() {
            self.levels.push(Vec::new());
        }
        if 4 + self.levels[level].len() + CELL_BYTES > self.node_bytes {
            self.pass_up(level)?;
        }
        self.levels[level].extend(cell);
        Ok(())
    }

    /// Writes the unfinished node of a level, and adds it to the level above.
    fn pass_up(&mut self, level: usize) -> Result<()> {
        self.last_node += 1;
        let number = self.last_node;
        let edges = self.write_node(level, number)?;
        self.add(level + 1, &cell_of(number, edges))
    }

    /// Writes the unfinished node of a level. Returns its box.
    fn write_node(&mut self, level: usize, number: i64) -> Result<Edges> {
        let cells = std::mem::take(&mut self.levels[level]);
        let depth = if number == ROOT { level } else { 0 };
        let header = [depth, cells.len() / CELL_BYTES].map(|it| (it as u16).to_be_bytes());
        let mut node = [header.as_flattened(), &cells].concat();
        node.resize(self.node_bytes, 0);
        let mut insert = self.file.prepare_cached(&self.inserts[0])?;
        insert.execute(params![number, node])?;
        let mut bounds = None;
        for cell in cells.chunks(CELL_BYTES) {
            let (floats, _) = cell[8..].as_chunks();
            let edges = [0, 1, 2, 3].map(|at| f32::from_be_bytes(floats[at]).into());
            bounds = Some(joined(bounds, edges));
            if level == 0 {
                let node = |to: &mut Vec<u8>| to.extend(number.to_be_bytes());
                self.leaves.push(&cell[..8], node).map_err(full)?;
            } else {
                let mut insert = self.file.prepare_cached(&self.inserts[1])?;
                insert.execute([number_of(cell), number])?;
            }
        }
        Ok(bounds.unwrap_or_default())
    }

    fn finish(mut self) -> Result<()> {
        let mut level = 0;
        while level + 1 < self.levels.len() {
            self.pass_up(level)?;
            level += 1;
        }
        self.write_node(level, ROOT)?;
        let leaves = self.leaves.finish().and_then(|all| all.from(b""));
        let mut leaves = leaves.map_err(full)?;
        let (mut numbers, more) = (Vec::new(), ", (?, ?)".repeat(LEAVES_AT_ONCE - 1));
        let mut insert = self.file.prepare(&format!("{}{more}", self.inserts[2]))?;
        while let Some((row, node)) = leaves.record() {
            numbers.extend([number_of(row), number_of(node)]);
            if numbers.len() == 2 * LEAVES_AT_ONCE {
                insert.execute(params_from_iter(numbers.drain(..)))?;
            }
            leaves.advance().map_err(full)?;
        }
        let mut insert = self.file.prepare(&self.inserts[2])?;
        for pair in numbers.chunks(2) {
            insert.execute(params_from_iter(pair))?;
        }
        Ok(())
    }
}

/// Returns the number at the start of a cell.
fn number_of(cell: &[u8]) -> i64 {
    cell.first_chunk().copied().map_or(0, i64::from_be_bytes)
}
