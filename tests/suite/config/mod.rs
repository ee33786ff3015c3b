//! Tests which configuration files are accepted, and the error messages for those that are not.

mod channels;
mod global;
mod security;

use std::path::Path;
use std::time::Duration;

use weft::config::raw::RawDeployment;
use weft::config::{ByteSize, ConfigProblem, Deployment, Direction, difference, edit};
use weft_core::common::instance::InstanceId;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::filter::decide::ConflictRule;

pub const TWO_SITES: &str = include_str!("../../data/two-sites.toml");
const FULL: &str = include_str!("../../data/full.toml");
const RELEASED: &str = include_str!("../../data/full-43a3a41.toml");

fn parse(text: &str) -> Result<Deployment, ConfigProblem> {
    Deployment::parse(Path::new("dir/weft.toml"), text)
}

fn refusal(text: &str) -> String {
    let problem = parse(text).map(|_| ()).expect_err("refused").to_string();
    assert!(!problem.contains('\n'), "{problem}");
    problem
}

/// `two-sites.toml` with one piece of text exchanged.
fn with(old: &str, new: &str) -> String {
    assert!(TWO_SITES.contains(old), "{old}");
    TWO_SITES.replacen(old, new, 1)
}

/// `two-sites.toml` with lines added to its channel, which is its last section.
fn with_channel(lines: &str) -> String {
    format!("{TWO_SITES}\n{lines}\n")
}

#[test]
fn the_two_sites_file_is_accepted_with_every_default() {
    let deployment = parse(TWO_SITES).expect("accepted");
    assert_eq!(deployment.cluster, "shop");
    assert_eq!(deployment.sites, ["bj", "sh"]);
    let sh = &deployment.instances["sh.main"];
    assert_eq!(
        (sh.id, sh.buffer, sh.segment),
        (InstanceId::of("sh.main"), ByteSize::gib(64), ByteSize::mib(64))
    );
    assert_eq!(
        (sh.conflict_window, sh.heartbeat),
        (Duration::from_secs(604_800), Some(Duration::from_secs(1)))
    );
    let server = sh.servers().expect("resolved").remove(0);
    assert_eq!((server.to_string().as_str(), server.password.reveal().as_str()), ("root@127.0.0.1:3311", ""));
    let node = deployment.node("sh-1").expect("there");
    assert_eq!(node.peer.to_string(), "127.0.0.1:7411");
    assert_eq!(node.admin().expect("literal").to_string(), "127.0.0.1:7481");
    assert_eq!(node.data().expect("literal"), Path::new("dir/data/sh-1"));
    let orders = &deployment.channels["orders"];
    assert_eq!((orders.rule, orders.consistency), (ConflictRule::LastWriteWins, Consistency::Transaction));
    assert_eq!((orders.shards, orders.batch_rows_max), (8, 5_000));
    assert_eq!((orders.in_flight, orders.fence_timeout), (ByteSize::mib(64), Duration::from_millis(200)));
    assert!(orders.is_two_way() && deployment.is_source("sh.main") && deployment.is_target("sh.main"));
    let into: Vec<&Direction> = deployment.directions_into("bj").map(|(_, direction)| direction).collect();
    assert_eq!(into, [&Direction { from: "sh.main".to_owned(), to: "bj.main".to_owned() }]);
}

#[test]
fn the_full_file_is_accepted() {
    let deployment = parse(FULL).expect("accepted");
    assert_eq!(deployment.node("sh-1").expect("there").advertised_address().to_string(), "10.1.0.11:7400");
    let tls = deployment.security_files().expect("no variables").tls.expect("set");
    assert_eq!((tls.key.key.as_str(), tls.key.path.as_path()), ("tls.key", Path::new("dir/node.key")));
}

#[test]
fn every_key_of_the_released_build_is_still_accepted() {
    parse(RELEASED).expect("accepted");
}

#[test]
fn a_node_that_listens_everywhere_says_where_others_call_it() {
    let secured = |peer: &str| format!("token_file = \"token\"\n{}", with("\"127.0.0.1:7412\"", peer));
    for wildcard in ["\"0.0.0.0:7412\"", "\"[::]:7412\"", "\"10.0.0.1:1\"\nadvertise = \"0.0.0.0:7412\""] {
        let refused = refusal(&secured(wildcard));
        assert!(
            refused.starts_with("config key sites.bj.nodes.bj-1.")
                && refused.contains("wildcard")
                && refused.contains("advertise"),
            "{refused}"
        );
    }
    let deployment = parse(&secured("\"0.0.0.0:7412\"\nadvertise = \"bj.example:7412\"")).expect("accepted");
    let node = deployment.node("bj-1").expect("there");
    assert_eq!(
        (node.peer.to_string(), node.advertised_address().to_string()),
        ("0.0.0.0:7412".into(), "bj.example:7412".into())
    );
}

#[test]
fn nodes_on_machines_of_their_own_may_have_the_same_ports_and_directories() {
    let node = |advertise: &str| {
        format!(
            "peer = \"0.0.0.0:7400\"\nadvertise = \"{advertise}\"\nadmin = \"127.0.0.1:7480\"\ndata = \"d\"\n"
        )
    };
    let two = |a: &str, b: &str| {
        let (a, b) = (node(a), node(b));
        format!("cluster = \"shop\"\ntoken_file = \"t\"\n[sites.sh.nodes.a]\n{a}[sites.bj.nodes.b]\n{b}")
    };
    assert!(parse(&two("a.example:7400", "b.example:7400")).is_ok());
    // Tunnels that end where others call from.
    assert!(parse(&two("127.0.0.1:7401", "127.0.0.1:7402")).is_ok());
    let refused = refusal(&two("127.0.0.1:7401", "127.0.0.1:7401"));
    assert!(
        refused.contains("a.advertise and sites.bj.nodes.b.advertise") && refused.contains("127.0.0.1:7401"),
        "{refused}"
    );
    assert!(refusal(&two("a.example:7400", "a.example:7401")).contains("both listen at 0.0.0.0:7400"));
}

#[test]
fn every_key_of_the_full_file_parses_when_its_comment_sign_is_taken_off() {
    for (number, line) in FULL.lines().enumerate() {
        let Some(setting) = line.strip_prefix("# ").filter(|text| text.contains(" = ")) else { continue };
        // Its section may be a comment too.
        let before = Vec::from_iter(FULL.lines().take(number));
        let head = before.iter().rposition(|line| line.starts_with('[') || line.starts_with("# ["));
        let setting = match head.filter(|head| before[*head].starts_with('#')) {
            Some(head) if head + 1 < number => {
                format!("{}\n{}\n{setting}", &before[head][2..], &before[head + 1][2..])
            }
            Some(head) => format!("{}\n{setting}", &before[head][2..]),
            None => setting.to_owned(),
        };
        let lines = FULL.lines().enumerate();
        let text: Vec<&str> =
            lines.map(|(n, line)| if n == number { setting.as_str() } else { line }).collect();
        let parsed = RawDeployment::parse(&text.join("\n"));
        assert!(parsed.is_ok(), "{setting}: {:?}", parsed.err());
    }
}

#[test]
fn keys_at_their_default_are_accepted() {
    let text =
        with_channel("start = \"now\"\nddl = \"stop\"\nconflict = \"last-write-wins\"\ntransform = []");
    assert!(parse(&text).is_ok());
    let text =
        with("[sites.sh.instances", "[admin]\nbind_without_credentials = \"loopback\"\n[sites.sh.instances");
    assert!(parse(&text).is_ok());
}

/// A site stores the text of its configuration, so whatever a release accepted can be in a data directory.
#[test]
fn batch_wait_max_is_ignored_at_zero_and_unknown_otherwise() {
    let plain = parse(TWO_SITES).expect("accepted");
    for zero in ["0ms", "0s"] {
        let text = with_channel(&format!("batch_wait_max = \"{zero}\""));
        let stored = parse(&text).expect("both releases accepted it");
        assert_eq!(format!("{stored:?}"), format!("{plain:?}"));
        assert_eq!(stored.text(), text);
    }
    for value in ["\"5ms\"", "0"] {
        let problem = parse(&with_channel(&format!("batch_wait_max = {value}"))).expect_err("refused");
        let ConfigProblem::UnknownKey { key, allowed } = &problem else { panic!("{problem:?}") };
        assert_eq!(key, "channels.orders.batch_wait_max");
        assert!(!allowed.contains("batch_wait_max"), "{allowed}");
    }
}

#[test]
fn an_unknown_key_is_refused_with_its_path_and_what_is_allowed_there() {
    assert_eq!(
        parse(&with("peer  =", "peeer =")).expect_err("refused"),
        ConfigProblem::UnknownKey {
            key: "sites.sh.nodes.sh-1.peeer".to_owned(),
            allowed: "peer, advertise, admin, gateway, data, zone".to_owned()
        }
    );
    let top = refusal(&with("cluster =", "clutser = \"x\"\ncluster ="));
    assert!(
        top.starts_with("unknown config key clutser;") && top.contains("cluster, token_file, tls"),
        "{top}"
    );
    assert!(refusal(&with_channel("shard = 3")).starts_with("unknown config key channels.orders.shard;"));
}

#[test]
fn wrong_types_and_values_are_refused_with_path_and_allowed_values() {
    for (line, said) in [
        ("shards = 0", "config key channels.orders.shards = 0 is out of range; allowed: 1 to 256"),
        (
            "limit = 5",
            "config key channels.orders.limit: expected a table (its keys are: rows, bytes), but found the number 5",
        ),
        ("shards = 257", "config key channels.orders.shards = 257 is out of range; allowed: 1 to 256"),
        ("shards = -1", "config key channels.orders.shards = -1 is out of range; allowed: 1 to 256"),
        (
            "shards = \"8\"",
            "config key channels.orders.shards: expected a whole number without quotes, but found the \
             string \"8\"",
        ),
        (
            "in_flight = \"1KiB\"",
            "config key channels.orders.in_flight = 1KiB is out of range; allowed: 1MiB to 64GiB",
        ),
        (
            "in_flight = \"64MB\"",
            "config key channels.orders.in_flight: expected a size in quotes with KiB, MiB or GiB, such as \
             \"64MiB\", but found the string \"64MB\"",
        ),
        (
            "fence_timeout = \"2m\"",
            "config key channels.orders.fence_timeout = 2m is out of range; allowed: 1ms to 1m",
        ),
        (
            "consistency = \"rows\"",
            "config key channels.orders.consistency: expected one of \"ordered\", \"transaction\", \
             \"row\", but found the string \"rows\"",
        ),
        (
            "start = 5",
            "config key channels.orders.start: expected \"now\", \"copy\" or a table of positions by \
             instance, but found the number 5",
        ),
    ] {
        assert_eq!(refusal(&with_channel(line)), said);
    }
    let missing = refusal(&with("cluster = \"shop\"", ""));
    assert_eq!(missing, "config key cluster is missing; add it");
    let syntax = refusal(&with("cluster = \"shop\"", "cluster = shop secret"));
    assert!(syntax.starts_with("line 1: ") && !syntax.contains("secret"), "{syntax}");
}

#[test]
fn instances_have_limits_and_passwords_that_are_not_shown() {
    let url = "url = \"mysql://root@127.0.0.1:3311\"";
    let key = "config key sites.sh.instances.main";
    for (line, said) in [
        (
            "buffer = \"255MiB\"",
            format!("{key}.buffer = 255MiB is out of range; allowed: 256MiB to 1048576GiB"),
        ),
        ("heartbeat = \"1ms\"", format!("{key}.heartbeat = 1ms is out of range; allowed: 100ms to 1h")),
        ("heartbeat = \"on\"", format!("{key}.heartbeat: expected \"off\" or a time")),
        ("conflict_window = \"0s\"", format!("{key}.conflict_window = 0ms is out of range")),
        ("buffer = \"256MiB\"\nsegment = \"128MiB\"", "config keys".to_owned()),
    ] {
        let refused = refusal(&with(url, &format!("{url}\n{line}")));
        assert!(refused.starts_with(&said), "{refused}");
    }
    let off = parse(&with(url, &format!("{url}\nheartbeat = \"off\""))).expect("accepted");
    assert_eq!(off.instances["sh.main"].heartbeat, None);
    let secret = parse(&with("root@127.0.0.1:3311", "root:hunter2@127.0.0.1:3311")).expect("accepted");
    assert!(!format!("{secret:?}").contains("hunter2"));
    let server = secret.instances["sh.main"].servers().expect("resolved").remove(0);
    assert!(!format!("{server:?} {server}").contains("hunter2"));
    assert_eq!(server.password.reveal(), "hunter2");
}

#[test]
fn a_variable_is_needed_only_where_it_is_used() {
    let text = with("root@127.0.0.1:3312", "root:${WEFT_TEST_SURELY_NOT_SET}@127.0.0.1:3312");
    let deployment = parse(&text).expect("accepted");
    assert!(deployment.instances["sh.main"].servers().is_ok());
    assert_eq!(
        deployment.instances["bj.main"].servers().expect_err("not set").to_string(),
        "dir/weft.toml: config key sites.bj.instances.main.url needs the environment variable \
         WEFT_TEST_SURELY_NOT_SET, which is not set; set it"
    );
}

#[test]
fn things_that_clash_are_refused() {
    for (old, new, said) in [
        ("127.0.0.1:3312", "127.0.0.1:3311", "sites.sh.instances.main and sites.bj.instances.main"),
        ("127.0.0.1:7412", "127.0.0.1:7411", "both listen at 127.0.0.1:7411"),
        ("127.0.0.1:7482", "127.0.0.1:7481", "both listen at 127.0.0.1:7481"),
        ("127.0.0.1:7482", "127.0.0.1:7411", "both listen at 127.0.0.1:7411"),
        ("data/bj-1", "data/sh-1", "data directory data/sh-1"),
        ("sites.bj.nodes.bj-1", "sites.bj.nodes.sh-1", "sites.sh.nodes.sh-1 and sites.bj.nodes.sh-1"),
        ("127.0.0.1:7412", "10.0.0.1:7412", "10.0.0.1:7412 is not a loopback address"),
        ("127.0.0.1:7482", "0.0.0.0:7482", "0.0.0.0:7482 is not a loopback address"),
        (
            "\"sh.main\", \"bj.main\"",
            "\"sh.main\", \"bj.mian\"",
            "bj.mian, which is not one of the available names: bj.main, sh.main",
        ),
        ("\"sh.main\", \"bj.main\"", "\"sh.main\", \"sh.main\"", "two different instances"),
        ("\"sh.main\", \"bj.main\"", "\"sh.main\"", "channels.orders.between is not valid"),
        ("between =", "from = \"a\"\nbetween =", "channels.orders.between and channels.orders.from"),
        ("[\"shop.*\", \"!shop.audit_*\"]", "[\"!shop.audit_*\"]", "channels.orders.tables is not valid"),
        ("[\"shop.*\", \"!shop.audit_*\"]", "[]", "channels.orders.tables is not valid"),
        (
            "[\"shop.*\", \"!shop.audit_*\"]",
            "[\"orders\"]",
            "channels.orders.tables is not valid: \"orders\"",
        ),
        ("[sites.sh.instances.main]", "[sites.sh.instances.\"a.b\"]", "sites.sh.instances.a.b is not valid"),
    ] {
        let refused = refusal(&with(old, new));
        assert!(refused.contains(said), "{refused}");
    }
    let second = "[sites.sh.nodes.sh-2]\npeer=\"127.0.0.1:1\"\nadmin=\"127.0.0.1:2\"\ndata=\"d\"";
    let two = parse(&with_channel(second)).expect("nodes of one site");
    assert_eq!(two.nodes_of_site("sh").count(), 2);
}

#[test]
fn a_file_with_a_byte_order_mark_and_crlf_is_read_edited_and_refused_like_any_other() {
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let (plain, marked) = (parse(FULL).expect("accepted"), parse(&windows(FULL)).expect("accepted"));
    assert_eq!(format!("{marked:?}"), format!("{plain:?}"));
    assert!(difference(FULL, marked.text()).is_empty());
    let edited = edit::remove_channel(marked.text(), "orders").expect("it can be edited");
    assert!(parse(&edited).expect("accepted").channels.is_empty());
    let settings = edit::read_settings("orders", &windows("shards = 2\n")).expect("accepted");
    assert_eq!(settings["shards"].as_integer(), Some(2));

    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("weft.toml");
    for setting in ["shards = 0", "shards = 'many'", "shard = 1"] {
        let text = with_channel(setting);
        std::fs::write(&file, windows(&text)).expect("writable");
        let problem = Box::new(parse(&text).expect_err("refused"));
        let expected = ConfigProblem::AtLine { line: text.lines().count(), problem };
        assert_eq!(Deployment::load(&file).expect_err("refused").problem, expected);
    }
}

#[test]
fn a_file_with_any_byte_changed_is_accepted_or_refused_in_one_line() {
    for at in (0..TWO_SITES.len()).filter(|&at| TWO_SITES.is_char_boundary(at)) {
        let (head, tail) = TWO_SITES.split_at(at);
        let rest = tail.char_indices().nth(1).map_or("", |(next, _)| &tail[next..]);
        for piece in ["", "\"", "\n", "[", "$", "${", "é", "0", ".", "@", ":", "%"] {
            if let Err(problem) = parse(&format!("{head}{piece}{rest}")) {
                assert!(!problem.to_string().contains('\n'), "{problem}");
            }
        }
    }
}
