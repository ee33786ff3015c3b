//! Decides which tables of the members are in a global binlog, and under which names.

use serde::{Deserialize, Serialize};

use crate::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};

/// One `[[...global.route]]` entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalRoute {
    pub tables: TableFilter,
    /// The name in the log. With the table `*`, only the schema changes. `None`: the name stays.
    pub to: Option<TableName>,
    /// The only member whose tables count, if every member has a copy of them.
    pub only_from: Option<String>,
}

/// The tables of a global binlog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalRoutes {
    /// By their names at the members.
    pub tables: TableFilter,
    /// The first route that selects a table applies.
    pub list: Vec<GlobalRoute>,
}

impl GlobalRoutes {
    /// The name in the log of a member's table, or `None` if the table is not in the log.
    pub fn route(&self, member: &str, table: &TableName) -> Option<TableName> {
        if !self.tables.chooses(table) {
            return None;
        }
        let Some(route) = self.list.iter().find(|route| route.tables.chooses(table)) else {
            return Some(table.clone());
        };
        if route.only_from.as_ref().is_some_and(|only| only != member) {
            return None;
        }
        Some(match &route.to {
            Some(to) if to.is_schema() => TableName::new(to.schema.clone(), table.table.clone()),
            Some(to) => to.clone(),
            None => table.clone(),
        })
    }

    /// Whether a table of this schema at a member could be in the log.
    pub fn may_read(&self, schema: &str) -> bool {
        may_be_chosen(&self.tables, &TableName::new(schema, "*"))
    }

    /// The routes for members that compare names in this way.
    #[must_use]
    pub fn in_case(self, case: NameCase) -> GlobalRoutes {
        let route = |route: GlobalRoute| GlobalRoute {
            tables: case.filter(route.tables),
            to: route.to.map(|to| case.name(to)),
            only_from: route.only_from,
        };
        GlobalRoutes { tables: case.filter(self.tables), list: self.list.into_iter().map(route).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routed(member: &str, schema: &str, table: &str) -> Option<String> {
        let route = |glob: &str, to: Option<(&str, &str)>, only_from: Option<&str>| GlobalRoute {
            tables: TableFilter::new([glob]),
            to: to.map(|(schema, table)| TableName::new(schema, table)),
            only_from: only_from.map(str::to_owned),
        };
        let routes = GlobalRoutes {
            tables: TableFilter::new(["shop*.*", "!shop*.audit"]),
            list: vec![
                route("shop_*.orders_*", Some(("shop", "orders")), None),
                route("shop.countries", None, Some("sh.s1")),
                route("shop_*.*", Some(("shop", "*")), None),
            ],
        };
        routes.route(member, &TableName::new(schema, table)).map(|name| name.to_string())
    }

    #[test]
    fn the_first_route_that_selects_a_table_gives_its_name() {
        assert_eq!(routed("sh.s2", "shop_1", "orders_07").as_deref(), Some("shop.orders"));
        assert_eq!(routed("sh.s2", "shop_1", "users").as_deref(), Some("shop.users"));
        assert_eq!(routed("sh.s2", "shop", "users").as_deref(), Some("shop.users"));
    }

    #[test]
    fn copies_at_other_members_and_tables_that_are_not_selected_are_left_out() {
        assert_eq!(routed("sh.s1", "shop", "countries").as_deref(), Some("shop.countries"));
        assert_eq!(routed("sh.s2", "shop", "countries"), None);
        assert_eq!(routed("sh.s1", "shop_1", "audit"), None);
        assert_eq!(routed("sh.s1", "crm", "users"), None);
    }
}
