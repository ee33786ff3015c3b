//! Works out which privileges an account lacks to see stored objects, or to create them for other definers.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::capture::ddl::objects::{ObjectKind, StoredObject};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{TableName, quote};

use crate::dialect::Dialect;
use crate::grants::Grants;

const EVERYWHERE: &str = "*.*";

/// Missing privileges, by the object on which they must be granted.
#[derive(Debug, Default)]
pub struct LackingPrivileges(BTreeMap<String, BTreeSet<&'static str>>);

impl LackingPrivileges {
    /// Returns the `GRANT` statements, or `None` if no privilege is missing.
    pub fn statements(&self, grants: &Grants) -> Option<String> {
        let grant = |(on, privileges): (&String, &BTreeSet<&str>)| {
            let privileges: Vec<&str> = privileges.iter().copied().collect();
            format!("GRANT {} ON {on} TO {}", privileges.join(", "), grants.account)
        };
        (!self.0.is_empty()).then(|| self.0.iter().map(grant).collect::<Vec<_>>().join("; "))
    }

    fn add(&mut self, privilege: &'static str, on: &str) {
        self.0.entry(on.to_owned()).or_default().insert(privilege);
    }

    fn require(&mut self, grants: &Grants, privileges: &[&'static str], schema: &str) {
        for privilege in privileges.iter().copied().filter(|privilege| !grants.on_schema(privilege, schema)) {
            self.add(privilege, &format!("{}.*", quote(schema)));
        }
    }
}

/// Without these, a server lists no triggers or events, and shows views and routines without their text.
pub fn lacking_to_read(dialect: Dialect, grants: &Grants, objects: &[StoredObject]) -> LackingPrivileges {
    let mut lacking = LackingPrivileges::default();
    for StoredObject { kind, name } in objects {
        match (kind, dialect.flavour()) {
            (ObjectKind::View, _) => lacking.require(grants, &["SELECT", "SHOW VIEW"], &name.schema),
            (ObjectKind::Trigger, _) => lacking.require(grants, &["TRIGGER"], &name.schema),
            (ObjectKind::Event, _) => lacking.require(grants, &["EVENT"], &name.schema),
            (_, Flavour::MariaDb) if !grants.on_table("SELECT", &TableName::new("mysql", "proc")) => {
                lacking.add("SELECT", "`mysql`.`proc`");
            }
            (_, Flavour::MySql) if !grants.everywhere("SHOW_ROUTINE") && !grants.everywhere("SELECT") => {
                lacking.add("SHOW_ROUTINE", EVERYWHERE);
            }
            _ => {}
        }
    }
    lacking
}

/// Includes the privileges needed to read the objects.
pub fn lacking_to_create(dialect: Dialect, grants: &Grants, objects: &[StoredObject]) -> LackingPrivileges {
    let mut lacking = lacking_to_read(dialect, grants, objects);
    for StoredObject { kind, name } in objects {
        let privileges: &[&'static str] = match kind {
            // The query of a view may call functions.
            ObjectKind::View => &["CREATE VIEW", "DROP", "EXECUTE"],
            ObjectKind::Function | ObjectKind::Procedure => &["CREATE ROUTINE", "ALTER ROUTINE"],
            ObjectKind::Trigger | ObjectKind::Event => &[],
        };
        lacking.require(grants, privileges, &name.schema);
    }
    let (definer, is_in_super) = dialect.definer_privilege();
    let may_set_definer = grants.everywhere(definer) || is_in_super && grants.everywhere("SUPER");
    if !objects.is_empty() && !may_set_definer {
        lacking.add(definer, EVERYWHERE);
    }
    lacking
}
