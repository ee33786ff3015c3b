//! Tests the command line's help, exit statuses and one-line errors.

use std::process::Command;

use tokio::net::TcpSocket;

use crate::config::TWO_SITES;
use crate::program::{ConfigFile, weft, weft_with};

#[test]
fn every_command_has_help_with_an_example() {
    let mut left = vec![Vec::new()];
    let mut seen = 0;
    while let Some(command) = left.pop() {
        let words: Vec<&str> = command.iter().map(String::as_str).collect();
        let ended = weft(&[&words[..], &["--help"]].concat());
        assert_eq!(ended.status, 0, "{ended:?}");
        let example = ended.stdout.split("Example:\n  ").nth(1).unwrap_or("");
        let expected = [&["weft"], &words[..]].concat().join(" ");
        assert!(example.starts_with(&expected), "{command:?}: {}", ended.stdout);
        let own = ended
            .stdout
            .split("\nOptions:\n")
            .nth(1)
            .and_then(|rest| rest.split("\nLogging options:\n").next());
        let own = own.and_then(|rest| rest.split("\nConnection options:\n").next()).expect("it has options");
        assert!(!own.contains("--log-format") && !own.contains("--ca-file"), "{command:?}: {own}");
        let inside = commands_in(&ended.stdout);
        left.extend(inside.into_iter().map(|name| [&command[..], &[name]].concat()));
        seen += 1;
    }
    assert!(seen > 18, "only {seen} commands were found");
}

/// As `weft --help | head` has it.
#[test]
fn a_reader_that_went_away_changes_no_exit_status() {
    for (arguments, status) in
        [(&["node", "--help"][..], 0), (&["--version"], 0), (&["nonsense"], 2), (&[], 2)]
    {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut weft = Command::new(env!("CARGO_BIN_EXE_weft"));
        weft.args(arguments).stdout(writer.try_clone().expect("it is open")).stderr(writer);
        assert_eq!(weft.status().expect("it starts").code(), Some(status), "{arguments:?}");
    }
}

/// What a help text lists under `Commands:`.
pub fn commands_in(help: &str) -> Vec<String> {
    let listed = help.split("Commands:\n").nth(1).unwrap_or("").lines().take_while(|line| !line.is_empty());
    let names = listed.filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help").map(str::to_owned).collect()
}

#[test]
fn a_bad_command_line_is_one_line_and_exit_status_2() {
    for (arguments, said) in [
        (vec!["check"], "--config <FILE>"),
        (vec!["chek"], "unrecognized subcommand 'chek'"),
        (vec!["chek", "held"], "see weft --help"),
        (vec!["held", "pass", "shop.carts"], "see weft held pass --help"),
        (vec!["status", "--jsn"], "unexpected argument '--jsn'"),
        (vec!["node", "--config", "x"], "--node <ID>"),
        (vec!["node", "--config", "x", "list"], "cannot be used with"),
        (vec!["verify"], "--config <FILE>"),
        (vec!["channel", "put", "orders", "--file", "/nowhere"], "cannot read --file /nowhere"),
        (vec!["instance", "show", "main"], "such as sh.main"),
        (vec!["instance", "schema", "sh.main", "--at", "noon"], "nor a time in UTC such as"),
        (vec!["conflicts", "replay", "bj/x.main", "7"], "is not an instance"),
        (vec!["demo", "--for", "20"], "\"20\" is not a time"),
        (vec!["status", "--log-format", "xml"], "invalid value 'xml'"),
        (vec!["status", "--log", "a=b=c"], "--log a=b=c"),
        (vec!["status", "--admin", "ftp://127.0.0.1"], "http://host:port"),
        (vec!["channel", "pause", "a/b"], "\"a/b\" is not a valid channel name"),
        (vec!["channel", "pause", "orders", "--scn", "1"], "unexpected argument '--scn'"),
        (vec!["channel", "skip", "orders", "--scn", "junk"], "'junk' is not an SCN; write epoch-"),
    ] {
        let ended = weft(&arguments);
        assert_eq!(ended.status, 2, "{ended:?}");
        assert!(ended.one_line().contains(said), "{ended:?}");
    }
    assert_eq!(weft(&[]).status, 2);
}

#[test]
fn a_bad_configuration_is_one_line_and_exit_status_2_in_every_command() {
    let file = ConfigFile::new(&TWO_SITES.replace("cluster =", "claster ="));
    for arguments in [
        vec!["check", "--config", file.name()],
        vec!["node", "--config", file.name(), "--node", "sh-1"],
        vec!["verify", "--config", file.name()],
        vec!["uninstall", "--config", file.name(), "--instance", "sh.main"],
    ] {
        let ended = weft(&arguments);
        assert_eq!(ended.status, 2, "{ended:?}");
        let expected = format!("weft: {}: line 1: unknown config key claster;", file.name());
        assert!(ended.one_line().starts_with(&expected), "{ended:?}");
    }
}

#[test]
fn names_that_the_configuration_does_not_have_are_refused() {
    let file = ConfigFile::new(TWO_SITES);
    for (arguments, said) in [
        (vec!["node", "--config", file.name(), "--node", "sh-9"], "no node sh-9; its nodes are: bj-1, sh-1"),
        (vec!["check", "--config", file.name(), "--site", "gz"], "no site gz; its sites are bj, sh"),
        (
            vec!["uninstall", "--config", file.name(), "--instance", "sh"],
            "no instance sh; its instances are bj.main, sh.main",
        ),
        (
            vec!["check", "--config", "/nowhere/weft.toml"],
            "/nowhere/weft.toml: the configuration cannot be read",
        ),
    ] {
        let ended = weft(&arguments);
        assert_eq!(ended.status, 2, "{ended:?}");
        assert!(ended.one_line().contains(said), "{ended:?}");
    }
}

/// Refuses connections, and no other test gets its port while it is kept.
fn closed_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(std::net::SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    socket
}

#[test]
fn a_node_that_does_not_answer_is_one_line_and_exit_status_1() {
    let closed = closed_port();
    let address = format!("http://{}", closed.local_addr().expect("bound"));
    for arguments in [
        vec!["status", "--admin", &address],
        vec!["status", "--json", "--admin", &address],
        vec!["channel", "pause", "orders", "--admin", &address],
    ] {
        let ended = weft(&arguments);
        assert_eq!(ended.status, 1, "{ended:?}");
        assert!(
            ended.one_line().starts_with(&format!("weft: cannot connect to a node at {address}: ")),
            "{ended:?}"
        );
    }
    let by_environment = weft_with(&[("WEFT_ADMIN", &address)], &["channel", "list"]);
    assert!(
        by_environment.one_line().contains(&format!("cannot connect to a node at {address}: ")),
        "{by_environment:?}"
    );
}

/// `two-sites.toml` with ports at which nobody listens while the sockets are kept.
fn nobody_listens() -> (String, [TcpSocket; 2]) {
    let bound = [closed_port(), closed_port()];
    let number = |at: usize| bound[at].local_addr().expect("bound").port().to_string();
    // In one pass: a port such as 33125 has the other number in it.
    let parts: Vec<String> = TWO_SITES.split("3311").map(|part| part.replace("3312", &number(1))).collect();
    let text = parts.join(number(0).as_str());
    (text, bound)
}

#[test]
fn a_check_that_finds_errors_prints_them_and_ends_with_1() {
    let (text, _closed) = nobody_listens();
    let file = ConfigFile::new(&text);
    let ended = weft(&["check", "--config", file.name()]);
    assert_eq!((ended.status, ended.stderr.as_str()), (1, ""), "{ended:?}");
    let lines: Vec<&str> = ended.stdout.lines().collect();
    assert_eq!(lines.len(), 3, "{ended:?}");
    assert!(
        lines[0].starts_with("error    [unreachable] at bj.main: ")
            && lines[0].contains("127.0.0.1:")
            && lines[0].contains("; fix: "),
        "{ended:?}"
    );
    assert_eq!(lines[2], "not ready: 2 errors, 0 warnings");
    let json = weft(&["check", "--config", file.name(), "--site", "sh", "--json"]);
    let findings: serde_json::Value = serde_json::from_str(&json.stdout).expect("JSON");
    assert_eq!((json.status, findings.as_array().map(Vec::len)), (1, Some(1)));
    for (key, value) in [("level", "error"), ("code", "unreachable"), ("instance", "sh.main")] {
        assert_eq!(findings[0][key], value);
    }
}

#[test]
fn an_error_that_is_accepted_is_shown_and_does_not_count() {
    let (text, _closed) = nobody_listens();
    let file = ConfigFile::new(&text);
    let ended = weft(&["check", "--config", file.name(), "--accept", "unreachable"]);
    assert_eq!(ended.status, 0, "{ended:?}");
    assert!(ended.stdout.starts_with("warning  [unreachable] at "), "{ended:?}");
    assert!(ended.stdout.ends_with("ready, with 2 warnings\n"), "{ended:?}");
}

#[test]
fn a_variable_that_a_check_needs_and_is_not_set_is_named() {
    let text = TWO_SITES.replace("root@127.0.0.1:3312", "root:${WEFT_TEST_SURELY_NOT_SET}@127.0.0.1:3312");
    let file = ConfigFile::new(&text);
    let ended = weft(&["check", "--config", file.name()]);
    assert_eq!(ended.status, 2);
    assert!(
        ended.one_line().contains("sites.bj.instances.main.url needs the environment variable"),
        "{ended:?}"
    );
}
