//! Retries a write to a full disk after freeing space, for example by evicting old segments of the event
//! buffer.

use std::io::{self, Write};

/// Frees some disk space, and returns whether there was any to free.
pub type MakeRoom<'a> = &'a dyn Fn() -> bool;

/// Repeats `write` for as long as the disk is full and more space can be freed.
///
/// # Errors
/// Returns the last error of `write`.
pub fn with_room<T>(make_room: MakeRoom<'_>, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    loop {
        match write() {
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) && make_room() => {}
            written => return written,
        }
    }
}

/// A writer that wraps each write in [`with_room`].
pub struct RoomMakingWriter<'a, W> {
    pub file: W,
    pub make_room: MakeRoom<'a>,
}

impl<W: Write> Write for RoomMakingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        with_room(self.make_room, || self.file.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        with_room(self.make_room, || self.file.flush())
    }
}
