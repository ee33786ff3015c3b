//! Follows a member's DDL statement to the merged tables that it changes.

use super::merged::ShardName;
use super::table::TableSpec;
use super::{LoggedStatement, MergedSchema, alter};
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::capture::ddl::clause::renames_table;
use crate::common::tables::TableName;
use crate::common::transaction::{Ddl, DdlKind};

impl MergedSchema {
    /// Takes the next statement of a member that has joined. Returns the statements to log, in order.
    pub fn statement(&mut self, member: &str, ddl: &Ddl) -> Vec<LoggedStatement> {
        let Some(first) = ddl.tables.first().filter(|_| self.members.contains_key(member)) else {
            return Vec::new();
        };
        let tokens = placed_tokens(&ddl.statement);
        let mut words = TokenCursor::new(&ddl.statement, &tokens);
        if words.begins(&["SET"]) {
            words = words.behind("FOR").unwrap_or(words);
        }
        let shard = |table: &TableName| ShardName { member: member.to_owned(), table: table.clone() };
        let verb = words.take(1).text().to_ascii_uppercase();
        let is_destructive = ddl.kind == DdlKind::Destructive;
        let mut log = Vec::new();
        words.skip(&["OR", "REPLACE", "ONLINE", "OFFLINE"]);
        match verb.as_str() {
            _ if first.is_schema() => {
                self.change_database(&shard(first), (verb.as_str(), is_destructive), words, &mut log)
            }
            "TRUNCATE" => self.change(&shard(first), &mut log, |table, at| table.shards[at].truncations += 1),
            "RENAME" => {
                for pair in ddl.tables.chunks_exact(2) {
                    self.rename(&shard(&pair[0]), &shard(&pair[1]), &mut log);
                }
            }
            "DROP" if is_destructive => {
                ddl.tables.iter().for_each(|table| self.drop_shard(&shard(table), &mut log))
            }
            "CREATE" if words.begins(&["TABLE", "SEQUENCE"]) => {
                if is_destructive {
                    self.drop_shard(&shard(first), &mut log);
                }
                self.create(shard(first), &ddl.schema, words, &mut log);
            }
            "CREATE" | "DROP" => self.change_index(&shard(first), verb == "DROP", words, &mut log),
            "ALTER" => self.alter_table(&shard(first), ddl, words, &mut log),
            _ => {
                for table in ddl.tables.iter().filter(|_| is_destructive) {
                    self.damage(&shard(table), "a statement whose rows are not in the binlog");
                }
            }
        }
        self.finish_renames(&mut log);
        log
    }

    fn change_database(
        &mut self,
        ShardName { member, table: all }: &ShardName,
        (verb, is_destructive): (&str, bool),
        words: TokenCursor<'_>,
        log: &mut Vec<LoggedStatement>,
    ) {
        if is_destructive {
            let shards = self.tables.values().flat_map(|table| &table.shards).map(|shard| &shard.name);
            let dropped: Vec<ShardName> = shards
                .filter(|name| name.member == *member && name.table.schema == all.schema)
                .cloned()
                .collect();
            dropped.iter().for_each(|name| self.drop_shard(name, log));
        }
        let Some(known) = self.members.get_mut(member).filter(|_| self.routes.may_read(&all.schema)) else {
            return;
        };
        let before = known.schemas.remove(all.schema.as_str()).filter(|_| !is_destructive);
        let collation = match (verb, before) {
            ("DROP", _) => None,
            ("CREATE", Some(existing)) => Some(existing),
            (_, before) => Some(self.server.collation(words, before.as_ref().unwrap_or(&known.collation))),
        };
        known.schemas.extend(collation.map(|collation| (all.schema.to_string(), collation)));
        self.touch_members();
    }

    fn create(
        &mut self,
        name: ShardName,
        schema: &str,
        mut words: TokenCursor<'_>,
        log: &mut Vec<LoggedStatement>,
    ) {
        if !words.accept(&["TABLE"]) || self.find(&name).is_some() {
            return;
        }
        words.skip(&["IF", "NOT", "EXISTS"]);
        words.table(schema);
        let mut like = words;
        like.accept_mark('(');
        let spec = if like.accept(&["LIKE"]) {
            let model = like
                .table(schema)
                .map(|table| ShardName { table: self.server.case().name(table), ..name.clone() });
            let found = model.and_then(|model| self.find(&model));
            found.map(|(table, at)| self.tables[&table].shards[at].spec.with_fresh_ids())
        } else {
            let member = &self.members[&name.member];
            let collation = member.schemas.get(name.table.schema.as_str()).unwrap_or(&member.collation);
            TableSpec::read(words, &self.server, collation)
        };
        match spec {
            Some(spec) => self.add_shard(name, spec, log),
            None => self.read_again(&name, false),
        }
    }

    /// Treats `CREATE INDEX` and `DROP INDEX` as the equivalent clause of an `ALTER TABLE`.
    fn change_index(
        &mut self,
        name: &ShardName,
        drops: bool,
        words: TokenCursor<'_>,
        log: &mut Vec<LoggedStatement>,
    ) {
        let Some(mut rest) = words.behind("ON") else { return };
        let mut head = words.before(rest);
        let head = head.take(head.tokens().count() - 1).text();
        rest.table("");
        let clause = if drops { format!("DROP {head}") } else { format!("ADD {head} {}", rest.text()) };
        self.apply_clauses(name, TokenCursor::new(&clause, &placed_tokens(&clause)), log);
    }

    fn alter_table(
        &mut self,
        name: &ShardName,
        ddl: &Ddl,
        mut words: TokenCursor<'_>,
        log: &mut Vec<LoggedStatement>,
    ) {
        if words.accept(&["IGNORE"]) {
            self.damage(name, "ALTER IGNORE TABLE");
        }
        words.skip(&["TABLE", "IF", "EXISTS"]);
        words.table("");
        let waits = words.accept(&["WAIT"]);
        words.take(waits.into());
        words.accept(&["NOWAIT"]);
        self.apply_clauses(name, words, log);
        let other = |table: TableName| ShardName { table: self.server.case().name(table), ..name.clone() };
        let exchanged = words.behind("WITH").filter(|_| words.begins(&["EXCHANGE"])).and_then(|mut rest| {
            rest.accept(&["TABLE"]);
            rest.table(&ddl.schema).map(other)
        });
        let renamed = words.list().find(|clause| renames_table(*clause)).and_then(|mut clause| {
            clause.skip(&["RENAME", "TO", "AS"]);
            clause.accept_mark('=');
            clause.table(&ddl.schema).map(other)
        });
        exchanged.iter().for_each(|other| self.damage(other, "EXCHANGE PARTITION"));
        renamed.iter().for_each(|new| self.rename(name, new, log));
    }

    fn apply_clauses(&mut self, name: &ShardName, clauses: TokenCursor<'_>, log: &mut Vec<LoggedStatement>) {
        let Some((merged, at)) = self.find(name) else { return };
        let (spec, changes_rows) = alter::apply(&self.tables[&merged].shards[at].spec, clauses, &self.server);
        log.extend(self.touch(&merged).map(|table| table.alter(at, spec)).unwrap_or_default());
        changes_rows.iter().for_each(|clause| self.damage(name, clause));
    }

    fn damage(&mut self, name: &ShardName, cause: &str) {
        if let Some(table) = self.find(name).and_then(|(merged, _)| self.touch(&merged)) {
            table.damage = Some(format!("the rows of {name} were changed without row events, by {cause}"));
        }
    }

    fn drop_shard(&mut self, name: &ShardName, log: &mut Vec<LoggedStatement>) {
        let Some((merged, _)) = self.find(name) else { return };
        self.change(name, log, |table, at| table.drop_shard(at));
        if !self.tables.contains_key(&merged) {
            log.push(LoggedStatement::about(&merged, format!("DROP TABLE IF EXISTS {}", merged.quoted())));
        }
    }

    /// The shard's rows keep their old merged name until all shards have been renamed.
    fn rename(&mut self, old: &ShardName, new: &ShardName, log: &mut Vec<LoggedStatement>) {
        match self.routes.route(&new.member, &new.table) {
            None => self.drop_shard(old, log),
            Some(_) if self.find(old).is_none() => self.read_again(new, true),
            Some(destination) => self.change(old, log, |table, at| {
                (table.shards[at].name, table.shards[at].destination) = (new.clone(), destination);
            }),
        }
    }

    /// Renames the merged tables all of whose shards have a name that leads to the same other table.
    pub(super) fn finish_renames(&mut self, log: &mut Vec<LoggedStatement>) {
        let mut renamed = Vec::new();
        while let Some((from, to)) = self.next_rename() {
            let Some(mut table) = self.remove(&from) else { break };
            if self.tables.contains_key(&to) {
                log.push(LoggedStatement::about(&from, format!("DROP TABLE IF EXISTS {}", from.quoted())));
                for shard in table.shards {
                    self.add_shard(shard.name.clone(), shard.spec.with_fresh_ids(), log);
                    self.damage(&shard.name, "RENAME TABLE");
                }
                continue;
            }
            if to.schema != from.schema {
                self.create_database(&to, log);
            }
            renamed.push((from, to.clone()));
            table.name = to.clone();
            self.tables.insert(to.clone(), table);
            self.touch(&to);
        }
        if let Some((first, _)) = renamed.first() {
            let pairs = renamed.iter().map(|(from, to)| format!("{} TO {}", from.quoted(), to.quoted()));
            log.push(LoggedStatement::about(
                first,
                format!("RENAME TABLE {}", Vec::from_iter(pairs).join(", ")),
            ));
        }
    }

    fn next_rename(&self) -> Option<(TableName, TableName)> {
        let destination = |name: &TableName| {
            let shards = &self.tables.get(name)?.shards;
            let first = &shards.first()?.destination;
            (first != name && shards.iter().all(|shard| shard.destination == *first)).then(|| first.clone())
        };
        let due: Vec<_> =
            self.tables.keys().filter_map(|name| Some((name.clone(), destination(name)?))).collect();
        // A name that is in use can be taken once its table has been renamed too.
        let is_staying = |to: &TableName| {
            self.tables.get(to).is_none_or(|table| table.shards.iter().all(|shard| shard.destination == *to))
        };
        let free = due.iter().find(|(_, to)| !self.tables.contains_key(to));
        free.or_else(|| due.iter().find(|(_, to)| is_staying(to))).cloned().or_else(|| {
            // Two tables exchange their names.
            let (from, _) = due.iter().find(|(from, to)| destination(to).as_ref() == Some(from))?;
            Some((from.clone(), TableName::new(from.schema.clone(), "weft_renaming")))
        })
    }
}
