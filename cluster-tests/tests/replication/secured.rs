//! Tests the authentication between nodes, with a cluster token and with mutual TLS.

use std::fs;
use std::path::PathBuf;

use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::servers::Flavour;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, Pair, SH, insert_many};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, text VARCHAR(100))";
const TOKEN: &str = "the token of both sites";

pub type Authority = CertifiedIssuer<'static, KeyPair>;

pub fn authority() -> Authority {
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a certificate")
}

fn for_address(address: &str) -> CertificateParams {
    CertificateParams::new([address.to_owned()]).expect("an address")
}

/// Two sites whose nodes have files of their own.
struct Secured {
    pair: Pair,
}

impl Secured {
    async fn new(authority: &Authority) -> Secured {
        let secured = Secured { pair: Pair::servers(TABLE, "", BOTH_WAYS).await };
        for site in [SH, BJ] {
            let node = &secured.pair.deployment.sites[site].node;
            secured.put(site, "token", TOKEN);
            secured.put(site, "ca", &authority.pem());
            secured.certify(site, &for_address("127.0.0.1"), authority);
            let shared = fs::read_to_string(secured.pair.deployment.config()).expect("readable");
            let own = format!(
                "token_file = \"{node}.token\"\n{shared}\n[tls]\nca = \"{node}.ca\"\ncert = \"{node}.cert\"\n\
                 key = \"{node}.key\"\n"
            );
            secured.put(site, "toml", &own);
        }
        secured
    }

    fn certify(&self, site: usize, params: &CertificateParams, authority: &Authority) {
        let key = KeyPair::generate().expect("a key");
        self.put(site, "cert", &params.signed_by(&key, authority).expect("signed").pem());
        self.put(site, "key", &key.serialize_pem());
    }

    /// Writes a file of the site's node.
    fn put(&self, site: usize, kind: &str, content: &str) {
        let deployment = &self.pair.deployment;
        let path: PathBuf =
            deployment.directory.path().join(format!("{}.{kind}", deployment.sites[site].node));
        fs::write(path, content).expect("writable");
    }

    /// Both directions stand still and `weft status` says why.
    async fn wait_refused(&mut self, into_bj: &str, into_sh: &str) {
        self.pair.deployment.start(SH);
        self.pair.deployment.start(BJ);
        for (site, from, said) in [(BJ, "sh.main", into_bj), (SH, "bj.main", into_sh)] {
            self.pair.deployment.wait_state(site, "orders", from, ChannelState::Stopped).await;
            let (_, out, err) = run_program(&["status", "--admin", &self.pair.deployment.admin_url(site)]);
            assert!(out.contains(said), "{out}{err}");
        }
    }

    /// Both directions run, without a restart, and carry rows.
    async fn assert_mended(&self) {
        for (site, from) in [(BJ, "sh.main"), (SH, "bj.main")] {
            self.pair.deployment.wait_state(site, "orders", from, ChannelState::Running).await;
        }
        self.pair.sh.execute("INSERT INTO shop.t VALUES (1, 'from sh')").await;
        self.pair.bj.execute("INSERT INTO shop.t VALUES (2, 'from bj')").await;
        wait_equal(&[&self.pair.sh, &self.pair.bj], &["shop.t"]).await;
        assert_eq!(self.pair.sh.text("SELECT COUNT(*) FROM shop.t").await, ["2"]);
    }
}

#[tokio::test]
async fn rows_go_both_ways_over_tls_with_a_token() {
    let mut secured = Secured::new(&authority()).await;
    secured.pair.deployment.start_all().await;
    let pair = &secured.pair;
    let rows = insert_many(Flavour::MariaDb, "shop.t", "seq, CONCAT('a text of some length ', seq)", 5_000);
    pair.sh.execute(&format!("USE shop; {rows}")).await;
    pair.bj.execute("INSERT INTO shop.t VALUES (0, 'from bj')").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.t").await, ["5001"]);
}

#[tokio::test]
async fn sites_with_different_tokens_say_so_and_go_on_once_they_are_alike() {
    let mut secured = Secured::new(&authority()).await;
    secured.put(BJ, "token", "another token than that of sh");
    let said = "the tokens differ: check token_file on both nodes";
    secured.wait_refused(said, said).await;
    secured.put(BJ, "token", TOKEN);
    secured.assert_mended().await;
}

#[tokio::test]
async fn a_site_that_trusts_another_authority_says_so_and_goes_on_once_it_does_not() {
    let right = authority();
    let mut secured = Secured::new(&right).await;
    secured.put(BJ, "ca", &authority().pem());
    secured
        .wait_refused(
            "certificate is not signed by a CA in tls.ca",
            "rejects this node's certificate: it is not signed",
        )
        .await;
    secured.put(BJ, "ca", &right.pem());
    secured.assert_mended().await;
}

#[tokio::test]
async fn a_certificate_that_does_not_do_is_replaced_as_the_reason_says_without_a_restart() {
    let authority = authority();
    let mut secured = Secured::new(&authority).await;
    secured.pair.deployment.start_all().await;
    let (mut expired, mut for_clients) = (for_address("127.0.0.1"), for_address("127.0.0.1"));
    expired.not_after = date_time_ymd(2001, 1, 1);
    for_clients.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    for (id, (wrong, advice)) in (1..).zip([
        (expired, "tls.cert on that node, which needs no restart"),
        (for_address("other.example"), "issue a certificate that does"),
        (for_clients, "clientAuth and serverAuth"),
    ]) {
        // Connections that stand are not looked at again.
        assert_eq!(secured.pair.deployment.terminate(SH), Some(0));
        secured.certify(SH, &wrong, &authority);
        secured.pair.deployment.start(SH);
        secured.pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({id}, 'from sh')")).await;
        secured.pair.stop(StopCode::PeerRefused, &[advice]).await;
        secured.certify(SH, &for_address("127.0.0.1"), &authority);
        wait_equal(&[&secured.pair.sh, &secured.pair.bj], &["shop.t"]).await;
    }
}

#[tokio::test]
async fn a_node_without_tls_is_given_it_as_the_reasons_say() {
    let mut secured = Secured::new(&authority()).await;
    let right =
        fs::read_to_string(secured.pair.deployment.directory.path().join("bj-1.toml")).expect("written");
    secured.put(BJ, "toml", right.split("[tls]").next().expect("it comes last"));
    secured.wait_refused("set [tls] on both nodes", "set [tls] on both nodes").await;
    assert_eq!(secured.pair.deployment.terminate(BJ), Some(0));
    secured.put(BJ, "toml", &right);
    secured.pair.deployment.start(BJ);
    secured.assert_mended().await;
}
