//! Chooses the random foreign keys between the simulator's linked tables.

use rand::Rng;
use rand::rngs::StdRng;
use weft_core::transport::cascade::{CascadeKey, ReferentialAction};

use super::row::{self, LINKED, TableId};

/// The foreign key of one table. It refers to the id of its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ModelKey {
    pub child: TableId,
    pub parent: TableId,
    /// None: `RESTRICT`.
    pub on_delete: Option<ReferentialAction>,
    pub on_update: Option<ReferentialAction>,
}

impl ModelKey {
    /// Every table but the first refers to an earlier one or to itself. The second one cascades, except in the few schemas
    /// whose keys all restrict.
    pub fn draw_all(rng: &mut StdRng) -> Vec<ModelKey> {
        const CASCADE: Option<ReferentialAction> = Some(ReferentialAction::Cascade);
        let only_restricts = rng.random_bool(0.15);
        let draw = |child: TableId| {
            if only_restricts {
                let parent = rng.random_range(LINKED.start..=child);
                return ModelKey { child, parent, on_delete: None, on_update: None };
            }
            if child == LINKED.start + 1 {
                return ModelKey { child, parent: LINKED.start, on_delete: CASCADE, on_update: CASCADE };
            }
            let parent = rng.random_range(LINKED.start..=child);
            let on_delete = [CASCADE, Some(ReferentialAction::SetNull), None][rng.random_range(0..3)];
            // InnoDB does not cascade an update into the table that is being updated.
            let on_update = CASCADE.filter(|_| parent != child && rng.random_bool(0.7));
            ModelKey { child, parent, on_delete, on_update }
        };
        LINKED.skip(1).map(draw).collect()
    }

    /// As a server describes it.
    pub fn described(self) -> CascadeKey {
        CascadeKey {
            name: format!("up{}", self.child),
            child: row::name(self.child),
            columns: vec!["u".to_owned()],
            parent: row::name(self.parent),
            parent_columns: vec!["id".to_owned()],
            on_delete: self.on_delete,
            on_update: self.on_update,
        }
    }
}
