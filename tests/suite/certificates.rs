//! Tests the HTTP API over TLS: client certificates instead of tokens, reloading of renewed files, and the
//! commands' certificate options.

use std::fs;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use reqwest::{Certificate, Client, Identity};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use weft::admin::{AdminTls, Caller};
use weft::config::{Account, Address, AdminTlsFiles, Role, SecurityFile};

use crate::access::status_of;
use crate::admin::{command, start_as, words};

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("signed"))
    }

    /// A certificate for the host, by whom it names, and its key; both as PEM.
    fn sign(&self, host: &str, common_name: &str) -> (String, String) {
        let mut params = CertificateParams::new([host.to_owned()]).expect("a name");
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, common_name);
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.0).expect("signed").pem(), key.serialize_pem())
    }

    fn client(&self, shown: Option<(String, String)>) -> Client {
        let authority = Certificate::from_pem(self.0.pem().as_bytes()).expect("a certificate");
        let client = Client::builder().tls_built_in_root_certs(false).add_root_certificate(authority);
        let identity = shown.map(|(certificate, key)| Identity::from_pem((certificate + &key).as_bytes()));
        let client = match identity {
            Some(identity) => client.identity(identity.expect("an identity")),
            None => client,
        };
        client.build().expect("a client")
    }
}

#[tokio::test]
async fn tls_takes_certificates_for_tokens_and_renewed_files_without_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let put = |name: &str, content: &str| fs::write(folder.path().join(name), content).expect("writable");
    let file = |name: &str| SecurityFile { key: format!("admin.tls.{name}"), path: folder.path().join(name) };
    let install = |authority: &Authority| {
        let (certificate, key) = authority.sign("127.0.0.1", "sh-1");
        put("ca", &authority.0.pem());
        put("cert", &certificate);
        put("key", &key);
    };
    let (old, new) = (Authority::new(), Authority::new());
    install(&old);
    let files = AdminTlsFiles { cert: file("cert"), key: file("key"), ca: Some(file("ca")) };
    let tls = AdminTls::open(files).expect("files of use");
    let by_certificate =
        Account { feeds: Vec::new(), name: "deploy".to_owned(), role: Role::Admin, hash: None };
    let (_, server, address) = start_as(vec![by_certificate], Some(&tls)).await;
    let session = format!("https://{address}/v1/session");

    let deploy = old.client(Some(old.sign("machine", "deploy")));
    let caller: Caller = deploy.get(&session).send().await.expect("answered").json().await.expect("known");
    assert_eq!((caller.name.as_deref(), caller.role), (Some("deploy"), Role::Admin));
    assert_eq!(status_of(old.client(Some(old.sign("machine", "sh-1"))).get(&session)).await, 401);
    assert_eq!(status_of(old.client(None).get(&session)).await, 401);
    assert_eq!(status_of(old.client(None).get(format!("https://{address}/healthz"))).await, 200);
    let stranger = old.client(Some(new.sign("machine", "deploy"))).get(&session).send().await;
    assert!(stranger.is_err(), "another authority signed it: {stranger:?}");

    put("ca.pem", &old.0.pem());
    let ca_file = folder.path().join("ca.pem");
    let shown =
        command(words(&format!("status --admin https://{address} --ca-file {}", ca_file.display()))).await;
    assert!(shown.status == 1 && shown.one_line().contains("requires a token"), "{shown:?}");
    show_certificates(&folder, &address, &old, &new).await;

    install(&new);
    assert_eq!(status_of(new.client(Some(new.sign("machine", "deploy"))).get(&session)).await, 200);
    assert!(
        old.client(None).get(&session).send().await.is_err(),
        "the old certificate is not shown any more"
    );
    server.stop().await;
}

/// Commands show the certificate that they are given, and say what is wrong with one.
async fn show_certificates(folder: &TempDir, address: &Address, known: &Authority, stranger: &Authority) {
    let ask = async |files: &[(&str, &str)], more: &str| {
        for (name, content) in files {
            fs::write(folder.path().join(name), content).expect("writable");
        }
        let file = |name: &str| folder.path().join(name).display().to_string();
        let ca = file("ca.pem");
        let own = more.replace("CERT", &file("own.pem")).replace("KEY", &file("own.key"));
        command(words(&format!("status --json --admin https://{address} --ca-file {ca}{own}"))).await
    };
    let both = " --cert-file CERT --key-file KEY";
    let (certificate, key) = known.sign("machine", "deploy");
    let shown = ask(&[("own.pem", &certificate), ("own.key", &key)], both).await;
    assert!(shown.status == 0 && shown.stdout.contains("\"node\":\"sh-1\""), "{shown:?}");

    let (foreign, of_foreign) = stranger.sign("machine", "deploy");
    for (files, more, status, said) in [
        (&[][..], " --cert-file CERT", 2, "add --key-file"),
        (&[], " --key-file KEY", 2, "add --cert-file"),
        (
            &[("own.key", of_foreign.as_str())],
            both,
            2,
            "are not a certificate and its private key in PEM format: ",
        ),
        (&[("own.key", "")], both, 2, "are not a certificate and its private key in PEM format: "),
        (&[("own.pem", &foreign), ("own.key", &of_foreign)], both, 1, "rejected the client certificate"),
        (&[("ca.pem", &stranger.0.pem())], "", 1, "is not trusted: "),
    ] {
        let refused = ask(files, more).await;
        eprintln!("{}", refused.one_line());
        assert!(refused.status == status && refused.one_line().contains(said), "{said}: {refused:?}");
    }
}

/// A node's refusal of a certificate reaches a command now and then as nothing but the end of the connection.
#[tokio::test]
async fn a_connection_that_ends_behind_the_handshake_is_not_taken_for_a_missing_node() {
    let (folder, authority) = (tempfile::tempdir().expect("a folder"), Authority::new());
    let (certificate, key) = authority.sign("127.0.0.1", "sh-1");
    let [cert, key, ca] =
        [("cert", certificate), ("key", key), ("ca", authority.0.pem())].map(|(name, content)| {
            let path = folder.path().join(name);
            fs::write(&path, content).expect("writable");
            SecurityFile { key: format!("admin.tls.{name}"), path }
        });
    let files = [("cert", &cert), ("key", &key), ("ca", &ca)];
    let files = files.map(|(name, file)| format!("--{name}-file {}", file.path.display())).join(" ");
    let tls = AdminTls::open(AdminTlsFiles { cert, key, ca: Some(ca) }).expect("files of use");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let status = format!("status --admin https://{} {files}", listener.local_addr().expect("bound"));
    let hangs_up = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("the command connects");
        TlsAcceptor::from(Arc::new(tls.server())).accept(stream).await.map(drop)
    });
    let ended = command(words(&status)).await;
    assert!(ended.status == 1 && ended.one_line().contains("--cert-file must be signed by"), "{ended:?}");
    hangs_up.await.expect("no panic").expect("a handshake");
    let missing = command(words(&status)).await;
    assert!(missing.one_line().contains("cannot connect to a node at"), "{missing:?}");
}
