//! How notes are stored in a catalog of format 2, which is what release e7a59f37 reads and writes.
//!
//! That format has no item for notes. A note is a DDL statement in the schema `weft` that consists of one comment.

use super::CatalogItem;
use super::note::NoteSubject;
use crate::common::formats::Formats;
use crate::common::tables::WEFT_SCHEMA;

impl NoteSubject {
    /// The JSON follows this text.
    fn comment_prefix(self) -> &'static str {
        match self {
            NoteSubject::Feeds => "-- feeds 1 ",
            NoteSubject::Cascades => "-- cascades 1 ",
        }
    }

    pub(super) fn json_in_comment(self, item: &CatalogItem) -> Option<&str> {
        match item {
            CatalogItem::Ddl { schema, statement } if schema == WEFT_SCHEMA => {
                statement.strip_prefix(self.comment_prefix())
            }
            _ => None,
        }
    }
}

impl CatalogItem {
    /// The same item for followers that read `formats`.
    pub fn for_formats(self, formats: Formats) -> CatalogItem {
        match (self, formats) {
            (CatalogItem::Note { subject, json }, Formats::Previous) => {
                let statement = format!("{}{json}", subject.comment_prefix());
                CatalogItem::Ddl { schema: WEFT_SCHEMA.to_owned(), statement }
            }
            (item, _) => item,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};
    use crate::common::catalog::{ArchivedCatalogItem, ArchivedTableVersion};

    #[test]
    fn a_note_is_read_in_both_formats_and_only_for_its_subject() {
        let note = NoteSubject::Feeds.note(&[7]);
        let comment = CatalogItem::Ddl { schema: "weft".to_owned(), statement: "-- feeds 1 [7]".to_owned() };
        assert_eq!(note.clone().for_formats(Formats::Current), note);
        assert_eq!(note.clone().for_formats(Formats::Previous), comment);
        for item in [note, comment] {
            assert_eq!(NoteSubject::Feeds.content_of::<Vec<u8>>(&item), Some(vec![7]));
            assert_eq!(NoteSubject::Cascades.content_of::<Vec<u8>>(&item), None);
        }
    }

    #[test]
    fn a_note_in_a_comment_is_about_no_table() {
        let note = NoteSubject::Feeds.note(&"d.*/\nDROP TABLE t").for_formats(Formats::Previous);
        let CatalogItem::Ddl { schema, statement } = &note else { panic!("{note:?} is no statement") };
        assert!(matches!(classify(schema, statement), Statement::Ddl(ddl) if ddl.tables.is_empty()));
    }

    /// An archived enum is as large as its largest variant, so a larger one would change the layout of all entries.
    #[test]
    fn a_table_is_still_the_largest_item() {
        let tag_bytes = align_of::<ArchivedTableVersion>();
        assert_eq!(size_of::<ArchivedCatalogItem>(), tag_bytes + size_of::<ArchivedTableVersion>());
    }
}
