//! Hash table of feature ids that continues in a temporary file when its memory is used up.
//!
//! It has 256 *shards*, each a list of buckets with open addressing. A shard grows on its own, so
//! growing needs little memory. A feature is known by 88 bits of a hash with a random key.

use std::{hash::BuildHasher as _, io};

use geoclaim_common::{Spool, sort::ScratchFile};

/// Size of the shards that stay in memory, in bytes. Enough for ten million features.
const MEMORY_BYTES: usize = 320 << 20;

const KEY_BYTES: usize = 10;

/// Length of a value, in bytes. Its first byte must not be 0, which marks a free slot.
pub(super) const VALUE_BYTES: usize = 15;

const SLOT_BYTES: usize = KEY_BYTES + VALUE_BYTES;

/// Number of slots that are read at once.
const BUCKET_SLOTS: usize = 8;

const BUCKET_BYTES: usize = BUCKET_SLOTS * SLOT_BYTES;

pub(crate) type Value = [u8; VALUE_BYTES];

#[derive(Debug)]
pub(crate) struct IdTable {
    hasher: std::hash::RandomState,
    shards: Vec<Shard>,
    /// Bytes that shards in memory may still take.
    free_bytes: usize,
    file: ScratchFile,
}

#[derive(Debug)]
struct Shard {
    storage: ShardStorage,
    buckets: usize,
    used_slots: usize,
}

#[derive(Debug)]
enum ShardStorage {
    Memory(Vec<u8>),
    /// At this offset.
    File(u64),
}

impl IdTable {
    /// Number of shards.
    pub(super) const SHARDS: usize = 256;

    /// Creates a table with room for about `expected` features.
    pub(super) fn new(expected: u64, spool: &Spool) -> io::Result<Self> {
        Self::within(MEMORY_BYTES, expected, spool)
    }

    pub(crate) fn within(memory_bytes: usize, expected: u64, spool: &Spool) -> io::Result<Self> {
        let mut table = Self {
            hasher: Default::default(),
            shards: Vec::new(),
            free_bytes: memory_bytes,
            file: ScratchFile::new(spool),
        };

        let buckets = expected as usize / Self::SHARDS * 13 / 10 / BUCKET_SLOTS + 1;
        for _ in 0..Self::SHARDS {
            let storage = table.allocate(vec![0; buckets * BUCKET_BYTES])?;
            table.shards.push(Shard {
                storage,
                buckets,
                used_slots: 0,
            });
        }
        Ok(table)
    }

    /// Passes the value of a feature to `change`, and stores the result unless it is `None`. Returns
    /// the value before.
    pub(crate) fn update(
        &mut self,
        id: &str,
        change: impl FnOnce(Option<Value>) -> io::Result<Option<Value>>,
    ) -> io::Result<Option<Value>> {
        // Of a hash with 128 bits, one byte chooses the shard, and the next ten are the key.
        let [high, low] = [0_u8, 1].map(|half| u128::from(self.hasher.hash_one((half, id))));
        let [number, key @ .., _, _, _, _, _] = (high << 64 | low).to_le_bytes();
        let shard = &mut self.shards[usize::from(number)];
        let (offset, before) = find(&key, shard.buckets, |offset, bucket| match &shard.storage {
            ShardStorage::Memory(slots) => copy(slots, offset, bucket),
            ShardStorage::File(start) => self.file.read(start + offset as u64, bucket),
        })?;
        let Some(value) = change(before)? else {
            return Ok(before);
        };

        let mut slot = [0; SLOT_BYTES];
        slot[..KEY_BYTES].copy_from_slice(&key);
        slot[KEY_BYTES..].copy_from_slice(&value);
        match &mut shard.storage {
            ShardStorage::Memory(slots) => {
                slots[offset..offset + SLOT_BYTES].copy_from_slice(&slot);
            }
            ShardStorage::File(start) => self.file.replace(*start + offset as u64, &slot)?,
        }

        shard.used_slots += usize::from(before.is_none());
        // A shard grows when more than 80 % of its slots are used.
        if 5 * shard.used_slots > 4 * shard.buckets * BUCKET_SLOTS {
            self.grow(number.into())?;
        }
        Ok(before)
    }

    /// Returns the values of a shard.
    pub(super) fn values(&self, shard: usize) -> io::Result<Vec<Value>> {
        let slots = self.slots(shard)?;
        Ok(slots.chunks(SLOT_BYTES).filter_map(value_of).collect())
    }

    fn slots(&self, shard: usize) -> io::Result<Vec<u8>> {
        let Shard {
            storage, buckets, ..
        } = &self.shards[shard];
        match storage {
            ShardStorage::Memory(slots) => Ok(slots.clone()),
            ShardStorage::File(start) => {
                let mut slots = vec![0; buckets * BUCKET_BYTES];
                self.file.read(*start, &mut slots)?;
                Ok(slots)
            }
        }
    }

    fn grow(&mut self, shard: usize) -> io::Result<()> {
        let old = self.slots(shard)?;
        let buckets = (3 * self.shards[shard].buckets).div_ceil(2);
        let mut new = vec![0; buckets * BUCKET_BYTES];
        for slot in old
            .chunks(SLOT_BYTES)
            .filter(|slot| value_of(slot).is_some())
        {
            let (offset, _) = find(&slot[..KEY_BYTES], buckets, |offset, bucket| {
                copy(&new, offset, bucket)
            })?;
            new[offset..offset + SLOT_BYTES].copy_from_slice(slot);
        }

        if let ShardStorage::Memory(_) = self.shards[shard].storage {
            self.free_bytes += old.len();
        }
        self.shards[shard].storage = self.allocate(new)?;
        self.shards[shard].buckets = buckets;
        Ok(())
    }

    fn allocate(&mut self, slots: Vec<u8>) -> io::Result<ShardStorage> {
        if let Some(free_bytes) = self.free_bytes.checked_sub(slots.len()) {
            self.free_bytes = free_bytes;
            return Ok(ShardStorage::Memory(slots));
        }
        let start = self.file.end();
        self.file.append(&slots)?;
        Ok(ShardStorage::File(start))
    }
}

/// Returns the offset of the slot for a key in its shard, and its value unless it is free. `read`
/// fills a bucket with the bytes at an offset. A shard is never full.
fn find(
    key: &[u8],
    buckets: usize,
    read: impl Fn(usize, &mut [u8]) -> io::Result<()>,
) -> io::Result<(usize, Option<Value>)> {
    let mut number = u32::from_le_bytes([key[0], key[1], key[2], key[3]]) as usize;
    let mut bucket = [0; BUCKET_BYTES];
    loop {
        let start = number % buckets * BUCKET_BYTES;
        read(start, &mut bucket)?;
        for (index, slot) in bucket.chunks(SLOT_BYTES).enumerate() {
            let value = value_of(slot);
            if value.is_none() || slot[..KEY_BYTES] == *key {
                return Ok((start + index * SLOT_BYTES, value));
            }
        }
        number += 1;
    }
}

fn copy(slots: &[u8], offset: usize, bucket: &mut [u8]) -> io::Result<()> {
    bucket.copy_from_slice(&slots[offset..offset + BUCKET_BYTES]);
    Ok(())
}

fn value_of(slot: &[u8]) -> Option<Value> {
    slot.last_chunk().copied().filter(|value| value[0] != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_beyond_its_memory_keeps_every_value() {
        let mut table = IdTable::within(300_000, 0, &Spool::default()).unwrap();
        let value = |number: u64, round: u8| {
            let mut value = [round; VALUE_BYTES];
            value[1..9].copy_from_slice(&number.to_le_bytes());
            value
        };
        for round in [1, 2] {
            for number in 0..20_000 {
                let before = table.update(&number.to_string(), |_| Ok(Some(value(number, round))));
                assert_eq!(before.unwrap(), (round == 2).then(|| value(number, 1)));
            }
        }
        let is_in_file = |shard: &&Shard| matches!(shard.storage, ShardStorage::File(_));
        let in_file = table.shards.iter().filter(is_in_file).count();
        assert!((1..IdTable::SHARDS).contains(&in_file), "{in_file}");
        let values = (0..IdTable::SHARDS).flat_map(|shard| table.values(shard).unwrap());
        assert_eq!(values.filter(|value| value[0] == 2).count(), 20_000);
    }
}
