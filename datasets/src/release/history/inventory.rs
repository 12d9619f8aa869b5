//! Finds all files that some releases need, and which of them are damaged. Sweeps, checks and rollbacks share it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    ClaimCheck, Digest, Envelope, Fault, FaultKind,
    envelope::Content,
    fetch::{BodyDestination, fetch},
};
use geoclaim_shard::plumbing::{
    MANIFEST_BYTES, PART_BYTES, PartFile, Worker, damaged, transfers_for,
};
use object_store::path::Path;

use crate::release::{
    DamagedFile, FileFlaw, FileRemedy, FileSizes, GeometryClaim, Release, ReleaseFiles,
    ReleasedTable,
};

/// How parts and bodies are checked.
pub(crate) enum CheckDepth {
    /// By their digests.
    Content,
    /// By listings. Without one of the bodies, these count as sound.
    Lengths {
        files: FileSizes,
        bodies: Option<Arc<FileSizes>>,
    },
}

/// The files of some releases.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    /// Those in the folder of the dataset.
    pub(crate) keys: BTreeSet<Path>,
    /// Each body, with its digest and an envelope that refers to it.
    pub(crate) bodies: BTreeMap<Path, (Digest, Bytes)>,
    pub(crate) damaged: BTreeMap<Path, DamagedFile>,
}

/// The damaged files that a list of parts leads to.
#[derive(Clone, Default)]
struct ListDamage {
    files: Vec<Path>,
    bodies: BTreeSet<Path>,
}

struct InventoryWalk<'a> {
    files: &'a ReleaseFiles,
    depth: &'a CheckDepth,
    worker: &'a Worker,
    lists: BTreeMap<String, ListDamage>,
    inventory: Inventory,
}

impl ReleaseFiles {
    /// Collects all files that `releases` need, and checks them to `depth`. `releases` begin with
    /// the latest. A change set up to a base counts only if it leads from one of them to the next.
    pub(crate) fn inventory(
        &self,
        releases: &[Release],
        depth: &CheckDepth,
        worker: &Worker,
    ) -> Result<Inventory, Fault> {
        worker.begin("features of releases read");
        let mut walk = InventoryWalk {
            files: self,
            depth,
            worker,
            lists: BTreeMap::new(),
            inventory: Inventory::default(),
        };

        let oldest = releases.last().map_or(0, |release| release.number);
        for release in releases {
            let manifest = self.0.by_digest(&release.digest, "json")?;
            walk.inventory
                .keys
                .extend([self.0.key(release.number), manifest]);
            for table in &release.tables {
                for key in walk.visit_table(table, release.number, oldest)? {
                    if let Some(file) = walk.inventory.damaged.get_mut(&key) {
                        file.releases.insert(release.number);
                        // Only releases before the latest one can be given up.
                        file.remedy = if file.releases.contains(&releases[0].number) {
                            FileRemedy::Resend
                        } else {
                            FileRemedy::GiveUp
                        };
                    }
                }
            }
        }
        Ok(walk.inventory)
    }

    /// Reads all that a release needs. Returns the path of a damaged file, if it has one.
    pub(crate) fn first_damage(
        &self,
        release: &Release,
        worker: &Worker,
    ) -> Result<Option<String>, Fault> {
        let inventory =
            self.inventory(std::slice::from_ref(release), &CheckDepth::Content, worker)?;
        let file = inventory
            .damaged
            .into_values()
            .find(|file| !file.releases.is_empty());
        Ok(file.map(|file| file.path))
    }
}

impl InventoryWalk<'_> {
    fn record_damage(&mut self, key: Path, problem: Option<FileFlaw>) {
        if let Some(problem) = problem {
            self.inventory
                .damaged
                .entry(key)
                .or_insert_with_key(|key| DamagedFile::new(key, problem));
        }
    }

    /// Adds the files of a table of release `number` to the inventory, and returns the damaged ones
    /// without which it is incomplete. `oldest` is the oldest release in the walk.
    fn visit_table(
        &mut self,
        table: &ReleasedTable,
        number: u64,
        oldest: u64,
    ) -> Result<Vec<Path>, Fault> {
        let mut damage = ListDamage::default();
        if let Some(digest) = &table.description {
            let key = self.files.0.by_digest(digest, "json")?;
            if !self.inventory.keys.contains(&key) {
                self.visit_json(&key, digest)?;
            }
            if self.inventory.damaged.contains_key(&key) {
                damage.files.push(key);
            }
        }

        let sets = table.since_base().iter().map(|set| &set.parts);
        for digest in sets.chain([&table.base.parts, &table.base.index]) {
            let of_list = self.visit_list(digest, table)?;
            damage.files.extend(of_list.files);
            damage.bodies.extend(of_list.bodies);
        }
        // A copy that cannot read a set before the base reads the base instead.
        for set in table.changes.iter().filter(|set| set.number > oldest) {
            self.visit_list(&set.parts, table)?;
        }

        // A damaged body does no harm if a change set has replaced its row.
        if damage.files.is_empty() && !damage.bodies.is_empty() {
            match self.bodies_in_use(table, number) {
                Ok(used) => damage.bodies.retain(|body| used.contains(body)),
                // If the table cannot be read, each damaged body counts as needed.
                Err(fault) if fault.kind == FaultKind::Corrupt => {}
                Err(fault) => return Err(fault),
            }
        }
        damage.files.extend(damage.bodies);
        Ok(damage.files)
    }

    /// Returns the bodies of the rows that no change set has replaced.
    fn bodies_in_use(&self, table: &ReleasedTable, number: u64) -> Result<BTreeSet<Path>, Fault> {
        let staged = self.files.staged(table, number, self.worker)?;
        let mut used = BTreeSet::new();
        for batch in staged.batches.iter() {
            for claim in staged.read(batch)?.claims.iter().flatten() {
                used.insert(GeometryClaim::parse(claim)?.check.key());
            }
        }
        Ok(used)
    }

    /// Adds a JSON file to the inventory. Returns its text, or `None` if it is damaged.
    fn visit_json(&mut self, key: &Path, digest: &str) -> Result<Option<Bytes>, Fault> {
        let text = self
            .worker
            .wait(self.files.probe(key, digest, MANIFEST_BYTES))?;
        self.inventory.keys.insert(key.clone());
        self.record_damage(key.clone(), text.as_ref().err().copied());
        Ok(text.ok())
    }

    /// Adds a list of parts to the inventory with its parts and bodies, and returns the damaged
    /// files among them. Each list is visited once.
    fn visit_list(&mut self, digest: &str, table: &ReleasedTable) -> Result<ListDamage, Fault> {
        if let Some(known) = self.lists.get(digest) {
            return Ok(known.clone());
        }

        let key = self.files.0.by_digest(digest, "json")?;
        let damage = match self.visit_json(&key, digest)? {
            Some(text) => {
                let parts =
                    serde_json::from_slice(&text).map_err(|why| damaged(&key, &why.to_string()))?;
                self.visit_parts(parts, table)?
            }
            None => ListDamage {
                files: vec![key],
                ..ListDamage::default()
            },
        };
        self.lists.insert(digest.to_owned(), damage.clone());
        Ok(damage)
    }

    /// Adds some parts and their bodies to the inventory, and returns the damaged ones.
    fn visit_parts(
        &mut self,
        listed: Vec<PartFile>,
        table: &ReleasedTable,
    ) -> Result<ListDamage, Fault> {
        let mut parts = BTreeMap::new();
        for mut part in listed {
            // A release names its parts by digest, so a key in the list is ignored.
            part.key.clear();
            parts.insert(self.files.0.key_of(&part)?, part);
        }
        let mut new = parts.clone();
        new.retain(|key, _| self.inventory.keys.insert(key.clone()));
        self.check_parts(&new, self.depth)?;

        // A known part is read again only to find out whether it has a damaged body.
        let unread = if self.inventory.damaged.is_empty() {
            &new
        } else {
            &parts
        };
        let bodies = match self.damaged_bodies(unread, table) {
            // A part of the right length has wrong bytes.
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                self.check_parts(unread, &CheckDepth::Content)?;
                self.damaged_bodies(unread, table)?
            }
            bodies => bodies?,
        };

        parts.retain(|key, _| self.inventory.damaged.contains_key(key));
        Ok(ListDamage {
            files: parts.into_keys().collect(),
            bodies,
        })
    }

    fn check_parts(
        &mut self,
        parts: &BTreeMap<Path, PartFile>,
        depth: &CheckDepth,
    ) -> Result<(), Fault> {
        let dataset = self.files;
        let transfers = transfers_for(parts.values().map(|part| part.bytes));
        self.check_files(parts, transfers, async |key, part| match depth {
            CheckDepth::Content => {
                let max_bytes = part.bytes.min(PART_BYTES);
                Ok(dataset.probe(key, &part.sha256, max_bytes).await?.err())
            }
            CheckDepth::Lengths { files, .. } => Ok(check_listed_size(files, key, part.bytes)),
        })
    }

    /// Runs `check` on the files, `transfers` at a time, and records the damage that it finds.
    fn check_files<T>(
        &mut self,
        files: &BTreeMap<Path, T>,
        transfers: usize,
        check: impl AsyncFn(&Path, &T) -> Result<Option<FileFlaw>, Fault>,
    ) -> Result<(), Fault> {
        let checks = stream::iter(files).map(|(key, file)| check(key, file));
        let problems: Vec<_> = self.worker.wait(checks.buffered(transfers).try_collect())?;
        for (key, problem) in files.keys().zip(problems) {
            self.record_damage(key.clone(), problem);
        }
        Ok(())
    }

    /// Adds the bodies of the undamaged `parts` to the inventory, checks the new ones, and returns
    /// the keys of all damaged ones.
    fn damaged_bodies(
        &mut self,
        parts: &BTreeMap<Path, PartFile>,
        table: &ReleasedTable,
    ) -> Result<BTreeSet<Path>, Fault> {
        let sound = parts
            .iter()
            .filter(|(key, part)| part.has_claims && !self.inventory.damaged.contains_key(key))
            .map(|(_, part)| part.clone())
            .collect();
        let mut claims = BTreeMap::<Path, (ClaimCheck, Bytes)>::new();
        let scan = self.files.scan(table, self.worker);
        scan.each_claim(sound, |envelope| {
            if let Content::Claim(claim) = Envelope::decode(envelope)?.content {
                claims.insert(claim.key(), (claim, Bytes::copy_from_slice(envelope)));
            }
            Ok(())
        })?;

        let mut keys: BTreeSet<_> = claims.keys().cloned().collect();
        // Each body is checked only once.
        claims.retain(|key, (claim, envelope)| {
            let body = (claim.digest, envelope.clone());
            self.inventory.bodies.insert(key.clone(), body).is_none()
        });

        let dataset = self.files;
        let depth = self.depth;
        let transfers = transfers_for(claims.values().map(|(claim, _)| claim.length));
        self.check_files(&claims, transfers, async |key, (claim, _)| match depth {
            CheckDepth::Content => check_body(dataset, *claim).await,
            CheckDepth::Lengths { bodies: None, .. } => Ok(None),
            CheckDepth::Lengths {
                bodies: Some(sizes),
                ..
            } => match check_listed_size(sizes, key, claim.stored_length()) {
                // Another publisher can have compressed the same body in another way.
                Some(_) => check_body(dataset, *claim).await,
                None => Ok(None),
            },
        })?;

        keys.retain(|key| self.inventory.damaged.contains_key(key));
        Ok(keys)
    }
}

fn check_listed_size(sizes: &FileSizes, key: &Path, bytes: u64) -> Option<FileFlaw> {
    match sizes.get(key) {
        None => Some(FileFlaw::Missing),
        Some(size) => (*size != bytes).then_some(FileFlaw::Wrong),
    }
}

async fn check_body(files: &ReleaseFiles, claim: ClaimCheck) -> Result<Option<FileFlaw>, Fault> {
    let Err(fault) = fetch(&files.0.store, claim, BodyDestination::Nothing).await else {
        return Ok(None);
    };
    match fault.kind {
        FaultKind::Unavailable | FaultKind::Configuration => Err(fault),
        FaultKind::Missing => Ok(Some(FileFlaw::Missing)),
        _ => Ok(Some(FileFlaw::Wrong)),
    }
}
