//! Reads an archived binlog file in pieces that are small enough not to hold up other async tasks.

use weft_core::capture::binlog::event::{EventHeader, HEADER_BYTES};
use weft_core::capture::binlog::start_position::FIRST_EVENT;

use crate::ports::StoreError;
use crate::ports::archive::{Archive, ArchivedBytes};

const PIECE_BYTES: u64 = 256 << 10;
/// This is more than twice the size of any format description event.
const FORMAT_BYTES_MAX: u64 = 1 << 10;

pub struct FilePieces {
    bytes: Box<dyn ArchivedBytes>,
    piece: Vec<u8>,
}

impl FilePieces {
    /// # Errors
    /// This method and the others fail if the file is gone or cannot be read.
    pub fn open(archive: &dyn Archive, number: u32) -> Result<FilePieces, StoreError> {
        Ok(FilePieces { bytes: archive.open(number)?, piece: Vec::new() })
    }

    /// Reads the first piece of the byte range `from..to`. It is empty if the range is.
    pub fn read(&mut self, from: u64, to: u64) -> Result<&[u8], StoreError> {
        self.piece.resize(to.saturating_sub(from).min(PIECE_BYTES) as usize, 0);
        self.bytes.read(from, &mut self.piece)?;
        Ok(&self.piece)
    }

    /// Reads the file's first event, which is its format description.
    pub fn format(&mut self) -> Result<&[u8], StoreError> {
        let header = EventHeader::parse(self.read(FIRST_EVENT, FIRST_EVENT + HEADER_BYTES as u64)?);
        let size = header.map_or(0, |header| u64::from(header.event_size).min(FORMAT_BYTES_MAX));
        self.read(FIRST_EVENT, FIRST_EVENT + size)
    }
}
