//! Tests of authentication between nodes over real sockets, and of the errors when it fails.

use std::fs;
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};

use super::*;
use crate::config::{SecurityFile, SecurityFiles, TlsFiles};

const TOKEN: &str = "a token of all nodes\n";

/// A separate CA. All of them have the same name.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Authority(CertifiedIssuer::self_signed(params, key).expect("a certificate"))
    }

    /// Writes a node's certificate and key, changed by `change`, and this authority as the one trusted.
    fn write(&self, folder: &Path, name: &str, change: impl FnOnce(&mut CertificateParams)) {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        change(&mut params);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.0).expect("signed");
        put(folder, "ca.pem", &self.0.pem());
        put(folder, "node.pem", &certificate.pem());
        put(folder, "node.key", &key.serialize_pem());
    }
}

fn put(folder: &Path, name: &str, content: &str) {
    fs::write(folder.join(name), content).expect("writable");
}

/// A node's credential files. Which of them exist decides how the node authenticates.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(tempfile::tempdir().expect("a folder"))
    }

    fn token(self, token: &str) -> Folder {
        put(self.0.path(), "token", token);
        self
    }

    fn tls(self, authority: &Authority) -> Folder {
        authority.write(self.0.path(), "127.0.0.1", |_| {});
        self
    }

    fn trusting(self, authority: &Authority) -> Folder {
        put(self.0.path(), "ca.pem", &authority.0.pem());
        self
    }

    fn security(&self) -> PeerSecurity {
        let file = |key: &str, name: &str| SecurityFile { key: key.into(), path: self.0.path().join(name) };
        let is_there = |name: &str| self.0.path().join(name).exists();
        let tls = is_there("ca.pem").then(|| TlsFiles {
            ca: file("tls.ca", "ca.pem"),
            cert: file("tls.cert", "node.pem"),
            key: file("tls.key", "node.key"),
        });
        let token = is_there("token").then(|| file("token_file", "token"));
        PeerSecurity::read(SecurityFiles { token, tls }).expect("files that can be used")
    }
}

fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2020, 1, 1);
}

async fn serving(security: PeerSecurity) -> PeerListener {
    let (server, buffer) = node();
    append(&buffer, 1..=50);
    PeerListener::bind("127.0.0.1:0", KEY, server, security).await.expect("a free port")
}

fn hello(cluster: &str, node: &str) -> Hello {
    Hello { protocol: PROTOCOL, cluster: cluster.into(), node: node.into(), purpose: Purpose::Status }
}

/// Returns the reason why a node is refused, or `served`.
async fn verdict(listener: &PeerListener, security: PeerSecurity, hello: Hello) -> String {
    let asked = async {
        let mut stream = TcpPeers::new(security).connect(listener.address().to_string(), hello).await?;
        stream.receive().await
    };
    match timeout(Duration::from_secs(20), asked).await.expect("an answer in time") {
        Ok(FromServer::Welcome { .. }) => "served".to_owned(),
        Ok(FromServer::Refused { reason, .. }) | Err(PeerError::Refused(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_pull_goes_over_token_and_tls_and_compressed() {
    let authority = Authority::new();
    let [here, there] = [(), ()].map(|()| Folder::new().token(TOKEN).tls(&authority));
    let listener = serving(there.security()).await;
    let mut handle = pull_with(TcpPeers::new(here.security()), listener.address().to_string());
    assert_eq!(deliveries(&mut handle, 50).await, (1..=50).map(scn).collect::<Vec<_>>());
}

/// Runs every openssl command of the guide, changing only the address.
#[tokio::test]
async fn the_guide_makes_a_token_and_certificates_that_nodes_take() {
    let folder = Folder::new();
    let guide =
        include_str!("../../../docs/guides/secure-links.md").replace("DNS:sh.example.com", "IP:127.0.0.1");
    let commands: Vec<&str> =
        guide.lines().map(str::trim).filter(|line| line.starts_with("openssl ")).collect();
    assert_eq!(commands.len(), 4);
    let mut shell = std::process::Command::new("sh");
    let ran =
        shell.args(["-ec", &commands.join("\n")]).current_dir(folder.0.path()).output().expect("a shell");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let listener = serving(folder.security()).await;
    assert_eq!(verdict(&listener, folder.security(), hello("shop", "bj-1")).await, "served");
}

#[tokio::test]
async fn tokens_that_differ_are_told_and_nothing_else() {
    const DIFFER: &str = "the tokens differ: check token_file on both nodes";
    let none = PeerSecurity::default;
    let token = |text: &str| Folder::new().token(text).security();
    for (called, calling, said) in [
        (token(TOKEN), token("  a token of all nodes"), "served"),
        (token(TOKEN), token("another token of all nodes"), DIFFER),
        (token(TOKEN), none(), DIFFER),
        (none(), token(TOKEN), DIFFER),
    ] {
        let listener = serving(called).await;
        assert_eq!(verdict(&listener, calling.clone(), hello("shop", "bj-1")).await, said);
        // A caller with the token gets the reason. Others learn neither the cluster's nor the node's name.
        let told = verdict(&listener, calling, hello("bank", "bj-1")).await;
        assert_eq!(told.contains("cluster 'shop'"), said == "served", "{told}");
    }
    let listener = serving(token(TOKEN)).await;
    let own = verdict(&listener, token(TOKEN), hello("shop", "sh-1")).await;
    assert!(own.contains("a node with the same name"), "{own}");
}

#[tokio::test]
async fn a_stranger_without_the_token_hears_neither_names_nor_reasons() {
    let listener = serving(Folder::new().token(TOKEN).security()).await;
    let mut stranger = TcpStream::connect(listener.address()).await.expect("it listens");
    stranger.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("open");
    let mut said = Vec::new();
    timeout(Duration::from_secs(10), stranger.read_to_end(&mut said))
        .await
        .expect("in time")
        .expect("closed");
    let said = String::from_utf8_lossy(&said);
    assert!(said.contains("the tokens differ") && !said.contains("sh-1") && !said.contains("shop"), "{said}");
}

#[tokio::test]
async fn what_is_wrong_with_a_certificate_is_told_on_the_side_that_calls() {
    let (one, other) = (Authority::new(), Authority::new());
    let sound = || Folder::new().tls(&one);
    let with = |name: &str, change: fn(&mut CertificateParams)| {
        let folder = Folder::new();
        one.write(folder.0.path(), name, change);
        folder
    };
    let for_clients: fn(&mut CertificateParams) =
        |params| params.insert_extended_key_usage(ExtendedKeyUsagePurpose::ClientAuth);
    let cases = [
        (sound(), sound(), "served"),
        (sound(), Folder::new().tls(&other), "node's certificate is not signed by a CA"),
        (
            sound(),
            Folder::new().tls(&other).trusting(&one),
            "rejects this node's certificate: it is not signed",
        ),
        (with("127.0.0.1", expired), sound(), "node's certificate has expired"),
        (sound(), with("127.0.0.1", expired), "rejects this node's certificate: it has expired"),
        (with("db.example", |_| {}), sound(), "used to reach it (it is for"),
        (with("127.0.0.1", for_clients), sound(), "clientAuth"),
        (Folder::new(), sound(), "does not use TLS"),
        (Folder::new().token(TOKEN), sound(), "does not use TLS"),
        (sound(), Folder::new(), "over TLS only"),
        (sound(), Folder::new().token(TOKEN), "over TLS only"),
        (sound().token(TOKEN), sound().token(TOKEN), "served"),
        (sound().token(TOKEN), sound().token("another token of all nodes"), "the tokens differ"),
        (sound().token(TOKEN), sound(), "the tokens differ"),
        (sound(), sound().token(TOKEN), "the tokens differ"),
    ];
    for (number, (called, calling, said)) in cases.into_iter().enumerate() {
        let listener = serving(called.security()).await;
        let told = verdict(&listener, calling.security(), hello("shop", "bj-1")).await;
        assert!(told.contains(said) && !told.contains('\n'), "case {number}: {told}");
    }
}

#[tokio::test]
async fn renewed_files_hold_for_the_next_connection_and_unfinished_ones_do_not() {
    let (old, new) = (Authority::new(), Authority::new());
    let [here, there] = [(), ()].map(|()| Folder::new().tls(&old).token(TOKEN));
    let (calling, listener) = (here.security(), serving(there.security()).await);
    let ask = || verdict(&listener, calling.clone(), hello("shop", "bj-1"));
    assert_eq!(ask().await, "served");

    // The new certificate is in place, but its key is not yet.
    let renewed = Folder::new().tls(&new);
    let copy = |name: &str, to: &Folder| {
        fs::copy(renewed.0.path().join(name), to.0.path().join(name)).expect("copied");
    };
    copy("node.pem", &there);
    assert_eq!(ask().await, "served");
    copy("node.key", &there);
    copy("ca.pem", &there);
    let told = ask().await;
    assert!(told.contains("not signed by a CA in tls.ca"), "{told}");
    ["ca.pem", "node.pem", "node.key"].iter().for_each(|name| copy(name, &here));
    assert_eq!(ask().await, "served");

    put(there.0.path(), "token", "another token of all nodes");
    assert!(ask().await.contains("the tokens differ"));
    put(here.0.path(), "token", "another token of all nodes");
    assert_eq!(ask().await, "served");
}

#[tokio::test]
async fn a_token_is_changed_node_by_node_and_nobody_is_refused() {
    const NEW: &str = "another token of all nodes\n";
    let [here, there] = [(), ()].map(|()| Folder::new().token(TOKEN));
    let (calling, listener) = (here.security(), serving(there.security()).await);
    let steps = [format!("{TOKEN}{NEW}"), format!("{NEW}{TOKEN}"), NEW.to_owned()];
    for (folder, tokens) in steps.iter().flat_map(|tokens| [(&here, tokens), (&there, tokens)]) {
        put(folder.0.path(), "token", tokens);
        assert_eq!(verdict(&listener, calling.clone(), hello("shop", "bj-1")).await, "served", "{tokens}");
    }
}
