//! Some bytes for each feature, in a temporary file that does not grow when they are replaced.

use bytes::{Buf as _, BufMut as _};
use geoclaim_common::{Fault, Spool, sort::ScratchFile};

use crate::parts::failed;
use crate::state::{IdTable, IdValue};

#[derive(Debug)]
pub(super) struct SlotFile {
    slots: IdTable,
    file: ScratchFile,
}

#[derive(Clone, Copy, Debug, Default)]
struct FeatureSlot {
    start: u64,
    length: u32,
    capacity: u32,
}

impl SlotFile {
    /// Keeps up to `memory` bytes of the table of slots in memory.
    pub(super) fn new(memory: usize, spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            slots: IdTable::within(memory, 0, spool).map_err(failed)?,
            file: ScratchFile::new(spool),
        })
    }

    /// Returns the size of the file, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.file.end()
    }

    pub(super) fn get(&mut self, id: &str) -> Result<Option<Vec<u8>>, Fault> {
        if self.size() == 0 {
            return Ok(None);
        }
        let Some(value) = self.slots.update(id, |_| Ok(None)).map_err(failed)? else {
            return Ok(None);
        };
        let slot = FeatureSlot::decode(value);
        let mut bytes = vec![0; slot.length as usize];
        self.file.read(slot.start, &mut bytes).map_err(failed)?;
        Ok(Some(bytes))
    }

    pub(super) fn set(&mut self, id: &str, mut bytes: Vec<u8>) -> Result<(), Fault> {
        let updated = self.slots.update(id, |value| {
            let mut slot = value.map(FeatureSlot::decode).unwrap_or_default();
            slot.length = bytes.len() as u32;
            if slot.length <= slot.capacity {
                self.file.replace(slot.start, &bytes)?;
            } else {
                // Most features never change. The others double their slots, until their histories are full.
                slot.capacity = slot.length.max(2 * slot.capacity);
                slot.start = self.file.end();
                bytes.resize(slot.capacity as usize, 0);
                self.file.append(&bytes)?;
            }
            Ok(Some(slot.encode()))
        });
        updated.map(drop).map_err(failed)
    }
}

impl FeatureSlot {
    const START_BYTES: usize = 6;

    fn decode(value: IdValue) -> Self {
        let mut from = &value[1..];
        Self {
            start: from.get_uint_le(Self::START_BYTES),
            length: from.get_u32_le(),
            capacity: from.get_u32_le(),
        }
    }

    fn encode(self) -> IdValue {
        let mut value = IdValue::default();
        let mut to = &mut value[..];
        // The table takes a first byte of 0 for a free slot.
        to.put_u8(1);
        to.put_uint_le(self.start, Self::START_BYTES);
        to.put_u32_le(self.length);
        to.put_u32_le(self.capacity);
        value
    }
}
