//! A channel with `stored_objects = true`.

use super::*;

fn findings(tables: &str, change: impl FnOnce(&mut InstanceFacts)) -> Vec<Finding> {
    let head = CONFIG.split("[channels.").next().expect("a text has a beginning");
    let text = format!(
        "{head}[channels.orders]\nbetween = ['sh.main', 'bj.main']\ntables = [{tables}]\nddl = 'replicate'\n\
         stored_objects = true\n"
    );
    let deployment = Deployment::parse(Path::new("weft.toml"), &text).expect("it is valid");
    let mut facts = good("sh.main", 1);
    change(&mut facts);
    let subject = CheckedInstance {
        facts: &facts,
        is_source: true,
        is_target: true,
        conflict_window: Duration::from_secs(604_800),
        channels: deployment.channels.values().collect(),
        feeds: Vec::new(),
    };
    crate::check::probes::objects::stored_objects(&subject)
}

#[test]
fn the_grants_that_are_printed_are_all_that_it_takes() {
    for (version, definer, reader) in [
        ("10.11.19-MariaDB-log", "SET USER", "`mysql`.`proc`"),
        ("8.0.33", "SET_USER_ID", "SHOW_ROUTINE"),
        ("9.7.4", "SET_ANY_DEFINER", "SHOW_ROUTINE"),
    ] {
        let with = |lines: &[&str], trust: &'static str| {
            findings("'shop.*'", |facts| {
                (facts.version, facts.grants) =
                    (version.to_owned(), Grants::parse("weft@%", lines.iter().copied()));
                set("log_bin_trust_function_creators", trust)(facts);
            })
        };
        let found = with(&[], "OFF");
        assert_eq!([found[0].code, found[1].code], ["grant-objects", "untrusted-creator"]);
        assert!(found[0].fix.contains(definer) && found[0].fix.contains(reader), "{}", found[0].fix);
        let granted: Vec<&str> = found.iter().flat_map(|finding| finding.fix.split("; ")).collect();
        assert_eq!(with(&granted, "ON").len(), 0, "{granted:?}");
    }
}

#[test]
fn a_schema_that_is_taken_in_part_is_named() {
    let found = findings("'shop.*', '!shop.audit'", |_| {});
    assert_eq!(Vec::from_iter(found.iter().map(|finding| finding.code)), ["objects-left-out"]);
}
