//! Retries a write to a full disk after freeing space, for example by evicting old segments of the event
//! buffer.

use std::io::{self, Write};

/// Frees some disk space, and returns whether there was any to free.
pub type FreeSpace<'a> = &'a dyn Fn() -> bool;

/// Repeats `write` for as long as the disk is full and more space can be freed.
///
/// # Errors
/// Returns the last error of `write`.
pub fn retry_when_disk_full<T>(
    make_room: FreeSpace<'_>,
    mut write: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    loop {
        match write() {
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) && make_room() => {}
            written => return written,
        }
    }
}

/// A writer that wraps each write in [`retry_when_disk_full`].
pub struct SpaceFreeingWriter<'a, W> {
    pub file: W,
    pub make_room: FreeSpace<'a>,
}

impl<W: Write> Write for SpaceFreeingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        retry_when_disk_full(self.make_room, || self.file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        retry_when_disk_full(self.make_room, || self.file.flush())
    }
}
