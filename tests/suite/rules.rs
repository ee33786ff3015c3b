//! Tests the configuration of conflict rules, and the choice of the deciding instance.

use std::path::Path;
use std::time::Duration;

use weft::config::{ConfigProblem, Deployment, PlainRule, RuleKind};

use crate::config::TWO_SITES;

fn parse(channel: &str) -> Result<Deployment, ConfigProblem> {
    let more = "\n[sites.gz.instances.main]\nurl = \"mysql://root@127.0.0.1:3399\"\n[sites.gz.nodes.gz-1]\n\
                peer = \"127.0.0.1:7499\"\nadmin = \"127.0.0.1:7599\"\ndata = \"gz\"\n";
    let head = TWO_SITES.split("[channels.").next().expect("a text has a beginning");
    Deployment::parse(Path::new("weft.toml"), &format!("{head}{more}{channel}"))
}

fn orders(rule: &str) -> String {
    format!("[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.*\"]\n{rule}\n")
}

/// Three sites, each joined with both others. bj comes first in the first channel by name.
fn mesh(rules: [&str; 3]) -> String {
    [("a", "bj", "sh"), ("b", "sh", "gz"), ("c", "gz", "bj")]
        .iter()
        .zip(rules)
        .map(|((name, from, to), rule)| {
            format!("[channels.{name}]\nbetween = [\"{from}.main\", \"{to}.main\"]\ntables = [\"shop.*\"]\n{rule}\n")
        })
        .collect()
}

fn refusal(channel: &str) -> String {
    let problem = parse(channel).map(|_| ()).expect_err("refused").to_string();
    assert!(!problem.contains('\n') && !problem.contains("secret"), "{problem}");
    problem
}

const PRIORITY: &str = "conflict = \"site-priority\"\nsite_priority = [\"sh\", \"bj\"]";

#[test]
fn each_rule_is_read_with_its_keys() {
    let kind = |rule: &str| {
        let deployment = parse(&orders(rule)).expect("accepted");
        assert_eq!(deployment.channels["orders"].decider.as_deref(), Some("sh.main"));
        deployment.channels["orders"].ruling.clone().expect("a rule").kind
    };
    let column = RuleKind::Plain(PlainRule::Column("at".into()));
    assert_eq!(kind("conflict = \"column\"\ncolumn = \"at\""), column);
    let sites = PlainRule::SitePriority(vec!["sh".into(), "bj".into()]);
    assert_eq!(kind(PRIORITY), RuleKind::Plain(sites));
    let RuleKind::Webhook(hook) =
        kind("conflict = \"webhook\"\nwebhook = { url = \"http://127.0.0.1:1/x\" }")
    else {
        panic!("a webhook")
    };
    assert_eq!((hook.timeout, hook.retries, hook.concurrency), (Duration::from_secs(2), 3, 8));
    assert_eq!(hook.fallback, PlainRule::LastWriteWins);
    let hook = kind(
        "conflict = \"webhook\"\ncolumn = \"at\"\nwebhook = { url = \"${HOOK}\", timeout = \"50ms\", retries = 0, \
         concurrency = 1, fallback = \"column\" }",
    );
    assert_eq!(hook.plain(), &PlainRule::Column("at".into()));
    let RuleKind::Webhook(hook) = hook else { panic!("a webhook") };
    let url = |value: &str| hook.url(&|_: &str| Some(value.to_owned())).map(|url| url.reveal().to_string());
    assert_eq!(url("http://h:1/x").expect("an address"), "http://h:1/x");
    assert_eq!(url("https://h/x").expect("an address"), "https://h/x");
    assert!(matches!(url("ftp://h/x"), Err(ConfigProblem::Malformed { .. })));
    assert!(parse(&orders("")).expect("accepted").channels["orders"].decider.is_none());
}

#[test]
fn one_site_decides_for_all_channels_that_share_a_table() {
    let all = "conflict = \"column\"\ncolumn = \"at\"";
    let deciders = |text: &str| -> Vec<Option<String>> {
        let deployment = parse(text).expect("accepted");
        deployment.channels.values().map(|channel| channel.decider.clone()).collect()
    };
    assert_eq!(deciders(&mesh([all; 3])), vec![Some("bj.main".to_owned()); 3]);
    let gz = format!("{all}\ndecides = \"gz\"");
    assert_eq!(deciders(&mesh([&gz; 3])), vec![Some("gz.main".to_owned()); 3]);
    assert!(refusal(&mesh([all, &gz, all])).contains("channels.b.decides and channels.a.decides clash"));
    assert!(refusal(&mesh([all, all, ""])).contains("channels.c.conflict and channels.a.conflict clash"));
    let three = "conflict = \"site-priority\"\nsite_priority = [\"gz\", \"sh\", \"bj\"]";
    assert!(parse(&mesh([three; 3])).is_ok());
    assert!(refusal(&mesh([PRIORITY; 3])).contains("first: bj, gz, sh"));
}

/// The comparison once included each channel's own key, so no two channels could have the same webhook.
#[test]
fn channels_that_share_a_table_may_share_a_webhook_and_its_ca() {
    let hook = "conflict = \"webhook\"\nwebhook = { url = \"https://h/x\", ca = \"ca.pem\" }";
    let deployment = parse(&mesh([hook; 3])).expect("accepted");
    let rule = deployment.channels["b"].ruling.as_ref().expect("a rule");
    let RuleKind::Webhook(webhook) = &rule.kind else { panic!("a webhook") };
    let ca = webhook.ca(Path::new("dir/weft.toml")).expect("resolved").expect("it is set");
    assert_eq!((ca.key.as_str(), ca.path.as_path()), ("channels.b.webhook.ca", Path::new("dir/ca.pem")));
    for other in [hook.replace("/x", "/y"), hook.replace("ca.pem", "other.pem")] {
        let problem = parse(&mesh([hook, &other, hook])).expect_err("they differ");
        assert!(
            matches!(&problem, ConfigProblem::Clash { key, .. } if key == "channels.b.conflict"),
            "{problem:?}"
        );
    }
}

#[test]
fn rules_that_lack_something_or_say_too_much_are_refused() {
    let hook = |more: &str| {
        format!("conflict = \"webhook\"\nwebhook = {{ url = \"http://u:secret@127.0.0.1:1/x\", {more} }}")
    };
    for (rule, expected) in [
        ("conflict = \"column\"".to_owned(), "channels.orders.column is missing"),
        ("conflict = \"site-priority\"".to_owned(), "channels.orders.site_priority is missing"),
        ("conflict = \"webhook\"".to_owned(), "channels.orders.webhook is missing"),
        ("column = \"at\"".to_owned(), "channels.orders.column and channels.orders.conflict clash"),
        ("decides = \"sh\"".to_owned(), "channels.orders.decides and channels.orders.conflict clash"),
        (format!("{PRIORITY}\ncolumn = \"at\""), "channels.orders.column and"),
        (
            format!("{PRIORITY}\ndecides = \"gz\""),
            "decides refers to gz, which is not one of the available names: bj, sh",
        ),
        (
            "conflict = \"site-priority\"\nsite_priority = [\"sh\"]".to_owned(),
            "channels.orders.site_priority is not valid",
        ),
        (
            "conflict = \"site-priority\"\nsite_priority = [\"sh\", \"sh\"]".to_owned(),
            "channels.orders.site_priority is not valid",
        ),
        (hook("timeout = \"5ms\""), "webhook.timeout = 5ms is out of range; allowed: 10ms to 1m"),
        (hook("retries = 21"), "webhook.retries = 21 is out of range; allowed: 0 to 20"),
        (hook("concurrency = 0"), "webhook.concurrency = 0 is out of range; allowed: 1 to 64"),
        (hook("fallback = \"column\""), "channels.orders.column is missing"),
        (hook("more = 1"), "unknown config key channels.orders.webhook.more"),
        (hook("ca = \"ca.pem\""), "channels.orders.webhook.ca"),
        (
            "conflict = \"webhook\"\nwebhook = { url = \"ftp://secret\" }".to_owned(),
            "channels.orders.webhook.url",
        ),
        ("conflict = \"webhook\"\nwebhook = { url = \"secret\" }".to_owned(), "channels.orders.webhook.url"),
    ] {
        let problem = refusal(&orders(&rule));
        assert!(problem.contains(expected), "{rule}: {problem}");
    }
    let one_way = orders(PRIORITY)
        .replace("between = [\"sh.main\", \"bj.main\"]", "from = \"sh.main\"\nto = \"bj.main\"");
    assert!(refusal(&one_way).contains("channels.orders.conflict and channels.orders.from"));
}

const MERGE: &str = "conflict = \"merge\"\nsums = [\"shop.stock.quantity\", \"shop.*.hits\"]";

#[test]
fn merging_is_refused_where_it_cannot_hold() {
    let reordered = "conflict = \"merge\"\nsums = [\"shop.*.hits\", \"shop.stock.quantity\"]";
    let merging = parse(&mesh([MERGE, reordered, MERGE])).expect("accepted");
    assert!(merging.channels.values().all(|channel| channel.is_merged_at("bj.main")));
    assert_eq!(merging.decided_at("bj.main").count(), 0, "no referee is needed");
    let whole = mesh([MERGE; 3]);
    let one_way = |rule| {
        orders(rule).replace("between = [\"sh.main\", \"bj.main\"]", "from = \"sh.main\"\nto = \"bj.main\"")
    };
    let renamed = "[[channels.orders.transform]]\ntable = \"shop.a\"\nrename_table = \"shop.b\"";
    for (channels, expected) in [
        (whole[..whole.find("[channels.c]").expect("it is there")].to_owned(), "channels.a.conflict"),
        (
            whole.replacen("[\"shop.*\"]", "[\"shop.*\", \"crm.*\"]", 1),
            "channels.b.tables and channels.a.tables",
        ),
        (mesh([MERGE, MERGE, "conflict = \"merge\""]), "channels.c.sums and channels.a.sums clash"),
        (one_way(MERGE), "channels.orders.conflict and channels.orders.from"),
        (one_way("alert_losses = [\"shop.*\"]"), "channels.orders.alert_losses and channels.orders.from"),
        (orders(&format!("{MERGE}\n{renamed}")), "remove channels.orders.conflict or the transform"),
        (
            orders(&format!("{MERGE}\nconsistency = \"row\"")),
            "channels.orders.consistency and channels.orders.conflict",
        ),
        (
            orders("sums = [\"shop.stock.quantity\"]"),
            "channels.orders.sums and channels.orders.conflict clash",
        ),
        (
            orders("conflict = \"merge\"\nsums = [\"stock.quantity\"]"),
            "sums is not valid: \"stock.quantity\"",
        ),
        (orders("alert_losses = [\"orders\"]"), "alert_losses is not valid: \"orders\""),
        (orders("stored_objects = true"), "channels.orders.stored_objects and channels.orders.ddl"),
        (
            mesh(["ddl = 'replicate'\nstored_objects = true", "ddl = 'replicate'", "ddl = 'replicate'"]),
            "channels.a.stored_objects and channels.b.stored_objects",
        ),
    ] {
        let problem = refusal(&channels);
        assert!(problem.contains(expected), "{channels}: {problem}");
    }
}

#[test]
fn another_site_does_not_take_over_merging_at_once() {
    let [at_sh, at_bj, nowhere] = [MERGE, &format!("{MERGE}\ndecides = \"bj\""), ""]
        .map(|rule| parse(&orders(rule)).expect("accepted"));
    let why = at_sh.check_transition(&at_bj).expect_err("increments would count twice").to_string();
    assert!(why.contains("channels.orders") && why.contains("from sh.main to bj.main"), "{why}");
    assert!(at_sh.check_transition(&nowhere).is_ok() && nowhere.check_transition(&at_bj).is_ok());
}
