//! A server that checks foreign keys and cascades, for the statements of applications.

use weft_core::capture::binlog::rows::NO_FOREIGN_KEY_CHECKS;
use weft_core::transport::cascade::{CascadeKey, ReferentialAction};

use crate::cascades::database::{ModelChange, ModelDatabase, place_of, values_of, with_values};
use crate::cascades::source::{LOGS_CASCADES, LoggedChange};

#[derive(Clone)]
pub struct ModelServer {
    pub keys: Vec<CascadeKey>,
    pub database: ModelDatabase,
    pub logs_cascades: bool,
}

impl ModelServer {
    /// Commits the changes, and returns what is logged. None: it refuses them.
    pub fn execute(&mut self, changes: &[ModelChange]) -> Option<Vec<LoggedChange>> {
        let (before, mut logged) = (self.database.clone(), Vec::new());
        let done = changes.iter().try_for_each(|change| self.change(*change, false, &mut logged));
        if done.is_none() {
            self.database = before;
        }
        done.map(|()| logged)
    }

    fn change(
        &mut self,
        change: ModelChange,
        is_cascaded: bool,
        logged: &mut Vec<LoggedChange>,
    ) -> Option<()> {
        let ModelChange { table, before, after } = change;
        self.database.write(change).ok()?;
        for key in self.keys.clone() {
            let is_new = |after: &_| {
                before.is_none_or(|before| values_of(&before, &key.columns) != values_of(after, &key.columns))
            };
            if place_of(&key.child) == table
                && after.filter(is_new).is_some_and(|after| self.database.lacks_parent(&key, &after))
            {
                return None;
            }
            let new = after.map(|after| values_of(&after, &key.parent_columns));
            let is_removed = |before: &_| {
                place_of(&key.parent) == table && new != Some(values_of(before, &key.parent_columns))
            };
            let Some(before) = before.filter(is_removed) else { continue };
            while let Some(child) = self.database.children(&key, &before).first().copied() {
                let values = match if after.is_some() { key.on_update? } else { key.on_delete? } {
                    ReferentialAction::SetNull => Some(vec![None; key.columns.len()]),
                    ReferentialAction::Cascade => new.clone(),
                };
                let after = values.map(|values| with_values(child, &key.columns, &values));
                self.change(
                    ModelChange { table: place_of(&key.child), before: Some(child), after },
                    true,
                    logged,
                )?;
            }
        }
        match (self.logs_cascades, is_cascaded) {
            (true, true) => logged.push((change, LOGS_CASCADES | NO_FOREIGN_KEY_CHECKS)),
            (true, false) => logged.push((change, LOGS_CASCADES)),
            (false, false) => logged.push((change, 0)),
            (false, true) => {}
        }
        Some(())
    }
}
