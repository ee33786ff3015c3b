//! Chooses the topic for a table's rows at a sink, and decides whether their keys must name the table.
//!
//! Two tables must never have the same key in the same topic, or the tombstone of one deletes the row of the
//! other. Tables can be created at any time, so the choice depends on the tables that the configuration
//! allows, not on those that exist. Every node therefore makes the same choice at any time.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::common::tables::{NameCase, TableFilter, TableName};

const VARIABLES: [&str; 2] = ["{schema}", "{table}"];
const KAFKA_TOPIC_BYTES_MAX: usize = 249;

/// A schema and a table, or a glob for each, in the order of [`VARIABLES`].
type NameParts<'a> = [&'a str; 2];

/// A topic template, and the tables that are sent by it.
pub(super) struct TopicNaming<'a> {
    pub template: &'a str,
    /// Kafka allows only ASCII letters, digits, `.`, `_` and `-`.
    pub is_kafka: bool,
    /// The tables of each feed that uses this template at this sink, by the names that consumers see.
    pub feeds: &'a [TableFilter],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableTopic {
    pub name: String,
    /// Another table may be sent to this topic too.
    pub is_shared: bool,
}

impl TopicNaming<'_> {
    pub fn topic_of(&self, table: &TableName) -> TableTopic {
        let name = [table.schema.as_str(), table.table.as_str()];
        let has_other_reading = self.belongs_to_another_reading(name);
        let escapes_dots = has_other_reading && self.separator().is_some_and(|(_, text)| text == ".");
        let parts = [0, 1].map(|part| {
            let escapes_illegal = self.is_confusable(name, part);
            escaped(name[part], |c| escapes_dots && c == '.' || escapes_illegal && !self.allows(c))
        });
        let topic = self.filled([&parts[0], &parts[1]]);
        if self.is_kafka && topic.len() > KAFKA_TOPIC_BYTES_MAX {
            return TableTopic { name: self.filled(name), is_shared: true };
        }
        let is_left_out = |part: usize| {
            !self.template.contains(VARIABLES[part]) && allows_several(&self.globs_of(name, part))
        };
        TableTopic {
            name: topic,
            is_shared: is_left_out(0) || is_left_out(1) || has_other_reading && !escapes_dots,
        }
    }

    fn allows(&self, c: char) -> bool {
        !self.is_kafka || c.is_ascii_alphanumeric() || "._-".contains(c)
    }

    fn legal(&self, text: &str) -> String {
        text.replace(|c| !self.allows(c), "_")
    }

    fn legal_glob(&self, glob: &str) -> String {
        glob.replace(|c| !self.allows(c) && !"*?".contains(c), "_")
    }

    fn filled(&self, [schema, table]: NameParts<'_>) -> String {
        // A name may itself look like a variable.
        let pieces = self.template.split(VARIABLES[0]).map(|piece| piece.replace(VARIABLES[1], table));
        self.legal(&pieces.collect::<Vec<_>>().join(schema))
    }

    /// Whether this part of the name could be taken for another name once its illegal characters are replaced by `_`.
    fn is_confusable(&self, name: NameParts<'_>, part: usize) -> bool {
        let replaced = name.map(|part| self.legal(part));
        if replaced[part] == name[part] {
            return false;
        }
        let mut globs = self.globs_of(name, part);
        globs.retain(|glob| is_wildcard(glob) || self.legal(glob).eq_ignore_ascii_case(&replaced[part]));
        let sent = TableFilter::new(self.globs().map(|glob| self.legal_glob(glob)));
        allows_several(&globs) || !self.other_readings([&replaced[0], &replaced[1]], &[sent]).is_empty()
    }

    /// The globs for one part of the name, of all tables that the other part does not send to another topic.
    fn globs_of(&self, name: NameParts<'_>, part: usize) -> BTreeSet<&str> {
        let other = 1 - part;
        let other_is_in_topic = self.template.contains(VARIABLES[other]);
        let may_be_alike = |glob: &str| {
            matches(glob, name[other]) || matches(&self.legal_glob(glob), &self.legal(name[other]))
        };
        let globs = self.globs().flat_map(|glob| split(glob, name));
        globs.filter(|glob| !other_is_in_topic || may_be_alike(glob[other])).map(|glob| glob[part]).collect()
    }

    /// Returns the globs that include tables, except for single tables that are excluded again, as renamed
    /// ones are.
    fn globs(&self) -> impl Iterator<Item = &str> {
        self.feeds.iter().flat_map(|feed| {
            let is_taken_out = |glob: &str| feed.globs.iter().any(|out| out.strip_prefix('!') == Some(glob));
            feed.globs
                .iter()
                .map(String::as_str)
                .filter(move |glob| !glob.starts_with('!') && !is_taken_out(glob))
        })
    }

    /// Returns which part of the name comes first in the template, and the text between the two. Returns
    /// `None` if a part is missing.
    fn separator(&self) -> Option<(usize, String)> {
        let places = [self.template.find(VARIABLES[0])?, self.template.find(VARIABLES[1])?];
        let first = usize::from(places[1] < places[0]);
        Some((first, self.legal(&self.template[places[first] + VARIABLES[first].len()..places[1 - first]])))
    }

    /// `a.b.c` can be read as the table `b.c` in the schema `a`, or as `c` in `a.b`. Gives the tables of the `feeds`,
    /// other than this one, whose names the template joins to the same text.
    fn other_readings(&self, name: NameParts<'_>, feeds: &[TableFilter]) -> Vec<TableName> {
        // Without both parts in the topic, it is the feed's globs that cannot tell the readings apart.
        let (first, separator) = self.separator().unwrap_or_else(|| (0, ".".to_owned()));
        let joined = format!("{}{separator}{}", name[first], name[1 - first]);
        let places = joined.char_indices().skip(1).filter(|(at, _)| *at != name[first].len());
        let readings = places.filter_map(|(at, _)| {
            let (head, rest) = (&joined[..at], joined[at..].strip_prefix(&separator)?);
            let reading = if first == 0 { TableName::new(head, rest) } else { TableName::new(rest, head) };
            (!rest.is_empty()).then_some(reading)
        });
        let is_sent = |table: &TableName| {
            feeds.iter().any(|feed| feed.in_lower_case().chooses(&NameCase::Ignored.name(table.clone())))
        };
        readings.filter(is_sent).collect()
    }

    /// One reading keeps the plain topic and keys: the longest schema that a glob spells out, or else the shortest.
    fn belongs_to_another_reading(&self, name: NameParts<'_>) -> bool {
        let rank = |schema: &str| {
            let is_spelled_out = self.globs().any(|glob| glob.starts_with(&format!("{schema}.")));
            (is_spelled_out.then_some(schema.len()), Reverse(schema.len()))
        };
        self.other_readings(name, self.feeds).iter().any(|other| rank(&other.schema) > rank(name[0]))
    }
}

/// A glob as one for the schema and one for the table. Names may have dots, so unless it is a glob for this very table,
/// any of its dots may be the one between the two.
fn split<'a>(glob: &'a str, name: NameParts<'_>) -> Vec<NameParts<'a>> {
    let all: Vec<_> = glob.match_indices('.').map(|(at, _)| [&glob[..at], &glob[at + 1..]]).collect();
    match all.iter().find(|[schema, table]| matches(schema, name[0]) && matches(table, name[1])) {
        Some(own) => vec![*own],
        None if all.is_empty() => vec![["*", "*"]],
        None => all,
    }
}

/// Without regard to case, as some servers compare names.
fn matches(glob: &str, name: &str) -> bool {
    TableFilter::new([format!("_.{}", glob.to_lowercase())])
        .chooses(&TableName::new("_", name.to_lowercase()))
}

fn is_wildcard(glob: &str) -> bool {
    glob.contains(['*', '?'])
}

fn allows_several(globs: &BTreeSet<&str>) -> bool {
    globs.len() > 1 || globs.iter().any(|glob| is_wildcard(glob))
}

/// Writes the chosen characters as `_u` and their code point in hexadecimal.
fn escaped(name: &str, is_escaped: impl Fn(char) -> bool) -> String {
    name.chars()
        .map(|c| if is_escaped(c) { format!("_u{:04x}", u32::from(c)) } else { c.to_string() })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DEFAULT: &str = "{schema}.{table}";

    fn topic(
        template: &str,
        is_kafka: bool,
        globs: &[&str],
        [schema, table]: NameParts<'_>,
    ) -> (String, bool) {
        let feeds = [TableFilter::new(globs.iter().copied())];
        let topic =
            TopicNaming { template, is_kafka, feeds: &feeds }.topic_of(&TableName::new(schema, table));
        (topic.name, topic.is_shared)
    }

    #[test]
    fn topics_and_keys_that_no_other_table_can_have_stay_plain() {
        for (template, globs, name, expected) in [
            (DEFAULT, &["*"][..], ["shop", "order_items"], "shop.order_items"),
            (DEFAULT, &["shop.*"], ["shop", "v1.orders"], "shop.v1.orders"),
            (DEFAULT, &["example.com.*"], ["example.com", "orders"], "example.com.orders"),
            (DEFAULT, &["商店.*"], ["商店", "orders"], "__.orders"),
            (DEFAULT, &["shop.café", "shop.tea", "crm.*"], ["shop", "café"], "shop.caf_"),
            ("{table}", &["shop.*"], ["shop", "orders"], "orders"),
            ("{table}", &["shop.orders", "crm.users"], ["shop", "orders"], "orders"),
            ("{schema}_{table}", &["my_shop.*"], ["my_shop", "order_items"], "my_shop_order_items"),
            ("all", &["Shop.Orders"], ["shop", "orders"], "all"),
            ("all", &["shop.old", "shop.new", "!shop.old"], ["shop", "new"], "all"),
        ] {
            assert_eq!(
                topic(template, true, globs, name),
                (expected.to_owned(), false),
                "{template} {globs:?}"
            );
        }
        assert_eq!(topic(DEFAULT, false, &["*"], ["shop", "订单"]), ("shop.订单".to_owned(), false));
    }

    #[test]
    fn names_that_would_get_the_same_topic_are_escaped() {
        assert_eq!(topic(DEFAULT, true, &["d.*"], ["d", "订单"]), ("d._u8ba2_u5355".to_owned(), false));
        assert_eq!(
            topic(DEFAULT, true, &["d.订单", "d.用户"], ["d", "用户"]),
            ("d._u7528_u6237".to_owned(), false)
        );
        assert_eq!(topic(DEFAULT, false, &["*"], ["a.b", "c"]), ("a_u002eb.c".to_owned(), false));
        let too_long = topic(DEFAULT, true, &["d.*"], ["d", &"订".repeat(60)]);
        assert_eq!(too_long, (format!("d.{}", "_".repeat(60)), true));
    }

    proptest! {
        #[test]
        fn two_tables_have_different_topics_or_one_has_its_name_in_its_keys(
            names in prop::collection::btree_set(("[a._é]{1,3}", "[a._éü]{1,3}"), 2..40),
            template in prop::sample::select(vec![
                DEFAULT, "{table}.{schema}", "{schema}_{table}", "{schema}{table}", "{schema}", "{table}", "all",
            ]),
            is_kafka: bool,
            glob_kind in 0..3,
        ) {
            let globs: Vec<String> = names.iter().map(|(schema, table)| match glob_kind {
                0 => "*".to_owned(),
                1 => format!("{schema}.*"),
                _ => format!("{schema}.{table}"),
            }).collect();
            let globs: Vec<&str> = globs.iter().map(String::as_str).collect();
            let mut with_plain_keys = std::collections::BTreeMap::new();
            for (schema, table) in &names {
                if let (topic, false) = topic(template, is_kafka, &globs, [schema, table]) {
                    let other = with_plain_keys.insert(topic.clone(), (schema, table));
                    prop_assert!(other.is_none(), "{:?} and {:?} in {}", other, (schema, table), topic);
                }
            }
        }
    }
}
