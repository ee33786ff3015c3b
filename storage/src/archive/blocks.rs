//! The compressed format of archived binlog files. It allows reads at any offset, and `zstd -d` restores the
//! original file.
//!
//! | Bytes | Field |
//! |---|---|
//! | any | One zstd frame with a checksum for each MiB. |
//! | 4, 4 | The magic number of a skippable frame, and the length of what follows. |
//! | 4 each | The lengths of the frames. |
//! | 8 | The length of the uncompressed file. |
//!
//! Numbers are little-endian. Source: RFC 8878, "Skippable Frames".

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

const BLOCK_BYTES: u64 = 1 << 20;
const SKIPPABLE: u32 = 0x184d_2a50;
/// Higher levels take several times as long, and save only a tenth of the size.
const LEVEL: i32 = 1;

pub(super) fn pack(plain: &File, to: &mut impl Write) -> io::Result<()> {
    let (length, mut compressor) = (plain.metadata()?.len(), zstd::bulk::Compressor::new(LEVEL)?);
    compressor.include_checksum(true)?;
    let (mut block, mut index) = (Vec::new(), Vec::new());
    for position in (0..length).step_by(BLOCK_BYTES as usize) {
        block.resize((length - position).min(BLOCK_BYTES) as usize, 0);
        plain.read_exact_at(&mut block, position)?;
        let frame = compressor.compress(&block)?;
        index.extend((frame.len() as u32).to_le_bytes());
        to.write_all(&frame)?;
    }
    index.extend(length.to_le_bytes());
    to.write_all(&[&SKIPPABLE.to_le_bytes()[..], &(index.len() as u32).to_le_bytes(), &index].concat())
}

pub(super) struct BlockFile {
    file: File,
    length: u64,
    /// Where each frame begins, and the last ends.
    frames: Vec<u64>,
    /// The block that was read last, with its number.
    block: Option<(u64, Vec<u8>)>,
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the compressed archive file is damaged")
}

impl BlockFile {
    pub fn open(path: &Path) -> io::Result<BlockFile> {
        let (file, mut last) = (File::open(path)?, [0; 8]);
        let index_end = file.metadata()?.len().checked_sub(8).ok_or_else(damaged)?;
        file.read_exact_at(&mut last, index_end)?;
        let length = u64::from_le_bytes(last);
        let index_at = index_end.checked_sub(length.div_ceil(BLOCK_BYTES) * 4).ok_or_else(damaged)?;
        let mut index = vec![0; (index_end - index_at) as usize];
        file.read_exact_at(&mut index, index_at)?;
        let mut frames = vec![0];
        for size in index.as_chunks().0 {
            frames.push(frames[frames.len() - 1] + u64::from(u32::from_le_bytes(*size)));
        }
        let is_whole = frames[frames.len() - 1] + 8 == index_at;
        is_whole.then_some(BlockFile { file, length, frames, block: None }).ok_or_else(damaged)
    }

    /// Returns the uncompressed length.
    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn read_exact_at(&mut self, mut buffer: &mut [u8], mut position: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            let block = self.block(position / BLOCK_BYTES)?;
            let rest = block.get((position % BLOCK_BYTES) as usize..).filter(|rest| !rest.is_empty());
            position += buffer.write(rest.ok_or(io::ErrorKind::UnexpectedEof)?)? as u64;
        }
        Ok(())
    }

    fn block(&mut self, number: u64) -> io::Result<&[u8]> {
        let block = match self.block.take().filter(|(read, _)| *read == number) {
            Some((_, block)) => block,
            None => {
                let ends = self
                    .frames
                    .get(number as usize..=number as usize + 1)
                    .ok_or(io::ErrorKind::UnexpectedEof)?;
                let mut frame = vec![0; (ends[1] - ends[0]) as usize];
                self.file.read_exact_at(&mut frame, ends[0])?;
                zstd::bulk::decompress(&frame, BLOCK_BYTES as usize).map_err(|_| damaged())?
            }
        };
        Ok(&self.block.insert((number, block)).1)
    }
}
