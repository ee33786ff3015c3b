//! The section of a global instance.

use std::path::Path;

use weft::config::Deployment;

const FILE: &str = "cluster = 'shop'
[sites.sh]
nodes.sh-1.peer = '127.0.0.1:7401'
instances.s1.url = 'mysql://weft@127.0.0.1:3301'
instances.s2.url = 'mysql://weft@127.0.0.1:3302'
instances.other.url = 'mysql://weft@127.0.0.1:3303'
[sites.sh.instances.all]
binlog = {}
[sites.sh.instances.all.global]
members = ['sh.s1', 'sh.s2']
tables = ['shop.*']
server_id = 7700
";
const ROUTE: &str = "[[sites.sh.instances.all.global.route]]\ntables = ['shop.t_*']\n";

fn parse(text: &str) -> Result<Deployment, String> {
    Deployment::parse(Path::new("weft.toml"), text).map_err(|problem| problem.to_string())
}

fn channel(name: &str, from: &str, to: &str, tables: &str) -> String {
    format!("[channels.{name}]\nfrom = 'sh.{from}'\nto = 'sh.{to}'\ntables = ['{tables}']\n")
}

#[test]
fn members_are_captured_and_the_global_instance_is_assigned_to_a_node() {
    let deployment =
        parse(&format!("{FILE}{ROUTE}to = 'shop.t'\n{}", channel("c", "s1", "s2", "crm.*"))).expect("valid");
    let at_work = Vec::from_iter(deployment.at_work("sh").map(|instance| instance.name.as_str()));
    assert_eq!(at_work, ["sh.all", "sh.s1", "sh.s2"]);
    assert!(deployment.is_source("sh.s2") && deployment.instances["sh.all"].servers().is_err());
}

#[test]
fn a_mistake_is_refused_with_its_key() {
    let through_other = channel("a", "s1", "other", "shop.*") + &channel("b", "other", "s2", "shop.*");
    for (text, expected) in [
        (FILE.replace("binlog = {}", ""), "all.binlog is missing"),
        (FILE.replace("binlog = {}", "binlog = {}\nurl = 'mysql://a@b'"), "no database server of its own"),
        (FILE.replace("'sh.s1', 'sh.s2'", ""), "it has 0 members"),
        (FILE.replace("'sh.s2'", "'sh.s1'"), "lists sh.s1 twice"),
        (FILE.replace("'sh.s2'", "'sh.s9'"), "sh.other, sh.s1, sh.s2"),
        (FILE.replace("'sh.s2'", "'sh.all'"), "the global instance sh.all as a member"),
        (FILE.replace("7700", "0"), "server_id = 0 is out of range"),
        (format!("{FILE}barrier_interval = '1ms'"), "barrier_interval = 1ms is out of range"),
        (format!("{FILE}{ROUTE}"), "the route changes nothing"),
        (format!("{FILE}{ROUTE}to = 'orders'"), "route[0].to is not valid"),
        (format!("{FILE}{ROUTE}to = 'weft.mark'"), "route[0].to is not valid"),
        (format!("{FILE}{ROUTE}only_from = 'sh.other'"), "only_from refers to sh.other"),
        (format!("{FILE}{}", channel("c", "other", "all", "shop.*")), "writing to the global instance"),
        (
            format!("{FILE}{}verify = {{}}", channel("c", "all", "other", "shop.*")),
            "verify for a channel from a global",
        ),
        (format!("{FILE}{}", channel("c", "all", "s1", "shop.*")), "back into"),
        (format!("{FILE}{through_other}"), "their changes twice"),
    ] {
        let refusal = parse(&text).map(drop).expect_err(expected);
        assert!(refusal.contains(expected), "{expected}: {refusal}");
    }
}

#[test]
fn members_may_change_but_the_identity_of_the_log_may_not() {
    let after = |text: String| {
        let (running, new) = (parse(FILE).expect("valid"), parse(&text).expect("valid"));
        running.check_transition(&new).map_err(|problem| problem.to_string())
    };
    let without_s2 = FILE.replace(", 'sh.s2'", "");
    assert_eq!(after(FILE.replace("'sh.s2'", "'sh.other'")), Ok(()));
    assert_eq!(after(without_s2.clone()), Ok(()));
    assert!(after(FILE.replace("7700", "7701")).is_err_and(|why| why.contains("server_id")));
    assert!(
        after(without_s2.replace("instances.s2.", "instances.s3."))
            .is_err_and(|why| why.contains("while it is a member"))
    );
}
