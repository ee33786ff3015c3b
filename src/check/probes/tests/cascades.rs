//! Cascading foreign keys that MariaDB does not log.

use weft_core::transport::cascade::{CascadeKey, ReferentialAction};

use super::*;

const ONE_WAY: &str = "[channels.orders]\nfrom = 'sh.main'\nto = 'bj.main'\ntables = ['shop.*']\n";
const TWO_WAYS: &str = "[channels.orders]\nbetween = ['sh.main', 'bj.main']\ntables = ['shop.*']\n";

fn key(parent: &str, action: ReferentialAction) -> CascadeKey {
    CascadeKey {
        name: "up".to_owned(),
        child: TableName::new("shop", "items"),
        columns: vec!["id".to_owned()],
        parent: TableName::new("shop", parent),
        parent_columns: vec!["id".to_owned()],
        on_delete: Some(action),
        on_update: None,
    }
}

/// `shop.items` with these keys.
fn items(keys: &[CascadeKey]) -> TableFacts {
    TableFacts { cascades: Cascade::all_of(keys), cascade_keys: keys.to_vec(), ..table("items") }
}

/// The level and the instance of each finding about cascades, given the child table at sh.main and at bj.main.
fn findings(sections: &str, children: [TableFacts; 2]) -> Vec<String> {
    findings_on(sections, children, |_| {})
}

/// The same on servers whose facts were changed.
fn findings_on(
    sections: &str,
    children: [TableFacts; 2],
    change: impl Fn(&mut InstanceFacts),
) -> Vec<String> {
    let head = CONFIG.split("[channels.").next().expect("a text has a beginning");
    let deployment =
        Deployment::parse(Path::new("weft.toml"), &format!("{head}{sections}")).expect("it is valid");
    let mut facts = BTreeMap::new();
    for (mut own, child) in [good("sh.main", 1), good("bj.main", 2)].into_iter().zip(children) {
        *own.tables = vec![child, table("orders")];
        change(&mut own);
        facts.insert(own.instance.clone(), own);
    }
    let found = crate::check::probe(&deployment, &facts).into_iter().filter(|one| one.code == "cascade");
    found.map(|one| format!("{:?} {}", one.level, one.instance.unwrap_or_default())).collect()
}

#[test]
fn one_way_the_target_needs_the_same_keys_under_its_own_names() {
    let [deletes, nulls] =
        [ReferentialAction::Cascade, ReferentialAction::SetNull].map(|action| [key("orders", action)]);
    let renamed_key = [CascadeKey { name: "other".to_owned(), ..deletes[0].clone() }];
    assert_eq!(findings(ONE_WAY, [items(&deletes), items(&renamed_key)]), [""; 0]);
    assert_eq!(findings(ONE_WAY, [items(&deletes), items(&[])]), ["Error bj.main"]);
    assert_eq!(findings(ONE_WAY, [items(&[]), items(&deletes)]), ["Error bj.main"]);
    assert_eq!(findings(ONE_WAY, [items(&deletes), items(&nulls)]), ["Error bj.main"; 2]);

    let renames = format!(
        "{ONE_WAY}[[channels.orders.transform]]\ntable = 'shop.orders'\nrename_table = 'shop.sales'\n"
    );
    let to_sales = [key("sales", ReferentialAction::Cascade)];
    assert_eq!(findings(&renames, [items(&deletes), items(&to_sales)]), [""; 0]);
    assert_eq!(findings(&renames, [items(&deletes), items(&deletes)]), ["Error bj.main"]);

    let of_old_node = TableFacts { cascade_keys: Vec::new(), ..items(&deletes) };
    assert_eq!(findings(ONE_WAY, [of_old_node, items(&deletes)]), ["Error sh.main"]);
}

#[test]
fn a_parent_must_arrive_whole_in_a_channel_and_in_a_feed() {
    let both = || [(); 2].map(|()| items(&[key("orders", ReferentialAction::Cascade)]));
    let transform =
        |rule: &str| format!("{ONE_WAY}[[channels.orders.transform]]\ntable = 'shop.orders'\n{rule}\n");
    let without_parent = ONE_WAY.replace("shop.*", "shop.items");
    for sections in [without_parent, transform("where = 'id > 0'"), transform("mask = { id = 'sha256' }")] {
        assert_eq!(findings(&sections, both()), ["Error sh.main"], "{sections}");
    }
    let feed = |tables: &str| format!("{ONE_WAY}[feeds.search]\nfrom = 'sh.main'\ntables = ['{tables}']\n");
    assert_eq!(findings(&feed("shop.*"), both()), ["Warning sh.main"]);
    assert_eq!(findings(&feed("shop.items"), both()), ["Error sh.main"]);
    assert_eq!(findings(&feed("shop.orders"), both()), [""; 0]);
}

#[test]
fn two_ways_only_keys_that_cannot_be_corrected_are_refused() {
    let deletes = key("orders", ReferentialAction::Cascade);
    let at_both = |key: &CascadeKey| [(); 2].map(|()| items(std::slice::from_ref(key)));
    assert_eq!(findings(TWO_WAYS, at_both(&deletes)), [""; 0]);
    assert_eq!(findings(TWO_WAYS, [items(std::slice::from_ref(&deletes)), items(&[])]), ["Error bj.main"]);

    let restricts = CascadeKey { on_delete: None, ..deletes.clone() };
    let restricting = || TableFacts { restricting_keys: Some(vec![restricts.clone()]), ..items(&[]) };
    assert_eq!(findings(TWO_WAYS, [restricting(), restricting()]), [""; 0]);
    assert_eq!(findings(TWO_WAYS, [restricting(), items(&[])]), ["Warning bj.main"]);

    let nulls_on_update = CascadeKey { on_update: Some(ReferentialAction::SetNull), ..deletes.clone() };
    let not_unique = CascadeKey { parent_columns: vec!["other".to_owned()], ..deletes.clone() };
    let keyless = at_both(&deletes).map(|table| TableFacts { keys: Vec::new(), ..table });
    for children in [at_both(&nulls_on_update), at_both(&not_unique), keyless] {
        let mut found = findings(TWO_WAYS, children);
        found.sort();
        assert_eq!(found, ["Error bj.main", "Error sh.main"]);
    }
}

#[test]
fn no_key_is_refused_where_the_servers_log_cascades() {
    let nulls_on_update = CascadeKey {
        on_update: Some(ReferentialAction::SetNull),
        ..key("orders", ReferentialAction::Cascade)
    };
    let errors = |version: &'static str, native: &'static str| {
        let children = [(); 2].map(|()| items(std::slice::from_ref(&nulls_on_update)));
        let mut found = findings_on(TWO_WAYS, children, |facts| {
            facts.version = version.to_owned();
            set("innodb_native_foreign_keys", native)(facts);
        });
        found.sort();
        found
    };
    assert_eq!(errors("9.6.0", "OFF"), [""; 0]);
    for (version, native) in [("9.6.0", "ON"), ("9.5.1", "OFF"), ("8.4.3", ""), ("11.8.2-MariaDB", "")] {
        assert_eq!(errors(version, native), ["Error bj.main", "Error sh.main"], "{version} {native}");
    }
}
