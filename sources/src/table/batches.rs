//! Text that a thread writes, and passes on in batches.

use std::{io, sync::mpsc};

/// Size of a batch, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// Number of batches by which the thread can be ahead of its reader.
const AHEAD: usize = 4;

/// Reader of the text. A failure of the thread is an error after the text before it, and never looks like
/// the end. The thread stops at its next batch after this is dropped.
pub(crate) struct Batches {
    /// `None` after the end, which is an empty batch.
    batches: Option<mpsc::Receiver<io::Result<Vec<u8>>>>,
    batch: io::Cursor<Vec<u8>>,
}

/// Writer of the text.
pub(crate) struct BatchSender {
    sender: mpsc::SyncSender<io::Result<Vec<u8>>>,
    /// Text that is not passed on yet.
    pub(crate) text: Vec<u8>,
}

impl Batches {
    /// Starts a thread that writes the text.
    pub(crate) fn start(
        write: impl FnOnce(&mut BatchSender) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, batches) = mpsc::sync_channel(AHEAD);
        let thread = std::thread::Builder::new().name("geoclaim-source".into());
        thread.spawn(move || {
            let mut output = BatchSender {
                sender,
                text: Vec::new(),
            };
            let written = write(&mut output);
            let ended = output.send().and(written);
            // The reader may have gone.
            let _ = output.sender.send(ended.map(|()| Vec::new()));
        })?;
        Ok(Self {
            batches: Some(batches),
            batch: io::Cursor::default(),
        })
    }
}

impl BatchSender {
    /// Passes on the text if it fills a batch. Fails if nobody reads it any more.
    pub(crate) fn send_if_full(&mut self) -> io::Result<()> {
        if self.text.len() >= BATCH_BYTES {
            self.send()?;
        }
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        // In pieces, so that large rows are not ahead by more bytes than small ones.
        for piece in self.text.chunks(BATCH_BYTES + BATCH_BYTES / 4) {
            self.sender
                .send(Ok(piece.to_vec()))
                .map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        self.text.clear();
        self.text.shrink_to(2 * BATCH_BYTES);
        Ok(())
    }
}

impl io::Write for BatchSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.extend_from_slice(bytes);
        self.send_if_full().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.send()
    }
}

impl io::Read for Batches {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_used_up = self.batch.position() == self.batch.get_ref().len() as u64;
        if is_used_up && let Some(batches) = &self.batches {
            // The channel closes without an empty batch only if the thread has panicked.
            let batch = batches
                .recv()
                .map_err(|_| io::Error::other(crate::read::damaged()))??;
            if batch.is_empty() {
                self.batches = None;
            }
            self.batch = io::Cursor::new(batch);
        }
        self.batch.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use super::*;

    #[test]
    fn a_thread_that_fails_or_panics_does_not_look_like_the_end() {
        let failing =
            Batches::start(|output| output.write_all(b"a").and(Err(io::Error::other("cut"))));
        let panicking = Batches::start(|_| std::panic::resume_unwind(Box::new(())));
        for (batches, before) in [(failing, "a"), (panicking, "")] {
            let mut text = Vec::new();
            assert!(batches.unwrap().read_to_end(&mut text).is_err());
            assert_eq!(text, before.as_bytes());
        }
    }
}
