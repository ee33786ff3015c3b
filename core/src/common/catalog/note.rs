//! Notes that capture adds to the catalog, to record how the transactions after them were captured.
//!
//! Followers receive the catalog together with the frames, so every node of the site finds the same notes at any later time.

use serde::de::DeserializeOwned;

use super::CatalogItem;

/// What a note is about. It replaces the previous note with the same subject.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoteSubject {
    /// The [feeds](crate::outputs::feed::captured) whose tables are captured.
    Feeds,
    /// The foreign keys of those tables whose [cascades](crate::outputs::feed::cascades) are not logged.
    Cascades,
}

impl NoteSubject {
    /// A note with this content. Pass it through [`CatalogItem::for_formats`] before it is stored.
    pub fn note(self, content: &impl serde::Serialize) -> CatalogItem {
        let json = serde_json::to_string(content).expect("plain data is always JSON");
        CatalogItem::Note { subject: self, json }
    }

    /// The content of the item, if it is a note with this subject.
    pub fn content_of<T: DeserializeOwned>(self, item: &CatalogItem) -> Option<T> {
        let json = match item {
            CatalogItem::Note { subject, json } if *subject == self => json.as_str(),
            other => self.json_in_comment(other)?,
        };
        serde_json::from_str(json).ok()
    }
}
