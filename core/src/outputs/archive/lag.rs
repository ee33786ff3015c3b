//! Measures how many bytes of binlog the database is ahead of the archive.
//!
//! A client that has read the whole archive may still be far behind the database, if the archive has stopped
//! growing.

use super::file::ArchivePosition;
use super::listing::Listing;
use crate::capture::binlog::resume::split_log_name;

/// One measurement of the archive's lag behind the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchiveLag {
    /// Where the archive ended before the database was asked.
    pub from: ArchivePosition,
    /// How many bytes of binlog the database had after that position.
    pub bytes: u64,
}

impl ArchiveLag {
    /// Compares `listing` with the names and sizes of the server's `files`, which may omit older files. The
    /// listing must be taken before the server of its newest file is queried. Returns `None` if the archive's
    /// end is not in that server's binlog.
    pub fn measure(listing: &Listing, files: &[(String, u64)]) -> Option<ArchiveLag> {
        let (newest, from) = (listing.newest()?, listing.end()?);
        let index = |name: &str| split_log_name(name).map(|(_, index)| index);
        let mut bytes = None;
        for (name, size) in files.iter().filter(|(name, _)| index(name) >= index(&newest.log_name)) {
            let archived = if *name == newest.log_name { from.position } else { 0 };
            *bytes.get_or_insert(0) += size.checked_sub(archived)?;
        }
        Some(ArchiveLag { from, bytes: bytes? })
    }

    /// How many of those bytes the archive lacks by now.
    pub fn missing_from(self, listing: &Listing) -> u64 {
        self.bytes.saturating_sub(listing.bytes_behind(self.from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{at, listing};

    fn measured(sizes: &[(u32, u64)]) -> Option<ArchiveLag> {
        let files: Vec<_> = sizes.iter().map(|(index, size)| (format!("binlog.{index:06}"), *size)).collect();
        ArchiveLag::measure(&listing(&[(2, None, 900)]), &files)
    }

    #[test]
    fn the_lead_counts_what_follows_the_archive_in_every_file_and_shrinks_as_the_archive_grows() {
        assert_eq!(measured(&[(1, 500), (2, 900)]), Some(ArchiveLag { from: at(2, 900), bytes: 0 }));
        let lead = measured(&[(1, 500), (2, 1_000), (3, 700)]).expect("they can be compared");
        assert_eq!([900, 950].map(|end| lead.missing_from(&listing(&[(2, None, end)]))), [800, 750]);
        assert_eq!(lead.missing_from(&listing(&[(2, None, 1_000), (3, Some(at(2, 1_000)), 990)])), 0);
    }

    #[test]
    fn a_binlog_that_was_cut_or_reset_gives_no_measurement() {
        assert_eq!([measured(&[(2, 899), (3, 700)]), measured(&[(1, 5_000)]), measured(&[])], [None; 3]);
    }
}
