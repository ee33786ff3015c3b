//! The server side of the connection handshake: the greeting, TLS and authentication. Weft checks the
//! passwords itself, so that clients can log in while the database is down.
//!
//! Source: <https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_connection_phase.html>.

use std::net::SocketAddr;
use std::time::Duration;

use mysql_async::consts::CapabilityFlags as Can;
use mysql_async::{Error, IoError};
use mysql_common::scramble::{scramble_native, scramble_sha256};
use rand::Rng;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use weft_core::common::flavour::Flavour;
use weft_core::outputs::archive::file::ServerFacts;
use weft_core::outputs::serve::request::{ClientLogin, HandshakeResponse};

use super::context::ServerOptions;
use super::replies::{AUTOCOMMIT, ClientPackets, ErrorReply};
use crate::connect::{Endpoint, cause};
use crate::wire::{END, Packets, WireSession, WireStream};

/// The client capabilities that affect the database's replies, and are therefore passed on to it.
pub(super) const PASSED_ON: Can = Can::CLIENT_FOUND_ROWS
    .union(Can::CLIENT_LONG_FLAG)
    .union(Can::CLIENT_IGNORE_SPACE)
    .union(Can::CLIENT_INTERACTIVE)
    .union(Can::CLIENT_MULTI_STATEMENTS)
    .union(Can::CLIENT_MULTI_RESULTS)
    .union(Can::CLIENT_PS_MULTI_RESULTS);
/// The offered capabilities exclude compression and local files.
const OFFERED: Can = PASSED_ON
    .union(Can::CLIENT_LONG_PASSWORD)
    .union(Can::CLIENT_CONNECT_WITH_DB)
    .union(Can::CLIENT_PROTOCOL_41)
    .union(Can::CLIENT_TRANSACTIONS)
    .union(Can::CLIENT_SECURE_CONNECTION)
    .union(Can::CLIENT_PLUGIN_AUTH)
    .union(Can::CLIENT_CONNECT_ATTRS)
    .union(Can::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA);

const NATIVE: &str = "mysql_native_password";
const SHA2: &str = "caching_sha2_password";
const SHA2_PROOF_BYTES: usize = 32;
/// The packet that reports a successful fast authentication.
const SHA2_FAST: [u8; 2] = [0x01, 0x03];
/// The maximum packet size before authentication.
const LOGIN_BYTES_MAX: usize = 64 << 10;
const UTF8MB4_GENERAL_CI: u8 = 45;

/// Appended to an access-denied message, because a database account need not be an account of the binlog
/// server.
const AT_WEFT: &str = " at Weft's binlog server";
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// Whether the endpoint is Weft's binlog server rather than a database.
pub async fn is_binlog_server(endpoint: &Endpoint) -> bool {
    let asking = async { WireSession::open(endpoint).await?.value("SELECT @@weft_instance").await };
    let asked = tokio::time::timeout(ASK_WITHIN, asking).await;
    asked.is_ok_and(|said| said.as_ref().map_or_else(|error| cause(error).contains(AT_WEFT), |_| true))
}

/// The handshake with one client.
pub(super) struct Greeting<'a> {
    pub options: &'a ServerOptions,
    pub server: &'a ServerFacts,
    pub id: u32,
    pub from: SocketAddr,
}

impl Greeting<'_> {
    /// Runs the handshake. Returns the authenticated login or the reason for rejecting it. The caller must
    /// send that outcome to the client.
    ///
    /// # Errors
    /// The connection is lost.
    pub async fn exchange(
        &self,
        tcp: TcpStream,
    ) -> Result<(ClientPackets, Result<ClientLogin, ErrorReply>), Error> {
        // The nonce is printable, because some clients treat it as a string.
        let nonce: [u8; 20] = std::array::from_fn(|_| rand::rng().random_range(b'%'..=b'~'));
        let mut packets = Packets::new(Box::new(tcp) as Box<dyn WireStream>).up_to(LOGIN_BYTES_MAX);
        packets.write(&self.packet(&nonce)).await?;
        let (mut greeted, mut is_secure) = (HandshakeResponse::parse(packets.read_alone().await?), false);
        if let (Ok(HandshakeResponse::WantsTls), Some(tls)) = (&greeted, &self.options.tls) {
            let accepting = packets.over(async |tcp| {
                let tls = TlsAcceptor::from(tls.clone()).accept(tcp).await.map_err(IoError::Io)?;
                Ok(Box::new(tls) as Box<dyn WireStream>)
            });
            packets = accepting.await?.up_to(LOGIN_BYTES_MAX);
            (greeted, is_secure) = (HandshakeResponse::parse(packets.read().await?), true);
        }
        let is_allowed =
            is_secure || self.options.allow_plaintext || self.from.ip().to_canonical().is_loopback();
        let login = match greeted {
            Ok(HandshakeResponse::Login(_)) if !is_allowed => Err(ErrorReply::new(
                3159,
                "HY000",
                "Connections to Weft's binlog server from other machines must use TLS",
            )),
            Ok(HandshakeResponse::Login(login)) => self.prove(&mut packets, login, &nonce).await?,
            Ok(HandshakeResponse::WantsTls) | Err(_) => Err(ErrorReply::new(1043, "08S01", "Bad handshake")),
        };
        Ok((packets, login))
    }

    fn plugin(&self) -> &'static str {
        if self.server.flavour == Flavour::MariaDb { NATIVE } else { SHA2 }
    }

    /// The greeting has the database's own version, because clients decide by the version what they send.
    fn packet(&self, nonce: &[u8; 20]) -> Vec<u8> {
        let ServerFacts { flavour, version, .. } = self.server;
        // MariaDB 10 adds this prefix for replicas that read only one digit of the major version.
        let before = if *flavour == Flavour::MariaDb && version.starts_with("10.") { "5.5.5-" } else { "" };
        let offered = (OFFERED | if self.options.tls.is_some() { Can::CLIENT_SSL } else { Can::empty() })
            .bits()
            .to_le_bytes();
        let parts: [&[u8]; 15] = [
            &[10],
            before.as_bytes(),
            version.as_bytes(),
            &[0],
            &self.id.to_le_bytes(),
            &nonce[..8],
            &[0, offered[0], offered[1], UTF8MB4_GENERAL_CI],
            &AUTOCOMMIT.to_le_bytes(),
            &offered[2..],
            &[nonce.len() as u8 + 1],
            &[0; 10],
            &nonce[8..],
            &[0],
            self.plugin().as_bytes(),
            &[0],
        ];
        parts.concat()
    }

    async fn prove(
        &self,
        packets: &mut ClientPackets,
        mut login: ClientLogin,
        nonce: &[u8; 20],
    ) -> Result<Result<ClientLogin, ErrorReply>, Error> {
        let plugin = match login.plugin.as_deref() {
            // Some clients use the greeting's plugin without naming it.
            None | Some("") if login.proof.len() == SHA2_PROOF_BYTES => SHA2,
            None | Some("") => NATIVE,
            Some(plugin) if plugin == self.plugin() => self.plugin(),
            Some(NATIVE) if !login.proof.is_empty() => NATIVE,
            // The client uses a different plugin from the greeting's, so it is asked to authenticate again.
            Some(plugin) => {
                let asked = if plugin == NATIVE { NATIVE } else { self.plugin() };
                packets.write(&[&[END], asked.as_bytes(), &[0], nonce, &[0]].concat()).await?;
                login.proof = packets.read().await?.to_vec();
                asked
            }
        };
        // With SHA2, a single zero byte means an empty password.
        let proof = if login.proof == [0] { &[][..] } else { &login.proof };
        let expected = self.options.accounts.get(&login.user).map(|password| match plugin {
            NATIVE => scramble_native(nonce, password.as_bytes()).map_or_else(Vec::new, Vec::from),
            _ => scramble_sha256(nonce, password.as_bytes()).map_or_else(Vec::new, Vec::from),
        });
        if expected.as_deref() != Some(proof) {
            let (user, host, using) =
                (&login.user, self.from.ip(), if proof.is_empty() { "NO" } else { "YES" });
            let denied =
                format!("Access denied for user '{user}'@'{host}' (using password: {using}){AT_WEFT}");
            return Ok(Err(ErrorReply::new(1045, "28000", denied)));
        }
        if plugin == SHA2 && !proof.is_empty() {
            packets.queue(&SHA2_FAST);
        }
        Ok(Ok(login))
    }
}
