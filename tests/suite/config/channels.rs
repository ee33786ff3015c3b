//! Tests the configuration of channels: conflict rules, table patterns, and relaying between more than two
//! sites.

use weft::config::{ConfigProblem, Deployment};
use weft::copy::route::CopyRoute;
use weft_core::apply::hold::delete_guard::DeleteGuardLimit;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::link::message::Pull;

use super::{TWO_SITES, parse, refusal, with, with_channel};

#[test]
fn a_start_names_places_of_the_instances_that_the_channel_reads_from() {
    let text =
        with_channel("start = { \"sh.main\" = \"gtid:0-1-2\", \"bj.main\" = \"file:binlog.000007:1234\" }");
    let deployment = parse(&text).expect("accepted");
    let channel = &deployment.channels["orders"];
    let starts =
        ["sh.main", "bj.main", "gz.main"].map(|name| channel.start_at(name).map(|at| at.to_string()));
    assert_eq!(starts, [Some("gtid:0-1-2".to_owned()), Some("file:binlog.000007:1234".to_owned()), None]);
    for (start, cause) in [
        ("{}", "it is empty"),
        ("{ \"gz.main\" = \"gtid:0-1-2\" }", "the channel does not read from gz.main"),
        ("{ \"sh.main\" = \"0-1-2\" }", "must start with gtid: or file:"),
        ("{ \"sh.main\" = \"gtid:0-1\" }", "'0-1' is not a GTID position"),
        ("{ \"sh.main\" = \"file:binlog:4\" }", "does not end in a number"),
    ] {
        let refused = refusal(&with_channel(&format!("start = {start}")));
        assert!(refused.starts_with("config key channels.orders.start"), "{refused}");
        assert!(refused.contains(cause) && !refused.contains('\n'), "{refused}");
    }
}

#[test]
fn conflict_rules_fit_the_direction() {
    assert!(
        refusal(&with_channel("conflict = \"none\""))
            .contains("channels.orders.conflict and channels.orders.between")
    );
    let one_way = |rest: &str| {
        let between = "between = [\"sh.main\", \"bj.main\"]";
        with(between, &format!("from = \"sh.main\"\nto = \"bj.main\"\n{rest}"))
    };
    let accepted = parse(&one_way("conflict = \"none\"")).expect("accepted");
    let orders = &accepted.channels["orders"];
    // Nobody but Weft waits for what a batch has locked.
    assert_eq!((orders.rule, orders.batch_rows_max), (ConflictRule::None, 40_000));
    let rows_max = |text: String| parse(&text).expect("accepted").channels["orders"].ddl_rows_max;
    let texts =
        [one_way(""), one_way("ddl_rows_max = 5"), with_channel(""), with_channel("ddl_rows_max = 0")];
    assert_eq!(texts.map(rows_max), [None, Some(5), Some(100_000), Some(0)]);
    assert!(!accepted.is_target("sh.main") && !accepted.is_source("bj.main"));
    assert!(
        refusal(&one_way("conflict = \"last-write-wins\""))
            .contains("channels.orders.conflict and channels.orders.from")
    );
}

#[test]
fn a_file_from_before_keeps_its_statements_to_itself_and_new_keys_are_refused_where_they_cannot_work() {
    let orders = |lines: &str| parse(&with_channel(lines)).expect("accepted").channels["orders"].clone();
    let before = orders("");
    assert_eq!((before.ddl, before.fuse, before.delay), (DdlPolicy::Stop, None, None));
    assert_eq!(before.verify.map(|limits| (limits.load_percent, limits.every.as_secs())), Some((1, 604_800)));
    assert_eq!(orders("verify = 'off'").verify, None);
    let new = orders("ddl = 'replicate'\nfuse = { share = '5%' }\nverify = {}");
    assert_eq!(
        (new.ddl, new.fuse),
        (DdlPolicy::Replicate, Some(DeleteGuardLimit { percent: 5, rows: 10_000 }))
    );
    assert_eq!(new.verify.map(|limits| (limits.load_percent, limits.every.as_secs())), Some((3, 604_800)));
    let third = "ddl = 'replicate'\n[sites.gz.instances.main]\nurl = 'mysql://root@127.0.0.1:3313'\n[sites.gz.nodes.gz-1]\n\
                 peer = '127.0.0.1:7413'\nadmin = '127.0.0.1:7483'\ndata = 'gz'\n[channels.gz]\n\
                 between = ['gz.main', 'bj.main']\ntables = ['shop.*', '!shop.audit_*']";
    let renames =
        "ddl = 'replicate'\n[[channels.orders.transform]]\ntable = 'shop.a'\nrename_table = 'shop.b'";
    for (lines, cause) in [
        ("delay = '1h'", "remove delay, or use from and to"),
        ("fuse = { share = '100%' }", "channels.orders.fuse.share"),
        ("verify = { load = '0%' }", "channels.orders.verify.load"),
        ("verify = { load = '3' }", "%"),
        ("verify = 'on'", "channels.orders.verify: expected \"off\" or a table"),
        (renames, "channels.orders.ddl and channels.orders.transform"),
        (third, "channels.orders.ddl and channels.gz.ddl"),
    ] {
        let refused = refusal(&with_channel(lines));
        assert!(refused.contains(cause), "{refused}");
    }
}

#[test]
fn a_table_is_in_one_channel_between_two_instances_only() {
    let second =
        |ends: &str, tables: &str| with_channel(&format!("[channels.more]\n{ends}\ntables = {tables}"));
    let ways = ["between = [\"bj.main\", \"sh.main\"]", "from = \"bj.main\"\nto = \"sh.main\""];
    for ends in ways {
        for tables in ["[\"shop.*\"]", "[\"shop.orders\"]"] {
            let refused = refusal(&second(ends, tables));
            assert!(
                refused.contains("config keys channels.orders.tables and channels.more.tables clash"),
                "{refused}"
            );
        }
        assert!(parse(&second(ends, "[\"crm.*\", \"shop.audit_log\"]")).is_ok());
    }
}

#[test]
fn rows_that_come_directly_from_their_origin_are_not_passed_on() {
    let third = "[sites.gz.instances.main]\nurl = \"mysql://root@127.0.0.1:3313\"\n\
                 [sites.gz.nodes.gz-1]\npeer = \"127.0.0.1:7413\"\nadmin = \"127.0.0.1:7483\"\ndata = \"data/gz-1\"\n\
                 [channels.gz]\nbetween = [\"gz.main\", \"bj.main\"]\ntables = [\"shop.users\"]\n\
                 [channels.round]\nbetween = [\"gz.main\", \"sh.main\"]\ntables = [\"shop.users\"]\n\
                 [channels.crm]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"crm.*\"]";
    let deployment = parse(&with_channel(third)).expect("accepted");
    let orders = &deployment.channels["orders"];
    let forth = &orders.directions[0];
    let filter = deployment.row_filter(orders, forth);
    assert_eq!(filter.target, InstanceId::of("bj.main"));
    assert_eq!(filter.tables, orders.tables_at("bj.main"));
    assert_eq!(filter.direct, [(InstanceId::of("gz.main"), TableFilter::new(["shop.users"]))]);
    let back = deployment.row_filter(orders, &orders.directions[1]);
    assert_eq!(back.direct, filter.direct);
}

#[test]
fn a_channel_is_not_read_with_other_tables_than_its_source_knows() {
    let here = parse(TWO_SITES).expect("accepted");
    let pull = |there: &Deployment| {
        let orders = &there.channels["orders"];
        Pull {
            source: "sh.main".to_owned(),
            channel: "orders".to_owned(),
            filter: there.row_filter(orders, &orders.directions[0]),
            after: None,
            renews_to: None,
            credit_bytes: 1,
            packed: false,
        }
    };
    assert_eq!(here.objection(&pull(&here)), None);
    let there = parse(&with("\"shop.*\"", "\"shop.*\", \"crm.*\"")).expect("accepted");
    for (here, there) in [(&here, &there), (&there, &here)] {
        let why = here.objection(&pull(there)).expect("changes would be skipped");
        assert!(
            ["channel orders", "sh.main", "bj.main", "weft apply"].iter().all(|name| why.contains(name)),
            "{why}"
        );
    }
    assert_eq!(here.objection(&Pull { channel: "new".to_owned(), ..pull(&there) }), None, "nothing is known");
}

/// Two more sites behind the first two.
fn more_sites() -> String {
    let site = |name: &str, n: u32| {
        format!(
            "[sites.{name}.instances.main]\nurl = \"mysql://root@127.0.0.1:331{n}\"\n[sites.{name}.nodes.{name}-1]\n\
             peer = \"127.0.0.1:741{n}\"\nadmin = \"127.0.0.1:748{n}\"\ndata = \"data/{name}-1\"\n"
        )
    };
    [site("gz", 3), site("hk", 4), site("tj", 5), site("xm", 6)].concat()
}

fn shop_between(a: &str, b: &str) -> String {
    format!(
        "[channels.{a}-{b}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\", \"!shop.audit_*\"]\n"
    )
}

#[test]
fn a_two_way_table_goes_by_way_of_a_site_between_where_there_is_no_channel() {
    let chain = format!("{TWO_SITES}\n{}{}", more_sites(), shop_between("bj", "gz"));
    let deployment = parse(&chain).expect("a chain");
    let id = |name: &str| deployment.instances[&format!("{name}.main")].id;
    let excluded = |deployment: &Deployment, channel: &str, from: &str| {
        let channel = &deployment.channels[channel];
        let direction = channel.directions.iter().find(|one| one.from == format!("{from}.main"));
        let filter = deployment.row_filter(channel, direction.expect("a direction from there"));
        filter.direct.iter().map(|(origin, _)| *origin).collect::<Vec<_>>()
    };
    assert_eq!(excluded(&deployment, "bj-gz", "bj"), [], "gz gets the rows of sh here");
    assert_eq!(excluded(&deployment, "bj-gz", "gz"), [id("sh")]);
    let orders = &deployment.channels["orders"];
    assert!(deployment.passes_on(orders, "bj.main") && !deployment.passes_on(orders, "sh.main"));
    let onward = &deployment.channels["bj-gz"];
    let behind = deployment.behind(onward, &onward.directions[0]);
    assert_eq!(behind.iter().map(|(channel, _)| channel.name.as_str()).collect::<Vec<_>>(), ["orders"]);
    // Four in a row: what comes from the far end by way of the neighbour does not go back to it.
    let four = parse(&format!("{chain}{}", shop_between("gz", "hk"))).expect("a longer chain");
    assert_eq!(excluded(&four, "gz-hk", "hk"), [id("bj"), id("sh")]);
    let mesh = parse(&format!("{chain}{}", shop_between("sh", "gz"))).expect("a mesh");
    assert!(deployment.instances.keys().all(|name| !mesh.passes_on(&mesh.channels["orders"], name)));
    let one_way = chain
        .replace("between = [\"sh.main\", \"bj.main\"]", "from = \"sh.main\"\nto = \"bj.main\"")
        .replace("between = [\"bj.main\", \"gz.main\"]", "from = \"bj.main\"\nto = \"gz.main\"");
    parse(&one_way).expect("copies of copies are all alike");
}

#[test]
fn a_migration_is_followed_to_every_instance_by_each_way_that_brings_other_tables() {
    let ways = |channels: &str| {
        let text = format!("{TWO_SITES}\n{}{channels}", more_sites())
            .replace("between = [\"sh.main\", \"bj.main\"]", "from = \"sh.main\"\nto = \"bj.main\"")
            .replace("\ntables ", "\nddl = \"replicate\"\ntables ");
        let deployment = parse(&text).expect("accepted");
        let ways = deployment.directions_from_origin(&deployment.channels["orders"], "sh.main").into_iter();
        Vec::from_iter(ways.map(|(channel, way)| format!("{} {}", channel.name, way.to)))
    };
    let one_way = |from: &str, table: &str| {
        format!("[channels.{table}]\nfrom = \"{from}.main\"\nto = \"gz.main\"\ntables = [\"shop.{table}\"]\n")
    };
    assert_eq!(
        ways(&(one_way("sh", "short") + &one_way("bj", "long"))),
        ["orders bj.main", "short gz.main", "long gz.main"]
    );
}

#[test]
fn a_new_table_is_not_copied_unasked_if_the_copy_would_reach_a_delayed_or_filtered_channel() {
    let is_copied = |onward: &str, table: &str| {
        let first = with(
            "between = [\"sh.main\", \"bj.main\"]",
            "start = \"copy\"\nfrom = \"sh.main\"\nto = \"bj.main\"",
        );
        let second = "[channels.onward]\nfrom = \"bj.main\"\nto = \"gz.main\"\ntables = [\"shop.*\"]";
        let deployment = parse(&format!("{first}\n{}{second}\n{onward}", more_sites())).expect("accepted");
        let route = CopyRoute::find(&deployment, "orders", "bj.main").expect("it is configured");
        route.copies_by_itself(&TableName::new("shop", table))
    };
    let filtered = "[[channels.onward.transform]]\ntable = \"shop.users\"\nwhere = \"id > 10\"";
    assert!(is_copied("", "users_backup"));
    assert!(!is_copied("delay = \"1h\"", "users_backup"));
    assert!(!is_copied(filtered, "users_backup"));
    assert!(is_copied(filtered, "users"));
}

#[test]
fn what_cannot_be_passed_on_is_refused_with_what_would_help() {
    let of = |channels: &str| format!("{TWO_SITES}\n{}{channels}", more_sites());
    let unsupported = |text: &str| match parse(text).expect_err("refused") {
        ConfigProblem::Unsupported { key, what, fix } => (key, what, fix),
        other => panic!("{other:?}"),
    };
    let rule = of(&shop_between("bj", "gz"))
        .replace("tables = ", "conflict = \"column\"\ncolumn = \"at\"\ntables = ");
    let (key, what, _) = unsupported(&rule);
    assert!(key == "channels.bj-gz.conflict" && what.contains("bj.main"), "{key}: {what}");
    let fewer = of(&shop_between("bj", "gz").replace("\"!shop.audit_*\"", "\"!shop.log_*\""));
    let (key, what, _) = unsupported(&fewer);
    assert!(key == "channels.bj-gz.tables" && what.contains("channels.orders"), "{key}: {what}");
    let renamed = "[[channels.bj-gz.transform]]\ntable = \"shop.users\"\nrename_table = \"shop.members\"\n";
    let refused = refusal(&of(&format!("{}{renamed}", shop_between("bj", "gz"))));
    assert!(
        refused.contains("channels.bj-gz.transform") || refused.contains("channels.orders.tables"),
        "{refused}"
    );
    let copy = shop_between("bj", "gz")
        .replace("between = [\"bj.main\", \"gz.main\"]", "from = \"bj.main\"\nto = \"gz.main\"");
    let (key, what, fix) = unsupported(&of(&copy));
    assert!(key == "channels.bj-gz.tables" && fix.contains("between"), "{key}: {fix}");
    assert!(["sh.main", "bj.main", "gz.main"].iter().all(|name| what.contains(name)), "{what}");
    let links = [("bj", "gz"), ("gz", "hk"), ("hk", "tj"), ("tj", "xm"), ("xm", "sh")];
    let ring: String = links.iter().map(|(a, b)| shop_between(a, b)).collect();
    let (key, what, _) = unsupported(&of(&ring));
    assert!(key == "channels.bj-gz.between" && what.contains("ring"), "{key}: {what}");
}

#[test]
fn a_one_way_channel_into_a_table_that_goes_both_ways_with_a_third_instance_is_refused() {
    let third = "[sites.gz.instances.main]\nurl = \"mysql://root@127.0.0.1:3313\"\n[sites.gz.nodes.gz-1]\n\
                 peer = \"127.0.0.1:7413\"\nadmin = \"127.0.0.1:7483\"\ndata = \"data/gz-1\"\n";
    let feeds = |tables: &str| {
        let feed = |name: &str, to: &str| {
            format!("[channels.{name}]\nfrom = \"gz.main\"\nto = \"{to}.main\"\ntables = [\"{tables}\"]\n")
        };
        format!("{TWO_SITES}\n{third}{}{}", feed("near", "bj"), feed("straight", "sh"))
    };
    let refused = refusal(&feeds("shop.orders"));
    let said = "config keys channels.near.tables and channels.orders.tables clash: shop.orders ";
    assert!(refused.starts_with(said) && refused.contains("use between in channels.near"), "{refused}");
    parse(&feeds("crm.*")).expect("its tables go no other way");
}

/// Regression test: comparing every pair of channels took minutes.
#[test]
fn thousands_of_channels_are_checked_within_seconds() {
    let began = std::time::Instant::now();
    let (head, _) = TWO_SITES.split_once("[channels.orders]").expect("it is the last section");
    let channel =
        |n: u32| format!("[channels.c{n}]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.t{n}\"]\n");
    let many = |count: u32| parse(&(head.to_owned() + &(0..count).map(channel).collect::<String>()));
    let running = many(3_000).expect("each has a table of its own");
    let wider = many(3_001).expect("likewise");
    running.check_transition(&wider).expect("the new one shares nothing");
    let filters = wider.directions().map(|(channel, direction)| wider.row_filter(channel, direction));
    assert!(filters.count() == 6_002 && began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
    let twice =
        head.to_owned() + &(0..3_000).map(channel).collect::<String>() + &channel(1).replace("c1]", "d1]");
    let refused = refusal(&twice);
    assert!(refused.contains("shop.t1 between sh.main and bj.main"), "{refused}");
}
