//! The ids and marks of the rows of a table, and the listing that finds their changes.

use std::{
    collections::{BTreeSet, HashMap},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::TryStreamExt as _;
use geoclaim_common::{Fault, clock::Stopwatch, postgres::fault_of};
use tokio_postgres::{
    Client,
    types::{FromSql, Type},
};

use super::{
    super::{
        access::{DatabaseAccess, OpenTransaction},
        open,
        query::TableQuery,
        relations,
    },
    FollowedTable, RoundRows, TableReading,
    key::FollowedKey,
    reading::LIMITS,
    shape,
};
use crate::{source::Source, table::quoted};

/// Result of listing a table.
pub enum Listing {
    /// The shape of the table has changed, so the list no longer tells which rows are unchanged.
    Outdated,
    /// No row is new or has another mark.
    Unchanged,
    /// The source has the rows that are new or have another mark. It ends the transaction.
    Changed(Box<Source>),
}

/// The rows that a table had at its last listing, with the connection for the next one.
pub struct RowList {
    table: Arc<FollowedTable>,
    transaction: Arc<OpenTransaction>,
    shape: String,
    query: TableQuery,
    key: FollowedKey,
    /// A row that is gone stays here until [`Self::forget_gone`].
    rows: HashMap<Box<str>, ListedRow>,
    /// Durations of the last two listings.
    durations: [Duration; 2],
}

#[derive(Default)]
struct ListedRow {
    /// No row has the default, because 0 is no OID.
    mark: (u32, u32),
    is_present: bool,
}

/// Value of `xmin`. It is sent like an OID.
struct TransactionId(u32);

impl FromSql<'_> for TransactionId {
    fn from_sql(kind: &Type, raw: &[u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        u32::from_sql(kind, raw).map(Self)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::XID
    }
}

impl RowList {
    /// Connects, and returns an empty list. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database does not answer, or the table cannot be followed.
    pub fn open(table: &Arc<FollowedTable>) -> Result<Self, Fault> {
        Self::describe(table).map_err(|fault| table.cannot_follow(fault))
    }

    fn describe(table: &Arc<FollowedTable>) -> Result<Self, Fault> {
        let address = &table.address;
        let name = &*address.quoted_name;
        let transaction = OpenTransaction::connect(&address.database)?;
        let access = transaction.begin_locked(&[name], LIMITS)?;
        let (shape, query, key) = access.run(async |client| {
            let shape = shape::read(client, name).await?;
            let is_for_push = false;
            let relation = relations::choose(client, Some(name), is_for_push).await?;
            let query = relation.query(client, &address.geometry_columns).await?;
            let key = FollowedKey::find(client, name, &query, &table.id_rule).await?;
            Ok((shape, query, key))
        })?;
        transaction.end()?;

        Ok(Self {
            table: Arc::clone(table),
            transaction,
            shape,
            query,
            key,
            rows: HashMap::new(),
            durations: Default::default(),
        })
    }

    /// Lists the table again. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`]. The list must then be dropped, as after [`Listing::Outdated`].
    pub fn update(&mut self, reading: &TableReading) -> Result<Listing, Fault> {
        self.find_changes(reading)
            .map_err(|fault| self.table.cannot_follow(fault))
    }

    fn find_changes(&mut self, reading: &TableReading) -> Result<Listing, Fault> {
        let started = Stopwatch::start();
        let name = self.table.address.quoted_name.clone();
        let access = self.transaction.begin_locked(&[&name], LIMITS)?;
        if access.run(async |client| shape::read(client, &name).await)? != self.shape {
            return Ok(Listing::Outdated);
        }

        let is_first = self.rows.is_empty();
        // Even an empty table is read once, so that its columns are checked and remembered.
        let has_listed = self.durations != [Duration::ZERO; 2];
        let writers = access.run(async |client| self.list(client, reading).await)?;
        self.durations = [self.durations[1], started.elapsed()];
        if writers.is_empty() && has_listed {
            self.transaction.end()?;
            return Ok(Listing::Unchanged);
        }

        let query = if is_first {
            self.query.clone()
        } else {
            // The rows of one transaction appear together, so this selects no unchanged ones.
            let writers: Vec<_> = writers.iter().map(u32::to_string).collect();
            self.query
                .with_condition(&format!("xmin = ANY ('{{{}}}')", writers.join(",")))
        };
        Ok(Listing::Changed(self.source(access, query, reading).into()))
    }

    /// Notes the mark of each row. Returns the transactions that have written the changed ones.
    async fn list(
        &mut self,
        client: &Client,
        reading: &TableReading,
    ) -> Result<BTreeSet<u32>, Fault> {
        let mut statement = "SELECT tableoid, xmin".to_owned();
        let mut kinds = Vec::new();
        for index in &self.key.columns {
            let kind = self.query.type_of(*index);
            let column = quoted(&self.query.schema.columns[*index].name);
            statement = format!("{statement}, {}", kind.as_json(&column));
            kinds.push(kind);
        }
        statement = format!("{statement} FROM {}", self.table.address.quoted_name);
        let key = FollowedKey {
            columns: (0..kinds.len()).collect(),
            ..self.key
        };

        self.rows
            .values_mut()
            .for_each(|row| row.is_present = false);
        let mut writers = BTreeSet::new();
        // The statement has no parameters, but the empty list needs a type.
        let rows = client.query_raw(&statement, [0_i32; 0]).await;
        let mut rows = pin!(rows.map_err(fault_of)?);
        while let Some(row) = rows.try_next().await.map_err(fault_of)? {
            reading.advance();
            let cells: Vec<_> = (2_usize..)
                .zip(&kinds)
                .map(|(index, kind)| {
                    let json: Option<&str> = row.get(index);
                    kind.cell(json.unwrap_or("null"), &mut false)
                })
                .collect();
            let listed = self.rows.entry(key.feature_id(&cells)).or_default();
            if std::mem::replace(&mut listed.is_present, true) {
                let id = key.feature_id(&cells);
                return Err(Fault::configuration(format!(
                    "two rows have the id {id:?}; hint: give the table a unique key"
                )));
            }

            let TransactionId(writer) = row.get(1);
            let mark = (row.get(0), writer);
            if std::mem::replace(&mut listed.mark, mark) != mark {
                writers.insert(writer);
            }
        }
        Ok(writers)
    }

    fn source(&self, access: DatabaseAccess, query: TableQuery, reading: &TableReading) -> Source {
        let round = RoundRows {
            reading: reading.clone(),
            key: self.key.clone(),
            transaction: Arc::clone(&self.transaction),
        };
        let rows = Source::opened_by(self.table.name().to_owned(), move |opening| {
            open(access.clone(), query.clone(), Some(round.clone()), opening)
        });
        self.table.with_settings(rows)
    }

    /// Returns the time for which a listing keeps the database busy. A single slow one does not count.
    pub fn cost(&self) -> Duration {
        self.durations[0].min(self.durations[1])
    }

    /// Returns the number of rows, with those that are gone.
    pub fn count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Returns whether the table has a row with this id.
    pub fn has(&self, id: &str) -> bool {
        self.rows.get(id).is_some_and(|row| row.is_present)
    }

    /// Returns the ids that the table no longer has.
    pub fn gone(&self) -> impl Iterator<Item = &str> {
        let gone = self.rows.iter().filter(|(_, row)| !row.is_present);
        gone.map(|(id, _)| &**id)
    }

    /// Notes that the topic has a feature. It is gone unless the table has its row.
    pub fn add_published(&mut self, id: String) {
        self.rows.entry(id.into()).or_default();
    }

    /// Forgets those of the rows that are gone whose features no longer need a deletion.
    pub fn forget_gone(&mut self, is_done: impl Fn(&str) -> bool) {
        self.rows.retain(|id, row| row.is_present || !is_done(id));
    }

    /// Lets the next listing count a row as changed.
    pub fn forget_mark(&mut self, id: &str) {
        if let Some(row) = self.rows.get_mut(id) {
            row.mark = Default::default();
        }
    }
}
