//! What the archive of a global binlog needs in addition. Its newest file is synced, because no database can send it
//! again.

use weft_actors::global::ports::LogStore;
use weft_actors::ports::StoreError;
use weft_actors::ports::archive::Archive;
use weft_core::outputs::global::release::MergerTerm;

use super::{DiskArchive, lock};

impl LogStore for DiskArchive {
    fn promised(&self) -> Result<MergerTerm, StoreError> {
        self.files_on_disk.promised().map(MergerTerm)
    }

    fn promise(&self, term: MergerTerm) -> Result<(), StoreError> {
        self.files_on_disk.promise(term.0)
    }

    fn sync(&self) -> Result<(), StoreError> {
        // A second handle lets appends continue meanwhile.
        let newest = lock(&self.newest).as_ref().map(|newest| (newest.about.number, newest.file.try_clone()));
        let Some((number, file)) = newest else { return Ok(()) };
        file.and_then(|file| file.sync_data()).map_err(self.files_on_disk.failure(number))
    }

    fn cut(&self, bytes: u64) -> Result<(), StoreError> {
        let _tidying = lock(&self.tidying);
        if let Some(newest) = lock(&self.newest).as_ref() {
            newest.file.set_len(bytes).map_err(self.files_on_disk.failure(newest.about.number))?;
        }
        self.resume_with(self.listing().files.clone())
    }
}
