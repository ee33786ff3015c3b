//! Checks that the members of a global instance can be merged. Every finding is attributed to the global instance, and
//! names the member in its text.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::tables::{TableName, WEFT_SCHEMA, quote};

use super::facts::{InstanceFacts, TableFacts};
use super::finding::Finding;
use crate::config::{Deployment, GlobalOptions};

/// With these errors, clients could not read the log at all.
pub(super) const FATAL: [&str; 2] = ["global-flavour", "global-server-id"];
const EXCLUDE: &str = "exclude the table from global.tables with a pattern that starts with \"!\"";

/// A global instance, with the members that could be examined.
struct CheckedGlobal<'a> {
    name: &'a str,
    options: &'a GlobalOptions,
    members: Vec<&'a InstanceFacts>,
}

type Shard<'a> = (&'a InstanceFacts, &'a TableFacts);

fn all<'a>(deployment: &'a Deployment, facts: &'a BTreeMap<String, InstanceFacts>) -> Vec<CheckedGlobal<'a>> {
    let members =
        |options: &GlobalOptions| options.members.iter().filter_map(|name| facts.get(name)).collect();
    let globals = deployment.globals();
    globals
        .map(|(instance, options)| CheckedGlobal { name: &instance.name, options, members: members(options) })
        .collect()
}

/// `facts` is keyed by full name.
pub(super) fn look(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for global in all(deployment, facts) {
        for &member in &global.members {
            findings.extend(global.server(member));
            findings.extend(global.privileges(member));
        }
        for (name, shards) in global.merged_tables() {
            // One finding of each kind is enough for a table with many shards.
            let mut codes = BTreeSet::new();
            let found = shards
                .iter()
                .flat_map(|shard| global.table(*shard))
                .chain(global.between_shards(&name, &shards));
            findings.extend(found.filter(|finding| codes.insert(finding.code)));
        }
    }
    findings
}

/// Reports the existing tables that `new` adds to a running log, or gives another name in it.
pub fn rerouted(
    running: &Deployment,
    new: &Deployment,
    facts: &BTreeMap<String, InstanceFacts>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for global in all(new, facts) {
        let Some(before) = running.global(global.name) else { continue };
        for (name, shards) in global.merged_tables() {
            let is_rerouted = |(member, table): &&Shard<'_>| {
                let routes = before.routes.clone().in_case(member.name_case());
                let table = member.name_case().name(table.name.clone());
                before.has_member(&member.instance)
                    && before.members.iter().all(|any| routes.route(any, &table).as_ref() != Some(&name))
            };
            if let Some((member, table)) = shards.iter().find(is_rerouted) {
                let what = format!(
                    "table {} at {} would become part of {name}, but its existing rows are not in the log under that name",
                    table.name, member.instance
                );
                let fix = "add a route before you create its tables; or accept this, and give the log's readers a new dump";
                findings.push(Finding::error("global-reroute", global.name, what, fix));
            }
        }
    }
    findings
}

impl<'a> CheckedGlobal<'a> {
    fn merged_tables(&self) -> BTreeMap<TableName, Vec<Shard<'a>>> {
        let mut merged: BTreeMap<TableName, Vec<Shard<'a>>> = BTreeMap::new();
        for &member in &self.members {
            let (case, routes) =
                (member.name_case(), self.options.routes.clone().in_case(member.name_case()));
            for table in member.chosen(&routes.tables) {
                if let Some(name) = routes.route(&member.instance, &case.name(table.name.clone())) {
                    merged.entry(name).or_default().push((member, table));
                }
            }
        }
        merged
    }

    fn server(&self, member: &InstanceFacts) -> Vec<Finding> {
        let (first, name, mut findings) = (self.members[0], &member.instance, Vec::new());
        let mut refuse =
            |code, what: String, fix: &str| findings.push(Finding::error(code, self.name, what, fix));
        let (own, other) = (member.dialect().flavour(), first.dialect().flavour());
        if own != other {
            let what = format!(
                "the member {name} runs {own} and the member {} runs {other}, whose binlogs cannot be merged",
                first.instance
            );
            refuse("global-flavour", what, "use members of one flavour only");
        } else if member.name_case() != first.name_case() {
            let what = format!("the members {name} and {} differ in lower_case_table_names", first.instance);
            refuse("global-flavour", what, "use members that compare table names in the same way");
        }
        if member.number("server_id") == Some(self.options.server_id.into()) {
            let what = format!("the member {name} has the same server_id as the global instance");
            refuse("global-server-id", what, "choose a global.server_id that no server or replica has");
        }
        if !member.variable("binlog_row_metadata").eq_ignore_ascii_case("FULL") {
            let what = format!(
                "the binlog of the member {name} lacks column names, which are needed to merge its tables"
            );
            let fix =
                "SET GLOBAL binlog_row_metadata = FULL; make the same change in the server's option file";
            refuse("global-metadata", what, fix);
        }
        let sources = member.native_sources.iter().flatten().filter(|source| source.running);
        for source in sources {
            if let Some(from) =
                self.members.iter().find(|one| one.number("server_id") == Some(source.server_id.into()))
            {
                let what = format!(
                    "the member {name} replicates from the member {}, so the log would contain their changes twice",
                    from.instance
                );
                refuse("global-replica", what, &format!("at {name}, run; {}", own.leave_replication()));
            }
        }
        if !member.is_on("explicit_defaults_for_timestamp") {
            let what = format!(
                "the member {name} has explicit_defaults_for_timestamp = OFF, so a TIMESTAMP column that is added \
                 without a default gets other values there than at the log's readers"
            );
            let fix = "turn the variable on, or always declare the nullability and the default of TIMESTAMP columns";
            findings.push(Finding::warning("global-timestamp", self.name, what, fix));
        }
        findings
    }

    fn privileges(&self, member: &InstanceFacts) -> Vec<Finding> {
        let (grants, name) = (&member.grants, &member.instance);
        let refuse = |privilege: &str, schema: &str, why: &str| {
            let what = format!(
                "at {name}, the account {} needs {privilege} on the schema {schema} {why}",
                grants.account
            );
            let fix = format!("GRANT {privilege} ON {}.* TO {}", quote(schema), grants.account);
            Finding::error("grant-global", self.name, what, fix)
        };
        let globs = self.options.routes.tables.globs.iter().filter(|glob| !glob.starts_with('!'));
        let named: BTreeSet<&str> = globs.filter_map(|glob| Some(glob.split_once('.')?.0)).collect();
        let hidden = named
            .into_iter()
            .filter(|schema| !schema.contains(['*', '?']) && !grants.somewhere_in("SELECT", schema));
        let creates = (!grants.on_schema("CREATE", WEFT_SCHEMA))
            .then(|| refuse("CREATE", WEFT_SCHEMA, "to create weft.barrier"));
        hidden
            .map(|schema| refuse("SELECT", schema, "to read the definitions of its tables"))
            .chain(creates)
            .collect()
    }

    fn table(&self, (member, table): Shard<'_>) -> Vec<Finding> {
        let (name, mut findings) = (format!("table {} at {}", table.name, member.instance), Vec::new());
        if let Some(key) = table.cascade_keys.first().filter(|_| !member.logs_cascades()) {
            let what = format!(
                "foreign key {} of {name} has {}, and the server does not log the rows that this changes",
                key.name,
                key.rules().join(" ")
            );
            let fix = format!(
                "change those rows in the application and remove the action from the key, or {EXCLUDE}"
            );
            findings.push(Finding::error("global-cascade", self.name, what, fix));
        }
        if table.is_versioned || !table.transactional {
            let why = match table.is_versioned {
                true => "is system-versioned".to_owned(),
                false => format!("uses the engine {}, which has no transactions", table.engine),
            };
            let fix = format!("make it a plain InnoDB table, or {EXCLUDE}");
            findings.push(Finding::error("global-table", self.name, format!("{name} {why}"), fix));
        }
        if !table.has_primary_key() {
            let what = format!(
                "{name} has no primary key. Its changes are logged, but its existing rows cannot be dumped or copied"
            );
            findings.push(Finding::warning(
                "global-no-key",
                self.name,
                what,
                format!("add a primary key, or {EXCLUDE}"),
            ));
        }
        findings
    }

    fn between_shards(&self, name: &TableName, shards: &[Shard<'_>]) -> Vec<Finding> {
        let shown = |(member, table): &Shard<'_>| format!("{} at {}", table.name, member.instance);
        let (first, mut findings) = (&shards[0], Vec::new());
        if let Some(other) = shards.iter().find(|(_, table)| layout(table) != layout(first.1)) {
            let what = format!(
                "{} and {} are merged into {name}, but have different columns or primary keys. Rows that do not fit the \
                 merged table stop the log",
                shown(first),
                shown(other)
            );
            findings.push(Finding::warning(
                "global-differs",
                self.name,
                what,
                "give all shards the same definition",
            ));
        }
        let is_counted =
            |column: &str| first.1.columns.iter().any(|one| one.name == column && one.auto_increment);
        let key = primary_key(first.1);
        let series = |(member, _): &Shard<'_>| {
            (member.number("auto_increment_increment"), member.number("auto_increment_offset"))
        };
        let has_equal_series = BTreeSet::from_iter(shards.iter().map(series)).len() < shards.len();
        if key.len() == 1 && is_counted(key[0]) && has_equal_series {
            let what = format!(
                "the shards of {name} can generate the same AUTO_INCREMENT keys, and replicas would then stop"
            );
            let fix = "let the application choose keys that are distinct across shards, or give each shard its own range";
            findings.push(Finding::warning("global-keys", self.name, what, fix));
        }
        findings
    }
}

fn primary_key(table: &TableFacts) -> Vec<&str> {
    table.keys.iter().filter(|part| part.key == "PRIMARY").map(|part| part.column.as_str()).collect()
}

/// The columns without display widths, and the primary key.
fn layout(table: &TableFacts) -> (Vec<String>, Vec<&str>) {
    let columns = table.columns.iter().map(|column| {
        let kind = SqlType::read(&column.column_type);
        let shown = if kind.name.ends_with("int") { kind.name } else { column.column_type.as_str() };
        format!("{} {shown} {} {:?}", column.name, kind.unsigned, column.collation)
    });
    (columns.collect(), primary_key(table))
}
