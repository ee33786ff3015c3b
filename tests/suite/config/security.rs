//! Tests the configuration of addresses, tokens, certificates and passwords.

use weft::config::{ConfigProblem, Deployment};
use weft::peer::security::PeerSecurity;
use weft_mysql::tls::TlsMode;

use super::{TWO_SITES, parse, refusal, with};

#[test]
fn an_address_that_leaves_the_machine_needs_a_token_or_tls() {
    let outside = with("127.0.0.1:7412", "10.0.0.1:7412");
    let tls = "[tls]\nca = \"ca.pem\"\ncert = \"node.pem\"\nkey = \"node.key\"\n[sites.sh.instances.main]";
    assert!(parse(&outside.replace("[sites.sh.instances.main]", tls)).is_ok());
    let with_token = |text: &str| parse(&format!("token_file = \"token\"\n{text}"));
    assert!(with_token(&outside).is_ok());
    let (key, address) = ("sites.bj.nodes.bj-1.peer".to_owned(), "10.0.0.1:7412".to_owned());
    assert_eq!(parse(&outside).expect_err("refused"), ConfigProblem::Unsecured { key, address });
    let advertised = with("admin = \"127.0.0.1:7482\"", "advertise = \"bj:1\"\nadmin = \"127.0.0.1:7482\"");
    assert!(refusal(&advertised).contains("nodes.bj-1.advertise: bj:1 is not a loopback address"));
}

#[test]
fn an_admin_address_that_leaves_the_machine_needs_tokens() {
    let hash = format!("sha256:{}", "0f".repeat(32));
    let with_admin = |admin: &str| format!("{}\n[admin]\n{admin}\n", with("127.0.0.1:7482", "0.0.0.0:7482"));
    let tokens = |tokens: &str| with_admin(&format!("tokens = [{tokens}]"));
    let deployment = parse(&tokens(&format!("{{ name = \"a\", role = \"admin\", hash = \"{hash}\" }}")));
    let deployment = deployment.expect("accepted");
    assert_eq!(deployment.node("bj-1").expect("there").admin().expect("literal").to_string(), "0.0.0.0:7482");
    let (key, address) = ("sites.bj.nodes.bj-1.admin".to_owned(), "0.0.0.0:7482".to_owned());
    assert_eq!(parse(&tokens("")).expect_err("refused"), ConfigProblem::Unguarded { key, address });
    let secret = refusal(&tokens("{ name = \"a\", role = \"viewer\", hash = \"weft_hunter2\" }"));
    assert!(
        secret.starts_with("config key admin.tokens[0].hash is not valid: it is not sha256:"),
        "{secret}"
    );
    assert!(secret.contains("weft token --name a --role viewer") && !secret.contains("hunter2"));
    let operator = refusal(&tokens(&format!("{{ name = \"a\", role = \"operator\", hash = \"{hash}\" }}")));
    assert!(
        operator.starts_with("config key admin.tokens is not valid") && operator.contains("--role admin"),
        "{operator}"
    );
    let by_certificate = "{ name = \"a\", role = \"admin\" }";
    assert_eq!(refusal(&tokens(by_certificate)), "config key admin.tokens[0].hash is missing; add it");
    let tls = "tls = { cert = \"c\", key = \"k\", ca = \"a\" }";
    assert!(parse(&with_admin(&format!("{tls}\ntokens = [{by_certificate}]"))).is_ok());
    let twice = refusal(&with_admin(&format!("{tls}\ntokens = [{by_certificate}, {by_certificate}]")));
    assert!(twice.starts_with("config keys admin.tokens[1].name and admin.tokens[0].name clash"), "{twice}");
    let nobody = "{ name = \"loopback\", role = \"admin\" }";
    assert!(
        refusal(&with_admin(&format!("{tls}\ntokens = [{nobody}]")))
            .contains("admin.tokens[0].name is not valid")
    );
}

#[test]
fn a_token_file_of_no_use_is_refused_by_the_node_that_reads_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("weft.toml");
    let deployment =
        Deployment::parse(&file, &format!("token_file = \"token\"\n{TWO_SITES}")).expect("not read yet");
    let refused = || PeerSecurity::open(&deployment).expect_err("of no use").to_string();
    let path = folder.path().join("token");
    let named = format!("config key token_file names {}", path.display());
    for (content, cause) in [
        (None, "which cannot be read: No such file"),
        (Some(" \n"), "is empty"),
        (Some("fifteen bytes..\n"), "at least 16 bytes"),
    ] {
        if let Some(content) = content {
            std::fs::write(&path, content).expect("writable");
        }
        let line = refused();
        assert!(line.contains(&named) && line.contains(cause) && !line.contains('\n'), "{line}");
    }
    std::fs::write(&path, "sixteen bytes...\n").expect("writable");
    assert!(PeerSecurity::open(&deployment).is_ok());
}

#[test]
fn certificates_of_no_use_are_refused_by_the_node_that_reads_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let text = format!("{TWO_SITES}\n[tls]\nca = \"ca.pem\"\ncert = \"node.pem\"\nkey = \"node.key\"\n");
    let deployment = Deployment::parse(&folder.path().join("weft.toml"), &text).expect("not read yet");
    let refused = || PeerSecurity::open(&deployment).expect_err("of no use").to_string();
    let path = folder.path().join("ca.pem");
    let named = format!("config key tls.ca names {}, which ", path.display());
    assert!(refused().contains(&format!("{named}cannot be read: No such file")), "{}", refused());
    std::fs::write(&path, "no certificate\n").expect("writable");
    let line = refused();
    assert!(line.contains(&named) && line.contains("CA certificates"), "{line}");
}

#[test]
fn tls_of_an_instance_has_a_mode_and_an_authority_beside_the_file() {
    let instance = "url = \"mysql://root@127.0.0.1:3311\"";
    let tls = |tls: &str| with(instance, &format!("{instance}\ntls = {{ {tls} }}"));
    let of = |text: &str| {
        let server =
            parse(text).expect("accepted").instances["sh.main"].servers().expect("resolved").remove(0);
        (server.tls.mode, server.tls.ca)
    };
    assert_eq!(of(TWO_SITES), (TlsMode::Off, None));
    assert_eq!(of(&tls("mode = \"required\"")), (TlsMode::Required, None));
    let verified = of(&tls("mode = \"verify-identity\", ca = \"mysql-ca.pem\""));
    assert_eq!(verified, (TlsMode::VerifyIdentity, Some("dir/mysql-ca.pem".into())));
    let chain = of(&tls("mode = \"verify-ca\", ca = \"mysql-ca.pem\""));
    assert_eq!(chain, (TlsMode::VerifyCa, Some("dir/mysql-ca.pem".into())));
    let ca = "sites.sh.instances.main.tls.ca";
    let problem = parse(&tls("mode = \"required\", ca = \"mysql-ca.pem\"")).expect_err("ca is not used");
    assert!(matches!(&problem, ConfigProblem::Clash { key, .. } if key == ca), "{problem:?}");
    let problem = parse(&tls("mode = \"verify-ca\"")).expect_err("public CAs would prove nothing");
    assert_eq!(problem, ConfigProblem::Missing { key: ca.to_owned() });
}

#[test]
fn the_password_of_the_apply_account_is_read_only_on_use_and_never_printed() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = "url = \"mysql://root@127.0.0.1:3311\"";
    let apply = |keys: &str| with(url, &format!("{url}\napply = {{ {keys} }}"));
    let text = apply("user = \"writer\", password_file = \"apply.password\"");
    let deployment =
        Deployment::parse(&dir.path().join("weft.toml"), &text).expect("accepted without the file");
    let sh = &deployment.instances["sh.main"];
    assert_eq!(sh.servers().expect("reading needs no apply password").remove(0).user, "root");
    let problem = sh.apply_account().expect_err("there is no file").problem;
    let file_key = "sites.sh.instances.main.apply.password_file";
    assert!(matches!(&problem, ConfigProblem::FileUnreadable { key, .. } if key == file_key), "{problem:?}");

    std::fs::write(dir.path().join("apply.password"), "hunter2\n").expect("written");
    let account = sh.apply_account().expect("resolved").expect("it has one");
    assert_eq!((account.user.as_str(), account.password.as_str()), ("writer", "hunter2"));
    assert!(!format!("{deployment:?} {account:?} {}", deployment.text()).contains("hunter2"));
    assert_eq!(deployment.instances["bj.main"].apply_account().expect("resolved"), None);

    // The password cannot be written into the configuration, which is stored, exported and shown in the console.
    assert!(!refusal(&apply("user = \"writer\", password = \"hunter2\"")).contains("hunter2"));
    assert!(refusal(&apply("user = \"\"")).contains("sites.sh.instances.main.apply.user"));
}

#[test]
fn passwords_of_files_are_read_on_use_and_a_missing_one_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("weft.toml");
    let url = "url = \"mysql://root@127.0.0.1:3311\"";
    let text = with(url, &format!("{url}\npassword_file = \"sh.password\""));
    let deployment = Deployment::parse(&file, &text).expect("accepted without the file");
    let refused = deployment.instances["sh.main"].servers().expect_err("no file").to_string();
    assert!(refused.contains("config key sites.sh.instances.main.password_file names"), "{refused}");
    std::fs::write(dir.path().join("sh.password"), "p w\n").expect("written");
    let server = deployment.instances["sh.main"].servers().expect("resolved").remove(0);
    assert_eq!(server.password.reveal(), "p w");
}

#[test]
fn a_secret_in_a_value_of_the_wrong_type_is_not_quoted() {
    let url = "url = \"mysql://root@127.0.0.1:3311\"";
    let refused = refusal(&with(url, "urls = \"mysql://root:hunter2@127.0.0.1:3311\""));
    let said = "config key sites.sh.instances.main.urls: expected a list";
    assert!(refused.starts_with(said) && !refused.contains("hunter2"), "{refused}");
    for (lines, said) in [
        ("tracing = 'hunter2'", "tracing: expected a table"),
        ("tracing = { url = 'http://c', headers = 'hunter2' }", "tracing.headers: expected a table"),
        ("admin.tokens = 'hunter2'", "admin.tokens: expected a list"),
        ("admin.tokens = ['\"hunter2, expected hunter2\"']", "admin.tokens[0]: expected a table"),
        (
            "admin.tokens = [{ name = 'a', role = 'hunter2' }]",
            "admin.tokens[0].role: expected one of \"reader\"",
        ),
    ] {
        let refused = refusal(&format!("{lines}\n{TWO_SITES}"));
        assert!(
            refused.starts_with(&format!("config key {said}")) && !refused.contains("hunter2"),
            "{refused}"
        );
    }
}
